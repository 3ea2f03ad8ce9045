//! Tests that both checks accept valid histories of a register and reject impossible ones.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{
    Contradiction, Effect, MAX_OPERATIONS, NoOrder, Operation, Position, Value, check_indexes, find_order,
};

const ONE: Value = Value(1);
const TWO: Value = Value(2);

/// Creates an operation between two times in seconds.
fn during(called: u64, returned: u64, effect: Effect, position: Position) -> Operation {
    Operation {
        key: "k".to_owned(),
        client: "client".to_owned(),
        effect,
        position,
        called: Duration::from_secs(called),
        returned: Duration::from_secs(returned),
    }
}

/// Creates an operation with an index, between two times in seconds.
fn at(index: u64, called: u64, returned: u64, effect: Effect) -> Operation {
    during(called, returned, effect, Position::At(index))
}

/// Creates an operation without a response.
fn lost(called: u64, effect: Effect) -> Operation {
    during(called, called + 1, effect, Position::Unknown)
}

fn wrote(value: Value) -> Effect {
    Effect::Wrote(value)
}

fn read(value: Value) -> Effect {
    Effect::Read(Some(value))
}

const NOTHING: Effect = Effect::Read(None);

fn assert_accepted(history: &[Operation]) {
    if let Err(error) = check_indexes(history) {
        panic!("{error}");
    }
    if let Err(error) = find_order(history) {
        panic!("{error}");
    }
}

fn assert_rejected(history: &[Operation]) {
    let error = check_indexes(history).expect_err("the index check accepts the history");
    assert!(!matches!(error, Contradiction::MissingIndex(_)), "{error}");
    let error = find_order(history).expect_err("the search finds an order");
    assert!(matches!(error, NoOrder::Impossible { .. }), "{error}");
}

#[test]
fn valid_history_is_accepted() {
    assert_accepted(&[]);
    assert_accepted(&[
        at(1, 0, 1, NOTHING),
        at(2, 0, 9, wrote(ONE)),
        at(2, 3, 4, read(ONE)),
        at(3, 5, 6, Effect::Deleted),
        at(3, 7, 8, NOTHING),
        at(4, 7, 9, Effect::FoundNothing),
        at(5, 10, 11, wrote(TWO)),
    ]);
}

#[test]
fn stale_read_is_rejected() {
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        at(2, 2, 3, wrote(TWO)),
        at(1, 4, 5, read(ONE)),
    ]);
    // During the write one client sees the new value, and then another client sees the old one.
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        at(2, 2, 9, wrote(TWO)),
        at(2, 3, 4, read(TWO)),
        at(1, 5, 6, read(ONE)),
    ]);
}

#[test]
fn stale_read_with_wrong_index_is_rejected() {
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        at(2, 2, 3, wrote(TWO)),
        at(2, 4, 5, read(ONE)),
    ]);
}

#[test]
fn lost_write_is_rejected() {
    assert_rejected(&[at(1, 0, 1, wrote(ONE)), at(5, 2, 3, NOTHING)]);
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        at(2, 2, 3, wrote(TWO)),
        at(5, 4, 5, read(ONE)),
    ]);
    assert_rejected(&[at(1, 0, 1, wrote(ONE)), at(5, 2, 3, Effect::FoundNothing)]);
    // An acknowledged retry counts as much as a first attempt.
    assert_rejected(&[during(0, 1, wrote(ONE), Position::UpTo(4)), at(5, 2, 3, NOTHING)]);
}

#[test]
fn write_applied_twice_is_rejected() {
    let twice = |first: Operation| {
        vec![
            first,
            at(2, 2, 3, read(ONE)),
            at(3, 4, 5, wrote(TWO)),
            at(3, 6, 7, read(TWO)),
            at(9, 8, 9, read(ONE)),
        ]
    };
    assert_rejected(&twice(at(1, 0, 1, wrote(ONE))));
    assert_rejected(&twice(during(0, 9, wrote(ONE), Position::UpTo(10))));
    assert_rejected(&twice(lost(0, Effect::MayHaveWritten(ONE))));
}

#[test]
fn deletion_applied_twice_or_never_is_rejected() {
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        lost(2, Effect::MayHaveDeleted),
        at(2, 4, 5, NOTHING),
        at(3, 6, 7, wrote(TWO)),
        at(4, 8, 9, NOTHING),
    ]);
    assert_rejected(&[
        at(1, 0, 1, wrote(ONE)),
        at(2, 2, 3, Effect::Deleted),
        at(3, 4, 5, read(ONE)),
    ]);
    assert_rejected(&[at(1, 0, 1, Effect::Deleted)]);
}

