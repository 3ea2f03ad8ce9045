//! Paged lists.

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_service::ListPage;

/// A page of a list.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct List<T> {
    /// Items by ascending id. Tasks are sorted by the ids of their node and chunk.
    items: Vec<T>,
    /// `page_token` for the request of the next page. Null on the last page.
    next_page_token: Option<String>,
}

impl<T> List<T> {
    /// List of the items with the id that the request names: one or none.
    pub(in crate::rest) fn of(item: Option<T>) -> Self {
        Self {
            items: item.into_iter().collect(),
            next_page_token: None,
        }
    }

    /// Converts a page and its items.
    pub(in crate::rest) fn from_page<S>(page: ListPage<S>) -> Self
    where
        T: From<S>,
    {
        let ListPage {
            items,
            next_page_token,
        } = page;
        Self {
            items: items.into_iter().map(T::from).collect(),
            next_page_token,
        }
    }
}
