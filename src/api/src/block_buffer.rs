//! A buffer for a body that is still arriving.

use axum::body::Bytes;

/// The allocator reuses blocks of this size for small values, such as the parsed request. It keeps larger ones apart.
const BLOCK_BYTES: usize = 8 << 10;

/// Takes about as much memory as its length, which is what the budget counts. A single vector would take up to twice as
/// much, and the allocator would keep its outgrown buffers for a second.
#[derive(Default)]
pub(crate) struct BlockBuffer {
    full: Vec<Vec<u8>>,
    last: Vec<u8>,
}

impl BlockBuffer {
    pub(crate) const fn len(&self) -> usize {
        self.full.len() * BLOCK_BYTES + self.last.len()
    }

    pub(crate) fn extend_from_slice(&mut self, mut data: &[u8]) {
        while let Some((head, rest)) = data.split_at_checked(BLOCK_BYTES - self.last.len()) {
            self.last.extend_from_slice(head);
            let full = std::mem::replace(&mut self.last, Vec::with_capacity(BLOCK_BYTES));
            self.full.push(full);
            data = rest;
        }
        self.last.extend_from_slice(data);
    }

    /// Empties the buffer, and returns its content in order.
    pub(crate) fn take_blocks(&mut self) -> impl Iterator<Item = Bytes> + use<> {
        let Self { full, last } = std::mem::take(self);
        let blocks = full.into_iter().chain([last]);
        blocks.filter(|block| !block.is_empty()).map(Bytes::from)
    }

    pub(crate) fn into_bytes(mut self) -> Bytes {
        // Most bodies fit into one block, and need no copy.
        if self.full.is_empty() {
            return self.last.into();
        }
        self.full.push(self.last);
        self.full.concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::{BLOCK_BYTES, BlockBuffer};

    #[test]
    fn body_is_unchanged_and_takes_at_most_two_blocks_more_than_its_length() {
        for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 300_000] {
            let body: Vec<u8> = (0..251).cycle().take(length).collect();
            for frame_bytes in [7, 5_000, BLOCK_BYTES, 48 << 10] {
                let mut buffer = BlockBuffer::default();
                for frame in body.chunks(frame_bytes) {
                    buffer.extend_from_slice(frame);
                }
                let blocks = buffer.full.iter().chain([&buffer.last]);
                let allocated: usize = blocks.map(Vec::capacity).sum();
                assert!(allocated <= length + 2 * BLOCK_BYTES, "{allocated} for {length}");
                assert_eq!(buffer.len(), length);
                assert_eq!(buffer.into_bytes(), body);
            }
        }
    }
}
