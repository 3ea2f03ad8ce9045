//! `POST /chunks/batch?chunks=N` of a storage node: many small reads and writes in one request.
//!
//! Each body is a sequence of N Protobuf messages, each preceded by its length as a varint. Replies are in the order of the items.

use prost::Message;
use prost::bytes::Bytes;

/// Items in one request at most.
pub const MAX_ITEMS: usize = 64;

/// Size of the largest chunk in a batch, in bytes.
pub const MAX_CHUNK: usize = 16 << 10;

/// A body may have this many bytes for each item.
pub const MAX_MESSAGE: usize = MAX_CHUNK + (2 << 10);

/// Stands for a `PUT` or `GET` of a chunk.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Item {
    /// Id of the chunk.
    #[prost(string, tag = "1")]
    pub chunk_id: String,
    /// Value of the header `Authorization`; empty if there is none.
    #[prost(bytes = "vec", tag = "2")]
    pub authorization: Vec<u8>,
    /// Content to store. Without it, the chunk is read.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub content: Option<Bytes>,
    /// The writer wants proof that it has sent the content.
    #[prost(bool, tag = "4")]
    pub wants_receipt: bool,
    /// The writer would pass a voucher on to the coordinator.
    #[prost(bool, tag = "5")]
    pub wants_voucher: bool,
}

/// The response that an item would get as a request of its own.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reply {
    /// HTTP status; 413 if the chunk is too large for a batch.
    #[prost(uint32, tag = "1")]
    pub status: u32,
    /// The content of a chunk that was read, the receipt for one that was stored, or the reason of a failure.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
    /// The voucher for a chunk that was stored; empty if the node has reported it.
    #[prost(string, tag = "3")]
    pub voucher: String,
}

/// Returns a body with these messages.
pub fn encode(messages: &[impl Message]) -> Vec<u8> {
    messages
        .iter()
        .map(Message::encode_length_delimited_to_vec)
        .collect::<Vec<_>>()
        .concat()
}

/// Returns `None` unless a body consists of exactly this many messages.
pub fn decode<M: Message + Default>(mut body: Bytes, count: usize) -> Option<Vec<M>> {
    let messages = (0..count)
        .map(|_| M::decode_length_delimited(&mut body).ok())
        .collect::<Option<_>>()?;
    body.is_empty().then_some(messages)
}
