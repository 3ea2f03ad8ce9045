//! Prefixes as operators write them, and as credentials store them.
//!
//! A credential stores *starts* of ids. The start `NAME` followed by [`END`] stands for the one file of that name. No id contains
//! that character, so a release that does not know it permits less, and never more.
//!
//! | written | stored starts |
//! | --- | --- |
//! | `photos/` | `photos/` |
//! | `photos` | `photos/`, and `photos` with [`END`] |
//! | `photos*` | `photos`, and `photos` with [`END`] |
//! | `photos`, up to release 0.19 | `photos` |

/// Follows a whole id. The ids of a file's versions and uploads have the same separator, so the start selects those too.
pub const END: char = '\u{1}';

/// The meaning of a prefix that an operator has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prefix<'p> {
    /// `photos/`: that folder. The top folder is empty.
    Folder(&'p str),
    /// `photos`: the folder or the file of that name.
    Name(&'p str),
    /// `photos*`: all ids that start with the text before the star.
    Raw(&'p str),
}

fn is_folder(text: &str) -> bool {
    text.is_empty() || text.ends_with('/')
}

impl<'p> Prefix<'p> {
    /// Reads a prefix.
    pub fn parse(text: &'p str) -> Self {
        match text.strip_suffix('*') {
            Some(start) => Self::of_start(start),
            None if is_folder(text) => Self::Folder(text),
            None => Self::Name(text),
        }
    }

    /// Returns the prefix that covers exactly the ids with this start.
    pub fn of_start(start: &'p str) -> Self {
        if is_folder(start) {
            Self::Folder(start)
        } else {
            Self::Raw(start)
        }
    }

    /// Returns the prefix of a policy, as the API lists it.
    pub fn of_policy(start: &'p str, includes_file: bool) -> Self {
        match start.strip_suffix('/') {
            Some(name) if includes_file => Self::Name(name),
            _ => Self::of_start(start),
        }
    }
}

impl std::fmt::Display for Prefix<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Folder(text) | Self::Name(text) => f.write_str(text),
            Self::Raw(start) => write!(f, "{start}*"),
        }
    }
}

/// Returns the starts that a credential stores for written prefixes.
///
/// # Errors
/// The reason, if a prefix would cover all files.
pub fn to_starts(prefixes: &[String]) -> Result<Vec<String>, &'static str> {
    let mut starts = Vec::new();
    for text in prefixes {
        match Prefix::parse(text) {
            Prefix::Folder("") => return Err("must name a folder or a file; omit it to cover all files"),
            Prefix::Folder(folder) => starts.push(folder.to_owned()),
            Prefix::Name(name) => starts.extend([format!("{name}/"), format!("{name}{END}")]),
            Prefix::Raw(start) => starts.extend([start.to_owned(), format!("{start}{END}")]),
        }
    }
    Ok(starts)
}

fn names_file(starts: &[String], name: &str) -> bool {
    starts.iter().any(|start| start.strip_suffix(END) == Some(name))
}

/// Returns the prefixes that an operator would write to get these starts.
pub fn from_starts(starts: &[String]) -> Vec<String> {
    let write = |start: &String| {
        let name = start.strip_suffix('/');
        let includes_file = name.is_some_and(|name| names_file(starts, name));
        Prefix::of_policy(start, includes_file).to_string()
    };
    starts
        .iter()
        .filter(|start| !start.ends_with(END))
        .map(write)
        .collect()
}

/// Returns the raw starts that were written without a star. Their author may have meant a folder.
pub fn unintended(starts: &[String]) -> impl Iterator<Item = &String> {
    let is_raw = |start: &&String| !is_folder(start) && !start.ends_with(END);
    starts
        .iter()
        .filter(is_raw)
        .filter(|start| !names_file(starts, start))
}

/// Returns true if the starts cover the file with this id.
pub fn covers_file(starts: &[String], id: &str) -> bool {
    covers_all(starts, id) || names_file(starts, id)
}

/// Returns true if the starts cover all ids that begin with a text.
pub fn covers_all(starts: &[String], text: &str) -> bool {
    starts.iter().any(|start| text.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::{covers_all, covers_file, from_starts, to_starts, unintended};

    #[test]
    fn only_a_star_covers_the_neighbours() {
        let ids = ["ana", "ana/", "ana/diary", "ana.txt", "anabel/diary", "an"];
        for (written, expected) in [
            ("ana", &ids[..3]),
            ("ana/", &ids[1..3]),
            ("ana*", &ids[..5]),
            ("ana.txt", &ids[3..4]),
        ] {
            let starts = to_starts(&[written.to_owned()]).unwrap();
            let covered = Vec::from_iter(ids.into_iter().filter(|id| covers_file(&starts, id)));
            assert_eq!(covered, expected, "{written}");
            assert_eq!(covers_all(&starts, "ana"), written == "ana*", "{written}");
            assert_eq!(from_starts(&starts), [written]);
            assert_eq!(unintended(&starts).count(), 0, "{written}");
        }
        assert!(to_starts(&["*".to_owned()]).is_err());
    }

    #[test]
    fn start_of_an_older_release_keeps_its_meaning() {
        let starts = ["ana", "bob/"].map(str::to_owned);
        assert!(covers_file(&starts, "anabel/diary"));
        assert_eq!(from_starts(&starts), ["ana*", "bob/"]);
        assert_eq!(Vec::from_iter(unintended(&starts)), ["ana"]);
    }
}
