use crate::command::{
    ApplyPolicies, ChangePolicy, Command, ComposeFile, DeleteFile, DiscardFiles, LocationChange, Source,
};
use crate::id::{FileId, Stage};
use crate::row::Policies;
use crate::testing::{NewFile, World, locations};
use crate::units::{ByteSize, Millis};
use crate::{ReadSet, Rejection};

const KEEP: Millis = Millis::from_seconds(1_000);
const SHARED: &str = Policies::SHARED_BUDGET;

/// Files whose chunks have 100 bytes each.
struct Files(World);

impl Files {
    fn new() -> Self {
        Self(World::with_nodes(["n1"]))
    }

    fn with_shared_budget(bytes: u64) -> Self {
        let mut files = Self::new();
        files.set(SHARED, None, Some(bytes));
        files
    }

    fn set(&mut self, prefix: &str, quota: Option<u64>, budget: Option<u64>) {
        let change = ChangePolicy {
            prefix: prefix.to_owned(),
            quota: Some(quota.map(ByteSize::new)),
            history_budget: Some(budget.map(ByteSize::new)),
            ..ChangePolicy::default()
        };
        self.0.apply(Command::ChangePolicy(change)).unwrap();
        let pass = ApplyPolicies {
            files: self.0.model().files().keys().cloned().collect(),
            finished: Some((prefix.to_owned(), self.0.last_id())),
        };
        self.0.apply(Command::ApplyPolicies(pass)).unwrap();
    }

    fn put(&mut self, id: &str, chunks: &[&str]) -> Result<(), Rejection> {
        self.0.advance(Millis::new(1));
        let file = NewFile::new(id, chunks).on(["n1"]).with(|file| {
            file.size = ByteSize::new(100 * chunks.len() as u64);
            file.overwrites = false;
            file.keep_for = KEEP;
        });
        self.0.apply(file)?;
        for chunk in chunks {
            self.0
                .apply(locations(chunk, LocationChange::Add, ["n1"]))
                .unwrap();
        }
        Ok(())
    }

    fn delete(&mut self, id: &str) {
        self.0.advance(Millis::new(1));
        let deletion = DeleteFile {
            file: id.into(),
            keep_for: KEEP,
        };
        self.0.apply(Command::DeleteFile(deletion)).unwrap();
    }

    fn compose(&mut self, source: FileId, target: &str, removes_sources: bool) -> Result<(), Rejection> {
        self.0.advance(Millis::new(1));
        let composition = ComposeFile {
            removes_sources,
            copies: 1,
            ..ComposeFile::new(vec![Source::new(source)], target.into(), KEEP)
        };
        self.0.apply(Command::ComposeFile(composition)).map(drop)
    }

    fn versions(&self) -> Vec<FileId> {
        let all = self.0.model().files().keys();
        all.filter(|id| id.stage() == Stage::Deleted).cloned().collect()
    }

    fn history(&self, prefix: &str) -> u64 {
        let reads = ReadSet {
            policies: true,
            ..ReadSet::default()
        };
        self.0.model().view(&reads).policies.0[prefix].history_bytes
    }
}

fn is_refused(result: &Result<(), Rejection>) -> bool {
    matches!(result, Err(Rejection::HistoryFull { .. }))
}

