//! Reads a local file, and hashes it with the keys that its comparison with the stored files needs. All of this blocks.

use std::collections::HashMap;
use std::fs;

use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::UploadLimits;

use super::mirror::Healthy;
use super::other_keys::OtherKeys;
use super::private_content::PrivateContent;
use super::stamps::Stamps;
use crate::content::attributes::Kind;
use crate::content::chunking::ChunkFormat;
use crate::put::chunker::{Chunker, Schedule};
use crate::put::content::HashedFile;
use crate::put::keys::is_same_key;
use crate::put::options::StoreOptions;
use crate::put::source::LocalFile;
use crate::put::writer::{chosen_chunk_size, for_content};

/// The stored files, as far as the local ones are compared with them.
pub(super) struct StoredSide {
    /// Those that need no upload if the local ones are equal.
    pub(super) healthy: HashMap<String, Healthy>,
    pub(super) private_content: PrivateContent,
    pub(super) other_keys: OtherKeys,
}

/// A file to read.
pub(super) struct Job {
    pub(super) file: LocalFile,
    /// The key with which it would be written.
    pub(super) key: Option<EncryptionKey>,
    /// With the stored size of a chunk.
    /// `None` for a single small file, which is hashed before the coordinator is asked.
    pub(super) limits: Option<UploadLimits>,
}

/// A file that was read.
pub(super) struct Hashed {
    /// It has the key for writing, unless it equals the stored file under the key of that.
    pub(super) file: HashedFile,
    /// The same content under the keys of stored files that it may be a copy of.
    pub(super) variants: Vec<HashedFile>,
    /// Its id looks like a hash, but is not that of its content.
    pub(super) has_misleading_id: bool,
}

/// The state that the threads of one call share.
pub(super) struct Hashing {
    pub(super) options: StoreOptions,
    pub(super) stored: StoredSide,
    pub(super) stamps: Stamps,
}

impl Hashing {
    pub(super) fn read(&self, job: &Job) -> Result<Hashed, ClientError> {
        let mut hashed = Hashed {
            file: match self.unchanged_under_stored_key(job)? {
                Some(file) => file,
                None => self
                    .stamps
                    .read(job.file.clone(), self.format(job, job.key.as_ref())?)?,
            },
            variants: Vec::new(),
            has_misleading_id: false,
        };
        let file = &hashed.file;
        if file.kind() == Kind::File && !self.is_stored(file) {
            let is_public = self.stored.private_content.would_publish(file);
            for key in self.stored.other_keys.of_size(file.size, is_public) {
                if !is_same_key(key, file.key.as_ref()) {
                    let variant = HashedFile::read(job.file.clone(), self.format(job, key)?)?;
                    hashed.variants.push(variant);
                }
            }
        }
        hashed.has_misleading_id = self.has_misleading_id(job, file)?;
        Ok(hashed)
    }

    /// Returns true if a write of this file would change nothing.
    pub(super) fn is_stored(&self, file: &HashedFile) -> bool {
        self.stored.healthy.get(&file.id).is_some_and(|stored| {
            stored.has_content_of(file)
                && !stored.needs_write(file.attributes.as_ref())
                && !self.options.has_metadata()
        })
    }

    /// A file that was stored plain, or with an earlier key, stays as it is until it changes. Any write needs the present key.
    fn unchanged_under_stored_key(&self, job: &Job) -> Result<Option<HashedFile>, ClientError> {
        let file = &job.file;
        let stored = file.id.as_ref().and_then(|id| self.stored.healthy.get(id));
        let Some(stored) = stored.filter(|stored| file.kind() == Kind::File && stored.size == file.size)
        else {
            return Ok(None);
        };
        let key = stored
            .key
            .as_ref()
            .and_then(|name| self.stored.other_keys.keys.get(name));
        let Some(key) = key.filter(|key| !is_same_key(key.as_ref(), job.key.as_ref())) else {
            return Ok(None);
        };
        // This spares most changed files a second read. That read reports an error.
        let is_untouched = fs::symlink_metadata(&file.path).is_ok_and(|metadata| {
            !stored.needs_write(Some(&Kind::File.attributes(&metadata, String::new())))
        });
        if !is_untouched || self.options.has_metadata() {
            return Ok(None);
        }
        let hashed = self.stamps.read(file.clone(), self.format(job, key.as_ref())?)?;
        Ok(self.is_stored(&hashed).then_some(hashed))
    }

    fn has_misleading_id(&self, job: &Job, file: &HashedFile) -> Result<bool, ClientError> {
        if blake3::Hash::from_hex(&file.id).is_err() {
            return Ok(false);
        }
        let plain_hash = match &file.key {
            None => file.hash.clone(),
            Some(key) if key.is_of_cluster() => {
                HashedFile::read(job.file.clone(), self.format(job, None)?)?.hash
            }
            Some(_) => return Ok(false),
        };
        Ok(!file.id.eq_ignore_ascii_case(&plain_hash))
    }

    /// Fails for a file that the coordinator would refuse, so that it is not read in vain.
    fn format<'k>(&self, job: &Job, key: Option<&'k EncryptionKey>) -> Result<ChunkFormat<'k>, ClientError> {
        let is_content_defined = self.options.content_defined_chunks;
        let size = job.file.size;
        let chunker = match job.limits {
            Some(limits) => Chunker::for_file(
                &job.file.path,
                size,
                chosen_chunk_size(self.options.chunk_size, limits, key.is_some()),
                is_content_defined,
                &for_content(limits, key.is_some()),
            )?,
            None => Chunker::unlimited(Schedule::File { size }, None),
        };
        Ok(ChunkFormat {
            chunk_size: chunker.next_cut().chunk_size,
            is_content_defined,
            key,
        })
    }
}
