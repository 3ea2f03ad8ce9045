//! Content that `file put` takes from standard input or from a command.
//!
//! The end of a pipe does not show that the content is complete: a signal that stops `put` also stops the producer. So the upload
//! sees the end only once the command has succeeded and no signal has arrived. Otherwise it gets an error, and aborts.

use std::io;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, BufReader, DuplexStream, ReadBuf};
use tokio::time::{sleep, timeout};
use zephyrfs_server::CommandSignals;

use super::producer::Producer;
use crate::exit::CliError;

/// Time to wait for a signal after the end of a pipe. A service manager or a shell may signal the producer before this process.
const SIGNAL_DELAY: Duration = Duration::from_millis(250);

/// Maximum time to abort the upload after a signal. Its parts expire otherwise.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);

const BUFFER_SIZE: usize = 256 << 10;

/// The origin of the content.
#[derive(Clone, Copy)]
pub(super) enum Input<'a> {
    Standard,
    /// The standard output of a program, which is followed by its arguments.
    Command(&'a [PathBuf]),
}

/// The content. Reading fails at its end unless it is complete.
pub(super) struct Content {
    bytes: DuplexStream,
    is_complete: Arc<AtomicBool>,
}

impl AsyncRead for Content {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.bytes).poll_read(context, buffer))?;
        let is_at_end = room > 0 && buffer.remaining() == room;
        if is_at_end && !self.is_complete.load(Ordering::SeqCst) {
            return Poll::Ready(Err(io::Error::other("it is incomplete")));
        }
        Poll::Ready(Ok(()))
    }
}

impl Input<'_> {
    /// Passes the content to `consume`, which must commit nothing before it has read the end.
    ///
    /// After a signal, this stops the command, lets `consume` abort, and ends the process.
    ///
    /// # Errors
    /// `Local` if the input cannot be read or the command fails.
    pub(super) async fn read<T>(self, consume: impl AsyncFnOnce(&mut Content) -> T) -> Result<T, CliError> {
        let mut stop = CommandSignals::defer().map_err(CliError::Signals)?;
        let mut producer = match self {
            Self::Standard => None,
            Self::Command(words) => Some(Producer::start(words)?),
        };
        let (mut writer, bytes) = tokio::io::duplex(BUFFER_SIZE);
        let is_complete = Arc::new(AtomicBool::new(false));
        let mut content = Content {
            bytes,
            is_complete: Arc::clone(&is_complete),
        };
        let mut consuming = pin!(consume(&mut content));

        // Until the end of the input, `consume` can only return with a failure.
        let mut early_result = None;
        let copied = tokio::select! {
            biased;
            _ = stop.requested() => None,
            copied = copy(producer.as_mut(), &mut writer) => Some(copied),
            result = &mut consuming => {
                early_result = Some(result);
                None
            }
        };
        if let Some(producer) = producer {
            producer.stop().await;
        }
        let signal = stop.finish();
        if signal.is_none() && matches!(copied, Some(Ok(()))) {
            is_complete.store(true, Ordering::SeqCst);
        }
        drop(writer);

        let result = async {
            match early_result {
                Some(result) => result,
                None => consuming.await,
            }
        };
        if let Some(signal) = signal {
            let _aborted = timeout(ABORT_TIMEOUT, result).await;
            signal.end_process();
        }
        let result = result.await;
        copied.transpose()?;
        Ok(result)
    }
}

/// Copies the output of the producer, or else standard input, and then leaves time for a signal.
async fn copy(producer: Option<&mut Producer>, writer: &mut DuplexStream) -> Result<(), CliError> {
    let is_from_process = match producer {
        Some(producer) => {
            producer.copy_output(writer).await?;
            true
        }
        None => copy_standard_input(writer)
            .await
            .map_err(|error| CliError::Local(format!("cannot read the input: {error}")))?,
    };
    if is_from_process {
        sleep(SIGNAL_DELAY).await;
    }
    Ok(())
}

/// Returns false if the input is a regular file, which no signal can cut short.
async fn copy_standard_input(writer: &mut DuplexStream) -> io::Result<bool> {
    let file = std::fs::File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let is_regular = file.metadata()?.is_file();
    let mut reader = BufReader::with_capacity(BUFFER_SIZE, tokio::fs::File::from_std(file));
    tokio::io::copy_buf(&mut reader, writer).await?;
    Ok(!is_regular)
}
