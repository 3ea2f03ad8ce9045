//! The state that all uploads of one call share, and what the cluster allows them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use zephyrfs_api_client::{ClientError, IdempotencyKey};
use zephyrfs_proto::coordinator::{UploadLimits, WriteRules};

use super::chunker::{Chunker, Schedule};
use super::deliveries::Deliveries;
use super::keys::WriterKeys;
use super::options::StoreOptions;
use crate::content::MAX_CHUNK;
use crate::content::boundaries::CONTENT_DEFINED_SIZES;
use crate::report::{CopyCount, Report};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// Content up to this size is hashed before the coordinator is asked anything, so that one request can check and begin it.
pub const MAX_SMALL_FILE: u64 = 1 << 20;

/// A stored file that a stream encrypts again under a new name. It is moved when the stream ends.
pub(crate) struct Origin {
    pub(crate) id: String,
    /// The hash that it must still have.
    pub(crate) hash: String,
    /// The old prefix of the folder whose rename this move begins.
    pub(crate) renamed_folder: Option<String>,
    pub(crate) allow_weaker_policy: bool,
}

/// Writes the files of one call.
pub(crate) struct Writer {
    pub(crate) transfer: Transfer,
    pub(crate) options: StoreOptions,
    pub(crate) keys: WriterKeys,
    /// A plain upload is refused, and an encrypted one gets a notice, if the folder's files need a key that this writer lacks.
    pub(crate) compares_keys: bool,
    /// They apply to each file. `None` for the files of folders, which are compared with the stored ones beforehand.
    pub(crate) rules: Option<WriteRules>,
    /// The hash that the file must have when the write begins. Empty if it must not exist.
    pub(crate) current_hash: Option<String>,
    /// The size that the caller of a proxy has announced. The opening refuses it if the limits do not allow it.
    pub(super) declared_size: Option<u64>,
    /// The content takes the place of stored content, so no quota applies. Only operators may say so.
    pub(crate) is_in_place: bool,
    /// Only for the writer of one stream.
    pub(crate) origin: Option<Box<Origin>>,
    /// Set by the first response of the coordinator. The size of a chunk is its stored size.
    limits: OnceLock<UploadLimits>,
    /// Nodes forward this writer's chunks, which they do only for a recorded upload.
    pub(super) forwards: AtomicBool,
    pub(super) notices: Mutex<Vec<String>>,
    /// Bytes that storage nodes have accepted.
    pub(crate) sent: AtomicU64,
    pub(super) deliveries: Deliveries,
    /// See [`Report::copies`].
    copies: Mutex<Option<CopyCount>>,
}

impl Writer {
    /// Returns a writer that [fetches the limits](Self::fetch_limits), or gets them when it [opens](super::opening) its only file.
    pub(crate) fn new(files: &Files, options: &StoreOptions) -> Result<Self, ClientError> {
        Self::check_options(options)?;
        let transfer = Transfer::new(files);
        let key = transfer.files.keys.for_writing();
        let mut options = options.clone();
        let compares_keys = options.keep_encrypted;
        options.keep_encrypted = compares_keys && key.is_none();
        Ok(Self {
            keys: WriterKeys::new(key),
            transfer,
            options,
            compares_keys,
            rules: None,
            current_hash: None,
            declared_size: None,
            is_in_place: false,
            origin: None,
            limits: OnceLock::new(),
            forwards: AtomicBool::new(false),
            notices: Mutex::default(),
            sent: AtomicU64::new(0),
            deliveries: Deliveries::default(),
            copies: Mutex::default(),
        })
    }

    /// Asks for the limits. With an id, they include the quota of that file.
    pub(crate) async fn fetch_limits(&self, id: Option<&str>) -> Result<UploadLimits, ClientError> {
        self.learn_limits(self.transfer.api.upload_limits(id).await?)
    }

    /// Takes the limits of a response, unless it has some already. Returns those that it has then.
    pub(super) fn learn_limits(&self, limits: UploadLimits) -> Result<UploadLimits, ClientError> {
        let limits = supported(limits)?;
        Ok(*self.limits.get_or_init(|| limits))
    }

    /// Returns `None` until the coordinator has sent the limits. Small content is hashed before that.
    pub(crate) fn limits(&self) -> Option<UploadLimits> {
        self.limits.get().copied()
    }

    /// Returns the most content that a chunk may have. Without limits, only the format bounds it.
    pub(super) fn largest_chunk(&self) -> u64 {
        let stored = self
            .limits()
            .map_or(MAX_CHUNK, |limits| limits.max_chunk_size.unsigned_abs());
        largest_content(stored, self.keys.has_any())
    }

