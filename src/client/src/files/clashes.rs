//! A name cannot be a file and a folder at once, or `get` could not restore both.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_proto::coordinator::FileSummary;

use super::folders::{REQUESTS, all_below};
use super::{Files, Transfer, TransferError};
use crate::ClientError;

/// Ids that are in use. Those of folders end with a slash.
#[derive(Debug, Default)]
pub(super) struct Taken(pub(super) BTreeSet<String>);

impl Taken {
    /// Finds what is in the way of these ids, without looking into folders.
    pub(super) async fn around(transfer: &Transfer, ids: Vec<String>) -> Result<Self, ClientError> {
        let parents = ids
            .iter()
            .flat_map(|id| parents(id))
            .filter(|parent| !parent.is_empty());
        let mut sought: BTreeSet<String> = parents.map(str::to_owned).collect();
        sought.extend(
            ids.iter()
                .filter(|id| !id.ends_with('/'))
                .map(|id| format!("{id}/")),
        );
        let find = |prefix: String| async move {
            let mut first = None;
            let take = |file: FileSummary| {
                first = Some(file.file_id);
                false
            };
            transfer.visit_by(all_below(&prefix), 1, take).await?;
            Ok::<_, ClientError>(first)
        };
        let found: Vec<_> = stream::iter(sought)
            .map(find)
            .buffer_unordered(REQUESTS)
            .try_collect()
            .await?;
        Ok(Self(found.into_iter().flatten().collect()))
    }

    /// Returns a file with the name of one of the folders of an id, or a folder with its name.
    pub(super) fn in_way_of(&self, id: &str) -> Option<String> {
        if let Some(file) = parents(id).find_map(|parent| self.0.get(parent)) {
            return Some(file.clone());
        }
        let folder = format!("{id}/");
        let next = self.0.range::<String, _>(&folder..).next();
        (!id.ends_with('/') && next.is_some_and(|other| other.starts_with(&folder))).then_some(folder)
    }
}

fn parents(id: &str) -> impl Iterator<Item = &str> {
    id.match_indices('/').map(|(slash, _)| &id[..slash])
}

/// Returns the error for an entry that has `other` in its way.
pub(super) fn refusal(other: &str) -> TransferError {
    let (stored, new) = if other.ends_with('/') {
        ("folder", "file")
    } else {
        ("file", "folder")
    };
    TransferError::Rejected(format!(
        "{other} is a stored {stored}, so a {new} cannot have its name; use another name, or delete it first"
    ))
}

impl Files {
    /// Checks that a file with this id would neither have the name of a stored folder, nor be below a stored file.
    ///
    /// # Errors
    /// `Rejected` or `Client`.
    pub async fn check_name(&self, id: &str) -> Result<(), TransferError> {
        let taken = Taken::around(&Transfer::new(self), vec![id.to_owned()]).await?;
        taken.in_way_of(id).map_or(Ok(()), |other| Err(refusal(&other)))
    }
}
