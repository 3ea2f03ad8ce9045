//! Refuses moves and copies that would put content under a weaker policy.

use std::borrow::Cow;

use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::FileId;
use zephyrfs_core::{ReadSet, View, protection};

use super::SOURCES_AT_ONCE;
use super::request::Composition;
use crate::base::{RequestContext, ServiceError};
use crate::uploads::Uploads;

impl Uploads {
    /// Refuses a move that would make a file public, or protect it less.
    pub(super) async fn check_protection(
        &self,
        composition: &Composition,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let moved = composition.moved();
        let target = &composition.command.target.public();
        // The entry of a folder has nothing to protect.
        if composition.allows_weaker_policy || moved.is_empty() || target.as_str().ends_with('/') {
            return Ok(());
        }
        let reads = ReadSet {
            file_policies: moved.iter().chain([target]).cloned().collect(),
            cluster: true,
            ..ReadSet::default()
        };
        let view = self.known_or_read(known, reads, context).await?;
        let factor = self.base.settings().replication_factor;
        for source in &moved {
            if let Some(loss) = protection::loss(&view, factor, source, target) {
                let reason = format!(
                    "{source} was not moved, because as {target} it would {loss}; if that is intended, add \
                     --allow-weaker-policy, or allow_weaker_policy in a request"
                );
                return Err(ServiceError::ClusterRefused { reason });
            }
        }
        Ok(())
    }

    /// Refuses a copy that would make a file public. `copied` has the positions of the sources.
    pub(super) async fn check_exposure(
        &self,
        composition: &Composition,
        copied: &[usize],
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        if composition.allows_weaker_policy {
            return Ok(());
        }
        let command = &composition.command;
        let target = &command.target.public();
        let copied: Vec<FileId> = copied
            .iter()
            .map(|at| command.sources[*at].file.clone())
            .collect();
        for group in copied.chunks(SOURCES_AT_ONCE) {
            let reads = ReadSet {
                files: group.to_vec(),
                file_policies: group.iter().chain([target]).cloned().collect(),
                ..ReadSet::default()
            };
            // The batch does not know a version that is stored under a much earlier name.
            let known = known.filter(|known| group.iter().all(|file| known.files.contains_key(file)));
            let view = self.known_or_read(known, reads, context).await?;
            if let Some(source) = group
                .iter()
                .find(|source| protection::publishes(&view, source, target))
            {
                let reason = format!(
                    "{} was not copied, because as {target} it would be public; if that is intended, add \
                     --allow-weaker-policy, or allow_weaker_policy in a request",
                    source.public()
                );
                return Err(ServiceError::ClusterRefused { reason });
            }
        }
        Ok(())
    }

    async fn known_or_read<'v>(
        &self,
        known: Option<&'v View>,
        reads: ReadSet,
        context: &RequestContext,
    ) -> Result<Cow<'v, View>, ServiceError> {
        if let Some(known) = known {
            return Ok(Cow::Borrowed(known));
        }
        let reading = self
            .base
            .view("the policies", reads, Freshness::default(), context.deadline);
        Ok(Cow::Owned(reading.await?.value))
    }
}
