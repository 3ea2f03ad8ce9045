//! Limits the bandwidth of copies, so that enough is left for clients.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::row::TaskReason;
use crate::units::{ByteSize, Timestamp};

use super::TaskClass;

/// Size of a bucket, in seconds of its rate.
const BURST_SECONDS: u64 = 10;

/// Bandwidth limits, in bytes per second; `None` means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopyRates {
    /// Limit for all copies together.
    pub overall: Option<u64>,
    /// Limit for copies into each node, and separately for copies out of it.
    pub per_node: Option<u64>,
}

/// Token bucket. One copy may overdraw it, so no chunk is too large.
#[derive(Debug, Clone, Copy)]
struct Bucket {
    bytes: i64,
    filled_at: Timestamp,
}

/// Token buckets for all copies and for each node.
#[derive(Debug, Default)]
pub struct BandwidthBudget {
    rates: CopyRates,
    overall: Option<Bucket>,
    into: BTreeMap<NodeId, Bucket>,
    out_of: BTreeMap<NodeId, Bucket>,
}

impl BandwidthBudget {
    /// Starts with full buckets.
    pub fn new(rates: CopyRates) -> Self {
        Self {
            rates,
            ..Self::default()
        }
    }

    /// Changes the limit for all copies together. Debt from another limit is dropped: it could take hours to pay off.
    pub fn set_overall_rate(&mut self, rate: Option<u64>) {
        if self.rates.overall != rate {
            self.rates.overall = rate;
            self.overall = None;
        }
    }

    /// Removes the buckets that are full again. Memory use depends on recent copies, not on the number of nodes.
    pub fn tidy(&mut self, now: Timestamp) {
        let Some(rate) = self.rates.per_node else { return };
        for buckets in [&mut self.into, &mut self.out_of] {
            buckets.retain(|_, bucket| bucket.level(rate, now) < capacity(rate));
        }
    }

    /// Returns true if a copy may start. A last copy may always start.
    pub fn allows(
        &self,
        target: &NodeId,
        source: Option<&NodeId>,
        reason: TaskReason,
        now: Timestamp,
    ) -> bool {
        if TaskClass::from(reason) == TaskClass::LastCopy {
            return true;
        }
        self.overall_allows(now)
            && self.node_allows(&self.into, target, now)
            && source.is_none_or(|source| self.node_allows(&self.out_of, source, now))
    }

    /// Returns true if the overall limit and the target allow another copy. The source is not checked.
    pub fn allows_target(&self, target: &NodeId, reason: TaskReason, now: Timestamp) -> bool {
        self.allows(target, None, reason, now)
    }

    /// Charges a copy that starts.
    pub fn spend(&mut self, target: &NodeId, source: Option<&NodeId>, size: ByteSize, now: Timestamp) {
        if let Some(rate) = self.rates.overall {
            let full = Bucket::full(rate, now);
            self.overall.get_or_insert(full).spend(size, rate, now);
        }
        if let Some(rate) = self.rates.per_node {
            let full = Bucket::full(rate, now);
            self.into
                .entry(target.clone())
                .or_insert(full)
                .spend(size, rate, now);
            if let Some(source) = source {
                self.out_of
                    .entry(source.clone())
                    .or_insert(full)
                    .spend(size, rate, now);
            }
        }
    }

    fn overall_allows(&self, now: Timestamp) -> bool {
        match (self.rates.overall, &self.overall) {
            (Some(rate), Some(bucket)) => bucket.level(rate, now) > 0,
            _ => true,
        }
    }

    fn node_allows(&self, buckets: &BTreeMap<NodeId, Bucket>, node: &NodeId, now: Timestamp) -> bool {
        match (self.rates.per_node, buckets.get(node)) {
            (Some(rate), Some(bucket)) => bucket.level(rate, now) > 0,
            _ => true,
        }
    }
}

fn capacity(rate: u64) -> i64 {
    i64::try_from(rate.saturating_mul(BURST_SECONDS)).unwrap_or(i64::MAX)
}

impl Bucket {
    fn full(rate: u64, now: Timestamp) -> Self {
        Self {
            bytes: capacity(rate),
            filled_at: now,
        }
    }

