//! Routes for stored files, their history and their chunks.

use reqwest::header::{ACCEPT_ENCODING, HeaderName, HeaderValue, IF_MATCH, InvalidHeaderValue};
use serde_json::Value;
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{
    DeletedFile, FileRecord, FileSummary, FindChunksRequest, FindChunksResponse, IssueTicketsRequest,
    IssueTicketsResponse, ListFolderResponse, PurgeVersionsRequest, PurgeVersionsResponse,
    RestoreFileRequest, RestoreFileResponse,
};
use zephyrfs_proto::rest::{
    ChangeFilesRequest, ChangeFilesResponse, ChunkDetails, CorsRules, FileAccess, FindFilesRequest,
    FindFilesResponse, GetFileInfoResponse, List, Success,
};

use super::{Api, ApiCall, Batch, Pages};
use crate::{ClientError, Moment, Request, RetrySafety};

/// A version of a file other than the current one.
#[derive(Debug, Clone, Copy)]
pub enum FileVersion<'v> {
    /// The version of a moment in the file's history.
    At(&'v Moment),
    /// The content of the unfinished upload with this id.
    Upload(&'v str),
}

/// The entries that [`Api::folder`] lists.
#[derive(Debug, Clone, Copy, Default)]
pub struct FolderQuery<'q> {
    /// The start of their ids.
    pub prefix: &'q str,
    /// List only the entry whose id is the prefix.
    pub exact: bool,
    /// Sum up the ids that contain this text after the prefix as folders. If it is empty, all entries are listed.
    pub delimiter: &'q str,
    /// List only what sorts after this id.
    pub start_after: &'q str,
    /// List the entries of this moment.
    pub at: Option<&'q Moment>,
    /// For an id that had no version at that moment, list its next one.
    pub with_later: bool,
    /// Name the subfolders and files whose history is incomplete, and list the rest.
    pub skip_unknown: bool,
    /// Count the files and the bytes of each folder.
    pub with_sizes: bool,
    /// Count the copies of each file.
    pub with_copies: bool,
    /// List one digest for each encrypted file instead of two: its hash ends after the id of its key, and its content id is a digest
    /// of both values.
    pub short_seals: bool,
}

impl FolderQuery<'_> {
    fn add_to<'r>(&self, request: Request<'r>) -> Request<'r> {
        let mut request = request
            .query("prefix", self.prefix)
            .flag("exact", self.exact)
            .flag("with_later", self.with_later)
            .flag("skip_unknown", self.skip_unknown)
            .flag("with_sizes", self.with_sizes)
            .flag("with_copies", self.with_copies);
        // A mirror reads all pages, often over a home line. For other callers, compression would only cost time.
        if self.with_copies {
            request = request.header(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        if self.short_seals {
            request = request.header(
                HeaderName::from_static("prefer"),
                HeaderValue::from_static("short-seals"),
            );
        }
        if !self.delimiter.is_empty() {
            request = request.query("delimiter", self.delimiter);
        }
        if !self.start_after.is_empty() {
            request = request.query("start_after", self.start_after);
        }
        if let Some(moment) = self.at {
            request = moment.add_to(request);
        }
        request
    }
}

/// A list that [`Api::forward_page`] can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileList {
    /// That of [`Api::folder`].
    Folder,
    /// That of [`Api::deleted_files`].
    Deleted,
    /// That of [`Api::check_files`].
    Health,
}

impl Api {
    /// Returns a file with its chunks; `None` if it does not exist.
    pub async fn file(&self, id: &str) -> Result<Option<FileRecord>, ClientError> {
        let found = self.file_info(id).optional().await?;
        Ok(found.and_then(|found| found.file_info))
    }

