//! Content that waits for the other side of a stream: in memory while the budget has some, and otherwise in a temporary file.
//!
//! The file has no name, and is encrypted with a key that only its spool knows. So content that is stored encrypted never
//! reaches a local disk in plain form, and a disk that changes it is noticed.

use std::collections::VecDeque;
use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{Stream, stream};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_api_client::{ClientError, SpoolError};
use zephyrfs_runtime::panics::blocking;

use super::budget::{Budget, SPOOL_UNIT};

/// The file consists of frames. Each has one unit of content, followed by its authentication tag.
const FRAME_CONTENT: usize = SPOOL_UNIT as usize;
const FRAME_ON_DISK: usize = FRAME_CONTENT + 16;

/// Bytes by which a buffer that a spool takes over may exceed a block, or its content.
const MAX_SPARE: usize = 1 << 10;

/// A sequence of bytes that is written once and then read. After an error, its content is incomplete.
pub struct Spool {
    budget: Budget,
    block_size: usize,
    /// The full blocks.
    blocks: VecDeque<Block>,
    /// The last block, which needs no budget.
    tail: Vec<u8>,
    file: Option<Arc<SpoolFile>>,
    frames_on_disk: u64,
    disk_space: Option<OwnedSemaphorePermit>,
}

enum Block {
    Memory {
        content: Vec<u8>,
        _memory: OwnedSemaphorePermit,
    },
    /// A part of an [`AdoptedBuffer`].
    Adopted(Bytes),
    Disk(DiskBlock),
}

/// A buffer that has become several blocks without a copy. It counts against the budget until the last of them is dropped.
struct AdoptedBuffer {
    content: Vec<u8>,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for AdoptedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

#[derive(Clone)]
struct DiskBlock {
    file: Arc<SpoolFile>,
    first_frame: u64,
}

/// A block that has its place in the file, but is not written yet.
struct PendingWrite {
    place: DiskBlock,
    content: Vec<u8>,
}

struct SpoolFile {
    /// The first write creates it, on a thread that may block.
    file: OnceLock<File>,
    key: LessSafeKey,
}

impl Spool {
    /// Creates an empty spool. `expected` is the most that the caller will add; it only decides how the content is held.
    pub fn new(budget: &Budget, expected: u64) -> Self {
        Self {
            budget: budget.clone(),
            block_size: budget.block_size(expected),
            blocks: VecDeque::new(),
            tail: Vec::new(),
            file: None,
            frames_on_disk: 0,
            disk_space: None,
        }
    }

    /// Returns the number of bytes.
    pub fn size(&self) -> u64 {
        self.blocks.len() as u64 * self.block_size as u64 + self.tail.len() as u64
    }

    /// Moves the content into a spool of its own.
    pub(crate) fn take(&mut self) -> Self {
        let empty = Self {
            block_size: self.block_size,
            ..Self::new(&self.budget, 0)
        };
        std::mem::replace(self, empty)
    }

