//! Issues the keys of files to those who may read or write them.

use std::collections::BTreeSet;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{cluster_key_of, key_folder_of};
use zephyrfs_proto::rest::{MAX_BATCH_FILES, SoughtKey};
use zephyrfs_tls::{Permission, Role};

use super::History;
use super::earlier_names::NameSearch;
use crate::base::validate::{at_most, id, invalid, optional_id};
use crate::base::{RequestContext, ServiceError};
use crate::keys::{IssuedKey, KeyRefusal, Keyring, Rights};

/// The key of a file; `None` if the cluster stores plain content.
type KeyResult = Result<Option<IssuedKey>, KeyRefusal>;

/// Refuses in every mode of authentication.
fn forbidden(reason: String, context: &RequestContext) -> KeyRefusal {
    let error = ServiceError::Forbidden { reason };
    context.scope.refuse(error.clone()).err().unwrap_or(error).into()
}

impl History {
    /// Returns the keys of files, each with its own result.
    ///
    /// # Errors
    /// [`ServiceError`]; `Unavailable` if this replica cannot open the master secret.
    pub async fn file_keys(
        &self,
        files: Vec<SoughtKey>,
        context: &RequestContext,
    ) -> Result<At<Vec<KeyResult>>, ServiceError> {
        if files.is_empty() {
            return invalid("files", "must not be empty");
        }
        at_most("files", "files", files.len(), MAX_BATCH_FILES)?;
        let names = BTreeSet::from_iter(files.iter().map(|file| key_folder_of(&file.file_id)));
        let At {
            index,
            value: mut keyring,
        } = self
            .keys
            .keyring(&names, context.freshness, context.deadline)
            .await?;
        let context = &context.following(index);
        let rights = Rights::of(context.scope.identity(), Permission::UseKeys);
        let mut results = Vec::new();
        for file in files {
            match self.key_for(file, keyring.as_mut(), &rights, context).await {
                Err(KeyRefusal::Refused(error))
                    if !matches!(
                        error,
                        ServiceError::Invalid(_) | ServiceError::TooLarge(_) | ServiceError::Forbidden { .. }
                    ) =>
                {
                    return Err(error);
                }
                result => results.push(result),
            }
        }
        Ok(At {
            index,
            value: results,
        })
    }

    async fn key_for(
        &self,
        sought: SoughtKey,
        keyring: Option<&mut Keyring<'_>>,
        rights: &Rights,
        context: &RequestContext,
    ) -> KeyResult {
        let file: FileId = id(&self.base.limits.for_files(), "file_id", sought.file_id)?;
        let key_id: Option<String> = optional_id(&self.base.limits, "key_id", sought.key_id)?;
        let key_id = key_id.as_deref();
        let unknown = || KeyRefusal::Unknown {
            file: file.to_string(),
            key_id: key_id.unwrap_or_default().to_owned(),
        };
        let Some(keyring) = keyring else {
            return if key_id.is_none() {
                Ok(None)
            } else {
                Err(unknown())
            };
        };
        let name = key_folder_of(file.as_str());
        if !rights.cover_file(file.as_str()) {
            self.check_gateway(&file, key_id, context).await?;
            return keyring.find(name, key_id).await?.map(Some).ok_or_else(unknown);
        }

        let mut found = keyring.find(name, key_id).await?;
        if found.is_none() {
            // The history of a moved file includes versions that are stored under its earlier names.
            for earlier in Box::pin(NameSearch::new(self, context).earlier_names(file.as_str())).await? {
                found = keyring.find(key_folder_of(&earlier.name), key_id).await?;
                if found.is_some() {
                    break;
                }
            }
        }
        let found = found.ok_or_else(unknown)?;
        if !rights.cover_part_of(&found.folder) {
            let reason = format!(
                "the key of {file} went with a rename of {name} to a folder that these credentials do not cover; ask an operator \
                 to finish that rename by repeating it, or to rename the folder back"
            );
            return Err(forbidden(reason, context));
        }
        Ok(Some(found))
    }

    /// Checks that the caller is a gateway, and that the file is public and has this key.
    async fn check_gateway(
        &self,
        file: &FileId,
        key_id: Option<&str>,
        context: &RequestContext,
    ) -> Result<(), KeyRefusal> {
        let mut grants = context
            .scope
            .identity()
            .into_iter()
            .flat_map(|identity| &identity.grants);
        if !grants.any(|grant| grant.role == Role::Gateway) {
            let reason = format!("the key of {file} needs credentials that may read or write that file");
            return Err(forbidden(reason, context));
        }
        let reads = ReadSet {
            files: vec![file.clone()],
            file_policies: vec![file.clone()],
            ..ReadSet::default()
        };
        // A stale read could show a folder that is no longer public.
        let view = self
            .base
            .view("the file", reads, Freshness::default(), context.deadline)
            .await?
            .value;
        let public = view
            .files
            .get(file)
            .filter(|row| view.policies.publicity(file).covers(row));
        if key_id.is_none() || public.and_then(|row| cluster_key_of(row.hash.as_str())) != key_id {
            let reason =
                format!("a gateway gets only the keys of public files, and {file} is none with that key");
            return Err(forbidden(reason, context));
        }
        Ok(())
    }
}
