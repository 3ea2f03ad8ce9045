//! Lets the responses of an HTTP/2 connection share system calls.
//!
//! Tokio runs the connection's task right after the handler that wakes it. So each response would get its own write and its own
//! packet, although other handlers are ready to run.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that lets other tasks run before its first write after a read. It buffers nothing and uses no timer.
///
/// It offers no vectored writes, because the HTTP/2 library then combines only messages below 256 bytes instead of 1 KiB.
pub(crate) struct BatchedWrites<S> {
    stream: S,
    phase: Phase,
}

/// The connection's task reads whenever it runs, and then writes all that it has. So a large response yields only once.
#[derive(PartialEq, Eq)]
enum Phase {
    Reading,
    Yielded,
    Writing,
}

impl<S> BatchedWrites<S> {
    pub(crate) const fn new(stream: S) -> Self {
        Self {
            stream,
            phase: Phase::Writing,
        }
    }

    pub(crate) const fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BatchedWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.phase == Phase::Writing {
            self.phase = Phase::Reading;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BatchedWrites<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.phase == Phase::Reading {
            self.phase = Phase::Yielded;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.phase = Phase::Writing;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::BatchedWrites;

    #[tokio::test]
    async fn only_the_first_write_after_a_read_yields() {
        let (server, mut client) = duplex(64);
        let mut server = BatchedWrites::new(server);
        assert!(server.read_u8().now_or_never().is_none());
        assert!(server.write_u8(0).now_or_never().is_none());
        assert!(server.read_u8().now_or_never().is_none());
        for byte in 1..=3 {
            server.write_u8(byte).now_or_never().unwrap().unwrap();
        }
        // Nothing but the stream wakes this write.
        assert!(server.read_u8().now_or_never().is_none());
        server.write_u8(4).await.unwrap();
        assert_eq!(client.read_u32().await.unwrap().to_be_bytes(), [1, 2, 3, 4]);
    }
}
