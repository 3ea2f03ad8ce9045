//! Searches the versions for moments at which a large part of a folder was deleted or replaced.
//!
//! Nothing is stored or counted on the way of a write. The leader searches after files have changed. A search reads all
//! versions, so it is rare, and its pauses keep its average below a thousand rows per second.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::engine::At;
use zephyrfs_core::health::{MassChange, VersionSurvey, WatchFacts, subfolder_of};
use zephyrfs_core::id::Stage;
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_proto::rest::MassChangeRecord;
use zephyrfs_runtime::clock;

use super::Health;
use crate::base::{Job, JobError, RequestContext, ServiceError, local, validate};

/// Pause between searches, unless a receiver wants its messages sooner.
const USUAL_PAUSE: Duration = Duration::from_mins(10);

/// Shortest pause, and what each row adds to it.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_PER_ROW: Duration = Duration::from_millis(1);

/// Changes can leave the counters as they were, so a search follows after this time in any case.
const MAX_PAUSE: Duration = Duration::from_secs(60 * 60);

/// Limit of the changes that a search keeps.
const MAX_CHANGES: usize = 1_000;

/// Requests that search at the same time. Each can hold half a million versions.
pub(super) const TURNS: usize = 2;

#[derive(Default)]
struct Search {
    changes: Vec<MassChange>,
    rows: u32,
}

impl Health {
    /// Makes searches frequent enough for a receiver with this delay.
    pub(crate) fn set_message_delay(&self, delay: Option<Duration>) {
        *self.message_delay.lock() = delay;
    }

    /// Returns the mass changes in a folder and its direct subfolders whose versions are still kept, the latest first. For the empty
    /// id, it returns those of all top-level folders that the caller may read.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn mass_changes(
        &self,
        folder: String,
        context: RequestContext,
    ) -> Result<At<Vec<MassChangeRecord>>, ServiceError> {
        let mut folder = validate::plain_text("folder", folder, self.base.limits.for_files().max_id_length)?;
        if !folder.is_empty() && !folder.ends_with('/') {
            folder.push('/');
        }
        let starts = context.scope.narrow(&folder)?;
        let index = self
            .base
            .policies(context.freshness, context.deadline)
            .await?
            .index;
        let waiting = async { Ok(self.survey_turns.acquire().await) };
        let turn = self
            .base
            .read("the versions, behind other searches", context.deadline, waiting)
            .await?;
        let _turn = turn.map_err(|_never_closed| ServiceError::Internal)?;
        let mut search = Search::default();
        for start in starts {
            let folders = Folders {
                start,
                since: Timestamp::EPOCH,
            };
            self.search(folders, context.deadline, &mut search).await?;
        }
        search.changes.sort_by_key(|change| Reverse(change.before));
        let to_record = |change: MassChange| MassChangeRecord {
            moment: change.moment(),
            command: change.command(),
            folder: change.folder,
            changed_files: change.changed,
            files: change.files,
        };
        let value = search.changes.into_iter().map(to_record).collect();
        Ok(At { index, value })
    }

    async fn search(
        &self,
        folders: Folders<'_>,
        deadline: Option<Instant>,
        search: &mut Search,
    ) -> Result<(), ServiceError> {
        let policies = self.base.policies(local(), deadline).await?.value;
        let mut survey: Option<VersionSurvey> = None;
        let mut scan = self
            .base
            .scan_files((Stage::Deleted, folders.start), local(), deadline);
        while let Some(page) = scan.next_page().await? {
            for (id, version) in &page {
                search.rows = search.rows.saturating_add(1);
                let is_recent = id.deleted_at() >= Some(folders.since);
                let Some(folder) = folders.folder_of(id.parts().0).filter(|_| is_recent) else {
                    continue;
                };
                // The versions of a folder follow each other.
                if let Some(complete) = survey.take_if(|survey| survey.folder() != folder) {
                    self.conclude(complete, deadline, search).await?;
                }
                let survey = survey.get_or_insert_with(|| VersionSurvey::new(folder));
                survey.add(id, version, &policies);
            }
        }
        match survey {
            Some(last) => self.conclude(last, deadline, search).await,
            None => Ok(()),
        }
    }

    async fn conclude(
        &self,
        survey: VersionSurvey,
        deadline: Option<Instant>,
        search: &mut Search,
    ) -> Result<(), ServiceError> {
        let Some(mut suspects) = survey.suspects() else {
            return Ok(());
        };
        let folder = suspects.folder().to_owned();
        let mut scan = self.base.scan_files((Stage::Current, &folder), local(), deadline);
        while !suspects.are_cleared()
            && let Some(page) = scan.next_page().await?
        {
            for (id, file) in &page {
                search.rows = search.rows.saturating_add(1);
                suspects.add(id, file);
            }
        }
        search.changes.extend(suspects.confirm());
        if search.changes.len() > MAX_CHANGES {
            search.changes.sort_by_key(|change| Reverse(change.before));
            search.changes.truncate(MAX_CHANGES);
        }
        Ok(())
    }
}

