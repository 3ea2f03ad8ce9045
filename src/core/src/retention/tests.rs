use super::{Lifetimes, Retention};
use crate::command::{
    ApplyPolicies, ChangePolicy, Command, DeleteFile, DiscardFiles, LocationChange, UpdateCluster,
};
use crate::encoding::Version;
use crate::id::{FileId, Stage};
use crate::row::{Coverage, DataSettings, Fate};
use crate::testing::{NewFile, World, locations};
use crate::units::{Millis, Timestamp};
use crate::{ReadSet, View};

const GRACE: Millis = minutes(10);

const fn minutes(count: u64) -> Millis {
    Millis::from_seconds(count * 60)
}

struct Files(World);

impl Files {
    fn new(version: Version) -> Self {
        let mut world = World::with_nodes(["n1"]);
        world.set_version(version);
        world.supervise();
        world
            .apply(Command::UpdateCluster(UpdateCluster::ChangeSettings(
                DataSettings {
                    gc_grace: GRACE,
                    ..DataSettings::default()
                },
            )))
            .unwrap();
        Self(world)
    }

    fn put(&mut self, id: &str) {
        self.0.apply(NewFile::new(id, [id]).on(["n1"])).unwrap();
        self.0.apply(locations(id, LocationChange::Add, ["n1"])).unwrap();
    }

    fn put_and_delete(&mut self, id: &str) {
        self.put(id);
        self.0
            .apply(Command::DeleteFile(DeleteFile {
                file: id.into(),
                keep_for: GRACE,
            }))
            .unwrap();
    }

    fn set(&mut self, keep: Option<u64>, expiry: Option<u64>) {
        let change = ChangePolicy {
            prefix: "d/".to_owned(),
            keep_deleted: Some(keep.map(minutes)),
            expire_after: Some(expiry.map(minutes)),
            ..ChangePolicy::default()
        };
        self.0.apply(Command::ChangePolicy(change)).unwrap();
        let finished = Some(("d/".to_owned(), self.0.last_id()));
        self.0
            .apply(Command::ApplyPolicies(ApplyPolicies {
                files: Vec::new(),
                finished,
            }))
            .unwrap();
        self.0.advance(Millis::new(1));
    }

    /// Does the leader's work for some minutes, and returns the stages of the files that are left.
    fn after(&mut self, minutes: u64) -> Vec<Stage> {
        for _ in 0..minutes * 6 {
            self.0.advance(Millis::from_seconds(10));
            let (files, lifetimes) = (
                self.0.model().files().keys().cloned().collect(),
                Some(Lifetimes {
                    deleted: GRACE,
                    upload: GRACE,
                }),
            );
            self.0
                .apply(Command::DiscardFiles(DiscardFiles { files, lifetimes }))
                .unwrap();
            self.0
                .apply(Command::ApplyPolicies(ApplyPolicies {
                    files: Vec::new(),
                    finished: None,
                }))
                .unwrap();
            self.0.supervise();
        }
        self.0.model().files().keys().map(FileId::stage).collect()
    }

    fn view(&self) -> View {
        self.0.model().view(&ReadSet {
            policies: true,
            cluster: true,
            ..ReadSet::default()
        })
    }

    fn start(&self, prefix: &str) -> Timestamp {
        let view = self.view();
        let starts = Retention::stored(&view).history_starts(prefix, self.0.now());
        starts.into_iter().max().unwrap().0
    }
}

#[test]
fn age_counts_from_the_last_write_and_without_jumps_of_the_clock() {
    let mut files = Files::new(Version::NEWEST);
    files.set(None, Some(30));
    files.put("d/f");
    files.after(20);
    files.put("d/f");
    files.0.advance(minutes(1_000_000));
    assert_eq!(files.after(29), [Stage::Current]);
    assert_eq!(files.after(2), [Stage::Deleted]);
    assert_eq!(files.after(10), []);
}

#[test]
fn age_and_history_of_older_files_begin_with_the_upgrade() {
    let mut files = Files::new(Version(14));
    files.put("d/f");
    files.after(100);
    files.0.set_version(Version::NEWEST);
    files.0.supervise();
    assert_eq!(files.start(""), files.0.now());
    files.set(None, Some(90));
    assert_eq!(files.after(89), [Stage::Current]);
    assert_eq!(files.after(2), [Stage::Deleted]);
}

