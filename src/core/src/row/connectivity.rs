//! The state of a node's line. It changes while the node runs, and says nothing about its disks.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::capability::{MONTHLY_TRAFFIC, MonthlyTraffic};
use super::route::Check;
use super::{Allowance, NodeRow, Reach};
use crate::units::Timestamp;

/// The state of a node's line, as its heartbeats report it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connectivity {
    /// What is left of its monthly traffic.
    pub allowance: Allowance,
    /// The check of each registered address; empty if the node has none made.
    pub checks: Vec<Check>,
    /// The IP address from which it connects, unless the replicas see a private one.
    pub public_ip: Option<IpAddr>,
    /// The bytes that it has used this month and its limit, if it has one.
    pub monthly_traffic: Option<(u64, u64)>,
}

impl Connectivity {
    fn month(&self) -> Option<MonthlyTraffic> {
        self.monthly_traffic
            .map(|(used, limit)| MonthlyTraffic { used, limit })
    }
}

impl NodeRow {
    /// Returns the month's traffic as the node has last reported it; `None` if it has named no limit.
    pub fn monthly_traffic(&self) -> Option<MonthlyTraffic> {
        MonthlyTraffic::parse(self.capabilities.get(MONTHLY_TRAFFIC)?)
    }

    /// Returns true if the row has this state already.
    pub fn has_connectivity(&self, reported: &Connectivity) -> bool {
        self.terms.allowance() == reported.allowance
            && self.checks() == reported.checks
            && self.routing.public_ip == reported.public_ip
            && self.monthly_traffic() == reported.month()
    }

    /// Returns true if a report fits the registration: it has as many checks.
    pub fn accepts_connectivity(&self, reported: &Connectivity) -> bool {
        self.checks().len() == reported.checks.len()
    }

    /// Applies a report that the row [accepts](Self::accepts_connectivity).
    pub(crate) fn set_connectivity(&mut self, reported: &Connectivity, now: Timestamp) {
        self.forget_connectivity_texts();
        self.terms = self.terms.with_allowance(reported.allowance, now);
        self.routing.public_ip = reported.public_ip;
        if let Some(month) = reported.month() {
            self.capabilities
                .insert(MONTHLY_TRAFFIC.to_owned(), month.to_string());
        }
        if self.checks() != reported.checks {
            self.routing.checks = Some(reported.checks.clone());
            // A router or a firewall has changed, so the findings of witnesses are outdated.
            self.reach = Reach::default();
            if self.kind().can_be_verified() {
                self.reach = self.reach.untested();
            }
        }
    }

    fn checks(&self) -> &[Check] {
        self.routing.checks.as_deref().unwrap_or_default()
    }
}
