//! Lists of objects, in their three formats.

use std::ffi::OsStr;

use axum::response::Response;
use data_encoding::BASE64URL_NOPAD;
use percent_encoding::utf8_percent_encode;
use zephyrfs_client::{Request, escape};
use zephyrfs_proto::coordinator::{FileSummary, ListFolderResponse};

use super::call::{Call, id_of, key_of};
use super::xml::Xml;
use crate::failure::{Code, Result};
use crate::files::PATH;

pub(super) const MAX_PAGE: usize = 1_000;

/// A file, or else a common prefix.
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) file: Option<FileSummary>,
}

impl Call {
    pub(super) fn page_size(&self, name: &str) -> Result<usize> {
        Ok(self.number(name)?.unwrap_or(MAX_PAGE).min(MAX_PAGE))
    }

    pub(super) fn encoding(&self) -> Option<&str> {
        self.parameter("encoding-type").filter(|name| *name == "url")
    }

    pub(super) fn encoded(&self, key: &str) -> String {
        self.encoding()
            .map_or_else(|| key.to_owned(), |_| utf8_percent_encode(key, PATH).to_string())
    }

    /// Returns a full page, and its last id if more follow. The pages of the coordinator can be short.
    pub(super) async fn entries(
        &self,
        (prefix, delimiter, after): (&str, &str, &str),
        limit: usize,
        keep: impl Fn(&Entry) -> bool,
    ) -> Result<(Vec<Entry>, Option<String>)> {
        let (mut entries, mut token, mut spare) = (Vec::new(), Some(String::new()), 1);
        while entries.len() <= limit
            && let Some(page_token) = token
        {
            spare = MAX_PAGE.min(spare * 4);
            let list = Request::get(["folder"])
                .query("prefix", prefix)
                .query("delimiter", delimiter)
                .query("start_after", after);
            let page: ListFolderResponse = self
                .files
                .ask(
                    list.query("page_token", page_token)
                        .query("limit", MAX_PAGE.min(limit - entries.len() + spare).to_string()),
                )
                .await?;
            let files = page
                .items
                .into_iter()
                .filter_map(|item| item.file)
                .map(|file| Entry {
                    id: file.file_id.clone(),
                    file: Some(file),
                });
            entries.extend(
                files
                    .chain(page.folders.into_iter().map(|folder| Entry {
                        id: folder.prefix,
                        file: None,
                    }))
                    .filter(&keep),
            );
            token = page.next_page_token.filter(|token| !token.is_empty());
        }
        entries.sort_by(|one, other| one.id.cmp(&other.id));
        let has_more = entries.len() > limit;
        entries.truncate(limit);
        let last = entries.last().filter(|_| has_more).map(|last| last.id.clone());
        Ok((entries, last))
    }

    /// Returns the id after which a list starts. Escaped control characters sort late, which only suits a marker that was listed.
    async fn position(&self, marker: &str) -> Result<String> {
        if let Some(token) = self
            .parameter("continuation-token")
            .filter(|token| !token.is_empty())
        {
            let id = BASE64URL_NOPAD
                .decode(token.as_bytes())
                .ok()
                .and_then(|id| String::from_utf8(id).ok());
            return id.ok_or_else(|| Code::InvalidArgument.with("the continuation token comes from no list"));
        }
        let id = id_of(&self.bucket, marker);
        Ok(match marker.split_once(char::is_control) {
            Some((start, _)) if self.files.first_file(&id, "").await?.is_none() => id_of(&self.bucket, start),
            _ => id,
        })
    }

    pub(super) async fn list_objects(&self) -> Result<Response> {
        let given = |name| self.parameter(name).unwrap_or_default();
        let (has_versions, has_tokens) = (self.parameter("versions").is_some(), given("list-type") == "2");
        let marker = given(if has_versions {
            "key-marker"
        } else if has_tokens {
            "start-after"
        } else {
            "marker"
        });
        let (prefix, delimiter, limit) = (given("prefix"), given("delimiter"), self.page_size("max-keys")?);
        // A client would copy a symbolic link as an empty file.
        let is_object = |entry: &Entry| {
            entry
                .file
                .as_ref()
                .and_then(|file| file.attributes.as_ref())
                .is_none_or(|attributes| attributes.kind != "link")
        };
        let (entries, last) = self
            .entries(
                (
                    &id_of(&self.bucket, prefix),
                    &escape(OsStr::new(delimiter)),
                    &self.position(marker).await?,
                ),
                limit,
                is_object,
            )
            .await?;
        if entries.is_empty() {
            self.require_bucket(&self.bucket).await?;
        }
        let (key, unless_empty) = (
            |id: &str| self.encoded(&key_of(id)),
            |text: &str| (!text.is_empty()).then(|| self.encoded(text)),
        );
        // Clients do not decode this field of the first format.
        let prefix = if has_tokens || has_versions {
            self.encoded(prefix)
        } else {
            prefix.to_owned()
        };
        let mut xml = Xml::default()
            .text("Name", &self.bucket)
            .text("Prefix", prefix)
            .optional("Delimiter", unless_empty(delimiter))
            .text("MaxKeys", limit)
            .optional("EncodingType", self.encoding())
            .text("IsTruncated", last.is_some());
        xml = if has_versions {
            xml.text("KeyMarker", self.encoded(marker))
                .optional("NextKeyMarker", last.as_deref().map(key))
                .optional("NextVersionIdMarker", last.map(|_| "null"))
        } else if has_tokens {
            xml.text("KeyCount", entries.len())
                .optional("StartAfter", unless_empty(marker))
                .optional("ContinuationToken", self.parameter("continuation-token"))
                .optional(
                    "NextContinuationToken",
                    last.map(|id| BASE64URL_NOPAD.encode(id.as_bytes())),
                )
        } else {
            xml.text("Marker", self.encoded(marker))
                .optional("NextMarker", last.as_deref().map(key))
        };
        let object = |file: &FileSummary| {
            let xml = Xml::default()
                .text("Key", key(&file.file_id))
                .time("LastModified", file.written_at)
                .text("ETag", self.files.digests_of(file).quoted())
                .text("Size", file.file_size)
                .text("StorageClass", "STANDARD");
            let xml = if has_versions {
                xml.text("VersionId", "null").text("IsLatest", true)
            } else {
                xml
            };
            if has_tokens && given("fetch-owner") != "true" {
                xml
            } else {
                xml.owner("Owner")
            }
        };
        let (root, item) = if has_versions {
            ("ListVersionsResult", "Version")
        } else {
            ("ListBucketResult", "Contents")
        };
        xml = xml.groups(
            item,
            entries.iter().filter_map(|entry| entry.file.as_ref()).map(object),
        );
        xml = xml.groups(
            "CommonPrefixes",
            entries
                .into_iter()
                .filter(|entry| entry.file.is_none())
                .map(|entry| Xml::default().text("Prefix", key(&entry.id))),
        );
        self.answer(root, xml).await
    }
}
