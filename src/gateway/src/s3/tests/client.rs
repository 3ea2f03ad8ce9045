//! An S3 client for tests. It follows AWS's description of Signature Version 4, and shares no code with the gateway.

use std::collections::BTreeMap;

use axum::http::request::Parts;
use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use ring::hmac;
use zephyrfs_runtime::UtcTime;

use crate::failure::Result;
use crate::gateway::Gateway;
use crate::s3::call::Call;
use crate::testing::OfflineGateway;

pub(super) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
pub(super) const SIGNED_FRAMES: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
pub(super) const SIGNED_FRAMES_AND_TRAILER: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";
pub(super) const UNSIGNED_FRAMES_AND_TRAILER: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";

/// The credentials and the time (20130524T000000Z) of the examples in the S3 API reference.
pub(super) const EXAMPLE_ID: &str = "AKIAIOSFODNN7EXAMPLE";
pub(super) const EXAMPLE_SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
pub(super) const EXAMPLE_TIME: i64 = 1_369_353_600;

pub(super) fn sha256_hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
}

/// Choices in writing a request that do not change its meaning. The default is the canonical form.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Spelling {
    pub(super) lowercase_escapes: bool,
    pub(super) escaped_letters: bool,
    pub(super) plain_punctuation: bool,
    pub(super) plus_for_space_in_query: bool,
    pub(super) bare_empty_parameters: bool,
    pub(super) reversed_query: bool,
    pub(super) padded_headers: bool,
}

impl Spelling {
    /// The default is AWS's `UriEncode`.
    fn encode(self, text: &str) -> String {
        let mut encoded = String::new();
        for byte in text.bytes() {
            let is_unreserved = byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
            let is_punctuation = b"!$'()*,:@".contains(&byte);
            if (is_unreserved && !self.escaped_letters) || (is_punctuation && self.plain_punctuation) {
                encoded.push(char::from(byte));
            } else if self.lowercase_escapes {
                encoded.push_str(&format!("%{byte:02x}"));
            } else {
                encoded.push_str(&format!("%{byte:02X}"));
            }
        }
        encoded
    }

    pub(super) fn path(self, path: &str) -> String {
        let segments: Vec<_> = path.split('/').map(|segment| self.encode(segment)).collect();
        segments.join("/")
    }

    fn query(self, parameters: &[Field]) -> String {
        let mut pairs = Vec::new();
        for Field { name, value } in parameters {
            if value.is_empty() && self.bare_empty_parameters {
                pairs.push(self.encode(name));
            } else {
                pairs.push(format!("{}={}", self.encode(name), self.encode(value)));
            }
        }
        if self.reversed_query {
            pairs.reverse();
        }
        let query = pairs.join("&");
        if self.plus_for_space_in_query {
            query.replace("%20", "+")
        } else {
            query
        }
    }

    fn header_value(self, header: &Field) -> String {
        if !self.padded_headers {
            return header.value.clone();
        }
        match header.name.as_str() {
            "authorization" => header.value.replace(',', ", "),
            // An HTTP server removes the spaces around a value, but not those within it.
            _ => header.value.replace(' ', " \t "),
        }
    }
}

/// A header or a parameter.
#[derive(Debug, Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) value: String,
}

impl Field {
    pub(super) fn new(name: &str, value: &str) -> Self {
        Self {
            name: name.to_owned(),
            value: value.to_owned(),
        }
    }
}

/// A request before any encoding.
#[derive(Debug, Clone)]
pub(super) struct TestRequest {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) query: Vec<Field>,
    pub(super) headers: Vec<Field>,
}

