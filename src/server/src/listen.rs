//! Listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1_024;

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
