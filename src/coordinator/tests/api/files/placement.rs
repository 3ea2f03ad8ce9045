//! Files and chunks from placement to deletion.

use std::collections::BTreeSet;

use zephyrfs_coordinator::service::{
    FileListQuery, LocationsQuery, NodeRegistration, PageQuery, ServiceError,
};
use zephyrfs_core::Rejection;
use zephyrfs_core::row::CopyState;
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_proto::coordinator as wire;

use crate::harness::Replica;
use crate::harness::requests::{beat, file, keyed, node, plain, update};

fn find(chunk: &str) -> LocationsQuery {
    LocationsQuery {
        chunk_id: chunk.to_owned(),
        preferred_count: 0,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_receives_chunks_immediately() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let refused = service
        .uploads
        .register_file(file("f", &["c"]), plain())
        .await
        .unwrap_err();
    let no_room = matches!(
        &refused,
        ServiceError::NoRoom { rejection: Rejection::NoRoom { chunk, .. }, nodes, has_full_nodes: false, .. }
            if chunk.as_str() == "c" && nodes == "no storage node is registered"
    );
    assert!(no_room, "{refused:?}");
    for (count, id) in (1..).zip(["a", "b", "c", "d"]) {
        replica.register_nodes(&[id]).await;
        let registered = service
            .uploads
            .register_file(file(id, &[id]), plain())
            .await
            .unwrap()
            .value;
        assert_eq!(registered.wanted, 3);
        let nodes: BTreeSet<_> = registered.placements[0].nodes.iter().collect();
        assert_eq!(nodes.len(), count.min(3));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inactive_and_removed_nodes_receive_no_chunks() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a", "b"]).await;
    service
        .uploads
        .register_file(file("f", &["c"]), plain())
        .await
        .unwrap();
    replica.expire("a").await;
    let removal = wire::UnregisterNodeRequest {
        node_id: "b".to_owned(),
        reason: String::new(),
    };
    service.nodes.unregister_node(removal, plain()).await.unwrap();
    let refused = service
        .uploads
        .register_file(file("g", &["d"]), plain())
        .await
        .unwrap_err();
    assert!(
        matches!(
            refused,
            ServiceError::NoRoom {
                rejection: Rejection::NoRoom { .. },
                ..
            }
        ),
        "{refused:?}"
    );
    // Repeating the registration of a file needs no space.
    let again = service
        .uploads
        .register_file(file("f", &["c"]), plain())
        .await
        .unwrap()
        .value;
    assert_eq!(again.placements.len(), 1);
    assert!(again.placements[0].nodes.is_empty(), "no node is available");
    assert!(
        service
            .copies
            .find_chunk_locations(find("c"), plain())
            .await
            .unwrap()
            .value
            .is_empty()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_is_not_reserved_twice() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let small = NodeRegistration {
        storage_capacity: 10_000,
        ..node("small")
    };
    service.nodes.register_node(small, plain()).await.unwrap();
    let full = |result: &Result<_, ServiceError>| {
        matches!(
            result,
            Err(ServiceError::NoRoom {
                rejection: Rejection::NoRoom { .. },
                has_full_nodes: true,
                ..
            })
        )
    };
    let mut placed = 0;
    loop {
        let name = format!("c{placed}");
        let result = service
            .uploads
            .register_file(file(&name, &[&name]), plain())
            .await;
        if full(&result) {
            break;
        }
        // Repeated registrations reserve no more space than one.
        for _ in 0..20 {
            service
                .uploads
                .register_file(file(&name, &[&name]), plain())
                .await
                .unwrap();
        }
        placed += 1;
        assert!(placed <= 10, "the node has space for ten chunks");
    }
    assert!(placed >= 8, "only {placed} of ten chunks were placed");
}

#[tokio::test(flavor = "multi_thread")]
async fn registration_repeated_with_idempotency_key_returns_same_response() {
    let replica = Replica::start().await;
    let service = &replica.service;
    let ids: Vec<String> = (0..20).map(|n| format!("n{n}")).collect();
    replica
        .register_nodes(&ids.iter().map(String::as_str).collect::<Vec<_>>())
        .await;
    let first = service
        .uploads
        .register_file(file("f", &["c", "d"]), keyed("k"))
        .await
        .unwrap();
    service
        .catalogue
        .delete_file("f".to_owned(), keyed("l"))
        .await
        .unwrap();
    let again = service
        .uploads
        .register_file(file("f", &["c", "d"]), keyed("k"))
        .await
        .unwrap();
    assert_eq!(again.value, first.value);
    service
        .catalogue
        .delete_file("f".to_owned(), keyed("l"))
        .await
        .unwrap();

    let other = service
        .uploads
        .register_file(file("f", &["c"]), keyed("k"))
        .await
        .unwrap_err();
    assert!(matches!(
        other,
        ServiceError::Rejected {
            rejection: Rejection::IdempotencyKeyReused { .. },
            ..
        }
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_locations_follow_node_reports() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["a", "b", "c", "d"]).await;
    service
        .uploads
        .register_file(file("f", &["x"]), plain())
        .await
        .unwrap();
    let nodes = || async {
        let found = service
            .copies
            .find_chunk_locations(find("x"), plain())
            .await
            .unwrap()
            .value;
        found
            .into_iter()
            .map(|location| location.node.to_string())
            .collect::<Vec<_>>()
    };
    let placed = nodes().await;
    assert_eq!(placed.len(), 3);
    service
        .copies
        .update_chunk_locations(update("x", &[&placed[2]], "add"), plain())
        .await
        .unwrap();
    assert_eq!(
        nodes().await,
        [&placed[2], &placed[0], &placed[1]].map(String::as_str)
    );
    service
        .copies
        .update_chunk_locations(update("x", &[&placed[0]], "remove"), plain())
        .await
        .unwrap();
    assert_eq!(nodes().await, [&placed[2], &placed[1]].map(String::as_str));

    let explained = service
        .copies
        .explain_chunk("x".to_owned(), plain())
        .await
        .unwrap()
        .value;
    let states: BTreeSet<_> = explained.replicas.iter().map(|replica| replica.state).collect();
    assert_eq!(states, [CopyState::Assigned, CopyState::Stored].into());
    let eligible: BTreeSet<_> = explained
        .candidates
        .iter()
        .filter(|candidate| candidate.exclusion.is_none())
        .map(|candidate| candidate.node.to_string())
        .collect();
    let holders: BTreeSet<_> = nodes().await.into_iter().collect();
    assert_eq!(explained.candidates.len(), 4);
    assert!(
        eligible.is_disjoint(&holders) && eligible.len() == 2,
        "{eligible:?} {holders:?}"
    );

    for (update, expected) in [
        (update("ghost", &["a"], "add"), "chunk ghost is not known"),
        (update("x", &["ghost"], "add"), "node ghost is not registered"),
        (
            update("x", &["a"], "move"),
            "unknown operation \"move\": use \"add\" or \"remove\"",
        ),
    ] {
        let error = service
            .copies
            .update_chunk_locations(update, plain())
            .await
            .expect_err(expected);
        assert_eq!(error.to_string(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn file_list_is_paged() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["n"]).await;
    for id in ["d", "a", "c", "b", "e"] {
        service
            .uploads
            .register_file(file(id, &[id]), plain())
            .await
            .unwrap();
    }
    let mut seen = Vec::new();
    let mut token = String::new();
    loop {
        let page = service
            .catalogue
            .list_files(
                FileListQuery {
                    page: PageQuery { limit: 2, token },
                    ..FileListQuery::default()
                },
                plain(),
            )
            .await
            .unwrap()
            .value;
        assert!(page.items.len() <= 2);
        seen.extend(page.items.into_iter().map(|file| file.id.to_string()));
        match page.next_page_token {
            Some(next) => token = next,
            None => break,
        }
    }
    assert_eq!(seen, ["a", "b", "c", "d", "e"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_names_chunk_position_in_the_request() {
    let replica = Replica::start().await;
    let service = &replica.service;
    replica.register_nodes(&["n"]).await;
    service.nodes.heartbeat(beat("n", 1), plain()).await.unwrap();
    service
        .uploads
        .register_file(file("f", &["x"]), plain())
        .await
        .unwrap();
    let mut other = file("g", &["y", "z", "x"]);
    other.chunks[2].hash = "other".to_owned();
    other.chunks.reverse();
    let error = service.uploads.register_file(other, plain()).await.unwrap_err();
    let ServiceError::Conflict { field, .. } = error else {
        panic!("not a conflict: {error:?}");
    };
    assert_eq!(field.field, "chunks[0].hash");
    assert!(field.problem.contains("hash of x"), "{}", field.problem);
    assert_eq!(
        replica
            .service
            .nodes
            .network_stats(plain())
            .await
            .unwrap()
            .value
            .stats
            .total_chunks,
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn upload_gets_another_node_for_one_that_has_just_failed() {
    let replica = Replica::start().await;
    for id in ["a", "b", "c", "d"] {
        let mut store = node(id);
        store.capabilities.insert(CHUNKS_HTTP.to_owned(), "1".to_owned());
        replica.service.nodes.register_node(store, plain()).await.unwrap();
    }
    // In a large network, the cached list of nodes outlasts a failure.
    let others: Vec<_> = (0..1_000).map(|number| format!("other-{number}")).collect();
    for ids in others.chunks(100) {
        futures::future::join_all(ids.iter().map(|id| replica.register(id, 1_000_000_000))).await;
    }
    replica
        .service
        .health
        .why("node", "d".to_owned(), plain())
        .await
        .unwrap();
    replica.expire("d").await;
    let upload = wire::NewUpload {
        file_id: "f".to_owned(),
        file_name: "f".to_owned(),
        file_size: 20,
        file_hash: "hash".to_owned(),
        chunks: (0..20)
            .map(|number| wire::UploadChunk {
                hash: format!("{number:064}"),
                size: 1,
            })
            .collect(),
        copies: 3,
        ..wire::NewUpload::default()
    };
    let begun = replica
        .service
        .uploads
        .begin_uploads(vec![upload], Vec::new(), plain())
        .await;
    let chunks = begun.unwrap().results.remove(0).unwrap().value.chunks;
    let assigned: Vec<_> = chunks.iter().map(|chunk| chunk.assigned.len()).collect();
    assert_eq!(assigned, [3; 20]);
}
