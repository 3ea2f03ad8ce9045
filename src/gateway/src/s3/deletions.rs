//! Deletes objects, and takes their versions off the list. Neither ends any content before the retention of its folder does.

#[cfg(test)]
mod tests;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use zephyrfs_proto::rest::{NULL_VERSION, NamedVersion};

use super::call::{Call, id_of};
use super::listing::MAX_PAGE;
use super::versions::{DELETE_MARKER, VERSION_ID, Versioning, checked_id};
use super::xml::Xml;
use crate::failure::{Code, Failure, Result};
use crate::files::{CALLS, Conditions, Deletion, Digests, set};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Deletions {
    object: Vec<ListedObject>,
    #[serde(default)]
    quiet: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct ListedObject {
    key: String,
    version_id: Option<String>,
    e_tag: Option<String>,
}

/// An object or a version that a request names.
struct Target {
    id: String,
    version_id: Option<String>,
    conditions: Conditions,
}

/// The change that deletes a target.
enum Step {
    Delete(Deletion),
    Withdraw(NamedVersion),
    /// The target does not exist.
    Nothing,
}

enum Deleted {
    /// There was no such object or version, which S3 counts as success.
    Nothing,
    Object,
    /// The marker with this id was added or removed.
    Marker(String),
}

fn deletion_of(id: String, conditions: Conditions) -> Step {
    Step::Delete(Deletion {
        id,
        folder: None,
        conditions,
        always_mark: true,
    })
}

/// Turns the lack of an object or a version into a success.
fn unless_missing(result: Result<Deleted>) -> Result<Deleted> {
    match result {
        Err(failure) if failure.code == Code::NoSuchKey => Ok(Deleted::Nothing),
        result => result,
    }
}

impl Call {
    fn target_of(&self, listed: &ListedObject) -> Result<Target> {
        if listed.key.is_empty() {
            return Code::InvalidArgument.fail("the key is empty");
        }
        let version_id = listed.version_id.as_deref().filter(|id| !id.is_empty());
        Ok(Target {
            id: id_of(&self.bucket, &listed.key),
            version_id: version_id.map(checked_id).transpose()?.map(str::to_owned),
            conditions: Conditions::matching(listed.e_tag.clone()),
        })
    }

    async fn step_for(&self, target: Result<Target>) -> Result<Step> {
        let Target {
            id,
            version_id,
            conditions,
        } = target?;
        let Some(version_id) = version_id else {
            return Ok(deletion_of(id, conditions));
        };
        if conditions.limits_writes() {
            let Some(listed) = self.files.find_version(&id, Some(&version_id)).await? else {
                return Ok(Step::Nothing);
            };
            // A withdrawal has no condition. It needs none unless a write can give this id to other content.
            if version_id == NULL_VERSION {
                match self.versioning_at(&id).await? {
                    Versioning::On | Versioning::Lockable => {}
                    Versioning::Off if listed.version.is_empty() && listed.file.object_version.is_none() => {
                        return Ok(deletion_of(id, conditions));
                    }
                    Versioning::Off | Versioning::Suspended => {
                        return Code::NotImplemented
                            .fail("the version null can be deleted with a condition only while versioning is enabled");
                    }
                }
            }
            let file = &listed.file;
            let mut etag = String::new();
            if !listed.is_marker {
                let keys = self.files.keys_of(&[(&id, &file.file_hash)]).await?;
                etag = Digests::of_summary(file, keys.of(&file.file_hash)).etag;
            }
            conditions.check_write(&etag, listed.made_at_millis / 1_000)?;
        }
        Ok(Step::Withdraw(NamedVersion {
            file_id: id,
            version_id,
        }))
    }

    /// Returns a result for each target, in their order.
    async fn delete_all(&self, targets: Vec<Result<Target>>) -> Result<Vec<Result<Deleted>>> {
        let steps = stream::iter(targets).map(|target| self.step_for(target));
        let steps: Vec<_> = steps.buffered(CALLS).boxed().collect().await;
        let mut results = Vec::new();
        let mut deletions = Vec::new();
        let mut withdrawals = Vec::new();
        for (at, step) in steps.into_iter().enumerate() {
            results.push(step.map(|step| {
                match step {
                    Step::Delete(deletion) => deletions.push((at, deletion)),
                    Step::Withdraw(version) => withdrawals.push((at, version)),
                    Step::Nothing => {}
                }
                Deleted::Nothing
            }));
        }

        // Withdrawals come first. One could otherwise bring back an object that the same request has deleted.
        let versions = withdrawals.iter().map(|(_, version)| version.clone()).collect();
        let withdrawn = self
            .files
            .withdraw_all(versions, self.bypasses_governance())
            .await?;
        for ((at, version), was_marker) in withdrawals.into_iter().zip(withdrawn) {
            results[at] = unless_missing(was_marker.map(|was_marker| {
                if was_marker {
                    Deleted::Marker(version.version_id)
                } else {
                    Deleted::Object
                }
            }));
        }

        let files = deletions.iter().map(|(_, deletion)| deletion.clone()).collect();
        let markers = self.files.delete_all(files).await?;
        for ((at, deletion), marker) in deletions.into_iter().zip(markers) {
            let deleted =
                unless_missing(marker.map(|marker| marker.map_or(Deleted::Object, Deleted::Marker)));
            results[at] = match deleted {
                Ok(Deleted::Nothing) => self.check_marker(&deletion).await,
                deleted => deleted,
            };
        }
        Ok(results)
    }

    /// Applies the conditions for a missing object to its marker, which matches no ETag.
    async fn check_marker(&self, deletion: &Deletion) -> Result<Deleted> {
        if deletion.conditions.limits_writes()
            && let Some(marker) = self.marker_on_top(&deletion.id).await?
        {
            deletion
                .conditions
                .check_write("", marker.made_at_millis / 1_000)?;
        }
        Ok(Deleted::Nothing)
    }

    pub(super) async fn delete_object(&self) -> Result<Response> {
        let version_id = self.version_id()?;
        let target = Target {
            id: self.id(),
            version_id: version_id.map(str::to_owned),
            conditions: Conditions::of(&self.request.headers, ""),
        };
        let result = self.delete_all(vec![Ok(target)]).await?.pop();
        let deleted = result.ok_or_else(|| Failure::internal("a deletion has no result"))??;
        if matches!(deleted, Deleted::Nothing) {
            self.require_bucket(&self.bucket).await?;
        } else {
            self.keep_bucket().await?;
        }
        let mut headers = HeaderMap::new();
        if let Deleted::Marker(id) = &deleted {
            set(&mut headers, DELETE_MARKER, "true")?;
            set(&mut headers, VERSION_ID, id)?;
        } else if let Some(id) = version_id {
            set(&mut headers, VERSION_ID, id)?;
        }
        Ok((StatusCode::NO_CONTENT, headers).into_response())
    }

    pub(super) async fn delete_objects(&self, body: Body) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        let listed = self
            .document::<Deletions>(body, self.checksum()?)
            .await?
            .filter(|listed| listed.object.len() <= MAX_PAGE);
        let Deletions { object, quiet } =
            listed.ok_or_else(|| Code::MalformedXML.with("name 1 to 1,000 objects"))?;
        let targets = object.iter().map(|listed| self.target_of(listed)).collect();
        let results = self.delete_all(targets).await?;
        let mut xml = Xml::default();
        for (ListedObject { key, version_id, .. }, result) in object.into_iter().zip(results) {
            let object = Xml::default().text("Key", key).optional("VersionId", version_id);
            xml = match result {
                Ok(_) if quiet => xml,
                Ok(Deleted::Nothing | Deleted::Object) => xml.group("Deleted", object),
                Ok(Deleted::Marker(id)) => {
                    let marked = object.text("DeleteMarker", true);
                    xml.group("Deleted", marked.text("DeleteMarkerVersionId", id))
                }
                // The client should repeat the whole request.
                Err(failure) if failure.code == Code::ServiceUnavailable => return Err(failure),
                Err(failure) => xml.group(
                    "Error",
                    object
                        .text("Code", format!("{:?}", failure.code))
                        .text("Message", failure.message),
                ),
            };
        }
        self.keep_bucket().await?;
        self.answer("DeleteResult", xml).await
    }
}
