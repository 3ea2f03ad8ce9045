//! Publishes the announcement of this replica, and reads those of all.

use std::collections::BTreeMap;
use std::sync::Arc;

use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::directory::{Directory, host_of};
use zephyrfs_core::engine::EngineStatus;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Announcement, AnnouncementRow, NamedRow, NewRow, Predecessor};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_tls::Certificates;
use zephyrfs_tls::succession::{MAX_CERTIFICATES, has_successor, key_id};

use super::{DirectoryKeeper, Known, message};
use crate::access::Admission;
use crate::base::ServiceError;

/// The mark of a recovery and the announcements follow this id.
const FIRST_ID: &str = "r";
/// A newer announcement may come from a member that the leader does not list yet.
const MIN_LIFETIME: Millis = Millis::from_seconds(60);

/// The name and the addresses of this replica.
#[derive(Debug, Clone)]
pub struct OwnAddresses {
    /// Its name.
    pub name: String,
    /// Address of its gRPC API, with the host at which other replicas reach it.
    pub grpc: String,
    /// The setting `grpc.public_addresses`.
    pub public: Vec<String>,
    /// The setting `grpc.relays`.
    pub relays: Vec<String>,
    /// Port of its REST API, if that is enabled.
    pub rest_port: Option<u16>,
}

/// The announcement that this replica should have.
#[derive(Clone)]
pub(super) struct Own {
    name: String,
    pub(super) announcement: Announcement,
}

/// The rows that the directory is made of.
#[derive(Default)]
struct Notes {
    announced: BTreeMap<String, Announcement>,
    written_at: BTreeMap<String, Timestamp>,
    later_nodes: Vec<NodeId>,
    recovered_from: Option<Predecessor>,
}

impl DirectoryKeeper {
    /// Sets what the next [`Self::refresh`] announces.
    pub fn describe_replica(&self, addresses: &OwnAddresses, certificates: &Certificates) {
        let chain = certificates.chain();
        let mut authorities = certificates.authorities();
        // That is a bundle of public CAs, which nodes should not copy.
        if authorities.len() > MAX_CERTIFICATES {
            authorities.clear();
        }
        let (replaced, current): (Vec<_>, Vec<_>) = authorities
            .iter()
            .partition(|ca| has_successor(ca, &authorities, &chain));
        let mut certified_addresses = addresses.public.clone();
        certified_addresses.retain(|address| certificates.is_for(host_of(address)));
        // Such as an instance on PostgreSQL behind a Kubernetes service, which has only the name of its pod.
        let has_no_address = addresses.public.is_empty()
            && host_of(&addresses.grpc) == addresses.name
            && !certificates.is_for(&addresses.name);
        let announcement = Announcement {
            address: if has_no_address {
                String::new()
            } else {
                addresses.grpc.clone()
            },
            public_addresses: addresses.public.clone(),
            certified_addresses,
            rest_port: addresses.rest_port,
            relays: addresses.relays.clone(),
            current_cas: key_ids(current),
            replaced_cas: key_ids(replaced),
            node_cas: key_ids(&self.access.node_authorities()),
            node_cas_since: Timestamp::EPOCH,
            recovery_key: self.backups.key_id().map(str::to_owned),
            chain,
            authorities,
        };
        *self.own.lock() = Some(Own {
            name: addresses.name.clone(),
            announcement,
        });
    }

    /// Reads the directory, and corrects the entry of this replica.
    ///
    /// # Errors
    /// [`ServiceError`]; the last directory stays in use.
    pub async fn refresh(&self) -> Result<(), ServiceError> {
        let own = self.own.lock().clone();
        if own.is_none() && self.backups.key_id().is_none() {
            return Ok(());
        }
        let notes = self.read_notes().await?;
        let status = self.base.engine.status();
        // Announcements from before TLS was turned off do not count.
        let announced = if own.is_some() {
            notes.announced.clone()
        } else {
            BTreeMap::new()
        };
        let directory = Directory::new(announced, &status.members);
        self.access.set_admission(Admission {
            addresses: directory.invitation_addresses(),
            relays: directory.relays(),
            conflict: own.as_ref().and_then(|own| describe_conflict(&directory, own)),
        });
        let responder = own.as_ref().map(|own| own.name.clone()).unwrap_or_default();
        let is_kit_unconfirmed = self.is_kit_unconfirmed(&status).await?;
        let is_empty = self.base.engine.totals().value.files == 0;
        *self.known.write() = Arc::new(Known {
            message: message::describe(&directory, &status.cluster_id, is_empty, responder),
            later_nodes: notes.later_nodes.clone(),
            recovered_from: notes.recovered_from,
            is_kit_unconfirmed,
            directory,
        });

        if let Some(own) = own.filter(|own| is_member(&status, &own.name)) {
            self.announce(own, &notes).await?;
        }
        if status.leads {
            self.forget_former_members(&notes, &status).await?;
        }
        Ok(())
    }

    async fn read_notes(&self) -> Result<Notes, ServiceError> {
        let mut notes = Notes::default();
        let mut scan = self.base.scan_named_rows().after(FIRST_ID.to_owned());
        while let Some(page) = scan.next_page().await? {
            for (_, row) in page {
                match row {
                    NamedRow::Recovery(recovery) => {
                        notes.recovered_from = Some(recovery.predecessor(recovery.backup_at));
                        notes.later_nodes = recovery.later_nodes;
                    }
                    NamedRow::Announcement(row) => {
                        notes.written_at.insert(row.replica.clone(), row.created_at);
                        notes.announced.insert(row.replica, *row.announcement);
                    }
                    // Only revoked certificates follow.
                    _ => return Ok(notes),
                }
            }
        }
        Ok(notes)
    }

    async fn announce(
        &self,
        Own {
            name,
            mut announcement,
        }: Own,
        notes: &Notes,
    ) -> Result<(), ServiceError> {
        let stored = notes.announced.get(&name);
        if !announcement.node_cas.is_empty() {
            let continued = stored.filter(|stored| stored.shares_node_ca(&announcement));
            announcement.node_cas_since = continued.map_or(self.base.now(), |stored| stored.node_cas_since);
        }
        if stored == Some(&announcement) {
            return Ok(());
        }
        let command = ChangeNamedRow {
            id: AnnouncementRow::id_of(&name),
            change: NamedChange::Create(NewRow::announcement(name, announcement)),
        };
        self.base.propose_internal(command).await.map(drop)
    }

    async fn forget_former_members(&self, notes: &Notes, status: &EngineStatus) -> Result<(), ServiceError> {
        for (name, written_at) in &notes.written_at {
            if !is_member(status, name) && self.base.now().since(*written_at) > MIN_LIFETIME {
                self.base.delete_named_row(AnnouncementRow::id_of(name)).await?;
            }
        }
        Ok(())
    }
}

fn is_member(status: &EngineStatus, name: &str) -> bool {
    status.members.iter().any(|member| member.name == name)
}

fn key_ids<'c>(certificates: impl IntoIterator<Item = &'c Vec<u8>>) -> Vec<String> {
    message::distinct(certificates.into_iter().map(|certificate| key_id(certificate)))
}

fn describe_conflict(directory: &Directory, own: &Own) -> Option<String> {
    let other = directory
        .node_ca_conflict(&own.announcement)
        .filter(|other| other.name != own.name)?;
    Some(format!(
        "this replica has another node CA than {0}, so its clients could not use the joined nodes; copy tls.node_ca_file and \
         tls.node_ca_key_file from cluster/ca or from {0}",
        other.name
    ))
}
