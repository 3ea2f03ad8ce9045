//! The rules that a write asks for. They are applied before its content is sent, and again just before its commit.
//!
//! They guard against slips and are no permissions, so they need not be atomic with the commit. Conditions and quotas are.

use zephyrfs_cipher::own_key_id_of;
use zephyrfs_core::ReadSet;
use zephyrfs_core::command::check_replaced;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ContentHash, FileId, Stage};
use zephyrfs_core::row::{FileKind, has_own_key};
use zephyrfs_proto::coordinator::WriteRules;

use super::Uploads;
use crate::base::validate::{id, plain_text};
use crate::base::{RequestContext, ServiceError, local};
use crate::catalogue::{NameRules, folders_above, may_see};

/// Each folder above a file costs a read, so a search for its neighbours ends after this many.
pub(super) const MAX_DEPTH: usize = 32;

/// A folder that begins with many links and empty folders is sampled for at most this many pages.
const MAX_SAMPLE_PAGES: usize = 32;

/// Returns the prefix of the folder that an entry is in; `None` for the top folder.
fn folder_of(id: &str) -> Option<&str> {
    folders_above(id.trim_end_matches('/')).next_back()
}

impl Uploads {
    /// Applies the rules and the condition of a write that is about to begin. Returns the notices for its user.
    pub(super) async fn check_write(
        &self,
        file_id: String,
        rules: &WriteRules,
        current_hash: Option<String>,
        context: &RequestContext,
    ) -> Result<Vec<String>, ServiceError> {
        let limits = &self.base.limits;
        let file: FileId = id(&limits.for_files(), "file_id", file_id)?;
        context.scope.check_file(&file)?;
        let current_hash = current_hash.map(|hash| plain_text("current_hash", hash, limits.max_id_length));
        let current_hash = current_hash.transpose()?.map(ContentHash::from);
        let mut notices = self.apply_rules(&file, rules, current_hash, context).await?;
        let mentions_look_alike = matches!(
            NameRules::parse(&rules.names)?,
            NameRules::Literal | NameRules::Paths
        );
        if mentions_look_alike && self.catalogue.look_alike(file.as_str(), context).await?.is_some() {
            notices.push(format!(
                "{file} looks like another name, whose accents are encoded differently, as macOS does; they are separate names, \
                 and `coordinator file move` can join them"
            ));
        }
        Ok(notices)
    }

    /// Applies the rules once more, just before a file appears.
    pub(super) async fn apply_rules_again(
        &self,
        file: &FileId,
        rules: Option<&WriteRules>,
        is_deferred: bool,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let Some(rules) = rules.filter(|_| file.is_current()) else {
            return Ok(());
        };
        context.scope.check_file(file)?;
        // A deferred begin was checked a moment ago, so only a refusal is worth a round trip to the leader.
        if is_deferred {
            let nearby = RequestContext {
                freshness: local(),
                ..context.clone()
            };
            if self.apply_rules(file, rules, None, &nearby).await.is_ok() {
                return Ok(());
            }
        }
        self.apply_rules(file, rules, None, context).await.map(drop)
    }

    async fn apply_rules(
        &self,
        file: &FileId,
        rules: &WriteRules,
        current_hash: Option<ContentHash>,
        context: &RequestContext,
    ) -> Result<Vec<String>, ServiceError> {
        let names = NameRules::parse(&rules.names)?;
        let max_length = self.base.limits.for_files().max_id_length;
        let prefix = plain_text("rules.required_folder", rules.required_folder.clone(), max_length)?;
        let reads = ReadSet {
            files: vec![file.clone()],
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the file", reads, context.freshness, context.deadline);
        let At { index, value: view } = reading.await?;
        let context = &context.following(index);
        let stored = view.files.get(file);

        // A caller whose prefix is inside the folder can neither see nor create its entry.
        if !prefix.is_empty()
            && may_see(&prefix, context)
            && !self.catalogue.is_used(&prefix, context).await?
        {
            return Err(ServiceError::NoFolder { prefix });
        }
        if rules.spares_encrypted && stored.is_some_and(|row| has_own_key(row.hash.as_str())) {
            let file = file.to_string();
            return Err(ServiceError::FileEncrypted { file });
        }
        let notice = self.compare_keys(file.as_str(), rules, context).await?;
        if let Some(refusal) = self
            .catalogue
            .check_names(std::slice::from_ref(file), names, context)
            .await?
            .pop()
            .flatten()
        {
            return Err(ServiceError::Name(refusal));
        }
        check_replaced(file, current_hash.as_ref(), stored, &self.base.rules_context())
            .map_err(|rejection| ServiceError::Rejected { rejection, index })?;
        Ok(Vec::from_iter(notice))
    }

    /// A writer without a key has probably forgotten it. One that has only other keys has probably named the wrong file, because
    /// one who changes a key has both. Returns a notice if the rules allow that.
    async fn compare_keys(
        &self,
        id: &str,
        rules: &WriteRules,
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        let Some(folder) = folder_of(id).filter(|_| rules.compares_keys) else {
            return Ok(None);
        };
        // The writer of a stored folder compares with that folder's own files.
        if id.ends_with('/') && self.catalogue.is_used(id, context).await? {
            return Ok(None);
        }
        let (folder, sample) = self.sample_keys(folder, context).await?;
        // One encrypted subfolder among plain files says nothing about the folder itself.
        let is_all_encrypted = sample.iter().all(|(_, key)| key.is_some());
        let foreign = sample.iter().find_map(|(other, key)| {
            let is_telling = is_all_encrypted || folder_of(other.as_str()) == Some(folder);
            let key = key
                .as_ref()
                .filter(|key| is_telling && !rules.known_keys.contains(key))?;
            Some((other, key))
        });
        let Some((other, needed)) = foreign else {
            return Ok(None);
        };
        let Some(own) = rules.known_keys.first() else {
            let reason = format!(
                "the new files are not encrypted with a key of your own, unlike {other}, so nothing was stored; add \
                 --encryption-key, or --allow-unencrypted if that is intended"
            );
            return Err(ServiceError::OtherKey { reason });
        };
        let difference = format!(
            "this command encrypts with the key {own:.64}, but {other} was stored with the key {needed}"
        );
        if rules.allows_other_key {
            return Ok(Some(difference));
        }
        let reason = format!(
            "{difference}, so nothing was stored; check --encryption-key. To change the key, name the new one and then the old \
             one, or add --allow-other-key"
        );
        Err(ServiceError::OtherKey { reason })
    }

    /// Returns the nearest folder that has files, and the first of those with the ids of their own keys.
    async fn sample_keys<'f>(
        &self,
        innermost: &'f str,
        context: &RequestContext,
    ) -> Result<(&'f str, Vec<(FileId, Option<String>)>), ServiceError> {
        let folders = folders_above(innermost).rev().take(MAX_DEPTH);
        for folder in folders.take_while(|folder| may_see(folder, context)) {
            let mut after = None;
            for _ in 0..MAX_SAMPLE_PAGES {
                let below = (Stage::Current, folder);
                let limit = WriteRules::KEY_SAMPLE;
                let reading = self
                    .base
                    .files_below(below, after, limit, context.freshness, context.deadline);
                let page = reading.await?.value;
                let files = page
                    .items
                    .into_iter()
                    .filter(|(_, row)| *row.kind() == FileKind::Regular);
                let sample = Vec::from_iter(
                    files.map(|(id, row)| (id, own_key_id_of(row.hash.as_str()).map(str::to_owned))),
                );
                if !sample.is_empty() {
                    return Ok((folder, sample));
                }
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok((innermost, Vec::new()))
    }
}
