//! Lists of objects, in their two formats.

use std::ffi::OsStr;

use axum::response::Response;
use data_encoding::BASE64URL_NOPAD;
use percent_encoding::utf8_percent_encode;
use zephyrfs_client::api::FolderQuery;
use zephyrfs_client::escape;
use zephyrfs_proto::coordinator::FileSummary;

use super::call::{Call, id_of, key_of};
use super::xml::Xml;
use crate::failure::{Code, Result};
use crate::files::{Digests, PATH, is_symbolic_link};

pub(super) const MAX_PAGE: usize = 1_000;

/// A file, or else a common prefix.
pub(super) struct ListEntry {
    pub(super) id: String,
    pub(super) file: Option<FileSummary>,
    /// For a folder, that of its first entry.
    pub(super) created_at: i64,
}

impl Call {
    pub(super) fn page_size(&self, name: &str) -> Result<usize> {
        Ok(self.number(name)?.unwrap_or(MAX_PAGE).min(MAX_PAGE))
    }

    pub(super) fn encoding(&self) -> Option<&str> {
        self.parameter("encoding-type").filter(|name| *name == "url")
    }

    pub(super) fn encoded(&self, key: &str) -> String {
        if self.encoding().is_some() {
            utf8_percent_encode(key, PATH).to_string()
        } else {
            key.to_owned()
        }
    }

    /// Returns a full page, and its last id if more follow. The pages of the coordinator can be short.
    pub(super) async fn entries(
        &self,
        query: &FolderQuery<'_>,
        limit: usize,
        keep: impl Fn(&ListEntry) -> bool,
    ) -> Result<(Vec<ListEntry>, Option<String>)> {
        let mut entries = Vec::new();
        let mut pages = self.files.api().folder(query);
        // Some entries are not kept, so each request asks for a larger reserve.
        let mut spare = 1;
        while entries.len() <= limit {
            spare = MAX_PAGE.min(spare * 4);
            pages.set_page_size(limit - entries.len() + spare);
            let Some(page) = self.files.look_up(pages.next_page()).await? else {
                break;
            };
            let files = page
                .items
                .into_iter()
                .filter_map(|item| item.file)
                .map(|file| ListEntry {
                    id: file.file_id.clone(),
                    created_at: file.created_at,
                    file: Some(file),
                });
            let folders = page.folders.into_iter().map(|folder| ListEntry {
                id: folder.prefix,
                created_at: folder.first_created_at,
                file: None,
            });
            entries.extend(files.chain(folders).filter(&keep));
        }
        entries.sort_by(|one, other| one.id.cmp(&other.id));
        if entries.len() <= limit {
            return Ok((entries, None));
        }
        entries.truncate(limit);
        let last = entries.last().map(|last| last.id.clone());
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
        let has_tokens = given("list-type") == "2";
        let marker = given(if has_tokens { "start-after" } else { "marker" });
        let prefix = given("prefix");
        let delimiter = given("delimiter");
        let limit = self.page_size("max-keys")?;
        // A client would copy a symbolic link as an empty file.
        let is_object = |entry: &ListEntry| !entry.file.as_ref().is_some_and(is_symbolic_link);
        let query = FolderQuery {
            prefix: &id_of(&self.bucket, prefix),
            delimiter: &escape(OsStr::new(delimiter)),
            start_after: &self.position(marker).await?,
            ..FolderQuery::default()
        };
        let (entries, last) = self.entries(&query, limit, is_object).await?;
        if entries.is_empty() {
            self.require_bucket(&self.bucket).await?;
        }
        let key = |id: &str| self.encoded(&key_of(id));
        let unless_empty = |text: &str| {
            if text.is_empty() {
                None
            } else {
                Some(self.encoded(text))
            }
        };
        let prefix = if has_tokens || self.encoding().is_none() {
            self.encoded(prefix)
        } else {
            // Only some clients decode this field of the first format, so it escapes only what decoding would change.
            prefix.replace('%', "%25").replace('+', "%2B")
        };
        let mut xml = Xml::default()
            .text("Name", &self.bucket)
            .text("Prefix", prefix)
            .optional("Delimiter", unless_empty(delimiter))
            .text("MaxKeys", limit)
            .optional("EncodingType", self.encoding())
            .text("IsTruncated", last.is_some());
        xml = if has_tokens {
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
        let files = entries.iter().filter_map(|entry| entry.file.as_ref());
        let hashes: Vec<_> = files.map(|file| (&*file.file_id, &*file.file_hash)).collect();
        let keys = self.files.keys_of(&hashes).await?;
        let object = |file: &FileSummary| {
            let digests = Digests::of_summary(file, keys.of(&file.file_hash));
            let xml = Xml::default()
                .text("Key", key(&file.file_id))
                .time("LastModified", file.written_at)
                .text("ETag", digests.quoted())
                .text("Size", file.file_size)
                .text("StorageClass", "STANDARD");
            if has_tokens && given("fetch-owner") != "true" {
                xml
            } else {
                xml.owner("Owner")
            }
        };
        xml = xml.groups(
            "Contents",
            entries.iter().filter_map(|entry| entry.file.as_ref()).map(object),
        );
        xml = xml.groups(
            "CommonPrefixes",
            entries
                .into_iter()
                .filter(|entry| entry.file.is_none())
                .map(|entry| Xml::default().text("Prefix", key(&entry.id))),
        );
        self.answer("ListBucketResult", xml).await
    }
}