    /// Discards the content. A new temporary file gets a new key, so no nonce is used twice.
    pub(crate) fn clear(&mut self) {
        self.blocks.clear();
        self.tail.clear();
        self.file = None;
        self.frames_on_disk = 0;
        self.disk_space = None;
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// `Spool`.
    pub async fn push(&mut self, mut bytes: &[u8]) -> Result<(), ClientError> {
        while !bytes.is_empty() {
            self.make_room().await?;
            bytes = self.fill_tail(bytes);
        }
        Ok(())
    }

    /// Like [`Self::push`], for a thread that may block.
    pub(crate) fn push_blocking(&mut self, mut bytes: &[u8]) -> Result<(), SpoolError> {
        while !bytes.is_empty() {
            if let Some(write) = self.close_full_block()? {
                write.run()?;
            }
            bytes = self.fill_tail(bytes);
        }
        Ok(())
    }

    /// Like [`Self::push_blocking`], but takes the buffer over if it can become the first blocks. Leaves the buffer empty.
    pub(crate) fn append_blocking(&mut self, buffer: &mut Vec<u8>) -> Result<(), SpoolError> {
        // A decrypted chunk leaves some room in its buffer, but a short stretch must not keep the buffer of a whole chunk.
        let fits = buffer.len() <= self.block_size && buffer.capacity() <= self.block_size + MAX_SPARE;
        if self.size() == 0 && fits {
            self.tail = std::mem::take(buffer);
            return Ok(());
        }
        let is_full = buffer.len() > self.block_size && buffer.capacity() <= buffer.len() + MAX_SPARE;
        if self.size() == 0
            && is_full
            && let Some(memory) = self
                .budget
                .block_in_memory(buffer.len().next_multiple_of(FRAME_CONTENT))
        {
            let mut rest = Bytes::from_owner(AdoptedBuffer {
                content: std::mem::take(buffer),
                _memory: memory,
            });
            while rest.len() >= self.block_size {
                self.blocks
                    .push_back(Block::Adopted(rest.split_to(self.block_size)));
            }
            return self.push_blocking(&rest);
        }
        self.push_blocking(buffer)?;
        buffer.clear();
        Ok(())
    }

    /// Appends what one read returns, up to `limit` bytes. Returns their number, which is 0 at the end of the input.
    pub(crate) async fn read_from(
        &mut self,
        input: impl AsyncRead + Unpin,
        limit: u64,
    ) -> Result<usize, ClientError> {
        self.make_room().await?;
        let room = self.reserve_tail();
        let read = input.take(limit.min(room as u64)).read_buf(&mut self.tail).await;
        read.map_err(|error| ClientError::io("read the input", error))
    }

    async fn make_room(&mut self) -> Result<(), ClientError> {
        if let Some(write) = self.close_full_block()? {
            blocking(move || write.run()).await??;
        }
        Ok(())
    }

    /// Allocates the whole last block, and returns the number of bytes that still fit in it.
    fn reserve_tail(&mut self) -> usize {
        let room = self.block_size - self.tail.len();
        self.tail.reserve_exact(room);
        room
    }

    /// Returns the bytes that do not fit in the last block.
    fn fill_tail<'b>(&mut self, bytes: &'b [u8]) -> &'b [u8] {
        let room = self.reserve_tail();
        let (fitting, rest) = bytes.split_at(bytes.len().min(room));
        self.tail.extend_from_slice(fitting);
        rest
    }

    /// Begins a new block if the last one is full. If that one does not fit in memory, the caller must run the returned write.
    fn close_full_block(&mut self) -> Result<Option<PendingWrite>, SpoolError> {
        if self.tail.len() < self.block_size {
            return Ok(None);
        }
        let content = std::mem::take(&mut self.tail);
        if let Some(memory) = self.budget.block_in_memory(self.block_size) {
            self.blocks.push_back(Block::Memory {
                content,
                _memory: memory,
            });
            return Ok(None);
        }
        let place = self.allocate_on_disk()?;
        self.blocks.push_back(Block::Disk(place.clone()));
        Ok(Some(PendingWrite { place, content }))
    }

    fn allocate_on_disk(&mut self) -> Result<DiskBlock, SpoolError> {
        let space = self.budget.block_on_disk(self.block_size);
        let space = space.ok_or(SpoolError::Full)?;
        match &mut self.disk_space {
            Some(held) => held.merge(space),
            None => self.disk_space = Some(space),
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(SpoolFile::new()?)),
        };
        let place = DiskBlock {
            file: Arc::clone(file),
            first_frame: self.frames_on_disk,
        };
        self.frames_on_disk += (self.block_size / FRAME_CONTENT) as u64;
        Ok(place)
    }

    /// Copies content into a buffer. Returns the number of bytes, which is lower only at the end. It may block.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() && offset + (done as u64) < self.size() {
            let position = offset + done as u64;
            let index = (position / self.block_size as u64) as usize;
            let start = (position % self.block_size as u64) as usize;
            let frame;
            let available = match self.blocks.get(index) {
                None => &self.tail[start..],
                Some(Block::Memory { content, .. }) => &content[start..],
                Some(Block::Adopted(content)) => &content[start..],
                Some(Block::Disk(block)) => {
                    frame = block.read_frame(start / FRAME_CONTENT)?;
                    &frame[start % FRAME_CONTENT..]
                }
            };
            let length = available.len().min(buffer.len() - done);
            buffer[done..done + length].copy_from_slice(&available[..length]);
            done += length;
        }
        Ok(done)
    }

    /// Passes the content to `visit`, in order. It may block.
    pub(crate) fn for_each_block(&self, mut visit: impl FnMut(&[u8])) -> Result<(), SpoolError> {
        for block in &self.blocks {
            match block {
                Block::Memory { content, .. } => visit(content),
                Block::Adopted(content) => visit(content),
                Block::Disk(block) => visit(&block.read_all(self.block_size / FRAME_CONTENT)?),
            }
        }
        visit(&self.tail);
        Ok(())
    }

    /// Returns a reader of the content. Its reads may block.
    pub(crate) fn reader(&self) -> impl Read + '_ {
        let reader = SpoolReader {
            spool: self,
            position: 0,
        };
        // Without a buffer, each short read would decrypt a whole frame. Content in memory needs none.
        let buffer_size = if self.file.is_some() { FRAME_CONTENT } else { 0 };
        BufReader::with_capacity(buffer_size, reader)
    }

    /// Removes the first block, and returns its memory to the budget.
    async fn pop(&mut self) -> Result<Option<Bytes>, ClientError> {
        match self.blocks.pop_front() {
            Some(Block::Memory { content, .. }) => Ok(Some(content.into())),
            Some(Block::Adopted(content)) => Ok(Some(content)),
            Some(Block::Disk(block)) => {
                let frames = self.block_size / FRAME_CONTENT;
                Ok(Some(blocking(move || block.read_all(frames)).await??.into()))
            }
            None if self.tail.is_empty() => Ok(None),
            None => Ok(Some(std::mem::take(&mut self.tail).into())),
        }
    }

    /// Returns the content in one buffer. The caller needs a budget for that.
    ///
    /// # Errors
    /// `Spool`.
    pub async fn into_bytes(mut self) -> Result<Bytes, ClientError> {
        if self.blocks.is_empty() {
            return Ok(self.tail.into());
        }
        let mut bytes = Vec::with_capacity(self.size() as usize);
        while let Some(block) = self.pop().await? {
            bytes.extend_from_slice(&block);
        }
        Ok(bytes.into())
    }

    /// Yields the content block by block.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, ClientError>> + Send + 'static {
        stream::try_unfold(self, |mut spool| async move {
            let block = spool.pop().await?;
            Ok(block.map(|block| (block, spool)))
        })
    }
}

