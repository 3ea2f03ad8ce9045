//! Addresses of clients behind proxies.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;

/// Header in which each proxy appends the address of its client.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// Proxies whose word counts. Everybody else can write what they want into the header.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<IpAddr>);

impl TrustedProxies {
    /// Trusts proxies with these addresses.
    pub fn new(addresses: impl IntoIterator<Item = IpAddr>) -> Self {
        Self(
            addresses
                .into_iter()
                .map(|address| address.to_canonical())
                .collect(),
        )
    }

    /// Returns all addresses that a request has passed, except those of trusted proxies. A sender that adds false ones
    /// cannot hide its own, so any proxy or gateway may name its client here.
    pub(super) fn path<'r>(
        &'r self,
        sender: IpAddr,
        headers: &'r HeaderMap,
    ) -> impl Iterator<Item = IpAddr> + 'r {
        let values = headers.get_all(FORWARDED_FOR).into_iter();
        let items = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        let forwarded = items.filter_map(|item| {
            let text = str::from_utf8(item).ok()?.trim();
            let with_port = text.parse::<SocketAddr>().map(|address| address.ip());
            with_port.or_else(|_| text.trim_matches(['[', ']']).parse()).ok()
        });
        std::iter::once(sender)
            .chain(forwarded)
            .map(|address| address.to_canonical())
            .filter(|address| !self.0.contains(address))
    }

    /// Returns the address of the client. `sender` has the connection.
    pub(super) fn client(&self, sender: IpAddr, headers: &HeaderMap) -> IpAddr {
        let mut client = sender.to_canonical();
        let values = headers.get_all(FORWARDED_FOR).iter();
        let values: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
        for address in values.iter().rev().flat_map(|value| value.rsplit(',')) {
            if !self.0.contains(&client) {
                break;
            }
            let Ok(before) = address.trim().trim_matches(['[', ']']).parse::<IpAddr>() else {
                break;
            };
            client = before.to_canonical();
        }
        client
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use axum::http::HeaderMap;

    use super::{FORWARDED_FOR, TrustedProxies};

    fn client(sender: &str, headers: &[&'static str]) -> String {
        let proxies = ["10.0.0.1", "10.0.0.2"].map(|text| text.parse::<IpAddr>().unwrap());
        let mut map = HeaderMap::new();
        for value in headers {
            map.append(FORWARDED_FOR, value.parse().unwrap());
        }
        let sender = sender.parse().unwrap();
        TrustedProxies::new(proxies).client(sender, &map).to_string()
    }

    #[test]
    fn only_trusted_proxies_decide_about_the_address() {
        assert_eq!(client("1.2.3.4", &["9.9.9.9"]), "1.2.3.4");
        assert_eq!(client("10.0.0.1", &["9.9.9.9, 1.2.3.4"]), "1.2.3.4");
        assert_eq!(
            client("::ffff:10.0.0.1", &["9.9.9.9", "1.2.3.4, 10.0.0.2"]),
            "1.2.3.4"
        );
        assert_eq!(client("10.0.0.1", &["[2001:db8::1]"]), "2001:db8::1");
        assert_eq!(client("10.0.0.1", &["nonsense"]), "10.0.0.1");
        assert_eq!(client("10.0.0.1", &[]), "10.0.0.1");
    }
}
