//! The file `control`, through which commands find a running node. Only the node's user can read it.

use std::io;
use std::path::Path;

use rand::RngExt as _;

pub(super) const FILE: &str = "control";

/// The port of a node's page, and two secrets that last as long as its process.
#[derive(Clone)]
pub(super) struct ControlAddress {
    pub(super) port: u16,
    /// A command shows this to the node.
    pub(super) key: String,
    /// The node answers with this. After it has stopped, any local user could listen on its port.
    pub(super) proof: String,
}

impl ControlAddress {
    pub(super) fn new(port: u16) -> Self {
        let secret = || format!("{:032x}", rand::rng().random::<u128>());
        Self {
            port,
            key: secret(),
            proof: secret(),
        }
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/", self.port)
    }

    /// All lines have the same length, so that one overwrites another.
    pub(super) fn to_line(&self) -> String {
        format!("{:05} {} {}\n", self.port, self.key, self.proof)
    }

    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let line = std::fs::read_to_string(directory.join(FILE))?;
        Self::parse(&line).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file is damaged"))
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split_whitespace();
        Some(Self {
            port: fields.next()?.parse().ok()?,
            key: fields.next()?.to_owned(),
            proof: fields.next()?.to_owned(),
        })
    }
}
