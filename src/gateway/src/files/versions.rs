//! Finds the versions that the coordinator lists for S3.

use std::sync::Arc;

use zephyrfs_client::proxy::withdraw_versions;
use zephyrfs_proto::coordinator::{FileRecord, FileSummary};
use zephyrfs_proto::rest::{ListedVersion, NULL_VERSION, NamedVersion, VersionQuery};

use super::{CallerFiles, Object, Revision};
use crate::failure::{Code, Failure, Result, found};

/// The coordinator's limit for one page.
const MAX_PAGE: usize = 1_000;

/// Lookups of a version that concurrent writes keep replacing and bringing back.
const MAX_ATTEMPTS: usize = 4;

/// An entry in a list of versions.
pub(crate) enum VersionEntry {
    Version(Box<ListedVersion>),
    /// A common prefix.
    Folder(String),
}

impl VersionEntry {
    pub(crate) fn id(&self) -> &str {
        match self {
            Self::Version(version) => &version.file.file_id,
            Self::Folder(prefix) => prefix,
        }
    }

    pub(crate) fn version(&self) -> Option<&ListedVersion> {
        match self {
            Self::Version(version) => Some(version),
            Self::Folder(_) => None,
        }
    }
}

/// The thing that the id of a version names.
pub(crate) enum OpenedVersion {
    Object(Arc<Object>),
    Marker,
    Missing,
}

pub(crate) fn is_symbolic_link(file: &FileSummary) -> bool {
    let attributes = file.attributes.as_ref();
    attributes.is_some_and(|attributes| attributes.kind == "link")
}

fn version_id_of(file: &FileRecord) -> &str {
    let version = file.object_version.as_ref();
    version.map_or(NULL_VERSION, |version| &version.id)
}

impl CallerFiles {
    /// Returns the first `count` entries that are kept, or all if there are fewer. The pages of the coordinator can be short.
    pub(crate) async fn list_versions(
        &self,
        mut query: VersionQuery,
        count: usize,
        keep: impl Fn(&ListedVersion) -> bool,
    ) -> Result<Vec<VersionEntry>> {
        let mut entries = Vec::new();
        let mut spare = 0;
        while entries.len() < count {
            query.limit = MAX_PAGE.min(count - entries.len() + spare) as i64;
            let page = self.look_up(self.api().versions(&query)).await?;
            let versions = page.items.into_iter().filter(&keep);
            entries.extend(versions.map(|version| VersionEntry::Version(Box::new(version))));
            entries.extend(page.folders.into_iter().map(VersionEntry::Folder));
            let Some(next) = page.next else {
                break;
            };
            query.after_file = next.file_id;
            query.after_version = next.version_id;
            // Some entries are not kept, so each request asks for a larger reserve.
            spare = MAX_PAGE.min(spare * 4 + 4);
        }
        // The sort is stable, so the versions of a file keep their order.
        entries.sort_by(|one, other| one.id().cmp(other.id()));
        entries.truncate(count);
        Ok(entries)
    }

    /// Returns a version or a marker of a file. Without an id, that is the newest one.
    pub(crate) async fn find_version(
        &self,
        id: &str,
        version_id: Option<&str>,
    ) -> Result<Option<ListedVersion>> {
        let query = VersionQuery {
            prefix: id.to_owned(),
            exact: true,
            version_id: version_id.unwrap_or_default().to_owned(),
            ..VersionQuery::default()
        };
        Ok(match self.list_versions(query, 1, |_| true).await?.pop() {
            Some(VersionEntry::Version(version)) => Some(*version),
            Some(VersionEntry::Folder(_)) | None => None,
        })
    }

    pub(crate) async fn open_version(&self, id: &str, version_id: &str) -> Result<OpenedVersion> {
        for _ in 0..MAX_ATTEMPTS {
            let listed = match self.find_version(id, Some(version_id)).await? {
                Some(listed) if listed.is_marker => return Ok(OpenedVersion::Marker),
                Some(listed) if !is_symbolic_link(&listed.file) => listed,
                _ => return Ok(OpenedVersion::Missing),
            };
            // A write between the two lookups may have replaced it.
            if let Some(object) = found(self.open(id, Revision::named(&listed.version)).await)?
                && version_id_of(&object.record) == version_id
            {
                return Ok(OpenedVersion::Object(object));
            }
        }
        Code::SlowDown.fail("the object keeps changing while its version is looked up; try again")
    }

    /// Takes versions off the list. A result is true for a marker.
    pub(crate) async fn withdraw_all(
        &self,
        versions: Vec<NamedVersion>,
        bypass_governance: bool,
    ) -> Result<Vec<Result<bool>>> {
        let results = withdraw_versions(&self.api(), versions, bypass_governance).await?;
        let results = results.into_iter().map(|result| result.map_err(Failure::from));
        Ok(results.collect())
    }
}
