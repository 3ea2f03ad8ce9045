//! The links of gateways. They are named rows, which expire by themselves.
//!
//! The id of a row is `link-AUTHOR-ID`. So a caller can reach only its own links, and one scan lists them.
//!
//! The author is a user if the caller stands for one, and otherwise the caller's credential. The link of a user can have a token
//! of its own, which opens only its file or folder and ends with it.

use std::time::Duration;

use zephyrfs_core::command::{NamedChange, PAGE, UserStep};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{
    DropRoom, FileRow, Fingerprint, Link, LinkOperation, LinkRow, NewRow, Ownership, Purpose, User,
};
use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_proto::rest;
use zephyrfs_runtime::prefix;
use zephyrfs_tls::{Permission, Role};

use super::{Access, user_token};
use crate::base::{Fingerprinter, Identity, RequestContext, Scope, ServiceError, local, local_at, validate};

/// Links of one author that have not expired.
const MAX_LINKS: usize = 1_000;

/// Longest life of a link with its own token. No gateway makes a longer one.
const MAX_TOKEN_LIFE: Duration = Duration::from_hours(7 * 24);

fn start_for(author: &str) -> String {
    format!("link-{}-", &blake3::hash(author.as_bytes()).to_hex()[..32])
}

fn start_for_user(user: &User) -> String {
    start_for(&format!("user {}", user.id))
}

/// Returns the caller's user, if the caller manages that user's links.
fn managed_user(scope: &Scope) -> Option<&User> {
    let ownership = scope.ownership().filter(|ownership| ownership.is_principal());
    ownership.map(|ownership| &ownership.user)
}

/// Returns the id that the token of a user's link has, if it has one.
fn token_id_of(user: &User, link_id: &str) -> String {
    user.start_of_tokens() + link_id.get(..8).unwrap_or_default()
}