    /// Returns the chunker of a stream.
    pub(crate) fn chunker(&self, schedule: Schedule) -> Chunker {
        let chosen = self.options.chunk_size;
        let is_encrypted = self.keys.has_any();
        match self.limits() {
            Some(limits) => {
                let chosen = chosen_chunk_size(chosen, limits, is_encrypted);
                Chunker::new(schedule, chosen, &for_content(limits, is_encrypted))
            }
            None => Chunker::unlimited(schedule, chosen.map(|size| size.min(self.largest_chunk()))),
        }
    }

    /// Returns the rules that the options ask for, with these for names.
    pub(crate) fn rules_with(&self, names: &str) -> WriteRules {
        WriteRules {
            names: names.to_owned(),
            spares_encrypted: self.options.keep_encrypted,
            compares_keys: self.compares_keys,
            known_keys: self.transfer.files.keys.ids(),
            allows_other_key: self.options.allow_other_key,
            ..WriteRules::default()
        }
    }

    /// Returns the rules for a commit. The keys of a folder are compared only once, because that reads many of its files.
    pub(super) fn rules_of_commit(&self) -> Option<WriteRules> {
        let rules = self.rules.clone()?;
        let rules = WriteRules {
            compares_keys: false,
            known_keys: Vec::new(),
            allows_other_key: false,
            ..rules
        };
        (rules != WriteRules::default()).then_some(rules)
    }

    fn check_options(options: &StoreOptions) -> Result<(), ClientError> {
        if options.durability == Some(0) || !matches!(options.chunk_size, None | Some(1..=MAX_CHUNK)) {
            let rule = "the durability must be at least 1, and the chunk size 1 byte to 1 GiB";
            return Err(ClientError::Invalid(rule.to_owned()));
        }
        if options.content_defined_chunks
            && options
                .chunk_size
                .is_some_and(|size| !CONTENT_DEFINED_SIZES.contains(&size))
        {
            let rule = "with content-defined chunks, the chunk size must be 4 KiB to 32 MiB";
            return Err(ClientError::Invalid(rule.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn record_copies(&self, count: CopyCount) {
        let mut worst = self.copies.lock();
        let both = worst.iter().copied().chain([count]);
        *worst = both.min_by_key(|count| (!count.is_short(), count.made));
    }

    /// Adds the bytes, the copies and the notices of the uploads to their report.
    pub(crate) fn sum_up(&self, report: &mut Report) {
        report.notices.append(&mut self.notices.lock());
        report.sent = self.sent.load(Ordering::Relaxed);
        report.copies = *self.copies.lock();
    }

    /// Returns the durability as requests state it, where 0 leaves it to the coordinator.
    pub(crate) fn requested_copies(&self) -> u32 {
        let durability = self.options.durability.unwrap_or(0);
        u32::try_from(durability).unwrap_or(u32::MAX)
    }

    /// Returns a name that no other writer uses.
    pub(crate) fn random_name(&self) -> String {
        IdempotencyKey::draw(&self.transfer.files.random).to_string()
    }

    /// Returns the ids of the nodes that have failed recently. New uploads avoid them.
    pub(crate) fn suspected_nodes(&self) -> Vec<String> {
        let suspects = self.transfer.suspects.all();
        suspects.into_iter().map(|(id, _)| id).collect()
    }
}

/// Returns the limits for one file, including its quota, with the stored size of a chunk.
pub(crate) async fn limits(transfer: &Transfer, id: &str) -> Result<UploadLimits, ClientError> {
    supported(transfer.api.upload_limits(Some(id)).await?)
}

/// Every write reads the limits, so this is where it refuses a cluster that would ignore its rules.
fn supported(limits: UploadLimits) -> Result<UploadLimits, ClientError> {
    if !limits.checks_commits {
        let problem = "storing files needs release 0.20 and its data version 17".to_owned();
        return Err(ClientError::CoordinatorTooOld { problem });
    }
    Ok(limits)
}

/// Returns the bytes of content in a chunk of the largest stored size. They are fewer if the content is encrypted.
fn largest_content(max_stored_size: u64, is_encrypted: bool) -> u64 {
    let largest = max_stored_size.min(MAX_CHUNK);
    if is_encrypted {
        zephyrfs_cipher::content_size(largest)
    } else {
        largest
    }
}

/// Gives the size of a chunk in bytes of content.
pub(crate) fn for_content(mut limits: UploadLimits, is_encrypted: bool) -> UploadLimits {
    limits.max_chunk_size = largest_content(limits.max_chunk_size.unsigned_abs(), is_encrypted).cast_signed();
    limits
}

/// Returns the user's chunk size. One that the limits allow for plain content is reduced until its encrypted chunks fit too.
pub(crate) fn chosen_chunk_size(
    chosen: Option<u64>,
    limits: UploadLimits,
    is_encrypted: bool,
) -> Option<u64> {
    let largest = |is_encrypted| for_content(limits, is_encrypted).max_chunk_size.unsigned_abs();
    let chosen = chosen?;
    if chosen > largest(false) {
        return Some(chosen);
    }
    Some(chosen.min(largest(is_encrypted)))
}
