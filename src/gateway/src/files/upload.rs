//! Presents the body of a request to the SDK's writer as a stream.

use zephyrfs_client::ClientError;
use zephyrfs_client::proxy::{
    Budget, Condition, Ending, MAX_BODY_FILE, Product, Schedule, Segment, StreamSource, StreamTarget,
    check_body_size,
};
use zephyrfs_client::{EncryptionKey, Outcome};
use zephyrfs_proto::coordinator::{FileAttributes, WriteRules};
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::panics::isolate;

use super::{CallerFiles, Digests, Incoming};
use crate::failure::{Code, Failure, Result};

/// The file or part that a body becomes.
pub(crate) struct WriteTarget {
    pub(crate) id: String,
    pub(crate) ending: Ending,
    /// Likely position of a part in its file.
    pub(crate) offset: u64,
    /// The mode and the time, if the sender knows them.
    pub(crate) attributes: Option<FileAttributes>,
    pub(crate) rules: WriteRules,
    pub(crate) key: KeyChoice,
}

pub(crate) enum KeyChoice {
    /// The key with which the id is written now.
    Current,
    /// All parts of a file need the same key, or none.
    Fixed(Option<EncryptionKey>),
}

impl WriteTarget {
    /// For a body that is not preceded by other content.
    pub(crate) fn at_start(id: String, ending: Ending) -> Self {
        Self {
            id,
            ending,
            offset: 0,
            attributes: None,
            rules: WriteRules::default(),
            key: KeyChoice::Current,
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
    pub(crate) is_encrypted: bool,
    /// `None` without versioning.
    pub(crate) version_id: Option<String>,
}

/// A body as the source of a stream.
struct BodySource {
    incoming: Incoming,
    budget: Budget,
    max_size: u64,
    /// It gets the digests unless it has some, and is handed over with the last segment.
    ending: Ending,
    /// Known once the body has ended and passed its checks.
    digests: Option<Digests>,
}

impl StreamSource for BodySource {
    type Error = Failure;

    fn upload_failed(error: ClientError) -> Failure {
        Failure::of_transfer(error)
    }

    async fn next_segment(&mut self, size: u64) -> Result<Segment> {
        let (content, digests) = self.incoming.take(size, &self.budget).await?;
        // A body need not declare its size.
        check_body_size(self.incoming.size, self.max_size)?;
        let Some(digests) = digests else {
            return Ok(Segment {
                content,
                ending: None,
            });
        };
        let mut ending = std::mem::take(&mut self.ending);
        ending.digests.get_or_insert_with(|| digests.to_text());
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
    /// Returns the rules of an interface. S3 has none for names.
    pub(crate) fn rules(&self, names: &str) -> WriteRules {
        WriteRules {
            names: names.to_owned(),
            spares_encrypted: self.gateway.keeps_encrypted,
            ..WriteRules::default()
        }
    }

    /// Has the coordinator apply rules to an id whose content comes with other requests. Returns the size that the file may have.
    pub(crate) async fn check_target(&self, id: &str, rules: WriteRules) -> Result<u64> {
        let target = StreamTarget {
            id: id.to_owned(),
            rules,
            ..StreamTarget::default()
        };
        let writer = self.caller.writer(target, &self.gateway.budgets.content)?;
        self.look_up(Box::pin(writer.open())).await
    }

    /// Stores a file or a part. An empty file whose id ends with a slash is a folder.
    pub(crate) async fn store(&self, target: WriteTarget, incoming: Incoming) -> Result<StoredBody> {
        let must_be_new = target.ending.condition == Condition::Absent;
        match in_own_task(self.clone().write(target, incoming)).await {
            // The coordinator's message has the hash of the file, which the holder of a link may not know.
            Err(failure) if must_be_new && failure.code == Code::PreconditionFailed => {
                Code::PreconditionFailed.fail("the file exists")
            }
            stored => stored,
        }
    }

    async fn write(self, target: WriteTarget, mut incoming: Incoming) -> Result<StoredBody> {
        let WriteTarget {
            id,
            ending,
            offset,
            attributes,
            rules,
            key,
        } = target;
        let budget = &self.gateway.budgets.content;
        let declared_size = incoming.expected.size;
        let is_folder = id.ends_with('/') && ending.product == Product::File && declared_size == Some(0);
        let of_new_folder = is_folder.then(|| attributes_at(&id, UtcTime::now().as_seconds() * 1_000));
        let target = StreamTarget {
            id,
            attributes: attributes.or(of_new_folder),
            size: declared_size,
            rules,
            condition: ending.condition.clone(),
        };
        let mut writer = self.caller.writer(target, budget)?;
        if let KeyChoice::Fixed(key) = key {
            writer = writer.with_key(key);
        }

        // A body that has arrived is checked by the request that begins its upload.
        let max_size = if incoming.arrives_at_once(budget).await {
            MAX_BODY_FILE
        } else {
            writer.open().await.map_err(Failure::of_transfer)?
        };
        let mut source = BodySource {
            incoming,
            budget: budget.clone(),
            max_size,
            ending,
            digests: None,
        };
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
            version_id: stored.version_id,
            is_encrypted: writer.key().is_some(),
        })
    }
}
