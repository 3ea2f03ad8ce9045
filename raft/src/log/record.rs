//! The stored form of log entries, votes and memberships: our own, so that a new openraft never changes old files.

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::AsyncRuntime;
use openraft::{EntryPayload, Membership};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zephyrfs_core::encoding::{self, Encoded, Version};

use super::{Entry, LogId, Vote};
use crate::error::StoreError;
use crate::state::{LogIdRecord, MembershipRecord};
use crate::types::{LeaderTerm, LogCommand, LogData, Peer};

/// What stands before an entry's payload.
#[derive(Serialize, Deserialize)]
struct EntryHead {
    term: u64,
    kind: EntryKind,
}

#[derive(Serialize, Deserialize)]
enum EntryKind {
    Blank,
    /// A command of the first data version.
    Command,
    Membership,
    /// A command of a later data version.
    VersionedCommand(Version),
    RaiseVersion(Version),
    Checkpoint {
        is_full: bool,
    },
    /// The data version and the length of each command that follows.
    Group(Vec<(Version, u64)>),
}

/// Stored vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VoteRecord {
    term: u64,
    node: u64,
    committed: bool,
}

/// Encodes a single value.
pub(super) fn encode_value(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    let encoded = encoding::encode(value).map_err(|error| StoreError::corrupt("log", error))?;
    Ok(encoded.bytes)
}

/// Decodes a single value.
pub(super) fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, StoreError> {
    encoding::decode(bytes, Version::FIRST).map_err(|error| StoreError::corrupt("log", error))
}

/// Encodes an entry: a short head, then the command as its proposer encoded it.
pub(crate) fn encode_entry<R: AsyncRuntime>(entry: &Entry<R>) -> Result<Vec<u8>, StoreError> {
    let term = entry.log_id.leader_id.term;
    let head = |kind| encode_value(&EntryHead { term, kind });
    Ok(match &entry.payload {
        EntryPayload::Blank => head(EntryKind::Blank)?,
        EntryPayload::Normal(LogData::Command(command)) => {
            let Encoded { version, bytes } = command.encoded();
            let kind = match *version {
                Version::FIRST => EntryKind::Command,
                version => EntryKind::VersionedCommand(version),
            };
            [&head(kind)?, &bytes[..]].concat()
        }
        EntryPayload::Normal(LogData::Group(commands)) => {
            let encoded = || commands.iter().map(LogCommand::encoded);
            let layout = encoded().map(|one| (one.version, one.bytes.len() as u64));
            let mut bytes = head(EntryKind::Group(layout.collect()))?;
            encoded().for_each(|one| bytes.extend_from_slice(&one.bytes));
            bytes
        }
        EntryPayload::Normal(LogData::RaiseVersion(version)) => head(EntryKind::RaiseVersion(*version))?,
        EntryPayload::Normal(LogData::Checkpoint { is_full }) => {
            head(EntryKind::Checkpoint { is_full: *is_full })?
        }
        EntryPayload::Membership(membership) => {
            let mut bytes = head(EntryKind::Membership)?;
            bytes.extend(encode_membership(membership)?);
            bytes
        }
    })
}

/// Decodes an entry.
///
/// # Errors
/// [`StoreError::UnknownEntry`]: the entry is not skipped, since replicas that could read it would differ from then on.
pub(crate) fn decode_entry<R: AsyncRuntime>(index: u64, bytes: &[u8]) -> Result<Entry<R>, StoreError> {
    let unknown = |detail: String| StoreError::UnknownEntry { index, detail };
    let (head, rest): (EntryHead, &[u8]) =
        encoding::decode_prefix(bytes, Version::FIRST).map_err(|e| unknown(e.to_string()))?;
    let command = |version| match LogCommand::decode(rest, version) {
        Ok(command) => Ok(EntryPayload::Normal(LogData::Command(command))),
        Err(error) => Err(unknown(error.to_string())),
    };
    let payload = match head.kind {
        EntryKind::Blank => EntryPayload::Blank,
        EntryKind::Command => command(Version::FIRST)?,
        EntryKind::VersionedCommand(version) => command(version)?,
        EntryKind::RaiseVersion(version) => EntryPayload::Normal(LogData::RaiseVersion(version)),
        EntryKind::Checkpoint { is_full } => EntryPayload::Normal(LogData::Checkpoint { is_full }),
        EntryKind::Group(layout) => EntryPayload::Normal(decode_group(&layout, rest).map_err(unknown)?),
        EntryKind::Membership => EntryPayload::Membership(decode_membership(rest)?),
    };
    let leader_id = LeaderTerm::new(head.term);
    Ok(Entry::<R> {
        log_id: openraft::LogId { leader_id, index },
        payload,
    })
}

