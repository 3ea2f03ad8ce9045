//! Finds the address at which a joined node answers, by racing TLS handshakes as in RFC 8305.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::Uri;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_proto::coordinator::JoinedNode;
use zephyrfs_runtime::interfaces::Interfaces;
use zephyrfs_tls::{Connector, PeerStream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_DELAY: Duration = Duration::from_secs(7);
/// A relay accepts at once, however slow the line of its node is.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);

/// Time before the next address is tried too.
const HEAD_START: Duration = Duration::from_millis(200);
/// The same for a private address. Many homes have the same subnet, so it often leads nowhere.
const LOCAL_HEAD_START: Duration = Duration::from_millis(40);

/// Time for which the winner of a race goes first. Then a better address gets its chance again.
const WINNER_TIME: Duration = Duration::from_secs(60);

/// Limits the handshakes that a volunteer can cause.
const MAX_ADDRESSES: usize = 8;

/// The addresses of one node.
#[derive(Debug)]
pub(super) struct Dialer(Mutex<Known>);

#[derive(Debug)]
struct Known {
    listed: JoinedNode,
    winner: Option<(Entrant, Instant)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entrant {
    url: String,
    head_start: Duration,
}

impl Dialer {
    pub(super) const fn new(listed: JoinedNode) -> Self {
        Self(Mutex::new(Known { listed, winner: None }))
    }

    /// Uses the current addresses. Returns false if one is gone, so that open connections may lead nowhere.
    pub(super) fn follow(&self, listed: &JoinedNode) -> bool {
        let before = std::mem::replace(&mut self.0.lock().listed, listed.clone());
        let mut urls = before.addresses.iter().chain(&before.local_addresses);
        urls.all(|url| listed.addresses.contains(url) || listed.local_addresses.contains(url))
    }

    /// Returns the first connection on which the node has proved its id. Without listed addresses, `requested` is the only one.
    /// `delay` is that of the caller's own line.
    pub(super) async fn connect(
        &self,
        connector: Connector,
        requested: &Uri,
        delay: Duration,
    ) -> io::Result<PeerStream> {
        let connector = &connector
            .with_timeout(CONNECT_TIMEOUT + delay.min(MAX_DELAY))
            .with_handshake_timeout(HANDSHAKE_TIMEOUT);
        // A relay finds the node by this name.
        let name = &self.0.lock().listed.server_name.clone();
        let open = move |url: String| async move {
            let uri: Uri = url.parse().map_err(io::Error::other)?;
            let host = uri.host().unwrap_or_default();
            connector
                .open(name, &format!("{host}:{}", uri.port_u16().unwrap_or(443)))
                .await
        };
        let entrants = self.0.lock().entrants(Interfaces::current);
        if entrants.is_empty() {
            return open(requested.to_string()).await;
        }
        let (winner, stream) = race(entrants, open).await?;
        let known = &mut self.0.lock().winner;
        let since = known
            .take()
            .filter(|(last, _)| last.url == winner.url)
            .map(|(_, since)| since);
        *known = Some((winner, since.unwrap_or_else(Instant::now)));
        Ok(stream)
    }
}

impl Known {
    /// Returns the addresses to try: the last winner, those in this machine's subnets, and the rest.
    fn entrants(&mut self, interfaces: impl FnOnce() -> Interfaces) -> Vec<Entrant> {
        let JoinedNode {
            addresses,
            local_addresses,
            ..
        } = &self.listed;
        let interfaces = if local_addresses.is_empty() {
            Interfaces::default()
        } else {
            interfaces()
        };
        let near = local_addresses.iter().filter(|url| {
            let ip = url.parse::<Uri>().ok().and_then(|uri| uri.host()?.parse().ok());
            ip.is_some_and(|ip| interfaces.is_in_subnet_of(ip))
        });
        self.winner.take_if(|(_, since)| since.elapsed() > WINNER_TIME);
        let mut entrants = Vec::from_iter(self.winner.clone().map(|(winner, _)| winner));
        for url in near.chain(addresses) {
            if entrants.len() < MAX_ADDRESSES && entrants.iter().all(|other| other.url != *url) {
                let head_start = if local_addresses.contains(url) {
                    LOCAL_HEAD_START
                } else {
                    HEAD_START
                };
                entrants.push(Entrant {
                    url: url.clone(),
                    head_start,
                });
            }
        }
        entrants
    }
}

/// Begins each attempt when the previous one has failed or used up its head start. The winner gets a head start that fits its line.
async fn race<T, F>(entrants: Vec<Entrant>, open: impl Fn(String) -> F) -> io::Result<(Entrant, T)>
where
    F: Future<Output = io::Result<T>>,
{
    let is_alone = entrants.len() == 1;
    let mut waiting = entrants.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        let mut pause = Duration::ZERO;
        if let Some(Entrant { url, head_start }) = waiting.next() {
            let began = Instant::now();
            let opening = open(url.clone());
            running.push(async move { (opening.await, url, began) });
            pause = head_start;
        }
        let (result, url, began) = tokio::select! {
            biased;
            Some(ended) = running.next() => ended,
            () = sleep(pause), if waiting.len() > 0 => continue,
            else => return Err(io::Error::other(format!("no address works ({})", failures.join("; ")))),
        };
        match result {
            Ok(stream) => {
                let head_start = HEAD_START + began.elapsed() * 2;
                return Ok((Entrant { url, head_start }, stream));
            }
            Err(error) if is_alone => return Err(error),
            Err(error) => failures.push(format!("{url}: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(addresses: &[&str], local: &[&str]) -> JoinedNode {
        let urls = |hosts: &[&str]| hosts.iter().map(|host| format!("https://{host}")).collect();
        JoinedNode {
            server_name: String::new(),
            addresses: urls(addresses),
            local_addresses: urls(local),
        }
    }

    fn at_home() -> Interfaces {
        Interfaces {
            ipv4: vec![([192, 168, 1, 7].into(), [255, 255, 255, 0].into())],
            ipv6: None,
        }
    }

    #[test]
    fn private_address_goes_first_in_its_subnet_and_is_not_tried_elsewhere() {
        let dialer = Dialer::new(listed(
            &["public", "relay"],
            &["10.0.0.1", "127.0.0.1", "192.168.1.2"],
        ));
        let urls: Vec<_> = dialer
            .0
            .lock()
            .entrants(at_home)
            .into_iter()
            .map(|one| one.url)
            .collect();
        assert_eq!(urls, ["https://192.168.1.2", "https://public", "https://relay"]);
    }

    #[test]
    fn connections_are_kept_unless_an_address_is_gone() {
        let dialer = Dialer::new(listed(&["old"], &[]));
        assert!(dialer.follow(&listed(&["relay", "old"], &[])));
        assert!(!dialer.follow(&listed(&["relay", "new"], &[])));
    }

    #[tokio::test(start_paused = true)]
    async fn silent_address_costs_its_head_start_and_a_refusing_one_nothing() {
        let dialer = Dialer::new(listed(&["refuses", "works", "unused"], &["192.168.1.2"]));
        let open = |url: String| async move {
            match url.as_str() {
                "https://192.168.1.2" => std::future::pending().await,
                "https://refuses" => Err(io::ErrorKind::ConnectionRefused.into()),
                _ => Ok(url),
            }
        };
        let began = Instant::now();
        let entrants = dialer.0.lock().entrants(at_home);
        let (_, url) = race(entrants, open).await.unwrap();
        assert_eq!(
            (url.as_str(), began.elapsed()),
            ("https://works", LOCAL_HEAD_START)
        );
    }
}
