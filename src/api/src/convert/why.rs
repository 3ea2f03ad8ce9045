//! Converts explanations.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{WhyAnswer, WhyChunk, WhyNode, WhyReplicaRecord};
use zephyrfs_service::{ChunkFacts, NodeFacts, TaskCount, Why, WhyCopy};

use crate::convert::Convert;

fields!(why: Why => {
    summary, kind, id, obstacles, chunk, node, tasks, events, events_after,
} for wire::WhyResponse { success: true, message: "" }, WhyAnswer);

fields!(facts: ChunkFacts => {
    size, created_at, sharers, unreferenced_since, quarantine_until, replicas, class, lacking_since,
    waits_until,
    home: facts.home.map(|home| home.public()),
    copies_wanted: facts.wanted,
    copies_sure: facts.available,
    copies_missing: facts.missing,
} for wire::WhyChunk, WhyChunk);

fields!(copy: WhyCopy => {
    state, counts,
    node_id: copy.node,
} for WhyReplicaRecord { node_status }, wire::WhyReplica {
    node_status: copy.node_status.map_or("unknown", |status| status.as_str()),
});

fields!(facts: NodeFacts => {
    status, wanted, observed, silent_since, written_off, last_heard, not_for_new_chunks, not_for_repair,
    tasks, drain, in_brake,
    held_until: facts.flapping.map(|(until, _)| until),
    returns: facts.flapping.map(|(_, returns)| returns),
    copies: facts.usage.copies,
    bytes: facts.usage.bytes,
} for wire::WhyNode { used_permille }, WhyNode { used_percent: facts.used_permille as f64 / 10.0 });

fields!(count: TaskCount => { class, tasks, r#type: count.kind.as_str() } for wire::WhyNodeTasks);
