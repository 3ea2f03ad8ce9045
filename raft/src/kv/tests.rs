//! Random commits, compared with a map.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use proptest::prelude::*;
use redb::Database;

use super::{Base, Layer, Table};
use crate::disk::{DatabaseKind, Memory, open_database};

const TABLES: [Table; 3] = [Table::Files, Table::ChunkIndex, Table::Segments];

#[derive(Debug, Clone)]
struct Commit {
    changes: Vec<(usize, u8, Option<u8>)>,
    may_delay: bool,
    /// Reads the state from the disk again.
    reopens: bool,
    fills_filter: bool,
}

fn commits() -> impl Strategy<Value = Vec<Commit>> {
    let change = (
        0..TABLES.len(),
        0..40_u8,
        proptest::option::weighted(0.7, any::<u8>()),
    );
    let commit = (
        prop::collection::vec(change, 0..12),
        proptest::bool::weighted(0.95),
        proptest::bool::weighted(0.05),
        any::<bool>(),
    );
    let commit = commit.prop_map(|(changes, may_delay, reopens, fills_filter)| Commit {
        changes,
        may_delay,
        reopens,
        fills_filter,
    });
    prop::collection::vec(commit, 1..120)
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn new_database() -> Database {
    let database = open_database(&Memory::default(), DatabaseKind::State, 1 << 20).unwrap();
    Base::create(&database).unwrap();
    database
}

fn check_rows(base: &Base, table: Table, expected: &Rows) -> Result<(), TestCaseError> {
    let mut visited = Rows::new();
    base.visit_after(table, None, |key, value| {
        visited.insert(key.to_vec(), value.to_vec());
        true
    })
    .unwrap();
    prop_assert_eq!(&visited, expected);
    prop_assert_eq!(base.rows(table).unwrap(), expected.len() as u64);

    let range = (Bound::Excluded([9].as_slice()), Bound::Included([29].as_slice()));
    let found = base.range(table, range).unwrap().map(Result::unwrap);
    let found: Vec<_> = found.map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
    let in_range = expected.range::<[u8], _>(range);
    let in_range: Vec<_> = in_range
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    prop_assert_eq!(found, in_range);
    for key in 0..40 {
        let value = base.get(table, &[key]).unwrap();
        prop_assert_eq!(value.as_deref(), expected.get(&vec![key]).map(Vec::as_slice));
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn delayed_changes_are_read_like_written_ones(commits in commits()) {
        let database = new_database();
        let mut base = Arc::new(Base::last(&database).unwrap());
        let mut expected = [const { Rows::new() }; TABLES.len()];
        for Commit { changes, may_delay, reopens, fills_filter } in commits {
            let mut layer = Layer::default();
            if may_delay {
                layer.allow_delayed_changes();
            }
            for (table, key, value) in changes {
                layer.set(TABLES[table], &[key], value.map(|value| [value].as_slice().into()));
                match value {
                    Some(value) => drop(expected[table].insert(vec![key], vec![value])),
                    None => drop(expected[table].remove(&vec![key])),
                }
            }
            let before = base;
            base = Arc::new(before.commit(&database, &layer).unwrap());
            if reopens {
                base = Arc::new(Base::last(&database).unwrap());
            }
            if fills_filter && let Some(scan) = base.key_scan() {
                scan.run().unwrap();
            }
            for (table, expected) in TABLES.into_iter().zip(&expected) {
                check_rows(&base, table, expected)?;
            }
        }
        let copy = new_database();
        Base::replace(&copy, &base, &Layer::default()).unwrap();
        for (table, expected) in TABLES.into_iter().zip(&expected) {
            check_rows(&Base::last(&copy).unwrap(), table, expected)?;
        }
    }
}

#[test]
fn changes_reach_their_table_in_time() {
    let database = new_database();
    let mut base = Base::last(&database).unwrap();
    let commit = |base: &Base, keys: std::ops::Range<u8>| {
        let mut layer = Layer::default();
        layer.allow_delayed_changes();
        for key in keys {
            layer.set(Table::ChunkIndex, &[key], Some([].as_slice().into()));
        }
        base.commit(&database, &layer).unwrap()
    };
    base = commit(&base, 0..200);
    assert!((1..200).contains(&base.written_rows(Table::ChunkIndex).unwrap()));
    for key in 200..240 {
        base = commit(&base, key..key + 1);
    }
    assert!(base.written_rows(Table::ChunkIndex).unwrap() > 200);
    let mut layer = Layer::default();
    layer.set(Table::ChunkIndex, &[0], None);
    base = base.commit(&database, &layer).unwrap();
    assert_eq!(
        base.written_rows(Table::ChunkIndex).unwrap(),
        239,
        "older programs see all rows"
    );
    assert_eq!(
        Base::last(&database).unwrap().rows(Table::ChunkIndex).unwrap(),
        239
    );
}

/// Commits files with these ids and rows of this size.
fn commit_files(base: &Base, database: &Database, ids: std::ops::Range<u32>, row_bytes: usize) -> Base {
    let mut layer = Layer::default();
    layer.allow_delayed_changes();
    for id in ids {
        layer.set(Table::Files, &id.to_be_bytes(), Some(vec![0; row_bytes].into()));
    }
    base.commit(database, &layer).unwrap()
}

#[test]
fn large_rows_are_not_kept_in_memory_and_replace_delayed_ones() {
    let database = new_database();
    let mut base = Base::last(&database).unwrap();
    base = commit_files(&base, &database, 0..200, 100);
    base = commit_files(&base, &database, 0..1, 4_000);
    assert!(base.delayed_bytes() > 20_000, "small rows stay delayed");

    base = commit_files(&base, &database, 100..300, 4_000);
    for base in [base, Base::last(&database).unwrap()] {
        assert_eq!(base.delayed_bytes(), 0);
        let row_bytes = |id: u32| base.get(Table::Files, &id.to_be_bytes()).unwrap().unwrap().len();
        assert_eq!([0, 99, 199, 299].map(row_bytes), [4_000, 100, 4_000, 4_000]);
    }
}

#[test]
fn runs_of_ascending_keys_stay_within_their_limit() {
    const FILES: u32 = 8_000;
    let database = new_database();
    let mut base = Base::last(&database).unwrap();
    for commit in 0..6 {
        base = commit_files(&base, &database, commit * FILES..(commit + 1) * FILES, 1_000);
        let bytes = base.delayed_bytes();
        assert!(
            bytes <= super::delayed::MAX_BYTES as u64,
            "{bytes} after commit {commit}"
        );
    }
    let reopened = Base::last(&database).unwrap();
    assert_eq!(reopened.rows(Table::Files).unwrap(), u64::from(6 * FILES));
}