impl fmt::Debug for Spool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spool")
            .field("size", &self.size())
            .finish_non_exhaustive()
    }
}

/// Writes may block.
impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push_blocking(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct SpoolReader<'s> {
    spool: &'s Spool,
    position: u64,
}

impl Read for SpoolReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.spool.read_at(buffer, self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}

impl PendingWrite {
    fn run(self) -> Result<(), SpoolError> {
        let DiskBlock { file, first_frame } = self.place;
        for (number, content) in (first_frame..).zip(self.content.chunks(FRAME_CONTENT)) {
            file.write_frame(number, content)?;
        }
        Ok(())
    }
}

impl DiskBlock {
    fn read_frame(&self, index: usize) -> io::Result<Vec<u8>> {
        self.file.read_frame(self.first_frame + index as u64)
    }

    fn read_all(&self, frames: usize) -> Result<Vec<u8>, SpoolError> {
        let mut content = self.read_frame(0)?;
        content.reserve_exact((frames - 1) * FRAME_CONTENT);
        for index in 1..frames {
            content.extend_from_slice(&self.read_frame(index)?);
        }
        Ok(content)
    }
}

impl SpoolFile {
    fn new() -> io::Result<Self> {
        let secret: [u8; 16] = rand::random();
        let key = UnboundKey::new(&AES_128_GCM, &secret).map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok(Self {
            file: OnceLock::new(),
            key: LessSafeKey::new(key),
        })
    }

    /// The number of a frame is a safe nonce, because each frame is written only once.
    fn nonce(frame: u64) -> Nonce {
        let [_, _, _, _, nonce @ ..] = u128::from(frame).to_be_bytes();
        Nonce::assume_unique_for_key(nonce)
    }

    fn write_frame(&self, number: u64, content: &[u8]) -> io::Result<()> {
        let mut frame = Vec::with_capacity(FRAME_ON_DISK);
        frame.extend_from_slice(content);
        self.key
            .seal_in_place_append_tag(Self::nonce(number), Aad::empty(), &mut frame)
            .map_err(|_| io::ErrorKind::InvalidInput)?;
        let file = match self.file.get() {
            Some(file) => file,
            None => {
                let created = tempfile::tempfile()?;
                self.file.get_or_init(|| created)
            }
        };
        file.write_all_at(&frame, number * FRAME_ON_DISK as u64)
    }