#[test]
fn shorter_lifetime_spares_what_exists_for_an_hour() {
    let mut files = Files::new(Version::NEWEST);
    files.set(Some(1_000), None);
    files.put("d/f");
    files.put_and_delete("d/g");
    let start = files.start("d/");
    files.set(None, None);
    files.put_and_delete("other");
    assert_eq!(files.after(59), [Stage::Current, Stage::Deleted]);
    files.set(Some(1_000), None);
    assert_eq!((files.after(70).len(), files.start("d/")), (2, start));

    files.set(Some(5), Some(2));
    files.set(Some(4), Some(1));
    files.0.advance(minutes(100));
    assert_eq!(files.after(59), [Stage::Current, Stage::Deleted]);
    assert_eq!(files.after(2), [Stage::Deleted]);
    files.set(Some(0), None);
    assert_eq!(files.after(1), []);
}

#[test]
fn history_ends_only_where_versions_are_gone() {
    let mut files = Files::new(Version::NEWEST);
    let start = files.start("");
    files.set(Some(1), None);
    files.put_and_delete("d/f");
    let deleted = files.0.now();
    assert_eq!(files.start("d/"), start);
    files.after(2);
    for keep in [Some(5), None] {
        files.set(keep, None);
        assert_eq!(
            ["", "d/", "d/e/", "e/"].map(|prefix| files.start(prefix)),
            [deleted, deleted, deleted, start]
        );
    }
    files.after(10);
    assert_eq!((files.view().policies.0.len(), files.start("d/")), (0, deleted));
}

#[test]
fn renewed_file_keeps_its_reprieve() {
    let mut files = Files::new(Version::NEWEST);
    files.put("d/f");
    files.set(None, Some(6));
    files.put("d/f");
    assert_eq!(files.after(59), [Stage::Current]);
    assert_eq!(files.after(2), [Stage::Deleted]);
}

#[test]
fn retention_is_a_month_unless_the_configuration_has_chosen_another_time() {
    for (gc_grace, keep_deleted, expected) in [
        (60, None, 30 * 24 * 60),
        (120, None, 120),
        (0, None, 0),
        (60, Some(60), 60),
        (0, Some(500), 500),
    ] {
        let settings = DataSettings {
            gc_grace: minutes(gc_grace),
            keep_deleted: keep_deleted.map(minutes),
            ..DataSettings::default()
        };
        assert_eq!(settings.retention(), minutes(expected));
    }
}

#[test]
fn registered_version_ends_early_without_cutting_the_history_of_uploads() {
    let mut files = Files::new(Version::NEWEST);
    let settings = DataSettings {
        gc_grace: GRACE,
        keep_deleted: Some(minutes(30)),
        ..DataSettings::default()
    };
    let change = Command::UpdateCluster(UpdateCluster::ChangeSettings(settings));
    files.0.apply(change).unwrap();
    let start = files.start("");
    files.0.advance(Millis::new(1));
    files.put_and_delete("uploaded");
    let of_node = NewFile::new("registered", ["registered"]).with(|file| file.owner = Some("n1".into()));
    files.0.apply(of_node.on(["n1"])).unwrap();
    let confirmation = locations("registered", LocationChange::Add, ["n1"]);
    files.0.apply(confirmation).unwrap();
    let deletion = DeleteFile {
        file: "registered".into(),
        keep_for: GRACE,
    };
    files.0.apply(Command::DeleteFile(deletion)).unwrap();

    files.after(29);
    let rows = files.0.model().files().values();
    let fates: Vec<_> = rows.map(|row| row.provenance.fate).collect();
    assert_eq!(fates, [Fate::Purged, Fate::Removed]);
    assert_eq!(files.start(""), start);
    assert_eq!(files.after(2), []);
}

#[test]
fn policy_of_a_name_does_not_hide_that_its_neighbours_have_no_history() {
    let mut files = Files::new(Version::NEWEST);
    for (prefix, coverage, keep) in [("", Coverage::Start, 0), ("d/", Coverage::Name, 60)] {
        let change = ChangePolicy {
            prefix: prefix.to_owned(),
            keep_deleted: Some(Some(minutes(keep))),
            coverage,
            ..ChangePolicy::default()
        };
        files.0.apply(Command::ChangePolicy(change)).unwrap();
    }
    files.0.advance(minutes(1));
    assert!(files.start("d/") < files.0.now());
    assert_eq!(files.start("d"), files.0.now());
}
