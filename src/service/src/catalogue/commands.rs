//! The commands that change a current file, grouped by their results.

use zephyrfs_core::command::{
    ComposeFile, DeleteFile, DeleteFileIf, DeleteWithFolder, MarkDeleted, PromoteFile,
};
use zephyrfs_core::row::VersionId;
use zephyrfs_core::{Command, Response};

use crate::base::{Promoted, TypedCommand};

/// Makes a file of stored content.
pub(crate) enum Promotion {
    /// The short form, for one upload or version that keeps its name.
    Short(PromoteFile),
    Long(ComposeFile),
}

impl TypedCommand for Promotion {
    type Output = Promoted;

    fn into_command(self) -> Command {
        match self {
            Self::Short(command) => Command::PromoteFile(command),
            Self::Long(command) => Command::ComposeFile(command),
        }
    }

    fn output_of(response: Response) -> Option<Promoted> {
        ComposeFile::output_of(response)
    }
}

pub(crate) enum Deletion {
    Plain(DeleteFile),
    IfUnchanged(DeleteFileIf),
    WithFolder(DeleteWithFolder),
    Marked(MarkDeleted),
}

#[derive(Clone, Copy)]
pub(crate) struct Deleted {
    /// Id of the marker, if the command has asked for one.
    pub(crate) marker: Option<VersionId>,
}

impl TypedCommand for Deletion {
    type Output = Deleted;

    fn into_command(self) -> Command {
        match self {
            Self::Plain(command) => Command::DeleteFile(command),
            Self::IfUnchanged(command) => Command::DeleteFileIf(command),
            Self::WithFolder(command) => Command::DeleteWithFolder(command),
            Self::Marked(command) => Command::MarkDeleted(command),
        }
    }

    fn output_of(response: Response) -> Option<Deleted> {
        match response {
            Response::FileDeleted => Some(Deleted { marker: None }),
            Response::FileMarked { version } => Some(Deleted {
                marker: Some(version),
            }),
            _ => None,
        }
    }
}

/// One command of a batch.
pub(crate) enum Change {
    Promotion(Promotion),
    Deletion(Deletion),
}

#[derive(Clone, Copy)]
pub(crate) enum Changed {
    Promoted(Promoted),
    Deleted(Deleted),
}

impl TypedCommand for Change {
    type Output = Changed;

    fn into_command(self) -> Command {
        match self {
            Self::Promotion(command) => command.into_command(),
            Self::Deletion(command) => command.into_command(),
        }
    }

    fn output_of(response: Response) -> Option<Changed> {
        match response {
            Response::FilePromoted { .. } => Promotion::output_of(response).map(Changed::Promoted),
            _ => Deletion::output_of(response).map(Changed::Deleted),
        }
    }
}

impl Changed {
    /// Returns the name that clients see.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Promoted(promoted) => promoted.outcome.as_str(),
            Self::Deleted(_) => "deleted",
        }
    }

    /// Returns the version or the marker that the change has made.
    pub(crate) const fn version(self) -> Option<VersionId> {
        match self {
            Self::Promoted(promoted) => promoted.version,
            Self::Deleted(deleted) => deleted.marker,
        }
    }
}

impl From<Promoted> for Changed {
    fn from(promoted: Promoted) -> Self {
        Self::Promoted(promoted)
    }
}

impl From<Deleted> for Changed {
    fn from(deleted: Deleted) -> Self {
        Self::Deleted(deleted)
    }
}
