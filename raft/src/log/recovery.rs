//! Making a cluster of one out of a replica whose cluster lost its quorum for good.
//!
//! Everything that is in the log counts as committed from then on: what the cluster acknowledged and this replica has is
//! kept, and so may be what the cluster never acknowledged. What this replica never got is gone. The new cluster id keeps
//! the other replicas of the old cluster out, should they come back.

use std::collections::{BTreeMap, BTreeSet};

use openraft::impls::leader_id_std::LeaderId;
use openraft::type_config::AsyncRuntime;
use openraft::{EntryPayload, Membership};
use redb::{Database, Durability};
use zephyrfs_journal::{Journal, Reader, Storage};

use super::backend::Backend;
use super::database::{CACHE_BYTES, COMMITTED_KEY, PURGED_KEY, VOTE_KEY, load};
use super::identity::{FORMAT_KEY, IDENTITY_KEY, Identity, mint_cluster_id, refuse_half_an_import};
use super::journal::{self, JournalBackend};
use super::pairing::check_same_replica;
use super::record::{
    ENTRIES, FORMAT, VALUES, encode_entry, encode_value, encode_vote, log_id_from_record, log_id_to_record,
};
use super::stopped::stopped_journal;
use super::tail::Tail;
use super::write::Change;
use super::{Entry, LogId, Vote};
use crate::disk::{DatabaseKind, Disk, open_database, open_database_read_only};
use crate::error::{Doing, StoreError};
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
    let StoppedStorage {
        identity,
        tail,
        target,
    } = StoppedStorage::<R>::open(disk, really)?.ok_or_else(nothing)?;
    let header = read_header(disk)?;
    // What would not start afterwards is not touched.
    check_same_replica(disk, identity.raft_id, tail.purged.is_some(), header.raft_id)?;
    let membership = header.membership.as_ref().map(|(_, membership)| membership);
    if let Some(owner) = membership.and_then(|members| members.owner_of_copy(identity.raft_id, &peer.name)) {
        return Err(StoreError::Copied {
            path,
            name: peer.name.clone(),
            owner: owner.to_owned(),
        });
    }
    let applied = header.applied.map(log_id_from_record::<R>);
    if tail.purged.map(|purged| purged.index) > applied.map(|applied| applied.index) {
        return Err(StoreError::OlderState { path });
    }
    let last = tail.last.max(applied).ok_or_else(nothing)?;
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
        let new_cluster = NewCluster::<R> {
            cluster_id: recovered.new_cluster.clone(),
            raft_id: identity.raft_id,
            term: last
                .leader_id
                .term
                .max(tail.vote.map_or(0, |vote| vote.leader_id.term))
                + 1,
            // A state that is ahead of the log leaves a gap, which counts as purged.
            purged: applied.filter(|_| applied > tail.last),
            last_index: last.index,
        };
        match target {
            Target::Database(database) => new_cluster.write(&database, peer)?,
            Target::Journal(mut journal) => new_cluster.write_to_journal(&mut journal, peer)?,
            Target::ReadOnly => {}
        }
        // There is no majority any more that could know better.
        disk.remove_marks()?;
    }
    Ok(recovered)
}

/// The log of a stopped replica that belongs to a cluster.
struct StoppedStorage<R: AsyncRuntime> {
    identity: Identity,
    tail: Tail<R>,
    target: Target,
}

/// Storage in which the log can be changed.
enum Target {
    Database(Database),
    Journal(Box<JournalBackend>),
    ReadOnly,
}

impl<R: AsyncRuntime> StoppedStorage<R> {
    /// Returns `None` if there is no log of a cluster. Changes nothing on disk unless `writable`.
    fn open(disk: &dyn Disk, writable: bool) -> Result<Option<Self>, StoreError> {
        let opened = match stopped_journal(disk)? {
            Some(directory) => Some(Self::open_journal(disk, directory, writable)?),
            None => Self::open_database(disk, writable)?,
        };
        Ok(opened.filter(|opened| !opened.identity.cluster_id.is_empty()))
    }

