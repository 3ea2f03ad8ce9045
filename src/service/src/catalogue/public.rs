//! What can be read without credentials.

use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::row::{FileKind, FileRow, Metadata, Publicity};
use zephyrfs_core::{ReadSet, Rejection};

use super::Catalogue;
use super::lookups::{FileDetails, chunks_of};
use crate::base::{RequestContext, ServiceError, local_at, validate};

impl Catalogue {
    /// Returns a current file that its policy makes public; with only one of its chunks, if `chunk_id` is not empty.
    ///
    /// The mode of authentication makes no difference.
    ///
    /// # Errors
    /// [`ServiceError`]; `Forbidden` if the file is not public, and `Rejected` if it is missing from a public folder.
    pub async fn public_file(
        &self,
        file_id: String,
        chunk_id: String,
        context: &RequestContext,
    ) -> Result<At<FileDetails>, ServiceError> {
        let id: FileId = validate::id(&self.base.limits.for_files(), "file_id", file_id)?;
        let chunk: Option<ChunkId> = validate::optional_id(&self.base.limits, "chunk_id", chunk_id)?;
        // The policy comes first, so that neither the response nor its delay tells anything about other files.
        let mut reads = ReadSet {
            file_policies: vec![id.clone()],
            ..ReadSet::default()
        };
        let rules = self
            .base
            .view("the policies", reads.clone(), context.freshness, context.deadline)
            .await?;
        let not_public = || ServiceError::Forbidden {
            reason: format!("file {id} is not public"),
        };
        if rules.value.policies.publicity_once_extended(&id) == Publicity::Off {
            return Err(not_public());
        }

        reads.files.push(id.clone());
        match &chunk {
            Some(chunk) => reads.chunks.push(chunk.clone()),
            None => reads.file_chunks.push((id.clone(), usize::MAX)),
        }
        let At { index, value: view } = self
            .base
            .view("the file", reads, local_at(rules.index), context.deadline)
            .await?;
        let missing = || ServiceError::Rejected {
            rejection: Rejection::missing(&id),
            index,
        };
        let row = view.files.get(&id).filter(|row| *row.kind() == FileKind::Regular);
        let row = row.ok_or_else(missing)?;
        if !view.policies.publicity(&id).covers(row) {
            return Err(not_public());
        }
        let mut file = FileRow {
            owner: None,
            ..row.clone()
        };
        let chunks = match &chunk {
            None => chunks_of(&id, &file, file.chunks.iter(), &view)?,
            Some(chunk) => {
                let entry = file.chunks.iter().find(|entry| entry.id == *chunk);
                chunks_of(&id, &file, [entry.ok_or_else(missing)?].into_iter(), &view)?
            }
        };
        if let Some(metadata) = &mut file.metadata {
            metadata.values.remove(Metadata::TAGS);
        }
        let value = FileDetails {
            id,
            chunks,
            last_accessed: file.created_at,
            file,
        };
        Ok(At { index, value })
    }

    /// Returns the CORS rules of a bucket. They are empty if it has none, or does not exist.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn cors_rules(
        &self,
        bucket: &str,
        context: &RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let bucket: FileId = validate::id(&self.base.limits.for_files(), "id", bucket.to_owned())?;
        let entry = FileId::from(format!("{bucket}/").as_str());
        let At { index, value: view } = self.base.view_of_files(&[&entry], context).await?;
        let metadata = view.files.get(&entry).and_then(|row| row.metadata.as_ref());
        let rules = metadata.and_then(|metadata| metadata.values.get(Metadata::CORS_RULES));
        Ok(At {
            index,
            value: rules.cloned().unwrap_or_default(),
        })
    }
}
