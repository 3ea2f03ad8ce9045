//! Checks of callers that may only change some files: storage nodes, and credentials with prefixes.

use std::collections::BTreeSet;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{Author, BeginUpload, ComposeFile};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ChunkId, FileId, Stage};
use zephyrfs_core::row::FileRow;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::panics;
use zephyrfs_tls::{ChunkOperation, Permission, Receipt};

use super::Access;
use super::tickets::{holder_of, key_row, public_key};
use crate::base::{Reach, RequestContext, ServiceError, local};

/// Maximum number of keys in the receipts of one upload. Each replica has one.
const MAX_KEYS: usize = 100;

/// Number of outer folders of a file whose owners are checked.
const MAX_DEPTH: usize = 16;

/// Checks that the caller may move, or else read, a file or a version.
fn check_stored_source(file: &FileId, is_moved: bool, context: &RequestContext) -> Result<(), ServiceError> {
    let scope = &context.scope;
    let Some(identity) = scope.identity() else {
        return Ok(());
    };
    let (verb, reach) = if is_moved {
        ("move", identity.reach(Permission::DeleteFiles))
    } else {
        ("read", identity.reach_for(ChunkOperation::Read))
    };
    if !reach.is_some_and(|reach| reach != Reach::OwnNode && reach.includes(file.parts().0)) {
        scope.forbid(format!("{} may not {verb} {}", identity.name, file.describe()))?;
    }
    Ok(())
}

impl Access {
    /// Returns the author for a command that changes `files`. The rules check it together with the change. While they must not
    /// refuse, it is checked here, except for files that `keeps` says the command leaves as they are.
    pub(crate) async fn author_for(
        &self,
        files: &[&FileId],
        keeps: impl Fn(&FileRow) -> bool,
        context: &RequestContext,
    ) -> Result<Author, ServiceError> {
        for file in files {
            context.scope.check_file(file)?;
        }
        let author = context.scope.author();
        if author == Author::Trusted || context.scope.is_enforced() {
            return Ok(author);
        }
        self.check_owner(files, keeps, context).await?;
        Ok(Author::Trusted)
    }

    /// Checks the permissions for the target and each source, and records the author and its proofs. `receipts` are by source.
    pub(crate) async fn authorize(
        &self,
        command: &mut ComposeFile,
        receipts: Vec<Vec<String>>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        command.author = self.author_for(&[&command.target], |_| false, context).await?;
        self.check_place((&command.target.public(), ByteSize::new(u64::MAX)), context)
            .await?;
        for (source, receipts) in command.sources.iter_mut().zip(receipts) {
            let (file, scope) = (&source.file, &context.scope);
            if file.stage() == Stage::Upload {
                scope.check_file(file)?;
                let needs_receipts = source.is_fresh() && scope.prefixes().is_some();
                source.is_proven = needs_receipts
                    && self
                        .check_receipts(file, command.deferred.as_deref(), receipts, context)
                        .await?
                    || command.author == Author::Trusted;
            } else {
                check_stored_source(file, command.removes_sources, context)?;
            }
        }
        if let Some(origin) = &command.origin {
            check_stored_source(&origin.file, true, context)?;
        }
        Ok(())
    }

