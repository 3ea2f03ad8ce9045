//! Runs sequences on the model and on a store, and compares them.

use std::collections::BTreeSet;
use std::fmt;

use proptest::prelude::any;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};
use zephyrfs_core::Mutation;
use zephyrfs_core::Totals;
use zephyrfs_core::envelope::Envelope;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::model::{Model, invariants};
use zephyrfs_core::row::Row;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::view::ReadSet;

use super::sequence::{EnvelopeSummary, Sequence, sequences};
use super::subject::StoreUnderTest;
use super::{changes, kept_copies, sample_ids};

/// Number of commands between comparisons of all rows. Responses are compared after every command.
const COMPARE_ROWS_EVERY: u64 = 8;

/// Limits for shrinking a failing sequence.
const SHRINK_MILLIS: u32 = 30_000;
const SHRINK_TRIES: u32 = 20_000;

/// Difference or violated invariant, with the commands that led to it.
pub struct Failure(String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

// `unwrap` prints this. Quoting would escape the line breaks.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Failure {}

/// Runs random sequences, each on a new, empty store from `subject`.
///
/// # Errors
/// The shortest failing sequence found, with the seed that reproduces it.
pub fn run<S: StoreUnderTest>(subject: impl Fn() -> S) -> Result<(), Failure> {
    let mut config = Config {
        failure_persistence: None,
        ..Config::default()
    };
    // Limit shrinking by time rather than by iterations, unless the environment sets a limit.
    if config.max_shrink_iters == u32::MAX && config.max_shrink_time == 0 {
        config.max_shrink_iters = SHRINK_TRIES;
        config.max_shrink_time = SHRINK_MILLIS;
    }
    run_with(config, subject)
}

/// Like [`run`], with the given settings of proptest.
pub fn run_with<S: StoreUnderTest>(config: Config, subject: impl Fn() -> S) -> Result<(), Failure> {
    let seed = match config.rng_seed {
        RngSeed::Fixed(seed) => seed,
        RngSeed::Random => any::<u64>()
            .new_tree(&mut TestRunner::new(config.clone()))
            .map_err(|reason| Failure(format!("cannot generate a seed: {reason}")))?
            .current(),
    };
    let cases = config.cases;
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        ..config
    });
    let outcome = runner.run(&sequences(), |sequence| {
        check(&mut subject(), &sequence).map_err(|failure| TestCaseError::fail(failure.0))
    });
    outcome.map_err(|error| match error {
        TestError::Fail(reason, sequence) => Failure(format!(
            "{reason}\nin the sequence\n{sequence:?}Reproduce with PROPTEST_CASES={cases} PROPTEST_RNG_SEED={seed}"
        )),
        TestError::Abort(reason) => Failure(format!("gave up: {reason}")),
    })
}

/// Runs one sequence on the model and on an empty store.
///
/// # Errors
/// The first command after which the two differ or an invariant is violated.
pub fn check(subject: &mut impl StoreUnderTest, sequence: &Sequence) -> Result<(), Failure> {
    let mut comparison = Comparison {
        model: Model::default(),
        rows: Vec::new(),
        subject,
    };
    for (index, envelope) in sequence.steps() {
        comparison
            .step(envelope, index)
            .map_err(|what| Failure(format!("{index:?} {}: {what}", EnvelopeSummary(envelope))))?;
    }
    comparison
        .compare_rows()
        .map_err(|what| Failure(format!("at the end: {what}")))
}

/// The model, its rows after the last command, and the store under test.
struct Comparison<'a, S> {
    model: Model,
    rows: Vec<Row>,
    subject: &'a mut S,
}

