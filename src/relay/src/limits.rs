//! Limits on connections and on the rate.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// A pause of up to this length may be made up for.
const BURST: Duration = Duration::from_millis(100);

/// Slots for connections. An address gets one only while it holds fewer than are free, so it always leaves some for others.
#[derive(Debug, Clone)]
pub struct Slots(Arc<Mutex<Counts>>);

#[derive(Debug)]
struct Counts {
    free: usize,
    held: HashMap<IpAddr, usize>,
}

/// Dropping it frees the slot.
#[derive(Debug)]
pub struct Slot(Slots, IpAddr);

impl Slots {
    /// Creates this number of free slots.
    pub fn new(free: usize) -> Self {
        Self(Arc::new(Mutex::new(Counts {
            free,
            held: HashMap::new(),
        })))
    }

    /// Takes a slot for a connection from this address; `None` if the address has its share.
    pub fn take(&self, address: IpAddr) -> Option<Slot> {
        let mut counts = self.0.lock();
        let network = network_of(address);
        if counts.held.get(&network).copied().unwrap_or(0) >= counts.free {
            return None;
        }
        counts.free -= 1;
        *counts.held.entry(network).or_default() += 1;
        Some(Slot(self.clone(), network))
    }

    pub(crate) fn are_all_free(&self) -> bool {
        self.0.lock().held.is_empty()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Self(slots, network) = self;
        let mut counts = slots.0.lock();
        counts.free += 1;
        if let Some(held @ 2..) = counts.held.remove(network) {
            counts.held.insert(*network, held - 1);
        }
    }
}

/// Providers give a customer up to a /48.
fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 80 << 80).into(),
    }
}

/// A rate that several connections share.
#[derive(Debug)]
pub(crate) struct Rate {
    bytes_per_second: NonZeroU64,
    /// The bytes so far use up the time until then.
    used_until: Mutex<Instant>,
}

impl Rate {
    pub(crate) fn new(bytes_per_second: NonZeroU64) -> Self {
        Self {
            bytes_per_second,
            used_until: Mutex::new(Instant::now()),
        }
    }

    /// Waits until the bytes may pass.
    pub(crate) async fn admit(&self, bytes: usize) {
        let now = Instant::now();
        let until = {
            let mut used_until = self.used_until.lock();
            *used_until = now.max(*used_until)
                + Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.bytes_per_second);
            *used_until
        };
        if until > now + BURST {
            sleep_until(until - BURST).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_addresses_leave_slots_for_others() {
        let slots = Slots::new(16);
        let take_all =
            |address: &str| Vec::from_iter(std::iter::from_fn(|| slots.take(address.parse().unwrap())));
        let taken = ["2001:db8::1", "2001:db8:0:ff::2", "203.0.113.1", "203.0.113.2"].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [8, 0, 4, 2]);
        drop(taken);
        assert!(slots.are_all_free());
    }

    #[tokio::test(start_paused = true)]
    async fn connections_share_the_rate() {
        let rate = Rate::new(NonZeroU64::new(1_000).unwrap());
        let began = Instant::now();
        let transfer = async || {
            for _ in 0..10 {
                rate.admit(500).await;
            }
        };
        tokio::join!(transfer(), transfer());
        assert_eq!(began.elapsed() + BURST, Duration::from_secs(10));
    }
}
