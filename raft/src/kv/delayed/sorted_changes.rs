//! Changes of one table, sorted by key, in the form in which they are stored.

use std::ops::Bound;

use fastbloom::BloomFilter;

use crate::kv::key_filter::{BITS_PER_KEY, KeyHash};
use crate::kv::layer::Change;

/// Immutable changes. Each one takes about nine bytes more in memory than on disk.
pub(super) struct SortedChanges {
    /// For each change the lengths of key and value, the key, and the value.
    encoded: Vec<u8>,
    /// Where each change starts in `encoded`.
    starts: Vec<usize>,
    /// Most keys that are looked up are missing.
    filter: BloomFilter,
}

/// Length of the value of a deleted key.
const DELETED: u32 = u32::MAX;

impl SortedChanges {
    /// Encodes changes, which must be sorted. Returns `None` if a key or value is longer than 4 GiB.
    pub(super) fn encode<'a>(changes: impl Iterator<Item = Change<'a>> + Clone) -> Option<Self> {
        // A run stays in memory for many commits, so it must have no spare capacity.
        let size = |(key, value): Change<'_>| 2 * size_of::<u32>() + key.len() + value.map_or(0, <[u8]>::len);
        let mut encoded = Vec::with_capacity(changes.clone().map(size).sum());
        for (key, value) in changes {
            encoded.extend(u32::try_from(key.len()).ok()?.to_le_bytes());
            let length = match value {
                Some(value) => u32::try_from(value.len())
                    .ok()
                    .filter(|length| *length != DELETED)?,
                None => DELETED,
            };
            encoded.extend(length.to_le_bytes());
            encoded.extend(key);
            encoded.extend(value.unwrap_or_default());
        }
        Self::decode(encoded)
    }

    /// Returns `None` if the bytes are not sorted changes.
    pub(super) fn decode(encoded: Vec<u8>) -> Option<Self> {
        let mut starts = Vec::new();
        let mut hashes = Vec::new();
        let mut last: Option<&[u8]> = None;
        let mut rest = encoded.as_slice();
        while !rest.is_empty() {
            starts.push(encoded.len() - rest.len());
            let ((key, _), after) = read(rest)?;
            rest = after;
            if last.is_some_and(|last| last >= key) {
                return None;
            }
            last = Some(key);
            hashes.push(KeyHash::of(key).0);
        }
        let mut filter = BloomFilter::with_num_bits((hashes.len() * BITS_PER_KEY).max(64))
            .seed(&0)
            .expected_items(hashes.len());
        for hash in hashes {
            filter.insert_hash(hash);
        }
        Some(Self {
            encoded,
            starts,
            filter,
        })
    }

    pub(super) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    pub(super) const fn len(&self) -> usize {
        self.starts.len()
    }

    /// The change of a key. `None` if there is none.
    pub(super) fn get(&self, key: &[u8], hash: KeyHash) -> Option<Option<&[u8]>> {
        if !self.filter.contains_hash(hash.0) {
            return None;
        }
        let (found, value) = self.at(self.count(|found| found < key))?;
        (found == key).then_some(value)
    }

    pub(super) fn range<'a>(
        &'a self,
        (from, until): (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl Iterator<Item = Change<'a>> + use<'a> {
        let start = match from {
            Bound::Included(key) => self.count(|found| found < key),
            Bound::Excluded(key) => self.count(|found| found <= key),
            Bound::Unbounded => 0,
        };
        let end = match until {
            Bound::Included(key) => self.count(|found| found <= key),
            Bound::Excluded(key) => self.count(|found| found < key),
            Bound::Unbounded => self.len(),
        };
        (start..end).map_while(|position| self.at(position))
    }

    /// Number of changes whose key is before a limit.
    fn count(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        self.starts.partition_point(|start| {
            read(&self.encoded[*start..]).is_some_and(|((key, _), _)| is_before(key))
        })
    }

    fn at(&self, position: usize) -> Option<Change<'_>> {
        let start = *self.starts.get(position)?;
        read(&self.encoded[start..]).map(|(change, _)| change)
    }
}

/// Reads the first change, and returns the bytes after it.
fn read(encoded: &[u8]) -> Option<(Change<'_>, &[u8])> {
    let (key_length, rest) = encoded.split_first_chunk()?;
    let (value_length, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
    match u32::from_le_bytes(*value_length) {
        DELETED => Some(((key, None), rest)),
        length => {
            let (value, rest) = rest.split_at_checked(length as usize)?;
            Some(((key, Some(value)), rest))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use super::SortedChanges;
    use crate::kv::key_filter::KeyHash;

    #[test]
    fn damaged_changes_are_rejected() {
        let changes = [
            (b"a".as_slice(), Some(b"1".as_slice())),
            (b"b", None),
            (b"c", Some(b"")),
        ];
        let encoded = SortedChanges::encode(changes.into_iter()).unwrap();
        let whole = SortedChanges::decode(encoded.encoded().to_vec()).unwrap();
        assert_eq!(
            whole
                .range((Bound::Unbounded, Bound::Unbounded))
                .collect::<Vec<_>>(),
            changes
        );
        assert_eq!(whole.get(b"b", KeyHash::of(b"b")), Some(None));
        assert_eq!(whole.get(b"bb", KeyHash::of(b"bb")), None);
        // Two of the shorter texts end between changes.
        let shorter = (0..whole.encoded().len()).map(|length| &whole.encoded()[..length]);
        let accepted = shorter.filter(|bytes| SortedChanges::decode(bytes.to_vec()).is_some());
        assert_eq!(accepted.map(<[u8]>::len).collect::<Vec<_>>(), [0, 10, 19]);
        assert!(SortedChanges::encode(changes.into_iter().rev()).is_none());
    }
}
