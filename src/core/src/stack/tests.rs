//! Versions and locks, as S3 sees them after commands.

use super::{Entry, Stack};
use crate::command::LocationChange::Add;
use crate::command::{
    ApplyPolicies, ChangeLock, ChangePolicy, Command, ComposeFile, DeleteFile, DiscardFiles, Lifetimes,
    MarkDeleted, NewVersion, Position, Source, UpdateCluster, WithdrawVersion,
};
use crate::id::{FileId, Stage};
use crate::retention::rank_at;
use crate::revocations::{Grants, Revocations};
use crate::row::Authority::{self, Bypass, Client, Operator};
use crate::row::LockMode::{self, Compliance, Governance};
use crate::row::{DataSettings, Fate, Metadata, Row, VersionChange, VersionId, Versioning};
use crate::testing::{NewFile, World, locations};
use crate::units::{Millis, Timestamp};
use crate::{Rejection, Response};

const KEEP: Millis = Millis::from_seconds(20);
const YEAR: Millis = Millis::from_seconds(365 * 86_400);

/// The file `f` in a folder with settings for versions.
struct Bucket(World);

fn state(versioning: Versioning) -> VersionChange {
    VersionChange {
        versioning: Some(Some(versioning)),
        ..VersionChange::default()
    }
}

fn default_lock(mode: LockMode, seconds: u64) -> VersionChange {
    VersionChange {
        lock_mode: Some(Some(mode)),
        lock_for: Some(Some(Millis::from_seconds(seconds))),
        ..VersionChange::default()
    }
}

fn label(entry: &Entry) -> String {
    let content = entry
        .row
        .chunks
        .first()
        .map_or("marker", |chunk| chunk.id.as_str());
    let is_null = entry.row.version_id() == VersionId::Null;
    format!("{content}{}", if is_null { " null" } else { "" })
}

fn is_locked<T>(result: &Result<T, Rejection>) -> bool {
    matches!(result, Err(Rejection::Locked { .. }))
}

impl Bucket {
    fn with(versions: VersionChange) -> Self {
        let mut world = World::with_nodes(["n1"]);
        world.supervise();
        let settings = DataSettings {
            gc_grace: KEEP,
            ..DataSettings::default()
        };
        let update = UpdateCluster::ChangeSettings(settings);
        world.apply(Command::UpdateCluster(update)).unwrap();
        let mut bucket = Self(world);
        bucket.set(versions);
        bucket.wait(30);
        bucket
    }

    fn change_policy(&mut self, change: ChangePolicy) {
        self.0.apply(Command::ChangePolicy(change)).unwrap();
    }

    fn set(&mut self, versions: VersionChange) {
        self.change_policy(ChangePolicy {
            versions,
            ..ChangePolicy::default()
        });
    }

