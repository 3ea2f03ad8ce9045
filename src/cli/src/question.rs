//! Questions to the user. A command that asks one also has an option that gives the answer, because a script cannot be asked.

use std::io::{self, IsTerminal as _, Write as _};

/// Asks a question on the terminal, and returns true if the user agrees. Without a terminal, the answer is no.
pub(crate) fn confirm(question: &str) -> bool {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return false;
    }
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ");
    asked.and_then(|()| io::stdin().read_line(&mut answer)).is_ok()
        && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}
