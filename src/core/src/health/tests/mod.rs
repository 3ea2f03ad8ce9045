//! Tables of facts, and the diagnoses that follow from them.

mod answers;
mod backups;
mod forecast;
mod history;
mod homes;
mod messages;
mod problems;
mod replicas;

use std::collections::BTreeSet;

use super::{
    BackupFacts, Counts, Diagnosis, Facts, HealthSettings, HistoryFacts, KeyFacts, Month, WatchFacts,
    diagnose,
};
use crate::copies::Condition;
use crate::directory::Directory;
use crate::engine::FullDisks;
use crate::id::NodeId;
use crate::placement::{PlacementPolicy, Spread};
use crate::repair::ChunkCounts;
use crate::row::ClusterRow;
use crate::test_nodes::{NOW, TestNode, node_map, seconds_ago, store};
use crate::units::Millis;

/// The facts of a test. They begin as four healthy stores with 100 healthy chunks, which have three copies each.
#[derive(Clone)]
struct Scene {
    nodes: Vec<TestNode>,
    cluster: ClusterRow,
    counts: Option<ChunkCounts>,
    count_age_seconds: u64,
    replication_factor: u32,
    policy_copies: BTreeSet<u32>,
    is_restoring: bool,
    is_secure: bool,
    unknown_chunks: u64,
    full_disks: FullDisks,
    backups: BackupFacts,
    history: HistoryFacts,
    plain: super::PlainFacts,
    watched: WatchFacts,
    month: Month,
    database_problem: Option<&'static str>,
    replicas_differ: bool,
    expiring_certificates: Vec<String>,
    wide_prefixes: Vec<String>,
    is_ahead_of_clock: bool,
    keys: KeyFacts,
    directory: Directory,
    later_nodes: Vec<NodeId>,
}

fn healthy() -> Scene {
    let counts = ChunkCounts {
        chunks: 100,
        by_condition: [(Condition::Healthy, 100)].into(),
        ..ChunkCounts::default()
    };
    let scene = Scene {
        nodes: ["a", "b", "c", "d"].map(store).into(),
        cluster: ClusterRow::default(),
        counts: Some(counts),
        count_age_seconds: 0,
        replication_factor: 3,
        policy_copies: BTreeSet::new(),
        is_restoring: false,
        is_secure: true,
        unknown_chunks: 0,
        full_disks: FullDisks::default(),
        backups: BackupFacts {
            are_copied_elsewhere: true,
            ..BackupFacts::default()
        },
        history: HistoryFacts::default(),
        plain: super::PlainFacts::default(),
        watched: WatchFacts::default(),
        month: Month::default(),
        database_problem: None,
        replicas_differ: false,
        expiring_certificates: Vec::new(),
        wide_prefixes: Vec::new(),
        is_ahead_of_clock: false,
        keys: KeyFacts::default(),
        directory: Directory::default(),
        later_nodes: Vec::new(),
    };
    scene.spread(Spread([1, 1, 1, 3, 3]))
}

fn with_https(id: &str) -> TestNode {
    let mut node = store(id);
    node.row.addresses = vec![format!("https://{id}")];
    node
}

impl Scene {
    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Adds a node, or replaces the one with its id.
    fn node(self, node: TestNode) -> Self {
        self.with(|scene| scene.nodes.push(node))
    }

    fn full_replica(self, name: &str, block_new_data: bool) -> Self {
        let full_disks = FullDisks {
            replicas: vec![name.to_owned()],
            block_new_data,
        };
        self.with(|scene| scene.full_disks = full_disks)
    }

    fn only_nodes(self, nodes: impl IntoIterator<Item = TestNode>) -> Self {
        self.with(|scene| scene.nodes = nodes.into_iter().collect())
    }

    /// Replaces the nodes by stores with these fill levels, in percent.
    fn fill_levels<const N: usize>(self, levels: [u64; N]) -> Self {
        let ids = ["a", "b", "c", "d"].into_iter();
        self.only_nodes(ids.zip(levels).map(|(id, level)| store(id).filled(level)))
    }

    fn counts(self, change: impl FnOnce(&mut ChunkCounts)) -> Self {
        self.with(|scene| change(scene.counts.as_mut().unwrap()))
    }

    /// Sets the narrowest spread of a chunk.
    fn spread(self, spread: Spread) -> Self {
        self.counts(|counts| counts.by_spread = spread.0.map(|domains| [(domains, 100)].into()))
    }

    /// Adds chunks in a condition, which belong to at least this many files.
    fn chunks(self, condition: Condition, chunks: u64, files: u64) -> Self {
        self.counts(|counts| {
            counts.chunks += chunks;
            counts.by_condition.insert(condition, chunks);
            if files > 0 {
                counts.files.insert(condition, files);
            }
            if condition.is_unreadable() {
                counts.without_source += chunks;
            }
        })
    }

    fn diagnosis(&self) -> Diagnosis {
        diagnose(&Facts {
            backups_complete_until: &[],
            history: &self.history,
            plain: self.plain,
            watched: &self.watched,
            month: self.month,
            now: NOW,
            settings: HealthSettings {
                replication_factor: self.replication_factor,
                placement: PlacementPolicy {
                    geographic_spread: true,
                },
                two_heartbeats: Millis::from_seconds(22),
                node_inactive_after: Millis::from_seconds(60),
                repair_delay: Millis::from_seconds(900),
                is_secure: self.is_secure,
            },
            nodes: &node_map(self.nodes.clone()),
            cluster: Some(&self.cluster),
            is_restoring: self.is_restoring,
            counts: self.counts.as_ref().map(|chunks| Counts {
                chunks,
                complete_at: seconds_ago(self.count_age_seconds),
            }),
            policy_copies: &self.policy_copies,
            unknown_chunks: self.unknown_chunks,
            full_disks: &self.full_disks,
            backups: self.backups,
            keys: &self.keys,
            directory: &self.directory,
            later_nodes: &self.later_nodes,
            database_problem: self.database_problem,
            replicas_differ: self.replicas_differ,
            wide_prefixes: &self.wide_prefixes,
            is_ahead_of_clock: self.is_ahead_of_clock,
            expiring_certificates: &self.expiring_certificates,
        })
    }
}

fn in_zone(id: &str, zone: &str) -> TestNode {
    store(id).capability("zone", zone)
}
