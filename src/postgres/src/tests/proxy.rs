//! A TCP proxy for the server that breaks or freezes connections.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Faults of the proxy.
#[derive(Default)]
pub(super) struct Faults {
    /// Number of commits to deliver without returning the response.
    pub(super) responses_to_drop: AtomicUsize,
    /// Number of commits to drop.
    pub(super) commits_to_drop: AtomicUsize,
    /// Number of commits to hold back. The client sees a broken connection.
    pub(super) commits_to_hold: AtomicUsize,
    /// Number of commits that are held back.
    pub(super) held_commits: AtomicUsize,
    /// What happens to the held commits.
    pub(super) held_action: watch::Sender<HeldCommits>,
    /// Freezes the proxy after this number of messages on a connection, counted from the first statement of a
    /// command.
    pub(super) freeze_after: Option<usize>,
    /// Address of another server for new connections.
    pub(super) redirect_to: Mutex<Option<String>>,
    /// Forwards nothing in either direction, but keeps all connections open.
    pub(super) is_frozen: watch::Sender<bool>,
}

/// What happens to commits that are held back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum HeldCommits {
    #[default]
    Waiting,
    /// The server gets them.
    Delivered,
    /// The server sees a broken connection.
    Dropped,
}

/// Message that closes a connection.
const TERMINATE: &[u8] = b"X\0\0\0\x04";

/// Recognizes commits in the messages of a client.
#[derive(Default)]
struct CommitDetector {
    is_in_transaction: bool,
    /// Names of prepared statements that insert events, each between two zero bytes, as in the message that runs it.
    inserts: Vec<Vec<u8>>,
}

impl CommitDetector {
    /// Returns true if the message commits: it ends a transaction, or inserts an event outside of one.
    fn is_commit(&mut self, message: &[u8]) -> bool {
        let has = |words: &[u8]| message.windows(words.len()).any(|here| here == words);
        let ends = has(b"COMMIT\0");
        if has(b"BEGIN") {
            self.is_in_transaction = true;
        }
        let adds = !self.is_in_transaction && self.inserts.iter().any(|name| has(name));
        if ends || has(b"ROLLBACK\0") {
            self.is_in_transaction = false;
        }
        if has(b"INSERT INTO events")
            && let Some(start) = message.windows(7).position(|here| here == b"sqlx_s_")
        {
            let name = message[start..]
                .split(|byte| *byte == 0)
                .next()
                .unwrap_or_default();
            self.inserts.push([&[0], name, &[0]].concat());
        }
        ends || adds
    }
}

fn take_one(left: &AtomicUsize) -> bool {
    left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
        .is_ok()
}

/// Forwards data from the server to the client, unless the proxy is frozen.
async fn forward_responses(
    mut from_server: OwnedReadHalf,
    mut to_client: OwnedWriteHalf,
    faults: Arc<Faults>,
) -> std::io::Result<()> {
    let mut is_frozen = faults.is_frozen.subscribe();
    let mut buffer = vec![0; 1 << 16];
    loop {
        let read = from_server.read(&mut buffer).await?;
        drop(is_frozen.wait_for(|is_frozen| !is_frozen).await);
        if read == 0 {
            return Ok(());
        }
        to_client.write_all(&buffer[..read]).await?;
    }
}

/// Forwards a connection, and applies the faults at a commit.
async fn forward(client: TcpStream, server: TcpStream, faults: Arc<Faults>) -> std::io::Result<()> {
    let (mut from_client, to_client) = client.into_split();
    let (from_server, mut to_server) = server.into_split();
    let mut is_frozen = faults.is_frozen.subscribe();
    let back = tokio::spawn(forward_responses(from_server, to_client, Arc::clone(&faults)));
    let mut buffer = vec![0; 1 << 16];
    let mut detector = CommitDetector::default();
    let mut message_count = None;
    loop {
        let read = from_client.read(&mut buffer).await?;
        let has = |words: &[u8]| buffer[..read].windows(words.len()).any(|here| here == words);
        if has(b"READ COMMITTED") || has(b"WITH of_Clock") {
            message_count = message_count.or(Some(0));
        }
        if let (Some(count), Some(after)) = (&mut message_count, faults.freeze_after) {
            if *count == after {
                faults.is_frozen.send_replace(true);
            }
            *count += 1;
        }
        drop(is_frozen.wait_for(|is_frozen| !is_frozen).await);
        if read == 0 {
            break;
        }
        let is_commit = detector.is_commit(&buffer[..read]);
        if is_commit && take_one(&faults.commits_to_drop) {
            break;
        }
        if is_commit && take_one(&faults.commits_to_hold) {
            back.abort();
            drop(from_client);
            faults.held_commits.fetch_add(1, Ordering::SeqCst);
            let mut held_action = faults.held_action.subscribe();
            let what = held_action
                .wait_for(|held| *held != HeldCommits::Waiting)
                .await
                .map(|held| *held);
            if matches!(what, Ok(HeldCommits::Delivered)) {
                to_server.write_all(&buffer[..read]).await?;
                to_server.write_all(TERMINATE).await?;
            }
            return Ok(());
        }
        if is_commit && take_one(&faults.responses_to_drop) {
            // The client gets no response, and the server completes the commit.
            back.abort();
            to_server.write_all(&buffer[..read]).await?;
            drop(from_client);
            tokio::time::sleep(Duration::from_millis(200)).await;
            return Ok(());
        }
        to_server.write_all(&buffer[..read]).await?;
    }
    back.abort();
    Ok(())
}

/// Starts a proxy. Returns the URL of the database through the proxy, and its faults.
pub(super) async fn faulty_proxy(url: &str) -> (String, Arc<Faults>) {
    proxy_with(url, Faults::default()).await
}

/// Starts a proxy with initial faults.
pub(super) async fn proxy_with(url: &str, faults: Faults) -> (String, Arc<Faults>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (rest, database) = url.rsplit_once('/').unwrap();
    let (user, server) = rest.rsplit_once('@').unwrap();
    let proxy_url = format!("{user}@{}/{database}", listener.local_addr().unwrap());
    let faults = Arc::new(faults);
    let (server, proxy_faults) = (server.to_owned(), Arc::clone(&faults));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let other = proxy_faults.redirect_to.lock().unwrap().clone();
            let server = TcpStream::connect(other.as_ref().unwrap_or(&server))
                .await
                .unwrap();
            let faults = Arc::clone(&proxy_faults);
            tokio::spawn(async move { drop(forward(client, server, faults).await) });
        }
    });
    (proxy_url, faults)
}
