//! Takes versions off S3's list.

use std::collections::BTreeMap;

use zephyrfs_core::command::{Position, WithdrawVersion};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{Authority, VersionId};
use zephyrfs_core::stack::Entry;
use zephyrfs_proto::rest::{NamedVersion, WithdrawVersionsRequest};

use super::locks::{authority_of, is_outdated, no_version};
use super::version_id;
use crate::base::validate::id;
use crate::base::{FileResults, RequestContext, ServiceError, has_passed, missed_before_write, validate};
use crate::history::History;

/// The versions of one file, each with its position in the request.
type Group = (FileId, Vec<(VersionId, usize)>);

impl History {
    /// Withdraws versions. Each has its own result, which is true for a marker. A repeated request does no harm.
    ///
    /// # Errors
    /// [`ServiceError`] if the number of versions is invalid.
    pub async fn withdraw_versions(
        &self,
        request: WithdrawVersionsRequest,
        mut context: RequestContext,
    ) -> Result<FileResults<bool>, ServiceError> {
        validate::file_count(&self.base.limits, "versions", request.versions.len())?;
        self.base.refresh_cluster_state().await?;
        context.idempotency_key = None;
        context.freshness = Freshness::default();
        let authority = authority_of(&context.scope, request.bypass_governance);
        let mut results = Vec::new();
        let mut groups = BTreeMap::<FileId, Vec<_>>::new();
        for (position, named) in request.versions.into_iter().enumerate() {
            match self.permitted_version(named, &context) {
                Ok((file, version)) => {
                    groups.entry(file).or_default().push((version, position));
                    results.push(Err(missed_before_write()));
                }
                Err(error) => results.push(Err(error)),
            }
        }
        if groups.is_empty() {
            return Ok(FileResults { results });
        }
        let withdraw = |(file, mut versions): Group, context: RequestContext| async move {
            // The oldest first, so that none of them becomes current in between.
            versions.sort_unstable();
            let mut value = Vec::new();
            let mut top = None;
            for (version, position) in versions {
                let withdrawing = self.withdraw_version(&file, version, &mut top, authority, &context);
                let result = context
                    .scope
                    .audit(&file, withdrawing, |_| Some("withdrawn"))
                    .await;
                value.push((position, result));
            }
            let index = self.base.engine.totals().index;
            Ok(At { index, value })
        };
        let groups = self
            .base
            .for_each_file("versions", Vec::from_iter(groups), |_| 0, context, withdraw);
        // A group fails as a whole only if it has not begun in time.
        for (position, result) in groups
            .await?
            .results
            .into_iter()
            .flatten()
            .flat_map(|group| group.value)
        {
            results[position] = result;
        }
        Ok(FileResults { results })
    }

    fn permitted_version(
        &self,
        named: NamedVersion,
        context: &RequestContext,
    ) -> Result<(FileId, VersionId), ServiceError> {
        let file: FileId = id(&self.base.limits.for_files(), "file_id", named.file_id)?;
        context.scope.check_file(&file)?;
        Ok((file, version_id("version_id", &named.version_id)?))
    }

    /// `top` remembers the newest version of the file, so that a request need not read all rows again for each one below it.
    async fn withdraw_version(
        &self,
        file: &FileId,
        version: VersionId,
        top: &mut Option<Entry>,
        authority: Authority,
        context: &RequestContext,
    ) -> Result<At<bool>, ServiceError> {
        loop {
            let At { index, value: found } = self.find_version(file, version, context).await?;
            let target = found.ok_or_else(|| no_version(file, index))?;
            let command = self.plan_withdrawal(&target, top, authority, context).await?;
            match self.base.propose(command, None, context.deadline).await {
                // Each conflict means that another request has succeeded.
                Err(error) if is_outdated(&error) && !has_passed(context.deadline) => *top = None,
                result => {
                    let value = target.row.is_marker();
                    return result.map(|At { index, .. }| At { index, value });
                }
            }
        }
    }

    async fn plan_withdrawal(
        &self,
        target: &Entry,
        top: &mut Option<Entry>,
        authority: Authority,
        context: &RequestContext,
    ) -> Result<WithdrawVersion, ServiceError> {
        let file = target.id.public();
        let is_null = target.row.version_id() == VersionId::Null;
        let is_other = |entry: &Entry| entry.row.version_id() != target.row.version_id();
        let mut hidden = Vec::new();
        let mut newer = top.take().filter(|top| top.row.stamp() > target.row.stamp());
        if newer.is_none() {
            newer = self.current_entry(&file, context).await?.0;
        }
        // Below a newer version, the other rows do not matter.
        let mut newest = Vec::from_iter(newer.filter(|newer| !is_null && is_other(newer)));
        if newest.is_empty() {
            let stack = self.read_stack(&file, None, 2, context).await?.value;
            newest = stack.entries();
            hidden.extend(stack.hidden().iter().filter(|_| is_null).cloned());
        }
        *top = newest.first().cloned();
        Ok(WithdrawVersion {
            version: target.seen(),
            position: Position::of(target, &newest),
            hidden,
            keep_for: self.base.keep_for(),
            authority,
        })
    }
}
