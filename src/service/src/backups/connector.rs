//! HTTP requests to an S3 server, with the same TLS library as all other connections, and timeouts that measure progress.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::header::CONTENT_LENGTH;
use http_body::Frame;
use http_body_util::{BodyDataStream, BodyExt as _, Limited, StreamBody};
use md5::{Digest as _, Md5};
use object_store::aws::AwsCredentialProvider;
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpService,
};
use tokio::sync::watch;
use tokio::time::timeout;
use zephyrfs_tls::{ClientFiles, TlsError};

use super::checksum::with_checksum;
use super::error::BackupError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum time without any progress of a request without content.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for an upload. Its progress shows only when the buffers of the connection have room, and they hold megabytes.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Size of the pieces by which the progress of an upload is measured.
const PIECE_BYTES: usize = 64 << 10;

/// Limit of the response to an upload.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Sends the requests of the S3 client.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    requests: reqwest::Client,
    /// Without a read timeout, which would include the time for sending.
    uploads: reqwest::Client,
    upload_timeout: Duration,
    /// With these, uploads get a checksum.
    credentials: Option<AwsCredentialProvider>,
}

impl Connector {
    pub(super) fn new() -> Result<Self, BackupError> {
        let files = ClientFiles {
            ca: std::env::var_os("AWS_CA_BUNDLE")
                .filter(|path| !path.is_empty())
                .map(PathBuf::from),
            identity: None,
        };
        let tls = files.config("http/1.1")?;
        let builder = || {
            reqwest::Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .connect_timeout(CONNECT_TIMEOUT)
        };
        let failed = |error: reqwest::Error| TlsError::Setup(error.to_string());
        Ok(Self {
            requests: builder().read_timeout(READ_TIMEOUT).build().map_err(failed)?,
            uploads: builder().build().map_err(failed)?,
            upload_timeout: UPLOAD_TIMEOUT,
            credentials: None,
        })
    }

    /// Lets the connector sign requests again, with the credentials of the client.
    pub(super) fn signing(self, credentials: AwsCredentialProvider) -> Self {
        Self {
            credentials: Some(credentials),
            ..self
        }
    }

    async fn upload(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        head.headers.insert(CONTENT_LENGTH, body.content_length().into());
        let (mut body, mut pieces, mut digest) = (BodyDataStream::new(body), Vec::new(), Md5::new());
        while let Some(mut bytes) = body.next().await.transpose()? {
            digest.update(&bytes);
            while !bytes.is_empty() {
                pieces.push(bytes.split_to(bytes.len().min(PIECE_BYTES)));
            }
        }
        if let Some(credentials) = &self.credentials {
            head = with_checksum(head, &digest.finalize(), credentials)
                .await
                .map_err(|error| HttpError::new_boxed(HttpErrorKind::Unknown, error))?;
        }
        let (progress, mut has_progressed) = watch::channel(());
        let sent = progress.clone();
        let frames = stream::iter(pieces).map(move |piece| {
            sent.send_replace(());
            Ok::<Frame<Bytes>, Infallible>(Frame::data(piece))
        });
        let exchange = async {
            let request = self
                .uploads
                .request(head.method, head.uri.to_string())
                .headers(head.headers);

            let response = request
                .body(reqwest::Body::wrap(StreamBody::new(frames)))
                .send()
                .await;
            let response = response.map_err(|error| {
                let kind = if error.is_connect() {
                    HttpErrorKind::Connect
                } else {
                    HttpErrorKind::Interrupted
                };
                HttpError::new(kind, error.without_url())
            })?;
            let (head, body) = http::Response::from(response).into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
            let body = body.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
            Ok(HttpResponse::from_parts(head, body.to_bytes().into()))
        };
        let stall = async {
            while timeout(self.upload_timeout, has_progressed.changed())
                .await
                .is_ok()
            {}
            drop(progress);
        };
        tokio::select! {
            response = exchange => response,
            () = stall => Err(HttpError::new(HttpErrorKind::Timeout, std::io::Error::other("the upload makes no progress"))),
        }
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == http::Method::PUT {
            self.upload(request).await
        } else {
            self.requests.call(request).await
        }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[cfg(test)]
mod tests {
    use object_store::aws::{AwsAuthorizer, AwsCredential};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpSocket;
    use tokio::time::sleep;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Uploads 32 MiB to a server that reads `read` of them, in steps of one. Returns the result and the first step.
    async fn upload(read: usize) -> (Result<HttpResponse, HttpError>, String) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let request = http::Request::put(format!("http://{}/", listener.local_addr().unwrap()));
        let mut request = request.body(vec![0; 32 * MIB].into()).unwrap();
        let key = AwsCredential {
            key_id: "key".to_owned(),
            secret_key: "secret".to_owned(),
            token: Some("token".to_owned()),
        };
        AwsAuthorizer::new(&key, "s3", "eu-north-1")
            .try_authorize(&mut request, None)
            .unwrap();
        let connector = Connector {
            upload_timeout: Duration::from_secs(4),
            ..Connector::new().unwrap().signing(std::sync::Arc::new(
                object_store::StaticCredentialProvider::new(key),
            ))
        };
        let server = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            let (mut step, mut head) = (vec![0; MIB], String::new());
            for _ in 0..read {
                connection.read_exact(&mut step).await.unwrap();
                if head.is_empty() {
                    head = String::from_utf8_lossy(&step[..700]).into_owned();
                }
                sleep(Duration::from_millis(150)).await;
            }
            if read == 32 {
                connection
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                    .await
                    .unwrap();
            }
            (connection, head)
        };
        let (result, (_, head)) = tokio::join!(connector.call(request), server);
        (result, head)
    }

    #[tokio::test]
    #[ignore = "scripts/test slow"]
    async fn upload_has_a_signed_checksum_and_may_take_longer_than_the_timeout_but_must_not_stall() {
        // One after the other: computing the checksum of one would stall the other.
        let (slow, head) = upload(32).await;
        let (stalled, _) = upload(1).await;
        assert_eq!(slow.unwrap().status(), 200);
        assert!(head.contains("content-md5: WPBt1YjY/7O+tGraYwlDaw=="), "{head}");
        // Amazon S3 refuses a request unless all of these are signed.
        let signed = "/eu-north-1/s3/aws4_request, SignedHeaders=content-md5;host;x-amz-content-sha256;x-amz-date;x-amz-security-token,";
        assert!(
            head.contains(signed) && head.matches("\nx-amz-").count() == 3,
            "{head}"
        );
        assert_eq!(stalled.unwrap_err().kind(), HttpErrorKind::Timeout);
    }
}