    fn level(&self, rate: u64, now: Timestamp) -> i64 {
        let elapsed = u128::from(now.since(self.filled_at).get());
        let gained = i64::try_from(elapsed * u128::from(rate) / 1_000).unwrap_or(i64::MAX);
        self.bytes.saturating_add(gained).min(capacity(rate))
    }

    fn spend(&mut self, size: ByteSize, rate: u64, now: Timestamp) {
        // Last copies may overdraw a bucket several times. The debt is limited so that other copies do not wait for
        // hours.
        let left = self.level(rate, now).saturating_sub(size.to_wire());
        self.bytes = left.max(-capacity(rate));
        self.filled_at = self.filled_at.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::{BandwidthBudget, CopyRates};
    use crate::id::NodeId;
    use crate::row::TaskReason::{LastCopy, UnderTarget};
    use crate::units::{ByteSize, Millis, Timestamp};

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(1_000_000 + millis)
    }

    /// Starts copies of 500 bytes as soon as they are allowed, and returns how many started by `until`.
    fn copies_until(budget: &mut BandwidthBudget, from: &str, to: &str, until: u64) -> usize {
        let (from, to) = (NodeId::from(from), NodeId::from(to));
        let mut started = 0;
        for millis in (0..=until).step_by(10) {
            while budget.allows(&to, Some(&from), UnderTarget, at(millis)) {
                budget.spend(&to, Some(&from), ByteSize::new(500), at(millis));
                started += 1;
            }
        }
        started
    }

    #[test]
    fn node_rate_applies_after_a_burst() {
        let rates = CopyRates {
            per_node: Some(1_000),
            overall: None,
        };
        let mut budget = BandwidthBudget::new(rates);
        assert_eq!(copies_until(&mut budget, "a", "b", 10_000), 40);
        assert!(!budget.allows(&"b".into(), Some(&"c".into()), UnderTarget, at(10_000)));
        assert!(!budget.allows(&"c".into(), Some(&"a".into()), UnderTarget, at(10_000)));
        assert!(budget.allows(&"c".into(), Some(&"b".into()), UnderTarget, at(10_000)));
        budget.tidy(at(10_000).plus(Millis::new(11_000)));
        assert!(budget.into.is_empty() && budget.out_of.is_empty());
    }

    #[test]
    fn overall_rate_applies_to_all_copies_together() {
        let rates = CopyRates {
            per_node: None,
            overall: Some(1_000),
        };
        let mut budget = BandwidthBudget::new(rates);
        let started = copies_until(&mut budget, "a", "b", 5_000) + copies_until(&mut budget, "c", "d", 5_000);
        assert_eq!(started, 30);
    }

    #[test]
    fn large_chunk_overdraws_the_bucket_and_last_copy_never_waits() {
        let rates = CopyRates {
            per_node: Some(10),
            overall: Some(10),
        };
        let mut budget = BandwidthBudget::new(rates);
        let (from, to) = (NodeId::from("a"), NodeId::from("b"));
        assert!(budget.allows(&to, Some(&from), UnderTarget, at(0)));
        budget.spend(&to, Some(&from), ByteSize::new(150), at(0));
        assert!(!budget.allows(&to, Some(&from), UnderTarget, at(5_000)));
        assert!(budget.allows(&to, Some(&from), UnderTarget, at(5_100)));
        budget.spend(&to, Some(&from), ByteSize::new(1 << 40), at(5_100));
        assert!(!budget.allows(&to, Some(&from), UnderTarget, at(15_100)));
        assert!(
            budget.allows(&to, Some(&from), UnderTarget, at(15_200)),
            "the debt is limited"
        );
        assert!(budget.allows(&to, Some(&from), LastCopy, at(0)));
    }

    #[test]
    fn copies_are_not_limited_without_rates() {
        let mut budget = BandwidthBudget::new(CopyRates::default());
        let node = NodeId::from("n");
        budget.spend(&node, None, ByteSize::new(u64::MAX), at(0));
        assert!(budget.allows(&node, None, UnderTarget, at(0)));
    }
}
