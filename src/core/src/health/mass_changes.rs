//! Finds the moments at which a large part of a folder was deleted or replaced, from the versions that it left.
//!
//! A search has two steps. [`VersionSurvey`] reads the versions, and finds bursts of changes. Only if there is one, its [`Suspects`]
//! read the current files, to learn how much of the folder was spared, moved or restored.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::id::FileId;
use crate::row::{Fate, FileKind, FileRow, Policies};
use crate::units::{Millis, Timestamp};

/// Fewer files are restored one by one.
const MIN_FILES: u64 = 20;

/// A large part is at least one in this many files.
const LARGE_PART: u64 = 3;

/// Longest pause within a burst. A slow line needs this for one large file.
const MAX_PAUSE: Millis = Millis::from_seconds(30 * 60);

/// Longest burst. A steady trickle of deletions is none.
const MAX_LENGTH: Millis = Millis::from_seconds(12 * 3_600);

/// Limits the memory of a survey, for versions and again for current files. Beyond it, the counts are estimates.
const MAX_VERSIONS: usize = 500_000;

/// Only the latest bursts of a survey are examined.
const MAX_BURSTS: usize = 100;

/// The end of a current file.
const NEVER: Timestamp = Timestamp::from_millis(u64::MAX);

/// A large part of a folder was deleted or replaced in a short time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MassChange {
    /// The folder, with its final slash.
    pub folder: String,
    /// The last moment before the change.
    pub before: Timestamp,
    /// Time of its last deletion or replacement.
    pub until: Timestamp,
    /// Number of deleted and replaced files that were not restored since.
    pub changed: u64,
    /// Number of files that the folder had before.
    pub files: u64,
}

impl MassChange {
    /// Time for which `status` shows a mass change.
    pub const SHOWN_FOR: Millis = Millis::from_seconds(24 * 3_600);

    /// Versions that have ended longer ago belong to no change that is still shown.
    pub const HORIZON: Millis = Self::SHOWN_FOR.plus(MAX_LENGTH);

    fn overlaps(&self, other: &Self) -> bool {
        self.before < other.until && other.before < self.until
    }
}

/// Returns the subfolder of `folder` that contains an id, if any. A leading slash does not end a name.
pub fn subfolder_of<'a>(folder: &str, id: &'a str) -> Option<&'a str> {
    let rest = id.strip_prefix(folder)?;
    let (at, _) = rest.match_indices('/').find(|(at, _)| *at > 0)?;
    Some(&id[..=folder.len() + at])
}

/// How a version has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// Its content left the folder's current files, and no policy asked for that.
    Loss,
    /// It was a loss, until a restore brought it back.
    Undone,
    /// It has not ended, or nothing was lost.
    Harmless,
}

/// The time for which a version was current. Texts are kept as their [`digest`].
#[derive(Clone, Copy)]
struct Span {
    since: Timestamp,
    until: Timestamp,
    end: End,
    /// It began with a restore.
    is_restored: bool,
    name: u64,
    /// The name without its last extension.
    stem: u64,
    content: u64,
}

impl Span {
    fn of_current(name: &str, row: &FileRow) -> Self {
        Self {
            since: row.current_since(),
            until: NEVER,
            end: End::Harmless,
            is_restored: row.provenance.is_restored,
            name: digest(name),
            stem: digest(name.rsplit_once('.').map_or(name, |(stem, _)| stem)),
            content: digest(row.hash.as_str()),
        }
    }
}

fn digest(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    hasher.finish()
}

/// Collects the versions in a folder, and in each of its direct subfolders.
pub struct VersionSurvey {
    folder: String,
    /// Those directly in the folder are under its own name.
    spans: BTreeMap<String, Vec<Span>>,
    count: usize,
}

impl VersionSurvey {
    /// Begins the survey of a folder, whose id ends with a slash.
    pub fn new(folder: &str) -> Self {
        Self {
            folder: folder.to_owned(),
            spans: BTreeMap::new(),
            count: 0,
        }
    }