#[test]
fn files_and_history_take_twice_the_quota_and_other_folders_keep_their_room() {
    let mut files = Files::with_shared_budget(100);
    files.set("a/", Some(150), None);
    for chunk in ["1", "2", "3"] {
        files.put("a/f", &[chunk]).unwrap();
    }
    let refusal = files.put("a/f", &["4"]).unwrap_err().to_string();
    assert!(refusal.contains(r#"budget of "a/" is used up"#), "{refusal}");
    assert_eq!((files.history("a/"), files.history(SHARED)), (200, 0));
    assert_eq!(files.versions().len(), 2);
    files.put("b/f", &["5"]).unwrap();

    files.set("a/", Some(150), Some(250));
    files.put("a/f", &["4"]).unwrap();
}

#[test]
fn shared_chunks_moves_and_copies_take_no_budget() {
    let mut files = Files::with_shared_budget(1_000);
    files.put("f", &["1", "2"]).unwrap();
    files.put("f", &["1", "3"]).unwrap();
    files.compose("f".into(), "g", true).unwrap();
    files.compose("g".into(), "h", false).unwrap();
    files.delete("g");
    assert_eq!(files.history(SHARED), 100);
    files.delete("h");
    assert_eq!(files.history(SHARED), 300);
}

#[test]
fn move_is_free_although_another_folder_has_equal_content() {
    let mut files = Files::with_shared_budget(1_000);
    files.set("home/", Some(100), None);
    files.put("other/f", &["1"]).unwrap();
    files.put("home/a", &["1"]).unwrap();
    files.compose("home/a".into(), "home/b", true).unwrap();
    files.compose("home/b".into(), "home/c", true).unwrap();
    assert_eq!(files.history("home/"), 0);
}

#[test]
fn deletions_cannot_fill_the_network_beyond_the_shared_budget() {
    let mut files = Files::with_shared_budget(100);
    files.put("f", &["1"]).unwrap();
    files.put("f", &["2"]).unwrap();
    assert!(is_refused(&files.put("f", &["3"])));
    files.put("g", &["4"]).unwrap();
    files.delete("g");
    assert!(is_refused(&files.put("g", &["5"])));

    let purge = DiscardFiles {
        files: files.versions(),
        lifetimes: None,
    };
    files.0.apply(Command::DiscardFiles(purge)).unwrap();
    assert_eq!(files.history(SHARED), 0);
    files.put("g", &["5"]).unwrap();
}

#[test]
fn older_versions_are_counted_and_block_neither_deleting_nor_restoring() {
    let mut files = Files::new();
    files.set("a/", Some(200), None);
    for chunk in ["1", "2", "3", "4"] {
        files.put("a/f", &["0", chunk]).unwrap();
        files.delete("a/f");
    }
    files.put("a/f", &["0", "5"]).unwrap();
    assert_eq!(files.history("a/"), 0);
    files.set(SHARED, None, Some(100));
    assert_eq!(files.history("a/"), 400);
    assert!(is_refused(&files.put("a/f", &["0", "6"])));

    files.compose("a/f".into(), "a/g", true).unwrap();
    files.delete("a/g");
    assert_eq!(files.history("a/"), 600);
    let oldest = files.versions().remove(0);
    files.compose(oldest.clone(), "a/f", false).unwrap();
    assert_eq!(files.history("a/"), 500);
    let beyond_quota = files.compose(oldest, "a/h", false);
    assert!(matches!(beyond_quota, Err(Rejection::QuotaExceeded { .. })));
}

#[test]
fn history_moves_to_the_budget_of_a_new_quota_and_back() {
    let mut files = Files::with_shared_budget(1_000);
    files.put("a/f", &["1"]).unwrap();
    files.delete("a/f");
    files.set("a/", Some(500), None);
    assert_eq!((files.history("a/"), files.history(SHARED)), (100, 0));
    files.set("a/", None, None);
    assert_eq!(files.history(SHARED), 100);
}

#[test]
fn copy_in_a_folder_without_versions_does_not_make_history_free() {
    for (copy, expected) in [("a/tmp/f", 100), ("tmp/f", 100), ("a/g", 0)] {
        let mut files = Files::with_shared_budget(1_000);
        files.set("a/", Some(500), None);
        for prefix in ["a/tmp/", "tmp/"] {
            let change = ChangePolicy {
                prefix: prefix.to_owned(),
                keep_deleted: Some(Some(Millis::new(0))),
                ..ChangePolicy::default()
            };
            files.0.apply(Command::ChangePolicy(change)).unwrap();
        }
        files.put("a/f", &["1"]).unwrap();
        files.compose("a/f".into(), copy, false).unwrap();
        files.delete("a/f");
        assert_eq!(files.history("a/"), expected, "{copy}");
    }
}
