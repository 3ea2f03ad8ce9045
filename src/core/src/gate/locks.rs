//! Decides when a lock may end. No reason for ending a version counts here.

use super::versions::overwrites_own_chunk;
use crate::command::Command;
use crate::context::Context;
use crate::effects::Mutation;
use crate::id::FileId;
use crate::rejection::Rejection;
use crate::row::{Authority, FileRow, Lock, LockTerm};
use crate::view::View;

/// Returns true if a lock keeps a file or a version now. The view needs the cluster's row to tell that a lock has ended.
pub fn is_locked(row: &FileRow, view: &View, context: &Context) -> bool {
    let lock = row.lock();
    lock.binding(Authority::Client, view.cluster.as_ref(), context.now)
        .is_set()
}

/// Returns the rejection of a change that a [binding](Lock::binding) lock forbids.
pub(crate) fn refusal(id: &FileId, lock: Lock, view: &View, context: &Context) -> Rejection {
    let cause = lock.describe(view.cluster.as_ref(), context.now);
    let reason = format!("this version of {} is locked: {cause}", id.parts().0);
    Rejection::Locked { reason }
}

/// Returns the part of a lock that a command must keep.
fn required(command: &Command, lock: Lock, view: &View, context: &Context) -> Lock {
    let (authority, may_lift_hold) = match command {
        Command::ChangeLock(command) => (command.authority, command.authority != Authority::Client),
        Command::WithdrawVersion(command) => (command.authority, false),
        _ => (Authority::Client, false),
    };
    let mut binding = lock.binding(authority, view.cluster.as_ref(), context.now);
    binding.is_held &= !may_lift_hold;
    binding
}

/// Returns the part of a required lock that another one lacks.
fn missing(required: Lock, kept: Lock, view: &View, context: &Context) -> Lock {
    let end = |term: &LockTerm| term.end(view.cluster.as_ref(), context.now);
    let is_kept = |old: &LockTerm| {
        kept.term
            .is_some_and(|new| new.mode >= old.mode && end(&new) >= end(old))
    };
    Lock {
        term: required.term.filter(|term| !is_kept(term)),
        is_held: required.is_held && !kept.is_held,
    }
}

/// Checks that each locked row that the mutations remove or change goes on under its name, with its content and its lock.
pub(super) fn check(
    command: &Command,
    mutations: &[Mutation],
    view: &View,
    context: &Context,
) -> Result<(), Rejection> {
    for mutation in mutations {
        let (Mutation::PutFile(id, _) | Mutation::DeleteFile(id)) = mutation else {
            continue;
        };
        let Some(old) = view.files.get(id) else { continue };
        let required = required(command, old.lock(), view, context);
        if !required.is_set() {
            continue;
        }
        // The row itself comes first, so that a policy that changes many rows needs no search for each.
        let heirs = [mutation]
            .into_iter()
            .chain(mutations)
            .filter_map(|mutation| match mutation {
                Mutation::PutFile(other, new) if other.parts().0 == id.parts().0 => Some(new),
                _ => None,
            });
        let kept = heirs
            .filter(|new| new.stamp() == old.stamp() && new.has_same_content(old))
            .map(FileRow::lock)
            .find(|lock| lock.is_set());
        let is_overwritten = matches!(command, Command::RegisterFile(_))
            && overwrites_own_chunk(old, mutations, view, context);
        let kept = kept.filter(|_| !is_overwritten);
        let lost = missing(required, kept.unwrap_or_default(), view, context);
        if lost.is_set() {
            return Err(refusal(id, lost, view, context));
        }
    }
    Ok(())
}
