//! Finds the node that a client asks for, without taking part in its TLS handshake.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio_rustls::rustls::server::Acceptor;

/// First byte of every TLS connection.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// Real ones have less than 2 KiB, even with post-quantum keys.
const MAX_BYTES: usize = 16 << 10;

/// The first message of a TLS client.
#[derive(Debug)]
pub(crate) struct ClientHello {
    pub(crate) server_name: Option<String>,
    /// All that was read from the client. The node must get it.
    pub(crate) received: Vec<u8>,
}

impl ClientHello {
    /// Reads the rest of the message that begins with `start`.
    pub(crate) async fn read(start: &[u8], stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut stream = stream.take(MAX_BYTES as u64);
        let mut parser = Acceptor::default();
        let mut received = start.to_vec();
        let mut parsed = 0;
        loop {
            if parsed == received.len() {
                stream.read_buf(&mut received).await?;
            }
            match parser.read_tls(&mut &received[parsed..])? {
                0 => return Err(io::Error::other("the client's hello is incomplete or too long")),
                length => parsed += length,
            }
            if let Some(accepted) = parser
                .accept()
                .map_err(|(error, _alert)| io::Error::other(error))?
            {
                return Ok(Self {
                    server_name: accepted.client_hello().server_name().map(str::to_owned),
                    received,
                });
            }
        }
    }
}