#[test]
fn read_of_failed_or_future_write_is_rejected() {
    // A refused write is not in the history.
    assert_rejected(&[at(1, 0, 1, read(ONE))]);
    assert_rejected(&[at(1, 0, 1, read(ONE)), lost(2, Effect::MayHaveWritten(ONE))]);
    assert_rejected(&[at(1, 0, 1, read(ONE)), at(2, 2, 3, wrote(ONE))]);
}

#[test]
fn write_without_response_may_apply_later_or_never() {
    let lost = lost(2, Effect::MayHaveWritten(TWO));
    for later in [
        vec![at(9, 8, 9, read(TWO))],
        vec![at(9, 8, 9, read(ONE))],
        vec![at(7, 6, 7, read(ONE)), at(9, 8, 9, read(TWO))],
        vec![at(9, 8, 9, Effect::Deleted)],
    ] {
        let mut history = vec![at(1, 0, 1, wrote(ONE)), lost.clone()];
        history.extend(later);
        assert_accepted(&history);
    }
    // Only the write without a response can explain the deletion.
    assert_accepted(&[lost, at(9, 8, 9, Effect::Deleted)]);
}

#[test]
fn retried_write_applies_once_at_or_before_its_index() {
    let repeated = during(0, 7, wrote(ONE), Position::UpTo(6));
    assert_accepted(&[
        repeated.clone(),
        at(3, 2, 3, read(ONE)),
        at(4, 4, 5, wrote(TWO)),
        at(7, 8, 9, read(TWO)),
    ]);
    assert_accepted(&[repeated.clone(), at(4, 4, 5, wrote(TWO)), at(7, 8, 9, read(TWO))]);
    assert_accepted(&[repeated, at(4, 4, 5, wrote(TWO)), at(7, 8, 9, read(ONE))]);
}

#[test]
fn delayed_attempt_of_an_acknowledged_write_applies_only_after_a_deletion() {
    let mut history = vec![
        lost(0, Effect::MayHaveWritten(ONE)),
        during(0, 2, wrote(ONE), Position::UpTo(1)),
        at(2, 3, 4, read(ONE)),
        at(3, 5, 6, wrote(TWO)),
        at(9, 8, 9, read(ONE)),
    ];
    assert!(find_order(&history).is_err());
    history.push(lost(0, Effect::MayHaveDeleted));
    assert!(find_order(&history).is_ok());
}

#[test]
fn retried_write_may_apply_again_after_a_deletion() {
    assert_accepted(&[
        lost(0, Effect::MayHaveWritten(ONE)),
        during(0, 9, wrote(ONE), Position::UpTo(6)),
        at(2, 1, 2, read(ONE)),
        during(3, 4, wrote(TWO), Position::UpTo(4)),
        during(5, 6, Effect::Deleted, Position::UpTo(5)),
        at(8, 10, 11, read(ONE)),
    ]);
}

#[test]
fn index_check_rejects_duplicate_reused_and_missing_indexes() {
    let same_index = [at(1, 0, 9, wrote(ONE)), at(1, 0, 9, wrote(TWO))];
    let error = check_indexes(&same_index).unwrap_err();
    assert!(matches!(error, Contradiction::DuplicateIndex(..)), "{error}");
    // The state is correct, but the index is older than one that was already returned.
    let back = [at(5, 0, 1, NOTHING), at(4, 2, 3, NOTHING)];
    let error = check_indexes(&back).unwrap_err();
    assert!(matches!(error, Contradiction::IndexWentBack(..)), "{error}");
    let reused = [at(5, 0, 1, NOTHING), at(5, 2, 3, wrote(ONE))];
    let error = check_indexes(&reused).unwrap_err();
    assert!(matches!(error, Contradiction::IndexWentBack(..)), "{error}");
    let nowhere = [during(0, 1, NOTHING, Position::Unknown)];
    let error = check_indexes(&nowhere).unwrap_err();
    assert!(matches!(error, Contradiction::MissingIndex(_)), "{error}");
}

#[test]
fn local_read_may_be_stale_but_must_match_its_index() {
    let read_local = |value| Effect::ReadLocal(Some(value));
    let history = [
        at(1, 0, 1, wrote(ONE)),
        at(4, 2, 3, wrote(TWO)),
        at(3, 4, 5, read_local(ONE)),
    ];
    assert_accepted(&history);
    let error = check_indexes(&[
        at(1, 0, 1, wrote(ONE)),
        at(4, 2, 3, wrote(TWO)),
        at(4, 4, 5, read_local(ONE)),
    ]);
    assert!(
        matches!(error, Err(Contradiction::WrongState { .. })),
        "{error:?}"
    );
    // A later linearizable read must not be older than the local read.
    let error = check_indexes(&[at(3, 0, 1, Effect::ReadLocal(None)), at(2, 2, 3, NOTHING)]);
    assert!(
        matches!(error, Err(Contradiction::IndexWentBack(..))),
        "{error:?}"
    );
}

