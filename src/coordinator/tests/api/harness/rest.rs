//! HTTP clients of the REST API and the health port, and helpers for JSON.

use std::net::SocketAddr;

use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::requests::json_file;
use crate::harness::{Replica, TIMEOUT};

/// Response with a JSON body.
#[derive(Debug)]
pub(crate) struct RestResponse {
    pub(crate) status: StatusCode,
    pub(crate) index: Option<u64>,
    pub(crate) leader: Option<String>,
    pub(crate) body: Value,
}

impl Replica {
    /// Builds a request to the REST API.
    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http_request(method, self.rest_address(), path)
    }

    /// Builds a request to the health port.
    pub(crate) fn health_request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http_request(method, self.health_address(), path)
    }

    fn http_request(&self, method: Method, address: SocketAddr, path: &str) -> RequestBuilder {
        let client = self.http.get_or_init(zephyrfs_fixtures::http::http_client);
        let url = format!("http://{address}{path}");
        client.request(method, url).timeout(TIMEOUT)
    }

    pub(crate) async fn get(&self, path: &str) -> RestResponse {
        send(self.request(Method::GET, path)).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> RestResponse {
        send(self.request(Method::POST, path).json(&body)).await
    }

    pub(crate) async fn post_nothing(&self, path: &str) -> RestResponse {
        send(self.request(Method::POST, path)).await
    }

    pub(crate) async fn put(&self, path: &str, body: Value) -> RestResponse {
        send(self.request(Method::PUT, path).json(&body)).await
    }

    pub(crate) async fn delete(&self, path: &str) -> RestResponse {
        send(self.request(Method::DELETE, path)).await
    }

    /// Sends a GET request to the health port.
    pub(crate) async fn probe(&self, path: &str) -> RestResponse {
        send(self.health_request(Method::GET, path)).await
    }

    /// Returns the metrics as text.
    pub(crate) async fn metrics(&self) -> String {
        let response = self.health_request(Method::GET, "/metrics").send().await.unwrap();
        assert_eq!(response.status(), 200);
        response.text().await.unwrap()
    }

    /// Opens a TCP connection to the REST API, for raw bytes.
    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.rest_address()).await.unwrap()
    }

    /// Registers a node of 1 GB.
    pub(crate) async fn register_node(&self, id: &str) -> RestResponse {
        let body = json!({
            "node_id": id,
            "addresses": [format!("{id}:9000")],
            "storage_capacity": 1_000_000_000,
        });
        self.post("/api/v1/nodes/register", body).await
    }

    /// Registers a file with the given chunk ids.
    pub(crate) async fn register_file(&self, id: &str, chunks: &[&str]) -> RestResponse {
        self.post("/api/v1/files/register", json_file(id, chunks)).await
    }
}

/// Sends a request and parses its JSON response.
pub(crate) async fn send(request: RequestBuilder) -> RestResponse {
    let response = request.send().await.unwrap();
    let status = response.status();
    let headers = response.headers();
    assert_eq!(headers["content-type"], "application/json", "{status}");
    let index = headers
        .get("x-applied-index")
        .map(|index| index.to_str().unwrap().parse().unwrap());
    let leader = headers.get("x-leader");
    let leader = leader.map(|leader| leader.to_str().unwrap().to_owned());
    let body = response.json().await.unwrap();
    RestResponse {
        status,
        index,
        leader,
        body,
    }
}

impl RestResponse {
    /// Asserts the status and the beginning of the details of an error.
    #[track_caller]
    pub(crate) fn assert_error(&self, status: u16, details: &str) {
        assert_eq!(self.status, status, "{self:?}");
        assert_error_body(&self.body, details);
    }
}

#[track_caller]
pub(super) fn assert_error_body(body: &Value, details: &str) {
    assert!(text(&body["details"]).starts_with(details), "{details}: {body}");
    assert!(body["error"].is_string(), "{body}");
    assert_eq!(body.as_object().unwrap().len(), 2, "{body}");
}

/// Sends bytes and returns everything that the server sends until it closes the connection.
pub(crate) async fn exchange(mut stream: TcpStream, bytes: &[u8]) -> String {
    stream.write_all(bytes).await.unwrap();
    read_until_closed(&mut stream).await
}

/// Reads until the server closes the connection.
pub(crate) async fn read_until_closed(stream: &mut TcpStream) -> String {
    let mut received = Vec::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut received))
        .await
        .expect("the server must close the connection")
        .ok();
    String::from_utf8_lossy(&received).into_owned()
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}"))
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().unwrap_or_else(|| panic!("no list: {list}"))
}

/// Returns a text field of each object in a list.
pub(crate) fn column<'v>(list: &'v Value, field: &str) -> Vec<&'v str> {
    items(list).iter().map(|item| text(&item[field])).collect()
}

/// Asserts some fields of an object.
#[track_caller]
pub(crate) fn assert_fields(object: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(object[name], *value, "{name}: {object}");
    }
}
