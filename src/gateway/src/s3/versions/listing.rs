//! `ListObjectVersions`.

use std::ffi::OsStr;

use axum::response::Response;
use zephyrfs_client::escape;
use zephyrfs_client::proxy::FileKeys;
use zephyrfs_proto::rest::{ListedVersion, VersionQuery};

use super::checked_id;
use crate::failure::{Code, Result};
use crate::files::{Digests, VersionEntry, is_symbolic_link};
use crate::s3::call::{Call, id_of, key_of};
use crate::s3::xml::Xml;

impl Call {
    pub(in crate::s3) async fn list_versions(&self) -> Result<Response> {
        let given = |name| self.parameter(name).unwrap_or_default();
        let prefix = given("prefix");
        let delimiter = given("delimiter");
        let key_marker = given("key-marker");
        let id_marker = given("version-id-marker");
        let limit = self.page_size("max-keys")?;
        if !id_marker.is_empty() {
            checked_id(id_marker)?;
            if key_marker.is_empty() {
                return Code::InvalidArgument.fail("a version-id-marker needs a key-marker");
            }
        }
        let query = VersionQuery {
            prefix: id_of(&self.bucket, prefix),
            delimiter: escape(OsStr::new(delimiter)),
            // Without a marker, this leaves out the entry of the bucket.
            after_file: id_of(&self.bucket, key_marker),
            after_version: id_marker.to_owned(),
            ..VersionQuery::default()
        };
        // A client would copy a symbolic link as an empty file.
        let is_object = |version: &ListedVersion| !is_symbolic_link(&version.file);
        let mut entries = self.files.list_versions(query, limit + 1, is_object).await?;
        if entries.is_empty() {
            self.require_bucket(&self.bucket).await?;
        }
        let has_more = entries.len() > limit;
        entries.truncate(limit);
        let last = entries.last().filter(|_| has_more);
        let last_version = last.and_then(VersionEntry::version);
        let stated_delimiter = (!delimiter.is_empty()).then(|| self.encoded(delimiter));
        let mut xml = Xml::default()
            .text("Name", &self.bucket)
            .text("Prefix", self.encoded(prefix))
            .text("KeyMarker", self.encoded(key_marker))
            .text("VersionIdMarker", id_marker)
            .optional("NextKeyMarker", last.map(|last| self.encoded(&key_of(last.id()))))
            .optional("NextVersionIdMarker", last_version.map(|last| &last.version_id))
            .optional("Delimiter", stated_delimiter)
            .text("MaxKeys", limit)
            .optional("EncodingType", self.encoding())
            .text("IsTruncated", last.is_some());

        let versions: Vec<_> = entries.iter().filter_map(VersionEntry::version).collect();
        let with_content = versions.iter().filter(|version| !version.is_marker);
        let hashes: Vec<_> = with_content
            .map(|version| (&*version.file.file_id, &*version.file.file_hash))
            .collect();
        let keys = self.files.keys_of(&hashes).await?;
        // Clients take the order of versions and markers from the document.
        for version in versions {
            let name = if version.is_marker {
                "DeleteMarker"
            } else {
                "Version"
            };
            xml = xml.group(name, self.fields_of(version, &keys));
        }
        let folders = entries.iter().filter(|entry| entry.version().is_none());
        let prefixes =
            folders.map(|folder| Xml::default().text("Prefix", self.encoded(&key_of(folder.id()))));
        self.answer("ListVersionsResult", xml.groups("CommonPrefixes", prefixes))
            .await
    }

    fn fields_of(&self, version: &ListedVersion, keys: &FileKeys) -> Xml {
        let file = &version.file;
        let xml = Xml::default()
            .text("Key", self.encoded(&key_of(&file.file_id)))
            .text("VersionId", &version.version_id)
            .text("IsLatest", version.is_latest)
            .time_in_millis("LastModified", version.made_at_millis)
            .owner("Owner");
        if version.is_marker {
            return xml;
        }
        let digests = Digests::of_summary(file, keys.of(&file.file_hash));
        xml.text("ETag", digests.quoted())
            .text("Size", file.file_size)
            .text("StorageClass", "STANDARD")
    }
}