    fn read_frame(&self, number: u64) -> io::Result<Vec<u8>> {
        let file = self.file.get().ok_or(io::ErrorKind::NotFound)?;
        let mut frame = vec![0; FRAME_ON_DISK];
        file.read_exact_at(&mut frame, number * FRAME_ON_DISK as u64)?;
        self.key
            .open_in_place(Self::nonce(number), Aad::empty(), &mut frame)
            .map_err(|_| io::ErrorKind::InvalidData)?;
        frame.truncate(FRAME_CONTENT);
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::fs::FileExt as _;

    use futures::TryStreamExt as _;

    use super::{Budget, ClientError, SPOOL_UNIT, Spool, SpoolError};
    use crate::content::budget::BudgetSizes;

    const UNIT: usize = SPOOL_UNIT as usize;

    /// Returns a budget with these numbers of units.
    fn budget(block: u64, memory: u64, disk: u64) -> Budget {
        Budget::new(BudgetSizes {
            block: block * SPOOL_UNIT,
            spool_memory: memory * SPOOL_UNIT,
            spool_disk: disk * SPOOL_UNIT,
            ..BudgetSizes::COMMAND
        })
    }

    fn content(length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        bytes
    }

    #[tokio::test]
    async fn content_returns_unchanged_from_memory_and_disk_however_it_is_read() {
        for length in [0, 1, 2 * UNIT, 2 * UNIT + 1, 9 * UNIT + 7] {
            let content = content(length);
            let budget = budget(2, 2, 100);
            let mut spool = Spool::new(&budget, u64::MAX);
            for part in content.chunks(50_001) {
                spool.push(part).await.unwrap();
            }
            assert_eq!(spool.size(), length as u64);

            let mut sequential = Vec::new();
            spool.reader().read_to_end(&mut sequential).unwrap();
            assert!(sequential == content, "{length}");

            let mut visited = Vec::new();
            spool
                .for_each_block(|block| visited.extend_from_slice(block))
                .unwrap();
            assert!(visited == content, "{length}");

            let start = length / 7;
            let mut stretch = vec![0; length];
            let read = spool.read_at(&mut stretch, start as u64).unwrap();
            assert!(stretch[..read] == content[start..], "{length}");

            let blocks: Vec<_> = spool.into_stream().try_collect().await.unwrap();
            assert!(blocks.concat() == content, "{length}");
            assert_eq!(budget.on_disk(), 0);
        }
    }

    #[tokio::test]
    async fn large_buffer_is_not_copied_and_counts_until_its_last_block_is_dropped() {
        for length in [3 * UNIT, 2 * UNIT + 7] {
            let budget = budget(1, 3, 100);
            let expected = content(length);
            let mut buffer = expected.clone();
            let start = buffer.as_ptr();
            let mut spool = Spool::new(&budget, u64::MAX);
            spool.append_blocking(&mut buffer).unwrap();
            let blocks: Vec<_> = spool.into_stream().try_collect().await.unwrap();
            assert!(blocks.concat() == expected && buffer.is_empty(), "{length}");
            assert_eq!(blocks[0].as_ptr(), start);

            let mut second = Spool::new(&budget, u64::MAX);
            second.append_blocking(&mut expected.clone()).unwrap();
            assert_eq!(budget.on_disk(), 2 * SPOOL_UNIT);
            drop(blocks);
            assert!(budget.block_in_memory(3 * UNIT).is_some());
        }
    }

    #[tokio::test]
    async fn disk_space_is_shared_and_returned() {
        let budget = budget(1, 0, 2);
        let content = content(2 * UNIT + 1);
        let mut first = Spool::new(&budget, u64::MAX);
        first.push(&content).await.unwrap();
        assert_eq!(budget.on_disk(), 2 * SPOOL_UNIT);

        let refused = Spool::new(&budget, u64::MAX).push(&content).await;
        assert!(matches!(refused, Err(ClientError::Spool(SpoolError::Full))));

        drop(first);
        Spool::new(&budget, u64::MAX).push(&content).await.unwrap();
    }

    #[tokio::test]
    async fn content_on_disk_is_unreadable_and_damage_is_noticed() {
        let mut spool = Spool::new(&budget(1, 0, 2), u64::MAX);
        spool.push(&vec![7; 2 * UNIT + 1]).await.unwrap();
        let file = spool.file.as_ref().unwrap().file.get().unwrap();
        let mut stored = [0; 32];
        file.read_exact_at(&mut stored, 0).unwrap();
        assert_ne!(stored, [7; 32]);

        file.write_all_at(&[stored[0] ^ 1], 0).unwrap();
        let read = spool.into_bytes().await;
        assert!(matches!(read, Err(ClientError::Spool(SpoolError::Io(_)))));
    }

    #[tokio::test]
    async fn input_is_read_only_up_to_the_limit() {
        let content = content(5 * UNIT);
        let mut input = content.as_slice();
        let mut spool = Spool::new(&budget(2, 0, 100), u64::MAX);
        let limit = 3 * SPOOL_UNIT + 5;
        while spool.size() < limit {
            spool.read_from(&mut input, limit - spool.size()).await.unwrap();
        }
        assert_eq!(input.len(), 2 * UNIT - 5);
        assert!(spool.into_bytes().await.unwrap() == content[..3 * UNIT + 5]);
    }
}
