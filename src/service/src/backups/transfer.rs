//! Files of a location as blocking readers and writers. Dumps are written and read by blocking code, also inside of
//! async functions. So each transfer has its own thread with its own runtime.

use std::io::{self, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use object_store::ObjectStoreExt as _;
use object_store::buffered::BufWriter;
use object_store::path::Path;
use tokio::io::AsyncWriteExt as _;
use tokio::runtime::Builder;
use zephyrfs_runtime::panics;

use super::error::BackupError;
use super::location::Location;

/// Number of pieces between the two threads.
const QUEUE: usize = 4;

/// Size of the parts of an upload. S3 allows 10,000 parts.
const PART_BYTES: usize = 16 << 20;

/// Number of parts that are sent at the same time.
const CONCURRENT_PARTS: usize = 2;

/// Writer for a file, which exists only after [`Self::finish`].
pub(super) struct Upload {
    pieces: Option<SyncSender<Piece>>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

enum Piece {
    Data(Bytes),
    End,
}

/// Reader of a file.
pub(super) struct Download {
    pieces: Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl Upload {
    /// Starts to write a file.
    pub(super) fn begin(location: &Location, file: &str) -> io::Result<Self> {
        let (location, path) = (location.clone(), Path::from(file));
        let (pieces, received) = sync_channel(QUEUE);
        let thread = in_thread(async move || upload(&location, path, &received).await)?;
        Ok(Self {
            pieces: Some(pieces),
            thread: Some(thread),
        })
    }

    /// Completes the file.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.send(Piece::End)?;
        self.end()
    }

    fn send(&mut self, piece: Piece) -> io::Result<()> {
        let is_sent = self
            .pieces
            .as_ref()
            .is_some_and(|pieces| pieces.send(piece).is_ok());
        if is_sent {
            return Ok(());
        }
        // The thread ends early only after an error.
        self.end()?;
        Err(io::ErrorKind::BrokenPipe.into())
    }

    fn end(&mut self) -> io::Result<()> {
        self.pieces = None;
        let Some(thread) = self.thread.take() else {
            return Ok(());
        };
        thread
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("the thread of the upload panicked")))
    }
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Piece::Data(Bytes::copy_from_slice(bytes)))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // Wait until the incomplete file is deleted. The caller has another error to report already.
        let _ = self.end();
    }
}

impl Download {
    /// Starts to read a file.
    pub(super) fn begin(location: &Location, file: &str) -> io::Result<Self> {
        let (location, path) = (location.clone(), Path::from(file));
        let (sender, pieces) = sync_channel(QUEUE);
        in_thread(async move || {
            let ended = panics::isolate(download(&location, &path, &sender)).await;
            if let Err(error) = ended.map_err(io::Error::other).flatten() {
                // Fails only if there is no reader any more.
                let _ = sender.send(Err(error));
            }
            Ok(())
        })?;
        Ok(Self {
            pieces,
            current: Bytes::new(),
        })
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.pieces.recv() {
                Ok(piece) => self.current = piece?,
                // The thread ends after the last piece.
                Err(_) => return Ok(0),
            }
        }
        let length = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

/// Runs a transfer in a new thread. Its tasks have another one, because the transfer blocks while it waits for pieces.
fn in_thread<F: Future<Output = io::Result<()>>>(
    transfer: impl FnOnce() -> F + Send + 'static,
) -> io::Result<JoinHandle<io::Result<()>>> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("backup")
        .on_thread_start(panics::isolate_thread)
        .enable_all()
        .build()?;
    std::thread::Builder::new()
        .name("backup".to_owned())
        .spawn(move || panics::catch(|| runtime.block_on(transfer())).map_err(io::Error::other)?)
}

async fn upload(location: &Location, path: Path, pieces: &Receiver<Piece>) -> io::Result<()> {
    let store = location.open().map_err(io::Error::other)?;
    let mut writer = BufWriter::with_capacity(store, path, PART_BYTES).with_max_concurrency(CONCURRENT_PARTS);
    loop {
        match pieces.recv() {
            Ok(Piece::Data(bytes)) => writer.put(bytes).await?,
            Ok(Piece::End) => return writer.shutdown().await,
            Err(_) => {
                writer.abort().await?;
                return Err(io::Error::other(BackupError::Abandoned));
            }
        }
    }
}

async fn download(
    location: &Location,
    path: &Path,
    pieces: &SyncSender<io::Result<Bytes>>,
) -> io::Result<()> {
    let store = location.open().map_err(io::Error::other)?;
    let mut content = store.get(path).await?.into_stream();
    while let Some(piece) = content.next().await {
        if pieces.send(Ok(piece?)).is_err() {
            break;
        }
    }
    Ok(())
}