    /// Lets time pass, while the leader supervises and ends what has expired.
    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.0.advance(Millis::from_seconds(1));
            self.0.supervise();
            self.discard(Some(Lifetimes {
                deleted: KEEP,
                upload: KEEP,
            }));
        }
    }

    /// Purges all versions, or with lifetimes only those that have expired.
    fn discard(&mut self, lifetimes: Option<Lifetimes>) {
        let files = self.0.model().files().keys().cloned().collect();
        let command = DiscardFiles { files, lifetimes };
        self.0.apply(Command::DiscardFiles(command)).unwrap();
    }

    fn put(&mut self, content: &str) {
        self.0.advance(Millis::new(1));
        let file = NewFile::new("f", [content]).on(["n1"]);
        self.0.apply(file.with(|file| file.keep_for = KEEP)).unwrap();
        self.0.apply(locations(content, Add, ["n1"])).unwrap();
    }

    fn rewrite(&mut self, change: impl FnOnce(&mut ComposeFile)) -> Result<Response, Rejection> {
        self.0.advance(Millis::new(1));
        let mut command = ComposeFile::new(vec![Source::new("f".into())], "f".into(), KEEP);
        change(&mut command);
        self.0.apply(Command::ComposeFile(command))
    }

    fn describe(&mut self, name: &str) {
        let metadata = Metadata {
            values: [(name.to_owned(), "value".to_owned())].into(),
            ..Metadata::default()
        };
        self.rewrite(|command| {
            command.metadata = Some(Some(Box::new(metadata)));
            command.merges_metadata = true;
        })
        .unwrap();
    }

    fn delete(&mut self) {
        self.0.advance(Millis::new(1));
        let deletion = DeleteFile {
            file: "f".into(),
            keep_for: KEEP,
        };
        let command = MarkDeleted {
            deletion,
            hash: None,
            was_missing: false,
        };
        self.0.apply(Command::MarkDeleted(command)).unwrap();
    }

    fn current(&self) -> Option<Entry> {
        Some(Entry::new("f".into(), self.0.file("f")?))
    }

    fn fill(&self, mut stack: Stack) -> Stack {
        for (id, row) in self.0.model().files() {
            if id.stage() == Stage::Deleted && id.parts().0 == "f" {
                stack.add(id.clone(), row.clone());
            }
        }
        stack
    }

    fn stack(&self) -> Stack {
        self.fill(Stack::new(self.current(), None, 100))
    }

    fn listed(&self) -> Vec<String> {
        self.stack().entries().iter().map(label).collect()
    }

    fn entry(&self, name: &str) -> Entry {
        let mut entries = self.stack().entries().into_iter();
        entries.find(|entry| label(entry) == name).unwrap()
    }

    fn withdrawal(&self, name: &str, authority: Authority) -> Command {
        let stack = self.stack();
        let version = self.entry(name);
        Command::WithdrawVersion(WithdrawVersion {
            version: version.seen(),
            position: Position::of(&version, &stack.entries()),
            hidden: Vec::from_iter(stack.hidden().iter().filter(|_| name.ends_with("null")).cloned()),
            keep_for: KEEP,
            authority,
        })
    }

    fn withdraw(&mut self, name: &str, authority: Authority) -> Result<Response, Rejection> {
        self.0.advance(Millis::new(1));
        self.0.apply(self.withdrawal(name, authority))
    }

    fn lock(&mut self, mode: LockMode, span: Millis, authority: Authority) -> Result<Response, Rejection> {
        self.0.apply(Command::ChangeLock(ChangeLock {
            version: self.entry("a").seen(),
            retention: Some(Some((mode, self.0.now().plus(span)))),
            is_held: None,
            authority,
        }))
    }

    fn hold(&mut self, is_held: bool, authority: Authority) -> Result<Response, Rejection> {
        self.0.apply(Command::ChangeLock(ChangeLock {
            version: self.entry("a").seen(),
            retention: None,
            is_held: Some(is_held),
            authority,
        }))
    }

    fn has(&self, content: &str) -> bool {
        let mut rows = self.0.model().files().values();
        rows.any(|row| row.index_of(&content.into()).is_some())
    }

    /// Returns the content of the file at a moment.
    fn at(&self, moment: Timestamp) -> Option<String> {
        let rows = self.0.model().files().iter();
        let ranked = rows.filter_map(|(id, row)| Some((rank_at(moment, id, row)?, row)));
        let (_, row) = ranked.min_by_key(|(rank, _)| *rank)?;
        (row.current_since() <= moment).then(|| row.chunks[0].id.to_string())
    }
}

#[test]
fn withdrawing_the_top_brings_the_next_version_back_and_leaves_the_past_as_it_was() {
    let mut bucket = Bucket::with(state(Versioning::On));
    let mut past = Vec::new();
    let mut observe = |bucket: &Bucket, listed: &[&str]| {
        assert_eq!(bucket.listed(), listed);
        let content = listed.first().filter(|name| **name != "marker");
        assert_eq!(bucket.current().as_ref().map(label).as_deref(), content.copied());
        past.push((bucket.0.now(), content.map(ToString::to_string)));
    };
    bucket.put("a");
    observe(&bucket, &["a"]);
    let first = bucket.entry("a").row.version_id();
    bucket.put("b");
    observe(&bucket, &["b", "a"]);
    bucket.delete();
    observe(&bucket, &["marker", "b", "a"]);
    assert!(bucket.entry("marker").is_latest);
    bucket.withdraw("marker", Client).unwrap();
    observe(&bucket, &["b", "a"]);
    bucket.withdraw("b", Client).unwrap();
    observe(&bucket, &["a"]);
    assert_eq!(bucket.entry("a").row.version_id(), first);
    bucket.withdraw("a", Client).unwrap();
    observe(&bucket, &[]);
    for (moment, content) in past {
        assert_eq!(bucket.at(moment), content);
    }
}

