//! Test fixture for the rules that read a [`NodeMap`]: nodes in any state, without the commands that lead to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::encoding::Version;
use crate::id::NodeId;
use crate::repair::{BrakePolicy, CodingRules};
use crate::row::capability::{
    ADDRESS_CHECKS, CHUNKS_HTTP, JOINED, PUBLIC_IP, RELAY_PREFIX, TICKETS, VERIFIES,
};
use crate::row::stored::StoredNode;
use crate::row::{
    AfterDrain, Cause, ChunkCopy, ChunkRow, Contact, CopyState, DesiredState, DiskState, Drain, Form,
    HeartbeatRow, NodeRow, NodeStats, ObservedState, Reach, Usage,
};
use crate::units::{AppliedIndex, ByteSize, Millis, Timestamp};
use crate::{Context, NodeMap, NodeMapInput};

/// Time of all node maps.
pub(crate) const NOW: Timestamp = Timestamp::from_millis(1_000_000_000);

/// All chunks of the fixtures are large and old enough for shards.
pub(crate) const CODING: CodingRules = CodingRules {
    min_size: ByteSize::new(1),
    min_age: Millis::new(0),
    max_nodes: 10,
};

/// Capacity of each node.
const CAPACITY: u64 = 100 << 30;

pub(crate) const fn seconds_ago(seconds: u64) -> Timestamp {
    NOW.minus(Millis::from_seconds(seconds))
}

#[derive(Debug, Clone)]
pub(crate) struct TestNode {
    pub(crate) id: NodeId,
    pub(crate) row: NodeRow,
    pub(crate) beat: HeartbeatRow,
}

/// Returns a healthy node without capabilities. It has ten chunks, and is 10 % full.
pub(crate) fn basic_node(id: &str) -> TestNode {
    let node = TestNode {
        id: id.into(),
        row: NodeRow {
            addresses: vec![format!("{id}:9000")],
            capacity: ByteSize::new(CAPACITY),
            capabilities: BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: Contact::default(),
            ..NodeRow::default()
        },
        beat: HeartbeatRow {
            at: NOW,
            stats: NodeStats {
                chunks_stored: 10,
                uptime_seconds: 1,
                ..NodeStats::default()
            },
        },
    };
    node.filled(10)
}

/// Like [`basic_node`], but it has the HTTP API and verifies nothing.
pub(crate) fn old_store(id: &str) -> TestNode {
    basic_node(id).capability(CHUNKS_HTTP, "1")
}

/// Like [`basic_node`], but a current `store`.
pub(crate) fn store(id: &str) -> TestNode {
    old_store(id).capability(VERIFIES, "1")
}

/// A joined store with addresses and their checks. Without a public IP address, it is in the network of the replicas.
/// A host whose name begins with `relay` is one.
pub(crate) fn volunteer(id: &str, public_ip: &str, routes: &[(&str, &str)]) -> TestNode {
    let checks: Vec<_> = routes.iter().map(|(_, check)| *check).collect();
    let mut node = store(id)
        .capability(JOINED, "1")
        .capability(TICKETS, "1")
        .capability(PUBLIC_IP, public_ip)
        .capability(ADDRESS_CHECKS, &checks.join(" "));
    node.row.addresses.clear();
    for (position, (host, _)) in routes.iter().enumerate() {
        node.row.addresses.push(format!("https://{host}"));
        if host.starts_with("relay") {
            node = node.capability(&format!("{RELAY_PREFIX}{position}"), host);
        }
    }
    node
}

impl TestNode {
    pub(crate) fn capability(mut self, key: &str, value: &str) -> Self {
        let mut stored = StoredNode::from(self.row);
        stored.capabilities.insert(key.to_owned(), value.to_owned());
        self.row = stored.into();
        let context = Context {
            index: AppliedIndex::default(),
            now: seconds_ago(1_000),
            version: Version::DIRECTORY,
        };
        self.row.adopt_declared_terms(&context);
        self
    }

    pub(crate) fn filled(mut self, percent: u64) -> Self {
        let used = CAPACITY / 100 * percent;
        self.beat.stats.storage_used = ByteSize::new(used);
        self.beat.stats.storage_available = ByteSize::new(CAPACITY - used);
        self
    }

    pub(crate) fn empty(mut self) -> Self {
        self.beat.stats.chunks_stored = 0;
        self.filled(0)
    }

