//! Output of commands: results go to stdout as a table or as JSON, messages to stderr.

use std::io::{self, Write};

use clap::ValueEnum;
use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_client::ApiResponse;

use crate::exit::CliError;

// Terminal escape sequences. A redraw overwrites the lines instead of clearing the screen first, which would flicker.
const CLEAR: &str = "\x1b[2J";
const HOME: &str = "\x1b[H";
const CLEAR_REST_OF_LINE: &str = "\x1b[K\n";
const CLEAR_BELOW: &str = "\x1b[J";

/// Output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text
    Table,
    /// JSON, as returned by the coordinator
    Json,
}

/// Output streams of a command, without a format.
pub struct Streams<'w> {
    /// Receives results: stdout.
    pub results: &'w mut dyn Write,
    /// Receives messages: stderr.
    pub messages: &'w mut dyn Write,
    /// `results` is a terminal.
    pub is_terminal: bool,
}

/// Output streams and format of a command.
pub struct Output<'w> {
    results: &'w mut dyn Write,
    messages: &'w mut dyn Write,
    format: Format,
    is_terminal: bool,
    /// `screen` was called before.
    has_screen: bool,
}

impl<'w> Output<'w> {
    /// Creates an output in the requested format. The default is a table on a terminal and JSON otherwise.
    pub fn new(streams: Streams<'w>, requested: Option<Format>) -> Self {
        let Streams {
            results,
            messages,
            is_terminal,
        } = streams;
        let default = if is_terminal { Format::Table } else { Format::Json };
        Self {
            results,
            messages,
            format: requested.unwrap_or(default),
            is_terminal,
            has_screen: false,
        }
    }

    /// Returns the output format of results.
    pub const fn format(&self) -> Format {
        self.format
    }

    /// Returns true if each call of `screen` replaces the previous screen.
    pub fn is_redrawn(&self) -> bool {
        self.is_terminal && self.format == Format::Table
    }

    /// Prints a response: unchanged as JSON, or as the text that `render` creates.
    ///
    /// # Errors
    /// `InvalidResponse` if the format is a table and the response cannot be decoded as `T`; `Output`.
    pub fn response<T: DeserializeOwned>(
        &mut self,
        response: &ApiResponse,
        render: impl FnOnce(T) -> String,
    ) -> Result<(), CliError> {
        match self.format {
            Format::Json => self.json(&response.body),
            Format::Table => {
                let text = render(response.read()?);
                self.text(&text)
            }
        }
    }

    /// Prints a result that the command created itself.
    ///
    /// # Errors
    /// `Output`.
    pub fn result<T: Serialize>(
        &mut self,
        result: &T,
        render: impl FnOnce(&T) -> String,
    ) -> Result<(), CliError> {
        match self.format {
            Format::Json => self.json(result),
            Format::Table => self.text(&render(result)),
        }
    }

    /// Prints text in any format.
    ///
    /// # Errors
    /// `Output`.
    pub fn text(&mut self, text: &str) -> Result<(), CliError> {
        self.results.write_all(text.as_bytes())?;
        Ok(self.results.flush()?)
    }

    /// Prints a value as one line of JSON.
    ///
    /// # Errors
    /// `Output`.
    pub fn json_line(&mut self, value: &impl Serialize) -> Result<(), CliError> {
        let text = serde_json::to_string(value).map_err(io::Error::from)?;
        self.text(&(text + "\n"))
    }

    /// Prints `lines`. On a terminal with table format, they replace those of the previous call.
    ///
    /// # Errors
    /// `Output`.
    pub fn screen(&mut self, lines: &str) -> Result<(), CliError> {
        let is_first = !std::mem::replace(&mut self.has_screen, true);
        if self.is_redrawn() {
            let begin = if is_first { CLEAR } else { "" };
            let lines = lines.replace('\n', CLEAR_REST_OF_LINE);
            self.text(&format!("{begin}{HOME}{lines}{CLEAR_BELOW}"))
        } else {
            let gap = if is_first { "" } else { "\n" };
            self.text(&format!("{gap}{lines}"))
        }
    }

    /// Prints a message to stderr.
    pub fn note(&mut self, message: &str) {
        // Messages are optional: a closed stderr is not an error.
        let _ = writeln!(self.messages, "coordinator: {message}");
    }

    fn json(&mut self, value: &impl Serialize) -> Result<(), CliError> {
        let mut text = serde_json::to_string_pretty(value).map_err(io::Error::from)?;
        text.push('\n');
        self.text(&text)
    }
}
