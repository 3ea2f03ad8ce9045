//! Typed reads of named rows. The engines keep all their kinds in one table.

use std::time::Instant;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::row::{
    AnnouncementRow, CertificateWarningRow, KeyRow, LinkRow, MonitoringRow, NamedRow, RecoveryRow, TokenRow,
    UserRow,
};

use super::Base;
use super::error::ServiceError;

/// One kind of [`NamedRow`].
pub(crate) trait NamedKind: Sized {
    /// Names the rows in errors.
    const DESCRIPTION: &str;

    /// Rows of each read in [`Base::named_rows`]. Rows of other kinds follow the wanted ones, and are read in vain.
    const PAGE_SIZE: usize = 64;

    /// Returns `None` for a row of another kind.
    fn from_row(row: NamedRow) -> Option<Self>;
}

macro_rules! named_kind {
    ($variant:ident($kind:ty), $description:literal $(, page_size = $page_size:literal)?) => {
        impl NamedKind for $kind {
            const DESCRIPTION: &str = $description;
            $(const PAGE_SIZE: usize = $page_size;)?

            fn from_row(row: NamedRow) -> Option<Self> {
                match row {
                    NamedRow::$variant(row) => Some(row),
                    _ => None,
                }
            }
        }
    };
}

named_kind!(Token(TokenRow), "the tokens");
named_kind!(Link(LinkRow), "the links");
named_kind!(Announcement(AnnouncementRow), "the replicas");
named_kind!(CertificateWarning(CertificateWarningRow), "the certificates");
named_kind!(Recovery(RecoveryRow), "the mark of a recovery");
named_kind!(User(UserRow), "the users");
named_kind!(Monitoring(MonitoringRow), "the receivers and mirrors");
// They are few, and are read every second.
named_kind!(Keys(KeyRow), "the keys", page_size = 16);

impl Base {
    /// Returns the row with an id, if it is of this kind.
    pub(crate) async fn named_row<R: NamedKind>(
        &self,
        id: String,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<Option<R>>, ServiceError> {
        let At { index, mut value } = self.find_named_rows(vec![id], freshness, deadline).await?;
        Ok(At {
            index,
            value: value.pop(),
        })
    }

    /// Returns the rows of a kind that have one of these ids, in the order of their ids.
    pub(crate) async fn find_named_rows<R: NamedKind>(
        &self,
        ids: Vec<String>,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<Vec<R>>, ServiceError> {
        let reads = ReadSet {
            named: ids,
            ..ReadSet::default()
        };
        let At { index, value: view } = self.view(R::DESCRIPTION, reads, freshness, deadline).await?;
        let value = view.named.into_values().filter_map(R::from_row).collect();
        Ok(At { index, value })
    }

    /// Returns this replica's rows of a kind whose ids continue this start, each with its id.
    pub(crate) async fn named_rows<R: NamedKind>(
        &self,
        start: &str,
    ) -> Result<Vec<(String, R)>, ServiceError> {
        let mut rows = Vec::new();
        let mut cursor = Some(start.to_owned());
        while let Some(after) = cursor.filter(|id| id.starts_with(start)) {
            let reading = self.engine.named_rows(Some(after), R::PAGE_SIZE);
            let page = self.read(R::DESCRIPTION, None, reading).await?;
            cursor = page.next;
            rows.extend(of_kind(page.items).filter(|(id, _)| id.starts_with(start)));
        }
        Ok(rows)
    }
}

/// Keeps the rows of one kind from a page of all named rows.
pub(crate) fn of_kind<R: NamedKind>(page: Vec<(String, NamedRow)>) -> impl Iterator<Item = (String, R)> {
    page.into_iter()
        .filter_map(|(id, row)| Some((id, R::from_row(row)?)))
}