    /// Returns a file with its chunks.
    pub fn file_info<'r>(&self, id: &'r str) -> ApiCall<'r, GetFileInfoResponse> {
        self.call(op::GetFileInfo, [id]).long()
    }

    /// Like [`Self::file_info`], with the nodes and tickets for the first chunk.
    #[doc(hidden)]
    pub fn file_access<'r>(&self, id: &'r str) -> ApiCall<'r, FileAccess> {
        self.call(op::GetFileAccess, [id]).long()
    }

    /// Returns a file that its policy makes public, with the nodes and tickets for its first chunk, or only for the given one.
    pub fn public_file<'r>(&self, id: &'r str, chunk_id: Option<&str>) -> ApiCall<'r, FileAccess> {
        self.call(op::GetPublicFile, [id])
            .optional_query("chunk_id", chunk_id)
            .long()
    }

    /// Returns the CORS rules of a bucket.
    pub fn cors_rules<'r>(&self, bucket: &'r str) -> ApiCall<'r, CorsRules> {
        self.call(op::GetCorsRules, [bucket])
    }

    /// Returns a file without its chunks; `None` if it does not exist. This uses the route of [`Self::folder`].
    pub async fn file_summary(&self, id: &str) -> Result<Option<FileSummary>, ClientError> {
        self.first_in_folder(&FolderQuery {
            prefix: id,
            exact: true,
            ..FolderQuery::default()
        })
        .await
    }

    /// Returns the first entry that [`Self::folder`] lists.
    pub async fn first_in_folder(&self, query: &FolderQuery<'_>) -> Result<Option<FileSummary>, ClientError> {
        let mut pages = self.folder(query).with_page_size(1);
        while let Some(mut page) = pages.next_page().await? {
            if let Some(entry) = page.items.pop() {
                return Ok(entry.file);
            }
        }
        Ok(None)
    }

    /// Returns an earlier or an unfinished version of a file, with its chunks.
    pub fn file_version(&self, id: &str, version: FileVersion<'_>) -> ApiCall<'static, GetFileInfoResponse> {
        let call = self.call(op::GetFileVersion, []).query("id", id).long();
        match version {
            FileVersion::At(moment) => call.map_request(|request| moment.add_to(request)),
            FileVersion::Upload(upload_id) => call.query("upload_id", upload_id),
        }
    }

    /// Lists the regular files whose ids start with `prefix`.
    pub fn files(&self, prefix: &str) -> Pages<List<FileSummary>> {
        // Without the parameter `id`, all items are summaries.
        Pages::new(self, self.request(op::ListFiles, [])).with_prefix(prefix)
    }

    /// Like [`Self::files`], with links and the entries of folders.
    pub fn entries(&self, prefix: &str) -> Pages<List<FileSummary>> {
        self.files(prefix).with_filter("all_kinds", "true")
    }

    /// Lists a folder. Unlike [`Self::entries`], this can sum up subfolders and look into the past.
    pub fn folder(&self, query: &FolderQuery<'_>) -> Pages<ListFolderResponse> {
        self.pages(op::ListFolder)
            .map_request(|request| query.add_to(request))
    }

    /// Returns one page of a list to a proxy, which passes on the query parameters of its own caller. The coordinator checks them.
    pub fn forward_page(
        &self,
        list: FileList,
        parameters: Vec<(&'static str, String)>,
    ) -> ApiCall<'static, Value> {
        let mut request = match list {
            FileList::Folder => self.request(op::ListFolder, []),
            FileList::Deleted => self.request(op::ListDeletedFiles, []),
            FileList::Health => self.request(op::CheckFiles, []),
        };
        request.query = parameters;
        ApiCall::new(self, Ok(request)).long()
    }

    /// Deletes a file. It can be restored for a while.
    pub fn delete_file<'r>(&self, id: &'r str) -> ApiCall<'r, Success> {
        self.call(op::DeleteFile, [id])
    }

    /// Copies, moves, deletes or restores files. Each has its own result.
    pub async fn change_files(
        &self,
        changes: &ChangeFilesRequest,
    ) -> Result<Batch<ChangeFilesResponse>, ClientError> {
        self.call_with(op::ChangeFiles, [], changes).batch().await
    }

    /// Returns files or versions with their chunks. If those are many, only the first files get a result.
    pub async fn find_files(
        &self,
        files: &FindFilesRequest,
    ) -> Result<Batch<FindFilesResponse>, ClientError> {
        self.call_with(op::FindFiles, [], files).batch().await
    }

    /// Deletes a file if it has this hash. Otherwise the call fails with status 412.
    ///
    /// # Errors
    /// If the hash does not fit in a header.
    pub fn delete_file_with_hash<'r>(
        &self,
        id: &'r str,
        hash: &str,
    ) -> Result<ApiCall<'r, Success>, InvalidHeaderValue> {
        let condition = HeaderValue::try_from(format!("\"{hash}\""))?;
        let deletion = self.delete_file(id);
        Ok(deletion.map_request(|request| request.header(IF_MATCH, condition)))
    }

    /// Deletes a file if it exists. This needs no idempotency key, because the caller does not learn whether it existed.
    pub async fn discard_file(&self, id: &str) -> Result<(), ClientError> {
        let deletion = self.delete_file(id).with_retry_safety(RetrySafety::Idempotent);
        deletion.optional().await?;
        Ok(())
    }

    /// Lists the deleted and replaced versions of the files whose ids start with `prefix`.
    pub fn deleted_files(&self, prefix: &str) -> Pages<List<DeletedFile>> {
        self.pages(op::ListDeletedFiles).with_prefix(prefix)
    }

    /// Like [`Self::deleted_files`], with the versions that differ from the next one only in their attributes.
    pub fn all_versions(&self, prefix: &str) -> Pages<List<DeletedFile>> {
        self.deleted_files(prefix).with_filter("with_updates", "true")
    }

    /// Discards the content of all deleted and replaced versions of a file.
    pub fn purge_versions(&self, request: &PurgeVersionsRequest) -> ApiCall<'static, PurgeVersionsResponse> {
        self.call_with(op::PurgeVersions, [], request).slow_on_purpose()
    }

    /// Makes a deleted or replaced version current again.
    pub fn restore_file(&self, version: &RestoreFileRequest) -> ApiCall<'static, RestoreFileResponse> {
        self.call_with(op::RestoreFile, [], version)
    }

    /// Returns a chunk with its nodes.
    pub fn chunk<'r>(&self, id: &'r str) -> ApiCall<'r, ChunkDetails> {
        self.call(op::GetChunk, [id])
    }

    /// Returns the nodes of several chunks.
    pub fn find_chunks(&self, chunks: &FindChunksRequest) -> ApiCall<'static, FindChunksResponse> {
        self.call_with(op::FindChunks, [], chunks)
    }

    /// Returns tickets, with which storage nodes permit transfers of chunks.
    pub fn issue_tickets(&self, chunks: &IssueTicketsRequest) -> ApiCall<'static, IssueTicketsResponse> {
        self.call_with(op::IssueTickets, [], chunks)
    }
}
