//! Files of a location as blocking readers and writers. Dumps are written and read by blocking code, also inside of
//! async functions. So each transfer has its own thread with its own runtime.

use std::fs::File;
use std::io;
use std::io::{Read, Write};
use std::iter;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, stream};
use object_store::path::Path;
use object_store::{GetResultPayload, MultipartUpload, ObjectStoreExt as _, PutPayload};
use tokio::runtime::Builder;
use tokio_util::task::AbortOnDropHandle;
use zephyrfs_runtime::panics;

use super::error::BackupError;
use super::location::Location;

/// Number of pieces between the two threads.
const QUEUE: usize = 4;

/// Size of the pieces in which a local file is read.
const PIECE_BYTES: usize = 256 << 10;

/// Size of the parts of an upload. S3 allows 10,000 parts.
const PART_BYTES: usize = 16 << 20;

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
            .unwrap_or_else(|_| Err(io::Error::other("the upload thread panicked")))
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
    let mut parts = Parts {
        pieces,
        rest: Bytes::new(),
    };
    let (first, is_last) = parts.next()?;
    if is_last {
        return Ok(store.put(&path, first).await.map(drop)?);
    }
    let mut upload = store.put_multipart(&path).await?;
    let result = upload_parts(&mut *upload, first, parts).await;
    if result.is_err()
        && let Err(error) = upload.abort().await
    {
        tracing::warn!(%error, "Cannot delete an incomplete backup; it takes up space");
    }
    result
}

/// Sends one part at a time, while the next one is collected.
async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    first: PutPayload,
    mut parts: Parts<'_>,
) -> io::Result<()> {
    let mut sending = AbortOnDropHandle::new(tokio::spawn(upload.put_part(first)));
    loop {
        let (part, is_last) = parts.next()?;
        sending.await??;
        if is_last {
            if part.content_length() > 0 {
                upload.put_part(part).await?;
            }
            return Ok(upload.complete().await.map(drop)?);
        }
        sending = AbortOnDropHandle::new(tokio::spawn(upload.put_part(part)));
    }
}

/// Collects pieces into parts. Some servers require that all but the last have the same size.
struct Parts<'a> {
    pieces: &'a Receiver<Piece>,
    rest: Bytes,
}

impl Parts<'_> {
    /// Returns the next part, and true if it is the last one.
    fn next(&mut self) -> io::Result<(PutPayload, bool)> {
        let (mut part, mut room) = (Vec::new(), PART_BYTES);
        loop {
            let taken = self.rest.split_to(self.rest.len().min(room));
            room -= taken.len();
            part.extend((!taken.is_empty()).then_some(taken));
            if room == 0 {
                return Ok((PutPayload::from_iter(part), false));
            }
            match self.pieces.recv() {
                Ok(Piece::Data(bytes)) => self.rest = bytes,
                Ok(Piece::End) => return Ok((PutPayload::from_iter(part), true)),
                Err(_) => return Err(io::Error::other(BackupError::Abandoned)),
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
    let mut content = match store.get(path).await?.payload {
        // The library would read 8 KiB at a time, each on another thread.
        GetResultPayload::File(file, _) => {
            stream::iter(iter::from_fn(move || read_piece(&file).transpose())).boxed()
        }
        GetResultPayload::Stream(content) => content.map(|piece| Ok(piece?)).boxed(),
    };
    while let Some(piece) = content.next().await {
        if pieces.send(Ok(piece?)).is_err() {
            break;
        }
    }
    Ok(())
}

fn read_piece(file: &File) -> io::Result<Option<Bytes>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    file.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok((!piece.is_empty()).then(|| piece.into()))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::{Location, PART_BYTES, Upload};

    #[test]
    fn upload_in_parts_leaves_nothing_unless_it_is_finished() {
        let directory = tempfile::tempdir().unwrap();
        for is_finished in [false, true] {
            let mut upload =
                Upload::begin(&Location::Directory(directory.path().to_owned()), "dump").unwrap();
            upload.write_all(&vec![7; PART_BYTES + 1]).unwrap();
            if is_finished {
                upload.finish().unwrap();
            } else {
                drop(upload);
            }
            let sizes: Vec<_> = directory
                .path()
                .read_dir()
                .unwrap()
                .map(|file| file.unwrap().metadata().unwrap().len())
                .collect();
            assert_eq!(
                sizes,
                Vec::from_iter(is_finished.then_some(PART_BYTES as u64 + 1))
            );
        }
    }
}
