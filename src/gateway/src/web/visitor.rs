//! Finds out with whose rights a request acts, and how far a link limits them.

use std::sync::Arc;

use axum::http::request::Parts;
use zephyrfs_client::Token;
use zephyrfs_proto::rest::{LinkOperation, LinkRecord};
use zephyrfs_runtime::UtcTime;

use crate::failure::{Code, Failure, Result};
use crate::files::{CallerFiles, Object, query_of, text};
use crate::forwarded::addresses_of;
use crate::gateway::Gateway;
use crate::secrets::{Grant, invalid_link};

/// Takes the place of the method in the grant for an archive of a folder.
pub(super) const ARCHIVE: &str = "ARCHIVE";

/// The sender of a request.
pub(super) struct Visitor {
    /// With all rights of the token. The holder of a link must get no more than [`Self::admit`] has checked.
    pub(super) files: CallerFiles,
    limit: Limit,
}

enum Limit {
    /// The token is the sender's own.
    None,
    /// An unlisted link, which may demand a [tag of the content](content_tag).
    Grant {
        content: Option<String>,
    },
    Link(LinkRecord),
}

/// There are no cookies, so other sites cannot make a browser send credentials.
pub(super) fn token_of(request: &Parts) -> Result<Option<Token>> {
    let parse = |value: &str| {
        let token = value
            .split_once(' ')
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .and_then(|(_, token)| token.parse().ok());
        token.ok_or_else(|| Code::Unauthenticated.with("expected the header `Authorization: Bearer TOKEN`"))
    };
    text(&request.headers, "authorization").map(parse).transpose()
}

/// Returns the files with the rights of the request's own token.
pub(super) fn own_files(gateway: &Arc<Gateway>, request: &Parts) -> Result<CallerFiles> {
    gateway.files(token_of(request)?, request)
}

/// Stands for the content of a file, without revealing its hash.
pub(super) fn content_tag(object: &Object) -> String {
    let record = &object.record;
    let hash = zephyrfs_client::proxy::first_hash(record, object.layout.key());
    let identity = format!("{} {} {hash}", record.file_id, record.created_at);
    blake3::hash(identity.as_bytes()).to_hex()[..16].to_owned()
}

/// Returns the method of a grant that applies only to one content.
pub(super) fn bound_method(method: &str, content: &str) -> String {
    format!("{method} {content}")
}

/// Returns the mark with which an unlisted link counts as its author's own use, and not as a visit. A browser sends no token
/// when it loads a file by itself, so the author is known only by the address. Elsewhere the link is that of a visitor.
pub(super) fn own_use_mark(gateway: &Gateway, request: &Parts, link: &str) -> String {
    let addresses = addresses_of(request).unwrap_or_default();
    gateway.secrets.own_use_mark(link, &addresses)
}

fn link_has_ended() -> Failure {
    Code::NoSuchKey.tell("This link has ended: it was withdrawn, or its file was deleted or moved.")
}

async fn record_of(files: &CallerFiles, id: &str) -> Result<LinkRecord> {
    match files.look_up(files.api().link(id)).await {
        Err(failure) if failure.code == Code::NoSuchKey => Err(link_has_ended()),
        found => found,
    }
}

fn permits(link: &LinkRecord, grant: &Grant<'_>) -> bool {
    let is_itself = grant.id == link.file_id;
    let is_within = link.file_id.ends_with('/') && grant.id.starts_with(&link.file_id);
    grant.version == link.version
        && match (link.operation, grant.method) {
            (LinkOperation::Read, "GET") => is_itself || is_within,
            (LinkOperation::Read, ARCHIVE) => is_within,
            (LinkOperation::Write, "PUT") | (LinkOperation::Delete, "DELETE") => is_itself,
            _ => false,
        }
}

impl Visitor {
    /// Admits the sender's own token, or a link that permits this grant.
    pub(super) async fn admit(gateway: &Arc<Gateway>, request: &Parts, grant: &Grant<'_>) -> Result<Self> {
        let mut query = query_of(&request.uri);
        let Some(link) = query.remove("link") else {
            return Ok(Self {
                files: own_files(gateway, request)?,
                limit: Limit::None,
            });
        };
        if let Some((files, record)) = open_listed(gateway, request, &link).await? {
            if !permits(&record, grant) {
                return Err(Code::AccessDenied.tell("This link does not allow that."));
            }
            return Ok(Self {
                files,
                limit: Limit::Link(record),
            });
        }
        let content = query.remove("content");
        let bound = content
            .as_deref()
            .map(|content| bound_method(grant.method, content));
        let grant = Grant {
            method: bound.as_deref().unwrap_or(grant.method),
            ..*grant
        };
        let token = gateway
            .secrets
            .open_link(&link, &grant, UtcTime::now().as_seconds())?;
        let mut files = gateway.files(token, request)?;
        // Hashes are compared in constant time.
        let expected = blake3::hash(own_use_mark(gateway, request, &link).as_bytes());
        if query
            .get("own")
            .is_none_or(|mark| blake3::hash(mark.as_bytes()) != expected)
        {
            files = files.into_visitor();
        }
        Ok(Self {
            files,
            limit: Limit::Grant { content },
        })
    }

