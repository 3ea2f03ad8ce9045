//! Nodes that exchange chunks over HTTP, beside nodes that do not.

use zephyrfs_coordinator::service::{FileListQuery, NodeRegistration};
use zephyrfs_proto::coordinator::HeldChunk;

use super::Leader;
use crate::harness::requests::{file, node, plain};

/// Registers nodes that exchange chunks over HTTP.
async fn register_http(leader: &Leader, ids: &[&str]) {
    for id in ids {
        let registration = NodeRegistration {
            capabilities: [("chunks-http".to_owned(), "1".to_owned())].into(),
            ..node(id)
        };
        let registered = leader
            .replica
            .service
            .nodes
            .register_node(registration, plain())
            .await;
        registered.unwrap();
    }
}

#[tokio::test]
async fn chunks_stay_on_nodes_that_can_fetch_them_from_each_other() {
    let mut leader = Leader::start().await;
    leader.replica.register_nodes(&["old-1", "old-2", "old-3"]).await;
    let service = leader.replica.service.clone();
    let mut uploaded = file("f", &["x"]);
    uploaded.required_capability = "chunks-http".to_owned();
    let refused = service
        .uploads
        .register_file(uploaded.clone(), plain())
        .await
        .unwrap_err();
    let reason = "no storage node has the capability chunks-http";
    assert!(refused.to_string().contains(reason), "{refused}");

    register_http(&leader, &["a", "b"]).await;
    let placed = service
        .uploads
        .register_file(uploaded, plain())
        .await
        .unwrap()
        .value;
    assert_eq!(placed.placements[0].nodes.len(), 2);
    leader.store("x", &["a", "b"]).await;
    leader.repair().await;
    assert!(
        leader.tasks("", 10).await.is_empty(),
        "no other node can fetch it"
    );
    let explained = service
        .copies
        .explain_chunk("x".to_owned(), plain())
        .await
        .unwrap()
        .value;
    let old = explained
        .candidates
        .iter()
        .find(|candidate| candidate.node.as_str() == "old-1");
    assert_eq!(
        old.unwrap().exclusion.as_deref(),
        Some("it does not have the capability chunks-http")
    );

    register_http(&leader, &["c"]).await;
    leader.repair().await;
    let tasks = leader.tasks("", 10).await;
    let targets: Vec<&str> = tasks.iter().map(|task| task.node.as_str()).collect();
    assert_eq!(targets, ["c"]);
}

#[tokio::test]
async fn stored_chunks_are_confirmed_together() {
    let leader = Leader::start().await;
    register_http(&leader, &["a", "b", "c", "d"]).await;
    let service = leader.replica.service.clone();
    service
        .uploads
        .register_file(file("f", &["x", "y"]), plain())
        .await
        .unwrap();
    let stored = |id: &str| HeldChunk {
        chunk_id: id.to_owned(),
        hash: format!("hash of {id}"),
        size: 1_000,
        ..HeldChunk::default()
    };
    let report = async |node: &str, chunks: &[&str]| {
        let chunks = chunks.iter().copied().map(stored).collect();
        let reported = service
            .copies
            .report_chunks(node.to_owned(), chunks, plain())
            .await;
        reported
            .map(|reported| reported.value.0)
            .map_err(|error| error.to_string())
    };
    for _ in 0..2 {
        assert_eq!(report("d", &["x", "y", "x", "unknown"]).await, Ok(vec![]));
    }
    assert!(leader.locations("x").await.contains(&"d".to_owned()));
    let other = HeldChunk {
        hash: "other".to_owned(),
        ..stored("x")
    };
    let reported = service
        .copies
        .report_chunks("a".to_owned(), vec![other], plain())
        .await;
    assert_eq!(reported.unwrap().value.0, ["x".into()], "other content");
    assert_eq!(
        report("e", &["x"]).await,
        Err("node e is not registered".to_owned())
    );
}

#[tokio::test]
async fn files_are_listed_by_the_start_of_their_ids() {
    let leader = Leader::start().await;
    leader.replica.register_nodes(&["n"]).await;
    let service = leader.replica.service.clone();
    for id in ["a", "a/", "a/1", "a/2", "a/é", "a0", "b", "é/1"] {
        service
            .uploads
            .register_file(file(id, &[id]), plain())
            .await
            .unwrap();
    }
    for (prefix, expected) in [
        ("a/", &["a/", "a/1", "a/2", "a/é"][..]),
        ("a/1", &["a/1"]),
        ("é", &["é/1"]),
        ("c", &[]),
    ] {
        let mut query = FileListQuery {
            prefix: prefix.to_owned(),
            ..FileListQuery::default()
        };
        query.page.limit = 1;
        let mut found = Vec::new();
        loop {
            let page = service
                .catalogue
                .list_files(query.clone(), plain())
                .await
                .unwrap()
                .value;
            found.extend(page.items.into_iter().map(|file| file.id.to_string()));
            match page.next_page_token {
                Some(token) => query.page.token = token,
                None => break,
            }
        }
        assert_eq!(found, expected, "{prefix}");
    }
}
