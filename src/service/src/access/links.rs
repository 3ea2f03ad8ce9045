//! The links of gateways. They are named rows, which expire by themselves.
//!
//! The id of a row is `link-AUTHOR-ID`. So a caller can reach only its own links, and one scan lists them.

use std::time::Duration;

use zephyrfs_core::command::{NamedChange, PAGE};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{DropRoom, FileRow, Link, LinkOperation, LinkRow, NamedRow, NewRow};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_core::{ReadSet, Rejection};
use zephyrfs_proto::rest;
use zephyrfs_runtime::prefix;
use zephyrfs_tls::Permission;

use super::Access;
use crate::base::{Fingerprinter, Identity, RequestContext, Scope, ServiceError, local_at, validate};

/// Links of one credential that have not expired.
const MAX_LINKS: usize = 1_000;

/// Returns the start of the ids of the caller's rows. All callers without credentials count as one.
fn start_of_rows(scope: &Scope) -> String {
    let author = scope.identity().map(Identity::key).unwrap_or_default();
    format!("link-{}-", &blake3::hash(author.as_bytes()).to_hex()[..32])
}

fn seconds(time: Timestamp) -> i64 {
    (time.as_millis() / 1_000).cast_signed()
}

/// A link whose row has not expired.
struct StoredLink {
    id: String,
    row: LinkRow,
}

impl StoredLink {
    fn of(id: &str, row: NamedRow, now: Timestamp) -> Option<Self> {
        match row {
            NamedRow::Link(row) if now < row.expires_at => Some(Self {
                id: id.to_owned(),
                row,
            }),
            _ => None,
        }
    }

    fn into_record(self) -> rest::LinkRecord {
        let record = rest::LinkRecord {
            id: self.id,
            file_id: self.row.link.file.to_string(),
            created_at: seconds(self.row.created_at),
            expires_at: seconds(self.row.expires_at),
            ..rest::LinkRecord::default()
        };
        let with = |operation| rest::LinkRecord {
            operation,
            ..record.clone()
        };
        match self.row.link.operation {
            LinkOperation::Read => record,
            LinkOperation::ReadVersion(version) => rest::LinkRecord { version, ..record },
            LinkOperation::Write => with(rest::LinkOperation::Write),
            LinkOperation::Delete => with(rest::LinkOperation::Delete),
            LinkOperation::Drop(room) => rest::LinkRecord {
                max_size: room.size.get(),
                used_size: room.used.get(),
                ..with(rest::LinkOperation::Drop)
            },
        }
    }
}

