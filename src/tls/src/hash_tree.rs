//! A hash tree, with which one signature covers several messages, and each can be checked without the others.

use blake3::{Hash, Hasher, OUT_LEN};

/// A path has at most this many hashes.
const MAX_DEPTH: usize = 4;

/// Messages in one tree. Each doubling makes every path a hash longer, and saves less than the one before.
pub(crate) const MAX_LEAVES: usize = 1 << MAX_DEPTH;

/// Returns the root over these messages, and the path of each one. There is none without a message.
pub(crate) fn build(messages: &[String]) -> Option<(Hash, Vec<Vec<u8>>)> {
    match messages {
        [] => None,
        [message] => Some((leaf(message), vec![Vec::new()])),
        _ => {
            let (left, right) = messages.split_at(messages.len() / 2);
            let (left_root, mut paths) = build(left)?;
            let (right_root, mut right_paths) = build(right)?;
            for path in &mut paths {
                path.extend(right_root.as_bytes());
            }
            for path in &mut right_paths {
                path.extend(left_root.as_bytes());
            }
            paths.append(&mut right_paths);
            Some((parent(left_root.as_bytes(), right_root.as_bytes()), paths))
        }
    }
}

/// Returns the root to which a path leads from a message; `None` if these bytes are no path.
pub(crate) fn root(message: &str, path: &[u8]) -> Option<Hash> {
    let (siblings, rest) = path.as_chunks::<OUT_LEN>();
    let climb = |hash: Hash, sibling| parent(hash.as_bytes(), sibling);
    (rest.is_empty() && siblings.len() <= MAX_DEPTH).then(|| siblings.iter().fold(leaf(message), climb))
}

/// The first byte keeps a message from passing for a pair of hashes.
fn leaf(message: &str) -> Hash {
    Hasher::new().update(&[0]).update(message.as_bytes()).finalize()
}

/// The smaller hash comes first, so a path need not say on which side each sibling is.
fn parent(one: &[u8; OUT_LEN], other: &[u8; OUT_LEN]) -> Hash {
    Hasher::new()
        .update(&[1])
        .update(one.min(other))
        .update(one.max(other))
        .finalize()
}