    /// Returns the folder.
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// Adds a version in the folder.
    pub fn add(&mut self, id: &FileId, version: &FileRow, policies: &Policies) {
        let name = id.parts().0;
        let Some(until) = id.deleted_at().filter(|_| is_file(name, version)) else {
            return;
        };
        let lifetime = policies.expire_after(&id.public());
        let has_expired = lifetime.is_some_and(|lifetime| version.written_at().plus(lifetime) <= until);
        let end = match version.provenance.fate {
            Fate::Removed if !has_expired => End::Loss,
            Fate::Restored => End::Undone,
            Fate::Removed | Fate::Moved | Fate::Updated | Fate::Purged => End::Harmless,
        };
        let span = Span {
            until,
            end,
            ..Span::of_current(name, version)
        };
        if self.has_room() {
            self.add_span(name, span);
        }
    }

    const fn has_room(&self) -> bool {
        self.count < MAX_VERSIONS
    }

    fn add_span(&mut self, name: &str, span: Span) {
        self.count += 1;
        let folder = subfolder_of(&self.folder, name).unwrap_or(&self.folder);
        self.spans.entry(folder.to_owned()).or_default().push(span);
    }

    /// Returns the bursts that may be mass changes; `None` if there are none.
    pub fn suspects(mut self) -> Option<Suspects> {
        let mut bursts = self.bursts(End::Loss);
        if bursts.is_empty() {
            return None;
        }
        for burst in &mut bursts {
            burst.files = 0;
        }
        self.count = 0;
        Some(Suspects {
            unlisted: bursts.iter().map(|burst| (burst.folder.clone(), 0)).collect(),
            survey: self,
            bursts,
        })
    }

    /// Returns the latest bursts of versions with this end, in the folder and in each subfolder.
    fn bursts(&self, end: End) -> Vec<MassChange> {
        let all = self.spans.values().flatten().collect();
        let mut bursts = bursts_in(&self.folder, all, end);
        for (folder, spans) in &self.spans {
            if *folder != self.folder {
                bursts.extend(bursts_in(folder, spans.iter().collect(), end));
            }
        }
        bursts.sort_by_key(|burst| burst.before);
        bursts.drain(..bursts.len().saturating_sub(MAX_BURSTS));
        bursts
    }

    /// A restore replaces and deletes files too, but it is the remedy. The moment before it has the damaged content.
    fn excuse_restores(&mut self) {
        let undone = self.bursts(End::Undone);
        let returned = self.spans.values().flatten().filter(|span| span.is_restored);
        let restores: BTreeSet<_> = returned.map(|span| (span.name, span.since)).collect();
        for (folder, spans) in &mut self.spans {
            for span in spans.iter_mut().filter(|span| span.end == End::Loss) {
                let last_restore = restores.range(..=(span.name, span.until)).next_back();
                let is_replaced = last_restore.is_some_and(|restore| *restore > (span.name, span.since));
                let came_with = |change: &MassChange| {
                    folder.starts_with(&change.folder)
                        && change.before < span.since
                        && span.since <= change.until
                };
                if is_replaced || (!span.is_restored && undone.iter().any(came_with)) {
                    span.end = End::Harmless;
                }
            }
        }
    }

    /// Many programs move a file by writing it again and deleting the original. A copy that is much older is no such move.
    fn excuse_moves(&mut self) {
        let mut newest_copies = BTreeMap::<u64, Timestamp>::new();
        for file in self.spans.values().flatten().filter(|span| span.until == NEVER) {
            let newest = newest_copies.entry(file.content).or_insert(file.since);
            *newest = file.since.max(*newest);
        }
        for span in self.spans.values_mut().flatten() {
            let copied_at = newest_copies.get(&span.content);
            let is_moved =
                copied_at.is_some_and(|at| span.since < *at && span.until.since(*at) <= MAX_LENGTH);
            if is_moved && span.end == End::Loss {
                span.end = End::Harmless;
            }
        }
    }
}

fn is_file(name: &str, row: &FileRow) -> bool {
    !name.ends_with('/') && *row.kind() != FileKind::Folder
}

/// Versions that have ended in a short time.
struct Burst {
    last: Timestamp,
    losses: u64,
    /// Start of the newest of them.
    newest: Timestamp,
    names: BTreeSet<u64>,
}

