//! Clients that write and read at any replica and record all calls.

use std::sync::Arc;
use std::time::Duration;

use crate::tests::runtime::{SimInstant, SimRuntime};
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use zephyrfs_core::command::RegisterFile;
use zephyrfs_core::engine::{At, Consistency, Engine, EngineError, Freshness};
use zephyrfs_core::id::{FileId, RequestId};
use zephyrfs_core::row::{FileRow, Fingerprint};
use zephyrfs_core::units::{AppliedIndex, Millis};
use zephyrfs_core::{Command, Idempotency, Proposal, ReadSet, Rejection, Response};

use super::network::now;
use super::simulation::{RunningReplica, RunningReplicas, Simulation, random_below};
use crate::tests::process::ProcessEnded;
use crate::tests::support::{file, node};

/// Timeout of client calls.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// Number of files that all clients write.
const SHARED: u64 = 4;

/// Registers the nodes that store the files.
pub(super) async fn register_nodes(sim: &Simulation) {
    for (number, id) in (1_u128..).zip(["n1", "n2", "n3"]) {
        let mut proposal = node(id);
        proposal.id = RequestId::from_bytes(number.to_be_bytes());
        let registering = sim.call("a", |engine| {
            Box::pin(async move { engine.execute(proposal, Duration::from_secs(10)).await })
        });
        registering.await.unwrap().unwrap();
    }
}

/// Result of a write.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum WriteResult {
    /// The command was applied or rejected at this index.
    Decided(AppliedIndex, Result<Response, Rejection>),
    /// The command was not applied and never will be.
    Refused(String),
    /// The command may have been applied.
    Unknown(String),
}

/// A completed client operation.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "a test has few operations")]
pub(super) enum Operation {
    Write {
        id: RequestId,
        outcome: WriteResult,
    },
    Read {
        freshness: Freshness,
        file: FileId,
        index: AppliedIndex,
        row: Option<FileRow>,
    },
}

/// An operation with its start and end.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) began: SimInstant,
    pub(super) ended: SimInstant,
    pub(super) operation: Operation,
}

/// The calls of all clients.
#[derive(Debug, Clone, Default)]
pub(super) struct CallHistory(Arc<Mutex<Vec<Call>>>);

impl CallHistory {
    pub(super) fn calls(&self) -> Vec<Call> {
        self.0.lock().clone()
    }

    fn record(&self, began: SimInstant, operation: Operation) {
        let call = Call {
            began,
            ended: now(),
            operation,
        };
        self.0.lock().push(call);
    }

    /// Number of writes with a known result.
    pub(super) fn decided(&self) -> usize {
        let decided = |call: &&Call| {
            matches!(
                &call.operation,
                Operation::Write {
                    outcome: WriteResult::Decided(..),
                    ..
                }
            )
        };
        self.calls().iter().filter(decided).count()
    }
}

pub(super) struct Client {
    number: u64,
    next: u64,
    replicas: RunningReplicas,
    history: CallHistory,
    random: SmallRng,
    /// Highest index received so far.
    last: AppliedIndex,
}

impl Client {
    pub(super) fn new(seed: u64, number: u64, replicas: RunningReplicas, history: CallHistory) -> Self {
        Self {
            number,
            next: 0,
            replicas,
            history,
            random: SmallRng::seed_from_u64(seed ^ (number << 32)),
            last: AppliedIndex::new(0),
        }
    }

    /// Writes and reads until the time is up.
    pub(super) async fn work(mut self, duration: Duration) {
        let until = now() + duration;
        while now() < until {
            match random_below(&mut self.random, 10) {
                0..4 => {
                    let key = random_below(&mut self.random, SHARED);
                    self.write(&format!("shared-{key}"), false).await;
                }
                4..6 => {
                    let name = format!("own-{}-{}", self.number, self.next);
                    self.write(&name, false).await;
                }
                6 => {
                    let key = random_below(&mut self.random, SHARED);
                    self.write(&format!("shared-{key}"), true).await;
                }
                _ => {
                    let key = random_below(&mut self.random, SHARED);
                    self.read(&format!("shared-{key}")).await;
                }
            }
            let pause = self.random.random_range(1_000..60_000);
            SimRuntime::sleep(Duration::from_micros(pause)).await;
        }
    }

    /// Writes unique content to a file at a random replica. A write with an idempotency key is retried while its
    /// outcome is unknown.
    pub(super) async fn write(&mut self, name: &str, is_idempotent: bool) {
        let (register, key) = self.content(name, is_idempotent);
        for _ in 0..if is_idempotent { 5 } else { 1 } {
            let Some(replica) = self.replicas.any(&mut self.random) else {
                return;
            };
            let proposal = self.proposal(&register, key.clone());
            let outcome = self.propose(&replica, proposal).await;
            if !matches!(outcome, WriteResult::Unknown(_)) {
                return;
            }
        }
    }