    fn open_journal(
        disk: &dyn Disk,
        directory: Box<dyn Storage>,
        writable: bool,
    ) -> Result<Self, StoreError> {
        let path = directory.path("");
        let (header, tail, target) = if writable {
            let journal = Journal::open(directory, disk.segment_bytes())?;
            let (header, tail) = journal::load::<R>(&journal.reader(), &path)?;
            let target = Target::Journal(Box::new(JournalBackend::new(journal, header.clone())));
            (header, tail, target)
        } else {
            let (header, tail) = journal::load::<R>(&Reader::open(directory)?, &path)?;
            (header, tail, Target::ReadOnly)
        };
        Ok(Self {
            identity: header.identity,
            tail,
            target,
        })
    }

    fn open_database(disk: &dyn Disk, writable: bool) -> Result<Option<Self>, StoreError> {
        let path = disk.name(DatabaseKind::Log);
        let database = if writable && disk.exists(DatabaseKind::Log)? {
            Some(open_database(disk, DatabaseKind::Log, CACHE_BYTES)?)
        } else {
            open_database_read_only(disk, DatabaseKind::Log, CACHE_BYTES)?
        };
        let Some(database) = database else { return Ok(None) };
        let identity = Identity::load(&database, &path)?.filter(|identity| !identity.cluster_id.is_empty());
        let Some(identity) = identity else {
            refuse_half_an_import(&database, &path)?;
            return Ok(None);
        };
        Ok(Some(Self {
            identity,
            tail: load::<R>(&database)?,
            target: Target::Database(database),
        }))
    }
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
    /// Writes it into a log database.
    ///
    /// # Errors
    /// The reason why it cannot be written. Nothing is changed then.
    pub(crate) fn write(self, database: &Database, peer: &Peer) -> Result<(), StoreError> {
        let FirstWrites {
            identity,
            vote,
            purged,
            entry,
        } = self.first_writes(peer)?;
        let log_id = entry.log_id;
        let mut transaction = database.begin_write().doing("begin writing the log")?;
        transaction
            .set_durability(Durability::Immediate)
            .doing("ask for a durable commit")?;
        {
            let mut entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
            let mut values = transaction.open_table(VALUES).doing("open the log's values")?;
            let mut put = |key, bytes: Vec<u8>| {
                values
                    .insert(key, &*bytes)
                    .map(drop)
                    .doing("write the log's values")
            };
            put(FORMAT_KEY, encode_value(&FORMAT)?)?;
            put(IDENTITY_KEY, encode_value(&identity)?)?;
            put(VOTE_KEY, encode_vote::<R>(&vote)?)?;
            put(COMMITTED_KEY, encode_value(&log_id_to_record(&log_id))?)?;
            if let Some(purged) = &purged {
                put(PURGED_KEY, encode_value(&log_id_to_record(purged))?)?;
                entries.retain(|_, _| false).doing("empty the log")?;
            }
            entries
                .insert(log_id.index, &*encode_entry::<R>(&entry)?)
                .doing("append to the log")?;
        }
        transaction.commit().doing("commit the log")
    }

    /// Writes it into a journal.
    fn write_to_journal(self, journal: &mut JournalBackend, peer: &Peer) -> Result<(), StoreError> {
        let FirstWrites {
            identity,
            vote,
            purged,
            entry,
        } = self.first_writes(peer)?;
        let committed = Some(entry.log_id);
        let mut changes = vec![Change::<R>::Identity(identity), Change::Vote(vote)];
        changes.extend(purged.map(Change::Purge));
        changes.push(Change::Append(vec![entry]));
        journal.commit(&changes, committed)
    }

    fn first_writes(self, peer: &Peer) -> Result<FirstWrites<R>, StoreError> {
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
        Ok(FirstWrites {
            identity,
            vote,
            purged,
            entry,
        })
    }
}

/// Content of the log with which a cluster of one begins.
struct FirstWrites<R: AsyncRuntime> {
    identity: Identity,
    vote: Vote<R>,
    purged: Option<LogId<R>>,
    entry: Entry<R>,
}
