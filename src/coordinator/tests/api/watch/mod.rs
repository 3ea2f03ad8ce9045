//! Watches with the embedded engine: events, filters, resuming and limits.

mod endings;
mod grpc;
mod rest;

use std::time::Duration;

use zephyrfs_coordinator::service::{ChangeDetails, CutOff, RequestContext, ServiceError, Watch, WatchQuery};

use crate::harness::clock::with_slow_clock;
use crate::harness::requests::{file, owned, plain};
use crate::harness::{Replica, TIMEOUT};

fn query(after: u64, kinds: &[&str], ids: &[&str]) -> WatchQuery {
    WatchQuery {
        scope: zephyrfs_service::Scope::default(),
        after: Some(after),
        kinds: owned(kinds),
        ids: owned(ids),
    }
}

/// Watches until an index and returns each change with its resume position.
async fn changes_until(replica: &Replica, query: WatchQuery, index: u64) -> Vec<(u64, ChangeDetails)> {
    let mut watch = replica.service.watch.watch(query, None).await.unwrap();
    let mut changes = Vec::new();
    let reading = async {
        loop {
            let item = watch.next().await.unwrap().unwrap();
            let resume_after = item.resume_after.get();
            changes.extend(item.details.map(|details| (resume_after, *details)));
            if resume_after >= index {
                return;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.unwrap();
    changes
}

fn summaries(changes: &[(u64, ChangeDetails)]) -> Vec<String> {
    let id = |details: &ChangeDetails| match details.kind {
        "node" => details.node.as_ref().unwrap().to_string(),
        "file" => details.file.as_ref().unwrap().to_string(),
        _ => details.chunk.as_ref().unwrap().to_string(),
    };
    changes
        .iter()
        .map(|(_, details)| format!("{} {} {}", details.kind, id(details), details.change))
        .collect()
}

/// Creates a few events. Returns the index before the first and the index of the last.
async fn history(replica: &Replica) -> (u64, u64) {
    let started = replica.engine.totals().index.get();
    let context = RequestContext::default;
    replica.register_nodes(&["n1", "n2"]).await;
    let service = &replica.service;
    service
        .uploads
        .register_file(file("f", &["a", "b"]), context())
        .await
        .unwrap();
    replica.store("a", &["n1"]).await;
    replica.expire("n2").await;
    let last = service
        .catalogue
        .delete_file("f".to_owned(), context())
        .await
        .unwrap();
    (started, last.index.get())
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_watch_has_no_gaps_or_duplicates() {
    let replica = Replica::start_without_undelete().await;
    let (started, last) = history(&replica).await;
    let all = changes_until(&replica, query(started, &[], &[]), last).await;
    assert_eq!(
        summaries(&all),
        [
            "node n1 registered",
            "node n2 registered",
            "file f registered",
            "chunk a created",
            "chunk b created",
            "chunk a replicas_changed",
            "node n2 status_changed",
            "file f deleted",
            "chunk a released",
            "chunk b released",
        ]
    );
    for (position, (resume_after, details)) in all.iter().enumerate() {
        let rest = changes_until(&replica, query(*resume_after, &[], &[]), last.max(*resume_after)).await;
        let index = details.index.get();
        assert!(*resume_after == index || *resume_after == index - 1);
        // A watch that resumes in the middle of an index repeats that index, so no change is lost.
        let from = if *resume_after == index {
            position + 1
        } else {
            all.iter()
                .position(|(_, other)| other.index.get() == index)
                .unwrap()
        };
        assert_eq!(rest, all[from..], "after {resume_after}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_filters_by_kind_and_id() {
    let replica = Replica::start_without_undelete().await;
    let (started, last) = history(&replica).await;
    // A later change ends the watch of `n2` without a wait for a progress item.
    replica.register_nodes(&["n2"]).await;
    for (kinds, ids, expected) in [
        (
            &["file"][..],
            &[][..],
            vec!["file f registered", "file f deleted"],
        ),
        (
            &[],
            &["a"],
            vec!["chunk a created", "chunk a replicas_changed", "chunk a released"],
        ),
        (
            &["node", "chunk"],
            &["n2", "f"],
            vec!["node n2 registered", "node n2 status_changed"],
        ),
    ] {
        let mut changes = changes_until(&replica, query(started, kinds, ids), last).await;
        changes.retain(|(_, details)| details.index.get() <= last);
        assert_eq!(summaries(&changes), expected);
        assert!(
            changes
                .iter()
                .all(|(resume_after, details)| *resume_after == details.index.get())
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_after_future_index_waits_for_it() {
    let replica = Replica::start().await;
    let now = replica.engine.totals().index.get();
    let waiting = changes_until(&replica, query(now + 1, &[], &[]), now + 2);
    let (changes, ()) = tokio::join!(waiting, replica.register_nodes(&["n1", "n2"]));
    assert_eq!(summaries(&changes), ["node n2 registered"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_limit_is_enforced() {
    let replica = Replica::start_with(|settings| settings.limits.max_watchers = 1).await;
    let now = || WatchQuery::default();
    let first = replica.service.watch.watch(now(), None).await.unwrap();
    let refused = replica.service.watch.watch(now(), None).await.unwrap_err();
    assert_eq!(refused, ServiceError::TooManyWatchers { limit: 1 });
    drop(first);
    let freed = async {
        while replica.service.watch.watchers().count() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, freed).await.unwrap();
    assert!(replica.service.watch.watch(now(), None).await.is_ok());
}

/// Reads a watch to its end. Returns the number of changes and the final error.
async fn read_to_end(watch: &mut Watch) -> (usize, ServiceError) {
    let mut count = 0;
    loop {
        match watch.next().await.unwrap() {
            Ok(item) => count += usize::from(item.details.is_some()),
            Err(error) => return (count, error),
        }
    }
}

#[tokio::test]
#[ignore = "scripts/test slow"]
async fn slow_watcher_is_disconnected_when_its_events_are_discarded() {
    let replica = Replica::start().await;
    replica.register_nodes(&["n1"]).await;
    let started = replica.engine.totals().index;
    let mut slow = replica
        .service
        .watch
        .watch(query(started.get(), &[], &[]), None)
        .await
        .unwrap();
    // More changes than the replica keeps.
    let (files, chunks) = (70, 1_000);
    for number in 0..files {
        let ids: Vec<String> = (0..chunks).map(|chunk| format!("{number}-{chunk}")).collect();
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        // The watcher must not count as stalled if the writes are slow.
        with_slow_clock(Box::pin(replica.add_file(file(&format!("f{number}"), &ids)))).await;
    }
    let (count, error) = tokio::time::timeout(TIMEOUT, read_to_end(&mut slow))
        .await
        .unwrap();
    let ServiceError::TooOld { after, oldest } = error else {
        panic!("{error}");
    };
    assert!(count <= 3 * (chunks + 1), "{count} changes were buffered");
    assert!(started < after && after < oldest);
    assert_eq!(replica.service.watch.watchers().cut_off(CutOff::TooOld), 1);
    let refused = replica
        .service
        .watch
        .watch(query(started.get(), &[], &[]), None)
        .await;
    assert_eq!(
        refused.unwrap_err(),
        ServiceError::TooOld {
            after: started,
            oldest
        }
    );
    let last = replica.engine.totals().index.get();
    let rest = changes_until(&replica, query(oldest.get(), &["file"], &[]), last).await;
    assert_eq!(rest.len() as u64, last - oldest.get(), "each index has one file");
}

#[tokio::test(flavor = "multi_thread")]
async fn explanation_searches_recent_changes_up_to_its_limit() {
    let replica = Replica::start_with(|settings| settings.limits.max_searched_changes = 60).await;
    replica.register_nodes(&["n1"]).await;
    // Each registration changes a file and a chunk.
    for number in 0..40 {
        let id = number.to_string();
        replica.add_file(file(&id, &[&id])).await;
    }
    for (id, events) in [("39", 1), ("15", 1), ("5", 0)] {
        let why = replica.service.health.why("file", id.to_owned(), plain());
        assert_eq!(why.await.unwrap().value.events.len(), events, "{id}");
    }
}
