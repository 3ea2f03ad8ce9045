//! The server that stands in for a lost cluster. It has only the RPC with which nodes return their backups.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::http;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::following::{PART_BYTES, RECOVERING_METADATA};
use zephyrfs_service::backups::Collector;
use zephyrfs_tls::{Acceptor, ClientInfo};

use super::ServeError;
use crate::connections::incoming;

const PATH: &str = "/zephyrfs.coordinator.CoordinatorService/ReturnBackup";

/// Callers have no credentials, so these limits bound the memory.
const MAX_CONNECTIONS: usize = 256;
const MAX_STREAMS: u32 = 4;
const MAX_MESSAGE_BYTES: usize = 2 * PART_BYTES as usize;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Passes the calls of nodes to a collector, until the future is dropped.
///
/// # Errors
/// [`ServeError`].
pub async fn serve_recovery(
    listener: TcpListener,
    tls: Acceptor,
    collector: Arc<Collector>,
) -> Result<(), ServeError> {
    let service = service_fn(move |request| answer_in_recovery(Arc::clone(&collector), request));
    let connections = incoming("recovery", listener.into(), tls, MAX_CONNECTIONS, TIMEOUT);
    let server = Server::builder()
        .max_concurrent_streams(MAX_STREAMS)
        .timeout(TIMEOUT);
    Ok(server.serve_with_incoming(service, connections).await?)
}

/// Answers a call as the server of a recovery does.
///
/// # Errors
/// None.
pub async fn answer_in_recovery(
    collector: Arc<Collector>,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    if request.uri().path() != PATH {
        let mut status = Status::unavailable("the cluster is being recovered");
        status.metadata_mut().insert(RECOVERING_METADATA, 1.into());
        let mut response = status.into_http();
        let content_type = request.headers().get(http::header::CONTENT_TYPE);
        // On the port of a hub, monitors call too, and would take the usual status of gRPC for success.
        if !content_type.is_some_and(|name| name.as_bytes().starts_with(b"application/grpc")) {
            *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
        }
        return Ok(response);
    }
    let client = request.extensions().get::<ClientInfo>();
    let ip = client
        .and_then(|client| client.address)
        .map(|address| address.ip());
    let receive = service_fn(move |request: Request<wire::ReturnBackupRequest>| {
        ready(Ok::<_, Status>(Response::new(
            collector.receive(request.into_inner(), ip),
        )))
    });
    let mut grpc = Grpc::new(ProstCodec::default()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    Ok(grpc.unary(receive, request).await)
}