    pub(super) const fn has_link(&self) -> bool {
        !matches!(self.limit, Limit::None)
    }

    pub(super) const fn has_listed_link(&self) -> bool {
        matches!(self.limit, Limit::Link(_))
    }

    /// Checks that a listed link is still valid. What was read before then belongs to the shared file or folder, and not to a
    /// later one with its name.
    pub(super) async fn confirm(&self) -> Result<()> {
        match &self.limit {
            Limit::Link(link) => record_of(&self.files, &link.id).await.map(drop),
            Limit::None | Limit::Grant { .. } => Ok(()),
        }
    }

    /// Like [`Self::confirm`], for any link and the file that it has opened.
    pub(super) async fn confirm_file(&self, object: &Object) -> Result<()> {
        match &self.limit {
            Limit::Grant { content: Some(tag) } if *tag != content_tag(object) => Err(link_has_ended()),
            _ => self.confirm().await,
        }
    }
}

/// Returns the rights of a listed link's author, and its record. Returns `None` for any other link.
async fn open_listed(
    gateway: &Arc<Gateway>,
    request: &Parts,
    link: &str,
) -> Result<Option<(CallerFiles, LinkRecord)>> {
    let Some(link) = gateway
        .secrets
        .open_listed_link(link, UtcTime::now().as_seconds())?
    else {
        return Ok(None);
    };
    let has_own_token = gateway.secrets.has_own_token(&link);
    let files = gateway.files(link.token, request)?.into_visitor();
    match record_of(&files, &link.id).await {
        Ok(record) => Ok(Some((files, record))),
        // Such a token ends together with its link.
        Err(failure) if has_own_token && failure.code == Code::Unauthenticated => Err(link_has_ended()),
        Err(failure) => Err(failure),
    }
}

/// Like [`open_listed`], for the link in a request. Returns `None` if it has none. The caller must apply the record.
pub(super) async fn listed_link_of(
    gateway: &Arc<Gateway>,
    request: &Parts,
) -> Result<Option<(CallerFiles, LinkRecord)>> {
    let Some(link) = query_of(&request.uri).remove("link") else {
        return Ok(None);
    };
    let opened = open_listed(gateway, request, &link).await?;
    opened.ok_or_else(invalid_link).map(Some)
}

#[cfg(test)]
mod tests {
    use super::{ARCHIVE, Grant, LinkOperation, LinkRecord, permits};

    #[test]
    fn link_permits_one_operation_on_exactly_its_file_or_folder() {
        use LinkOperation::{Delete, Drop, Read, Write};
        let requests = [
            ("GET", "a/b", ""),
            ("GET", "a/b", "1"),
            ("GET", "a/bc", ""),
            ("GET", "a/b/c", ""),
            ("GET", "a/b/c", "1"),
            (ARCHIVE, "a/", ""),
            (ARCHIVE, "a/b/", ""),
            ("PUT", "a/b", ""),
            ("PUT", "a/b/c", ""),
            ("DELETE", "a/b", ""),
            ("DELETE", "a/b/c", ""),
        ];
        for (operation, file_id, version, expected) in [
            (Read, "a/b", "", vec![("GET", "a/b", "")]),
            (Read, "a/b", "1", vec![("GET", "a/b", "1")]),
            (
                Read,
                "a/b/",
                "",
                vec![("GET", "a/b/c", ""), (ARCHIVE, "a/b/", "")],
            ),
            (Write, "a/b", "", vec![("PUT", "a/b", "")]),
            (Delete, "a/b", "", vec![("DELETE", "a/b", "")]),
            (Write, "a/b/", "", vec![]),
            (Drop, "a/b/", "", vec![]),
        ] {
            let link = LinkRecord {
                operation,
                file_id: file_id.to_owned(),
                version: version.to_owned(),
                ..LinkRecord::default()
            };
            let mut permitted = requests.to_vec();
            permitted.retain(|&(method, id, version)| permits(&link, &Grant { method, id, version }));
            assert_eq!(permitted, expected, "{link:?}");
        }
    }
}