impl Access {
    /// Creates a link for the caller.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the caller has too many links.
    pub async fn create_link(
        &self,
        request: rest::CreateLinkRequest,
        valid_for: Duration,
        context: RequestContext,
    ) -> Result<At<rest::LinkRecord>, ServiceError> {
        let file: FileId = validate::id(&self.base.limits.for_files(), "file_id", request.file_id.clone())?;
        let operation = self.link_operation(request)?;
        let is_read = matches!(operation, LinkOperation::Read | LinkOperation::ReadVersion(_));
        check_rights(&context.scope, &file, is_read)?;

        let At { index, value: own } = self.stored_links(&context).await?;
        if own.len() >= MAX_LINKS {
            return Err(refusal(&format!(
                "these credentials have {MAX_LINKS} links; withdraw some, or wait until they expire"
            )));
        }
        let reads = ReadSet {
            files: vec![file.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the file", reads, local_at(index), context.deadline);
        let current = view.await?.value.files.get(&file).map(FileRow::named_since);
        let named_since = match (&operation, current) {
            (LinkOperation::ReadVersion(_), _) | (LinkOperation::Write, None) => None,
            (_, Some(since)) => Some(since),
            (_, None) => {
                let rejection = Rejection::FileNotFound { file };
                return Err(ServiceError::Rejected { rejection, index });
            }
        };

        let now = self.base.now();
        let credential_end = context.scope.identity().and_then(|identity| identity.expires_at);
        let valid_for = credential_end.map_or(valid_for, |end| {
            valid_for.min(Duration::from_secs(end.saturating_sub(now.as_millis() / 1_000)))
        });
        let link = Link {
            file: file.clone(),
            operation,
            named_since,
        };
        let change = NamedChange::Create(NewRow::link(link.clone(), valid_for.into()));
        let stored = StoredLink {
            id: format!("{:016x}", rand::random::<u64>()),
            row: LinkRow {
                link,
                created_at: now,
                expires_at: now.plus(valid_for.into()),
            },
        };
        let row_id = start_of_rows(&context.scope) + &stored.id;
        let creation = self.change_named_row(row_id, change, None, &context);
        let index = context.scope.audit(&file, creation, |_| Some("shared")).await?;
        Ok(At {
            index,
            value: stored.into_record(),
        })
    }

    fn link_operation(&self, request: rest::CreateLinkRequest) -> Result<LinkOperation, ServiceError> {
        let version = validate::plain_text("version", request.version, self.base.limits.max_id_length)?;
        let is_folder = request.file_id.ends_with('/');
        let has_size = request.max_size > 0;
        Ok(match (request.operation, version.is_empty(), has_size) {
            (rest::LinkOperation::Read, true, false) => LinkOperation::Read,
            (rest::LinkOperation::Read, false, false) if !is_folder => LinkOperation::ReadVersion(version),
            (rest::LinkOperation::Write, true, false) => LinkOperation::Write,
            (rest::LinkOperation::Delete, true, false) => LinkOperation::Delete,
            (rest::LinkOperation::Drop, true, true) if is_folder => {
                LinkOperation::Drop(DropRoom::new(ByteSize::new(request.max_size)))
            }
            _ => {
                return Err(refusal(
                    "only a link that reads a file can have a version; \
                     a link for dropping files needs a folder and max_size, and no other link has that size",
                ));
            }
        })
    }

    /// Returns the caller's links that are still valid.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_links(
        &self,
        context: RequestContext,
    ) -> Result<At<Vec<rest::LinkRecord>>, ServiceError> {
        let At { index, value: own } = self.stored_links(&context).await?;
        let value = self.still_valid(own, index, &context).await?;
        Ok(At { index, value })
    }

    /// Returns one of the caller's links.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if it has expired or was withdrawn, or if its file was deleted.
    pub async fn link(
        &self,
        id: String,
        context: RequestContext,
    ) -> Result<At<rest::LinkRecord>, ServiceError> {
        let row_id = self.row_of_link(&id, &context)?;
        let reads = ReadSet {
            named: vec![row_id.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the link", reads, context.freshness, context.deadline);
        let At { index, mut value } = view.await?;
        let row = value.named.remove(&row_id);
        let stored = row.and_then(|row| StoredLink::of(&id, row, self.base.now()));
        let mut valid = self.still_valid(Vec::from_iter(stored), index, &context).await?;
        match valid.pop() {
            Some(value) => Ok(At { index, value }),
            None => {
                let rejection = Rejection::TokenNotFound { token: id };
                Err(ServiceError::Rejected { rejection, index })
            }
        }
    }

    /// Ends one of the caller's links.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if it does not exist.
    pub async fn withdraw_link(&self, id: String, context: RequestContext) -> Result<At<()>, ServiceError> {
        let index = self.change_link(&id, NamedChange::Revoke, &context).await?;
        self.base.want_node_backups(context.deadline).await;
        Ok(At { index, value: () })
    }

    /// Counts a file against the room of one of the caller's links.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the link does not exist, or has no room.
    pub async fn count_drop(
        &self,
        id: String,
        request: rest::CountDropRequest,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let change = NamedChange::CountDrop {
            size: ByteSize::new(request.size),
            is_given_up: request.is_given_up,
        };
        let index = self.change_link(&id, change, &context).await?;
        Ok(At { index, value: () })
    }

    async fn change_link(
        &self,
        id: &str,
        change: NamedChange,
        context: &RequestContext,
    ) -> Result<AppliedIndex, ServiceError> {
        let row_id = self.row_of_link(id, context)?;
        let fingerprint = Fingerprinter::of("change_link")
            .text(&row_id)
            .text(&format!("{change:?}"))
            .finish();
        self.change_named_row(row_id, change, Some(fingerprint), context)
            .await
    }

    fn row_of_link(&self, id: &str, context: &RequestContext) -> Result<String, ServiceError> {
        let id: String = validate::id(&self.base.limits, "id", id.to_owned())?;
        Ok(start_of_rows(&context.scope) + &id)
    }

    async fn stored_links(&self, context: &RequestContext) -> Result<At<Vec<StoredLink>>, ServiceError> {
        let view = self.base.view(
            "the links",
            ReadSet::default(),
            context.freshness,
            context.deadline,
        );
        let index = view.await?.index;
        let start = start_of_rows(&context.scope);
        let now = self.base.now();
        let mut value = Vec::new();
        let mut scan = self.base.scan_named_rows().after(start.clone());
        while let Some(page) = scan.next_page().await? {
            for (row_id, row) in page {
                let Some(id) = row_id.strip_prefix(&start) else {
                    return Ok(At { index, value });
                };
                value.extend(StoredLink::of(id, row, now));
            }
        }
        Ok(At { index, value })
    }

    /// Leaves out the links whose files were deleted.
    async fn still_valid(
        &self,
        mut links: Vec<StoredLink>,
        index: AppliedIndex,
        context: &RequestContext,
    ) -> Result<Vec<rest::LinkRecord>, ServiceError> {
        let mut records = Vec::new();
        while !links.is_empty() {
            let batch: Vec<_> = links.drain(..links.len().min(PAGE)).collect();
            let mut files: Vec<_> = batch.iter().map(|stored| stored.row.link.file.clone()).collect();
            files.sort();
            files.dedup();
            let reads = ReadSet {
                files,
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the files", reads, local_at(index), context.deadline);
            let files = view.await?.value.files;
            let is_valid = |stored: &StoredLink| !stored.row.link.has_ended(files.get(&stored.row.link.file));
            records.extend(batch.into_iter().filter(is_valid).map(StoredLink::into_record));
        }
        Ok(records)
    }
}

fn refusal(reason: &str) -> ServiceError {
    ServiceError::ClusterRefused {
        reason: reason.to_owned(),
    }
}

/// A link cannot do more than its author. The author should learn that, rather than the recipient.
fn check_rights(scope: &Scope, file: &FileId, is_read: bool) -> Result<(), ServiceError> {
    scope.check_file(file)?;
    let writable = scope.prefixes_with(Permission::DeleteFiles);
    if is_read || prefix::covers_file(&writable, file.as_str()) {
        return Ok(());
    }
    scope.forbid(format!(
        "these credentials cannot change {file}, so their links cannot either"
    ))
}
