//! Fetches the keys that the cluster keeps, and remembers them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_api_client::{Cause, ClientError, StatusCode};
use zephyrfs_cipher::{EncryptionKey, key_folder_of, key_id_of};
use zephyrfs_proto::rest::{FileKeysRequest, MAX_BATCH_FILES, SoughtKey};

use super::Transfer;
use super::files::Files;

/// A cache with this many keys starts over.
const MAX_CACHED_KEYS: usize = 20_000;

/// The coordinator refuses most uploads with an outdated key, which renews it at once. This limits how long the others go on, such as
/// plain ones in a folder whose policy allows them.
const MAX_AGE_FOR_WRITING: Duration = Duration::from_mins(10);

/// The ids in one request have about this many bytes at most.
const REQUEST_BYTES: usize = 256 << 10;

/// The keys that a [`Files`] and its clones have fetched. All callers of a proxy share them.
#[derive(Default)]
pub(crate) struct KeyCache(Mutex<CachedKeys>);

#[derive(Default)]
struct CachedKeys {
    /// By the top-level name of the file, and the id of the key.
    for_reading: HashMap<(String, String), EncryptionKey>,
    /// By the top-level name, with the time of the answer.
    for_writing: HashMap<String, (EncryptionKey, Instant)>,
    /// The time of the last answer, if that was that the cluster stores plain content.
    plain_at: Option<Instant>,
}

/// The coordinator's answer about one key.
enum Answer {
    Key { key: EncryptionKey, owner: String },
    Plain,
    Refused(ClientError),
}

impl KeyCache {
    fn for_reading(&self, id: &str, key_id: &str) -> Option<EncryptionKey> {
        let place = (key_folder_of(id).to_owned(), key_id.to_owned());
        self.0.lock().for_reading.get(&place).cloned()
    }

    fn for_writing(&self, name: &str) -> Option<EncryptionKey> {
        let cached = self.0.lock();
        let (key, fetched_at) = cached.for_writing.get(name)?;
        (fetched_at.elapsed() < MAX_AGE_FOR_WRITING).then(|| key.clone())
    }

    fn is_plain(&self) -> bool {
        let plain_at = self.0.lock().plain_at;
        plain_at.is_some_and(|at| at.elapsed() < MAX_AGE_FOR_WRITING)
    }

    fn keep(&self, sought: &SoughtKey, answer: &Answer, is_shared: bool) {
        let mut cached = self.0.lock();
        let (key, owner) = match answer {
            Answer::Key { key, owner } => (key, owner),
            Answer::Plain => {
                cached.plain_at = Some(Instant::now());
                return;
            }
            Answer::Refused(_) => return,
        };
        cached.plain_at = None;
        let name = key_folder_of(&sought.file_id);
        // The right to read the file says nothing about a key that has moved to another name, so each caller must ask for that.
        if is_shared && owner != name {
            return;
        }
        if cached.for_reading.len() >= MAX_CACHED_KEYS {
            *cached = CachedKeys::default();
        }
        let place = (name.to_owned(), key.id().to_owned());
        cached.for_reading.insert(place, key.clone());
        if sought.key_id.is_empty() {
            let fetched = (key.clone(), Instant::now());
            cached.for_writing.insert(name.to_owned(), fetched);
        }
    }
}

/// The keys with which a caller can read some files: its own, and those that the cluster has given it.
#[derive(Default)]
pub struct FileKeys {
    /// By their ids.
    keys: HashMap<String, EncryptionKey>,
    refusals: HashMap<String, ClientError>,
}

impl FileKeys {
    /// Returns the key of a file with this hash; `None` if the file is plain, or the caller cannot have its key.
    pub fn of(&self, file_hash: &str) -> Option<&EncryptionKey> {
        self.keys.get(key_id_of(file_hash)?)
    }
}

/// Returns true if a write may succeed with the key that the coordinator issues now.
pub(crate) fn is_outdated_key(error: &ClientError) -> bool {
    matches!(error.cause(), Some(Cause::StaleKey | Cause::PlainRefused))
}

fn for_writing(id: &str) -> SoughtKey {
    SoughtKey {
        file_id: id.to_owned(),
        key_id: String::new(),
    }
}

impl Files {
    /// Returns the key of an encrypted file, for decrypting it without ZephyrFS. If the cluster keeps that key, it also opens the other
    /// files of the top-level folder.
    ///
    /// # Errors
    /// `NotFound`, `Unsupported` if the file is plain or needs a user's own key, or the error of a request.
    pub async fn key_of(&self, id: &str) -> Result<EncryptionKey, ClientError> {
        let transfer = Transfer::new(self);
        let Some(file) = transfer.api.file_summary(id).await? else {
            return Err(ClientError::NotFound(format!("there is no file {id}")));
        };
        let key = transfer.key_to_read(id, &file.file_hash).await?;
        key.ok_or_else(|| ClientError::Unsupported(format!("{id} is not encrypted, so it has no key")))
    }

