//! Checks what requests ask for in locks, and changes them.

use zephyrfs_core::Rejection;
use zephyrfs_core::command::{ChangeLock, NewVersion};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{Authority, LockMode};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::ChangeLockRequest;

use super::version_id;
use crate::base::validate::{id, invalid};
use crate::base::{RequestContext, Scope, ServiceError};
use crate::catalogue::require_deleter;
use crate::history::History;

/// The last millisecond of the year 9999. Clients cannot read later dates.
const LAST_DATE: u64 = 253_402_300_799_999;
/// Changes of a version that moves to another row during each.
const ATTEMPTS: usize = 10;

pub(super) fn authority_of(scope: &Scope, bypasses_governance: bool) -> Authority {
    match (scope.is_operator(), bypasses_governance) {
        (false, _) => Authority::Client,
        (true, false) => Authority::Operator,
        (true, true) => Authority::Bypass,
    }
}

pub(super) fn no_version(file: &FileId, index: AppliedIndex) -> ServiceError {
    let rejection = Rejection::missing(&file.after_versions());
    ServiceError::Rejected { rejection, index }
}

pub(super) const fn is_outdated(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Rejected {
            rejection: Rejection::VersionsChanged { .. },
            ..
        }
    )
}

fn retention(lock: &wire::RetentionLock) -> Result<(LockMode, Timestamp), ServiceError> {
    let Some(mode) = LockMode::named(&lock.mode) else {
        return invalid("retention.mode", "must be governance or compliance");
    };
    match u64::try_from(lock.until_millis) {
        Ok(until @ ..=LAST_DATE) => Ok((mode, Timestamp::from_millis(until))),
        _ => invalid(
            "retention.until_millis",
            "must be a date in the future, up to the year 9999",
        ),
    }
}

/// Checks what a write asks for. The cluster's state must be fresh.
pub(crate) fn new_version(
    request: Option<wire::NewVersion>,
    file: &FileId,
    context: &RequestContext,
) -> Result<Option<Box<NewVersion>>, ServiceError> {
    let Some(request) = request else { return Ok(None) };
    if request.retention.is_none() && !request.is_held {
        return Ok(Some(Box::default()));
    }
    require_deleter("lock", file.parts().0, context)?;
    Ok(Some(Box::new(NewVersion {
        retention: request.retention.as_ref().map(retention).transpose()?,
        is_held: request.is_held,
        authority: authority_of(&context.scope, false),
    })))
}

impl History {
    /// Changes the lock of a version. A repeated request does no harm.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is no such version, or the change is not permitted.
    pub async fn change_lock(
        &self,
        request: ChangeLockRequest,
        mut context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let file: FileId = id(&self.base.limits.for_files(), "file_id", request.file_id)?;
        context.scope.check_file(&file)?;
        context.freshness = Freshness::default();
        let version = (!request.version_id.is_empty()).then(|| version_id("version_id", &request.version_id));
        let version = version.transpose()?;
        let retention = match &request.retention {
            None if request.is_held.is_none() => return invalid("body", "must have retention or is_held"),
            None => None,
            Some(lock) if lock.mode.is_empty() && lock.until_millis == 0 => Some(None),
            Some(lock) => Some(Some(retention(lock)?)),
        };
        let _turn = self.base.turns.take(0, &context).await?;
        let mut attempt = 1;
        loop {
            let target = if let Some(version) = version {
                let At { index, value } = self.find_version(&file, version, &context).await?;
                value.ok_or_else(|| no_version(&file, index))?
            } else {
                let (current, index) = self.current_entry(&file, &context).await?;
                let rejection = Rejection::missing(&file);
                current.ok_or(ServiceError::Rejected { rejection, index })?
            };
            let command = ChangeLock {
                version: target.seen(),
                retention,
                is_held: request.is_held,
                authority: authority_of(&context.scope, request.bypass_governance),
            };
            let changing = self.base.propose(command, None, context.deadline);
            match context
                .scope
                .audit(&file, changing, |_| Some("lock changed"))
                .await
            {
                Err(error) if is_outdated(&error) && attempt < ATTEMPTS => attempt += 1,
                result => return result.map(|At { index, .. }| At { index, value: () }),
            }
        }
    }
}
