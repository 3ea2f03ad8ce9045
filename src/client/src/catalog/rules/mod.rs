//! The rules of the interfaces. A write names those that it wants in its `WriteRules`, and the coordinator applies them.
//!
//! The modules here plan changes of whole folders from their listings, so that such a change is refused before any file is touched.
//!
//! | rule | command line and [`Files`](crate::Files) | browser | S3 |
//! | --- | --- | --- | --- |
//! | a path with an empty name, `.` or `..` | allowed | refused | allowed |
//! | a file below a file | refused | refused if the folder is new | allowed |
//! | a file with the name of a folder | refused | refused if it is new | allowed |
//! | a new name that looks like a stored one | allowed with a notice | refused | allowed |
//! | a move replaces a file | with `--overwrite` | never | has no moves |
//! | a move replaces the entry of a folder | always | if the entry has no content | has no moves |
//! | plain content replaces an encrypted file | with `--allow-unencrypted` | the same | the same |
//! | a mirror exchanges encrypted files for plain ones | with `--allow-unencrypted` | has no mirrors | has no mirrors |
//! | a file joins some that need another key | with `--allow-other-key` | allowed | allowed |
//! | a new plain file joins both encrypted and plain ones | with `--allow-unencrypted` | allowed | allowed |
//! | a new plain file joins only encrypted ones | with `--allow-unencrypted` | the same | the same |
//! | a copy makes a file public | with `--allow-weaker-policy` | with `allow_weaker_policy` | with `x-amz-acl: public-read` |
//! | a move makes a file public, or protects it less | with `--allow-weaker-policy` | after a question | has no moves |

pub(crate) mod encryption;
pub(crate) mod look_alikes;
pub(crate) mod moves;
pub(crate) mod names;
pub(crate) mod policies;
#[cfg(test)]
mod tests;
