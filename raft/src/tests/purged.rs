//! Reading purged and damaged entries.

use crate::tests::runtime::SimRuntime;
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::AsyncRuntime;
use openraft::{LogId, RaftLogReader};

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use crate::disk::Memory;
use crate::log::LogStore;
use crate::meter::Meter;
use crate::state::LogIdRecord;
use crate::types::LeaderTerm;
use crate::workers::Tasks;

fn log_id(index: u64) -> LogId<LeaderTerm> {
    LogId {
        leader_id: LeaderTerm::new(1),
        index,
    }
}

#[test]
fn batch_is_empty_if_its_first_entry_is_purged() {
    SimRuntime::with_seed(1).block_on(async {
        let disk = Memory::default();
        let mut log = LogStore::<ProcessRuntime>::open(
            &disk,
            &Tasks::<ProcessRuntime>::default(),
            Meter::off::<ProcessRuntime>(),
        )
        .unwrap();
        let entries = (0..=10).map(|index| openraft::impls::Entry {
            log_id: log_id(index),
            payload: EntryPayload::Blank,
        });
        log.append(entries, IOFlushed::noop()).await.unwrap();
        log.purge(log_id(5)).await.unwrap();
        let mut reader = log.get_log_reader().await;
        let mut batch = async |start| -> Vec<u64> {
            let entries = reader.limited_get_log_entries(start, 11).await.unwrap();
            entries.into_iter().map(|entry| entry.log_id.index).collect()
        };
        assert_eq!(batch(6).await, [6, 7, 8, 9, 10]);
        assert!(
            batch(3).await.is_empty(),
            "a follower would store the entries under wrong indexes"
        );
    });
}

#[test]
fn damage_is_found_in_all_segments() {
    SimRuntime::with_seed(1).block_on(async {
        let disk = SimulatedDisk::default();
        let open = |disk| {
            LogStore::<ProcessRuntime>::open(
                disk,
                &Tasks::<ProcessRuntime>::default(),
                Meter::off::<ProcessRuntime>(),
            )
            .unwrap()
        };
        let mut log = open(&disk);
        // As in a real log. This also moves the first entry behind the start of the segment, which is not damaged.
        log.save_vote(&openraft::Vote::new(1, 1)).await.unwrap();
        for index in 0..100 {
            let entry = openraft::impls::Entry {
                log_id: log_id(index),
                payload: EntryPayload::Blank,
            };
            log.append([entry], IOFlushed::noop()).await.unwrap();
            log.until_durable().await.unwrap();
        }
        log.close().await;
        let log = open(&disk);
        log.check_entries(None).await.unwrap();
        // A disk that does not answer is no reason to remove entries.
        disk.cut_power_after(0);
        let unread = log.check_entries(Some(LogIdRecord { term: 1, index: 99 })).await;
        assert!(!unread.unwrap_err().is_loss());
        assert_eq!(log.purged_index(), None);
        log.close().await;

        let disk = disk.detach();
        assert!(disk.damage_old_segments() > 0);
        let mut log = open(&disk);
        assert!(log.check_entries(None).await.unwrap_err().is_loss());
        let mut reader = log.get_log_reader().await;
        assert!(reader.limited_get_log_entries(1, 100).await.unwrap().is_empty());
        assert_eq!(log.damaged_index(), Some(1));
        // The state contains the damaged entries.
        log.check_entries(Some(LogIdRecord { term: 1, index: 90 }))
            .await
            .unwrap();
        assert_eq!((log.purged_index(), log.damaged_index()), (Some(90), None));
        let entries = reader.limited_get_log_entries(91, 100).await.unwrap();
        assert_eq!(entries.len(), 9);
        log.close().await;
    });
}
