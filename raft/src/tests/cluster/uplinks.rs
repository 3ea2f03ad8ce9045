//! Bandwidth limits of simulated hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tests::runtime::SimInstant;

use super::network::now;

/// Limited uplinks by host.
#[derive(Default)]
pub(super) struct Uplinks(BTreeMap<String, Uplink>);

struct Uplink {
    /// Bytes per second.
    rate: u64,
    /// End of the transmission of all queued bytes.
    free_at: SimInstant,
}

impl Uplinks {
    /// Sets or removes the limit of a host.
    pub(super) fn limit(&mut self, host: &str, rate: Option<u64>) {
        match rate {
            Some(rate) => {
                let free_at = now();
                self.0.insert(host.to_owned(), Uplink { rate, free_at });
            }
            None => {
                self.0.remove(host);
            }
        }
    }

    /// Queues bytes and returns when their transmission ends; `None` without a limit.
    pub(super) fn send(&mut self, host: &str, bytes: u64) -> Option<SimInstant> {
        let uplink = self.0.get_mut(host)?;
        uplink.free_at = uplink.free_at.max(now()) + uplink.takes(bytes);
        Some(uplink.free_at)
    }

    /// Queueing delay of a packet behind the queue and `bytes` more.
    pub(super) fn lag(&self, host: &str, bytes: u64) -> Duration {
        let Some(uplink) = self.0.get(host) else {
            return Duration::ZERO;
        };
        let now = now();
        let queued = if uplink.free_at > now {
            uplink.free_at - now
        } else {
            Duration::ZERO
        };
        queued + uplink.takes(bytes)
    }
}

impl Uplink {
    fn takes(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes * 1_000_000 / self.rate.max(1))
    }
}
