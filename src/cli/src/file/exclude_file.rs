//! The files of `--exclude-from`.
//!
//! A pattern that silently matches nothing would upload private files, and let a mirror delete stored ones. So a line is refused
//! if its author clearly meant something that patterns cannot express.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use zephyrfs_client::Exclusions;
use zephyrfs_runtime::text;

use super::transfer::STANDARD;
use crate::display;
use crate::exit::CliError;

const MAX_BYTES: u64 = 4 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';
const SAVE_AS_UTF8: &str = "save the file as UTF-8";

/// Returns the patterns in a file, in the form that `--exclude` takes.
pub(super) fn read(path: &Path) -> Result<Vec<String>, CliError> {
    let patterns = match read_bytes(path) {
        Ok(bytes) if bytes.len() as u64 > MAX_BYTES => Err("it is larger than 4 MiB".to_owned()),
        Ok(bytes) => parse(&bytes),
        Err(error) => Err(error.to_string()),
    };
    patterns.map_err(|problem| {
        let message = format!("cannot use --exclude-from {}: {problem}", path.display());
        CliError::Local(display::escaped(&message))
    })
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let reader: Box<dyn Read> = if path == Path::new(STANDARD) {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    reader.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn parse(bytes: &[u8]) -> Result<Vec<String>, String> {
    let text = text::decode(bytes).map_err(|error| format!("{error}; {SAVE_AS_UTF8}"))?;
    let text = text.replace("\r\n", "\n");
    let mut patterns = Vec::new();
    for (index, line) in text.split(['\n', '\r']).enumerate() {
        let pattern = parse_line(line).map_err(|problem| format!("line {}: {problem}", index + 1))?;
        patterns.extend(pattern);
    }
    Ok(patterns)
}

/// Returns `None` for a comment or a blank line.
fn parse_line(line: &str) -> Result<Option<String>, String> {
    // This comes before comments, because a wrong encoding can hide the end of a line.
    if line.contains(|letter: char| letter.is_control() && letter != '\t') {
        return Err(format!("it has control characters; {SAVE_AS_UTF8}"));
    }
    // Files that were joined have further marks.
    let line = line.trim_matches(|letter: char| letter.is_whitespace() || letter == BYTE_ORDER_MARK);
    if line.is_empty() || line.starts_with(['#', ';']) {
        return Ok(None);
    }
    let rule = line.strip_prefix("- ").map_or(line, str::trim_start);
    if let Some(problem) = unsupported_form(rule) {
        return Err(format!("{line}: {problem}"));
    }
    let pattern = translate_backslashes(rule).map_err(|problem| format!("{line}: {problem}"))?;
    Exclusions::new([&pattern]).map_err(|error| error.to_string())?;
    Ok(Some(pattern))
}

/// Recognizes the forms of other programs that would match nothing here.
fn unsupported_form(rule: &str) -> Option<&'static str> {
    let is_quoted = |(opening, closing)| rule.starts_with(opening) && rule.ends_with(closing);
    let has_drive =
        matches!(rule.as_bytes(), [letter, b':', b'\\' | b'/', ..] if letter.is_ascii_alphabetic());
    if rule.starts_with('!') || rule.starts_with("+ ") {
        Some(
            "rules that include files are not supported; if the name starts like this, write a backslash before it",
        )
    } else if [('"', '"'), ('\'', '\''), ('“', '”')].into_iter().any(is_quoted) {
        Some("write the pattern without quotes")
    } else if has_drive || rule.starts_with(r"\\") || rule.starts_with("~/") {
        Some("write the path as it is below the stored folder")
    } else if rule.contains(" # ") || rule.contains('\t') {
        Some("each pattern and each comment needs its own line; for a # in a name, write [#]")
    } else {
        None
    }
}

/// Turns backslashes into slashes, as Windows means them. They remain escapes where they cannot be meant as separators: before
/// a space, before a first character with a special meaning, and in `\[...\]`.
fn translate_backslashes(rule: &str) -> Result<String, &'static str> {
    if rule.matches(r"\[").count() != rule.matches(r"\]").count() {
        return Err(
            "the backslash before a bracket is ambiguous; write / between folders, and \\[...\\] for brackets in a name",
        );
    }
    let rule = match rule.strip_prefix('\\') {
        Some(rest) if rest.starts_with(['#', ';', '!', '+']) => rest,
        _ => rule,
    };
    let mut pattern = String::new();
    let mut letters = rule.chars().peekable();
    while let Some(letter) = letters.next() {
        match (letter, letters.peek()) {
            ('\\', Some('[' | ']')) => pattern.push('\\'),
            ('\\', Some(' ' | '\\')) => {}
            ('\\', _) => pattern.push('/'),
            _ => pattern.push(letter),
        }
    }
    Ok(pattern)
}

#[cfg(test)]
mod tests {
    use zephyrfs_client::Exclusions;

    use super::parse;

    #[test]
    fn files_from_unix_and_windows_give_the_same_patterns() {
        let unix = "# Caches\n*.tmp\n\n  ; old\n  größe/ \n- /notes";
        let windows = format!("\u{feff}{}\r\n", unix.replace('\n', "\r\n").replace('/', "\\"));
        let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(windows.encode_utf16().flat_map(unit));
        for bytes in [
            unix.as_bytes(),
            unix.replace('\n', "\r").as_bytes(),
            windows.as_bytes(),
            &utf16(u16::to_le_bytes),
            &utf16(u16::to_be_bytes),
        ] {
            assert_eq!(parse(bytes).unwrap(), ["*.tmp", "größe/", "/notes"], "{bytes:?}");
        }
    }

    #[test]
    fn backslash_separates_folders_unless_it_can_only_be_an_escape() {
        for (line, excluded, kept) in [
            (r"build\*.o", "d/build/a.o", "a.o"),
            (r".\build\cache\", "build/cache/a", "d/build/cache/a"),
            (r"build\\cache", "build/cache", "cache"),
            (r"\$RECYCLE.BIN", "$RECYCLE.BIN/a", "d/$RECYCLE.BIN"),
            (r"My\ Music", "My Music/a", "My/ Music"),
            (r"\#recycle", "d/#recycle/a", "recycle"),
            (r"\!new", "!new", "new"),
            (r"d\w\[1\].txt", "d/w[1].txt", "d/w1.txt"),
            ("Track [#] 1", "Track # 1", "Track"),
        ] {
            let exclusions = Exclusions::new(parse(line.as_bytes()).unwrap()).unwrap();
            assert!(exclusions.contains(excluded), "{line}");
            assert!(!exclusions.contains(kept), "{line}");
        }
    }

    #[test]
    fn line_that_would_be_misread_is_refused_with_its_number() {
        for (line, advice) in [
            ("!keep.tmp", "include files"),
            ("+ keep.tmp", "include files"),
            ("\"My Music\"", "without quotes"),
            (r"C:\Users\ana\cache", "below the stored folder"),
            (r"\\server\share", "below the stored folder"),
            ("*.tmp  # editors", "its own line"),
            (r"photos\[old]", "ambiguous"),
            ("a\0b\0", "control characters; save the file as UTF-8"),
            ("[", "is invalid"),
        ] {
            let problem = parse(format!("ok\r\n{line}\r\n").as_bytes()).unwrap_err();
            assert!(problem.starts_with("line 2: "), "{problem}");
            assert!(problem.contains(advice), "{problem}");
        }
        assert!(parse(b"gr\xf6\xdfe").unwrap_err().contains("UTF-8"));
    }
}
