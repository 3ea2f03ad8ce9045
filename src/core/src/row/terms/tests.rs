use super::Traffic;
use crate::command::NodeStateChange::{self, Activate, CancelLeave, Leave, Maintain, Pause, Resume};
use crate::command::{
    AssignVerifications, Command, LocationChange, RecordVerifications, ReviewDisks, Verification,
    VerificationPlan,
};
use crate::encoding::Version;
use crate::rejection::Rejection;
use crate::row::{AfterDrain, Cause, CopyState, DesiredState, NodeStats, TaskReason};
use crate::testing::{
    DRAIN, NewFile, TASK_TIME, World, beats, locations, mark_inactive, register, set_state,
};
use crate::units::Millis;

const HOUR: Millis = Millis::from_seconds(3_600);
const PAUSE: NodeStateChange = Pause {
    span: HOUR.times(2),
    limit: HOUR.times(3),
};

fn declare(world: &mut World, node: &str, capabilities: &[(&str, &str)]) {
    let Command::RegisterNode(mut command) = register(node) else {
        unreachable!()
    };
    let all = [("chunks-http", "1"), ("verifies", "1")]
        .iter()
        .chain(capabilities);
    command.capabilities = all.map(|&(key, value)| (key.into(), value.into())).collect();
    world.apply(Command::RegisterNode(command)).unwrap();
}

fn needs_operator(world: &mut World, change: NodeStateChange) -> bool {
    matches!(
        world.apply(set_state("n1", change)),
        Err(Rejection::NeedsOperator { .. })
    )
}

#[test]
fn invalid_values_declare_nothing() {
    let mut world = World::with_nodes([]);
    for value in ["", "0", "-1", "3d", "99999999999999999999999"] {
        let keys = ["away-for", "upload-rate", "download-rate", "traffic"];
        declare(&mut world, "n1", &keys.map(|key| (key, value)));
        assert_eq!(world.node("n1").terms, super::Terms::default(), "{value}");
    }
}

#[test]
fn declared_sleep_ends_at_the_limit_of_the_operator() {
    let mut world = World::with_nodes([]);
    declare(&mut world, "n1", &[("away-for", &u64::MAX.to_string())]);
    assert_eq!(world.node("n1").asleep_until(HOUR), None);
    world.apply(mark_inactive(["n1"])).unwrap();
    assert_eq!(world.node("n1").asleep_until(HOUR), Some(world.now().plus(HOUR)));
}

#[test]
fn terms_take_effect_once_all_replicas_know_them() {
    let mut world = World::with_nodes([]);
    world.set_version(Version(15));
    declare(&mut world, "n1", &[("traffic", "exhausted")]);
    assert!(world.node("n1").serves_reads());
    world.set_version(Version::DIRECTORY);
    let review = ReviewDisks {
        declared: vec!["n1".into()],
        ..ReviewDisks::default()
    };
    world.apply(Command::ReviewDisks(review)).unwrap();
    let node = world.node("n1");
    assert!(!node.serves_reads() && !node.keeps_copies() && !node.proves_copy(world.now().plus(HOUR)));
}

#[test]
fn restart_does_not_renew_the_wait_for_a_node_without_traffic() {
    let mut world = World::with_nodes([]);
    let since = world.now();
    for _ in 0..2 {
        declare(&mut world, "n1", &[("traffic", "exhausted")]);
        world.advance(HOUR);
    }
    assert_eq!(world.node("n1").terms.traffic, Traffic::Exhausted { since });
}

#[test]
fn pause_does_not_cancel_leaving() {
    let mut world = World::with_nodes(["n1"]);
    world.apply(set_state("n1", Leave)).unwrap();
    assert!(needs_operator(&mut world, PAUSE));
    assert!(world.node("n1").drain().is_some());
}

#[test]
fn node_ends_its_own_requests_but_no_orders() {
    let decommission = NodeStateChange::Drain {
        then: AfterDrain::Remove,
    };
    for order in [DRAIN, decommission, Maintain { span: HOUR }] {
        let mut world = World::with_nodes(["n1"]);
        for (request, end) in [(PAUSE, Resume), (Leave, Resume), (Leave, CancelLeave)] {
            world.apply(set_state("n1", request)).unwrap();
            world.apply(register("n1")).unwrap();
            world.apply(set_state("n1", end)).unwrap();
            assert_eq!(world.node("n1").desired, DesiredState::InService);
        }
        // The operator takes over what the node has begun.
        world.apply(set_state("n1", Leave)).unwrap();
        world.apply(set_state("n1", order)).unwrap();
        let ordered = world.node("n1");
        assert_eq!(needs_operator(&mut world, Leave), order != decommission);
        for change in [PAUSE, Resume, CancelLeave] {
            assert!(needs_operator(&mut world, change), "{change:?} after {order:?}");
        }
        assert_eq!(world.node("n1"), ordered);
        world.apply(set_state("n1", Activate)).unwrap();
        world.apply(set_state("n1", PAUSE)).unwrap();
    }
}

