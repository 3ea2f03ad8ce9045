//! Content that waits for a client: in memory while there is some, and otherwise in a temporary file.
//!
//! The file has no name, and is encrypted with a key that only its spool knows.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, Tag, UnboundKey};
use tokio::sync::OwnedSemaphorePermit;
use zephyrfs_runtime::panics::blocking;

use super::Content;
use super::budgets::{BLOCK, Budgets};
use crate::failure::{Code, Failure, Result};

#[derive(Default)]
pub(super) struct Spool {
    blocks: VecDeque<Block>,
    /// The last block, which needs no budget.
    tail: Vec<u8>,
    file: Option<Arc<SpoolFile>>,
    /// One for each block in the file.
    space: Vec<OwnedSemaphorePermit>,
}

enum Block {
    Memory(Vec<u8>, OwnedSemaphorePermit),
    Disk(Arc<SpoolFile>, usize, Tag),
}

struct SpoolFile(File, LessSafeKey);

impl SpoolFile {
    fn new() -> io::Result<Arc<Self>> {
        let key = UnboundKey::new(&AES_128_GCM, &rand::random::<[u8; 16]>())
            .map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok(Arc::new(Self(tempfile::tempfile()?, LessSafeKey::new(key))))
    }

    /// Each position is written only once.
    fn nonce(position: usize) -> Nonce {
        let [_, _, _, _, nonce @ ..] = (position as u128).to_be_bytes();
        Nonce::assume_unique_for_key(nonce)
    }

    fn write(&self, position: usize, mut block: Vec<u8>) -> io::Result<Tag> {
        let tag = self
            .1
            .seal_in_place_separate_tag(Self::nonce(position), Aad::empty(), &mut block)
            .map_err(|_| io::ErrorKind::InvalidInput)?;
        self.0
            .write_all_at(&block, (position * BLOCK) as u64)
            .map(|()| tag)
    }

    fn read(&self, position: usize, tag: Tag) -> io::Result<Vec<u8>> {
        let mut block = vec![0; BLOCK];
        self.0.read_exact_at(&mut block, (position * BLOCK) as u64)?;
        self.1
            .open_in_place_separate_tag(Self::nonce(position), Aad::empty(), tag, &mut block, 0..)
            .map_err(|_| io::ErrorKind::InvalidData)?;
        Ok(block)
    }
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T> {
    blocking(work)
        .await
        .map_err(Failure::internal)?
        .or_else(|error| Code::SlowDown.fail(format!("the gateway cannot use its TMPDIR: {error}")))
}

impl Spool {
    pub(super) fn len(&self) -> usize {
        self.blocks.len() * BLOCK + self.tail.len()
    }

    pub(super) async fn push(&mut self, mut bytes: &[u8], budgets: &Budgets) -> Result<()> {
        while !bytes.is_empty() {
            if self.tail.len() == BLOCK {
                self.close_block(budgets).await?;
            }
            let (fitting, rest) = bytes.split_at(bytes.len().min(BLOCK - self.tail.len()));
            self.tail.reserve_exact(BLOCK - self.tail.len());
            self.tail.extend_from_slice(fitting);
            bytes = rest;
        }
        Ok(())
    }

    async fn close_block(&mut self, budgets: &Budgets) -> Result<()> {
        let block = std::mem::take(&mut self.tail);
        if let Some(permit) = budgets.block_in_memory() {
            self.blocks.push_back(Block::Memory(block, permit));
            return Ok(());
        }
        let (position, file) = (self.space.len(), self.file.clone());
        self.space.push(budgets.block_on_disk()?);
        let (tag, file) = on_disk(move || {
            let file = file.map_or_else(SpoolFile::new, Ok)?;
            Ok((file.write(position, block)?, file))
        })
        .await?;
        self.blocks
            .push_back(Block::Disk(Arc::clone(self.file.insert(file)), position, tag));
        Ok(())
    }

    async fn pop(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(match self.blocks.pop_front() {
            Some(Block::Memory(block, _permit)) => Some(block),
            Some(Block::Disk(file, position, tag)) => Some(on_disk(move || file.read(position, tag)).await?),
            None => Some(std::mem::take(&mut self.tail)).filter(|tail| !tail.is_empty()),
        })
    }

    /// The caller needs a budget for the result.
    pub(super) async fn into_bytes(mut self) -> Result<Bytes> {
        let mut bytes = Vec::with_capacity(self.len());
        while let Some(block) = self.pop().await? {
            bytes.extend_from_slice(&block);
        }
        Ok(bytes.into())
    }

    pub(super) fn into_content(self) -> Content {
        stream::try_unfold(self, |mut spool| async move {
            Ok(spool.pop().await?.map(|block| (block.into(), spool)))
        })
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn content_on_disk_is_bounded_unreadable_and_verified() {
        let budgets = Budgets::new(2 * BLOCK as u64);
        let _all_memory: Vec<_> = std::iter::from_fn(|| budgets.block_in_memory()).collect();
        for is_damaged in [false, true] {
            let (mut spool, content, mut stored) = (Spool::default(), vec![7; 2 * BLOCK + 1], [0; 32]);
            spool.push(&content, &budgets).await.unwrap();
            assert_eq!(
                Spool::default().push(&content, &budgets).await.unwrap_err().code,
                Code::SlowDown
            );
            let file = &spool.file.as_ref().unwrap().0;
            file.read_exact_at(&mut stored, 0).unwrap();
            assert_ne!(stored, [7; 32]);
            file.write_all_at(&[stored[0] ^ u8::from(is_damaged)], 0).unwrap();
            assert_eq!(
                spool.into_bytes().await.ok(),
                (!is_damaged).then(|| content.into())
            );
        }
    }
}
