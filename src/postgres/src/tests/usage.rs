//! Usage of nodes, and drains, which finish by it.

use std::collections::BTreeMap;

use zephyrfs_core::command::{
    FinishDrains, LocationChange, NodeStateChange, SetNodeState, UpdateChunkLocations,
};
use zephyrfs_core::engine::{Engine as _, Freshness};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{AfterDrain, Row, Usage, uses};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Command, ReadSet, Response};
use zephyrfs_testkit::dumps::dumped_rows;

use super::support::{
    MAX_WAIT, database, file, let_another_lead, proposal, register_nodes, sql, start, wait_until,
};
use crate::PostgresEngine;

/// Checks the stored usage against two new counts. SQL counts the copies without the core's help.
/// It does not know the size of a shard, so the bytes are summed from these rows.
pub(super) fn assert_stored_usage(database: &str, rows: &[Row]) {
    let stored_copies = "SELECT node_id, copies FROM node_usage WHERE copies <> 0 ORDER BY node_id";
    let counted_copies = "SELECT node_id, count(*) FROM chunk_replicas JOIN chunks USING (chunk_id) \
                          WHERE state = 'stored' AND home_file_id IS NOT NULL \
                          GROUP BY node_id ORDER BY node_id";
    assert_eq!(sql(database, stored_copies), sql(database, counted_copies));

    let mut usage = BTreeMap::<&str, (u64, u64)>::new();
    for row in rows {
        if let Row::Chunk(_, chunk) = row {
            for (node, size) in uses(chunk) {
                let (copies, bytes) = usage.entry(node.as_str()).or_default();
                *copies += 1;
                *bytes += size.get();
            }
        }
    }
    let counted: Vec<_> = usage
        .iter()
        .map(|(node, (copies, bytes))| format!("{node} {copies} {bytes}"))
        .collect();
    let stored = "SELECT node_id || ' ' || copies || ' ' || bytes FROM node_usage \
                  WHERE (copies, bytes) <> (0, 0) ORDER BY node_id";
    assert_eq!(sql(database, stored), counted.join("\n"));
}

async fn change(engine: &PostgresEngine, chunk: &str, change: LocationChange) {
    let command = Command::UpdateChunkLocations(UpdateChunkLocations {
        chunk: ChunkId::from(chunk),
        change,
        nodes: vec![NodeId::from("n1")],
        max_copies: 10,
        hash: None,
    });
    engine.execute(proposal(command), MAX_WAIT).await.unwrap();
}

async fn usage(engine: &PostgresEngine) -> Usage {
    let reads = ReadSet {
        usage: vec![NodeId::from("n1"), NodeId::from("never")],
        ..ReadSet::default()
    };
    let view = engine.view(reads, Freshness::default()).await.unwrap().value;
    assert_eq!(view.usage.len(), 1, "an unregistered node has no usage");
    view.usage[&NodeId::from("n1")]
}

async fn finish_drains(engine: &PostgresEngine) -> Vec<NodeId> {
    let nodes = vec![NodeId::from("n1")];
    let finish = proposal(Command::FinishDrains(FinishDrains { nodes }));
    match engine.execute(finish, MAX_WAIT).await.unwrap().value {
        Response::DrainsFinished { drained, .. } => drained,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn usage_is_exact_before_and_after_events_are_numbered() {
    let url = database("usage");
    let engine = start(&url, "one").await;
    register_nodes(&engine).await;
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    // No instance assigns sequence numbers while another one seems to hold the lease.
    let_another_lead("usage");
    for chunk in ["f-0", "f-1"] {
        change(&engine, chunk, LocationChange::Add).await;
    }
    let both = Usage {
        copies: 2,
        bytes: ByteSize::new(8 << 20),
    };
    assert_eq!(usage(&engine).await, both);
    let placed = "SELECT count(*) FROM events WHERE place IS NULL AND usage_nodes IS NOT NULL";
    assert_eq!(sql("usage", placed), "2", "the events have no sequence numbers");
    sql("usage", "UPDATE coordinator SET leader_until = now()");
    wait_until("the events have sequence numbers", || sql("usage", placed) == "0").await;
    assert_eq!(usage(&engine).await, both);
    assert_stored_usage("usage", &dumped_rows(&*engine).await.unwrap().1);

    let drain = proposal(Command::SetNodeState(SetNodeState {
        missing: zephyrfs_core::Usage::default(),
        node: NodeId::from("n1"),
        change: NodeStateChange::Drain {
            then: AfterDrain::Stay,
        },
    }));
    engine.execute(drain, MAX_WAIT).await.unwrap();
    assert_eq!(
        sql(
            "usage",
            "SELECT drain_copies, drain_bytes FROM nodes WHERE node_id = 'n1'"
        ),
        "2|8388608"
    );
    change(&engine, "f-0", LocationChange::Remove).await;
    assert_eq!(finish_drains(&engine).await, []);
    change(&engine, "f-1", LocationChange::Remove).await;
    assert_eq!(finish_drains(&engine).await, [NodeId::from("n1")]);
    engine.stop().await;
}
