//! Writes the ZIP format to a response. Content is not compressed: most large files already are.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, Header, ZipArchiveWriter};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::failure::{Code, Failure, Result};
use crate::files::ByteStream;

/// Size of the blocks of the response.
const BLOCK: usize = 64 << 10;

/// Memory for an entry besides its name. The directory at the end of the archive needs both twice.
const ENTRY_MEMORY: usize = 200;

/// The share that one archive has of the memory for all.
pub(super) struct Memory {
    all: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

impl Memory {
    pub(super) fn new(all: &Arc<Semaphore>) -> Self {
        Self {
            all: Arc::clone(all),
            held: None,
        }
    }

    pub(super) fn take(&mut self, bytes: usize) -> Result<()> {
        let count = u32::try_from(bytes).unwrap_or(u32::MAX);
        let Ok(more) = Arc::clone(&self.all).try_acquire_many_owned(count) else {
            return Err(Code::SlowDown.tell(
                "Too many files are being downloaded as archives. Try again later, or choose fewer files.",
            ));
        };
        match &mut self.held {
            Some(held) => held.merge(more),
            None => self.held = Some(more),
        }
        Ok(())
    }
}

/// Collects what the writer of the format produces, until it is sent.
#[derive(Clone)]
struct Output {
    unsent: Arc<Mutex<Vec<u8>>>,
    sender: mpsc::Sender<Bytes>,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.unsent.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Output {
    async fn send_from(&self, least: usize) -> Result<()> {
        if self.unsent.lock().len() < least {
            return Ok(());
        }
        let block = Bytes::from(std::mem::take(&mut *self.unsent.lock()));
        let sent = self.sender.send(block).await;
        sent.or_else(|_| Code::IncompleteBody.fail("the client has gone"))
    }
}

/// Frames content as uncompressed blocks of Deflate. Without them, programs that unpack from a pipe cannot find the end of a file.
/// Unlike an encoder, this needs no memory for each file.
struct StoredBlocks<W>(W);

impl<W: Write> StoredBlocks<W> {
    fn write_header(&mut self, is_last: bool, length: u16) -> io::Result<()> {
        self.0.write_all(&[u8::from(is_last)])?;
        self.0.write_all(&length.to_le_bytes())?;
        self.0.write_all(&(!length).to_le_bytes())
    }

    fn finish(mut self) -> io::Result<W> {
        self.write_header(true, 0)?;
        Ok(self.0)
    }
}

impl<W: Write> Write for StoredBlocks<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
        self.write_header(false, length)?;
        self.0.write_all(&bytes[..length.into()])?;
        Ok(length.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns a path that stays within the folder in which it is unpacked, on any system.
///
/// Other clients can store any id. What would have a meaning in a path is written as `%` and two hex digits.
fn safe_path(path: &str) -> String {
    let safe_name = |name: &str| {
        // Windows ignores dots and spaces at the end of a name.
        let is_special = name.chars().all(|letter| matches!(letter, '.' | ' '));
        let mut safe = String::from(if name.is_empty() { "%2F" } else { "" });
        for letter in name.chars() {
            if is_special || matches!(letter, '\\' | ':') || letter.is_ascii_control() {
                safe.push_str(&format!("%{:02X}", u32::from(letter)));
            } else {
                safe.push(letter);
            }
        }
        safe
    };
    Vec::from_iter(path.split('/').map(safe_name)).join("/")
}

/// Returns the field with the exact time. The writer adds it only to the directory, but `unzip` reads it before the content, and
/// would otherwise take UTC for the local time.
fn exact_time(modified: i64) -> [u8; 5] {
    const HAS_MODIFICATION_TIME: u8 = 1;
    let seconds = u32::try_from(modified.max(0)).unwrap_or(u32::MAX);
    let mut field = [HAS_MODIFICATION_TIME; 5];
    field[1..].copy_from_slice(&seconds.to_le_bytes());
    field
}

/// An archive that is being sent.
pub(super) struct Zip {
    writer: ZipArchiveWriter<Output>,
    output: Output,
    pub(super) memory: Memory,
}

impl Zip {
    pub(super) fn new(sender: mpsc::Sender<Bytes>, memory: Memory) -> Self {
        let output = Output {
            unsent: Arc::default(),
            sender,
        };
        Self {
            writer: ZipArchiveWriter::new(output.clone()),
            output,
            memory,
        }
    }

    /// `name` ends with a slash.
    pub(super) async fn add_folder(&mut self, name: &str, modified: i64) -> Result<()> {
        let path = safe_path(name.strip_suffix('/').unwrap_or(name)) + "/";
        self.memory.take(2 * (path.len() + ENTRY_MEMORY))?;
        let folder = self.writer.new_dir(path.as_str());
        let folder = folder
            .last_modified(UtcDateTime::from_unix(modified))
            .unix_permissions(0o755)
            .extra_field(
                ExtraFieldId::EXTENDED_TIMESTAMP,
                &exact_time(modified),
                Header::LOCAL,
            )
            .map_err(Failure::internal)?;
        folder.create().map_err(Failure::internal)?;
        self.output.send_from(BLOCK).await
    }

    pub(super) async fn add_file(
        &mut self,
        name: &str,
        modified: i64,
        mut content: ByteStream,
    ) -> Result<()> {
        let path = safe_path(name);
        self.memory.take(2 * (path.len() + ENTRY_MEMORY))?;
        let file = self.writer.new_file(path.as_str());
        let file = file
            .last_modified(UtcDateTime::from_unix(modified))
            .unix_permissions(0o644)
            .compression_method(CompressionMethod::DEFLATE)
            .extra_field(
                ExtraFieldId::EXTENDED_TIMESTAMP,
                &exact_time(modified),
                Header::LOCAL,
            )
            .map_err(Failure::internal)?;
        let (entry, checksum) = file.start().map_err(Failure::internal)?;
        let mut data = checksum.wrap(StoredBlocks(entry));
        while let Some(bytes) = content.try_next().await? {
            for block in bytes.chunks(u16::MAX.into()) {
                data.write_all(block).map_err(Failure::internal)?;
                self.output.send_from(BLOCK).await?;
            }
        }
        let (blocks, descriptor) = data.finish().map_err(Failure::internal)?;
        let entry = blocks.finish().map_err(Failure::internal)?;
        entry.finish(descriptor).map_err(Failure::internal)?;
        self.output.send_from(BLOCK).await
    }

    pub(super) async fn add_text(&mut self, name: &str, modified: i64, text: String) -> Result<()> {
        self.add_file(name, modified, stream::iter([Ok(text.into())]).boxed())
            .await
    }

    pub(super) async fn finish(self) -> Result<()> {
        self.writer.finish().map_err(Failure::internal)?;
        // In blocks, so that the memory stays counted until the client has read the directory.
        let directory = std::mem::take(&mut *self.output.unsent.lock());
        for block in directory.chunks(BLOCK) {
            self.output.unsent.lock().extend_from_slice(block);
            self.output.send_from(0).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::safe_path;

    #[test]
    fn no_path_leaves_its_folder() {
        for (path, expected) in [
            ("Köln/a..b .txt", "Köln/a..b .txt"),
            ("../a", "%2E%2E/a"),
            ("a/.. /./b", "a/%2E%2E%20/%2E/b"),
            ("/etc//passwd", "%2F/etc/%2F/passwd"),
            ("..\\a", "..%5Ca"),
            ("C:a\n", "C%3Aa%0A"),
        ] {
            assert_eq!(safe_path(path), expected);
        }
    }
}
