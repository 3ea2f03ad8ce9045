//! Tells the coordinators where a request comes from, so that a proxy in front of the gateway does not hide a public caller.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use zephyrfs_tls::ClientInfo;

/// Proxies append to the list, so its last items are the true ones.
const MAX_CLAIMS: usize = 8;

/// Room for an IPv6 address with a port.
const MAX_CLAIM_LENGTH: usize = 64;

/// Returns the addresses that a request has come through.
pub(crate) fn addresses_of(request: &Parts) -> Option<String> {
    let sender = request.extensions.get::<ClientInfo>()?.address?;
    Some(forwarded_for(sender.ip(), &request.headers))
}

/// Returns the value of `X-Forwarded-For` for a request of `sender`.
///
/// The sender's own list may be forged. Coordinators admit a request only if they admit all its addresses, so that does no harm
/// there. But their search for the address to log must end before it, which the item `unknown` ensures.
fn forwarded_for(sender: IpAddr, headers: &HeaderMap) -> String {
    let sender = sender.to_canonical();
    let values = headers.get_all("x-forwarded-for").into_iter();
    let items = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    let items = items.map(<[u8]>::trim_ascii);
    let claims: Vec<&str> = items
        .filter(|item| item.len() <= MAX_CLAIM_LENGTH && item.iter().all(u8::is_ascii_graphic))
        .filter_map(|item| str::from_utf8(item).ok())
        .collect();
    if claims.is_empty() {
        return sender.to_string();
    }
    let last = &claims[claims.len().saturating_sub(MAX_CLAIMS)..];
    format!("{}, unknown, {sender}", last.join(", "))
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, HeaderValue};

    use super::forwarded_for;

    #[test]
    fn address_from_a_proxy_survives_whatever_the_caller_puts_before_it() {
        let sender = [127, 0, 0, 1].into();
        let mut headers = HeaderMap::new();
        assert_eq!(forwarded_for(sender, &headers), "127.0.0.1");

        let forged = [&b"10.0.0.1,".repeat(100)[..], b"\xff, 203.0.113.9"].concat();
        headers.insert("x-forwarded-for", HeaderValue::from_bytes(&forged).unwrap());
        let expected = format!("{}203.0.113.9, unknown, 127.0.0.1", "10.0.0.1, ".repeat(7));
        assert_eq!(forwarded_for(sender, &headers), expected);
    }
}
