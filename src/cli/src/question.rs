//! Questions to the user. A command that asks one also has an option that gives the answer, because a script cannot be asked.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::path::Path;

use zephyrfs_runtime::text;

const MAX_ANSWER: u64 = 1 << 20;

/// Asks a question on the terminal, and returns true if the user agrees. Without a terminal, the answer is no.
pub fn confirm(question: &str) -> bool {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return false;
    }
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ");
    asked.and_then(|()| io::stdin().read_line(&mut answer)).is_ok()
        && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Reads an answer from standard input: one line from a terminal, and otherwise all of it.
///
/// # Errors
/// If it cannot be read, or is no text.
pub fn ask(prompt: &str) -> io::Result<String> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        write!(io::stderr(), "{prompt} ")?;
        io::stdin().read_line(&mut answer)?;
    } else {
        io::stdin().take(MAX_ANSWER).read_to_string(&mut answer)?;
    }
    Ok(answer)
}

/// Reads a secret from a file, or asks for it if the path is `-`. Returns its origin for messages, and the text.
pub fn read_secret(path: &Path, prompt: &str) -> (String, io::Result<String>) {
    if path.as_os_str() == "-" {
        return ("your input".to_owned(), ask(prompt));
    }
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_ANSWER).read_to_end(&mut bytes)?;
        text::decode(&bytes).map(String::from).map_err(io::Error::other)
    };
    (path.display().to_string(), read())
}