impl Burst {
    /// Returns the time at which the change began, given that of its first loss.
    ///
    /// Malware that renames files makes a mirror add the new ones before it deletes any. They begin after the longest pause since the
    /// last lost file was written, and no later than the first name that extends a lost one.
    fn beginning(&self, first_loss: Timestamp, spans: &[&Span]) -> Timestamp {
        let earliest = self.newest.max(first_loss.minus(MAX_LENGTH));
        let added = spans
            .iter()
            .filter(|span| earliest < span.since && span.since < first_loss && first_loss <= span.until);
        let renamed = added.clone().filter(|span| self.names.contains(&span.stem));
        let latest = renamed.map(|span| span.since).min().unwrap_or(first_loss);
        let mut times: Vec<Timestamp> = added.clone().map(|span| span.since).collect();
        times.retain(|time| *time < latest);
        times.extend([earliest, latest]);
        times.sort_unstable();
        let pauses = times.iter().zip(times.iter().skip(1));
        let longest = pauses.max_by_key(|(from, to)| to.since(**from).min(MAX_PAUSE));
        let beginning = longest.map_or(latest, |(_, to)| *to);
        // A few new files are ordinary work.
        let replacements = added.filter(|span| span.since >= beginning).count() as u64;
        if replacements * 2 >= self.losses {
            beginning
        } else {
            latest
        }
    }
}

/// Groups the versions with this end into bursts. Each joins the earliest burst that it has existed before.
///
/// So a file counts once in a burst, and temporary files neither prolong nor split one.
fn bursts_in(folder: &str, mut spans: Vec<&Span>, end: End) -> Vec<MassChange> {
    spans.sort_by_key(|span| span.until);
    let mut open = BTreeMap::<Timestamp, Burst>::new();
    let mut closed = Vec::new();
    for span in spans
        .iter()
        .filter(|span| span.end == end && span.since < span.until)
    {
        let start = loop {
            let mut later = open.range((Bound::Excluded(span.since), Bound::Unbounded));
            let Some((&start, burst)) = later.next() else {
                break span.until;
            };
            if span.until.since(burst.last) <= MAX_PAUSE && span.until.since(start) <= MAX_LENGTH {
                break start;
            }
            closed.extend(open.remove_entry(&start));
        };
        let burst = open.entry(start).or_insert(Burst {
            last: start,
            losses: 0,
            newest: span.since,
            names: BTreeSet::new(),
        });
        burst.last = span.until;
        burst.losses += 1;
        burst.newest = burst.newest.max(span.since);
        burst.names.insert(span.name);
    }
    closed.extend(open);
    closed.retain(|(_, burst)| burst.losses >= MIN_FILES);
    closed.sort_by_key(|(start, _)| *start);
    closed.drain(..closed.len().saturating_sub(MAX_BURSTS));
    let to_change = |(start, burst): (Timestamp, Burst)| {
        let start = burst.beginning(start, &spans);
        let before = start.minus(Millis::new(1));
        let existing = spans
            .iter()
            .filter(|span| span.since <= before && before < span.until);
        MassChange {
            folder: folder.to_owned(),
            before,
            until: burst.last,
            changed: burst.losses,
            files: existing.count() as u64,
        }
    };
    closed.into_iter().map(to_change).collect()
}

/// Bursts of changes in a folder, whose current files are still to be counted.
pub struct Suspects {
    survey: VersionSurvey,
    /// Estimates with too many changes and too few files, so they can only clear the folder.
    bursts: Vec<MassChange>,
    /// Number of current files for which the survey had no room, in each folder with a burst.
    unlisted: BTreeMap<String, u64>,
}

impl Suspects {
    /// Returns the folder.
    pub fn folder(&self) -> &str {
        self.survey.folder()
    }

    /// Counts a current file of the folder.
    pub fn add(&mut self, id: &FileId, file: &FileRow) {
        if is_file(id.as_str(), file) {
            self.add_file(id.as_str(), Span::of_current(id.as_str(), file));
        }
    }