    /// Writes unique content to a file at one replica, without retries.
    pub(super) async fn write_at(
        &mut self,
        replica: &RunningReplica,
        name: &str,
        is_idempotent: bool,
    ) -> WriteResult {
        let (register, key) = self.content(name, is_idempotent);
        let proposal = self.proposal(&register, key);
        self.propose(replica, proposal).await
    }

    fn content(&self, name: &str, is_idempotent: bool) -> (RegisterFile, Option<Idempotency>) {
        let version = format!("{}-{}", self.number, self.next);
        let Command::RegisterFile(mut register) = file(&version, 2).command else {
            panic!("not a file registration");
        };
        register.file = FileId::from(name);
        let key = is_idempotent.then(|| {
            Idempotency::new(
                version.clone(),
                Fingerprint::from_bytes(*blake3::hash(version.as_bytes()).as_bytes()),
                Millis::new(3_600_000),
            )
        });
        (register, key)
    }

    fn proposal(&mut self, register: &RegisterFile, idempotency: Option<Idempotency>) -> Proposal {
        let number = (u128::from(self.number) << 64) | u128::from(self.next);
        self.next += 1;
        Proposal {
            id: RequestId::from_bytes(number.to_be_bytes()),
            idempotency,
            command: Command::RegisterFile(register.clone()),
        }
    }

    /// Proposes a command at a replica and records the result.
    pub(super) async fn propose(&mut self, replica: &RunningReplica, proposal: Proposal) -> WriteResult {
        let began = now();
        let id = proposal.id;
        let call = replica.call(|engine| Box::pin(async move { engine.execute(proposal, TIMEOUT).await }));
        // Halted processes do not return timeouts, so the client needs its own.
        let response = SimRuntime::timeout(TIMEOUT + Duration::from_secs(1), call).await;
        let outcome = match response {
            Err(_) => WriteResult::Unknown("timeout".to_owned()),
            Ok(Err(ProcessEnded)) => WriteResult::Unknown("the replica ended".to_owned()),
            Ok(Ok(Ok(At { index, value }))) => WriteResult::Decided(index, Ok(value)),
            Ok(Ok(Err(EngineError::Rejected { rejection, index }))) => {
                WriteResult::Decided(index, Err(rejection))
            }
            Ok(Ok(Err(EngineError::UnknownOutcome { reason }))) => WriteResult::Unknown(reason),
            Ok(Ok(Err(
                EngineError::Unavailable { reason }
                | EngineError::Overloaded { reason }
                | EngineError::Unsupported { reason }
                | EngineError::Failed { reason },
            ))) => WriteResult::Refused(reason),
            Ok(Ok(Err(EngineError::TimedOut { reason }))) => {
                panic!("a write returned a read timeout: {reason}")
            }
        };
        if let WriteResult::Decided(index, _) = &outcome {
            self.last = self.last.max(*index);
        }
        let recorded = outcome.clone();
        self.history.record(began, Operation::Write { id, outcome });
        recorded
    }

    /// Reads a file at a random replica with random consistency.
    async fn read(&mut self, name: &str) {
        let freshness = match random_below(&mut self.random, 8) {
            0 => Freshness {
                consistency: Consistency::Local,
                ..Freshness::default()
            },
            1 => Freshness {
                consistency: Consistency::Local,
                at_least: Some(self.last),
                ..Freshness::default()
            },
            2 | 3 => Freshness {
                consistency: Consistency::Leader,
                ..Freshness::default()
            },
            _ => Freshness::default(),
        };
        let Some(replica) = self.replicas.any(&mut self.random) else {
            return;
        };
        // Failed reads are not recorded.
        let _ = self.read_at(&replica, name, freshness).await;
    }

    /// Reads a file at one replica.
    pub(super) async fn read_at(
        &mut self,
        replica: &RunningReplica,
        name: &str,
        freshness: Freshness,
    ) -> Option<At<Option<FileRow>>> {
        let began = now();
        let file = FileId::from(name);
        let reads = ReadSet {
            files: vec![file.clone()],
            ..ReadSet::default()
        };
        let call = replica.call(|engine| Box::pin(async move { engine.view(reads, freshness).await }));
        let response = SimRuntime::timeout(TIMEOUT, call).await;
        let At { index, mut value } = response.ok()?.ok()?.ok()?;
        self.last = self.last.max(index);
        let row = value.files.remove(&file);
        let operation = Operation::Read {
            freshness,
            file,
            index,
            row: row.clone(),
        };
        self.history.record(began, operation);
        Some(At { index, value: row })
    }
}
