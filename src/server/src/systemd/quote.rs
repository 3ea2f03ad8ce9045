//! Quotes text for unit files. The rules depend on the setting.

use std::ffi::OsStr;
use std::path::Path;

use super::SystemdError;

/// Returns the value of `ExecStart=`.
///
/// # Errors
/// As for [`word`], and if the program's path has a quote or a backslash, which systemd refuses.
pub fn command(
    program: &Path,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
) -> Result<String, SystemdError> {
    if one_line(program.as_os_str())?.contains(['"', '\'', '\\']) {
        return Err(unusable(program.as_os_str(), "contains a quote or a backslash"));
    }
    // systemd replaces variables only in the arguments.
    let mut line = word(program)?;
    for argument in arguments {
        line.push(' ');
        line.push_str(&word(argument)?.replace('$', "$$"));
    }
    Ok(line)
}

/// Returns one item for a list, such as `ReadWritePaths=` or `Environment=`.
///
/// # Errors
/// If the text is not UTF-8, or has a line break or another control character.
pub fn word(text: impl AsRef<OsStr>) -> Result<String, SystemdError> {
    let quoted = in_quotes(one_line(text.as_ref())?, &['\\', '"']);
    Ok(quoted.replace('%', "%%"))
}

/// Returns the value of a setting that takes the whole line, such as `Description=` or `WorkingDirectory=`.
///
/// # Errors
/// As for [`word`], and if systemd would trim the text, or join it with the next line.
pub fn line(text: impl AsRef<OsStr>) -> Result<String, SystemdError> {
    let line = one_line(text.as_ref())?;
    if line.trim() != line || line.ends_with('\\') {
        let reason = "begins or ends with a space, or ends with a backslash";
        return Err(unusable(text.as_ref(), reason));
    }
    Ok(line.replace('%', "%%"))
}

/// Returns a line for an `EnvironmentFile=`, with its line break. A shell reads it the same way.
///
/// # Errors
/// As for [`word`].
pub fn variable(name: &str, value: impl AsRef<OsStr>) -> Result<String, SystemdError> {
    let quoted = in_quotes(one_line(value.as_ref())?, &['\\', '"', '$', '`']);
    Ok(format!("{name}={quoted}\n"))
}

fn in_quotes(text: &str, special: &[char]) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        if special.contains(&character) {
            quoted.push('\\');
        }
        quoted.push(character);
    }
    quoted.push('"');
    quoted
}

fn one_line(text: &OsStr) -> Result<&str, SystemdError> {
    let line = text.to_str().ok_or_else(|| unusable(text, "is not UTF-8"))?;
    if line.contains(char::is_control) {
        return Err(unusable(
            text,
            "contains a line break or another control character",
        ));
    }
    Ok(line)
}

fn unusable(text: &OsStr, reason: &'static str) -> SystemdError {
    SystemdError::Unusable {
        text: text.to_string_lossy().into_owned(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{command, line, variable, word};

    #[test]
    fn special_characters_stay_text() {
        let text = r#"/a b/100%/$HOME/"x"\"#;
        assert_eq!(word(text).unwrap(), r#""/a b/100%%/$HOME/\"x\"\\""#);
        assert_eq!(
            command(Path::new("/o p/$x"), [text, ";", ""]).unwrap(),
            r#""/o p/$x" "/a b/100%%/$$HOME/\"x\"\\" ";" """#
        );
        assert_eq!(
            variable("A", text).unwrap(),
            concat!(r#"A="/a b/100%/\$HOME/\"x\"\\""#, "\n")
        );
        assert_eq!(line("5% of \"x\"").unwrap(), "5%% of \"x\"");
    }

    #[test]
    fn text_that_would_change_other_lines_is_refused() {
        for text in ["a\nUser=root", "a\rb", "a\0"] {
            assert!(word(text).is_err());
            assert!(line(text).is_err());
            assert!(variable("A", text).is_err());
            assert!(command(Path::new("/a"), [text]).is_err());
        }
        assert!(line("a\\").is_err());
        assert!(line("a ").is_err());
        assert!(command(Path::new("/it's"), ["a"]).is_err());
    }
}
