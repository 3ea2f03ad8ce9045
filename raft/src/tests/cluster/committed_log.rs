//! Checks the responses that clients received against the committed log.
//!
//! Each response contains the index at which the command was applied or the data was read. The log therefore determines
//! the order of all operations, and the check needs no search. The order must agree with real time, and reported
//! changes must agree with the log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, RaftLogReader};
use zephyrfs_core::encoding::{self, Version};
use zephyrfs_core::engine::Consistency;
use zephyrfs_core::id::{FileId, RequestId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{FileRow, Row};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Envelope, ReadSet, Rejection, Response};
use zephyrfs_testkit::dumps::dumped_rows;

use super::reported_changes::ReportedChanges;
use super::simulation::{Replica, Simulation};
use super::workload::{Call, Operation, WriteResult};
use crate::types::LogData;

/// Maximum time until idle replicas have applied the same entries.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The committed log of a replica, and its rows.
#[derive(Debug, PartialEq)]
pub(super) struct CommittedLog {
    pub(super) index: AppliedIndex,
    /// Term and commands by index.
    pub(super) log: BTreeMap<u64, (u64, Vec<Envelope>)>,
    /// Data versions by the index at which they began.
    versions: BTreeMap<u64, Version>,
    /// Encoded rows.
    pub(super) rows: BTreeSet<Vec<u8>>,
    reported: ReportedChanges,
}

fn encode(row: &Row) -> Vec<u8> {
    encoding::encode(row).unwrap().bytes
}

impl CommittedLog {
    /// Reads the log and rows of an idle replica.
    async fn of(replica: &Replica) -> Self {
        let (index, rows) = dumped_rows(replica).await.unwrap();
        let rows = rows.iter().map(encode).collect();
        let mut log = replica.log.clone();
        let mut reader = log.get_log_reader().await;
        let entries = reader.try_get_log_entries(0..=index.get()).await.unwrap();
        let raised = entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(LogData::RaiseVersion(version)) => Some((entry.log_id.index, *version)),
            _ => None,
        });
        let versions = raised.collect();
        let log = entries.into_iter().map(|entry| {
            let commands = match &entry.payload {
                EntryPayload::Normal(data) => data.commands(),
                EntryPayload::Blank | EntryPayload::Membership(_) => &[],
            };
            let envelopes = commands.iter().map(|command| command.envelope().clone());
            (
                entry.log_id.index,
                (entry.log_id.leader_id.term, envelopes.collect()),
            )
        });
        Self {
            index,
            log: log.collect(),
            versions,
            rows,
            reported: ReportedChanges::of(replica).await,
        }
    }

    /// Waits until all running replicas have applied the same entries, and checks that they agree.
    pub(super) async fn of_all_replicas(sim: &Simulation) -> Self {
        let mut logs = Self::of_each_replica(sim).await;
        // Even an idle leader appends checkpoints, perhaps between two of these reads.
        if logs.iter().any(|log| log.index != logs[0].index) {
            logs = Self::of_each_replica(sim).await;
        }
        Self::merged(logs)
    }

    async fn of_each_replica(sim: &Simulation) -> Vec<Self> {
        let names = sim.running();
        sim.wait_until("all replicas have applied the same", TIMEOUT, |sim| {
            let applied = |name: &String| sim.status(name).applied;
            names.iter().all(|name| applied(name) == applied(&names[0]))
        })
        .await;
        let mut logs = Vec::new();
        for name in names {
            let log = sim.call(&name, |engine| Box::pin(async move { Self::of(&engine).await }));
            logs.push(log.await.unwrap());
        }
        logs
    }

    /// Merges the logs of replicas, which must agree. Logs may start at different indexes: a replica that lost the end
    /// of its log, but not the rows, continues with an empty log.
    fn merged(logs: Vec<Self>) -> Self {
        let mut logs = logs.into_iter();
        let mut merged = logs.next().unwrap();
        for other in logs {
            assert_eq!(
                other.index, merged.index,
                "replicas have different applied indexes"
            );
            assert!(other.rows == merged.rows, "replicas have different rows");
            for (index, entry) in other.log {
                let known = merged.log.entry(index).or_insert_with(|| entry.clone());
                assert_eq!(*known, entry, "replicas have different entries at {index}");
            }
            merged.versions.extend(other.versions);
            merged.reported = merged.reported.merged(other.reported);
        }
        let known = merged.log.keys().copied();
        assert!(known.eq(0..=merged.index.get()), "no replica has the whole log");
        merged
    }

    /// Checks all responses.
    pub(super) fn check(&self, calls: &[Call]) {
        self.assert_once(calls);
        let mut replay = Replay::new(self);
        self.assert_responses(calls, &mut replay);
        assert_real_time(calls);
        assert_eq!(replay.rows(), self.rows, "the rows do not match the log");
    }

    /// Checks that the log contains each command once, unless it has an idempotency key, and no refused command.
    fn assert_once(&self, calls: &[Call]) {
        let mut found: BTreeMap<RequestId, u64> = BTreeMap::new();
        for (index, envelope) in self.commands() {
            let id = envelope.proposal.id;
            if envelope.proposal.idempotency.is_some() {
                found.insert(id, index);
                continue;
            }
            let before = found.insert(id, index);
            assert_eq!(
                before, None,
                "{id:?} was applied twice, the second time at {index}"
            );
        }
        for call in calls {
            if let Operation::Write {
                id,
                outcome: WriteResult::Refused(reason),
                ..
            } = &call.operation
            {
                assert!(
                    !found.contains_key(id),
                    "{id:?} was refused ({reason}) but applied: {call:?}"
                );
            }
        }
    }

    fn assert_responses(&self, calls: &[Call], replay: &mut Replay<'_>) {
        let mut by_index: Vec<(AppliedIndex, &Call)> = calls
            .iter()
            .filter_map(|call| match &call.operation {
                Operation::Write {
                    outcome: WriteResult::Decided(index, _),
                    ..
                } => Some((*index, call)),
                Operation::Read { index, .. } => Some((*index, call)),
                Operation::Write { .. } => None,
            })
            .collect();
        by_index.sort_by_key(|(index, _)| *index);
        for (index, call) in by_index {
            assert!(
                index <= self.index,
                "response with index {index}, but the log ends at {}: {call:?}",
                self.index
            );
            replay.to(index);
            match &call.operation {
                Operation::Write {
                    id,
                    outcome: WriteResult::Decided(_, result),
                    ..
                } => {
                    let (_, applied_result) = replay
                        .last
                        .iter()
                        .find(|(applied_id, _)| applied_id == id)
                        .unwrap_or_else(|| panic!("the command is not at {index}: {call:?}"));
                    assert_eq!(applied_result, result, "another result at {index}");
                }
                Operation::Read {
                    freshness, file, row, ..
                } => {
                    assert_eq!(&replay.file(file), row, "read at {index}: {call:?}");
                    assert!(
                        freshness.at_least <= Some(index),
                        "the data is older than requested: {call:?}"
                    );
                }
                Operation::Write { .. } => {}
            }
        }
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = (u64, &Envelope)> {
        self.log
            .iter()
            .flat_map(|(index, (_, commands))| commands.iter().map(|command| (*index, command)))
    }
}