    fn add_file(&mut self, name: &str, file: Span) {
        for burst in &mut self.bursts {
            if name.starts_with(&burst.folder) && file.since <= burst.before.minus(MAX_LENGTH) {
                burst.files += 1;
            }
        }
        if self.survey.has_room() {
            self.survey.add_span(name, file);
            return;
        }
        for (folder, count) in &mut self.unlisted {
            *count += u64::from(name.starts_with(folder.as_str()));
        }
    }

    /// Returns true if further files cannot change the result, because no burst is large enough.
    pub fn are_cleared(&self) -> bool {
        !self.bursts.iter().any(is_large)
    }

    /// Returns the mass changes, the earliest first. Each is named once, with the smallest folder that contains all of it.
    pub fn confirm(mut self) -> Vec<MassChange> {
        if self.are_cleared() {
            return Vec::new();
        }
        self.survey.excuse_restores();
        self.survey.excuse_moves();
        let mut bursts = self.survey.bursts(End::Loss);
        for burst in &mut bursts {
            burst.files += self.unlisted.get(&burst.folder).copied().unwrap_or(0);
        }
        bursts.retain(is_large);
        let folder = self.folder();
        let is_covered = |burst: &MassChange| {
            let mut others = bursts.iter().filter(|other| other.overlaps(burst));
            if burst.folder == folder {
                others.any(|other| other.folder != folder && other.changed >= burst.changed)
            } else {
                others.any(|other| other.folder == folder && other.changed > burst.changed)
            }
        };
        let distinct = bursts.iter().filter(|burst| !is_covered(burst));
        distinct.cloned().collect()
    }
}

fn is_large(burst: &MassChange) -> bool {
    burst.changed >= MIN_FILES && burst.changed * LARGE_PART >= burst.files
}

#[cfg(test)]
mod tests {
    use super::{End, FileRow, NEVER, Span, Timestamp, VersionSurvey};
    use crate::row::Provenance;

