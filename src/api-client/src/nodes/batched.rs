//! Lets a small transfer travel in a batch, and presents its reply as a response of its own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use reqwest::Response;
use reqwest::header::CONTENT_LENGTH;
use zephyrfs_proto::batch::{self, Item};

use super::request::split_node;
use super::{NodeClient, NodeError, RECEIPT, VOUCHER, Wanted};
use crate::batches::{BatchKey, Lane};

/// Longest time for a batch of reads. One chunk on a disk that hangs delays all of them.
const READ_BATCH_TIME: Duration = Duration::from_secs(1);

impl NodeClient {
    /// Tries to read a small chunk, or to store `content`, in a batch.
    pub(super) async fn send_with_others(
        &self,
        address: &str,
        chunk: &str,
        content: Option<Bytes>,
        wanted: Wanted,
    ) -> Result<Batched, NodeError> {
        let (id, node) = split_node(chunk);
        let route = self.route(address, "batch", node)?;
        let is_write = content.is_some();
        let lane = self.batches.enter(BatchKey {
            url: route.url,
            server_name: self.server_name.clone(),
            is_write,
        });
        let authorization = route.ticket.map(|ticket| ticket.header().as_bytes().to_vec());
        let item = Item {
            chunk_id: id.to_owned(),
            authorization: authorization.unwrap_or_default(),
            content,
            wants_receipt: wanted.receipt,
            wants_voucher: wanted.voucher,
        };
        let http = self.pools.lasting.clone();
        let mut within = self.timeout / 4;
        if !is_write {
            within = within.min(READ_BATCH_TIME);
        }
        let reply = lane.send(item, http, within).await;
        Ok(Batched {
            response: reply.and_then(|reply| response_of(reply, wanted.receipt)),
            _lane: lane,
        })
    }
}

/// The result of an attempt to use a batch.
pub(super) struct Batched {
    /// `None` if the caller must send a request of its own.
    pub(super) response: Option<Response>,
    /// While the caller keeps this, other transfers know that they are not alone.
    _lane: Arc<Lane>,
}

/// Turns the reply to one item of a batch into the response that a request of its own would have had.
fn response_of(reply: batch::Reply, wants_receipt: bool) -> Option<Response> {
    let mut response = http::Response::builder()
        .status(u16::try_from(reply.status).ok()?)
        .header(CONTENT_LENGTH, reply.body.len());
    if wants_receipt && !reply.body.is_empty() {
        response = response.header(RECEIPT, &*reply.body);
    }
    if !reply.voucher.is_empty() {
        response = response.header(VOUCHER, reply.voucher);
    }
    response.body(reply.body).ok().map(Response::from)
}