#[test]
fn retention_of_a_listed_version_begins_when_it_is_withdrawn() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("a");
    bucket.put("b");
    bucket.wait(100);
    bucket.withdraw("a", Client).unwrap();
    bucket.wait(19);
    assert!(bucket.has("a"));
    bucket.wait(2);
    assert!(!bucket.has("a") && bucket.has("b"));
}

#[test]
fn version_that_expires_from_the_list_stays_for_the_retention_too() {
    let mut bucket = Bucket::with(VersionChange {
        keep_versions: Some(Some(Millis::from_seconds(50))),
        ..state(Versioning::On)
    });
    bucket.put("a");
    bucket.delete();
    bucket.wait(49);
    assert_eq!(bucket.listed(), ["marker", "a"]);
    bucket.wait(2);
    assert!(bucket.listed().is_empty() && bucket.has("a"));
    bucket.wait(20);
    assert!(bucket.0.model().files().is_empty());
}

#[test]
fn each_of_two_deletions_that_saw_the_file_leaves_a_marker() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("a");
    bucket.delete();
    bucket.delete();
    assert_eq!(bucket.listed(), ["marker", "marker", "a"]);
}

#[test]
fn withdrawal_is_refused_if_its_neighbour_has_changed() {
    for (first, second) in [("c", "b"), ("b", "c")] {
        let mut bucket = Bucket::with(state(Versioning::On));
        for content in ["a", "b", "c"] {
            bucket.put(content);
        }
        let outdated = bucket.withdrawal(second, Client);
        bucket.withdraw(first, Client).unwrap();
        let changed = Rejection::VersionsChanged { file: "f".into() };
        assert_eq!(bucket.0.apply(outdated), Err(changed));
        bucket.withdraw(second, Client).unwrap();
        assert_eq!(bucket.current().as_ref().map(label).as_deref(), Some("a"));
    }
}

#[test]
fn suspended_writes_and_markers_share_the_one_version_null() {
    let mut bucket = Bucket::with(state(Versioning::Off));
    bucket.put("a");
    bucket.set(state(Versioning::On));
    bucket.put("b");
    assert_eq!(bucket.listed(), ["b", "a null"]);
    bucket.set(state(Versioning::Suspended));
    bucket.put("c");
    assert_eq!(bucket.listed(), ["c null", "b"]);
    bucket.delete();
    assert_eq!(bucket.listed(), ["marker null", "b"]);
    bucket.withdraw("marker null", Client).unwrap();
    assert_eq!(bucket.listed(), ["b"]);
    bucket.wait(25);
    assert!(!bucket.has("a") && !bucket.has("c"));
}

#[test]
fn equal_content_is_a_new_version_only_on_request_and_tags_never_are() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("a");
    let first = bucket.entry("a").row.version_id();
    bucket.rewrite(|_| {}).unwrap();
    bucket.describe(Metadata::TAGS);
    assert_eq!(bucket.listed(), ["a"]);
    assert_eq!(bucket.entry("a").row.version_id(), first);
    bucket
        .rewrite(|command| command.new_version = Some(Box::default()))
        .unwrap();
    let ids = Vec::from_iter(
        bucket
            .stack()
            .entries()
            .iter()
            .map(|entry| entry.row.version_id()),
    );
    assert!(ids[0] > first && ids[1..] == [first], "{ids:?}");
}

#[test]
fn pages_of_any_size_give_the_whole_list() {
    let mut bucket = Bucket::with(state(Versioning::On));
    for content in ["a", "b", "c", "d", "e"] {
        bucket.put(content);
        match content {
            "b" => bucket.set(state(Versioning::Suspended)),
            "c" => bucket.set(state(Versioning::On)),
            _ => bucket.delete(),
        }
    }
    let all = ["marker", "e", "marker", "d", "c null", "b", "marker", "a"];
    for size in 1..=4 {
        let mut listed: Vec<Entry> = Vec::new();
        while listed.len() < all.len() {
            let before = listed.last().map(|entry| entry.row.stamp());
            let page = bucket.fill(Stack::new(None, before, size)).entries();
            assert_eq!(page.len(), size.min(all.len() - listed.len()));
            listed.extend(page);
        }
        assert_eq!(Vec::from_iter(listed.iter().map(label)), all);
        assert!(listed[0].is_latest && listed[1..].iter().all(|entry| !entry.is_latest));
    }
}

