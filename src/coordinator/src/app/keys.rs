//! Gives the service the private keys that also wrap the master secret, and keeps the wraps current.

use std::path::PathBuf;
use std::time::Duration;

use zephyrfs_core::row::WrapKind;
use zephyrfs_service::Keys;
use zephyrfs_tls::read_private_key;

use crate::config::{Config, TlsMode};

/// Interval at which the files and the state are read.
const INTERVAL: Duration = Duration::from_secs(1);

/// The files of the keys that open the master secret when the recovery key does not.
#[derive(Clone)]
pub(super) struct SpareKeys(Vec<(WrapKind, PathBuf)>);

impl SpareKeys {
    pub(super) fn of(Config { tls, .. }: &Config) -> Self {
        let files = [
            (WrapKind::NodeCa, tls.node_ca_key_file.clone()),
            (
                WrapKind::Tls,
                tls.key_file.clone().filter(|_| tls.mode != TlsMode::Off),
            ),
        ];
        Self(
            files
                .into_iter()
                .filter_map(|(kind, path)| Some((kind, path?)))
                .collect(),
        )
    }

    /// A key whose file is being replaced stays as it was. The reloading of certificates reports a file that stays unusable.
    pub(super) fn load_into(&self, keys: &Keys) {
        for (kind, path) in &self.0 {
            match read_private_key(path) {
                Ok(private_key) => keys.set_spare_key(*kind, &private_key),
                Err(error) => tracing::debug!(%error, "Cannot read a key that wraps the master secret"),
            }
        }
    }

    /// Keeps the keys of the cluster current. Returns once it is known that the cluster does not encrypt, and never will.
    pub(super) async fn follow(&self, keys: &Keys) {
        loop {
            match keys.refresh().await {
                Ok(()) if !keys.are_relevant() => return,
                Ok(()) => {}
                Err(error) => tracing::debug!(%error, "Cannot update the state of the keys"),
            }
            tokio::time::sleep(INTERVAL).await;
            self.load_into(keys);
        }
    }
}
