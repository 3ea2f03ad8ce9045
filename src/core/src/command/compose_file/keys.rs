//! Keeps content that has a key of the cluster below the top-level name that owns the key.

use super::ComposeFile;
use crate::id::{ContentHash, FileId, Stage};
use crate::rejection::Rejection;
use crate::row::{FileRow, FolderKeys, cluster_key_of, key_folder_of};
use crate::view::View;

fn name_of(file: &FileId) -> &str {
    key_folder_of(file.parts().0)
}

impl ComposeFile {
    pub(super) fn row_of_keys(&self) -> String {
        FolderKeys::id_of(name_of(&self.target))
    }

    /// Checks that the readers of the target may have the keys of its content.
    pub(super) fn check_keys(&self, rows: &[&FileRow], view: &View) -> Result<(), Rejection> {
        let name = name_of(&self.target);
        let owns = |hash: &ContentHash, origin: &str| {
            cluster_key_of(hash.as_str()).is_none_or(|key| match view.folder_keys(name) {
                Some(folder) => folder.key(key).is_some(),
                // Such a name has only its first key, and its uploads were checked for that one.
                None => origin == name,
            })
        };
        let mut sources = self.sources.iter().zip(rows);
        let foreign = sources.find(|(source, row)| !owns(&row.hash, name_of(&source.file)));
        let file = || self.target.public();
        match foreign {
            Some((source, _)) if source.file.stage() == Stage::Upload => {
                Err(Rejection::StaleKey { file: file() })
            }
            None if self.hash.as_ref().is_none_or(|hash| owns(hash, name)) => Ok(()),
            _ => Err(Rejection::OtherFolderKey { file: file() }),
        }
    }
}
