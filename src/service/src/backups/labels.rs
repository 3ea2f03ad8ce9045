//! Creates and checks the labels of backups on storage nodes. A node can neither invent one nor pass another node's for its own.

use std::fs::File;
use std::io::{self, BufReader};

use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::changed_rows::ChangeMark;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::Predecessor;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_proto::following::{BackupLabel, MAX_REPORTED, read_links};

use super::sealed::section;

/// Returns the number that stands for a text, such as the id of a cluster, in a label.
pub fn short_digest(text: &str) -> u64 {
    BackupLabel::shorten(blake3::hash(text.as_bytes()).as_bytes()) as u64
}

/// Returns the last change that a backup may have.
pub fn mark_of(label: &BackupLabel) -> ChangeMark {
    let (time, index) = label.reach();
    ChangeMark {
        at: Timestamp::from_millis(time),
        index: AppliedIndex::new(index),
    }
}

/// Returns true if a backup has changes of a lost cluster that its recovery lacked.
pub fn has_more_of(label: &BackupLabel, lost: Predecessor) -> bool {
    // A whole backup that was written after the last change has a later time, but nothing more.
    let was_chain = lost.through.index.get() > 0;
    label.cluster == lost.cluster && mark_of(label) > lost.through && (label.chain.is_some() || !was_chain)
}

/// Returns true if the label is that of a chain which was sent to this node.
pub(super) fn is_chain_of(label: &BackupLabel, node: &NodeId) -> bool {
    label
        .chain
        .is_some_and(|chain| chain.holder == short_digest(node.as_str()))
}

pub(super) fn signed(mut label: BackupLabel, key: &EncryptionKey) -> BackupLabel {
    label.tag = 0;
    let seal = key.seal([(blake3::hash(label.to_string().as_bytes()).into(), 0)]);
    label.tag = BackupLabel::shorten(blake3::hash(seal.as_bytes()).as_bytes());
    label
}

pub(super) fn is_authentic(label: &BackupLabel, key: &EncryptionKey) -> bool {
    signed(label.clone(), key).tag == label.tag
}

/// Returns those of a node's labels that were made with the key.
pub(super) fn authentic(labels: &[String], key: &EncryptionKey) -> Vec<BackupLabel> {
    let parsed = labels.iter().take(MAX_REPORTED);
    let parsed = parsed.filter_map(|text| BackupLabel::parse(text));
    parsed.filter(|label| is_authentic(label, key)).collect()
}

pub(super) fn hash_of(file: &File) -> io::Result<blake3::Hash> {
    let content = section(file, 0..file.metadata()?.len())?;
    Ok(blake3::Hasher::new().update_reader(content)?.finalize())
}

/// Returns true if a file is the one that a label describes.
pub(super) fn matches(file: &File, label: &BackupLabel) -> io::Result<bool> {
    if label.chain.is_none() {
        return Ok(BackupLabel::shorten(hash_of(file)?.as_bytes()) == label.hash);
    }
    let content = BufReader::new(section(file, 0..file.metadata()?.len())?);
    Ok(read_links(content, None, |_| {})?.as_ref() == Some(label))
}
