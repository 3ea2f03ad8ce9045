//! HTTP server and client for tests. The server replies as configured and records the requests.

#![allow(clippy::unwrap_used, reason = "a test fails if its server fails")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

/// Reaction of the server to a request, after reading it.
#[derive(Debug, Clone)]
pub enum Reaction {
    /// Sends a response with this status and body.
    Reply(u16, String),
    /// Keeps the connection open without responding.
    Hang,
    /// Closes the connection without responding.
    Close,
}

/// Recorded request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Received {
    /// Method and target: `GET /api/v1/files`.
    pub line: String,
    /// `Idempotency-Key` header.
    pub key: Option<String>,
    /// `Request-Timeout` header.
    pub timeout: Option<String>,
    /// Body as text.
    pub body: String,
}

/// Server on a free loopback port. Stops when dropped.
pub struct FakeServer {
    address: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Reaction {
    /// Returns the reaction that sends this response.
    pub fn reply(status: u16, body: impl Into<String>) -> Self {
        Self::Reply(status, body.into())
    }
}

impl FakeServer {
    /// Starts a server that uses one reaction per request, in this order, and repeats the last one.
    pub fn start(reactions: impl IntoIterator<Item = Reaction>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let received = Arc::new(Mutex::new(Vec::new()));
        let is_stopping = Arc::new(AtomicBool::new(false));
        let reactions: Vec<_> = reactions.into_iter().collect();
        let thread = std::thread::spawn({
            let (received, is_stopping) = (Arc::clone(&received), Arc::clone(&is_stopping));
            move || serve(&listener, &reactions, &received, &is_stopping)
        });
        Self {
            address,
            received,
            is_stopping,
            thread: Some(thread),
        }
    }

    /// Returns the URL of a stopped server, which refuses connections.
    pub fn unreachable_url() -> String {
        Self::start([]).url()
    }

    /// Returns the URL of the server, without a path.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the requests received so far.
    pub fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// Returns method and target of the requests received so far.
    pub fn lines(&self) -> Vec<String> {
        self.received().into_iter().map(|request| request.line).collect()
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // Wake the thread, which waits for a connection.
        drop(TcpStream::connect(self.address));
        if let Some(thread) = self.thread.take() {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }
}

fn serve(
    listener: &TcpListener,
    reactions: &[Reaction],
    received: &Mutex<Vec<Received>>,
    is_stopping: &AtomicBool,
) {
    let mut hanging = Vec::new();
    for (position, stream) in listener.incoming().enumerate() {
        if is_stopping.load(Ordering::SeqCst) {
            return;
        }
        let mut stream = stream.unwrap();
        received.lock().unwrap().push(read_request(&stream));
        match &reactions[position.min(reactions.len() - 1)] {
            Reaction::Reply(status, body) => {
                let head = format!(
                    "HTTP/1.1 {status} Some Reason\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
                    body.len()
                );
                stream.write_all((head + body).as_bytes()).unwrap();
            }
            Reaction::Hang => hanging.push(stream),
            Reaction::Close => drop(stream),
        }
    }
}

fn read_request(stream: &TcpStream) -> Received {
    let mut reader = BufReader::new(stream);
    let mut request = Received::default();
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let line = line.trim_end();
        if line.is_empty() {
            break;
        }
        match line.split_once(": ") {
            None => request.line = line.trim_end_matches(" HTTP/1.1").to_owned(),
            Some(("idempotency-key", value)) => request.key = Some(value.to_owned()),
            Some(("request-timeout", value)) => request.timeout = Some(value.to_owned()),
            Some(("content-length", value)) => length = value.parse().unwrap(),
            Some(_) => {}
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    request.body = String::from_utf8(body).unwrap();
    request
}

/// Returns an HTTP client for plain connections.
///
/// # Panics
/// If it cannot be created.
#[must_use]
pub fn http_client() -> reqwest::Client {
    let tls = zephyrfs_tls::unverified().unwrap();
    let client = reqwest::Client::builder().tls_backend_preconfigured(tls);
    client.build().unwrap()
}
