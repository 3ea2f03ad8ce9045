//! The messages that a receiver gets while scenes follow each other, with a simulated clock.

use super::forecast::{mass_change, missed_mirror};
use super::{Scene, healthy};
use crate::copies::Condition;
use crate::health::ProblemKind;
use crate::health::messages::{Finding, Message, Notifier};
use crate::repair::{PendingWork, TaskClass};
use crate::row::Ledger;
use crate::test_nodes::{NOW, TestNode, seconds_ago, store};
use crate::units::{ByteSize, Millis, Timestamp};

const MINUTE: Millis = Millis::from_seconds(60);
const DELAY: Millis = MINUTE.times(10);
const HOUR: u32 = 60;
const DAY: u32 = 24 * HOUR;

struct Inbox {
    notifier: Notifier,
    now: Timestamp,
    is_reachable: bool,
    messages: Vec<Message>,
}

impl Inbox {
    fn new() -> Self {
        Self {
            notifier: Notifier::new(Ledger::default(), DELAY),
            now: NOW,
            is_reachable: true,
            messages: Vec::new(),
        }
    }

    fn pass(&mut self, minutes: u32, scene: &Scene) {
        let diagnosis = scene.diagnosis();
        let findings: Vec<Finding> = diagnosis.problems.iter().map(Finding::from).collect();
        for _ in 0..minutes {
            self.now = self.now.plus(MINUTE);
            self.notifier.observe(&findings, self.now);
            let message = self.notifier.next_message(&diagnosis.answers);
            if let Some(message) = message.filter(|_| self.is_reachable) {
                self.notifier.delivered(&message);
                self.messages.push(message);
            }
        }
    }

    /// The leader is down for a while. The next one has only the ledger, no counts, and no heartbeats.
    fn restart(&mut self, minutes: u32) {
        self.now = self.now.plus(MINUTE.times(minutes));
        self.notifier = Notifier::new(self.notifier.ledger().clone(), DELAY);
        let silent = ["a", "b", "c", "d"].map(|id| store(id).silent_for(5));
        self.pass(2, &healthy().only_nodes(silent).with(|scene| scene.counts = None));
    }

    /// Returns and forgets the messages, each as the phases and kinds of its news.
    fn take(&mut self) -> Vec<String> {
        let describe = |message: Message| {
            let news = message.news.iter();
            let parts = news.map(|news| format!("{} {}", news.phase.as_str(), news.kind));
            parts.collect::<Vec<_>>().join(", ")
        };
        self.messages.drain(..).map(describe).collect()
    }
}

fn dead(id: &str) -> Scene {
    healthy().node(store(id).silent_for(100))
}

fn under_replicated(scene: Scene) -> Scene {
    let work = PendingWork {
        chunks: 5,
        bytes: ByteSize::ZERO,
        oldest: Some(seconds_ago(5_000)),
    };
    let scene = scene.chunks(Condition::Degraded, 5, 2);
    let scene = scene.counts(|counts| counts.waiting = [(TaskClass::LastCopy, work)].into());
    let problems = scene.diagnosis().problems;
    assert!(
        problems
            .iter()
            .any(|one| one.kind == ProblemKind::UnderReplicated)
    );
    scene
}

fn laptop(id: &str) -> TestNode {
    store(id).capability("away-for", "57600")
}

#[test]
fn month_with_nightly_sleep_restarts_and_an_upgrade_sends_nothing() {
    let day = healthy().only_nodes([store("a"), store("b"), laptop("c")]);
    // What is stored at night lacks its third copy until repair has caught up.
    let night = under_replicated(day.clone().node(laptop("c").silent_for(100)));
    let morning = under_replicated(day.clone());
    let mut inbox = Inbox::new();
    for number in 1..=31 {
        inbox.pass(4 * HOUR, &night);
        if number % 3 == 0 {
            inbox.restart(5);
        }
        inbox.pass(6 * HOUR, &night);
        inbox.pass(2 * HOUR, &morning);
        inbox.pass(6 * HOUR, &day);
        inbox.pass(4, &day.clone().node(store("a").silent_for(100)));
        inbox.pass(HOUR, &day);
        if number == 15 {
            for id in ["a", "b"] {
                inbox.restart(1);
                inbox.pass(8, &day.clone().node(store(id).silent_for(100)));
            }
        }
        inbox.pass(5 * HOUR, &day);
    }
    assert_eq!(inbox.take(), [""; 0]);
}

#[test]
fn rolling_restart_of_many_nodes_sends_nothing() {
    let mut inbox = Inbox::new();
    for id in ["a", "b", "c", "d"] {
        inbox.pass(8, &dead(id));
    }
    inbox.pass(HOUR, &healthy());
    assert_eq!(inbox.take(), [""; 0]);
}

