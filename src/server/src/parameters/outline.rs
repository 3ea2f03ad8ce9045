//! Walks through a JSON body before it is parsed, without building anything.
//!
//! Three bytes of a list can become a structure of hundreds, before any limit on that list is checked. A second parser could
//! give up where the real one goes on, so this only looks at brackets, commas and quotes, and accepts any text.

use super::ParameterError;

/// More fields or levels than any request has count as entries too.
const USUAL_SIZE: usize = 32;

/// A field of the body, of an object in it, or of an entry of one of its lists.
pub(super) struct Field<'t> {
    /// Name of the list or object; empty for a field of the body.
    pub(super) list: &'t str,
    pub(super) name: &'t str,
    /// The rest of the body, which begins with the value.
    pub(super) value: &'t str,
}

enum Open {
    List,
    Object { fields: usize },
}

/// Passes the fields to `check`, and refuses a body with more than `allowed` list entries.
pub(super) fn walk(
    text: &str,
    allowed: u64,
    mut check: impl FnMut(Field<'_>) -> Result<(), ParameterError>,
) -> Result<(), ParameterError> {
    let (mut open, mut entries, mut string, mut list) = (Vec::new(), 0, "", "body");
    let mut bytes = text.bytes().enumerate().peekable();
    while let Some((at, byte)) = bytes.next() {
        match (byte, open.as_mut_slice()) {
            (b'"', _) => {
                while let Some((end, byte)) = bytes.next() {
                    if byte == b'"' {
                        string = &text[at + 1..end];
                        break;
                    } else if byte == b'\\' {
                        bytes.next();
                    }
                }
            }
            (b'[' | b'{', outer) => {
                entries += u64::from(outer.len() >= USUAL_SIZE);
                open.push(if byte == b'[' {
                    Open::List
                } else {
                    Open::Object { fields: 0 }
                });
            }
            (b'\\', _) => {
                bytes.next();
            }
            (b']' | b'}', _) => {
                open.pop();
            }
            (b',', [.., Open::List]) => entries += 1,
            // A name without its quotes: in a form, or after a shell has removed them.
            (b'a'..=b'z' | b'A'..=b'Z', _) => {
                let in_word = |(_, byte): &(usize, u8)| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
                let end = at + 1 + std::iter::from_fn(|| bytes.next_if(in_word)).count();
                check(Field {
                    list: "",
                    name: &text[at..end],
                    value: text[end..].trim_start_matches(['\'', '\\', ':', '=']),
                })?;
            }
            (b':', [outer @ .., Open::Object { fields }]) => {
                *fields += 1;
                entries += u64::from(*fields > USUAL_SIZE);
                let (name, value) = (string, &text[at + 1..]);
                match outer {
                    [] => {
                        list = name;
                        check(Field {
                            list: "",
                            name,
                            value,
                        })?;
                    }
                    [Open::Object { .. }] | [Open::Object { .. }, _] => {
                        check(Field { list, name, value })?;
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        if entries > allowed {
            let list = list.to_owned();
            return Err(ParameterError::TooManyEntries { list, allowed });
        }
    }
    Ok(())
}
