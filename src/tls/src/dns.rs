//! Resolves host names in the background, and keeps their last known addresses.
//!
//! A vote or a heartbeat has less time than a slow name server needs. A lookup therefore outlives the attempt that began it,
//! and serves the next one.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// Domains that home routers and local networks give to their machines.
pub const HOME_DOMAINS: [&str; 8] = [
    "fritz.box",
    "home",
    "home.arpa",
    "internal",
    "lan",
    "local",
    "localdomain",
    "speedport.ip",
];

/// Bounds memory and threads.
const MAX_NAMES: usize = 4_096;

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

static NAMES: LazyLock<Names> = LazyLock::new(Names::default);

static OWN_HOST: OnceLock<String> = OnceLock::new();

/// A host name has no known address.
#[derive(Debug, Clone, thiserror::Error)]
#[error("DNS cannot resolve {host}: {reason}")]
pub struct DnsError {
    host: String,
    reason: String,
}

/// Returns at least one address of a host, before `limit` has passed. If earlier addresses are known, a new answer is
/// awaited only for a twentieth of that time.
///
/// # Errors
/// If the name was never resolved.
pub async fn resolve(host: &str, limit: Duration) -> Result<Vec<IpAddr>, DnsError> {
    if OWN_HOST.get().is_some_and(|own| own == host) {
        return Ok(vec![Ipv4Addr::LOCALHOST.into()]);
    }
    if let Ok(address) = host.trim_matches(['[', ']']).parse() {
        return Ok(vec![address]);
    }

    NAMES.resolve(host, limit, look_up).await
}

/// Makes this process reach its own public name through loopback, because many home routers cannot turn a connection around.
/// Only the first call has an effect.
pub fn set_own_host(host: &str) {
    OWN_HOST.get_or_init(|| host.to_owned());
}

/// Looks a host up from now on, so that a failover to it works during an outage of DNS. Only for configured hosts: each takes a thread.
pub fn keep_current(host: &str) {
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_err() {
        NAMES.keep_current(host, look_up);
    }
}

fn look_up(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0).to_socket_addrs()?.map(|found| found.ip()).collect())
}

/// Returns why the last lookup of a host failed. Its known addresses may then be outdated.
pub fn last_failure(host: &str) -> Option<DnsError> {
    let reason = NAMES.0.lock().get(host)?.borrow().failure.clone()?;
    Some(DnsError {
        host: host.to_owned(),
        reason,
    })
}

#[derive(Default)]
struct Names(Mutex<HashMap<String, watch::Sender<Name>>>);

#[derive(Default)]
struct Name {
    addresses: Vec<IpAddr>,
    failure: Option<String>,
    /// Start of the running lookup.
    asked_at: Option<Instant>,
    is_kept_current: bool,
}

impl Names {
    async fn resolve(
        &self,
        host: &str,
        limit: Duration,
        look_up: impl FnOnce(&str) -> io::Result<Vec<IpAddr>> + Send + 'static,
    ) -> Result<Vec<IpAddr>, DnsError> {
        let failed = |reason: &str| DnsError {
            host: host.to_owned(),
            reason: reason.to_owned(),
        };
        let name = self
            .entry(host)
            .ok_or_else(|| failed("too many lookups are running"))?;
        let (mut answer, mut wait, mut is_running) = (name.subscribe(), limit / 10 * 9, false);
        // Only answers wake those who wait.
        name.send_if_modified(|name| {
            is_running = name.asked_at.is_some();
            let asked_at = name.asked_at.get_or_insert_with(Instant::now);
            if !name.addresses.is_empty() {
                wait = (limit / 20).saturating_sub(asked_at.elapsed());
            }
            false
        });
        if !is_running {
            // A runtime would wait for its own blocking threads when the program ends.
            let (shared, host) = (name.clone(), host.to_owned());
            let thread = std::thread::Builder::new().name("dns".to_owned());
            if let Err(error) = thread.spawn(move || record(&shared, look_up(&host))) {
                record(&name, Err(error));
            }
        }
        let _is_late = timeout(wait, answer.changed()).await;
        let name = name.borrow();
        if name.addresses.is_empty() {
            return Err(failed(name.failure.as_deref().unwrap_or("no answer yet")));
        }
        Ok(name.addresses.clone())
    }

    fn keep_current(&self, host: &str, look_up: fn(&str) -> io::Result<Vec<IpAddr>>) {
        let (Some(name), mut is_running) = (self.entry(host), false) else {
            return;
        };
        name.send_if_modified(|name| {
            is_running = std::mem::replace(&mut name.is_kept_current, true);
            false
        });
        let host = host.to_owned();
        let refresh = move || loop {
            record(&name, look_up(&host));
            std::thread::sleep(REFRESH_INTERVAL);
        };
        if !is_running && let Err(error) = std::thread::Builder::new().name("dns".to_owned()).spawn(refresh) {
            tracing::warn!(%error, "Cannot look up a host in advance");
        }
    }

    fn entry(&self, host: &str) -> Option<watch::Sender<Name>> {
        let mut names = self.0.lock();
        if names.len() >= MAX_NAMES && !names.contains_key(host) {
            names
                .extract_if(|_, name| {
                    matches!(
                        *name.borrow(),
                        Name {
                            asked_at: None,
                            is_kept_current: false,
                            ..
                        }
                    )
                })
                .next()?;
        }
        Some(names.entry(host.to_owned()).or_default().clone())
    }
}

fn record(name: &watch::Sender<Name>, answer: io::Result<Vec<IpAddr>>) {
    name.send_modify(|name| {
        name.asked_at = None;
        match answer {
            Ok(addresses) => (name.addresses, name.failure) = (addresses, None),
            Err(error) => name.failure = Some(error.to_string()),
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(1);
    const LONG: Duration = Duration::from_hours(1);

    fn address(number: u8) -> Vec<IpAddr> {
        vec![[192, 0, 2, number].into()]
    }

    #[tokio::test]
    async fn late_answer_serves_later_attempts_until_there_is_a_newer_one() {
        let names = Names::default();
        let (answer, late) = std::sync::mpsc::channel();
        let error = names
            .resolve("a", SHORT, move |_| late.recv().unwrap())
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "DNS cannot resolve a: no answer yet");

        let (found, ()) = tokio::join!(biased; names.resolve("a", LONG, |_| Ok(address(9))), async { answer.send(Ok(address(1))).unwrap() });
        assert_eq!(found.unwrap(), address(1), "attempts share a lookup");
        let failing = names.resolve("a", LONG, |_| Err(io::ErrorKind::NotFound.into()));
        assert_eq!(failing.await.unwrap(), address(1));
        assert_eq!(
            names.resolve("a", LONG, |_| Ok(address(2))).await.unwrap(),
            address(2)
        );

        let (_silent, never) = std::sync::mpsc::channel();
        let hanging = names.resolve("a", SHORT, move |_| never.recv().map_err(io::Error::other));
        assert_eq!(hanging.await.unwrap(), address(2));
    }

    #[tokio::test]
    async fn configured_host_is_known_before_its_first_use() {
        let names = Names::default();
        let mut name = names.entry("a").unwrap().subscribe();
        names.keep_current("a", |_| Ok(address(1)));
        name.changed().await.unwrap();
        let failing = names.resolve("a", LONG, |_| Err(io::ErrorKind::NotFound.into()));
        assert_eq!(failing.await.unwrap(), address(1));
    }
}
