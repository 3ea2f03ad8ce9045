//! Listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1_024;

/// The source of a server's connections.
#[derive(Debug)]
pub enum Listener {
    /// A port of its own.
    Own(TcpListener),
    /// A port that it shares with other servers. The port's owner passes on the connections that are meant for this one.
    Shared {
        /// Address of the port.
        address: SocketAddr,
        /// Connections of which nothing has been read yet.
        connections: mpsc::Receiver<(TcpStream, SocketAddr)>,
    },
}

impl Listener {
    /// Returns a listener on a shared port, and the sender of its connections.
    pub fn shared(address: SocketAddr) -> (Self, mpsc::Sender<(TcpStream, SocketAddr)>) {
        let (sender, connections) = mpsc::channel(BACKLOG as usize);
        (Self::Shared { address, connections }, sender)
    }

    /// Waits for the next connection, and returns it with the address of its client. Cancelling this loses none.
    ///
    /// # Errors
    /// Those of the socket.
    pub async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Own(listener) => listener.accept().await,
            Self::Shared { connections, .. } => match connections.recv().await {
                Some(accepted) => Ok(accepted),
                // The port is closed because the process stops.
                None => std::future::pending().await,
            },
        }
    }

    /// Returns the address of the port.
    ///
    /// # Errors
    /// Those of the socket.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Own(listener) => listener.local_addr(),
            Self::Shared { address, .. } => Ok(*address),
        }
    }
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Own(listener)
    }
}

/// Binds a port on `address`. By default, that is all IPv6 and IPv4 addresses, or only IPv4 if the system has no IPv6.
///
/// # Errors
/// If the port is in use, or the address does not belong to this machine.
pub fn listen(address: Option<IpAddr>, port: u16) -> io::Result<TcpListener> {
    match bind((address.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), port).into()) {
        Err(error) if address.is_none() && error.kind() != io::ErrorKind::AddrInUse => {
            bind((Ipv4Addr::UNSPECIFIED, port).into())
        }
        bound => bound,
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() {
        let socket = TcpSocket::new_v6()?;
        // Otherwise a setting of the system decides whether IPv4 clients can connect too.
        SockRef::from(&socket).set_only_v6(false)?;
        socket
    } else {
        TcpSocket::new_v4()?
    };
    // Allows a restart while the kernel still tracks connections of the previous process.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}
