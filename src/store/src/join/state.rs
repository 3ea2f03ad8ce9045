//! What a joined node keeps in the folder `join` of its disks.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use zephyrfs_runtime::text;
use zephyrfs_tls::succession::Trust;
use zephyrfs_tls::{ClientFiles, from_pem, to_pem, write_whole};

use super::JoinError;

const FOLDER: &str = "join";
const FILE: &str = "node.json";

/// Credentials of the node. Each disk has a copy, so that any of them can fail.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) node_id: String,
    pub(super) token: String,
    pub(super) key: String,
    /// Empty until the node has joined.
    pub(super) certificate: String,
    /// CAs that the coordinators have listed last.
    pub(super) authorities: Vec<String>,
    /// CAs that only the invitation has, such as a public one.
    pub(super) pinned: Vec<String>,
    /// Id of the last invitation that has worked.
    pub(super) invitation: String,
    /// IP address from which the coordinators see the node.
    pub(super) seen_ip: String,
    /// Rises with each change. The newest copy counts.
    revision: u64,
}

impl State {
    /// Returns the newest copy with its disk.
    pub(super) fn read(roots: &[PathBuf]) -> Result<Option<(Self, &Path)>, JoinError> {
        let (mut found, mut failure) = (Vec::new(), None);
        for root in roots {
            let path = root.join(FOLDER).join(FILE);
            // The error of the parser could quote a secret.
            let parse = |text: String| {
                serde_json::from_str::<Self>(&text).map_err(|_| {
                    io::Error::other("it is damaged; delete it, and ask for an invitation with --node")
                })
            };
            match text::read_file(&path).and_then(parse) {
                Ok(state) => found.push((state, root.as_path())),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => failure = Some(JoinError::File { path, source }),
            }
        }
        let newest = found
            .into_iter()
            .max_by_key(|(state, _)| (!state.certificate.is_empty(), state.revision));
        failure.filter(|_| newest.is_none()).map_or(Ok(newest), Err)
    }

    /// Writes the state, and the files that TLS reads.
    pub(super) fn write(&mut self, root: &Path) -> Result<(), JoinError> {
        self.revision = self.revision.saturating_add(1);
        let path = root.join(FOLDER);
        let write = || {
            fs::create_dir_all(&path)?;
            let authorities = self.authorities.concat() + &self.pinned.concat();
            for (name, content) in [
                (FILE, &serde_json::to_string_pretty(self)?),
                ("ca.crt", &authorities),
                ("node.key", &self.key),
                ("node.crt", &self.certificate),
            ] {
                write_whole(&path.join(name), content, 0o600)?;
            }
            fs::File::open(root)?.sync_all()
        };
        write().map_err(|source| JoinError::File { path, source })
    }

    pub(super) fn trust(&self) -> Trust {
        Trust {
            listed: from_pem(&self.authorities.concat()),
            pinned: from_pem(&self.pinned.concat()),
        }
    }

    pub(super) fn set_trust(&mut self, trust: &Trust) {
        self.authorities = trust.listed.iter().map(|der| to_pem(der)).collect();
        self.pinned = trust.pinned.iter().map(|der| to_pem(der)).collect();
    }

    pub(super) fn files(&self, root: &Path) -> ClientFiles {
        let [ca, certificate, key] =
            ["ca.crt", "node.crt", "node.key"].map(|name| root.join(FOLDER).join(name));
        ClientFiles {
            ca: Some(ca),
            identity: (!self.certificate.is_empty()).then_some((certificate, key)),
        }
    }
}
