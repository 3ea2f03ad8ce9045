//! Storing, reading and managing files.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use zephyrfs_client::chunking::{self, Chunk, ChunkedFile};
use zephyrfs_client::{
    Change, Client, ClientError, CopyOptions, EncryptionKey, Exclusions, Files, FolderSummary, GetOptions,
    ListOptions, Listing, LocalFiles, MAX_CHUNK, Moment, NodeClient, Outcome, PutOptions, ReadFiles, Report,
    RestoreOptions, StoreOptions, StoredFile, StoredFiles, TransferError, escape, read_key,
};
use zephyrfs_proto::coordinator::{FileRecord, FileSummary};
use zephyrfs_runtime::Random;

use crate::{has_type, returns};

type Transferred<T> = Result<T, TransferError>;

const LARGEST_CHUNK: u64 = MAX_CHUNK;

fn build(client: Arc<Client>, nodes: NodeClient, random: Random, path: &Path) -> Transferred<Files> {
    let key: EncryptionKey = read_key(path)?;
    let files = Files::new(client, nodes)
        .with_random(random)
        .with_zone(Some("zone".to_owned()))
        .with_timeout(Duration::from_secs(1))
        .with_progress(|_: u64, _: u64| {})
        .with_confirmation(|_: &str, _: usize, _: usize| true)
        .with_encryption(vec![key]);
    Ok(allow_unencrypted(files))
}

const fn allow_unencrypted(files: Files) -> Files {
    files.with_unencrypted(true)
}

fn find(path: &Path, reader: impl Read) -> Transferred<LocalFiles> {
    let _: Transferred<Exclusions> = Exclusions::new(vec![String::new()]);
    let exclusions = Exclusions::new(["*.tmp"])?;
    let _: Vec<&str> = exclusions.unused().collect();
    let _: bool = exclusions.contains("a.tmp");
    let _: String = escape(OsStr::new("name"));

    let _: Transferred<LocalFiles> = LocalFiles::from_reader(reader, Some("id"));
    let _: Transferred<LocalFiles> = LocalFiles::find_for(path, "to/", &exclusions);
    let _: Transferred<LocalFiles> = LocalFiles::find_except(path, Some("id"), &exclusions);
    let found = LocalFiles::find(path, None);
    let mut local = LocalFiles::combine([(path.to_owned(), found)])?;
    let _: Vec<&str> = local.folders().collect();
    local.skipped = Vec::<PathBuf>::new();
    Ok(local.with_literal_id())
}

fn put(files: &Files, content: Bytes, local: LocalFiles) {
    let options = PutOptions {
        durability: 2_usize,
        chunk_size: Some(1_u64),
    };
    returns::<Transferred<StoredFiles>>(files.put_bytes("id", content, &options));
    returns::<Transferred<StoredFiles>>(files.put(local, &options));
}

fn stored_files() -> StoredFiles {
    StoredFiles {
        id: String::new(),
        files: 0_usize,
        size: 0_u64,
        sent: 0_u64,
        has_misleading_id: false,
    }
}

fn store(files: &Files, local: LocalFiles) {
    let mut options = StoreOptions::default();
    options.durability = Some(2_usize);
    options.chunk_size = Some(1_u64);
    options.mirror = true;
    options.dry_run = true;
    options.max_delete = Some(1_usize);
    options.verify = true;
    options.keep_encrypted = true;
    options.content_type = Some(String::new());
    options.metadata = BTreeMap::<String, String>::new();
    returns::<Transferred<Report>>(files.store(local, &options));
    returns::<Transferred<Report>>(files.put_stream("id", tokio::io::empty(), &options));
}

/// The reader may be borrowed, and need not be `Send`.
async fn put_any_stream(files: &Files, reader: impl AsyncRead + Unpin) -> Transferred<Report> {
    Box::pin(files.put_stream("id", reader, &StoreOptions::default())).await
}

fn report(report: &Report) {
    let _: Vec<&Change> = report.with(Outcome::New).collect();
    let _: (usize, u64) = report.stored();
    has_type::<Vec<Change>>(&report.changes);
    has_type::<Vec<(String, TransferError)>>(&report.failures);
    has_type::<Vec<String>>(&report.notices);
    has_type::<Vec<(PathBuf, String)>>(&report.hashed);
    has_type::<u64>(&report.sent);
    has_type::<bool>(&report.has_misleading_id);
}

fn change(change: &Change) -> [Outcome; 7] {
    let _: &String = &change.id;
    let _: u64 = change.size;
    [
        change.outcome,
        Outcome::New,
        Outcome::Replaced,
        Outcome::Updated,
        Outcome::Unchanged,
        Outcome::Deleted,
        Outcome::Skipped,
    ]
}

fn moments(time: SystemTime, ago: Duration, version: String) -> [Moment; 3] {
    [Moment::Time(time), Moment::Ago(ago), Moment::Version(version)]
}

fn get(files: &Files, moment: Moment, path: &Path) {
    let options = GetOptions {
        overwrite: true,
        opaque_id: false,
    };
    returns::<Transferred<ReadFiles>>(files.get("id", path, &options));
    returns::<Transferred<ReadFiles>>(files.get_at("id", &moment, path, &options));
    returns::<Transferred<Vec<u8>>>(files.get_bytes("id"));
    returns::<Transferred<StoredFile>>(files.open("id", Some(moment)));
}