impl TestRequest {
    /// Parses a line such as `GET /bucket?prefix=a`, and headers of the form `name: value`. The host is optional.
    pub(super) fn new(line: &str, headers: &[&str]) -> Self {
        let (method, target) = line.split_once(' ').unwrap();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut request = Self {
            method: method.to_owned(),
            path: path.to_owned(),
            query: Vec::new(),
            headers: Vec::new(),
        };
        for parameter in query.split_terminator('&') {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            request.query.push(Field::new(name, value));
        }
        for header in headers {
            let (name, value) = header.split_once(": ").unwrap();
            request.headers.push(Field::new(name, value));
        }
        if !request.headers.iter().any(|header| header.name == "host") {
            request.headers.push(Field::new("host", "localhost"));
        }
        request
    }

    /// Returns the request as a server receives it.
    pub(super) fn received(&self, spelling: Spelling) -> Parts {
        let uri = format!("{}?{}", spelling.path(&self.path), spelling.query(&self.query));
        let mut builder = axum::http::Request::builder()
            .method(self.method.as_str())
            .uri(uri);
        for header in &self.headers {
            builder = builder.header(&header.name, spelling.header_value(header));
        }
        builder.body(()).unwrap().into_parts().0
    }

    fn canonical_headers(&self) -> BTreeMap<String, Vec<String>> {
        let mut headers = BTreeMap::<_, Vec<_>>::new();
        for Field { name, value } in &self.headers {
            let words: Vec<_> = value.split(' ').filter(|word| !word.is_empty()).collect();
            headers
                .entry(name.to_lowercase())
                .or_default()
                .push(words.join(" "));
        }
        headers
    }

    fn signed_headers(&self) -> String {
        Vec::from_iter(self.canonical_headers().into_keys()).join(";")
    }

    fn canonical_request(&self, path_spelling: Spelling, payload: &str) -> String {
        let strict = Spelling::default();
        let mut query = self.query.clone();
        query.sort_by_key(|field| [strict.encode(&field.name), strict.encode(&field.value)]);

        let mut lines = vec![
            self.method.clone(),
            path_spelling.path(&self.path),
            strict.query(&query),
        ];
        for (name, values) in self.canonical_headers() {
            lines.push(format!("{name}:{}", values.join(",")));
        }
        lines.extend([String::new(), self.signed_headers(), payload.to_owned()]);
        lines.join("\n")
    }
}

/// Signs one request, and then the frames and the trailer of its body.
#[derive(Debug, Clone)]
pub(super) struct Signer {
    pub(super) key_id: String,
    pub(super) secret: String,
    /// The value of `x-amz-date`.
    pub(super) time: String,
    /// `DAY/REGION/SERVICE/aws4_request`
    pub(super) scope: String,
    /// The form in which the path is signed.
    pub(super) path_spelling: Spelling,
    pub(super) last_signature: String,
}

impl Signer {
    pub(super) fn new(key_id: &str, secret: &str, now: i64) -> Self {
        let now = UtcTime::from_seconds(now);
        Self {
            key_id: key_id.to_owned(),
            secret: secret.to_owned(),
            time: now.format("%Y%m%dT%H%M%SZ").to_string(),
            scope: now.format("%Y%m%d/us-east-1/s3/aws4_request").to_string(),
            path_spelling: Spelling::default(),
            last_signature: String::new(),
        }
    }

    pub(super) fn example() -> Self {
        Self::new(EXAMPLE_ID, EXAMPLE_SECRET, EXAMPLE_TIME)
    }

    /// Returns a signer with an access key of this gateway and the current time.
    pub(super) fn for_gateway(gateway: &Gateway) -> Self {
        let (id, secret) = gateway.secrets.access_key(&"zfs_a_b".parse().unwrap()).unwrap();
        Self::new(&id, &secret, UtcTime::now().as_seconds())
    }

    fn sign(&mut self, algorithm: &str, last_lines: &[&str]) -> String {
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in self.scope.split('/') {
            key = hmac_sha256(&key, part);
        }
        let string_to_sign = [algorithm, &self.time, &self.scope, &last_lines.join("\n")].join("\n");
        self.last_signature = HEXLOWER.encode(&hmac_sha256(&key, &string_to_sign));
        self.last_signature.clone()
    }