    /// The node is still active, but its last heartbeat is this old.
    pub(crate) fn quiet_for(mut self, seconds: u64) -> Self {
        self.beat.at = seconds_ago(seconds);
        self
    }

    /// The node became inactive this long ago, a minute after its last heartbeat.
    pub(crate) fn silent_for(mut self, seconds: u64) -> Self {
        self.row.observed = ObservedState::Inactive {
            since: seconds_ago(seconds),
            written_off: false,
        };
        self.quiet_for(seconds + 60)
    }

    /// The node has been draining for 1,000 seconds.
    pub(crate) fn draining(mut self) -> Self {
        let drain = Drain::beginning(seconds_ago(1_000), Usage::default(), AfterDrain::Stay);
        self.row.desired = DesiredState::Draining(drain);
        self
    }

    pub(crate) fn drained(self) -> Self {
        let mut node = self.draining();
        if let DesiredState::Draining(drain) = &mut node.row.desired {
            drain.done_at = Some(seconds_ago(500));
        }
        node
    }

    pub(crate) fn removed(mut self) -> Self {
        self.row.desired = DesiredState::Removed {
            at: seconds_ago(100),
            reason: String::new(),
            drain: None,
        };
        self.silent_for(100)
    }

    pub(crate) fn with(mut self, change: impl FnOnce(&mut NodeRow)) -> Self {
        change(&mut self.row);
        self
    }

    pub(crate) fn disk(mut self, change: impl FnOnce(&mut DiskState)) -> Self {
        change(&mut self.row.disk);
        self
    }

    /// The witness has failed this many times in a row to read from the node.
    pub(crate) fn failed_reads(mut self, witness: &str, times: u8) -> Self {
        let witness = Reach::digest(&witness.into());
        for _ in 0..times {
            let reach = &mut self.row.reach;
            *reach = reach.accused(witness, Cause::Connection, Some(NOW), seconds_ago(100));
        }
        self
    }

    /// These witnesses keep failing to read from the node.
    pub(crate) fn unreadable_for(self, witnesses: &[&str]) -> Self {
        witnesses
            .iter()
            .fold(self, |node, witness| node.failed_reads(witness, 3))
    }

    /// The witness has read from the node since the last failure.
    pub(crate) fn read_by(self, witness: &str) -> Self {
        self.with(|row| row.reach = row.reach.read_by(Reach::digest(&witness.into())))
    }

    /// The leader has declared the accused node unreachable.
    pub(crate) fn condemned(self, is_contested: bool) -> Self {
        self.with(|row| row.reach = row.reach.condemned(is_contested, seconds_ago(100)))
    }
}

pub(crate) fn node_map(nodes: impl IntoIterator<Item = TestNode>) -> NodeMap {
    let by_id: BTreeMap<_, _> = nodes
        .into_iter()
        .map(|node| (node.id, (Arc::new(node.row), Some(node.beat))))
        .collect();
    let input = NodeMapInput {
        nodes: by_id.into_iter().collect(),
        usage: BTreeMap::new(),
        now: NOW,
        brake: BrakePolicy {
            ratio_permille: 300,
            window: Millis::from_seconds(60),
            late_after: Millis::from_seconds(49),
            max_away: Millis::from_seconds(86_400),
        },
    };
    NodeMap::new(input, |_| ByteSize::ZERO)
}

/// Returns the stores `a` to `d`, of which `changed` replace some. It may also add others.
pub(crate) fn four_stores(changed: impl IntoIterator<Item = TestNode>) -> NodeMap {
    node_map(["a", "b", "c", "d"].map(store).into_iter().chain(changed))
}

/// Returns a chunk of a file with these copies.
pub(crate) fn chunk(copies: &[(&str, CopyState)]) -> ChunkRow {
    let copy = |&(node, state): &(&str, CopyState)| ChunkCopy {
        node: node.into(),
        state,
        form: Form::Whole,
        further: Default::default(),
    };
    ChunkRow {
        hash: "hash".into(),
        size: ByteSize::new(1_000),
        created_at: seconds_ago(5_000),
        home: Some("file".into()),
        index: 0,
        sharers: 0,
        unreferenced_since: None,
        replicas: copies.iter().map(copy).collect(),
        is_lost: false,
        needs: Vec::new(),
        other_sizes: Vec::new(),
        codings: Vec::new(),
    }
}