/// Checks that an operation that started after another one ended comes after it in the log.
fn assert_real_time(calls: &[Call]) {
    let mut ended: Vec<(&Call, AppliedIndex)> = Vec::new();
    let mut started: Vec<(&Call, AppliedIndex)> = Vec::new();
    for call in calls {
        match &call.operation {
            Operation::Write {
                outcome: WriteResult::Decided(index, _),
                ..
            } => {
                ended.push((call, *index));
                started.push((call, *index));
            }
            Operation::Read { freshness, index, .. } if freshness.consistency != Consistency::Local => {
                ended.push((call, *index));
                started.push((call, *index));
            }
            Operation::Read { .. } | Operation::Write { .. } => {}
        }
    }
    ended.sort_by_key(|(call, _)| call.ended);
    started.sort_by_key(|(call, _)| call.began);
    let mut ended = ended.into_iter().peekable();
    let mut newest: Option<(&Call, AppliedIndex)> = None;
    for (call, index) in started {
        while let Some(before) = ended.next_if(|(before, _)| before.ended < call.began) {
            if newest.is_none_or(|(_, index)| index < before.1) {
                newest = Some(before);
            }
        }
        let Some((before, at_least)) = newest else {
            continue;
        };
        let is_write = matches!(call.operation, Operation::Write { .. });
        let is_in_order = if is_write {
            index > at_least
        } else {
            index >= at_least
        };
        assert!(
            is_in_order,
            "{call:?}\n is ordered before \n{before:?}\n which ended before it started"
        );
    }
}

/// Applies the log to the in-memory model.
struct Replay<'a> {
    committed: &'a CommittedLog,
    model: Model,
    at: u64,
    /// Ids and results of the commands at this index.
    last: Vec<(RequestId, Result<Response, Rejection>)>,
}

impl<'a> Replay<'a> {
    fn new(committed: &'a CommittedLog) -> Self {
        Self {
            committed,
            model: Model::default(),
            at: 0,
            last: Vec::new(),
        }
    }

    fn to(&mut self, index: AppliedIndex) {
        let to = index.get();
        if to <= self.at {
            return;
        }
        for (index, (term, commands)) in self.committed.log.range(self.at + 1..=to) {
            let versions = self
                .committed
                .versions
                .range(..index)
                .map(|(_, version)| *version);
            self.model.set_version(versions.max().unwrap_or(Version::FIRST));
            let mut changes = Vec::new();
            self.last.clear();
            for envelope in commands {
                let result = self.model.apply(envelope, AppliedIndex::new(*index));
                self.last.push((envelope.proposal.id, result));
                changes.extend_from_slice(self.model.changes());
            }
            let (before, _) = self.committed.log[&(index - 1)];
            let began = (before != *term).then_some(*term);
            self.committed.reported.check(*index, began, changes);
        }
        self.at = to;
    }

    fn file(&self, id: &FileId) -> Option<FileRow> {
        let mut view = self.model.view(&ReadSet {
            files: vec![id.clone()],
            ..ReadSet::default()
        });
        view.files.remove(id)
    }

    fn rows(&mut self) -> BTreeSet<Vec<u8>> {
        self.to(self.committed.index);
        self.model.rows().iter().map(encode).collect()
    }
}
