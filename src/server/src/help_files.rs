//! Shell completions and man pages. They are generated from the definition of the command line, so they match the program.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Command, Subcommand};
use clap_complete::Shell;

/// Commands that generate help for other programs.
#[derive(Debug, Clone, Subcommand)]
pub enum HelpFiles {
    /// Print the completions for a shell
    Completions {
        /// Shell that reads the completions
        shell: Shell,
    },
    /// Write the man pages of all commands
    ManPages {
        /// Directory for the pages, such as ~/.local/share/man/man1; created if it does not exist
        directory: PathBuf,
    },
}

impl HelpFiles {
    /// Generates the help for `command`. Completions go to `output`.
    ///
    /// # Errors
    /// If the output or a page cannot be written.
    pub fn generate(&self, mut command: Command, output: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Completions { shell } => {
                let name = command.get_name().to_owned();
                // The generator panics if writing fails, which cannot happen here.
                let mut completions = Vec::new();
                clap_complete::generate(*shell, &mut command, name, &mut completions);
                output.write_all(&completions)?;
                output.flush()
            }
            Self::ManPages { directory } => man_pages(command, directory)
                .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", directory.display()))),
        }
    }
}

fn man_pages(command: Command, directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let program = command.get_name().to_owned();
    clap_mangen::generate_to(command, directory)?;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with(&program) && name.ends_with(".1") {
            // A choice of many options has no spaces, so groff cannot justify its lines.
            let page = std::fs::read_to_string(&path)?.replacen(".SH SYNOPSIS\n", ".SH SYNOPSIS\n.na\n", 1);
            std::fs::write(&path, page)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::{Command, ValueEnum as _};
    use clap_complete::Shell;

    use super::HelpFiles;

    fn command() -> Command {
        Command::new("program").subcommand(Command::new("start"))
    }

    #[test]
    fn completions_of_every_shell_contain_the_subcommands() {
        for shell in Shell::value_variants() {
            let mut output = Vec::new();
            let completions = HelpFiles::Completions { shell: *shell };
            completions.generate(command(), &mut output).unwrap();
            assert!(String::from_utf8(output).unwrap().contains("start"), "{shell}");
        }
    }

    #[test]
    fn every_subcommand_has_a_man_page() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path().join("new/man1");
        let pages = HelpFiles::ManPages {
            directory: directory.clone(),
        };
        pages.generate(command(), &mut Vec::new()).unwrap();
        for page in ["program.1", "program-start.1"] {
            assert!(directory.join(page).exists(), "{page}");
        }
    }

    #[test]
    fn error_names_the_directory_of_the_man_pages() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pages = HelpFiles::ManPages {
            directory: file.path().to_owned(),
        };
        let error = pages.generate(command(), &mut Vec::new()).unwrap_err();
        assert!(
            error.to_string().starts_with(&file.path().display().to_string()),
            "{error}"
        );
    }
}
