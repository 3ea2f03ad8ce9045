//! Paths that begin with `~`. A shell expands only some of them: none in files, in service units, or after `--option=`.

use std::any::TypeId;
use std::path::{Component, Path, PathBuf};

use clap::Command;
use clap::builder::{PathBufValueParser, TypedValueParser as _};

/// Environment variable with the home directory.
pub const VARIABLE: &str = "HOME";

/// A path with `~` whose meaning is not certain.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum HomeError {
    /// The home directory is not known.
    #[error("`~` stands for the home directory, but HOME does not name one; write the full path")]
    NoHome,
    /// It begins with `~NAME`.
    #[error("`~NAME` is not supported; write the full path, or put `./` before a name that begins with `~`")]
    OtherUser,
    /// It begins with `$`, and does not exist.
    #[error(
        "the path begins with a variable that was not replaced; write the full path, or put `./` before a name that begins with `$`"
    )]
    Variable,
    /// Earlier releases took the `~` literally, and may have stored data there.
    #[error(
        "`~` stands for the home directory, but {} exists too; write the full path of the one that you mean",
        .0.display()
    )]
    Ambiguous(PathBuf),
}

/// Replaces a leading `~` by `home`. `base` is the directory in which the path would be found otherwise.
///
/// # Errors
/// [`HomeError`].
pub fn expand(path: &Path, base: &Path, home: Option<&Path>) -> Result<PathBuf, HomeError> {
    let mut rest = path.components();
    let first = match rest.next() {
        Some(Component::Normal(first)) if first.as_encoded_bytes().starts_with(b"$") => {
            // Earlier releases may have stored data there.
            let is_name = base.join(first).symlink_metadata().is_ok();
            return is_name.then(|| path.to_owned()).ok_or(HomeError::Variable);
        }
        Some(Component::Normal(first)) if first.as_encoded_bytes().starts_with(b"~") => first,
        _ => return Ok(path.to_owned()),
    };
    if first != "~" {
        // Office programs create such files, and `*` passes them on.
        let is_name = base.join(first).symlink_metadata().is_ok();
        return is_name.then(|| path.to_owned()).ok_or(HomeError::OtherUser);
    }
    let literal = base.join(path);
    if literal.symlink_metadata().is_ok() {
        return Err(HomeError::Ambiguous(
            std::path::absolute(&literal).unwrap_or(literal),
        ));
    }
    let mut expanded = home
        .filter(|home| home.is_absolute())
        .ok_or(HomeError::NoHome)?
        .to_owned();
    expanded.extend(rest);
    // A final slash can mean a folder that does not exist yet.
    if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
        expanded.push("");
    }
    Ok(expanded)
}

/// Like [`expand`], with the working directory and the environment of this process.
///
/// # Errors
/// [`HomeError`].
pub fn expand_here(path: &Path) -> Result<PathBuf, HomeError> {
    let home = std::env::var_os(VARIABLE).map(PathBuf::from);
    expand(path, Path::new("."), home.as_deref())
}

/// Applies [`expand_here`] to every path argument of a command and its subcommands, also if a variable sets it.
pub fn expand_arguments(command: Command) -> Command {
    command.mut_subcommands(expand_arguments).mut_args(|argument| {
        if argument.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
            argument.value_parser(PathBufValueParser::new().try_map(|path| expand_here(&path)))
        } else {
            argument
        }
    })
}

/// Like [`clap::Parser::try_parse_from`], with [`expand_arguments`].
///
/// # Errors
/// Invalid arguments, `--help` and `--version`.
pub fn parse_arguments<P: clap::Parser>(
    arguments: impl IntoIterator<Item = std::ffi::OsString>,
) -> Result<P, clap::Error> {
    let mut command = expand_arguments(P::command());
    let mut matches = command.try_get_matches_from_mut(arguments)?;
    P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{HomeError, expand};

    #[test]
    fn tilde_means_the_home_directory_or_is_refused() {
        let base = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(base.path().join("~/old")).unwrap();
        std::fs::write(base.path().join("~$report.docx"), "").unwrap();
        let expanded = |path: &str, home: Option<&str>| {
            let found = expand(Path::new(path), base.path(), home.map(Path::new));
            found.map(|path| path.display().to_string())
        };
        for (path, expected) in [
            ("~/data", Ok("/home/ann/data")),
            ("~/new/", Ok("/home/ann/new/")),
            ("./~/data", Ok("./~/data")),
            ("a/~", Ok("a/~")),
            ("$HOME/data", Err(HomeError::Variable)),
            ("./$HOME", Ok("./$HOME")),
            ("~$report.docx", Ok("~$report.docx")),
            ("~bob/data", Err(HomeError::OtherUser)),
            ("~/old", Err(HomeError::Ambiguous(base.path().join("~/old")))),
        ] {
            assert_eq!(expanded(path, Some("/home/ann")), expected.map(str::to_owned));
        }
        for home in [None, Some(""), Some("relative")] {
            assert_eq!(expanded("~/data", home), Err(HomeError::NoHome));
        }
    }
}
