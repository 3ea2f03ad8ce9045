//! Making a cluster of one out of a replica whose cluster lost its quorum for good.
//!
//! Everything that is in the log counts as committed from then on: what the cluster acknowledged and this replica has is
//! kept, and so may be what the cluster never acknowledged. What this replica never got is gone. The new cluster id keeps
//! the other replicas of the old cluster out, should they come back.

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::AsyncRuntime;
use openraft::{EntryPayload, Membership};

use super::identity::{Identity, mint_cluster_id};
use super::journal::JournalWriter;
use super::open::open_log;
use super::record::log_id_from_record;
use super::write::Change;
use super::{Entry, LogId, StoppedLog};
use crate::disk::{DatabaseKind, Disk};
use crate::error::StoreError;
use crate::state::read_header;
use crate::types::{LeaderTerm, Peer};

/// What a recovery made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The id of the cluster that was.
    pub old_cluster: String,
    /// The id of the new one.
    pub new_cluster: String,
    /// Term of the last entry that is kept. A log with a higher term is newer, even if it is shorter.
    pub last_term: u64,
    /// Index of this entry.
    pub last_index: u64,
    /// The names of the members that are none any more.
    pub left_behind: Vec<String>,
}

/// Makes a cluster of one out of this replica's data. The replica must not be running. Unless `really`, nothing on the disk
/// is changed.
///
/// # Errors
/// Why that cannot be done; nothing is changed then.
pub(crate) fn recover<R: AsyncRuntime>(
    disk: &dyn Disk,
    peer: &Peer,
    really: bool,
) -> Result<Recovered, StoreError> {
    let path = disk.name(DatabaseKind::State);
    let nothing = || StoreError::NothingToRecover { path: path.clone() };
    let log = StoppedLog::open(disk)?;
    let log = log
        .filter(|log| !log.cluster_id().is_empty())
        .ok_or_else(nothing)?;
    let stored = log.header().clone();
    let identity = &stored.identity;
    let last_stored = stored.last.map(log_id_from_record::<R>);
    let header = read_header(disk)?;
    // What would not start afterwards is not touched.
    log.check_pair(disk, header.raft_id)?;
    let membership = header.membership.as_ref().map(|(_, membership)| membership);
    if let Some(owner) = membership.and_then(|members| members.owner_of_copy(identity.raft_id, &peer.name)) {
        return Err(StoreError::Copied {
            path,
            name: peer.name.clone(),
            owner: owner.to_owned(),
        });
    }
    let applied = header.applied.map(log_id_from_record::<R>);
    if stored.purged.map(|purged| purged.index) > applied.map(|applied| applied.index) {
        return Err(StoreError::OlderState { path });
    }
    // By index: after a snapshot, a shorter log may still end with an uncommitted entry of a later term.
    let ahead_of_log = applied.filter(|applied| Some(applied.index) > last_stored.map(|last| last.index));
    let last = ahead_of_log.or(last_stored).ok_or_else(nothing)?;
    let members = membership.iter().flat_map(|membership| &membership.members);
    let mut left_behind: Vec<String> = members
        .filter(|(id, ..)| *id != identity.raft_id)
        .map(|(_, name, ..)| name.clone())
        .collect();
    left_behind.sort();
    left_behind.dedup();
    let recovered = Recovered {
        old_cluster: identity.cluster_id.clone(),
        new_cluster: mint_cluster_id::<R>(),
        last_term: last.leader_id.term,
        last_index: last.index,
        left_behind,
    };
    if really {
        drop(log);
        let mut journal = open_log::<R>(disk)?.journal;
        if *journal.header() != stored {
            // A replica has run in between.
            return Err(StoreError::Locked { path });
        }
        let voted_in = stored.vote.map_or(0, |vote| vote.vote::<R>().leader_id.term);
        let new_cluster = NewCluster::<R> {
            cluster_id: recovered.new_cluster.clone(),
            raft_id: identity.raft_id,
            term: last.leader_id.term.max(voted_in) + 1,
            // A state that is ahead of the log leaves a gap, which counts as purged.
            purged: ahead_of_log,
            last_index: last.index,
        };
        new_cluster.write(&mut journal, peer)?;
        // There is no majority any more that could know better.
        disk.remove_marks()?;
    }
    Ok(recovered)
}

/// The beginning of a cluster of one on data that is there: all of it is written in one durable commit.
pub(crate) struct NewCluster<R: AsyncRuntime> {
    /// The id of the cluster.
    pub(crate) cluster_id: String,
    /// Who its only member is.
    pub(crate) raft_id: u64,
    /// In which it leads.
    pub(crate) term: u64,
    /// What the state has and the log has not.
    pub(crate) purged: Option<LogId<R>>,
    /// The last entry that is kept; after it comes the one that makes this replica the only member.
    pub(crate) last_index: u64,
}

impl<R: AsyncRuntime> NewCluster<R> {
    /// Writes it into a journal.
    ///
    /// # Errors
    /// The reason why it cannot be written.
    pub(super) fn write(self, journal: &mut JournalWriter, peer: &Peer) -> Result<(), StoreError> {
        let Self {
            cluster_id,
            raft_id,
            term,
            purged,
            last_index,
        } = self;
        let identity = Identity {
            cluster_id,
            raft_id,
            is_founder: true,
        };
        let vote = openraft::Vote {
            leader_id: LeaderId {
                term,
                voted_for: raft_id,
            },
            committed: true,
        };
        let log_id = openraft::LogId {
            leader_id: LeaderTerm::new(term),
            index: last_index + 1,
        };
        let voters = vec![BTreeSet::from([raft_id])];
        let members = BTreeMap::from([(raft_id, peer.clone())]);
        let membership =
            Membership::new(voters, members).map_err(|error| StoreError::corrupt("membership", error))?;
        let entry = Entry::<R> {
            log_id,
            payload: EntryPayload::Membership(membership),
        };
        let mut changes = vec![Change::<R>::Identity(identity), Change::Vote(vote)];
        changes.extend(purged.map(Change::Purge));
        changes.push(Change::Append(vec![entry]));
        journal.commit(&changes, Some(log_id))
    }
}
