//! Limits the failures of an address. The load of attempts to guess credentials must not harm other clients.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time after which the failures of an address are forgotten.
const WINDOW: Duration = Duration::from_secs(10);

/// Maximum number of addresses.
const MAX_ADDRESSES: usize = 10_000;

/// Recent failures by address.
#[derive(Debug)]
pub struct Failures {
    max: u32,
    /// Addresses that many clients share.
    exempt: Vec<IpAddr>,
    recent: Mutex<HashMap<IpAddr, (Instant, u32)>>,
}

impl Failures {
    /// Allows an address this number of failures within ten seconds.
    pub fn at_most(max: u32) -> Self {
        Self {
            max,
            exempt: Vec::new(),
            recent: Mutex::default(),
        }
    }

    /// Does not limit these addresses, such as those of proxies.
    #[must_use]
    pub fn except(self, exempt: Vec<IpAddr>) -> Self {
        Self { exempt, ..self }
    }

    /// Returns true if the address has failed too often lately.
    pub fn are_too_many(&self, address: IpAddr) -> bool {
        if self.exempt.contains(&address.to_canonical()) {
            return false;
        }
        let failures = self.recent.lock();
        let recent = failures.get(&network(address));
        recent.is_some_and(|(since, count)| since.elapsed() < WINDOW && *count >= self.max)
    }

    /// Counts a failure.
    pub fn note(&self, address: IpAddr) {
        let mut failures = self.recent.lock();
        if failures.len() >= MAX_ADDRESSES {
            failures.retain(|_, (since, _)| since.elapsed() < WINDOW);
            if failures.len() >= MAX_ADDRESSES {
                failures.clear();
            }
        }
        let now = Instant::now();
        let (since, count) = failures.entry(network(address)).or_insert((now, 0));
        if since.elapsed() >= WINDOW {
            (*since, *count) = (now, 0);
        }
        *count = count.saturating_add(1);
    }
}

/// Returns the part of an address that identifies its owner. A client usually has a whole IPv6 network of this size.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Failures;

    #[test]
    fn address_with_many_failures_is_excluded_and_others_are_not() {
        let failures = Failures::at_most(3);
        let [guesser, neighbour, other] =
            ["2001:db8::1", "2001:db8::2", "2001:db9::1"].map(|address| address.parse().unwrap());
        for _ in 0..3 {
            assert!(!failures.are_too_many(guesser));
            failures.note(guesser);
        }
        assert!(failures.are_too_many(guesser));
        assert!(failures.are_too_many(neighbour), "the same network");
        assert!(!failures.are_too_many(other));

        let failures = Failures::at_most(1).except(vec!["10.0.0.1".parse().unwrap()]);
        let [proxy, client] = ["::ffff:10.0.0.1", "10.0.0.2"].map(|address| address.parse().unwrap());
        failures.note(proxy);
        failures.note(client);
        assert!(!failures.are_too_many(proxy) && failures.are_too_many(client));
    }
}
