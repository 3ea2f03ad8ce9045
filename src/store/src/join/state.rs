//! What a joined node keeps in the folder `join` of its disks and of its state directory.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use zephyrfs_runtime::text;
use zephyrfs_tls::joined::{create_key, token_id_of};
use zephyrfs_tls::succession::Trust;
use zephyrfs_tls::{Invitation, TOKEN_PREFIX, from_pem, to_pem, write_whole};

use super::JoinError;

pub(crate) const FOLDER: &str = "join";
const FILE: &str = "node.json";

/// Credentials of the node. Each disk has a copy, so that any of them can fail.
#[derive(Clone, Serialize, Deserialize)]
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
    /// Id of the last invitation that the node is done with.
    pub(super) invitation: String,
    /// IP address from which the coordinators see the node.
    pub(super) seen_ip: String,
    /// Rises with each change. The newest copy counts.
    pub(super) revision: u64,
    /// Credentials that replace these as soon as a coordinator has accepted them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Box<Self>>,
}

impl State {
    /// Returns the credentials with which to redeem an invitation. A coordinator may have accepted those of an earlier attempt.
    pub(super) fn to_redeem(
        invitation: &Invitation,
        node_id: &str,
        attempt: Option<Self>,
    ) -> Result<Self, JoinError> {
        let attempt = attempt.filter(|state| state.node_id == node_id && state.knows_ca_of(invitation));
        let (token, key) = match attempt {
            Some(state) => (state.token, state.key),
            None => {
                let secret = rand::random::<u128>();
                let token = format!("{TOKEN_PREFIX}{}_{secret:032x}", token_id_of(node_id));
                (token, create_key()?)
            }
        };
        Ok(Self {
            node_id: node_id.to_owned(),
            token,
            key,
            certificate: String::new(),
            authorities: Vec::new(),
            pinned: authorities_of(invitation).collect(),
            invitation: String::new(),
            seen_ip: String::new(),
            revision: 0,
            next: None,
        })
    }

    /// Returns the newest copy.
    pub(super) fn read(roots: &[PathBuf]) -> Result<Option<Self>, JoinError> {
        let mut found = Vec::new();
        let mut failure = None;
        for root in roots {
            let path = root.join(FOLDER).join(FILE);
            // The error of the parser could quote a secret.
            let parse = |text: String| {
                serde_json::from_str::<Self>(&text).map_err(|_| {
                    io::Error::other("it is damaged; delete it, and ask for an invitation with --node")
                })
            };
            match text::read_file(&path).and_then(parse) {
                Ok(state) => found.push(state),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => failure = Some(JoinError::File { path, source }),
            }
        }
        let newest = found
            .into_iter()
            .max_by_key(|state| (state.has_joined(), state.revision));
        failure.filter(|_| newest.is_none()).map_or(Ok(newest), Err)
    }

    pub(super) fn is_in(root: &Path) -> bool {
        root.join(FOLDER).join(FILE).exists()
    }

    /// Writes a copy. The node reads only the first file; the others are for tools such as `openssl`.
    pub(super) fn write(&self, root: &Path) -> Result<(), JoinError> {
        let path = root.join(FOLDER);
        let write = || {
            fs::create_dir_all(&path)?;
            for (name, content) in [
                (FILE, &serde_json::to_string_pretty(self)?),
                ("ca.crt", &self.trusted_pem()),
                ("node.key", &self.key),
                ("node.crt", &self.certificate),
            ] {
                write_whole(&path.join(name), content, 0o600)?;
            }
            fs::File::open(root)?.sync_all()
        };
        write().map_err(|source| JoinError::File { path, source })
    }

    /// Raises the revision. It follows the clock, so that new credentials also win over those of a disk that returns later.
    pub(super) fn note_change(&mut self) {
        let now = UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
        self.revision = self.revision.saturating_add(1).max(now);
    }

    pub(super) fn has_joined(&self) -> bool {
        !self.certificate.is_empty()
    }

    fn trusts(&self, ca: &String) -> bool {
        self.authorities.contains(ca) || self.pinned.contains(ca)
    }

    pub(super) fn knows_ca_of(&self, invitation: &Invitation) -> bool {
        authorities_of(invitation).any(|ca| self.trusts(&ca))
    }

    /// The owner has chosen this invitation, so its CAs need no endorsement.
    pub(super) fn pin(&mut self, invitation: &Invitation) {
        for ca in authorities_of(invitation) {
            if !self.trusts(&ca) {
                self.pinned.push(ca);
            }
        }
    }

    pub(super) fn trusted_pem(&self) -> String {
        self.authorities.concat() + &self.pinned.concat()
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
}

fn authorities_of(invitation: &Invitation) -> impl Iterator<Item = String> {
    invitation.authorities.iter().map(|der| to_pem(der))
}
