//! Limits the parts of open multipart uploads, which take space but are no files yet.
//!
//! Together, those below a quota may be as large as that quota, so that even a file that fills it can be replaced. A counter in the
//! policy would make all parts conflict. So each replica counts the stored parts now and then, and adds those that it admits.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use zephyrfs_core::ReadSet;
use zephyrfs_core::command::ComposeFile;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::Policies;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::clock;

use super::Uploads;
use crate::base::{RequestContext, ServiceError, local};

/// Gateways begin the upload ids of these parts with this text.
pub(super) const MULTIPART: &str = "part-s3-";

/// A completion joins parts in groups, whose ids contain this text. They take no further space.
const GROUP: &str = "-group";

/// A count lacks the parts that other replicas have admitted during this time.
const MAX_AGE: Duration = Duration::from_secs(2);

/// The time of the last count and the bytes of the open parts, by the prefix of their quota.
#[derive(Default)]
pub(super) struct OpenParts(Mutex<HashMap<String, (Instant, ByteSize)>>);

fn is_multipart(id: &FileId) -> bool {
    let upload_id = id.parts().1;
    id.is_part() && upload_id.starts_with(MULTIPART) && !upload_id.contains(GROUP)
}

impl Uploads {
    /// Refuses a composition that makes a part for which its quota has no room.
    pub(super) async fn admit_part(
        &self,
        command: &ComposeFile,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let target = &command.target;
        // A renewal keeps its source.
        if !is_multipart(target) || !command.removes_sources {
            return Ok(());
        }
        let sources = command.sources.iter().map(|source| source.file.clone());
        let reads = ReadSet {
            files: sources.clone().chain([target.clone()]).collect(),
            file_policies: vec![target.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the part", reads, Freshness::default(), context.deadline)
            .await?
            .value;
        let deferred = command.deferred.as_ref().map(|begin| &begin.registration);
        let size_of = |id: &FileId| match deferred.filter(|upload| upload.file == *id) {
            Some(upload) => upload.size,
            None => view.files.get(id).map_or(ByteSize::ZERO, |row| row.size),
        };
        let size = sources
            .map(|id| size_of(&id))
            .fold(ByteSize::ZERO, ByteSize::plus);
        let growth = size.minus(size_of(target));
        let Some(prefix) = view.policies.quota_of(target) else {
            return Ok(());
        };
        let quota = view.policies.0.get(prefix).and_then(|row| row.settings.quota);
        let Some(quota) = quota.filter(|_| growth > ByteSize::ZERO) else {
            return Ok(());
        };

        let mut counts = self.open_parts.0.lock().await;
        counts.retain(|_, (at, _)| clock::since(*at) < MAX_AGE);
        let (at, held) = match counts.get(prefix) {
            Some((at, held)) if held.plus(growth) <= quota => (*at, *held),
            // Uploads may have ended since the last count.
            _ => (
                clock::now(),
                self.count_parts(prefix, &view.policies, context).await?,
            ),
        };
        if held.plus(growth) > quota {
            return Err(ServiceError::TooManyOpenParts {
                prefix: prefix.clone(),
                held,
                quota,
            });
        }
        counts.insert(prefix.clone(), (at, held.plus(growth)));
        Ok(())
    }

    /// Returns the size of the parts whose quota has this prefix.
    async fn count_parts(
        &self,
        prefix: &str,
        policies: &Policies,
        context: &RequestContext,
    ) -> Result<ByteSize, ServiceError> {
        let mut held = ByteSize::ZERO;
        for start in policies.searched_starts(prefix) {
            let mut scan = self
                .base
                .scan_files((Stage::Upload, &start), local(), context.deadline);
            while let Some(page) = scan.next_page().await? {
                let is_own = |id| policies.quota_of(id).is_some_and(|own| own == prefix);
                let parts = page.iter().filter(|(id, _)| is_multipart(id) && is_own(id));
                held = parts.fold(held, |sum, (_, row)| sum.plus(row.size));
            }
        }
        Ok(held)
    }
}