#[test]
fn changes_between_the_two_reads_give_the_earlier_list_or_are_noticed() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("a");
    bucket.put("b");
    let begun = Stack::new(bucket.current(), None, 100);
    bucket.put("c");
    bucket.delete();
    let entries = bucket.fill(begun).entries();
    assert_eq!(Vec::from_iter(entries.iter().map(label)), ["b", "a"]);

    let begun = Stack::new(bucket.current(), None, 100);
    bucket.withdraw("marker", Client).unwrap();
    assert!(bucket.fill(begun).may_be_incomplete());
    assert!(!bucket.stack().may_be_incomplete());
}

#[test]
fn compliance_lock_outlasts_a_purge_a_shorter_retention_and_its_policy() {
    let mut bucket = Bucket::with(default_lock(Compliance, 100));
    bucket.put("a");
    assert!(is_locked(&bucket.withdraw("a null", Bypass)));
    bucket.change_policy(ChangePolicy {
        keep_deleted: Some(Some(Millis::new(0))),
        versions: default_lock(Governance, 0),
        ..ChangePolicy::default()
    });
    bucket.delete();
    bucket.discard(None);
    bucket.wait(99);
    assert!(bucket.has("a"));
    bucket.wait(3);
    assert!(!bucket.has("a"));
}

#[test]
fn jump_of_the_clock_frees_nothing_even_before_the_leader_has_recorded_it() {
    for is_recorded in [false, true] {
        let mut bucket = Bucket::with(state(Versioning::Lockable));
        bucket.put("a");
        bucket
            .lock(Compliance, Millis::from_seconds(100), Client)
            .unwrap();
        bucket.put("b");
        bucket.0.advance(YEAR);
        bucket.wait(is_recorded.into());
        bucket.discard(None);
        // This date is later than the old one.
        bucket.lock(Compliance, Millis::from_seconds(1), Client).unwrap();
        bucket.wait(90);
        assert!(is_locked(&bucket.withdraw("a", Bypass)));
        bucket.wait(15);
        bucket.withdraw("a", Client).unwrap();
    }
}

#[test]
fn each_caller_changes_a_lock_only_as_far_as_its_mode_allows() {
    let [shorter, usual, longer] = [50, 100, 150].map(Millis::from_seconds);
    for (old, new, span, authority, is_permitted) in [
        (Governance, Governance, longer, Client, true),
        (Governance, Governance, shorter, Client, false),
        (Governance, Governance, shorter, Operator, false),
        (Governance, Governance, shorter, Bypass, true),
        (Governance, Compliance, usual, Client, false),
        (Governance, Compliance, usual, Bypass, true),
        (Compliance, Compliance, longer, Client, true),
        (Compliance, Compliance, shorter, Bypass, false),
        (Compliance, Governance, longer, Bypass, false),
        (Compliance, Compliance, YEAR.times(2), Client, false),
        (Compliance, Compliance, YEAR.times(2), Operator, true),
    ] {
        let mut bucket = Bucket::with(state(Versioning::Lockable));
        bucket.put("a");
        bucket.lock(old, usual, Client).unwrap();
        let result = bucket.lock(new, span, authority);
        assert_eq!(
            result.is_ok(),
            is_permitted,
            "{old:?} {new:?} {span:?} {authority:?}"
        );
        assert!(is_permitted || is_locked(&result));
    }
}

#[test]
fn only_an_operator_who_asks_for_it_withdraws_a_version_under_governance() {
    let mut bucket = Bucket::with(state(Versioning::Lockable));
    bucket.put("a");
    bucket.lock(Governance, YEAR, Client).unwrap();
    assert!(is_locked(&bucket.withdraw("a", Client)) && is_locked(&bucket.withdraw("a", Operator)));
    bucket.withdraw("a", Bypass).unwrap();
    assert!(bucket.listed().is_empty() && bucket.has("a"));
}

