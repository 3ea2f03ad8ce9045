//! Stores a body: one segment travels to the nodes while the next one arrives.

use std::pin::pin;

use futures::future::{Either, select};
use zephyrfs_client::Outcome;
use zephyrfs_client::relay::{Ending, Writer};
use zephyrfs_runtime::panics::isolate;

use super::spool::Spool;
use super::{DIGESTS, Digests, Files, Incoming};
use crate::failure::{Code, Failure, Result};

/// With these chunks, it fits in the default `limits.max_chunks_per_file`, however it is cut into equal parts.
pub(crate) const MAX_FILE_SIZE: u64 = 300 << 30;

/// Returns the sizes of a chunk and of a segment at an offset. The first chunks equal those of `file put`, so both share copies.
const fn sizes_at(offset: u64) -> (u64, usize) {
    if offset < 16 << 30 {
        (4 << 20, 8 << 20)
    } else {
        (16 << 20, 16 << 20)
    }
}

pub(crate) struct Target {
    pub(crate) id: String,
    pub(crate) ending: Ending,
    /// Likely position of a part in its file.
    pub(crate) offset: u64,
}

impl Files {
    /// Stores a file or a part. An empty file whose id ends with a slash is a folder.
    pub(crate) async fn store(&self, target: Target, incoming: Incoming) -> Result<(Digests, Outcome)> {
        let is_folder =
            target.id.ends_with('/') && target.ending.part.is_empty() && incoming.expected.size == Some(0);
        let (files, mut writer) = (self.clone(), self.caller.writer(&target.id, is_folder).await?);
        // A task of its own releases the segments even if the client has gone.
        let storing = async move {
            let stored = Box::pin(files.write(&mut writer, target, incoming, is_folder)).await;
            if stored.is_err() {
                writer.abort().await;
            }
            stored
        };
        tokio::spawn(isolate(storing))
            .await
            .map_err(Failure::internal)?
            .map_err(Failure::internal)?
    }

    async fn write(
        &self,
        writer: &mut Writer,
        Target {
            mut ending,
            mut offset,
            ..
        }: Target,
        mut incoming: Incoming,
        is_folder: bool,
    ) -> Result<(Digests, Outcome)> {
        let (budgets, max) = (
            &self.gateway.budgets,
            writer.limits().max_file_size.unsigned_abs().min(MAX_FILE_SIZE),
        );
        let check = |size| {
            if size > max {
                Code::EntityTooLarge.fail(format!(
                    "its quota or the limits allow only {max} bytes for this file"
                ))
            } else {
                Ok(())
            }
        };
        check(incoming.expected.size.unwrap_or(0))?;
        let (mut segment, mut end) = incoming.take(sizes_at(offset).1, budgets).await?;
        loop {
            check(incoming.size)?;
            let (chunk_size, _) = sizes_at(offset);
            if let Some(digests) = end {
                ending.metadata.insert(
                    DIGESTS.to_owned(),
                    digests.encode(self.gateway.encryption.first().filter(|_| !is_folder))?,
                );
                return Ok((
                    digests,
                    self.send(writer, segment, chunk_size, Some(ending)).await?,
                ));
            }
            offset += segment.len() as u64;
            let mut next = pin!(incoming.take(sizes_at(offset).1, budgets));
            let received = match select(pin!(self.send(writer, segment, chunk_size, None)), &mut next).await {
                Either::Left((sent, _)) => sent.map(|_| None)?,
                Either::Right((received, sending)) => sending.await.map(|_| Some(received))?,
            };
            (segment, end) = match received {
                Some(received) => received?,
                None => writer.keep_alive(next).await??,
            };
        }
    }

    async fn send(
        &self,
        writer: &mut Writer,
        segment: Spool,
        chunk_size: u64,
        ending: Option<Ending>,
    ) -> Result<Outcome> {
        let (gateway, size) = (&self.gateway, segment.len() as u64);
        // Encryption makes a copy.
        let _memory = gateway
            .budgets
            .transit(if gateway.encryption.is_empty() {
                size
            } else {
                size * 2
            })
            .await?;
        let outcome = writer
            .append(segment.into_bytes().await?, chunk_size, ending)
            .await?;
        gateway.metrics.received.inc_by(size);
        Ok(outcome)
    }
}