#[test]
fn each_fault_sends_one_message_and_its_end_another() {
    let failing_backup = healthy().with(|scene| scene.backups.are_failing = true);
    let missed = healthy().with(|scene| scene.watched.missed_mirrors = vec![missed_mirror()]);
    for (fault, kind) in [
        (under_replicated(dead("a")), "nodes_dead"),
        (healthy().fill_levels([100, 100, 100, 10]), "nodes_full"),
        (failing_backup, "backups_failing"),
        (missed, "mirrors_missed"),
    ] {
        let mut inbox = Inbox::new();
        inbox.pass(5 * HOUR, &fault);
        inbox.restart(HOUR);
        inbox.pass(5 * HOUR, &fault);
        assert_eq!(inbox.take(), [format!("began {kind}")]);
        inbox.pass(5 * DAY, &healthy());
        assert_eq!(inbox.take(), [format!("ended {kind}")]);
    }
}

#[test]
fn message_has_the_words_of_status() {
    let mut inbox = Inbox::new();
    inbox.pass(HOUR, &dead("a"));
    let Message { title, text, .. } = &inbox.messages[0];
    assert_eq!(title, "ZephyrFS: Storage nodes are inactive");
    let expected = "\nStorage nodes are inactive: a\n\
                    Start the node, or remove it with `coordinator node decommission ID`. A node whose access was revoked \
                    cannot return without a new invitation.\n\nCan read: yes";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn second_dead_node_is_news_and_ends_by_itself() {
    let mut inbox = Inbox::new();
    let fifth = |scene: Scene| scene.node(store("e")).node(store("f")).node(store("g"));
    inbox.pass(HOUR, &fifth(dead("a")));
    inbox.pass(HOUR, &fifth(dead("a")).node(store("b").silent_for(5_000)));
    inbox.pass(HOUR, &fifth(dead("a")));
    assert_eq!(inbox.messages[2].news[0].summary, "Storage nodes are inactive: b");
    assert_eq!(
        inbox.take(),
        ["began nodes_dead", "began nodes_dead", "ended nodes_dead"]
    );
}

#[test]
fn flapping_node_sends_few_messages() {
    for (down, up, expected) in [(4, 4, 1), (30, 30, 3), (8 * HOUR, 16 * HOUR, 3)] {
        let mut inbox = Inbox::new();
        for _ in 0..5 * DAY / (down + up) {
            inbox.pass(down, &dead("a"));
            inbox.pass(up, &healthy());
        }
        assert_eq!(inbox.take().len(), expected, "down for {down} minutes");
        inbox.pass(3 * DAY, &healthy());
        assert_eq!(inbox.take(), ["ended nodes_dead"]);
    }
}

#[test]
fn lasting_warning_is_repeated_weekly_and_lost_data_daily() {
    for (scene, reminders) in [(dead("a"), 4), (healthy().chunks(Condition::Lost, 1, 1), 29)] {
        let mut inbox = Inbox::new();
        inbox.pass(30 * DAY, &scene);
        assert_eq!(inbox.take().len(), 1 + reminders);
    }
}

#[test]
fn consequence_that_lasts_a_day_is_sent_too() {
    let mut inbox = Inbox::new();
    inbox.pass(2 * DAY, &under_replicated(dead("a")));
    assert_eq!(inbox.take(), ["began nodes_dead", "began under_replicated"]);
}

#[test]
fn problem_that_gets_worse_is_not_called_resolved() {
    let mut inbox = Inbox::new();
    inbox.pass(HOUR, &healthy().chunks(Condition::Unavailable, 1, 1));
    inbox.pass(HOUR, &healthy().chunks(Condition::Lost, 1, 1));
    assert_eq!(inbox.take(), ["began files_unavailable", "began files_lost"]);
}

#[test]
fn unreachable_receiver_gets_everything_later_from_another_leader() {
    let mut inbox = Inbox::new();
    inbox.is_reachable = false;
    inbox.pass(HOUR, &dead("a"));
    inbox.pass(HOUR, &healthy());
    inbox.restart(1);
    inbox.is_reachable = true;
    inbox.pass(HOUR, &healthy());
    assert_eq!(inbox.take(), ["began nodes_dead, ended nodes_dead"]);
}

#[test]
fn mass_change_has_no_end_and_is_sent_again_when_it_recurs() {
    let changed = healthy().with(|scene| scene.watched.mass_changes = vec![mass_change("a\u{2028}b/")]);
    let mut inbox = Inbox::new();
    for _ in 0..2 {
        inbox.pass(HOUR, &changed);
        inbox.pass(HOUR, &healthy());
    }
    assert!(inbox.messages[0].text.contains("files in a b/"));
    assert_eq!(inbox.take(), ["began mass_change"; 2]);
}

#[test]
fn further_mass_change_of_a_folder_is_sent_without_a_pause_between_them() {
    let mut inbox = Inbox::new();
    for before in [1_500, 5_000] {
        let mut change = mass_change("ana/");
        change.before = Timestamp::from_millis(before);
        let changed = healthy().with(|scene| scene.watched.mass_changes = vec![change]);
        inbox.pass(HOUR, &changed);
    }
    assert_eq!(inbox.take(), ["began mass_change"; 2]);
}
