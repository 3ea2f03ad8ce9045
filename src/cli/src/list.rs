//! Lists: reads as many pages as needed and prints them as one list.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zephyrfs_client::api::Pages;
use zephyrfs_proto::rest::List;

use crate::arguments::ListArgs;
use crate::display::escaped;
use crate::exit::CliError;
use crate::session::Session;

/// Prints up to `args.limit` items of a list as one page, and a message if there are more.
///
/// # Errors
/// As [`Session::send`] and [`super::output::Output::response`].
pub(crate) async fn print<T: DeserializeOwned + Send + 'static>(
    session: &mut Session<'_>,
    mut pages: Pages<List<T>>,
    args: ListArgs,
    render: impl FnOnce(Vec<T>) -> String,
) -> Result<(), CliError> {
    if let Some(token) = args.page_token {
        pages = pages.starting_at(token);
    }
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    pages.set_page_size(limit);
    let mut items: Vec<Value> = Vec::new();
    let mut last_response = None;
    while items.len() < limit
        && !pages.is_stuck()
        && let Some(page) = session.next_page(&mut pages).await?
    {
        let response = page.into_response();
        items.extend(response.read::<List<Value>>()?.items);
        items.truncate(limit);
        pages.set_page_size(limit - items.len());
        last_response = Some(response);
    }
    if let Some(response) = last_response {
        let combined = response.with_body(json!({ "items": items, "next_page_token": pages.token() }));
        session
            .output
            .response(&combined, |page: List<T>| render(page.items))?;
    }
    if let Some(token) = pages.token() {
        session.output.note(&format!(
            "more items available: increase --limit, or continue with --page-token {}",
            escaped(token)
        ));
    }
    Ok(())
}
