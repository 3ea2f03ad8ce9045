//! A journal in a real directory.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::SystemTime;

use tempfile::TempDir;

use crate::{Directory, Error, Journal, Reader, Record, missing_file, names};

const SEGMENT_BYTES: u32 = 64 << 10;

fn records(key: u64) -> [Record<'static>; 1] {
    [Record::with_key(key, vec![key as u8; 3000])]
}

/// Names, sizes and modification times.
fn listing(directory: &Path) -> Vec<(String, u64, SystemTime)> {
    let mut files: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| {
            let entry = entry.unwrap();
            let metadata = entry.metadata().unwrap();
            let name = entry.file_name().into_string().unwrap();
            (name, metadata.len(), metadata.modified().unwrap())
        })
        .collect();
    files.sort();
    files
}

#[test]
fn journal_in_a_directory_can_be_reopened() {
    let directory = TempDir::new().unwrap();
    let storage = Directory::new(directory.path());
    let missing = Journal::open(storage.clone(), SEGMENT_BYTES).map(drop);
    assert!(matches!(missing, Err(Error::NoJournal { .. })));

    let mut journal = Journal::create(storage.clone(), [1; 16], SEGMENT_BYTES).unwrap();
    for key in 0..100 {
        journal.append(records(key), Vec::new).unwrap();
    }
    journal.release(50).unwrap();
    drop(journal);

    let again = Journal::create(storage.clone(), [1; 16], SEGMENT_BYTES).map(drop);
    assert!(matches!(again, Err(Error::Exists { .. })));
    let mut journal = Journal::open(storage, SEGMENT_BYTES).unwrap();
    journal.append(records(100), Vec::new).unwrap();
    let found: Vec<_> = journal.reader().read(50).map(Result::unwrap).collect();
    assert!(found.into_iter().eq((50..=100).flat_map(records)));
}

#[test]
fn second_process_is_rejected() {
    let directory = TempDir::new().unwrap();
    let storage = Directory::new(directory.path());
    let journal = Journal::create(storage.clone(), [1; 16], SEGMENT_BYTES).unwrap();
    let second = Journal::open(storage.clone(), SEGMENT_BYTES)
        .map(drop)
        .unwrap_err();
    assert!(matches!(second, Error::Locked { .. }), "{second}");
    assert!(matches!(
        Reader::open(storage.clone()).map(drop),
        Err(Error::Locked { .. })
    ));

    let reader = journal.reader();
    drop(journal);
    assert!(matches!(
        Journal::open(storage.clone(), SEGMENT_BYTES).map(drop),
        Err(Error::Locked { .. })
    ));
    drop(reader);
    let readers = [
        Reader::open(storage.clone()).unwrap(),
        Reader::open(storage.clone()).unwrap(),
    ];
    assert!(matches!(
        Journal::open(storage.clone(), SEGMENT_BYTES).map(drop),
        Err(Error::Locked { .. })
    ));
    drop(readers);
    Journal::open(storage, SEGMENT_BYTES).unwrap();
}

#[test]
fn other_threads_read_during_writes() {
    let directory = TempDir::new().unwrap();
    let mut journal = Journal::create(Directory::new(directory.path()), [1; 16], SEGMENT_BYTES).unwrap();
    let reader = journal.reader();
    let last = AtomicU64::new(0);
    // First key that each reader still needs. A reader may be suspended for any time.
    let needed = [AtomicU64::new(0), AtomicU64::new(0)];
    thread::scope(|scope| {
        let read = |needed: &AtomicU64| {
            while last.load(Ordering::Acquire) < 600 {
                let end = last.load(Ordering::Acquire);
                let first = end.saturating_sub(50);
                needed.store(first, Ordering::Release);
                let found = reader
                    .read(first)
                    .take((end - first) as usize)
                    .map(Result::unwrap);
                assert!(found.eq((first..end).flat_map(records)));
            }
        };
        let readers = needed.each_ref().map(|needed| scope.spawn(move || read(needed)));
        for key in 0..600 {
            journal.append(records(key), Vec::new).unwrap();
            last.store(key + 1, Ordering::Release);
            let oldest = needed.iter().map(|key| key.load(Ordering::Acquire)).min();
            journal.release(oldest.unwrap()).unwrap();
        }
        readers.into_iter().for_each(|reader| reader.join().unwrap());
    });
}

