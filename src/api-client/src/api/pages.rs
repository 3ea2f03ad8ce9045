//! Lists, which the coordinator sends in pages.

use std::marker::PhantomData;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::de::DeserializeOwned;
use serde_json::Value;
use zephyrfs_proto::coordinator::ListFolderResponse;
use zephyrfs_proto::rest::{CheckedFiles, List};

use super::{Api, ApiCall, Json};
use crate::{ClientError, Request};

/// Maximum number of items that the coordinator sends in one page.
pub const MAX_PAGE_SIZE: usize = 1_000;

/// A response that contains a part of a list.
pub trait Page: DeserializeOwned + Send + 'static {
    /// Returns the token of the next page. It is absent or empty on the last page.
    fn next_page_token(&self) -> Option<&str>;
}

/// A list. Its pages are requested only when they are needed. They can be short, or even empty, before the end.
#[must_use = "a list is requested only when it is read"]
pub struct Pages<P> {
    api: Api,
    /// The request without its page size and token.
    request: Request<'static>,
    page_size: usize,
    cursor: Cursor,
    is_stuck: bool,
    page: PhantomData<fn() -> P>,
}

enum Cursor {
    Start,
    Token(String),
    End,
}

impl<P: Page> Pages<P> {
    pub(super) fn new(api: &Api, request: Request<'static>) -> Self {
        Self {
            api: api.clone(),
            request,
            page_size: MAX_PAGE_SIZE,
            cursor: Cursor::Start,
            is_stuck: false,
            page: PhantomData,
        }
    }

    pub(super) fn map_request(mut self, change: impl FnOnce(Request<'static>) -> Request<'static>) -> Self {
        self.request = change(self.request);
        self
    }

    pub(super) fn with_filter(self, name: &'static str, value: &str) -> Self {
        self.map_request(|request| request.query(name, value))
    }

    /// Like [`Self::with_filter`] for a prefix of ids. An empty one is the default, and is left out.
    pub(super) fn with_prefix(self, prefix: &str) -> Self {
        if prefix.is_empty() {
            self
        } else {
            self.with_filter("prefix", prefix)
        }
    }

    /// Continues an earlier list at the page with this token.
    pub fn starting_at(mut self, token: impl Into<String>) -> Self {
        self.cursor = Cursor::Token(token.into());
        self
    }

    /// Requests pages of this size, or of [`MAX_PAGE_SIZE`] if that is less.
    pub fn with_page_size(mut self, page_size: usize) -> Self {
        self.set_page_size(page_size);
        self
    }

    /// Changes the size of the following pages.
    pub fn set_page_size(&mut self, page_size: usize) {
        self.page_size = page_size.min(MAX_PAGE_SIZE);
    }

    /// Returns the token of the next page; `None` at the start and at the end of the list.
    pub fn token(&self) -> Option<&str> {
        match &self.cursor {
            Cursor::Token(token) => Some(token),
            Cursor::Start | Cursor::End => None,
        }
    }

    /// Returns true if the last page named itself as the next one. Reading on then fails, because it might never end.
    pub const fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Returns the next page, or `None` after the last one.
    pub async fn next_page(&mut self) -> Result<Option<P>, ClientError> {
        let Some(request) = self.next_request()? else {
            return Ok(None);
        };
        let page: P = ApiCall::new(&self.api, Ok(request)).long().await?;
        self.advance(page.next_page_token());
        Ok(Some(page))
    }

    /// Like [`Self::next_page`], without decoding the page. See [`ApiCall::json`].
    pub async fn next_json(&mut self, notify: &mut dyn FnMut(&str)) -> Result<Option<Json<P>>, ClientError> {
        let Some(request) = self.next_request()? else {
            return Ok(None);
        };
        let page = ApiCall::new(&self.api, Ok(request)).json(notify).await?;
        self.advance(page.body().get("next_page_token").and_then(Value::as_str));
        Ok(Some(page))
    }

    /// Returns the remaining pages. The stream ends after an error.
    pub fn pages(self) -> BoxStream<'static, Result<P, ClientError>> {
        let next = |mut pages: Self| async move {
            let page = pages.next_page().await?;
            Ok(page.map(|page| (page, pages)))
        };
        stream::try_unfold(self, next).boxed()
    }

    fn next_request(&self) -> Result<Option<Request<'static>>, ClientError> {
        if self.is_stuck {
            return Err(ClientError::InvalidResponse {
                url: "the coordinator".to_owned(),
                problem: "a page of a list refers to itself, so the list is incomplete".to_owned(),
            });
        }
        let mut request = self.request.clone();
        request.query.insert(0, ("limit", self.page_size.to_string()));
        Ok(match &self.cursor {
            Cursor::Start => Some(request),
            Cursor::Token(token) => Some(request.query("page_token", token)),
            Cursor::End => None,
        })
    }

    fn advance(&mut self, next_page_token: Option<&str>) {
        let next_page_token = next_page_token.filter(|token| !token.is_empty());
        self.is_stuck = next_page_token.is_some() && next_page_token == self.token();
        self.cursor = match next_page_token {
            None => Cursor::End,
            Some(token) => Cursor::Token(token.to_owned()),
        };
    }
}

impl<T: DeserializeOwned + Send + 'static> Pages<List<T>> {
    /// Returns the items of the remaining pages. The stream ends after an error.
    pub fn items(self) -> BoxStream<'static, Result<T, ClientError>> {
        self.pages()
            .map_ok(|page| stream::iter(page.items).map(Ok))
            .try_flatten()
            .boxed()
    }

    /// Returns the first item, and requests no more than that.
    pub async fn first(self) -> Result<Option<T>, ClientError> {
        self.with_page_size(1).items().try_next().await
    }

    /// Returns the items of the first page that has any.
    pub async fn first_items(mut self) -> Result<Vec<T>, ClientError> {
        while let Some(page) = self.next_page().await? {
            if !page.items.is_empty() {
                return Ok(page.items);
            }
        }
        Ok(Vec::new())
    }

    /// Returns true if the list is not empty.
    pub async fn has_items(self) -> Result<bool, ClientError> {
        Ok(self.first().await?.is_some())
    }
}

impl<T: DeserializeOwned + Send + 'static> Page for List<T> {
    fn next_page_token(&self) -> Option<&str> {
        self.next_page_token.as_deref()
    }
}

impl Page for ListFolderResponse {
    fn next_page_token(&self) -> Option<&str> {
        self.next_page_token.as_deref()
    }
}

impl Page for CheckedFiles {
    fn next_page_token(&self) -> Option<&str> {
        self.next_page_token.as_deref()
    }
}