    /// Only a cluster that authenticates its callers encrypts, and it gives no key to an anonymous one.
    pub(crate) fn may_get_keys(&self) -> bool {
        match &self.proxied {
            Some(proxied) => proxied.has_token,
            None => self.client.may_have_credentials(),
        }
    }
}

impl Transfer {
    /// Returns the key of a file with this id and hash; `None` if it is plain.
    pub(crate) async fn key_to_read(
        &self,
        id: &str,
        hash: &str,
    ) -> Result<Option<EncryptionKey>, ClientError> {
        let Some(key_id) = self.files.keys.needed_from_cluster(hash) else {
            return Ok(self.files.keys.for_reading(hash)?.cloned());
        };
        let mut found = self.keys_to_read(&[(id, hash)]).await?;
        match found.refusals.remove(key_id) {
            Some(refusal) => Err(refusal),
            None => Ok(found.keys.remove(key_id)),
        }
    }

    /// Returns the keys of files with these ids and hashes. It makes no request if all are known.
    pub(crate) async fn keys_to_read(&self, files: &[(&str, &str)]) -> Result<FileKeys, ClientError> {
        let mut found = FileKeys::default();
        for key in &self.files.keys.all {
            found.keys.insert(key.id().to_owned(), key.clone());
        }
        let mut seen = HashSet::new();
        let mut missing = Vec::new();
        for &(id, hash) in files {
            let Some(key_id) = self.files.keys.needed_from_cluster(hash) else {
                continue;
            };
            if !seen.insert((key_folder_of(id), key_id)) {
                continue;
            }
            match self.files.key_cache.for_reading(id, key_id) {
                Some(key) => drop(found.keys.insert(key_id.to_owned(), key)),
                None => missing.push(SoughtKey {
                    file_id: id.to_owned(),
                    key_id: key_id.to_owned(),
                }),
            }
        }
        let answers = self.ask_for_keys(&missing).await?;
        for (SoughtKey { file_id, key_id }, answer) in missing.into_iter().zip(answers) {
            match answer {
                Answer::Key { key, .. } if key.id() == key_id => drop(found.keys.insert(key_id, key)),
                Answer::Refused(refusal) => drop(found.refusals.insert(key_id, refusal)),
                Answer::Key { .. } | Answer::Plain => {
                    let reason = format!(
                        "{file_id} is encrypted with the key {key_id}, which this cluster does not have; check `coordinator status`"
                    );
                    found.refusals.insert(key_id, ClientError::Unsupported(reason));
                }
            }
        }
        Ok(found)
    }

    /// Returns the cluster's keys for writing these ids, by their top-level names.
    ///
    /// A name has none if the cluster stores plain content, or if the caller may write none of its ids. The upload then says why.
    pub(crate) async fn keys_to_write(
        &self,
        ids: &[&str],
    ) -> Result<HashMap<String, EncryptionKey>, ClientError> {
        let mut keys = HashMap::new();
        let cache = &self.files.key_cache;
        if !self.files.may_get_keys() || cache.is_plain() {
            return Ok(keys);
        }
        let mut seen = HashSet::new();
        let mut first_ids = Vec::new();
        let mut other_ids = Vec::new();
        for &id in ids {
            let name = key_folder_of(id);
            if !seen.insert(name) {
                other_ids.push(id);
            } else if let Some(key) = cache.for_writing(name) {
                keys.insert(name.to_owned(), key);
            } else {
                first_ids.push(id);
            }
        }
        self.add_keys_to_write(&first_ids, &mut keys).await?;
        if !cache.is_plain() {
            // A caller may have the right to write only some ids of a name.
            other_ids.retain(|id| !keys.contains_key(key_folder_of(id)));
            self.add_keys_to_write(&other_ids, &mut keys).await?;
        }
        Ok(keys)
    }

    /// Returns the key for writing an id, without consulting the cache.
    pub(crate) async fn fresh_key_to_write(&self, id: &str) -> Result<Option<EncryptionKey>, ClientError> {
        let mut keys = HashMap::new();
        self.add_keys_to_write(&[id], &mut keys).await?;
        Ok(keys.into_values().next())
    }

    /// Drops the cached key for writing a top-level name, after this client has changed it.
    pub(crate) fn forget_key_to_write(&self, name: &str) {
        self.files.key_cache.0.lock().for_writing.remove(name);
    }