#[test]
fn repeated_pauses_of_a_silent_node_end_at_the_limit() {
    for between in [
        set_state("n1", PAUSE),
        set_state("n1", Resume),
        mark_inactive(["n1"]),
    ] {
        let mut world = World::with_nodes(["n1"]);
        world.apply(set_state("n1", PAUSE)).unwrap();
        world.apply(mark_inactive(["n1"])).unwrap();
        let until = world.now().plus(HOUR.times(3));
        world.advance(HOUR.times(2));
        world.apply(between).unwrap();
        world.apply(set_state("n1", PAUSE)).unwrap();
        assert_eq!(world.node("n1").desired, DesiredState::Maintenance { until });
        world.advance(HOUR);
        world.apply(mark_inactive(["n1"])).unwrap();
        assert!(needs_operator(&mut world, PAUSE));
    }
}

#[test]
fn third_long_absence_suggests_sleep() {
    let mut world = World::with_nodes(["n1"]);
    for (absence, seems_to_sleep) in [(8, false), (8, false), (0, false), (8, true)] {
        world.apply(mark_inactive(["n1"])).unwrap();
        world.advance(HOUR.times(absence));
        world
            .apply(beats([("n1", Millis::new(0), NodeStats::default())]))
            .unwrap();
        world.advance(HOUR.times(16));
        assert_eq!(world.node("n1").seems_to_sleep(world.now()), seems_to_sleep);
    }
    assert!(
        !world
            .node("n1")
            .seems_to_sleep(world.now().plus(HOUR.times(7 * 24)))
    );
    declare(&mut world, "n1", &[("away-for", "60")]);
    assert!(!world.node("n1").seems_to_sleep(world.now()));
}

#[test]
fn failed_reads_count_unless_the_limits_of_the_node_explain_them() {
    let (slow, fast) = (("upload-rate", "1"), ("upload-rate", "1000000000"));
    let (reserve, exhausted) = (("traffic", "reserve"), ("traffic", "exhausted"));
    for (capability, reason, cause, is_blamed) in [
        (reserve, TaskReason::Audit, Cause::Refused, false),
        (reserve, TaskReason::Audit, Cause::Connection, true),
        (exhausted, TaskReason::Audit, Cause::Refused, false),
        (exhausted, TaskReason::Audit, Cause::Content, false),
        (slow, TaskReason::Surplus, Cause::Timeout, false),
        (slow, TaskReason::Surplus, Cause::Refused, true),
        (slow, TaskReason::Audit, Cause::Timeout, true),
        (fast, TaskReason::Surplus, Cause::Timeout, true),
    ] {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world
            .apply(locations("a", LocationChange::Add, ["n1", "n2"]))
            .unwrap();
        declare(&mut world, "n1", &[capability]);
        declare(&mut world, "n2", &[("follows-cluster", "1")]);
        world.advance(HOUR);
        let plan = VerificationPlan {
            chunk: "a".into(),
            verifier: "n2".into(),
            leaving: None,
            reason,
        };
        let assign = AssignVerifications {
            plans: vec![plan],
            time: TASK_TIME,
        };
        world.apply(Command::AssignVerifications(assign)).unwrap();
        let task = world.task("n2", "a").unwrap();
        let listed = |applies: bool| Vec::from_iter(applies.then(|| "n1".into()));
        let result = Verification {
            chunk: "a".into(),
            task: task.id,
            deadline: task.deadline.as_unix_seconds(),
            good: vec!["n2".into()],
            bad: listed(cause == Cause::Content),
            unreachable: listed(cause != Cause::Content),
            causes: vec![("n1".into(), cause)],
            addresses: Vec::new(),
            refuted: Vec::new(),
            shards: Vec::new(),
        };
        let record = RecordVerifications {
            node: "n2".into(),
            results: vec![result],
            wanted: 2,
            time: TASK_TIME,
        };
        world.apply(Command::RecordVerifications(record)).unwrap();
        let has_complaint = world.node("n1").reach.complaints.iter().any(Option::is_some);
        assert_eq!(has_complaint, is_blamed, "{capability:?}, {reason:?}, {cause:?}");
        assert_eq!(
            world.chunk("a").unwrap().state_on(&"n1".into()),
            Some(CopyState::Stored)
        );
    }
}
