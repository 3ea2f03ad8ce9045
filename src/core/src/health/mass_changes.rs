//! Finds the moments at which a large part of a folder was deleted or replaced, from the versions that it left.
//!
//! A search has two steps. [`VersionSurvey`] reads the versions, and finds bursts of changes. Only if there is one, its [`Suspects`]
//! read the current files, to learn how much of the folder was spared.

use std::collections::BTreeMap;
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

/// Limits the memory of a survey. Beyond it, the counts are lower bounds.
const MAX_VERSIONS: usize = 500_000;

/// Only the latest bursts of a survey are examined.
const MAX_BURSTS: usize = 100;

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

/// The time for which a version was current.
#[derive(Clone, Copy)]
struct Span {
    since: Timestamp,
    until: Timestamp,
    /// Its content left the folder's current files, and no policy asked for that.
    is_loss: bool,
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
        let span = Span {
            since: version.current_since(),
            until,
            is_loss: version.provenance.fate == Fate::Removed && !has_expired,
        };
        self.add_span(name, span);
    }

    fn add_span(&mut self, name: &str, span: Span) {
        if self.count < MAX_VERSIONS {
            self.count += 1;
            let folder = subfolder_of(&self.folder, name).unwrap_or(&self.folder);
            self.spans.entry(folder.to_owned()).or_default().push(span);
        }
    }

    /// Returns the bursts that may be mass changes; `None` if there are none.
    pub fn suspects(mut self) -> Option<Suspects> {
        let all = self.spans.values().flatten().copied().collect();
        self.spans.insert(self.folder.clone(), all);
        let mut bursts = Vec::new();
        for (folder, spans) in &mut self.spans {
            bursts.extend(bursts_in(folder, spans));
        }
        bursts.sort_by_key(|burst| burst.before);
        bursts.drain(..bursts.len().saturating_sub(MAX_BURSTS));
        for burst in &mut bursts {
            let spans = self.spans.get(&burst.folder).into_iter().flatten();
            let existing = spans.filter(|span| span.since <= burst.before && burst.before < span.until);
            burst.files = existing.count() as u64;
        }
        (!bursts.is_empty()).then_some(Suspects {
            folder: self.folder,
            bursts,
        })
    }
}

fn is_file(name: &str, row: &FileRow) -> bool {
    !name.ends_with('/') && *row.kind() != FileKind::Folder
}

/// Groups the losses into bursts. Each joins the earliest burst that it has existed before.
///
/// So a file counts once in a burst, and temporary files neither prolong nor split one.
fn bursts_in(folder: &str, spans: &mut [Span]) -> Vec<MassChange> {
    struct Burst {
        last: Timestamp,
        losses: u64,
    }

    spans.sort_by_key(|span| span.until);
    let mut open = BTreeMap::<Timestamp, Burst>::new();
    let mut closed = Vec::new();
    for span in spans
        .iter()
        .filter(|span| span.is_loss && span.since < span.until)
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
        });
        burst.last = span.until;
        burst.losses += 1;
    }
    closed.extend(open);
    closed.retain(|(_, burst)| burst.losses >= MIN_FILES);
    let to_change = |(start, burst): (Timestamp, Burst)| MassChange {
        folder: folder.to_owned(),
        before: start.minus(Millis::new(1)),
        until: burst.last,
        changed: burst.losses,
        files: 0,
    };
    closed.into_iter().map(to_change).collect()
}

/// Bursts of changes in a folder, whose current files are still to be counted.
pub struct Suspects {
    folder: String,
    bursts: Vec<MassChange>,
}

impl Suspects {
    /// Returns the folder.
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// Counts a current file of the folder.
    pub fn add(&mut self, id: &FileId, file: &FileRow) {
        if is_file(id.as_str(), file) {
            self.add_file(id.as_str(), file.current_since(), file.provenance.is_restored);
        }
    }

    fn add_file(&mut self, name: &str, since: Timestamp, is_restored: bool) {
        let bursts = self.bursts.iter_mut();
        for burst in bursts.filter(|burst| name.starts_with(&burst.folder)) {
            if since <= burst.before {
                burst.files += 1;
            } else if is_restored && since <= burst.until {
                // A restore replaces files too, but it is the remedy.
                burst.changed = burst.changed.saturating_sub(1);
            }
        }
    }

    /// Returns true if further files cannot change the result, because no burst is large enough.
    pub fn are_cleared(&self) -> bool {
        !self.bursts.iter().any(is_large)
    }

    /// Returns the mass changes, the earliest first. Each is named once, with the smallest folder that contains all of it.
    pub fn confirm(mut self) -> Vec<MassChange> {
        self.bursts.retain(is_large);
        let is_covered = |burst: &MassChange| {
            let mut others = self.bursts.iter().filter(|other| other.overlaps(burst));
            if burst.folder == self.folder {
                others.any(|other| other.folder != self.folder && other.changed >= burst.changed)
            } else {
                others.any(|other| other.folder == self.folder && other.changed > burst.changed)
            }
        };
        let distinct = self.bursts.iter().filter(|burst| !is_covered(burst));
        distinct.cloned().collect()
    }
}

fn is_large(burst: &MassChange) -> bool {
    burst.changed >= MIN_FILES && burst.changed * LARGE_PART >= burst.files
}

#[cfg(test)]
mod tests {
    use super::{Span, Timestamp, VersionSurvey};

    /// Files as `(folder, number, written, ended)`, with times in minutes. Current files have no end.
    type Files = (&'static str, u64, u64, Option<u64>);

    fn minute(number: u64) -> Timestamp {
        Timestamp::from_millis(number * 60_000)
    }

    fn found(files: &[Files]) -> Vec<String> {
        let mut survey = VersionSurvey::new("ana/");
        let each = || files.iter().flat_map(|files| (0..files.1).map(move |_| files));
        for (folder, _, written, ended) in each() {
            if let Some(ended) = ended {
                let span = Span {
                    since: minute(*written),
                    until: minute(*ended),
                    is_loss: true,
                };
                survey.add_span(&format!("{folder}file"), span);
            }
        }
        let Some(mut suspects) = survey.suspects() else {
            return Vec::new();
        };
        for (folder, _, written, _) in each().filter(|files| files.3.is_none()) {
            suspects.add_file(&format!("{folder}file"), minute(*written), false);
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
