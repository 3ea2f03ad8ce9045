//! Sign-in links. The token is in the fragment, which browsers send to no server.

use std::net::IpAddr;

use zephyrfs_client::Url;
use zephyrfs_client::api::Json;
use zephyrfs_proto::rest::{CallerRecord, CreatedCredential};

use crate::display;
use crate::exit::CliError;
use crate::session::Session;

fn have_same_origin(one: &str, other: &str) -> bool {
    let origin = |text| Url::parse(text).ok().map(|url| url.origin());
    origin(one).is_some() && origin(one) == origin(other)
}

fn have_same_port(one: &str, other: &str) -> bool {
    let port = |text| Url::parse(text).ok()?.port_or_known_default();
    port(one).is_some() && port(one) == port(other)
}

fn is_loopback(url: &str) -> bool {
    let is_local = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    };
    Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(is_local))
}

/// Returns the address of the status page. Where one origin serves both pages, the file manager has its root.
pub(crate) fn status_page(caller: &CallerRecord, endpoint: &str) -> String {
    // The operator of a hub calls its port through loopback.
    let is_on_hub = is_loopback(endpoint) && have_same_port(&caller.file_manager_url, endpoint);
    if is_on_hub || have_same_origin(&caller.file_manager_url, endpoint) {
        return format!("{}/status", caller.file_manager_url.trim_end_matches('/'));
    }
    endpoint.to_owned()
}

fn sign_in_link(caller: &CallerRecord, endpoint: &str, token: &str) -> String {
    let page = match caller.file_manager_url.as_str() {
        "" => endpoint,
        url => url,
    };
    let mut link = format!("{}/#token={token}", page.trim_end_matches('/'));
    if !caller.ca_key_id.is_empty() {
        link = format!("{link}&ca={}", caller.ca_key_id);
    }
    // The operator's own machine is not where the user finds the API.
    let is_private = is_loopback(endpoint) && !is_loopback(page);
    if !have_same_origin(page, endpoint) && !is_private {
        let url = Url::parse(endpoint).map_or_else(|_| endpoint.to_owned(), String::from);
        link = format!("{link}&api={}", url.trim_end_matches('/'));
    }
    link
}

/// Prints the link of a new credential, in every output format.
pub(super) fn print(
    caller: &CallerRecord,
    response: &Json<CreatedCredential>,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let created = response.read()?;
    let link = sign_in_link(caller, response.url(), &created.token);
    session.output.text(&(display::text(&link) + "\n"))?;
    session.output.note(&display::escaped(&format!(
        "send this link privately to {}; it opens {} in a browser, and with `coordinator login LINK`",
        created.user, created.credential.folder
    )));
    if caller.file_manager_url.is_empty() {
        session.output.note(
            "http.file_manager_url is not set, so the link does not lead to the file manager; paste it into the sign-in form there",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{CallerRecord, sign_in_link, status_page};

    fn caller(file_manager_url: &str) -> CallerRecord {
        CallerRecord {
            file_manager_url: file_manager_url.to_owned(),
            ca_key_id: "1f".to_owned(),
            ..CallerRecord::default()
        }
    }

    #[test]
    fn link_names_the_api_only_at_another_origin_that_the_user_can_reach() {
        for (endpoint, rest) in [
            ("https://hub.example:443", ""),
            ("https://[::1]:8090", ""),
            ("https://hub.example:8090", "&api=https://hub.example:8090"),
        ] {
            let link = sign_in_link(&caller("https://hub.example/"), endpoint, "t");
            assert_eq!(link, format!("https://hub.example/#token=t&ca=1f{rest}"));
        }
    }

    #[test]
    fn status_page_is_below_the_file_manager_if_they_share_an_origin() {
        let hub = caller("https://hub.example");
        for endpoint in ["https://hub.example:443", "https://localhost:443"] {
            assert_eq!(status_page(&hub, endpoint), "https://hub.example/status");
        }
        assert_eq!(status_page(&hub, "https://[::1]:8090"), "https://[::1]:8090");
        assert_eq!(status_page(&hub, "https://a:8090"), "https://a:8090");
        assert_eq!(status_page(&caller(""), "https://a:8090"), "https://a:8090");
    }
}