    /// Files as `(folder, number, written, ended)`, with times in minutes. Current files have no end.
    type Files = (&'static str, u64, u64, Option<u64>);

    fn minute(number: u64) -> Timestamp {
        Timestamp::from_millis(number * 60_000)
    }

    /// Returns numbered files, with the number for the star in their name, and after their content.
    fn batch(name: &str, content: &str, files: (u64, u64, Option<u64>)) -> Vec<(String, Span)> {
        let (count, written, ended) = files;
        let file = |number: u64| {
            let name = name.replace('*', &number.to_string());
            let row = FileRow {
                hash: format!("{content} {number}").into(),
                ..FileRow::record(minute(written), Provenance::default())
            };
            let span = Span {
                until: ended.map_or(NEVER, minute),
                end: ended.map_or(End::Harmless, |_| End::Loss),
                ..Span::of_current(&name, &row)
            };
            (name, span)
        };
        (0..count).map(file).collect()
    }

    fn with(mut files: Vec<(String, Span)>, change: fn(&mut Span)) -> Vec<(String, Span)> {
        for (_, span) in &mut files {
            change(span);
        }
        files
    }

    fn found(files: &[Files]) -> Vec<String> {
        let mut batches = Vec::new();
        for (index, (folder, count, written, ended)) in files.iter().copied().enumerate() {
            let name = format!("{folder}{index}-*");
            batches.push(batch(&name, &name, (count, written, ended)));
        }
        found_in(&batches)
    }

    fn found_in(batches: &[Vec<(String, Span)>]) -> Vec<String> {
        let mut survey = VersionSurvey::new("ana/");
        for (name, span) in batches.iter().flatten().filter(|(_, span)| span.until != NEVER) {
            survey.add_span(name, *span);
        }
        let Some(mut suspects) = survey.suspects() else {
            return Vec::new();
        };
        for (name, span) in batches.iter().flatten().filter(|(_, span)| span.until == NEVER) {
            suspects.add_file(name, *span);
        }
        let describe = |change: super::MassChange| {
            let start = (change.before.as_millis() + 1) / 60_000;
            format!(
                "{} {} of {} at {start}",
                change.folder, change.changed, change.files
            )
        };
        suspects.confirm().into_iter().map(describe).collect()
    }

    #[test]
    fn change_is_named_with_its_smallest_folder() {
        let photos = ("ana/photos/", 30, 0, Some(100));
        assert_eq!(found(&[photos]), ["ana/photos/ 30 of 30 at 100"]);
        let spared = ("ana/music/", 900, 0, None);
        assert_eq!(found(&[photos, spared]), ["ana/photos/ 30 of 30 at 100"]);
        let letters = ("ana/letters/", 25, 0, Some(110));
        assert_eq!(found(&[photos, letters]), ["ana/ 55 of 55 at 100"]);
    }

    #[test]
    fn attack_after_a_restore_has_the_moment_with_the_restored_content() {
        let files = [
            with(batch("ana/*", "good", (40, 0, Some(100))), |span| {
                span.end = End::Undone
            }),
            batch("ana/*", "bad", (40, 100, Some(110))),
            with(batch("ana/*", "good", (40, 110, Some(120))), |span| {
                span.is_restored = true
            }),
            batch("ana/*", "worse", (40, 120, None)),
        ];
        assert_eq!(found_in(&files), ["ana/ 40 of 40 at 120"]);
    }

    #[test]
    fn change_that_renames_begins_with_the_first_new_file() {
        for (name, added) in [("ana/*.jpg.locked", 50), ("ana/random-*", 99)] {
            let files = [
                batch("ana/*.jpg", "good", (45, 0, Some(100))),
                batch("ana/*.txt", "spared", (55, 1, None)),
                batch("ana/note", "pay", (1, added - 1, None)),
                batch(name, "bad", (45, added, None)),
            ];
            assert_eq!(found_in(&files), [format!("ana/ 45 of 100 at {}", added - 1)]);
        }
    }

    #[test]
    fn junk_that_a_restore_deletes_is_no_loss() {
        let files = [
            with(batch("ana/*.jpg", "good", (40, 0, Some(100))), |span| {
                span.end = End::Undone
            }),
            batch("ana/*.jpg.locked", "bad", (40, 99, Some(200))),
            with(batch("ana/*.jpg", "good", (40, 201, None)), |span| {
                span.is_restored = true
            }),
        ];
        assert!(found_in(&files).is_empty());
    }

    #[test]
    fn copying_and_deleting_is_a_move_unless_the_copy_is_old() {
        let moved = |deleted| {
            found_in(&[
                batch("ana/trip/*", "photo", (30, 0, Some(deleted))),
                batch("ana/2026/*", "photo", (30, 99, None)),
            ])
        };
        assert!(moved(100).is_empty());
        assert_eq!(moved(9_000), ["ana/trip/ 30 of 30 at 9000"]);
    }

    #[test]
    fn few_files_or_a_small_part_are_no_mass_change() {
        assert!(found(&[("ana/", 19, 0, Some(100))]).is_empty());
        assert!(found(&[("ana/", 20, 0, Some(100)), ("ana/", 41, 0, None)]).is_empty());
        let with_replacements = [
            ("ana/", 20, 0, Some(100)),
            ("ana/", 40, 0, None),
            ("ana/", 20, 100, None),
        ];
        assert_eq!(found(&with_replacements), ["ana/ 20 of 60 at 100"]);
    }

    #[test]
    fn file_that_is_rewritten_often_neither_counts_nor_moves_the_moment() {
        let mut files: Vec<Files> = (0..200).map(|at| ("ana/", 1, at * 5, Some(at * 5 + 5))).collect();
        assert!(found(&files).is_empty());
        files.extend((0..30).map(|at| ("ana/", 1, 0, Some(502 + at * 10))));
        // The earliest burst that is still open takes the old files.
        assert_eq!(found(&files), ["ana/ 31 of 31 at 475"]);
    }

    #[test]
    fn steady_trickle_of_deletions_is_no_mass_change() {
        let mut files: Vec<Files> = (0..200).map(|at| ("ana/", 1, 0, Some(10 + at * 10))).collect();
        files.push(("ana/", 500, 0, None));
        assert!(found(&files).is_empty());
    }
}
