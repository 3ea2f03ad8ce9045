//! Replaces the key of a top-level name, and hands its keys to another name.

use zephyrfs_core::command::KeyChange;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ContentHash, FileId, Stage};
use zephyrfs_core::row::{Fingerprint, SEAL_PREFIX, cluster_key_of, key_folder_of};
use zephyrfs_core::units::ByteSize;
use zephyrfs_tls::Permission;

use super::{Keys, Rights};
use crate::base::{Fingerprinter, RequestContext, ServiceError, validate};

/// Rows of each read in the search for content. Most folders have some among their first files.
const PAGE_SIZE: usize = 32;

/// The hashes of some current files with content under a top-level name.
struct Content {
    /// The file with exactly this name.
    loose: Option<ContentHash>,
    /// The first file in the folder.
    first: Option<ContentHash>,
}

fn refusal<T>(reason: String) -> Result<T, ServiceError> {
    Err(ServiceError::ClusterRefused { reason })
}

fn forbidden<T>(name: &str, context: &RequestContext) -> Result<T, ServiceError> {
    let reason =
        format!("changing the keys of {name:?} needs the rights to read, write and delete all of its files");
    context.scope.forbid(reason.clone())?;
    Err(ServiceError::Forbidden { reason })
}

fn require_folder(name: &str, context: &RequestContext) -> Result<(), ServiceError> {
    if Rights::of(context.scope.identity(), Permission::DeleteFiles).cover_folder(name) {
        return Ok(());
    }
    forbidden(name, context)
}

impl Keys {
    fn top_level_name(&self, field: &str, name: String) -> Result<String, ServiceError> {
        let name: String = validate::id(&self.base.limits.for_files(), field, name)?;
        if key_folder_of(&format!("{name}/")) != name {
            return validate::invalid(field, "must be a top-level name, without a slash at its end");
        }
        Ok(name)
    }

    /// Gives a top-level name a new key for writing.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the cluster stores plain content.
    pub async fn replace(&self, folder: String, context: &RequestContext) -> Result<At<()>, ServiceError> {
        let name = self.top_level_name("folder", folder)?;
        let reading = self
            .keyring(&[].into(), Freshness::default(), context.deadline)
            .await?;
        let Some(keyring) = reading.value else {
            return refusal(
                "the cluster does not encrypt, so it has no key to replace; see `coordinator status`"
                    .to_owned(),
            );
        };
        require_folder(&name, context)?;
        let change = KeyChange::Replace {
            folder: keyring.first_keys(&name),
            new: keyring.new_key(),
        };
        let fingerprint = Fingerprinter::of("replace_key").text(&name).finish();
        self.change(change, fingerprint, (&name, "key replaced"), context)
            .await
    }

    /// Hands the keys of a top-level name to another, so that its files can move there as they are.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the keys would open other files, or leave some behind.
    pub async fn rename(
        &self,
        from: String,
        to: String,
        context: &RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let from = self.top_level_name("from", from)?;
        let to = self.top_level_name("to", to)?;
        let At { index, value } = self
            .keyring(&[].into(), Freshness::default(), context.deadline)
            .await?;
        let unchanged = Ok(At { index, value: () });
        let Some(mut keyring) = value.filter(|_| from != to) else {
            return unchanged;
        };
        require_folder(&from, context)?;
        require_folder(&to, context)?;
        if from == SEAL_PREFIX || to == SEAL_PREFIX {
            return refusal("the files without a name keep their key".to_owned());
        }
        let context = &context.following(index);
        let (source, target) = (
            self.content_of(&from, context).await?,
            self.content_of(&to, context).await?,
        );
        let is_target_used = target.loose.is_some() || target.first.is_some();

        // Resuming a rename must not hand over the key that the name has got meanwhile.
        let keys = keyring.keys_of(&from).await?;
        if keys.handed_over.last().is_some_and(|handed| handed.to == to) {
            let key = source
                .first
                .as_ref()
                .or(source.loose.as_ref())
                .and_then(|hash| cluster_key_of(hash.as_str()));
            if is_target_used || key.is_none_or(|key| keys.key(key).is_none()) {
                return unchanged;
            }
        }
        if is_target_used {
            return refusal(format!(
                "{to:?} has files with a key of their own, so it cannot take the keys of {from:?}"
            ));
        }
        if source.loose.is_some() && source.first.is_some() {
            return refusal(format!(
                "{from:?} is both a file and a folder, and the one that stays needs the keys"
            ));
        }
        let rights = Rights::of(context.scope.identity(), Permission::DeleteFiles);
        if source.loose.is_some() && !rights.cover_file(&from) {
            return forbidden(&from, context);
        }
        let change = KeyChange::HandOver {
            from: keyring.first_keys(&from),
            to: keyring.first_keys(&to),
            new: keyring.new_key(),
        };
        let fingerprint = Fingerprinter::of("rename_keys").text(&from).text(&to).finish();
        self.change(change, fingerprint, (&from, "keys handed over"), context)
            .await
    }

    async fn change(
        &self,
        change: KeyChange,
        fingerprint: Fingerprint,
        (name, result): (&str, &'static str),
        context: &RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let idempotency = self.base.idempotency(context, || fingerprint)?;
        let proposing = self.base.propose(change, idempotency, context.deadline);
        let At { index, .. } = context
            .scope
            .audit(&name.into(), proposing, |_| Some(result))
            .await?;
        Ok(At { index, value: () })
    }

    async fn content_of(&self, name: &str, context: &RequestContext) -> Result<Content, ServiceError> {
        let id = FileId::from(name);
        let mut view = self.base.view_of_files(&[&id], context).await?.value;
        let loose = view
            .files
            .remove(&id)
            .filter(|row| row.size > ByteSize::ZERO && key_folder_of(name) == name);
        let loose = loose.map(|row| row.hash);
        let folder = format!("{name}/");
        let mut after = None;
        loop {
            let below = (Stage::Current, folder.as_str());
            let reading = self
                .base
                .files_below(below, after, PAGE_SIZE, context.freshness, context.deadline);
            let page = reading.await?.value;
            let mut rows = page.items.into_iter().map(|(_, row)| row);
            let first = rows.find(|row| row.size > ByteSize::ZERO).map(|row| row.hash);
            after = page.next;
            if first.is_some() || after.is_none() {
                return Ok(Content { loose, first });
            }
            tokio::task::yield_now().await;
        }
    }
}