fn decode_group(layout: &[(Version, u64)], mut bytes: &[u8]) -> Result<LogData, String> {
    let mut commands = Vec::new();
    for &(version, length) in layout {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let command = bytes.split_off(..length).ok_or("a command is incomplete")?;
        commands.push(LogCommand::decode(command, version).map_err(|error| error.to_string())?);
    }
    if !bytes.is_empty() {
        return Err(format!("{} bytes follow the last command", bytes.len()));
    }
    Ok(LogData::Group(commands.into()))
}

/// Decodes only the id of an entry.
///
/// # Errors
/// [`StoreError::UnknownEntry`].
pub(super) fn decode_log_id(index: u64, bytes: &[u8]) -> Result<LogIdRecord, StoreError> {
    let head: Result<(EntryHead, &[u8]), _> = encoding::decode_prefix(bytes, Version::FIRST);
    match head {
        Ok((head, _)) => Ok(LogIdRecord {
            term: head.term,
            index,
        }),
        Err(error) => Err(StoreError::UnknownEntry {
            index,
            detail: error.to_string(),
        }),
    }
}

/// A log id for storage.
pub(crate) fn log_id_to_record(log_id: &openraft::LogId<LeaderTerm>) -> LogIdRecord {
    LogIdRecord {
        term: log_id.leader_id.term,
        index: log_id.index,
    }
}

/// A log id from storage.
pub(crate) fn log_id_from_record<R: AsyncRuntime>(record: LogIdRecord) -> LogId<R> {
    let LogIdRecord { term, index } = record;
    openraft::LogId {
        leader_id: LeaderTerm::new(term),
        index,
    }
}

/// A membership for storage.
pub(crate) fn membership_to_record(membership: &Membership<u64, Peer>) -> MembershipRecord {
    MembershipRecord {
        voters: membership
            .get_joint_config()
            .iter()
            .map(|set| set.iter().copied().collect())
            .collect(),
        members: membership
            .nodes()
            .map(|(id, peer)| {
                let Peer {
                    name,
                    address,
                    client_address,
                } = peer.clone();
                (*id, name, address, client_address)
            })
            .collect(),
    }
}

/// A membership from storage.
pub(crate) fn membership_from_record(record: &MembershipRecord) -> Result<Membership<u64, Peer>, StoreError> {
    let voters: Vec<BTreeSet<u64>> = record
        .voters
        .iter()
        .map(|set| set.iter().copied().collect())
        .collect();
    let members: BTreeMap<u64, Peer> = record
        .members
        .iter()
        .map(|(id, name, address, client_address)| {
            (
                *id,
                Peer {
                    name: name.clone(),
                    address: address.clone(),
                    client_address: client_address.clone(),
                },
            )
        })
        .collect();
    if voters.is_empty() && members.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(voters, members).map_err(|error| StoreError::corrupt("membership", error))
}

/// Encodes a membership.
pub(crate) fn encode_membership(membership: &Membership<u64, Peer>) -> Result<Vec<u8>, StoreError> {
    encode_value(&membership_to_record(membership))
}

/// Decodes a membership.
pub(crate) fn decode_membership(bytes: &[u8]) -> Result<Membership<u64, Peer>, StoreError> {
    membership_from_record(&decode_value(bytes)?)
}

impl VoteRecord {
    pub(super) fn new<R: AsyncRuntime>(vote: &Vote<R>) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.voted_for,
            committed: vote.committed,
        }
    }

    pub(super) fn vote<R: AsyncRuntime>(self) -> Vote<R> {
        let Self {
            term,
            node,
            committed,
        } = self;
        openraft::Vote {
            leader_id: LeaderId {
                term,
                voted_for: node,
            },
            committed,
        }
    }
}