/// Returns the start of the ids of the caller's rows. All callers without credentials count as one.
fn start_of_rows(scope: &Scope) -> String {
    match managed_user(scope) {
        Some(user) => start_for_user(user),
        None => start_for(&scope.identity().map(Identity::key).unwrap_or_default()),
    }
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
    fn of(id: &str, row: LinkRow, now: Timestamp) -> Option<Self> {
        (now < row.expires_at).then(|| Self {
            id: id.to_owned(),
            row,
        })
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
        if matches!(
            context.scope.ownership(),
            Some(Ownership {
                purpose: Purpose::Link(_),
                ..
            })
        ) {
            return Err(refusal("the token of a link cannot create links"));
        }
        let own_token = request.token.clone();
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
        let valid_for = match own_token {
            Some(_) => valid_for.min(MAX_TOKEN_LIFE),
            None => valid_for,
        };
        let link = Link {
            file: file.clone(),
            operation,
            named_since,
        };
        let row = NewRow::link(link.clone(), valid_for.into());
        let stored = StoredLink {
            id: own_token.as_ref().map_or_else(
                || format!("{:016x}", rand::random::<u64>()),
                |token| token.link_id.clone(),
            ),
            row: LinkRow {
                link,
                created_at: now,
                expires_at: now.plus(valid_for.into()),
            },
        };
        let row_id = start_of_rows(&context.scope) + &stored.id;
        let token = own_token
            .map(|token| token_of_link(&token, &stored.row.link, valid_for, &context.scope))
            .transpose()?;
        let token_id = token.as_ref().map(|(id, _)| id.clone()).unwrap_or_default();
        let creation = async {
            let Some((user, token)) = managed_user(&context.scope).zip(token) else {
                let change = NamedChange::Create(row);
                return self.change_named_row(row_id, change, None, &context).await;
            };
            let step = UserStep::Grant {
                rows: vec![(row_id, row), token],
                by: context.scope.identity().and_then(Identity::token_id).cloned(),
            };
            self.change_user(user, step, &context).await
        };
        let index = context.scope.audit(&file, creation, |_| Some("shared")).await?;
        Ok(At {
            index,
            value: rest::LinkRecord {
                token_id,
                ..stored.into_record()
            },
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
        let reading = self.base.named_row(row_id, context.freshness, context.deadline);
        let At { index, value: row } = reading.await?;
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
        let mut index = self.change_link(&id, NamedChange::Revoke, &context).await?;
        if let Some(user) = managed_user(&context.scope) {
            let token_id = token_id_of(user, &id);
            let reads = ReadSet {
                named: vec![token_id.clone()],
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the token", reads, local_at(index), context.deadline);
            if is_token_of(&view.await?.value, &token_id, &id) {
                let step = UserStep::Revoke(vec![token_id]);
                index = self.change_user(user, step, &context).await?;
            }
        }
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
        let start = match context.scope.ownership() {
            Some(Ownership {
                user,
                purpose: Purpose::Link(own),
                ..
            }) if *own == id => start_for_user(user),
            _ => start_of_rows(&context.scope),
        };
        Ok(start + &id)
    }

    /// Returns true for the token of a link that was withdrawn or has lost its file, as far as this replica knows.
    pub(super) async fn has_link_ended(&self, token: &Ownership) -> Result<bool, ServiceError> {
        let Purpose::Link(id) = &token.purpose else {
            return Ok(false);
        };
        let row_id = start_for_user(&token.user) + id;
        let Some(LinkRow { link, .. }) = self.base.named_row(row_id, local(), None).await?.value else {
            return Ok(true);
        };
        let reads = ReadSet {
            files: vec![link.file.clone()],
            ..ReadSet::default()
        };
        let view = self.base.view("the file", reads, local(), None).await?.value;
        Ok(link.has_ended(view.files.get(&link.file)))
    }

    async fn stored_links(&self, context: &RequestContext) -> Result<At<Vec<StoredLink>>, ServiceError> {
        let index = self.catch_up(context).await?;
        let start = start_of_rows(&context.scope);
        let now = self.base.now();
        let rows = self.base.named_rows(&start).await?;
        let links = rows
            .into_iter()
            .filter_map(|(row_id, row)| StoredLink::of(row_id.strip_prefix(&start)?, row, now));
        Ok(At {
            index,
            value: links.collect(),
        })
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
            let user = managed_user(&context.scope);
            let token_of = |stored: &StoredLink| user.map(|user| token_id_of(user, &stored.id));
            let reads = ReadSet {
                files,
                named: batch.iter().filter_map(token_of).collect(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the files", reads, local_at(index), context.deadline);
            let view = view.await?.value;
            for stored in batch {
                let link = &stored.row.link;
                if link.has_ended(view.files.get(&link.file)) {
                    continue;
                }
                let token_id = token_of(&stored).filter(|token| is_token_of(&view, token, &stored.id));
                records.push(rest::LinkRecord {
                    token_id: token_id.unwrap_or_default(),
                    ..stored.into_record()
                });
            }
        }
        Ok(records)
    }
}

fn is_token_of(view: &View, token_id: &str, link_id: &str) -> bool {
    let ownership = view.token(token_id).and_then(|token| token.kind.ownership());
    ownership.is_some_and(|ownership| matches!(&ownership.purpose, Purpose::Link(id) if id == link_id))
}

/// Returns the row of a link's own token, with its id.
fn token_of_link(
    token: &rest::LinkToken,
    link: &Link,
    valid_for: Duration,
    scope: &Scope,
) -> Result<(String, NewRow), ServiceError> {
    let user = managed_user(scope)
        .ok_or_else(|| refusal("only a user's sign-in or device can give a link a token of its own"))?;
    let is_id = token.link_id.len() == 16 && super::tickets::is_hex(&token.link_id);
    let Some(digest) = blake3::Hash::from_hex(&token.digest).ok().filter(|_| is_id) else {
        return validate::invalid(
            "token",
            "must have a link_id of 16 hex digits, and a digest of 64",
        );
    };
    let file = link.file.as_str();
    let starts = if file.ends_with('/') {
        vec![file.to_owned()]
    } else {
        vec![format!("{file}{}", prefix::END)]
    };
    // Without enforced permissions, nothing else keeps the link inside the user's folder.
    if !file.starts_with(&user.folder) {
        return Err(refusal(&format!("{file} is not inside the user's folder")));
    }
    let ownership = Ownership {
        user: user.clone(),
        label: String::new(),
        purpose: Purpose::Link(token.link_id.clone()),
        is_narrowed: true,
    };
    let mut draft = user_token(ownership, starts, Fingerprint::from_bytes(digest.into()));
    draft.valid_for = Some(valid_for.into());
    if matches!(
        link.operation,
        LinkOperation::Read | LinkOperation::ReadVersion(_)
    ) {
        Role::Viewer.as_str().clone_into(&mut draft.role);
    }
    Ok((token_id_of(user, &token.link_id), draft.into()))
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
