//! Output of a command whose reader goes away.

use std::io::{self, Write};

/// Output that records a number of writes and then fails like a closed pipe.
pub(super) struct ClosingPipe {
    pub(super) remaining: usize,
    pub(super) writes: Vec<String>,
}

impl Write for ClosingPipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(remaining) = self.remaining.checked_sub(1) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        self.remaining = remaining;
        self.writes.push(String::from_utf8(bytes.to_vec()).unwrap());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
