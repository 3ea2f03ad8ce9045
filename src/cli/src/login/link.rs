//! Sign-in links: `FILE_MANAGER_URL/#token=TOKEN&ca=KEY_ID&api=REST_URL`. Errors never quote a link, because it is a secret.

use std::str::FromStr;

use zephyrfs_client::{Endpoints, Url};

use crate::exit::CliError;

pub(super) struct Link {
    pub(super) endpoints: Endpoints,
    pub(super) token: String,
    /// `None` if the system's CAs apply.
    pub(super) ca_key_id: Option<String>,
}

fn invalid(problem: &str) -> CliError {
    CliError::Local(format!(
        "this is no sign-in link: {problem}. Copy the whole link, and put it in quotes: coordinator login 'https://HOST/#token=...'"
    ))
}

impl FromStr for Link {
    type Err = CliError;

    fn from_str(text: &str) -> Result<Self, CliError> {
        // Mail programs and chats put these around a link.
        let text =
            text.trim_matches(|letter: char| letter.is_whitespace() || "\u{feff}<>\"'".contains(letter));
        let mut url = Url::parse(text).map_err(|_| invalid("it is no URL"))?;
        let fragment = url.fragment().unwrap_or_default().to_owned();
        url.set_query(Some(&fragment));
        let value = |name: &str| {
            let (_, value) = url
                .query_pairs()
                .find(|(key, value)| key == name && !value.is_empty())?;
            Some(value.into_owned())
        };
        let token = value("token").ok_or_else(|| invalid("it has no token"))?;
        let api = value("api").unwrap_or_else(|| url.origin().ascii_serialization());
        let endpoints: Endpoints = api.parse().map_err(|_| invalid("its address is invalid"))?;
        let ca_key_id = value("ca");
        if ca_key_id.is_some() && !endpoints.urls().all(|url| url.starts_with("https:")) {
            return Err(invalid(
                "it names a CA, but its address does not begin with https://",
            ));
        }
        Ok(Self {
            endpoints,
            token,
            ca_key_id,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Link;

    #[test]
    fn api_is_at_the_origin_unless_the_link_names_it() {
        for (text, endpoint) in [
            (
                "\u{feff} <https://hub.example/#token=zfs_1_2&ca=ab>\r\n",
                "https://hub.example",
            ),
            (
                "https://hub.example:8443/files/?a=b#ca=ab&token=zfs_1_2",
                "https://hub.example:8443",
            ),
            (
                "http://files.example/#token=zfs_1_2&ca=ab&api=https%3A%2F%2Fone.example%3A8090",
                "https://one.example:8090",
            ),
        ] {
            let link: Link = text.parse().unwrap();
            assert_eq!(link.endpoints, endpoint.parse().unwrap());
            assert_eq!(link.token, "zfs_1_2");
            assert_eq!(link.ca_key_id.as_deref(), Some("ab"));
        }
    }

    #[test]
    fn invalid_links_are_refused_without_their_secret() {
        for text in [
            "zfs_1_secret",
            "https://hub.example/?token=zfs_1_secret",
            "http://hub.example/#token=zfs_1_secret&ca=ab",
            "ftp://hub.example/#token=zfs_1_secret",
        ] {
            let error = text.parse::<Link>().err().unwrap().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
