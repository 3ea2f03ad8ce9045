//! The format of a chain: a backup to which a node appends changes.
//!
//! The file is a series of links. Each has a header with the label that the file has up to the end of that link, and then
//! encrypted content. The first link, the base, has a whole backup. So an append needs one write and one sync, and a file that is
//! cut anywhere still has the links before the cut.

use std::io::{self, Read};

use super::{BackupLabel, Chain};

/// Length of the header of a link: a constant and the fields of the label, as big-endian numbers of 8 or 16 bytes.
pub const LINK_HEADER_BYTES: usize = 8 * WORDS;
/// Maximum length of a link after the base.
pub const MAX_LINK_BYTES: u64 = 256 << 20;

const WORDS: usize = 15;
const MAGIC: u64 = u64::from_be_bytes(*b"ZFSLINK1");

/// Returns the hash in the label of a link, from that of the link before, or 0, and the hash of its content.
pub fn link_hash(previous: u128, content: &blake3::Hash) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&previous.to_be_bytes()).update(content.as_bytes());
    BackupLabel::shorten(hasher.finalize().as_bytes())
}

impl BackupLabel {
    /// Returns the header of the last link of a chain.
    pub fn to_header(&self) -> [u8; LINK_HEADER_BYTES] {
        let chain = self.chain.unwrap_or_default();
        let words: [u64; WORDS] = [
            MAGIC,
            self.created_at_ms,
            self.cluster,
            self.holders.into(),
            self.bytes,
            (self.hash >> 64) as u64,
            self.hash as u64,
            self.replaces,
            (self.tag >> 64) as u64,
            self.tag as u64,
            chain.holder,
            chain.base,
            chain.base_bytes,
            chain.index,
            chain.changed_at_ms,
        ];
        std::array::from_fn(|at| words[at / 8].to_be_bytes()[at % 8])
    }

    /// Reads the header with which these bytes begin.
    pub fn from_header(bytes: &[u8]) -> Option<Self> {
        let words = bytes.as_chunks::<8>().0.first_chunk::<WORDS>()?;
        let words = words.map(u64::from_be_bytes);
        let wide = |at: usize| u128::from(words[at]) << 64 | u128::from(words[at + 1]);
        (words[0] == MAGIC).then_some(Self {
            created_at_ms: words[1],
            cluster: words[2],
            holders: words[3].try_into().ok()?,
            bytes: words[4],
            hash: wide(5),
            replaces: words[7],
            tag: wide(8),
            chain: Some(Chain {
                holder: words[10],
                base: words[11],
                base_bytes: words[12],
                index: words[13],
                changed_at_ms: words[14],
            }),
        })
    }
}

/// Reads the links after the one with the label `last`, or from the start, as far as they are intact. Passes each label to `visit`,
/// and returns the last one. Only the recovery key can tell whether it is authentic.
///
/// # Errors
/// Those of the input.
pub fn read_links(
    mut input: impl Read,
    mut last: Option<BackupLabel>,
    mut visit: impl FnMut(&BackupLabel),
) -> io::Result<Option<BackupLabel>> {
    loop {
        let mut header = Vec::with_capacity(LINK_HEADER_BYTES);
        (&mut input)
            .take(LINK_HEADER_BYTES as u64)
            .read_to_end(&mut header)?;
        let continues = |label: &BackupLabel| last.as_ref().is_none_or(|last| label.contains(last));
        let Some(label) = BackupLabel::from_header(&header).filter(continues) else {
            return Ok(last);
        };
        let (start, previous) = last.as_ref().map_or((0, 0), |last| (last.bytes, last.hash));
        let Some(length) = (label.bytes - start).checked_sub(LINK_HEADER_BYTES as u64) else {
            return Ok(last);
        };
        let mut hasher = blake3::Hasher::new();
        let read = io::copy(&mut (&mut input).take(length), &mut hasher)?;
        if read != length || link_hash(previous, &hasher.finalize()) != label.hash {
            return Ok(last);
        }
        visit(&label);
        last = Some(label);
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupLabel, Chain, LINK_HEADER_BYTES, link_hash, read_links};

    fn chain_of(contents: &[&[u8]]) -> (Vec<BackupLabel>, Vec<u8>) {
        let mut labels = Vec::<BackupLabel>::new();
        let mut file = Vec::new();
        for (index, content) in (1..).zip(contents) {
            let previous = labels.last().map_or(0, |last| last.hash);
            let label = BackupLabel {
                created_at_ms: 9,
                cluster: u64::MAX,
                holders: 3,
                bytes: (file.len() + LINK_HEADER_BYTES + content.len()) as u64,
                hash: link_hash(previous, &blake3::hash(content)),
                replaces: 7,
                tag: u128::MAX - 5,
                chain: Some(Chain {
                    holder: 1,
                    base: 2,
                    base_bytes: 3,
                    index,
                    changed_at_ms: 4,
                }),
            };
            file.extend(label.to_header());
            file.extend(*content);
            labels.push(label);
        }
        (labels, file)
    }

    fn end_of(file: &[u8]) -> Option<BackupLabel> {
        read_links(file, None, |_| {}).unwrap()
    }

    #[test]
    fn chain_that_is_cut_anywhere_has_the_links_before_the_cut() {
        let (labels, file) = chain_of(&[b"base", b"", b"second change"]);
        for length in 0..=file.len() {
            let expected = labels.iter().rfind(|label| label.bytes <= length as u64);
            assert_eq!(end_of(&file[..length]).as_ref(), expected, "{length}");
        }
        for label in labels {
            assert_eq!(BackupLabel::parse(&label.to_string()), Some(label));
        }
    }

    #[test]
    fn no_changed_byte_of_the_last_link_goes_unnoticed_and_none_causes_a_panic() {
        let (labels, file) = chain_of(&[b"base", b"change"]);
        for position in 0..file.len() {
            for mask in [1, 0x80, 0xff] {
                let mut changed = file.clone();
                changed[position] ^= mask;
                let is_content = (LINK_HEADER_BYTES..labels[0].bytes as usize).contains(&position);
                let is_same = end_of(&changed).as_ref() == labels.last();
                assert!(
                    !is_same || !is_content && position < LINK_HEADER_BYTES,
                    "{position}"
                );
            }
        }
    }

    #[test]
    fn link_that_is_left_out_ends_the_chain() {
        let (labels, file) = chain_of(&[b"base", b"one", b"two"]);
        let [first, second] = [0, 1].map(|link| labels[link].bytes as usize);
        let shortened = [&file[..first], &file[second..], &[0; 200]].concat();
        assert_eq!(end_of(&shortened).as_ref(), labels.first());
    }
}
