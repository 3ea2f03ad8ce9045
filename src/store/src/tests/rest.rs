//! The upkeep of an idle disk, in virtual time.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Uri;
use tokio::time::sleep;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_testkit::disks::Machine;

use super::{NoNetwork, content, start, store};
use crate::Limits;
use crate::disks::Disks;
use crate::metrics::Metrics;
use crate::node::{Node, account, keep_up};

const MINUTE: Duration = Duration::from_mins(1);
const SCRUB: Duration = Duration::from_hours(14 * 24);

/// Runs a story while a node looks after its disks.
async fn with_upkeep(disks: &Arc<Disks>, story: impl Future<Output = ()>) {
    let links = Links::over(&[Uri::from_static("http://coordinator")], Arc::new(NoNetwork)).unwrap();
    let links = SharedLinks::new(links);
    let metrics = Metrics::new().unwrap();
    let (node, _confirming) = Node::new(Arc::clone(disks), links, metrics, Limits::default());
    tokio::select! {
        () = Box::pin(keep_up(&node, SCRUB)) => panic!("the upkeep has ended"),
        () = Box::pin(account(&node, false)) => panic!("the accounting has ended"),
        () = story => {}
    }
}

#[tokio::test(start_paused = true)]
async fn idle_disk_is_written_once_an_hour_and_its_scrub_catches_up() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    store(&disks, b"hello");
    let directory = &disks.directories()[0];
    let changes = || machine.disk(0).state().changes;
    let story = async {
        sleep(MINUTE * 2).await;
        let changes_before = changes();
        let position_before = directory.scrub_position().unwrap();
        sleep(MINUTE * 57).await;
        assert_eq!(changes(), changes_before);

        sleep(MINUTE * 3).await;
        let steps = directory.scrub_position().unwrap().wrapping_sub(position_before);
        // An hour has 195 of the 65,536 steps.
        assert!((190..=200).contains(&steps), "{steps}");
        assert!(directory.is_resting() && directory.is_usable());
    };
    with_upkeep(&disks, story).await;
}

#[tokio::test(start_paused = true)]
async fn disk_that_dies_at_rest_is_found_after_an_hour_or_its_next_use() {
    for is_read in [false, true] {
        let machine = Machine::new(1);
        let disks = start(&machine);
        let id = store(&disks, b"hello");
        let directory = &disks.directories()[0];
        let story = async {
            sleep(MINUTE * 2).await;
            assert!(directory.is_resting());
            machine.disk(0).state().failing = 0..usize::MAX;
            if is_read {
                assert_eq!(content(&disks, id).unwrap(), b"hello");
                sleep(MINUTE / 4).await;
            } else {
                sleep(MINUTE * 59).await;
            }
            assert!(!directory.is_usable(), "{is_read}");
        };
        with_upkeep(&disks, story).await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_chunk_and_missing_disk_are_noticed_at_rest() {
    let machine = Machine::new(1);
    let disks = start(&machine);
    let id = store(&disks, b"hello");
    let directory = &disks.directories()[0];
    let story = async {
        sleep(MINUTE * 2).await;
        disks.take_news();
        machine.disk(0).set_chunk(&id.to_string(), None);
        sleep(MINUTE / 4).await;
        assert!(directory.is_resting() && disks.take_news());

        machine.mount(0, None);
        sleep(MINUTE / 4).await;
        assert!(!directory.is_usable());
    };
    with_upkeep(&disks, story).await;
}