#[test]
fn hold_keeps_a_version_listed_until_an_operator_lifts_it() {
    let mut bucket = Bucket::with(VersionChange {
        keep_versions: Some(Some(Millis::new(1))),
        ..state(Versioning::Lockable)
    });
    bucket.put("a");
    bucket.hold(true, Client).unwrap();
    bucket.put("b");
    bucket.wait(60);
    bucket.discard(None);
    assert!(is_locked(&bucket.withdraw("a", Bypass)) && is_locked(&bucket.hold(false, Client)));
    bucket.hold(false, Operator).unwrap();
    bucket.wait(1);
    assert_eq!(bucket.listed(), ["b"]);
}

#[test]
fn locks_need_a_folder_that_permits_them_and_a_date_in_the_future() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("a");
    let file = || FileId::from("f");
    let not_lockable = Err(Rejection::NotLockable { file: file() });
    let held = NewVersion {
        is_held: true,
        ..NewVersion::default()
    };
    assert_eq!(bucket.lock(Governance, KEEP, Operator), not_lockable);
    assert_eq!(
        bucket.rewrite(|command| command.new_version = Some(Box::new(held))),
        not_lockable
    );
    bucket.set(state(Versioning::Lockable));
    let in_past = Err(Rejection::LockInPast { file: file() });
    assert_eq!(bucket.lock(Governance, Millis::new(0), Client), in_past);
}

#[test]
fn locked_version_keeps_its_metadata_and_its_name_but_not_its_tags() {
    let mut bucket = Bucket::with(state(Versioning::Lockable));
    bucket.put("a");
    bucket.lock(Compliance, YEAR, Client).unwrap();
    bucket.describe(Metadata::TAGS);
    assert_eq!(bucket.listed(), ["a"]);
    bucket.describe(Metadata::DIGESTS);
    bucket
        .rewrite(|command| (command.target, command.removes_sources) = ("g".into(), true))
        .unwrap();
    bucket.discard(None);
    let locked = bucket.entry("a").row;
    assert!(locked.lock().is_set() && locked.digests().is_empty());
    assert_eq!(locked.provenance.fate, Fate::Updated);
    assert!(!bucket.0.file("g").unwrap().lock().is_set());
}

#[test]
fn registration_cannot_give_the_chunks_of_a_locked_file_other_content() {
    let mut bucket = Bucket::with(default_lock(Governance, 100));
    bucket.put("a");
    let other = NewFile::new("f", ["a"]).on(["n1"]);
    let result = bucket
        .0
        .apply(other.with(|file| file.chunks[0].hash = "other".into()));
    assert!(is_locked(&result), "{result:?}");
}

#[test]
fn restore_keeps_the_hold_and_the_longer_lock_that_a_version_got_after_the_backup() {
    let grants = |rows: Vec<Row>| {
        let mut grants = Grants::default();
        grants.lineage.cluster_id = "cluster".to_owned();
        rows.into_iter().for_each(|row| grants.add(row));
        grants
    };
    let mut bucket = Bucket::with(state(Versioning::Lockable));
    bucket.put("a");
    bucket.lock(Compliance, KEEP, Client).unwrap();
    let backup = bucket.0.model().rows();
    bucket.put("b");
    bucket.lock(Compliance, YEAR, Client).unwrap();
    bucket.hold(true, Client).unwrap();

    let mut revocations = Revocations::default();
    revocations.learn(&grants(backup.clone()), &grants(bucket.0.model().rows()));
    let restored = backup
        .into_iter()
        .filter_map(|row| match revocations.apply(row)? {
            Row::File(_, file) => Some(file.lock()),
            _ => None,
        });
    assert_eq!(Vec::from_iter(restored), [bucket.entry("a").row.lock()]);
}

#[test]
fn withdrawn_version_gets_a_new_number_of_copies_together_with_its_chunks() {
    let mut bucket = Bucket::with(state(Versioning::On));
    bucket.put("old");
    bucket.put("new");
    bucket.change_policy(ChangePolicy {
        copies: Some(Some(2)),
        ..ChangePolicy::default()
    });
    bucket.0.apply(bucket.withdrawal("old", Client)).unwrap();
    assert_eq!(bucket.0.chunk("old").unwrap().needs, []);

    let files = bucket.0.model().files().keys().cloned().collect();
    let applying = ApplyPolicies {
        files,
        finished: None,
    };
    bucket.0.apply(Command::ApplyPolicies(applying)).unwrap();
    assert_eq!(bucket.0.chunk("old").unwrap().needs, [(2, 1)]);
}
