//! What a node and a relay say to each other. `DESIGN.md` has the sequence.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

/// First bytes of a tunnel. A TLS handshake follows, in which the node is the server.
pub(crate) const TUNNEL: [u8; 8] = *b"ZFRELAYT";
/// First bytes of a connection for a client. Its [`CallKey`] follows.
pub(crate) const CALLBACK: [u8; 8] = *b"ZFRELAYC";

/// First byte of both. A port that the relay shares with TLS servers recognizes its nodes by it.
pub const START_OF_NODES: u8 = TUNNEL[0];

/// Nodes accept this only on their tunnels, so a stranger cannot pass a relay's handshake on to a node's port.
pub(crate) const ALPN: &[u8] = b"zephyrfs-relay/1";

pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(5);
/// Time for any step of the other side, including its next ping.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

const MAX_MESSAGE: u16 = 4 << 10;

/// A random value that pairs a node's connection with a waiting client.
pub(crate) type CallKey = [u8; 16];

/// The first message of the relay.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Greeting {
    /// Random id of its process. It shows if two names lead to one relay.
    pub(crate) instance: u64,
}

/// The first message of the node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) node_id: String,
    pub(crate) pass: String,
    /// The port that it had before. Only a relay of 0.20 reads it.
    pub(crate) port: Option<u16>,
    /// It can do without a port of its own. False for releases before 0.20.
    #[serde(default)]
    pub(crate) can_share_port: bool,
}

/// All further messages.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Message {
    Welcome {
        /// The node's own port, which only a relay of 0.20 gives. `None` if it shares the port of the tunnels.
        port: Option<u16>,
    },
    Refusal {
        reason: String,
    },
    Call {
        key: CallKey,
        client: SocketAddr,
    },
    /// Unknown types count as this, so that later releases can add some.
    #[serde(other)]
    Ping,
}

/// Limits a step to [`TIMEOUT`].
pub(crate) async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(TIMEOUT, step)
        .await
        .map_err(|_| io::ErrorKind::TimedOut)?
}

/// Writes JSON after its length.
pub(crate) async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    let length = u16::try_from(json.len()).map_err(io::Error::other)?;
    in_time(stream.write_all(&[&length.to_be_bytes()[..], &json].concat())).await?;
    in_time(stream.flush()).await
}

pub(crate) async fn receive<M: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let length = in_time(stream.read_u16()).await?;
    if length > MAX_MESSAGE {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a message is too long",
        ));
    }
    let mut json = vec![0; length.into()];
    in_time(stream.read_exact(&mut json)).await?;
    Ok(serde_json::from_slice(&json)?)
}

/// Sends pings until the connection fails.
pub(crate) async fn keep_pinging(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<Infallible> {
    loop {
        sleep(PING_INTERVAL).await;
        send(stream, &Message::Ping).await?;
    }
}
