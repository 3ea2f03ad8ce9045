//! Scheduled mirrors announce their periods and their successes, and the leader finds those that have stopped.
//!
//! The id of a row is `mirror-TOP-FOLDER`, with digests of both names. So one short scan counts the mirrors of a user's folder.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use zephyrfs_core::engine::At;
use zephyrfs_core::health::WatchFacts;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{Mirror, MonitoringRecord, key_folder_of};
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::rest;
use zephyrfs_runtime::clock;

use super::{Monitoring, refusal};
use crate::base::{Job, JobError, RequestContext, ServiceError, validate};

const START: &str = "mirror-";

/// Mirrors within one top-level folder.
const MAX_MIRRORS: usize = 100;

/// Pause between searches, and what each mirror adds to it.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_PER_MIRROR: Duration = Duration::from_millis(20);

fn digest(name: &str) -> String {
    blake3::hash(name.as_bytes()).to_hex()[..32].to_owned()
}

/// Returns the start of the row ids in the mirror's top-level folder, and the rest of its own. A final slash makes no difference.
fn row_id(folder: &str) -> (String, String) {
    let name = folder.trim_end_matches('/');
    (format!("{START}{}-", digest(key_folder_of(name))), digest(name))
}

fn mirrors_in(records: Vec<(String, MonitoringRecord)>) -> impl Iterator<Item = (String, Mirror)> {
    records.into_iter().filter_map(|(id, record)| match record {
        MonitoringRecord::Mirror(mirror) => Some((id, mirror)),
        _ => None,
    })
}

fn to_record(mirror: Mirror, now: Timestamp) -> rest::MirrorRecord {
    rest::MirrorRecord {
        is_missed: mirror.is_missed(now),
        folder: mirror.folder,
        period_seconds: mirror.period.get().div_ceil(1_000),
        succeeded_at: mirror.succeeded_at.map(Timestamp::as_unix_seconds),
    }
}

impl Monitoring {
    /// Records that a folder is mirrored with a period, and perhaps that a run has just succeeded.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if its top-level folder or the cluster has too many mirrors.
    pub async fn announce_mirror(
        &self,
        request: rest::AnnounceMirrorRequest,
        period: Duration,
        context: RequestContext,
    ) -> Result<At<rest::MirrorRecord>, ServiceError> {
        let folder: FileId = validate::id(&self.base.limits.for_files(), "folder", request.folder)?;
        context.scope.check_file(&folder)?;
        let (start, rest) = row_id(folder.as_str());
        let neighbours = self.records(&start, &context).await?.value;
        let is_full = neighbours.len() >= MAX_MIRRORS;
        let known = mirrors_in(neighbours).find(|(id, _)| *id == rest);
        let now = self.base.now();
        // A mirror that starts and fails each night must not look alive.
        let (announced_at, earlier_success) = match known {
            Some((_, mirror)) => (mirror.announced_at, mirror.succeeded_at),
            None if is_full => {
                return Err(refusal(format!(
                    "this top-level folder has {MAX_MIRRORS} mirrors; end one with `coordinator notify forget FOLDER`"
                )));
            }
            None => {
                self.require_room_for_mirror(&context).await?;
                (now, None)
            }
        };
        let mirror = Mirror {
            folder: folder.to_string(),
            period: period.into(),
            announced_at,
            succeeded_at: request.has_succeeded.then_some(now).or(earlier_success),
        };
        let record = MonitoringRecord::Mirror(mirror.clone());
        let index = self.write(start + &rest, record, &context).await?;
        let value = to_record(mirror, now);
        Ok(At { index, value })
    }

    /// Concurrent requests can exceed the limit by their number.
    async fn require_room_for_mirror(&self, context: &RequestContext) -> Result<(), ServiceError> {
        let _turn = self.base.search_turn(context).await?;
        let limit = self.base.limits.max_mirrors;
        if self.local_records(START).await?.len() >= limit {
            return Err(refusal(format!(
                "the cluster has {limit} mirrors; end one with `coordinator notify forget FOLDER`"
            )));
        }
        Ok(())
    }

    /// Returns the mirrors of the folders that the caller may read.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_mirrors(
        &self,
        context: RequestContext,
    ) -> Result<At<Vec<rest::MirrorRecord>>, ServiceError> {
        let At { index, value } = self.records(START, &context).await?;
        let now = self.base.now();
        let all = mirrors_in(value).map(|(_, mirror)| to_record(mirror, now));
        let mut value: Vec<_> = all.filter(|mirror| context.scope.shows(&mirror.folder)).collect();
        value.sort_by(|one, other| one.folder.cmp(&other.folder));
        Ok(At { index, value })
    }

    /// Ends the watch over a mirror.
    ///
    /// # Errors
    /// [`ServiceError`]; `NoSuchItem` if the folder has none.
    pub async fn forget_mirror(
        &self,
        folder: String,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let folder: FileId = validate::id(&self.base.limits.for_files(), "folder", folder)?;
        let (start, rest) = row_id(folder.as_str());
        let neighbours = self.records(&start, &context).await?.value;
        let is_own = |(id, mirror): (String, Mirror)| id == rest && context.scope.shows(&mirror.folder);
        if !mirrors_in(neighbours).any(is_own) {
            return Err(ServiceError::NoSuchItem {
                reason: format!("no mirror of {folder} is watched; see `coordinator notify mirrors`"),
            });
        }
        let index = self.delete(start + &rest, &context).await?;
        Ok(At { index, value: () })
    }

    /// Ends the watch over all mirrors in a top-level folder.
    pub(crate) async fn forget_mirrors_in(
        &self,
        folder: &str,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let (start, _) = row_id(folder);
        let mirrors = self.records(&start, context).await?.value;
        for (rest, _) in mirrors {
            self.delete(format!("{start}{rest}"), context).await?;
        }
        Ok(())
    }
}

/// Reports the mirrors that have not succeeded for two periods.
pub struct MirrorWatch {
    monitoring: Arc<Monitoring>,
    missed: Vec<Mirror>,
    next_search: Instant,
}

impl MirrorWatch {
    /// Creates a job that searches at once.
    pub fn new(monitoring: Arc<Monitoring>) -> Self {
        Self {
            monitoring,
            missed: Vec::new(),
            next_search: clock::now(),
        }
    }

    async fn search(&mut self) -> Result<(), ServiceError> {
        let records = self.monitoring.local_records(START).await?;
        let count = u32::try_from(records.len()).unwrap_or(u32::MAX);
        self.next_search = clock::now() + MIN_PAUSE + PAUSE_PER_MIRROR * count;
        let now = self.monitoring.base.now();
        let mirrors = mirrors_in(records).map(|(_, mirror)| mirror);
        self.missed = mirrors.filter(|mirror| mirror.is_missed(now)).collect();
        self.missed
            .sort_by_key(|mirror| Reverse(mirror.succeeded_at.unwrap_or(mirror.announced_at)));
        self.missed.truncate(WatchFacts::MAX_ITEMS);
        Ok(())
    }
}

#[async_trait]
impl Job for MirrorWatch {
    fn name(&self) -> &'static str {
        "watch over mirrors"
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn run(&mut self, _led_for: Duration) -> Result<(), JobError> {
        if clock::now() >= self.next_search {
            self.search().await?;
        }
        // Each term starts with an empty report.
        self.monitoring
            .repair
            .report_watched(|facts| facts.missed_mirrors.clone_from(&self.missed));
        Ok(())
    }
}
