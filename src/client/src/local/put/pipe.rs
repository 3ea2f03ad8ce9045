//! Stores a pipe, or any other reader.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::WriteRules;

use super::local_files::LocalFiles;
use super::named::{self, as_refusal};
use crate::content::budget::{Budget, BudgetSizes};
use crate::content::spool::Spool;
use crate::put::chunker::Schedule;
use crate::put::options::StoreOptions;
use crate::put::stream::{Ending, Segment, StreamSource, StreamWriter};
use crate::put::writer::Writer;
use crate::report::Report;
use crate::transfer::files::Files;

/// A reader as the source of a stream.
struct Pipe<R> {
    reader: R,
    budget: Budget,
    /// Bytes that have been read, and that the file may have.
    size: u64,
    max_size: u64,
}

impl<R: AsyncRead + Unpin> StreamSource for Pipe<R> {
    type Error = ClientError;

    fn upload_failed(error: ClientError) -> ClientError {
        error
    }

    /// A full segment is returned at once, because the pipe may pause for a long time. So the last one can be empty.
    async fn next_segment(&mut self, size: u64) -> Result<Segment, ClientError> {
        let mut content = Spool::new(&self.budget, size);
        while content.size() < size {
            let length = content.read_from(&mut self.reader, size - content.size()).await?;
            if length == 0 {
                let ending = Some(Ending::default());
                return Ok(Segment { content, ending });
            }
            self.size += length as u64;
            if self.size > self.max_size {
                let reason = format!(
                    "the input is longer than the {} bytes that its quota or the limits of the coordinator allow",
                    self.max_size
                );
                return Err(ClientError::Refused(reason));
            }
        }
        Ok(Segment {
            content,
            ending: None,
        })
    }
}

impl LocalFiles {
    /// Like [`Self::from_reader`], without blocking.
    ///
    /// # Errors
    /// `Io`.
    pub async fn from_async_reader(
        reader: impl AsyncRead + Unpin,
        id: Option<&str>,
    ) -> Result<Self, ClientError> {
        let mut pipe = Pipe {
            reader,
            budget: Budget::new(BudgetSizes::COMMAND),
            size: 0,
            max_size: u64::MAX,
        };
        let whole = pipe.next_segment(u64::MAX).await?;
        Ok(Self::spooled(whole.content, id))
    }
}

impl Files {
    /// Stores all that a reader yields. The file appears only once the reader has ended without an error. An empty input
    /// replaces no content, unless the options allow that.
    ///
    /// It holds two segments of 16 MiB. A temporary file takes larger chunks, and the whole input in a dry run.
    ///
    /// # Errors
    /// `Invalid`, `Refused`, `Io` or the error of a request if nothing was sent. The report has a later failure.
    pub async fn put_stream(
        &self,
        id: &str,
        reader: impl AsyncRead + Unpin,
        options: &StoreOptions,
    ) -> Result<Report, ClientError> {
        let mut writer = Writer::new(self, options)?;
        let ids = [id];
        let (limits, ()) =
            tokio::try_join!(biased; writer.fetch_limits(Some(id)), Box::pin(writer.fetch_keys(&ids)))?;
        let names = match (options.refuse_name_clash, options.refuse_name_of_folder) {
            (true, _) => WriteRules::PATHS,
            (false, true) => WriteRules::LITERAL,
            (false, false) => "",
        };
        let rules = writer.rules_with(names);
        named::check(&writer, id, rules.clone())
            .await
            .map_err(as_refusal)?;
        writer.rules = Some(rules);
        let mut report = Report::default();
        let mut reader = BufReader::new(reader);
        let start = reader.fill_buf().await;
        let is_empty = start
            .map_err(|error| ClientError::io("read the input", error))?
            .is_empty();
        if is_empty && !options.allow_empty {
            let replaced = writer.transfer.replaced_file(id).await?;
            if replaced.is_some_and(|file| file.file_size > 0) {
                return Err(ClientError::Refused(format!(
                    "the input is empty, as if its producer had failed, so {id} keeps its content; add --allow-empty to replace it"
                )));
            }
        }
        let budget = Budget::new(BudgetSizes::PIPE_INPUT);
        let mut pipe = Pipe {
            reader,
            budget: budget.clone(),
            size: 0,
            max_size: limits.max_file_size.unsigned_abs(),
        };
        if options.dry_run {
            let whole = pipe.next_segment(u64::MAX).await?;
            let local = LocalFiles::spooled(whole.content, Some(id)).with_literal_id();
            return self.store(local, options).await;
        }

        let stream = StreamWriter {
            writer,
            id: id.to_owned(),
            budget,
            attributes: None,
        };
        match Box::pin(stream.store(&mut pipe, Schedule::Pipe, |_| {})).await {
            Ok(stored) => {
                report.has_misleading_id = blake3::Hash::from_hex(id).is_ok_and(|named| named != stored.hash);
                report.add(id.to_owned(), stored.size, stored.outcome);
            }
            Err(error) => report.failures.push((id.to_owned(), as_refusal(error))),
        }
        stream.writer.sum_up(&mut report);
        Ok(report)
    }
}
