//! A PostgreSQL server that pods can reach.

use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;

use tempfile::NamedTempFile;

use crate::PostgresServer;

pub(super) struct Database {
    pub(super) url: String,
    _server: PostgresServer,
    _access_rules: NamedTempFile,
}

impl Database {
    /// Starts a server that also listens at an address in the network of the pods.
    pub(super) fn start(address: Ipv4Addr) -> Self {
        let rules = NamedTempFile::new().unwrap();
        fs::write(
            &rules,
            format!("host all all 127.0.0.1/32 trust\nhost all all {address}/24 trust\n"),
        )
        .unwrap();
        // The server runs as another user.
        fs::set_permissions(&rules, Permissions::from_mode(0o644)).unwrap();
        let server = PostgresServer::start(&[
            "fsync=off",
            &format!("listen_addresses=127.0.0.1,{address}"),
            &format!("hba_file={}", rules.path().display()),
        ]);
        Self {
            url: server.url("zephyrfs").replace("127.0.0.1", &address.to_string()),
            _server: server,
            _access_rules: rules,
        }
    }
}