    /// Checks that a storage node creates no file in a folder of someone else, or with the name of one. Its owner would read the file
    /// back with the folder, or could no longer store it. A quota is for nodes only if the first file below it belongs to one.
    pub(crate) async fn check_place(
        &self,
        (file, size): (&FileId, ByteSize),
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let ref author @ Author::Node(ref node, _) = context.scope.author() else {
            return Ok(());
        };
        let id = file.as_str();
        let slashes = id.match_indices('/').take(MAX_DEPTH);
        let above = slashes.flat_map(|(slash, _)| [&id[..slash], &id[..=slash]]);
        let reads = ReadSet {
            files: above.chain([id]).map(FileId::from).collect(),
            policies: true,
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the folders", reads, local(), context.deadline)
            .await?
            .value;
        let grows = view.files.get(file).is_none_or(|row| size > row.size);
        if let Some(prefix) = view
            .policies
            .quota_of(file)
            .filter(|prefix| grows && !prefix.is_empty())
        {
            let first = self
                .base
                .files_below((Stage::Current, prefix), None, 1, local(), context.deadline)
                .await?
                .value
                .items
                .pop();
            // A node may have chosen its id, so that says nothing about whose prefix it is.
            if first.is_none_or(|(_, row)| row.owner.is_none()) {
                context.scope.forbid(format!(
                    "file {id}: the quota of {prefix:?} is not for storage nodes such as {node}"
                ))?;
            }
        }
        if view.files.contains_key(file) {
            return Ok(());
        }
        let folder = format!("{}/", id.trim_end_matches('/'));
        let below = self
            .base
            .files_below((Stage::Current, &folder), None, 1, local(), context.deadline)
            .await?
            .value;
        let mut others = view.files.into_iter().chain(below.items);
        others
            .find(|(_, row)| !author.may_change(row))
            .map_or(Ok(()), |(other, _)| {
                context.scope.forbid(format!(
                    "file {id}: {other} belongs to someone else; a storage node must use folders of its own"
                ))
            })
    }

    /// Checks that a storage node owns those of the files that exist.
    pub(crate) async fn check_owner(
        &self,
        files: &[&FileId],
        keeps: impl Fn(&FileRow) -> bool,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let author @ Author::Node(..) = context.scope.author() else {
            return Ok(());
        };
        let At { index, value: view } = self.base.view_of_files(files, context).await?;
        let mut changed = view.files.iter().filter(|(_, row)| !keeps(row));
        match changed.find_map(|(id, row)| author.check(id, Some(row)).err()) {
            Some(rejection) => context.scope.refuse(ServiceError::Rejected { rejection, index }),
            None => Ok(()),
        }
    }

    /// Returns the chunks for which a caller with prefixes needs no receipt when it uploads a file; `None` if it needs none at all.
    pub(crate) async fn proven_chunks(
        &self,
        file: &FileId,
        context: &RequestContext,
    ) -> Result<Option<BTreeSet<ChunkId>>, ServiceError> {
        if context.scope.prefixes().is_none() {
            return Ok(None);
        }
        let view = self.base.view_of_files(&[file], context).await?.value;
        Ok(Some(readable_chunks(view.files.get(file))))
    }

    /// Returns true if a caller with prefixes has shown that it had the content of an upload. Otherwise it could read any chunk
    /// whose id it knows, by naming it in a file of its own.
    pub(crate) async fn check_receipts(
        &self,
        upload: &FileId,
        deferred: Option<&BeginUpload>,
        receipts: Vec<String>,
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        let file = upload.public();
        let keys: BTreeSet<&str> = receipts
            .iter()
            .filter_map(|receipt| Some(Receipt::parse(receipt)?.key))
            .collect();
        let reads = ReadSet {
            files: vec![upload.clone(), file.clone()],
            named: keys.into_iter().filter_map(key_row).take(MAX_KEYS).collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the upload", reads, Freshness::default(), context.deadline)
            .await?
            .value;
        let deferred = deferred.map(|begin| &begin.registration);
        let chunks = match (
            deferred.filter(|begin| begin.file == *upload),
            view.files.get(upload),
        ) {
            (Some(begin), _) => match begin.listed_chunks() {
                Ok(chunks) => chunks,
                // The commit reports that.
                Err(_) => return Ok(false),
            },
            (None, Some(row)) => row.chunks.to_vec(),
            // The commit reports that, or repeats its earlier result.
            (None, None) => return Ok(false),
        };
        let holder = holder_of(context.scope.identity());
        let find_unproven = move || {
            let mut proven = readable_chunks(view.files.get(&file));
            for (chunk, receipt) in chunks.iter().zip(&receipts) {
                let is_valid = |receipt: Receipt<'_>| {
                    public_key(&view, receipt.key)
                        .is_some_and(|key| receipt.is_for(key, &holder, chunk.id.as_str()))
                };
                if !proven.contains(&chunk.id) && Receipt::parse(receipt).is_some_and(is_valid) {
                    proven.insert(chunk.id.clone());
                }
            }
            chunks
                .iter()
                .map(|chunk| &chunk.id)
                .find(|id| !proven.contains(*id))
                .cloned()
        };
        if let Some(chunk) = panics::blocking(find_unproven)
            .await
            .map_err(|_| ServiceError::Internal)?
        {
            context.scope.refuse(ServiceError::NoReceipt { chunk })?;
        }
        Ok(true)
    }
}

/// Returns the chunks that the readers of a file may read.
pub(crate) fn readable_chunks(file: Option<&FileRow>) -> BTreeSet<ChunkId> {
    let proven = file.filter(|file| !file.provenance.is_unproven);
    proven
        .iter()
        .flat_map(|file| file.chunks.iter())
        .map(|chunk| chunk.id.clone())
        .collect()
}
