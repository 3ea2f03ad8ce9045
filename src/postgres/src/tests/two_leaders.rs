//! Two instances that both act as leader and do the same work at the same time.

use std::sync::Arc;

use futures::future::join_all;
use zephyrfs_core::command::{
    AssignReplicas, CopyPlan, ExpireNodes, LocationChange, TrimCopies, TrimPlan, UpdateChunkLocations,
};
use zephyrfs_core::engine::{Engine as _, Freshness};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{ChunkRow, CopyState, TaskReason};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_core::{Command, ReadSet, Response};

use super::support::{MAX_WAIT, database, file, node, proposal, start};
use crate::PostgresEngine;

const CHUNKS: u32 = 20;

async fn both(engines: &[Arc<PostgresEngine>; 2], commands: [Command; 2]) -> Vec<Response> {
    let work = engines.iter().zip(commands).map(|(engine, command)| async move {
        engine.execute(proposal(command), MAX_WAIT).await.unwrap().value
    });
    join_all(work).await
}

async fn chunk(engine: &PostgresEngine, id: &ChunkId) -> ChunkRow {
    let reads = ReadSet {
        chunks: vec![id.clone()],
        ..ReadSet::default()
    };
    let view = engine.view(reads, Freshness::default()).await.unwrap();
    view.value.chunks[id].clone()
}

fn stored(row: &ChunkRow) -> usize {
    let stored = row
        .replicas
        .iter()
        .filter(|replica| replica.state == CopyState::Stored);
    stored.count()
}

async fn update_locations(engine: &PostgresEngine, chunk: &ChunkId, nodes: &[&str], change: LocationChange) {
    let command = Command::UpdateChunkLocations(UpdateChunkLocations {
        chunk: chunk.clone(),
        nodes: nodes.iter().map(|node| NodeId::from(*node)).collect(),
        change,
        max_copies: 10,
        hash: None,
    });
    engine.execute(proposal(command), MAX_WAIT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn two_leaders_have_the_effect_of_one() {
    let url = database("believers");
    let engines = [start(&url, "one").await, start(&url, "other").await];
    for id in ["n1", "n2", "n3", "n4", "n5"] {
        engines[0].execute(node(id), MAX_WAIT).await.unwrap();
    }
    engines[0].execute(file("f", CHUNKS), MAX_WAIT).await.unwrap();
    for number in 0..CHUNKS {
        let id = ChunkId::from(format!("f-{number}"));
        // Two copies are stored, and the target is three. Each instance selects another node for the third.
        update_locations(&engines[0], &id, &["n1", "n2"], LocationChange::Add).await;
        update_locations(&engines[0], &id, &["n3"], LocationChange::Remove).await;
        let copy = |target: &str| {
            Command::AssignReplicas(AssignReplicas {
                copies: vec![CopyPlan {
                    chunk: id.clone(),
                    target: NodeId::from(target),
                    reason: TaskReason::UnderTarget,
                    source: None,
                    replaces: None,
                    data_shards: None,
                }],
                wanted: 3,
                time: Millis::from_seconds(30),
            })
        };
        let started = both(&engines, [copy("n3"), copy("n4")]).await;
        let count = |response: &Response| match response {
            Response::TasksStarted { started } => *started,
            other => panic!("{other:?}"),
        };
        assert_eq!(started.iter().map(count).sum::<u64>(), 1, "{started:?}");

        // Four copies are stored. Each instance selects another one to delete.
        update_locations(&engines[1], &id, &["n3", "n4"], LocationChange::Add).await;
        assert_eq!(stored(&chunk(&engines[0], &id).await), 4);
        let trim = |from: &str| {
            Command::TrimCopies(TrimCopies {
                copies: vec![TrimPlan {
                    chunk: id.clone(),
                    node: NodeId::from(from),
                    reason: TaskReason::Surplus,
                }],
                wanted: 3,
                not_after: Timestamp::from_millis(u64::MAX),
                time: Millis::from_seconds(30),
            })
        };
        let trimmed = both(&engines, [trim("n1"), trim("n2")]).await;
        let count = |response: &Response| match response {
            Response::CopiesTrimmed { trimmed } => *trimmed,
            other => panic!("{other:?}"),
        };
        assert_eq!(trimmed.iter().map(count).sum::<u64>(), 1, "{trimmed:?}");
        assert_eq!(stored(&chunk(&engines[1], &id).await), 3);
    }
    // Both instances find the same silent node. Only one of them marks it inactive.
    let expire = || {
        Command::ExpireNodes(ExpireNodes {
            nodes: vec![NodeId::from("n5")],
            silent_since: Timestamp::from_millis(u64::MAX),
        })
    };
    let expired = both(&engines, [expire(), expire()]).await;
    let count = |response: &Response| match response {
        Response::NodesExpired { inactive, .. } => inactive.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!(expired.iter().map(count).sum::<usize>(), 1, "{expired:?}");
    for engine in &engines {
        engine.stop().await;
    }
}