impl<S: StoreUnderTest> Comparison<'_, S> {
    fn step(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<(), String> {
        if !self.subject.can_hold(envelope) {
            return Ok(());
        }
        self.compare_views(std::slice::from_ref(&envelope.proposal.reads()))?;
        if let Ok(effects) = self.model.decide(envelope, index) {
            check_one_mutation_per_row(&effects.mutations)?;
        }
        let last = self.model.now();
        let expected = self.model.apply(envelope, index);
        self.check_model(last, envelope, expected.is_err())?;
        let response = self.subject.apply(envelope, index);
        if response != expected {
            return Err(format!(
                "the response is {response:?}\nbut should be {expected:?}"
            ));
        }
        let reported = changes::in_order_of_ids(self.subject.changes());
        let expected = changes::in_order_of_ids(self.model.changes().to_vec());
        if reported != expected {
            return Err(format!(
                "the reported changes are {reported:?}\nbut should be {expected:?}"
            ));
        }
        if index.get().is_multiple_of(COMPARE_ROWS_EVERY) {
            self.compare_rows()?;
        }
        Ok(())
    }

    /// Checks the model after a command. `last` is its time before the command.
    fn check_model(&mut self, last: Timestamp, envelope: &Envelope, rejected: bool) -> Result<(), String> {
        if self.model.now() < last {
            return Err(format!("time went back from {last:?} to {:?}", self.model.now()));
        }
        let rows = self.model.rows();
        if rejected && rows != self.rows {
            return Err("the command was rejected but changed rows".to_owned());
        }
        invariants::check(&rows)?;
        let cluster = self
            .model
            .view(&ReadSet {
                cluster: true,
                ..ReadSet::default()
            })
            .cluster;
        kept_copies::check(&self.rows, &rows, cluster.as_ref(), &envelope.proposal.command)?;
        invariants::check_times(&rows, self.model.now())?;
        let recount = recount(&rows);
        if recount != *self.model.totals() {
            return Err(format!(
                "totals are {:?}\nbut a recount gives {recount:?}",
                self.model.totals()
            ));
        }
        let (reported, observed) = (
            changes::in_order_of_ids(self.model.changes().to_vec()),
            changes::between(&self.rows, &rows),
        );
        if reported != observed {
            return Err(format!(
                "the reported changes are {reported:?}\nbut the rows changed by {observed:?}"
            ));
        }
        self.rows = rows;
        Ok(())
    }

    fn compare_rows(&self) -> Result<(), String> {
        let rows = self.subject.rows();
        if let Some(at) = (0..rows.len().max(self.rows.len())).find(|&at| rows.get(at) != self.rows.get(at)) {
            let (actual, expected) = (rows.get(at), self.rows.get(at));
            return Err(format!(
                "row {at} of the dump is {actual:?}\nbut should be {expected:?}"
            ));
        }
        let (actual, expected) = (self.subject.totals(), self.model.totals());
        if actual != *expected {
            return Err(format!("totals are {actual:?}\nbut should be {expected:?}"));
        }
        for row in &self.rows {
            if let Row::Node(node, _) = row {
                self.compare_chunks_on(node)?;
            }
        }
        self.compare_views(&sample_ids::read_sets())
    }

    fn compare_chunks_on(&self, node: &NodeId) -> Result<(), String> {
        let Some(mut chunks) = self.subject.chunks_on(node) else {
            return Ok(());
        };
        chunks.sort_by(|(one, _), (other, _)| one.cmp(other));
        let actual: Vec<Row> = chunks.into_iter().map(|(id, row)| Row::Chunk(id, row)).collect();
        let is_on_node = |row: &&Row| matches!(row, Row::Chunk(_, chunk) if chunk.copy_on(node).is_some());
        let expected: Vec<Row> = self.rows.iter().filter(is_on_node).cloned().collect();
        if actual != expected {
            return Err(format!(
                "the chunks on {node} are {actual:?}\nbut should be {expected:?}"
            ));
        }
        Ok(())
    }

    fn compare_views(&self, read_sets: &[zephyrfs_core::view::ReadSet]) -> Result<(), String> {
        for reads in read_sets {
            let Some(view) = self.subject.view(reads) else {
                return Ok(());
            };
            let expected = self.model.view(reads);
            if view != expected {
                return Err(format!(
                    "{reads:?}\nloaded {view:?}\nbut it should be {expected:?}"
                ));
            }
        }
        Ok(())
    }
}

fn recount(rows: &[Row]) -> Totals {
    let mut totals = Totals::default();
    rows.iter().for_each(|row| totals.count(row));
    totals
}

/// A store may write the mutations of a decision in any order, so each row may occur only once.
fn check_one_mutation_per_row(mutations: &[Mutation]) -> Result<(), String> {
    let mut keys = BTreeSet::new();
    for mutation in mutations {
        let key = match mutation {
            Mutation::PutNode(id, _) => ("node", id.to_string(), String::new()),
            Mutation::PutBeat(id, _) => ("beat", id.to_string(), String::new()),
            Mutation::PutFile(id, _) | Mutation::DeleteFile(id) => ("file", id.to_string(), String::new()),
            Mutation::PutChunk(id, _) | Mutation::DeleteChunk(id) => ("chunk", id.to_string(), String::new()),
            Mutation::PutSharer(chunk, file, _) | Mutation::DeleteSharer(chunk, file) => {
                ("sharer", chunk.to_string(), file.to_string())
            }
            Mutation::PutRelease(id, _) | Mutation::DeleteRelease(id) => {
                ("release", id.to_string(), String::new())
            }
            Mutation::PutRequest(key, _) | Mutation::DeleteRequest(key) => {
                ("request", key.clone(), String::new())
            }
            Mutation::PutTask(node, chunk, _) | Mutation::DeleteTask(node, chunk) => {
                ("task", node.to_string(), chunk.to_string())
            }
            Mutation::PutNamed(id, _) | Mutation::DeleteNamed(id) => ("token", id.clone(), String::new()),
            Mutation::PutPolicy(prefix, _) | Mutation::DeletePolicy(prefix) => {
                ("policy", prefix.clone(), String::new())
            }
            Mutation::PutCluster(_) => ("cluster", String::new(), String::new()),
        };
        if !keys.insert(key) {
            return Err(format!("two mutations of one row; the second is {mutation:?}"));
        }
    }
    Ok(())
}
