//! Records the state of a node's line.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::response::Response;
use crate::row::{Connectivity, NodeRow};
use crate::view::{ReadSet, View};

/// Records changes that heartbeats have reported. Unlike a registration, this puts no copy in doubt, and needs no inventory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordConnectivity {
    /// The changes. If there are several for a node, the first counts.
    pub reports: Vec<ConnectivityReport>,
}

/// The state of one node's line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectivityReport {
    /// Id of the node.
    pub node: NodeId,
    /// The process that was registered when the report arrived. The report is refused if another has registered since.
    pub incarnation: String,
    /// The reported state.
    pub connectivity: Connectivity,
}

impl RecordConnectivity {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: self.reports.iter().map(|report| report.node.clone()).collect(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let mut mutations = Vec::new();
        let mut refused = Vec::new();
        let mut seen = BTreeSet::new();
        for report in self.reports.iter().filter(|report| seen.insert(&report.node)) {
            let Some(node) = view.nodes.get(&report.node).filter(|node| report.fits(node)) else {
                refused.push(report.node.clone());
                continue;
            };
            if !node.has_connectivity(&report.connectivity) {
                let mut changed = NodeRow::clone(node);
                changed.set_connectivity(&report.connectivity, context.now);
                mutations.push(Mutation::PutNode(report.node.clone(), Box::new(changed)));
            }
        }
        Effects {
            mutations,
            response: Response::HeartbeatsRecorded { refused },
        }
    }
}

impl ConnectivityReport {
    fn fits(&self, node: &NodeRow) -> bool {
        !node.is_removed()
            && node.incarnation() == self.incarnation
            && node.accepts_connectivity(&self.connectivity)
    }
}

#[cfg(test)]
mod tests {
    use super::{ConnectivityReport, RecordConnectivity};
    use crate::command::{Command, ReviewDisks};
    use crate::response::Response;
    use crate::row::capability::{ADDRESS_CHECKS, CHUNKS_HTTP, INCARNATION, PUBLIC_IP, TRAFFIC, VERIFIES};
    use crate::row::route::Check;
    use crate::row::{Allowance, Connectivity};
    use crate::testing::{World, register};
    use crate::units::Millis;

    fn with_volunteer() -> World {
        let Command::RegisterNode(mut command) = register("n1") else {
            unreachable!()
        };
        let capabilities = [
            (CHUNKS_HTTP, "1"),
            (VERIFIES, "1"),
            (INCARNATION, "7"),
            (ADDRESS_CHECKS, "failed"),
            (PUBLIC_IP, "invalid"),
        ];
        command.capabilities = capabilities
            .map(|(key, text)| (key.to_owned(), text.to_owned()))
            .into();
        let mut world = World::with_nodes([]);
        world.apply(Command::RegisterNode(command)).unwrap();
        world
    }

    /// Returns true if the report was accepted.
    fn report(world: &mut World, incarnation: &str, allowance: Allowance, checks: &[Check]) -> bool {
        let reports = vec![ConnectivityReport {
            node: "n1".into(),
            incarnation: incarnation.to_owned(),
            connectivity: Connectivity {
                allowance,
                checks: checks.to_vec(),
                public_ip: Some([203, 0, 113, 7].into()),
                monthly_traffic: Some((3, 64)),
            },
        }];
        world.advance(Millis::new(10));
        let response = world.apply(Command::RecordConnectivity(RecordConnectivity { reports }));
        response == Ok(Response::HeartbeatsRecorded { refused: Vec::new() })
    }

    #[test]
    fn changed_allowance_leaves_the_evidence_alone() {
        let mut world = with_volunteer();
        let before = world.node("n1");
        assert!(report(&mut world, "7", Allowance::Exhausted, &[Check::Failed]));
        let exhausted_at = world.now();
        assert!(report(&mut world, "7", Allowance::Exhausted, &[Check::Failed]));

        let node = world.node("n1");
        assert_eq!(node.terms.exhausted_since(), Some(exhausted_at));
        assert_eq!((node.disk, node.reach), (before.disk, before.reach));
        assert_eq!(node.listed_capabilities()[TRAFFIC], "exhausted");
        assert_eq!(node.listed_capabilities()[PUBLIC_IP], "203.0.113.7");
        assert_eq!(node.listed_capabilities()["monthly-traffic"], "3/64");

        assert!(report(&mut world, "7", Allowance::Plenty, &[Check::Failed]));
        assert!(!world.node("n1").listed_capabilities().contains_key(TRAFFIC));
    }

    #[test]
    fn changed_check_has_the_address_tested_again() {
        let mut world = with_volunteer();
        let review = ReviewDisks {
            confined: vec![("n1".into(), true)],
            ..ReviewDisks::default()
        };
        world.apply(Command::ReviewDisks(review)).unwrap();
        assert!(world.node("n1").is_unreachable());
        assert!(report(&mut world, "7", Allowance::Plenty, &[Check::Public]));
        let node = world.node("n1");
        assert!(!node.is_unreachable() && node.reach.is_untested());
        assert_eq!(node.routing.checks, Some(vec![Check::Public]));
    }

    #[test]
    fn report_about_another_process_or_other_addresses_is_refused() {
        let mut world = with_volunteer();
        let before = world.node("n1");
        assert!(!report(&mut world, "6", Allowance::Reserve, &[Check::Failed]));
        assert!(!report(&mut world, "7", Allowance::Reserve, &[Check::Failed; 2]));
        assert_eq!(world.node("n1"), before);
    }
}
