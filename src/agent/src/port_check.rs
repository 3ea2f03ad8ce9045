//! Recognizes a coordinator's address that leads to an HTTP port. The errors of gRPC only say that the connection broke.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Uri;
use tower::BoxError;
use zephyrfs_tls::Connector;

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The knowledge about the port of one address.
#[derive(Debug)]
pub(super) struct PortCheck {
    uri: Uri,
    /// A gRPC request has had a response, so the port is right.
    has_answered: AtomicBool,
    is_http: AtomicBool,
}

impl PortCheck {
    pub(super) const fn new(uri: Uri) -> Self {
        Self {
            uri,
            has_answered: AtomicBool::new(false),
            is_http: AtomicBool::new(false),
        }
    }

    /// Passes on the result of a request, with a better error if the port is wrong.
    pub(super) async fn explain<R>(&self, result: Result<R, tonic::transport::Error>) -> Result<R, Status> {
        let status = match result {
            Ok(response) => {
                self.has_answered.store(true, Ordering::Relaxed);
                return Ok(response);
            }
            Err(error) => Status::from_error(BoxError::from(error)),
        };
        // A proxy may serve both protocols on one port, and then a refused certificate is the better explanation.
        let is_about_certificate = status.message().to_lowercase().contains("certificate");
        if self.has_answered.load(Ordering::Relaxed) || is_about_certificate {
            return Err(status);
        }
        let was_known = self.is_http.load(Ordering::Relaxed);
        if !was_known && !matches!(timeout(PROBE_TIMEOUT, self.speaks_http()).await, Ok(Ok(true))) {
            return Err(status);
        }
        let problem = format!(
            "{} is an HTTP port, such as a coordinator's REST or metrics port, or a gateway; give --coordinator the \
             coordinator's gRPC port, which is 8080 by default",
            self.uri
        );
        // While other coordinators answer, no call fails with this error.
        if !self.is_http.swap(true, Ordering::Relaxed) {
            tracing::error!(problem, "The address of a coordinator has the wrong port");
        }
        Err(Status::unavailable(problem))
    }

    /// Sends a plain request without credentials. HTTP ports that require TLS answer that too, with an error.
    async fn speaks_http(&self) -> io::Result<bool> {
        let host = self.uri.host().unwrap_or_default();
        let is_encrypted = self.uri.scheme_str() == Some("https");
        let default_port = if is_encrypted { 443 } else { 80 };
        let address = format!("{host}:{}", self.uri.port_u16().unwrap_or(default_port));
        let mut stream = Connector::plain().open(host, &address).await?;
        let request = format!("GET /live HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut start = [0; 7];
        stream.read_exact(&mut start).await?;
        Ok(&start == b"HTTP/1.")
    }
}
