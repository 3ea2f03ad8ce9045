//! Lists: reads as many pages as needed and prints them as one list.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zephyrfs_client::{ApiResponse, Request};
use zephyrfs_proto::rest::List;

use crate::arguments::ListArgs;
use crate::display::escaped;
use crate::exit::CliError;
use crate::session::Session;

/// Maximum number of items that the API returns per page.
pub(crate) const MAX_PAGE_SIZE: usize = 1000;

/// Prints up to `args.limit` items of the list at `path`, and a message if there are more.
///
/// # Errors
/// As [`Session::send`] and [`super::output::Output::response`].
pub(crate) async fn print<T: DeserializeOwned>(
    session: &mut Session<'_>,
    path: &[&str],
    filter: impl IntoIterator<Item = (&'static str, String)>,
    args: ListArgs,
    render: impl FnOnce(Vec<T>) -> String,
) -> Result<(), CliError> {
    let (response, next) = fetch_pages(session, path, filter, args).await?;
    session
        .output
        .response(&response, |page: List<T>| render(page.items))?;
    if let Some(token) = next {
        session.output.note(&format!(
            "more items available: increase --limit, or continue with --page-token {}",
            escaped(&token)
        ));
    }
    Ok(())
}

/// Reads pages up to the limit. Returns their items as one page, and the token of the next page.
async fn fetch_pages(
    session: &mut Session<'_>,
    path: &[&str],
    filter: impl IntoIterator<Item = (&'static str, String)>,
    args: ListArgs,
) -> Result<(ApiResponse, Option<String>), CliError> {
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let filter: Vec<_> = filter.into_iter().collect();
    let mut items: Vec<Value> = Vec::new();
    let mut token = args.page_token;
    loop {
        let page_size = (limit - items.len()).min(MAX_PAGE_SIZE);
        let mut request = Request::get(path).query("limit", page_size.to_string());
        for (name, value) in &filter {
            request = request.query(name, value.as_str());
        }
        if let Some(token) = &token {
            request = request.query("page_token", token.as_str());
        }
        let response = session.send(&request).await?;
        let page: List<Value> = response.read()?;
        let previous = token;
        token = page.next_page_token.filter(|token| !token.is_empty());
        items.extend(page.items);
        items.truncate(limit);
        // A page whose token refers to itself would cause an endless loop.
        if items.len() == limit || token.is_none() || token == previous {
            let combined = json!({ "items": items, "next_page_token": token });
            return Ok((response.with_body(combined), token));
        }
    }
}
