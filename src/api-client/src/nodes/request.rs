//! Builds a request to a node: its URL, its credentials, and the connections that may carry it.

use reqwest::header::AUTHORIZATION;
use reqwest::{Method, RequestBuilder, Response, Url};
use zephyrfs_runtime::text::ends_in_folder;
use zephyrfs_tls::Token;

use super::pools::Pools;
use super::visit::VISITOR;
use super::{NodeClient, NodeError};
use crate::transport::TransportError;

impl NodeClient {
    pub(super) fn request(
        &self,
        method: Method,
        address: &str,
        chunk: &str,
    ) -> Result<NodeRequest<'_>, NodeError> {
        let (id, node) = split_node(chunk);
        let Route { url, ticket } = self.route(address, id, node)?;
        let pools = &self.pools;
        let mut builder = pools.fresh.client.request(method, url);
        if let Some(ticket) = ticket {
            builder = builder.header(AUTHORIZATION, ticket.header());
        }
        if let Some(visit) = self.visit {
            builder = builder.header(VISITOR, visit.as_str());
        }
        Ok(NodeRequest {
            builder,
            pools,
            is_large: false,
        })
    }

    /// The address comes from a node, and the id of the chunk from any user, so neither may choose the path.
    pub(super) fn route(&self, address: &str, id: &str, node: Option<&str>) -> Result<Route<'_>, NodeError> {
        let scheme = if address.contains("://") { "" } else { "http://" };
        let base = Url::parse(&format!("{scheme}{address}")).ok();
        let base = base.filter(|url| matches!(url.scheme(), "http" | "https") && ends_in_folder(address));
        let mut url = base.ok_or_else(|| {
            NodeError::unreachable(address, "this is not a storage node address".to_owned())
        })?;
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(["chunks", id]);
        }
        url.set_query(node.map(|node| format!("node={node}")).as_deref());
        let ticket = self.ticket.as_ref().filter(|_| url.scheme() == "https");
        Ok(Route { url, ticket })
    }
}

/// A request with the connections that may carry it.
pub(super) struct NodeRequest<'c> {
    pub(super) builder: RequestBuilder,
    pools: &'c Pools,
    pub(super) is_large: bool,
}

impl NodeRequest<'_> {
    /// Sends the request, and once more if its connection turns out to be dead. All requests to nodes can be repeated.
    pub(super) async fn send(self) -> Result<Response, TransportError> {
        let Pools { lasting, fresh, .. } = self.pools;
        if let Some(copy) = self.builder.try_clone() {
            let pool = if self.is_large { fresh } else { lasting };
            match pool.send(copy).await {
                Err(error @ (TransportError::NoResponse(_) | TransportError::TimedOut)) => {
                    tracing::debug!(%error, "The connection to a node has broken; trying another one");
                }
                ended => return ended,
            }
        }
        fresh.send(self.builder).await
    }
}

/// The URL and the credentials of a request.
pub(super) struct Route<'c> {
    pub(super) url: Url,
    pub(super) ticket: Option<&'c Token>,
}

/// Splits the result of [`NodeClient::on_node`].
pub(super) fn split_node(chunk: &str) -> (&str, Option<&str>) {
    chunk
        .split_once("?node=")
        .map_or((chunk, None), |(id, node)| (id, Some(node)))
}

#[cfg(test)]
mod tests {
    use reqwest::Method;

    use crate::{ClientFiles, NodeClient};

    #[test]
    fn address_and_id_cannot_choose_the_path_or_expose_a_ticket() {
        let token = "zfs_0_1".parse().ok();
        let with_token = NodeClient::new("test", &ClientFiles::default(), token).unwrap();
        for (nodes, has_ticket) in [(with_token.with_ticket("zfc_x"), true), (with_token, false)] {
            let build = |address, chunk| {
                Some(
                    nodes
                        .request(Method::GET, address, chunk)
                        .ok()?
                        .builder
                        .build()
                        .unwrap(),
                )
            };
            for (address, chunk, url) in [
                ("n:1", "c", "http://n:1/chunks/c"),
                (
                    "https://n/store/",
                    "c?node=a%2Fb",
                    "https://n/store/chunks/c?node=a%2Fb",
                ),
                ("https://n", "../drain#?x", "https://n/chunks/..%2Fdrain%23%3Fx"),
            ] {
                let request = build(address, chunk).unwrap();
                assert_eq!(request.url().as_str(), url);
                assert_eq!(
                    request.headers().contains_key("authorization"),
                    has_ticket && url.starts_with("https")
                );
            }
            for address in [
                "https://n/drain#",
                "https://n/drain?",
                "https://n/a/%2E./b",
                "https://u@n",
                "file:///a",
                "n\\a",
            ] {
                assert!(build(address, "c").is_none(), "{address}");
            }
        }
    }
}