#[test]
fn registers_are_independent_but_share_the_index_order() {
    let mut other = at(2, 2, 3, NOTHING);
    other.key = "other".to_owned();
    assert_accepted(&[at(1, 0, 1, wrote(ONE)), other.clone()]);
    other.position = Position::At(0);
    let error = check_indexes(&[at(1, 0, 1, wrote(ONE)), other]).unwrap_err();
    assert!(matches!(error, Contradiction::IndexWentBack(..)), "{error}");
}

#[test]
fn search_refuses_oversized_history() {
    let reads: Vec<_> = (0..=MAX_OPERATIONS as u64)
        .map(|number| at(number, number, number, NOTHING))
        .collect();
    let error = find_order(&reads).unwrap_err();
    assert!(matches!(error, NoOrder::TooLong { .. }), "{error}");
}

/// Generates the history of a real register. Operations overlap, and each takes effect at its own moment; some have no
/// response, some are acknowledged retries. Moments double as indexes.
fn real_history(random: &mut SmallRng, length: u64, clients: u64) -> Vec<Operation> {
    let mut history = Vec::new();
    let mut state = None;
    for moment in 1..=length {
        let moment = moment * 10;
        let spread = random.random_range(1..=10 * clients);
        let (called, returned) = (
            moment.saturating_sub(spread),
            moment + random.random_range(1..=10 * clients),
        );
        let (is_lost, happens) = (random.random_bool(0.1), random.random_bool(0.5));
        let new = Value(moment);
        let (effect, next) = match random.random_range(0..10) {
            0..5 => (Effect::Read(state), state),
            5..8 if is_lost => (Effect::MayHaveWritten(new), Some(new)),
            5..8 => (Effect::Wrote(new), Some(new)),
            _ if is_lost => (Effect::MayHaveDeleted, None),
            _ if state.is_some() => (Effect::Deleted, None),
            _ => (Effect::FoundNothing, None),
        };
        let position = match effect {
            Effect::MayHaveWritten(_) | Effect::MayHaveDeleted => Position::Unknown,
            Effect::Wrote(_) | Effect::Deleted if random.random_bool(0.2) => Position::UpTo(moment + 1),
            _ => Position::At(moment),
        };
        let operation = Operation {
            called: Duration::from_millis(called),
            returned: Duration::from_millis(returned),
            ..during(0, 0, effect, position)
        };
        history.push(operation);
        if effect.has_response() || happens {
            state = next;
        }
    }
    history
}

#[test]
fn random_valid_histories_are_accepted() {
    for seed in 0..60 {
        let mut random = SmallRng::seed_from_u64(seed);
        let clients = 1 + seed % 8;
        let history = real_history(&mut random, MAX_OPERATIONS as u64, clients);
        if let Err(error) = check_indexes(&history) {
            panic!("seed {seed}: {error}");
        }
        if let Err(error) = find_order(&history) {
            panic!("seed {seed}: {error}");
        }
    }
}

/// Returns true if any order of the operations explains them; tries every order.
fn has_any_order(left: &[Operation], state: Option<Value>) -> bool {
    if left.iter().all(|operation| !operation.effect.has_response()) {
        return true;
    }
    (0..left.len()).any(|number| {
        let operation = &left[number];
        if left.iter().any(|other| other.is_before(operation)) {
            return false;
        }
        let next = match (operation.effect, state) {
            (Effect::Wrote(value) | Effect::MayHaveWritten(value), _) => Some(value),
            (Effect::Deleted, Some(_)) | (Effect::MayHaveDeleted, _) | (Effect::FoundNothing, None) => None,
            (Effect::Read(seen), _) if seen == state => state,
            _ => return false,
        };
        let mut rest = left.to_vec();
        rest.remove(number);
        has_any_order(&rest, next)
    })
}

#[test]
fn search_agrees_with_brute_force() {
    let (mut possible, mut impossible) = (0, 0);
    for seed in 0..3_000 {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut history = real_history(&mut random, 7, 3);
        // Replace some read values at random.
        let values: Vec<_> = (1..=7)
            .map(|moment| Some(Value(moment * 10)))
            .chain([None])
            .collect();
        for operation in &mut history {
            if matches!(operation.effect, Effect::Read(_)) && random.random_bool(0.4) {
                operation.effect = Effect::Read(*values.choose(&mut random).unwrap());
            }
        }
        let expected = has_any_order(&history, None);
        *(if expected { &mut possible } else { &mut impossible }) += 1;
        let found = find_order(&history);
        assert_eq!(found.is_ok(), expected, "seed {seed}: {found:?}\n{history:#?}");
        // A history that passes the index check has an order.
        if check_indexes(&history).is_ok() {
            assert!(
                expected,
                "seed {seed}: only the index check accepts the history\n{history:#?}"
            );
        }
    }
    assert!(possible > 300 && impossible > 300, "{possible} and {impossible}");
}