fn read_files() -> ReadFiles {
    ReadFiles {
        path: PathBuf::new(),
        files: 0_usize,
        size: 0_u64,
        is_stdout: false,
    }
}

const fn record(file: &StoredFile) -> &FileRecord {
    file.record()
}

fn read(file: &StoredFile, to: &mut Vec<u8>) {
    returns::<Transferred<u64>>(file.read(1..2, to));
}

/// The range and the writer need not be `Send`.
async fn read_to_any_writer(
    file: &StoredFile,
    range: impl RangeBounds<u64>,
    to: &mut (impl AsyncWrite + Unpin),
) -> Transferred<u64> {
    Box::pin(file.read(range, to)).await
}

fn list(files: &Files, moment: Moment) {
    let mut options = ListOptions::default();
    options.at = Some(moment);
    options.start_after = String::new();
    options.recursive = true;
    options.without_sizes = true;
    returns::<Transferred<Listing>>(files.list("", 10_usize));
    returns::<Transferred<Listing>>(files.list_with("", 10_usize, &options));
    returns::<Transferred<String>>(files.resolve("path"));
    returns::<Transferred<bool>>(files.exists("id"));
    returns::<Transferred<()>>(files.check_name("id"));
}

fn listing(listing: &Listing, folder: &FolderSummary) {
    let _: Option<&str> = listing.last();
    let _: &Vec<FolderSummary> = &listing.folders;
    let _: &Vec<FileSummary> = &listing.files;
    let _: bool = listing.is_truncated;
    let _: &String = &folder.prefix;
    let _: u64 = folder.files;
    let _: u64 = folder.size;
}

fn copy(files: &Files) {
    let mut options = CopyOptions::default();
    options.recursive = true;
    options.overwrite = true;
    options.dry_run = true;
    returns::<Transferred<Report>>(files.copy("a", "b", &options));
    returns::<Transferred<Report>>(files.rename("a", "b", &options));
}

fn delete(files: &Files) {
    returns::<Transferred<()>>(files.delete("id"));
    returns::<Transferred<Report>>(files.delete_folder("id", true));
    returns::<Transferred<usize>>(files.abort_uploads("id"));
}

fn restore(files: &Files, moment: Moment) {
    let mut options = RestoreOptions::default();
    options.version = Some(String::new());
    options.since = Some(SystemTime::UNIX_EPOCH);
    options.within = Some(Duration::ZERO);
    options.at = Some(moment);
    options.delete = true;
    options.overwrite = true;
    options.dry_run = true;
    returns::<Transferred<Report>>(files.restore("id", &options));
}

fn chunks(path: &Path, hash: blake3::Hash, progress: impl FnMut(u64, u64)) -> ChunkedFile {
    let _: Transferred<ChunkedFile> = chunking::read(path, 1_u64, progress);
    let chunk = Chunk {
        id: hash,
        hash,
        size: 1_u64,
    };
    ChunkedFile {
        size: 1_u64,
        hash,
        chunks: vec![chunk],
    }
}

fn from_client_error(error: ClientError) -> TransferError {
    error.into()
}

fn transfer_error(value: &TransferError) {
    match value {
        TransferError::Client(field) => has_type::<ClientError>(field),
        TransferError::NotFound(field) => has_type::<String>(field),
        TransferError::Rejected(field) => has_type::<String>(field),
        TransferError::Unsupported(field) => has_type::<String>(field),
        TransferError::TooFewCopies {
            copies,
            durability,
            failures,
        } => {
            has_type::<usize>(copies);
            has_type::<usize>(durability);
            has_type::<Vec<String>>(failures);
        }
        TransferError::ChunkUnavailable {
            chunk_id,
            index,
            failures,
        } => {
            has_type::<String>(chunk_id);
            has_type::<u64>(index);
            has_type::<Vec<String>>(failures);
        }
        TransferError::IdMismatch(field) => has_type::<blake3::Hash>(field),
        TransferError::Incomplete { total, failures } => {
            has_type::<usize>(total);
            has_type::<Vec<(String, TransferError)>>(failures);
        }
        TransferError::Invalid(field) => has_type::<String>(field),
        TransferError::Io { action, source } => {
            has_type::<String>(action);
            has_type::<io::Error>(source);
        }
        TransferError::NotARegularFile { path, kind } => {
            has_type::<PathBuf>(path);
            has_type::<&'static str>(kind);
        }
        TransferError::Changed { path, step, change } => {
            has_type::<PathBuf>(path);
            has_type::<&'static str>(step);
            has_type::<String>(change);
        }
        TransferError::TooManyChunks { path, min_chunk_size } => {
            has_type::<PathBuf>(path);
            has_type::<u64>(min_chunk_size);
        }
        TransferError::Exists(field) => has_type::<PathBuf>(field),
        TransferError::UnnamedFolder(field) => has_type::<PathBuf>(field),
        TransferError::UnnamedFile(field) => has_type::<PathBuf>(field),
        TransferError::Aborted => {}
    }
}