#[test]
fn read_only_open_changes_nothing() {
    let directory = TempDir::new().unwrap();
    let storage = Directory::new(directory.path());
    let mut journal = Journal::create(storage.clone(), [1; 16], SEGMENT_BYTES).unwrap();
    for key in 0..50 {
        journal.append(records(key), Vec::new).unwrap();
    }
    drop(journal);
    let before = listing(directory.path());
    let reader = Reader::open(storage).unwrap();
    assert!(reader.read(0).map(Result::unwrap).eq((0..50).flat_map(records)));
    drop(reader);
    assert_eq!(listing(directory.path()), before);
}

fn open_with_a_record(directory: &Path) -> Journal {
    let mut journal = Journal::create(Directory::new(directory), [1; 16], SEGMENT_BYTES).unwrap();
    journal.append(records(0), Vec::new).unwrap();
    journal
}

#[test]
fn file_that_is_replaced_by_an_equal_copy_loses_no_acknowledged_record() {
    for name in [names::segment(1), names::STATE.to_owned()] {
        let directory = TempDir::new().unwrap();
        let mut journal = open_with_a_record(directory.path());
        let [file, copy] = [&name, "copy"].map(|name| directory.path().join(name));
        fs::copy(&file, &copy).unwrap();
        fs::rename(copy, file).unwrap();
        let failure = |key| Some((key, journal.append(records(key), Vec::new).err()?));
        let (refused, error) = (1..100).find_map(failure).unwrap();
        assert!(
            matches!(&error, Error::Replaced { path } if path.ends_with(&name)),
            "{error}"
        );
        drop(journal);

        let journal = Journal::open(Directory::new(directory.path()), SEGMENT_BYTES).unwrap();
        let found = journal.reader().read(0).map(Result::unwrap);
        assert!(found.eq((0..refused).flat_map(records)), "{name}");
    }
}

#[test]
fn segment_that_is_overwritten_with_an_older_copy_is_noticed_with_and_without_a_write() {
    let directory = TempDir::new().unwrap();
    let mut journal = open_with_a_record(directory.path());
    let segment = directory.path().join(names::segment(1));
    let older = fs::read(&segment).unwrap();
    journal.append(records(1), Vec::new).unwrap();
    journal.mark_durable().unwrap();
    let missing = || missing_file(Directory::new(directory.path())).unwrap();
    assert_eq!(missing(), None);

    fs::write(&segment, &older).unwrap();
    assert_eq!(missing().as_deref(), segment.to_str());
    let refused = journal.append(records(2), Vec::new);
    assert!(matches!(refused, Err(Error::Replaced { .. })), "{refused:?}");
    assert!(fs::read(&segment).unwrap() == older, "the copy was changed");
}

#[test]
fn directory_that_replaces_the_journal_gets_no_segment() {
    let directory = TempDir::new().unwrap();
    let [own, other, trash] = ["own", "other", "trash"].map(|name| directory.path().join(name));
    for path in [&own, &other] {
        fs::create_dir(path).unwrap();
    }
    let mut journal = open_with_a_record(&own);
    drop(Journal::create(Directory::new(&other), [2; 16], SEGMENT_BYTES).unwrap());
    let before = listing(&other);
    fs::rename(&own, trash).unwrap();
    fs::rename(other, &own).unwrap();
    let needs_a_segment = [Record::with_key(1, vec![1; SEGMENT_BYTES as usize])];
    let refused = journal.append(needs_a_segment, Vec::new);
    assert!(matches!(refused, Err(Error::Replaced { .. })), "{refused:?}");
    assert_eq!(listing(&own), before);
}

#[test]
fn file_that_has_disappeared_before_its_rename_is_reported_as_replaced() {
    let directory = TempDir::new().unwrap();
    let mut journal = open_with_a_record(directory.path());
    for key in 1..50 {
        journal.append(records(key), Vec::new).unwrap();
    }
    fs::remove_file(directory.path().join(names::segment(1))).unwrap();
    let refused = journal.release(49);
    assert!(matches!(refused, Err(Error::Replaced { .. })), "{refused:?}");
}
