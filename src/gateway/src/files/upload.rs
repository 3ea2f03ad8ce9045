//! Presents the body of a request to the SDK's writer as a stream.

use zephyrfs_client::ClientError;
use zephyrfs_client::proxy::{
    Budget, Condition, Ending, MAX_BODY_FILE, Product, Schedule, Segment, StreamSource, StreamWriter,
};
use zephyrfs_client::{EncryptionKey, Outcome};
use zephyrfs_proto::coordinator::FileAttributes;
use zephyrfs_proto::rest::UploadChecks;
use zephyrfs_runtime::panics::isolate;

use super::{CallerFiles, Conditions, DIGESTS, Digests, Incoming};
use crate::failure::{Code, Failure, Result};

/// The file or part that a body becomes.
pub(crate) struct WriteTarget {
    pub(crate) id: String,
    pub(crate) ending: Ending,
    /// Likely position of a part in its file.
    pub(crate) offset: u64,
    /// The mode and the time, if the sender knows them.
    pub(crate) attributes: Option<FileAttributes>,
}

impl WriteTarget {
    /// For a body that is not preceded by other content.
    pub(crate) const fn at_start(id: String, ending: Ending) -> Self {
        Self {
            id,
            ending,
            offset: 0,
            attributes: None,
        }
    }
}

/// Returns the attributes of an entry that was last modified at a time, in Unix milliseconds. Browsers know no modes.
pub(crate) fn attributes_at(id: &str, modified: i64) -> FileAttributes {
    let (kind, mode) = if id.ends_with('/') {
        ("folder", 0o755)
    } else {
        ("file", 0o644)
    };
    FileAttributes {
        kind: kind.to_owned(),
        mode,
        modified_at: modified.div_euclid(1_000),
        modified_nanos: modified.rem_euclid(1_000) as u32 * 1_000_000,
        ..FileAttributes::default()
    }
}

pub(crate) struct StoredBody {
    pub(crate) digests: Digests,
    pub(crate) outcome: Outcome,
}

/// A body as the source of a stream.
struct BodySource {
    incoming: Incoming,
    budget: Budget,
    max_size: u64,
    /// It gets the digests, and is handed over with the last segment.
    ending: Ending,
    /// Encrypts the digests, which would otherwise reveal the content.
    key: Option<EncryptionKey>,
    /// Known once the body has ended and passed its checks.
    digests: Option<Digests>,
}

impl BodySource {
    fn check_size(&self, size: u64) -> Result<()> {
        let max = self.max_size;
        if size > max {
            return Code::EntityTooLarge.fail(format!(
                "its quota or the limits allow only {max} bytes for this file"
            ));
        }
        Ok(())
    }
}

impl StreamSource for BodySource {
    type Error = Failure;

    fn upload_failed(error: ClientError) -> Failure {
        Failure::of_transfer(error)
    }

    async fn next_segment(&mut self, size: u64) -> Result<Segment> {
        let (content, digests) = self.incoming.take(size, &self.budget).await?;
        self.check_size(self.incoming.size)?;
        let Some(digests) = digests else {
            return Ok(Segment {
                content,
                ending: None,
            });
        };
        let mut ending = std::mem::take(&mut self.ending);
        let encoded = digests.encode(self.key.as_ref())?;
        ending.metadata.insert(DIGESTS.to_owned(), encoded);
        self.digests = Some(digests);
        Ok(Segment {
            content,
            ending: Some(ending),
        })
    }
}

/// There, a failed upload releases its segments even if the client has gone.
pub(super) async fn in_own_task<T: Send + 'static>(
    upload: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let finished = tokio::spawn(isolate(Box::pin(upload))).await;
    finished.map_err(Failure::internal)?.map_err(Failure::internal)?
}

impl CallerFiles {
    /// Stores a small file without any lookups, if the coordinator finds that they would pass. `checks` stand for those of the
    /// interface. `None` means that nothing has changed: make the lookups, and [store](Self::store) the body.
    pub(crate) async fn store_small(
        &self,
        target: &WriteTarget,
        incoming: &mut Incoming,
        conditions: &Conditions,
        mut checks: UploadChecks,
    ) -> Result<Option<StoredBody>> {
        if target.id.ends_with('/') || conditions.needs_file() {
            return Ok(None);
        }
        let Some((content, digests)) = incoming.peek_whole(&self.gateway.budgets.content).await else {
            return Ok(None);
        };
        let mut ending = target.ending.clone();
        let encoded = digests.encode(self.gateway.encryption.first())?;
        ending.metadata.insert(DIGESTS.to_owned(), encoded);
        checks.spares_encrypted = self.gateway.keeps_encrypted;
        // The other conditions hold if there is no file.
        if conditions.limits_writes() {
            checks.is_new = true;
            ending.condition = Condition::Absent;
        }
        let files = self.clone();
        let id = target.id.clone();
        let attributes = target.attributes.clone();
        let storing = async move {
            let budget = &files.gateway.budgets.content;
            let stored = files
                .caller
                .store_small(&id, content, attributes, ending, checks, budget);
            let Some(outcome) = stored.await.map_err(Failure::of_transfer)? else {
                return Ok(None);
            };
            files.gateway.metrics.received.inc_by(digests.size);
            Ok(Some(StoredBody { digests, outcome }))
        };
        in_own_task(storing).await
    }

    /// Stores a file or a part. An empty file whose id ends with a slash is a folder.
    pub(crate) async fn store(&self, target: WriteTarget, incoming: Incoming) -> Result<StoredBody> {
        let budget = &self.gateway.budgets.content;
        let declared_size = incoming.expected.size;
        let is_folder =
            target.id.ends_with('/') && target.ending.product == Product::File && declared_size == Some(0);
        let of_new_folder =
            is_folder.then(|| attributes_at(&target.id, chrono::Utc::now().timestamp() * 1_000));
        let attributes = target.attributes.or(of_new_folder);
        let writer = self.caller.writer(&target.id, attributes, budget).await;
        let writer = writer.map_err(Failure::of_transfer)?;
        let key = if is_folder {
            None
        } else {
            self.gateway.encryption.first().cloned()
        };
        let source = BodySource {
            incoming,
            budget: budget.clone(),
            max_size: writer.limits().max_file_size.unsigned_abs().min(MAX_BODY_FILE),
            ending: target.ending,
            key,
            digests: None,
        };
        source.check_size(declared_size.unwrap_or(0))?;

        in_own_task(self.clone().write(writer, source, target.offset)).await
    }

    async fn write(self, writer: StreamWriter, mut source: BodySource, offset: u64) -> Result<StoredBody> {
        let count = |bytes| self.gateway.metrics.received.inc_by(bytes);
        let stored = writer
            .store(&mut source, Schedule::Body { offset }, count)
            .await?;
        let Some(digests) = source.digests else {
            return Err(Failure::internal("the body was stored without its digests"));
        };
        Ok(StoredBody {
            digests,
            outcome: stored.outcome,
        })
    }
}