    fn signature_of(&mut self, request: &TestRequest, payload: &str) -> String {
        let canonical = request.canonical_request(self.path_spelling, payload);
        self.sign("AWS4-HMAC-SHA256", &[&sha256_hex(canonical.as_bytes())])
    }

    /// Adds the header `Authorization`. Without a `payload`, it signs an empty body and omits `x-amz-content-sha256`.
    pub(super) fn sign_in_header(&mut self, mut request: TestRequest, payload: Option<&str>) -> TestRequest {
        request.headers.push(Field::new("x-amz-date", &self.time));
        if let Some(payload) = payload {
            request.headers.push(Field::new("x-amz-content-sha256", payload));
        }
        let signature = self.signature_of(&request, payload.unwrap_or(&sha256_hex(b"")));
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{},SignedHeaders={},Signature={signature}",
            self.key_id,
            self.scope,
            request.signed_headers()
        );
        request.headers.push(Field::new("authorization", &authorization));
        request
    }

    pub(super) fn sign_as_link(&mut self, mut request: TestRequest, seconds: i64) -> TestRequest {
        let signed_headers = request.signed_headers();
        request.query.extend([
            Field::new("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            Field::new("X-Amz-Credential", &format!("{}/{}", self.key_id, self.scope)),
            Field::new("X-Amz-Date", &self.time),
            Field::new("X-Amz-Expires", &seconds.to_string()),
            Field::new("X-Amz-SignedHeaders", &signed_headers),
        ]);
        let signature = self.signature_of(&request, UNSIGNED);
        request.query.push(Field::new("X-Amz-Signature", &signature));
        request
    }

    fn sign_frame(&mut self, content: &[u8]) -> String {
        let previous = self.last_signature.clone();
        self.sign(
            "AWS4-HMAC-SHA256-PAYLOAD",
            &[&previous, &sha256_hex(b""), &sha256_hex(content)],
        )
    }

    fn sign_trailer(&mut self, line: &str) -> String {
        let previous = self.last_signature.clone();
        let hash = sha256_hex(format!("{line}\n").as_bytes());
        self.sign("AWS4-HMAC-SHA256-TRAILER", &[&previous, &hash])
    }
}

/// Encodes a body as `aws-chunked`. Returns each frame, and then the final frame with the trailer (`name:value`).
pub(super) fn encode_frames(
    contents: &[Vec<u8>],
    mut signer: Option<Signer>,
    trailer: Option<&str>,
) -> Vec<Vec<u8>> {
    let mut first_line = |content: &[u8]| match &mut signer {
        Some(signer) => format!(
            "{:x};chunk-signature={}\r\n",
            content.len(),
            signer.sign_frame(content)
        ),
        None => format!("{:x}\r\n", content.len()),
    };
    let mut frames = Vec::new();
    for content in contents {
        frames.push([first_line(content).as_bytes(), content, b"\r\n"].concat());
    }
    let mut end = first_line(b"");
    if let Some(trailer) = trailer {
        end.push_str(&format!("{trailer}\r\n"));
        if let Some(signer) = &mut signer {
            end.push_str(&format!(
                "x-amz-trailer-signature:{}\r\n",
                signer.sign_trailer(trailer)
            ));
        }
    }
    end.push_str("\r\n");
    frames.push(end.into_bytes());
    frames
}

impl OfflineGateway {
    /// Passes a signed request to the gateway.
    pub(super) async fn receive(&self, request: &TestRequest) -> Result<Call> {
        Call::new(&self.gateway, request.received(Spelling::default())).await
    }

    /// Signs a request, but not its body, and passes it to the gateway.
    pub(super) async fn call(&self, line: &str, headers: &[&str]) -> Result<Call> {
        let mut signer = Signer::for_gateway(&self.gateway);
        let request = signer.sign_in_header(TestRequest::new(line, headers), Some(UNSIGNED));
        self.receive(&request).await
    }
}
