//! Requests to storage nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use zephyrfs_client::{
    ClientError, ClientFiles, Download, NodeClient, NodeError, RECEIPT, RECEIVED_BYTES, StatusCode, Token,
    Transport,
};
use zephyrfs_proto::coordinator::IssueTicketsResponse;

use crate::{has_type, returns};

const HEADERS: [&str; 2] = [RECEIPT, RECEIVED_BYTES];

fn build(
    files: &ClientFiles,
    token: Token,
    transport: Arc<dyn Transport>,
    issued: &IssueTicketsResponse,
) -> Result<NodeClient, ClientError> {
    let _: Result<NodeClient, ClientError> = NodeClient::over(transport);
    let nodes = NodeClient::new("old", files, Some(token))?.with_timeout(Duration::from_secs(1));
    let _: NodeClient = nodes.with_ticket("t");
    nodes.with_issued(issued, 0_usize)
}

fn chunks(nodes: &NodeClient, content: Bytes) {
    let _: bool = NodeClient::is_encrypted("a");
    let _: String = NodeClient::on_node("c", "n");
    returns::<Result<bool, NodeError>>(nodes.confirm("a", "c"));
    returns::<Result<bool, NodeError>>(nodes.has("a", "c"));
    returns::<Result<(), NodeError>>(nodes.put("a", "c", content));
    returns::<Result<Download, NodeError>>(nodes.get("a", "c"));
    returns::<Result<Download, NodeError>>(nodes.get_sized("a", "c", 1_u64));
}

fn download(download: &mut Download) {
    let _: Option<u64> = download.size();
    returns::<Result<Option<Bytes>, NodeError>>(download.next());
}

fn cause(error: &NodeError) -> &'static str {
    error.cause_name()
}

fn node_error(value: &NodeError) {
    match value {
        NodeError::Unreachable { address, reason } => {
            has_type::<String>(address);
            has_type::<String>(reason);
        }
        NodeError::Refused {
            address,
            status,
            reason,
        } => {
            has_type::<String>(address);
            has_type::<StatusCode>(status);
            has_type::<String>(reason);
        }
    }
}
