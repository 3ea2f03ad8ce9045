//! Reads many rows, a page at a time.

use std::time::Instant;

use futures::future::BoxFuture;
use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::{ChunkScan, EngineError, Freshness, Page, ScanCursor, TaskKey};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId, Stage};
use zephyrfs_core::row::{ChunkRow, FileRow, NamedRow, TaskRow};
use zephyrfs_core::units::Timestamp;

use super::Base;
use super::engine::local;
use super::error::ServiceError;

/// Rows, and the cursor of the next ones.
struct Part<C, T>(Vec<T>, Option<C>);

impl<K, V> From<Page<K, V>> for Part<K, (K, V)> {
    fn from(page: Page<K, V>) -> Self {
        Self(page.items, page.next)
    }
}

impl From<ChunkScan> for Part<ScanCursor, (ChunkId, ChunkRow)> {
    fn from(page: ChunkScan) -> Self {
        Self(page.items, page.next)
    }
}

type Reading<'b, C, T> = BoxFuture<'b, Result<Part<C, T>, ServiceError>>;

/// A scan of rows `T` with a cursor `C`. It is no snapshot, and lets other tasks run between its pages.
pub(crate) struct Scan<'b, C, T> {
    read: Box<dyn Fn(Option<C>) -> Reading<'b, C, T> + Send + 'b>,
    cursor: Option<C>,
    pages_left: usize,
    is_complete: bool,
}

type Rows<'b, K, V> = Scan<'b, K, (K, V)>;
type Chunks<'b> = Scan<'b, ScanCursor, (ChunkId, ChunkRow)>;

impl<'b, C, T> Scan<'b, C, T> {
    fn new(read: impl Fn(Option<C>) -> Reading<'b, C, T> + Send + 'b) -> Self {
        Self {
            read: Box::new(read),
            cursor: None,
            pages_left: usize::MAX,
            is_complete: false,
        }
    }

    pub(crate) fn after(mut self, cursor: C) -> Self {
        self.cursor = Some(cursor);
        self
    }

    pub(crate) const fn at_most(mut self, pages: usize) -> Self {
        self.pages_left = pages;
        self
    }

    /// Returns true once the last page has been read.
    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns `None` at the end or at the limit. A page before that may be empty.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<T>>, ServiceError> {
        if self.is_complete || self.pages_left == 0 {
            return Ok(None);
        }
        if self.cursor.is_some() {
            tokio::task::yield_now().await;
        }
        let reading = (self.read)(self.cursor.take());
        let Part(rows, next) = reading.await?;
        (self.is_complete, self.cursor) = (next.is_none(), next);
        self.pages_left -= 1;
        Ok(Some(rows))
    }
}

impl Base {
    fn scan<'b, C, T, F, P>(
        &'b self,
        what: &'static str,
        deadline: Option<Instant>,
        read: impl Fn(Option<C>) -> F + Send + 'b,
    ) -> Scan<'b, C, T>
    where
        F: Future<Output = Result<P, EngineError>> + Send + 'b,
        P: Into<Part<C, T>> + Send + 'b,
    {
        Scan::new(move |cursor| {
            let reading = read(cursor);
            Box::pin(async move { self.read(what, deadline, reading).await.map(Into::into) })
        })
    }

    pub(crate) fn scan_chunks(&self) -> Chunks<'_> {
        self.scan("the chunks", None, |cursor| self.engine.scan_chunks(cursor, PAGE))
    }

    /// Scans the chunks that have a copy on a node, in any state.
    pub(crate) fn scan_node<'b>(&'b self, node: &'b NodeId, deadline: Option<Instant>) -> Chunks<'b> {
        self.scan("the chunks of a node", deadline, |cursor| {
            self.engine.chunks_on(node, cursor, PAGE)
        })
    }

    pub(crate) fn scan_unreferenced(&self, deadline: Option<Instant>) -> Rows<'_, ChunkId, ChunkRow> {
        self.scan("the unreferenced chunks", deadline, |after| {
            self.engine.unreferenced_chunks(after, PAGE)
        })
    }

    /// Scans the files of a stage below a prefix.
    pub(crate) fn scan_files<'b>(
        &'b self,
        below: (Stage, &'b str),
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Rows<'b, FileId, FileRow> {
        Scan::new(move |after| {
            Box::pin(async move {
                let page = self.files_below(below, after, PAGE, freshness, deadline).await?;
                Ok(page.value.into())
            })
        })
    }

    /// Scans files, uploads and deleted versions.
    pub(crate) fn scan_all_stages(&self, deadline: Option<Instant>) -> Rows<'_, FileId, FileRow> {
        self.scan("the list of files", deadline, move |after| async move {
            Ok(self.engine.files("", after, PAGE, local()).await?.value)
        })
    }

    /// Scans the tasks of a node, or of all.
    pub(crate) fn scan_tasks<'b>(
        &'b self,
        node: Option<&'b NodeId>,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Rows<'b, TaskKey, TaskRow> {
        self.scan("the tasks", deadline, move |after| async move {
            let page = self.engine.tasks(node.cloned(), after, PAGE, freshness).await?;
            Ok(page.value)
        })
    }

    pub(crate) fn scan_named_rows(&self) -> Rows<'_, String, NamedRow> {
        self.scan("the tokens and links", None, |after| {
            self.engine.named_rows(after, PAGE)
        })
    }

    /// Scans idempotency keys with the times at which they expire.
    pub(crate) fn scan_requests(&self) -> Rows<'_, String, Timestamp> {
        self.scan("the requests", None, |after| {
            self.engine.request_expiries(after, PAGE)
        })
    }

    pub(crate) fn scan_releases(&self) -> Scan<'_, RequestId, RequestId> {
        self.scan("the releases", None, move |after| async move {
            let releases = self.engine.releases(after, PAGE).await?;
            let next = releases.get(PAGE - 1).copied();
            Ok(Part(releases, next))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Part, Scan};

    #[tokio::test]
    async fn scan_passes_empty_pages_and_knows_if_it_was_cut_short() {
        for (limit, expected, is_complete) in
            [(2, vec![0], false), (3, vec![0, 2], true), (9, vec![0, 2], true)]
        {
            let page = |at: u8| {
                Part(
                    (at != 1).then_some(at).into_iter().collect(),
                    (at < 2).then_some(at + 1),
                )
            };
            let mut scan =
                Scan::new(|at| Box::pin(std::future::ready(Ok(page(at.unwrap_or(0)))))).at_most(limit);
            let mut rows = Vec::new();
            while let Some(page) = scan.next_page().await.unwrap() {
                rows.extend(page);
            }
            assert_eq!((rows, scan.is_complete()), (expected, is_complete));
        }
    }
}