/// The versions that a search is about.
#[derive(Clone, Copy)]
struct Folders<'a> {
    /// Start of their ids.
    start: &'a str,
    /// They have ended at this time or later.
    since: Timestamp,
}

impl<'a> Folders<'a> {
    /// Returns the outermost folder of an id that is wholly within the search.
    fn folder_of(self, id: &'a str) -> Option<&'a str> {
        if self.start.ends_with('/') {
            return Some(self.start);
        }
        let parent = self.start.rfind('/').map_or("", |at| &self.start[..=at]);
        subfolder_of(parent, id)
    }
}

/// Reports the recent mass changes of all folders.
pub struct MassChanges {
    health: Arc<Health>,
    changes: Vec<MassChange>,
    /// Time of the last search, and the number of files and the size of the history at its start.
    searched: Option<(Instant, (u64, ByteSize))>,
    next_search: Instant,
}

impl MassChanges {
    /// Creates a job that searches at once.
    pub fn new(health: Arc<Health>) -> Self {
        Self {
            health,
            changes: Vec::new(),
            searched: None,
            next_search: clock::now(),
        }
    }

    async fn search_if_changed(&mut self) -> Result<(), ServiceError> {
        let base = &self.health.base;
        let counters = (
            base.engine.totals().value.files,
            self.health.repair.history_size(),
        );
        let delay = *self.health.message_delay.lock();
        let pause = delay.map_or(USUAL_PAUSE, |delay| USUAL_PAUSE.min(delay / 2));
        let is_current =
            |(at, known): (Instant, _)| clock::since(at) < if known == counters { MAX_PAUSE } else { pause };
        if self.searched.is_some_and(is_current) {
            return Ok(());
        }
        self.next_search = clock::now() + MIN_PAUSE;
        let folders = Folders {
            start: "",
            since: base.now().minus(MassChange::HORIZON),
        };
        let mut search = Search::default();
        self.health.search(folders, None, &mut search).await?;
        self.changes = search.changes;
        self.changes.sort_by_key(|change| change.before);
        self.searched = Some((clock::now(), counters));
        self.next_search = clock::now() + MIN_PAUSE + PAUSE_PER_ROW * search.rows;
        Ok(())
    }

    /// Returns the earliest recent change of each folder, because its moment undoes the later ones too.
    fn recent(&self) -> Vec<MassChange> {
        let now = self.health.base.now();
        let mut folders = BTreeSet::new();
        let recent = self.changes.iter().filter(|change| {
            now.since(change.until) < MassChange::SHOWN_FOR && folders.insert(change.folder.clone())
        });
        let mut recent: Vec<_> = recent.cloned().collect();
        recent.reverse();
        recent.truncate(WatchFacts::MAX_ITEMS);
        recent
    }
}

#[async_trait]
impl Job for MassChanges {
    fn name(&self) -> &'static str {
        "search for mass changes"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        if clock::now() >= self.next_search {
            self.search_if_changed().await?;
        }
        let recent = self.recent();
        self.health
            .repair
            .report_watched(|facts| facts.mass_changes = recent);
        Ok(())
    }
}
