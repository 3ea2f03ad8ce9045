//! Tells from the first bytes of a connection which server it is meant for.

use rustls::server::{Acceptor, ClientHello};
use zephyrfs_relay::{START_OF_NODES, TLS_HANDSHAKE};
use zephyrfs_tls::alpn;
use zephyrfs_tls::joined::is_server_name;

use crate::challenge;

/// A server behind the shared port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Destination {
    /// Tunnels of nodes, and the clients of these nodes.
    Relay,
    /// A CA that checks who controls the host name.
    Challenge,
    Peers,
    Grpc,
    /// HTTP with the cluster's certificate.
    Private,
    /// HTTP with the public certificate.
    Public,
}

impl Destination {
    /// Returns `None` if more bytes are needed. The public server gets what no other one wants, and answers it with an error.
    pub(crate) fn of(mut start: &[u8]) -> Option<Self> {
        match *start.first()? {
            START_OF_NODES => return Some(Self::Relay),
            TLS_HANDSHAKE => {}
            _ => return Some(Self::Public),
        }
        let mut parser = Acceptor::default();
        while !start.is_empty() {
            if parser.read_tls(&mut start).is_err() {
                return Some(Self::Public);
            }
            match parser.accept() {
                Ok(Some(accepted)) => return Some(Self::of_hello(&accepted.client_hello())),
                Ok(None) => {}
                Err(_) => return Some(Self::Public),
            }
        }
        None
    }

    fn of_hello(hello: &ClientHello<'_>) -> Self {
        let offers = |protocol: &[u8]| hello.alpn().into_iter().flatten().any(|name| name == protocol);
        if hello.server_name().is_some_and(is_server_name) {
            Self::Relay
        } else if offers(challenge::PROTOCOL) {
            Self::Challenge
        } else if offers(alpn::REPLICA) {
            Self::Peers
        } else if offers(b"h2") && !offers(b"http/1.1") {
            Self::Grpc
        } else if offers(alpn::CLUSTER_CA) {
            Self::Private
        } else {
            Self::Public
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use rustls::ClientConnection;
    use zephyrfs_tls::joined::server_name;
    use zephyrfs_tls::unverified;

    use super::Destination;

    pub(crate) fn hello(name: &str, protocols: &[&str]) -> Vec<u8> {
        let mut config = unverified().unwrap();
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let name = name.to_owned().try_into().unwrap();
        let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn each_client_finds_its_server() {
        let node = server_name("ben");
        for (name, protocols, expected) in [
            ("hub.example", &["h2", "http/1.1"][..], Destination::Public),
            ("hub.example", &[], Destination::Public),
            ("192.0.2.1", &["http/1.1"], Destination::Public),
            ("hub.example", &["http/1.1", "zephyrfs-ca"], Destination::Private),
            ("hub.example", &["h2"], Destination::Grpc),
            ("hub.example", &["h2", "zephyrfs-ca"], Destination::Grpc),
            ("hub.example", &["h2", "zephyrfs-replica"], Destination::Peers),
            ("hub.example", &["acme-tls/1"], Destination::Challenge),
            (&node, &[], Destination::Relay),
        ] {
            let found = Destination::of(&hello(name, protocols));
            assert_eq!(found, Some(expected), "{name} {protocols:?}");
        }
        assert_eq!(Destination::of(b"ZFRELAYT"), Some(Destination::Relay));
        assert_eq!(Destination::of(b"GET / HTTP/1.1"), Some(Destination::Public));
    }

    #[test]
    fn incomplete_hello_needs_more_bytes() {
        let hello = hello("hub.example", &["h2"]);
        assert!((0..hello.len()).all(|end| Destination::of(&hello[..end]).is_none()));
    }

    #[test]
    fn damaged_hello_never_panics() {
        let hello = hello("hub.example", &["h2"]);
        let found: Vec<_> = (0..hello.len())
            .map(|position| {
                let mut damaged = hello.clone();
                damaged[position] ^= 0xff;
                Destination::of(&damaged)
            })
            .collect();
        assert!(found.contains(&Some(Destination::Public)));
    }
}
