//! Sets, extends and lifts the lock of a version.

use serde::{Deserialize, Serialize};

use super::editions::Editions;
use super::withdraw_version::Seen;
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::gate::locks;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{Authority, LockMode, LockTerm};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Changes the lock of a file or a version. The [gate](crate::gate::locks) refuses whatever weakens it too far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLock {
    /// The file or the version.
    pub version: Seen,
    /// The new mode and date. `None` keeps them, and `Some(None)` removes them.
    pub retention: Option<Option<(LockMode, Timestamp)>>,
    /// The new state of the legal hold.
    pub is_held: Option<bool>,
    /// The caller.
    pub authority: Authority,
}

impl ChangeLock {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            files: vec![self.version.row.clone()],
            file_policies: vec![self.version.row.clone()],
            cluster: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let id = &self.version.row;
        let old = self.version.find(view)?;
        if old.is_marker() {
            return Err(Rejection::missing(id));
        }
        let editions = Editions::of(id, &view.policies, context);
        let mut lock = old.lock();
        let adds_hold = self.is_held == Some(true) && !lock.is_held;
        // A lock from a default can be extended and lifted in any folder.
        if adds_hold || !lock.is_set() {
            editions.require_lockable(old)?;
        }
        if let Some(retention) = self.retention {
            let binding = lock.binding(self.authority, view.cluster.as_ref(), context.now);
            lock.term = match retention {
                Some((mode, until)) => Some(editions.term(mode, until, self.authority)?),
                None => None,
            };
            if let (Some(current), Some(new)) = (binding.term, &mut lock.term) {
                if new.mode != current.mode || new.until < current.until {
                    return Err(locks::refusal(id, binding, view, context));
                }
                outlast(new, &current, view, context);
            }
        }
        lock.is_held = self.is_held.unwrap_or(lock.is_held);
        let mut effects = Effects::answer(Response::VersionChanged);
        if lock != old.lock() {
            let mut row = old.clone();
            row.edition_mut().lock = lock;
            effects.mutations.push(Mutation::PutFile(id.clone(), row));
        }
        Ok(effects)
    }
}

/// After a jump of the clock, a later date can come before the end of the current term.
fn outlast(new: &mut LockTerm, current: &LockTerm, view: &View, context: &Context) {
    let left = current.end(view.cluster.as_ref(), context.now).since(context.now);
    new.lasts = new.lasts.max(left);
}
