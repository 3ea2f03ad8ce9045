//! Files as they were at a moment.

use std::collections::BTreeMap;

use zephyrfs_core::Rejection;
use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::retention::rank_at;
use zephyrfs_core::row::{Fate, FileRow};
use zephyrfs_core::units::{Millis, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::duration;

use super::History;
use super::renamed::{ListedRow, Source};
use crate::base::validate::{id, invalid};
use crate::base::{RequestContext, ServiceError, validate};
use crate::catalogue::FileDetails;

/// A client's clock may be this far ahead. Beyond that, its time zone is probably wrong.
const MAX_AHEAD: Millis = Millis::from_seconds(60);
/// The offset that marks a time as one of the cluster, and not of a clock. In RFC 3339, it stands for an unknown zone.
const CLUSTER_OFFSET: &str = "-00:00";
/// Lookups of a file that is replaced during each.
const ATTEMPTS: usize = 5;

/// The files that a list is about.
#[derive(Clone, Copy)]
pub(super) enum Selection<'s> {
    Below(&'s str),
    Only(&'s FileId),
}

/// The moment that a list is about.
#[derive(Clone, Copy)]
pub(super) struct Past<'p> {
    pub(super) moment: Timestamp,
    /// A file without a version of that moment gets its next one.
    pub(super) with_later: bool,
    /// Earlier names whose versions count too.
    pub(super) sources: &'p [Source],
}

fn to_text(time: Timestamp) -> String {
    UtcTime::from_millis(time.as_millis()).rfc3339_millis()
}

pub(super) fn gone(prefix: &str, earliest: Timestamp) -> ServiceError {
    ServiceError::HistoryGone {
        prefix: prefix.to_owned(),
        earliest: to_text(earliest),
    }
}

pub(super) fn lost(gap: zephyrfs_core::row::Gap, now: Timestamp) -> ServiceError {
    ServiceError::HistoryLost {
        from: to_text(gap.from),
        until: to_text(gap.until.min(now)),
    }
}

/// Refuses a time of a clock while the cluster's time is ahead, because it would select an earlier state.
fn check_clock(text: &str, lead: Option<Millis>) -> Result<(), ServiceError> {
    match lead {
        Some(lead) if !text.ends_with(CLUSTER_OFFSET) => invalid(
            "at",
            format!(
                "the time of the cluster is {} minutes ahead of the coordinator's clock, so a time would mean the wrong \
                 moment; give an age such as 10m, or a version",
                lead.get().saturating_add(30_000) / 60_000
            ),
        ),
        _ => Ok(()),
    }
}

fn is_same_version(one: &FileRow, other: &FileRow) -> bool {
    one.has_same_content(other) && one.current_since() == other.current_since()
}

impl History {
    /// Parses a time or an age. An age counts from the time of the cluster, so the client's clock does not matter.
    pub(super) fn moment(&self, text: &str) -> Result<Timestamp, ServiceError> {
        let now = self.base.now();
        let time = UtcTime::parse_rfc3339(text.trim())
            .map(|time| Timestamp::from_millis(time.as_millis().try_into().unwrap_or(0)));
        if time.is_some() {
            check_clock(text.trim(), self.base.clock_lead())?;
        }
        match time.or_else(|| Some(now.minus(duration::parse(text)?.into()))) {
            Some(moment) if moment <= now.plus(MAX_AHEAD) => Ok(moment),
            Some(moment) => invalid(
                "at",
                format!(
                    "{} is in the future; the time of the cluster is {}",
                    to_text(moment),
                    to_text(now)
                ),
            ),
            None => invalid(
                "at",
                "must be a time such as 2030-01-31T12:00:00Z, or an age such as 10m",
            ),
        }
    }

    /// Returns a version of a file with its chunks.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is no such version, `HistoryGone` if that is unknown.
    pub async fn file_version(
        &self,
        request: wire::GetFileVersionRequest,
        context: RequestContext,
    ) -> Result<At<FileDetails>, ServiceError> {
        let wire::GetFileVersionRequest {
            file_id,
            version,
            at,
            upload_id,
        } = request;
        if [&version, &at, &upload_id]
            .iter()
            .filter(|given| !given.is_empty())
            .count()
            != 1
        {
            return invalid("version", "give either this, `at` or `upload_id`");
        }
        let file: FileId = id(&self.base.limits.for_files(), "file_id", file_id)?;
        self.catalogue.check_lookup(&file, &context)?;
        if at.is_empty() {
            let (stage, token) = if version.is_empty() {
                (Stage::Upload, upload_id)
            } else {
                (Stage::Deleted, version)
            };
            let mut staged = validate::staged_id(&self.base.limits, file.into(), stage, token)?;
            if stage == Stage::Deleted {
                staged = Box::pin(self.stored_version(staged, None, &context)).await?;
            }
            return self.catalogue.details(staged, &context).await;
        }
        let request = wire::ListFolderRequest {
            prefix: file.to_string(),
            exact: true,
            at: to_text(self.moment(&at)?).replace('Z', CLUSTER_OFFSET),
            ..Default::default()
        };
        for _ in 0..ATTEMPTS {
            let At {
                index,
                value: mut page,
            } = self.list_folder(request.clone(), context.clone()).await?;
            let entry = page.items.pop().ok_or_else(|| ServiceError::Rejected {
                rejection: Rejection::missing(&file),
                index,
            })?;
            match self.catalogue.details(entry.id, &context).await {
                Ok(found) if !is_same_version(&found.value.file, &entry.file) => {}
                Err(ServiceError::Rejected { .. }) => {}
                found => return found,
            }
        }
        Err(ServiceError::Unavailable {
            reason: format!("file {file} keeps changing; retry"),
        })
    }

    /// Returns for each file after an id the version that [ranks](rank_at) first. The cursor is an id that clients know.
    pub(super) async fn versions_at(
        &self,
        past: Option<Past<'_>>,
        selection: Selection<'_>,
        (after, limit): (Option<FileId>, usize),
        context: &RequestContext,
    ) -> Result<Page<FileId, ListedRow>, ServiceError> {
        // Current files first: one that is replaced between the two reads is then seen twice, instead of never.
        let (current, prefix) = match selection {
            Selection::Below(prefix) => (
                self.catalogue
                    .visible_files((Stage::Current, prefix), after.clone(), limit, context)
                    .await?
                    .value,
                prefix.to_owned(),
            ),
            Selection::Only(file) => {
                let view = self.base.view_of_files(&[file], context).await?.value;
                (
                    Page {
                        items: view.files.into_iter().collect(),
                        next: None,
                    },
                    file.staged_prefix(),
                )
            }
        };
        let current = ListedRow::page(current);
        let Some(Past {
            moment,
            with_later,
            sources,
        }) = past
        else {
            return Ok(current);
        };
        let mut chosen = BTreeMap::<FileId, (_, (FileId, ListedRow))>::new();
        let mut offer = |(id, listed): (FileId, ListedRow)| {
            // The next version with content takes the place of a purged one.
            if with_later && listed.row.provenance.fate == Fate::Purged {
                return;
            }
            let name = id.public();
            // A file that had the requested name at the moment comes before one that got it later.
            let came_later =
                !sources.is_empty() && (listed.earlier_id.is_some() || moment < listed.row.named_since());
            if let Some(rank) = rank_at(moment, &id, &listed.row)
                .map(|rank| (came_later, rank))
                .filter(|rank| chosen.get(&name).is_none_or(|(best, _)| rank < best))
            {
                chosen.insert(name, (rank, (id, listed)));
            }
        };
        current.items.into_iter().for_each(&mut offer);
        let (mut last, mut cursor) = (current.next, after.map(|after| after.after_versions()));
        let mut rows = limit;
        loop {
            let page = self.merged_versions(&prefix, sources, Some(moment), (cursor, rows), context);
            let page = Box::pin(page).await?.value;
            page.items.into_iter().for_each(&mut offer);
            // Further pages only complete the last file of the first one.
            let Some(next) = page
                .next
                .filter(|next| last.as_ref().is_none_or(|last| next.public() <= *last))
            else {
                break;
            };
            (last, cursor) = (Some(next.public()), Some(next));
            // A file can have thousands of versions.
            rows = (rows * 2).min(PAGE);
        }
        let complete = chosen
            .into_iter()
            .take_while(|(name, _)| last.as_ref().is_none_or(|last| name <= last));
        Ok(Page {
            items: complete.map(|(_, (_, version))| version).collect(),
            next: last.filter(|_| matches!(selection, Selection::Below(_))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Millis, check_clock};

    #[test]
    fn time_of_a_clock_is_refused_while_the_cluster_is_ahead() {
        let lead = Some(Millis::from_seconds(7_200));
        let error = check_clock("2030-01-31T12:00:00Z", lead).unwrap_err();
        assert!(error.to_string().contains("120 minutes ahead"), "{error}");
        check_clock("2030-01-31T12:00:00Z", None).unwrap();
        check_clock("2030-01-31T12:00:00-00:00", lead).unwrap();
    }
}
