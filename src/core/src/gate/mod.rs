//! The one gate for everything that destroys.
//!
//! [`versions`] says when a version of a file may end, [`locks`] when a lock may, and [`copies`] when a node may delete a copy or a
//! shard. Commands and planners ask them, and leave out what has to stay. `check` then asks again about the result of every
//! decision, so a command that has forgotten to ask is rejected.

pub mod copies;
pub mod locks;
#[cfg(test)]
mod tests;
pub mod versions;

use crate::command::Command;
use crate::context::Context;
use crate::effects::Mutation;
use crate::rejection::Rejection;
use crate::retention::Lifetimes;
use crate::units::{Millis, Timestamp};
use crate::view::View;

/// The reason for which a command may destroy something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mandate {
    /// It may end no version, and delete no garbage.
    None,
    /// A client replaces, moves or deletes a file. Without a policy, the version is kept for this time.
    Write(Millis),
    /// The leader ends what has outlived its time.
    Expiry(Lifetimes),
    /// Versions end early: an operator purges them, or they [give way](versions::gives_way).
    Purge,
    /// An operator encrypts a version in place. It keeps its size, its attributes and its times.
    Encryption,
    /// The leader deletes chunks that have been unreferenced since before this time.
    Garbage(Timestamp),
}

impl Mandate {
    fn of(command: &Command) -> Self {
        match command {
            Command::RegisterFile(command) => Self::Write(command.keep_for),
            Command::DeleteFile(command) => Self::Write(command.keep_for),
            Command::DeleteFileIf(command) => Self::Write(command.deletion.keep_for),
            Command::DeleteWithFolder(command) => Self::Write(command.deletion.keep_for),
            Command::PromoteFile(command) => Self::Write(command.keep_for),
            Command::MarkDeleted(command) => Self::Write(command.deletion.keep_for),
            Command::WithdrawVersion(command) => Self::Write(command.keep_for),
            Command::ComposeFile(command) => Self::Write(command.keep_for),
            Command::DiscardFiles(command) => command.lifetimes.map_or(Self::Purge, Self::Expiry),
            Command::EncryptInPlace(_) => Self::Encryption,
            Command::DeleteCopies(command) => Self::Garbage(command.unreferenced_since),
            _ => Self::None,
        }
    }
}

/// Checks that the mutations of a command destroy nothing before its time.
///
/// # Errors
/// [`Rejection::Locked`], [`Rejection::Protected`], or [`Rejection::ChunkConflict`] for other content under a hash.
pub(crate) fn check(
    command: &Command,
    mutations: &[Mutation],
    view: &View,
    context: &Context,
) -> Result<(), Rejection> {
    let mandate = Mandate::of(command);
    locks::check(command, mutations, view, context)?;
    versions::check(mandate, mutations, view, context)?;
    copies::check(command, mandate, mutations, view, context)
}