    async fn add_keys_to_write(
        &self,
        ids: &[&str],
        keys: &mut HashMap<String, EncryptionKey>,
    ) -> Result<(), ClientError> {
        let sought: Vec<_> = ids.iter().map(|id| for_writing(id)).collect();
        for (id, answer) in ids.iter().zip(self.ask_for_keys(&sought).await?) {
            match answer {
                Answer::Key { key, .. } => drop(keys.insert(key_folder_of(id).to_owned(), key)),
                Answer::Plain => {}
                Answer::Refused(error) if is_about_request(&error) => {
                    tracing::debug!(%error, file_id = id, "No key for writing; the upload will be refused");
                }
                Answer::Refused(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns an answer for each key, and caches them.
    async fn ask_for_keys(&self, sought: &[SoughtKey]) -> Result<Vec<Answer>, ClientError> {
        let longest = sought.iter().map(|key| key.file_id.len()).max().unwrap_or(0);
        let batch_size = (REQUEST_BYTES / longest.max(1)).clamp(1, MAX_BATCH_FILES);
        let mut answers = Vec::with_capacity(sought.len());
        for batch in sought.chunks(batch_size) {
            answers.extend(self.ask_for_batch(batch).await?);
        }
        let is_shared = self.files.proxied.is_some();
        for (sought, answer) in sought.iter().zip(&answers) {
            self.files.key_cache.keep(sought, answer, is_shared);
        }
        Ok(answers)
    }

    async fn ask_for_batch(&self, sought: &[SoughtKey]) -> Result<Vec<Answer>, ClientError> {
        let request = FileKeysRequest {
            files: sought.to_vec(),
        };
        let results = match self.api.file_keys(&request).await {
            Ok(response) => response.results,
            Err(error) if error.cause() == Some(Cause::UnknownRoute) => {
                return Ok(sought.iter().map(|_| Answer::Plain).collect());
            }
            Err(error) if is_about_request(&error) => {
                let refuse = |_| Answer::Refused(error.duplicate());
                return Ok(sought.iter().map(refuse).collect());
            }
            Err(error) => return Err(error),
        };
        if results.len() != sought.len() {
            return Err(invalid(format!(
                "{} results for {} keys",
                results.len(),
                sought.len()
            )));
        }
        let mut answers = Vec::new();
        for result in results {
            let status = StatusCode::from_u16(result.status).map_err(|error| invalid(error.to_string()))?;
            answers.push(match result.key {
                _ if status != StatusCode::OK => Answer::Refused(refusal(status, result.message)),
                None => Answer::Plain,
                Some(text) => Answer::Key {
                    key: text.parse().map_err(|_| invalid("a key is damaged".to_owned()))?,
                    owner: result.folder,
                },
            });
        }
        Ok(answers)
    }
}

/// Returns true if the caller or the id is at fault, and not the cluster.
fn is_about_request(error: &ClientError) -> bool {
    matches!(
        error.status(),
        Some(StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
    )
}

fn refusal(status: StatusCode, reason: String) -> ClientError {
    // The file exists, so callers must not take this for its absence.
    if status == StatusCode::NOT_FOUND {
        return ClientError::Unsupported(reason);
    }
    ClientError::Rejected {
        status,
        reason,
        url: "the coordinator".to_owned(),
        cause: None,
    }
}

fn invalid(problem: String) -> ClientError {
    ClientError::InvalidResponse {
        url: "the coordinator".to_owned(),
        problem,
    }
}

#[cfg(test)]
mod tests {
    use super::{Answer, EncryptionKey, KeyCache, MAX_AGE_FOR_WRITING, SoughtKey, for_writing};

    fn answer(owner: &str) -> (Answer, String) {
        let key = EncryptionKey::of_cluster(&[1; 32]);
        let id = key.id().to_owned();
        let owner = owner.to_owned();
        (Answer::Key { key, owner }, id)
    }

    #[test]
    fn proxy_does_not_cache_a_key_that_has_moved_to_another_name() {
        let (answer, key_id) = answer("papers");
        for (file_id, is_shared, is_cached) in [
            ("papers/a", true, true),
            ("drafts/a", true, false),
            ("drafts/a", false, true),
        ] {
            let cache = KeyCache::default();
            let sought = SoughtKey {
                file_id: file_id.to_owned(),
                key_id: key_id.clone(),
            };
            cache.keep(&sought, &answer, is_shared);
            assert_eq!(cache.for_reading(file_id, &key_id).is_some(), is_cached);
            assert!(cache.for_reading("other/a", &key_id).is_none());
            assert!(cache.for_writing("papers").is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn answers_for_writing_expire_and_a_key_ends_plain_content() {
        let cache = KeyCache::default();
        cache.keep(&for_writing("a/b"), &Answer::Plain, true);
        assert!(cache.is_plain());
        let (answer, key_id) = answer("a");
        cache.keep(&for_writing("a/b"), &answer, true);
        assert!(!cache.is_plain() && cache.for_writing("a").is_some());

        tokio::time::sleep(MAX_AGE_FOR_WRITING).await;
        assert!(cache.for_writing("a").is_none());
        assert!(cache.for_reading("a/c", &key_id).is_some());
    }
}
