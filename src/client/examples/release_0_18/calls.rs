//! Requests to the coordinator.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::body::Body;
use zephyrfs_client::{
    Access, ApiResponse, Client, ClientError, Endpoints, IdempotencyKey, InvalidEndpoint, InvalidKey,
    Request, RetrySafety, StatusCode, Stream, TlsError, Transport, TransportError, Url, get_once, rest,
};

use crate::{has_type, returns};

type Called<T> = Result<T, ClientError>;

const TIME: Duration = Duration::from_secs(1);

fn build(text: &str, access: Access) -> Result<Client, InvalidEndpoint> {
    let endpoints: Endpoints = text.parse()?;
    let _: Result<Endpoints, InvalidEndpoint> = text.parse();
    let _: Vec<String> = endpoints.hosts().collect();
    let _: Vec<String> = endpoints.urls().collect();
    let _: Client = Client::with_access(endpoints.clone(), "old", access);
    let client = Client::new(endpoints, "old").over(Arc::new(Offline));
    client.prefer_next_endpoint();
    Ok(client)
}

fn typed_calls(client: &Client, file: &rest::RegisterFileRequest, drain: &rest::DrainRequest) {
    returns::<Called<rest::GetFileInfoResponse>>(client.file("f"));
    returns::<Called<rest::ChunkDetails>>(client.chunk("c"));
    returns::<Called<rest::NodeRecord>>(client.node("n"));
    returns::<Called<rest::DrainRecord>>(client.drain_status("n"));
    returns::<Called<rest::RepairRecord>>(client.repair_status());
    returns::<Called<rest::DeletionRecord>>(client.deletion_status());
    returns::<Called<rest::ClusterStatus>>(client.cluster_status());
    returns::<Called<rest::List<rest::FileItem>>>(client.files("", ""));
    returns::<Called<rest::List<rest::FileHealth>>>(client.check_files("", ""));
    returns::<Called<rest::CheckStopResponse>>(client.check_stop(&["n"]));
    returns::<Called<rest::List<rest::NodeRecord>>>(client.nodes(""));
    returns::<Called<rest::RegisterFileResponse>>(client.register_file(file));
    returns::<Called<rest::NodeStateResponse>>(client.drain("n", drain));
    returns::<Called<rest::NodeStateResponse>>(client.activate("n"));
}

fn requests<'r>(id: &'r str, body: &impl Serialize, name: HeaderName, value: HeaderValue) -> Request<'r> {
    let _: Result<IdempotencyKey, InvalidKey> = id.parse();
    let _: InvalidKey = InvalidKey;
    let keyed = RetrySafety::Keyed(IdempotencyKey::random());
    let _: Request<'r> = Request::delete(["files", id], keyed);
    let _: serde_json::Result<Request<'r>> = Request::post(["files", id], body, RetrySafety::Unsafe);
    let _: serde_json::Result<Request<'r>> = Request::put(vec![id], body, RetrySafety::Idempotent);
    let request = Request::get(["files", id])
        .header(name, value)
        .query("a", "1")
        .query("b", String::new());
    with_retries(request)
}

const fn with_retries(request: Request<'_>) -> Request<'_> {
    request.retry_for(TIME)
}

fn send(client: &Client, request: &Request<'_>, url: Url) {
    returns::<Called<ApiResponse>>(client.send(request, TIME));
    returns::<Called<ApiResponse>>(client.send_with_notice(request, TIME, |_: &str| {}));
    returns::<Called<Stream>>(client.open(request, TIME));
    returns::<Result<(StatusCode, Vec<u8>), String>>(get_once(url, "old", TIME));
}

/// The function need not be `Send`.
async fn send_with_any_notice(
    client: &Client,
    request: &Request<'_>,
    notify: impl FnMut(&str),
) -> Called<ApiResponse> {
    client.send_with_notice(request, TIME, notify).await
}

fn response<T: DeserializeOwned>(response: ApiResponse) -> Called<T> {
    let _: &str = response.url();
    has_type::<Value>(&response.body);
    response.with_body(Value::Null).read::<T>()
}

fn stream(stream: &mut Stream) {
    has_type::<String>(&stream.url);
    returns::<Result<Option<Vec<u8>>, String>>(stream.next());
}

#[derive(Debug)]
struct Offline;

impl Transport for Offline {
    fn send(
        &self,
        _: http::Request<Body>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, TransportError>> {
        Box::pin(async { Err(TransportError::TimedOut) })
    }
}

fn from_http_error(error: reqwest::Error) -> TransportError {
    error.into()
}

const fn status(error: &ClientError) -> Option<StatusCode> {
    error.status()
}

fn is_denied(error: &ClientError) -> bool {
    error.is_forbidden() || error.is_unknown_route()
}

fn client_error(value: &ClientError) {
    match value {
        ClientError::HttpClient(field) => has_type::<reqwest::Error>(field),
        ClientError::Tls(field) => has_type::<TlsError>(field),
        ClientError::Rejected { status, reason, url } => {
            has_type::<StatusCode>(status);
            has_type::<String>(reason);
            has_type::<String>(url);
        }
        ClientError::InvalidResponse { url, problem } => {
            has_type::<String>(url);
            has_type::<String>(problem);
        }
        ClientError::Unavailable { attempts } => {
            has_type::<String>(attempts);
        }
        ClientError::UnknownOutcome {
            attempts,
            retry_safety,
        } => {
            has_type::<String>(attempts);
            has_type::<RetrySafety>(retry_safety);
        }
    }
}

fn retry_safety(value: &RetrySafety) {
    match value {
        RetrySafety::ReadOnly => {}
        RetrySafety::Keyed(field) => has_type::<IdempotencyKey>(field),
        RetrySafety::Idempotent => {}
        RetrySafety::Unsafe => {}
    }
}

fn invalid_endpoint(value: &InvalidEndpoint) {
    match value {
        InvalidEndpoint::NotAUrl(field) => has_type::<String>(field),
        InvalidEndpoint::UnsupportedScheme(field) => has_type::<String>(field),
        InvalidEndpoint::UnsupportedPart => {}
    }
}

fn transport_error(value: &TransportError) {
    match value {
        TransportError::NotSent(field) => has_type::<String>(field),
        TransportError::NoResponse(field) => has_type::<String>(field),
        TransportError::TimedOut => {}
    }
}
