//! Registers a node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::encoding::Version;
use crate::id::NodeId;
use crate::response::Response;
use crate::row::capability::INCARNATION;
use crate::row::capability::{ADDRESS_CHECKS, DISK, REGISTRATION};
use crate::row::{
    AfterDrain, Allowance, Contact, DesiredState, DiskState, Drain, HeartbeatRow, NodeRow, NodeStats,
    ObservedState, Reach, Traffic,
};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// Registers a node. A known id keeps its history and its desired state: a node that restarts during a drain must not
/// cancel the drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterNode {
    /// Id of the node. The proposer generates one for a node without an id.
    pub node: NodeId,
    /// Addresses of the node.
    pub addresses: Vec<String>,
    /// Total capacity.
    pub capacity: ByteSize,
    /// Properties that the node reports.
    pub capabilities: BTreeMap<String, String>,
    /// First addresses of other active nodes, chosen by the proposer and returned in the response.
    pub peers: Vec<String>,
    /// Time after which a silent node becomes inactive.
    pub inactive_after: Millis,
    /// This process was registered before. It gives way to one that has started since.
    #[serde(default, rename = "resumes@7")]
    pub resumes: bool,
    /// The node last registered in another cluster.
    #[serde(default, rename = "is_foreign@7")]
    pub is_foreign: bool,
}

impl RegisterNode {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            nodes: vec![self.node.clone()],
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let known = view.nodes.get(&self.node);
        // A tombstone's history of silences no longer matters.
        let registered = known.filter(|node| !node.is_removed());
        let response = Response::NodeRegistered {
            node: self.node.clone(),
            peers: self.peers.clone(),
            known: known.is_some(),
        };
        if context.tracks_copies() && registered.is_some_and(|node| self.is_late_for(node)) {
            return Effects::answer(response);
        }
        if let Some(refusal) = registered.and_then(|node| self.refusal(node, view, context)) {
            return refusal;
        }
        let contact = registered.map_or_else(
            || Contact::new(context.now),
            |node| {
                let reactivated = node.reactivated(context.now, self.inactive_after);
                reactivated.map_or(node.contact, |reactivated| reactivated.contact)
            },
        );
        let mut node = NodeRow {
            addresses: self.addresses.clone(),
            capacity: self.capacity,
            registered_at: known.map_or(context.now, |node| node.registered_at),
            desired: known.map_or(DesiredState::InService, |node| desired_of(&node.desired)),
            observed: ObservedState::Active,
            contact,
            ..NodeRow::with_capabilities(self.capabilities.clone())
        };
        (node.disk, node.reach) = match known {
            Some(known) => self.evidence_about(known, view, context),
            None => (self.new_disk(context), Reach::default()),
        };
        if context.version >= Version::DIRECTORY {
            node.set_knowledge(known.and_then(|known| known.knowledge.clone()));
        }
        // Its copies are recorded as missing already, so the next inventory would not reveal the loss again.
        if let Some(known) = registered.filter(|_| context.remembers_lost_disks() && node.kind().verifies()) {
            node.disk = node.disk.with_loss_of(&known.disk);
        }
        let has_new_address =
            known.is_none_or(|known| !known.kind().can_be_verified() || known.addresses != node.addresses);
        if has_new_address && node.kind().can_be_verified() && context.tests_all_addresses() {
            node.reach = node.reach.untested();
        }
        node.was_decommissioned = context.completes_decommissions()
            && known.is_some_and(|known| known.is_decommissioned() || known.was_decommissioned);
        if let Some(known) = known {
            node.terms = known.terms_on_contact(self.inactive_after, context);
        }
        if Allowance::named_in(&self.capabilities).is_none() {
            node.terms.traffic = Traffic::Plenty;
        }
        node.adopt_declared_terms(context);
        let beat = HeartbeatRow {
            at: context.now,
            stats: view
                .beats
                .get(&self.node)
                .map_or_else(NodeStats::default, |beat| beat.stats),
        };
        Effects {
            mutations: vec![
                Mutation::PutNode(self.node.clone(), Box::new(node)),
                Mutation::PutBeat(self.node.clone(), beat),
            ],
            response,
        }
    }
}

impl RegisterNode {
    fn is_process_of(&self, node: &NodeRow) -> bool {
        self.capabilities.get(INCARNATION) == node.capabilities.get(INCARNATION)
    }

    /// Returns true if this registration, or a later one, was recorded. No inventory would follow it.
    fn is_late_for(&self, node: &NodeRow) -> bool {
        let number =
            |capabilities: &BTreeMap<String, String>| capabilities.get(REGISTRATION)?.parse::<u64>().ok();
        !node.incarnation().is_empty()
            && self.is_process_of(node)
            && number(&self.capabilities).is_some_and(|own| Some(own) <= number(&node.capabilities))
    }

    /// Refuses a process while the one that replaced it sends heartbeats. So reports and address describe the same disks.
    fn refusal(&self, node: &NodeRow, view: &View, context: &Context) -> Option<Effects> {
        let is_recent = |at| context.now.since(at).times(2) < self.inactive_after;
        if !self.resumes || self.is_process_of(node) || !is_recent(view.beats.get(&self.node)?.at) {
            return None;
        }
        let mut effects = Effects::answer(Response::NodeInUse);
        if !node.disk.shared_at.is_some_and(is_recent) {
            let mut shared = node.clone();
            shared.disk.shared_at = Some(context.now);
            effects
                .mutations
                .push(Mutation::PutNode(self.node.clone(), Box::new(shared)));
        }
        Some(effects)
    }

    fn new_disk(&self, context: &Context) -> DiskState {
        if self.is_foreign {
            DiskState {
                foreign_since: Some(context.now),
                ..DiskState::default().restored(context.now)
            }
        } else {
            DiskState::default()
        }
    }

    /// Returns what is left of the evidence about a known node: it has started again, perhaps with another disk.
    fn evidence_about(&self, node: &NodeRow, view: &View, context: &Context) -> (DiskState, Reach) {
        if !context.requires_proof() {
            return (node.disk, node.reach);
        }
        let reported = view
            .beats
            .get(&self.node)
            .map_or(0, |beat| beat.stats.chunks_stored);
        let mut restarted = node.disk.restarted(context.now, reported);
        restarted.needs_inventory = false;
        if !self.is_process_of(node) {
            restarted.last_removal = 0;
        }
        let disk = match (node.capabilities.get(DISK), self.capabilities.get(DISK)) {
            (Some(before), Some(now)) if before == now => DiskState {
                evidence: node.disk.evidence,
                ..restarted
            },
            (Some(_), Some(_)) => restarted.emptied(context.now),
            _ if node.stays_lost(context) && reported > 0 => return (node.disk, node.reach),
            _ => node.suspecting_loss(restarted, context),
        };
        (disk, self.reach_of(node, context))
    }

    fn reach_of(&self, node: &NodeRow, context: &Context) -> Reach {
        let has_other_checks =
            self.capabilities.get(ADDRESS_CHECKS) != node.listed_capabilities().get(ADDRESS_CHECKS);
        let is_moved = self.addresses != node.addresses || context.knows_routes() && has_other_checks;
        let reach = if is_moved { Reach::default() } else { node.reach };
        // A new process may not listen at the address that it advertises.
        let is_untested = is_moved || !self.is_process_of(node) || node.incarnation().is_empty();
        if is_untested && context.tracks_copies() && node.kind().can_be_verified() {
            return reach.untested();
        }
        reach
    }
}

/// Returns the desired state of a node that registers again. A node that was unregistered while draining continues to
/// drain. A decommissioned node stays drained until an operator activates it: it may not have been switched off yet,
/// although an operator was told that it can be.
fn desired_of(before: &DesiredState) -> DesiredState {
    match before {
        DesiredState::Removed {
            drain: Some(drain), ..
        } => {
            let then = match drain.done_at {
                Some(_) => AfterDrain::Stay,
                None => drain.then,
            };
            DesiredState::Draining(Drain { then, ..*drain })
        }
        DesiredState::Removed { drain: None, .. } => DesiredState::InService,
        DesiredState::InService | DesiredState::Maintenance { .. } | DesiredState::Draining(_) => {
            before.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DISK, RegisterNode};
    use crate::command::LocationChange::Add;
    use crate::command::{Command, NodeStateChange, ReviewDisks, WriteOffNodes};
    use crate::encoding::Version;
    use crate::repair::has_lost_disk;
    use crate::response::Response;
    use crate::row::capability::{CHUNKS_HTTP, VERIFIES};
    use crate::row::{AfterDrain, DiskEvidence, NodeStats, NodeStatus};
    use crate::testing::{NewFile, World, beats, locations, mark_inactive, register, set_state, unregister};
    use crate::units::{ByteSize, Millis};

    fn was_known(response: Response) -> bool {
        match response {
            Response::NodeRegistered { known, .. } => known,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn new_node_is_active_with_a_heartbeat() {
        let mut world = World::with_nodes([]);
        assert!(!was_known(world.apply(register("n1")).unwrap()));
        assert_eq!(world.node("n1").status(), NodeStatus::Active);
        assert_eq!(world.beat("n1").at, world.now());
        assert_eq!(world.model().totals().nodes_with(NodeStatus::Active), 1);
    }

    #[test]
    fn known_node_updates_its_data_and_keeps_its_history() {
        let mut world = World::with_nodes(["n1"]);
        let registered_at = world.now();
        let stats = NodeStats {
            chunks_stored: 7,
            ..NodeStats::default()
        };
        world.apply(beats([("n1", Millis::new(0), stats)])).unwrap();
        world.apply(mark_inactive(["n1"])).unwrap();
        world.advance(Millis::new(9));
        let again = Command::RegisterNode(RegisterNode {
            inactive_after: crate::testing::INACTIVE_AFTER,
            node: "n1".into(),
            addresses: vec!["elsewhere:1".to_owned()],
            capacity: ByteSize::new(5),
            capabilities: [("zone".to_owned(), "z".to_owned())].into(),
            peers: vec!["peer:1".to_owned()],
            is_foreign: false,
            resumes: false,
        });
        assert!(was_known(world.apply(again).unwrap()));
        let node = world.node("n1");
        assert_eq!(node.first_address(), "elsewhere:1");
        assert_eq!(
            (node.capacity, node.registered_at),
            (ByteSize::new(5), registered_at)
        );
        assert_eq!(node.status(), NodeStatus::Active);
        assert_eq!(
            (world.beat("n1").at, world.beat("n1").stats),
            (world.now(), stats)
        );
    }

    #[test]
    fn id_of_the_disk_shows_whether_a_restarted_node_has_its_chunks() {
        let register = |disk: &str| {
            Command::RegisterNode(RegisterNode {
                inactive_after: crate::testing::INACTIVE_AFTER,
                node: "n1".into(),
                addresses: Vec::new(),
                capacity: ByteSize::new(5),
                capabilities: [(DISK.to_owned(), disk.to_owned())].into(),
                peers: Vec::new(),
                is_foreign: false,
                resumes: false,
            })
        };
        let mut world = World::with_nodes([]);
        let mut evidence = |disk| {
            world.apply(register(disk)).unwrap();
            world.node("n1").disk.evidence
        };
        assert_eq!(evidence("a"), DiskEvidence::Confirmed);
        assert_eq!(evidence("a"), DiskEvidence::Confirmed);
        assert_eq!(evidence("b"), DiskEvidence::Lost);
    }

    fn register_store(world: &mut World) {
        let Command::RegisterNode(mut command) = register("n1") else {
            unreachable!()
        };
        command.capabilities = [CHUNKS_HTTP, VERIFIES]
            .map(|name| (name.to_owned(), "1".to_owned()))
            .into();
        world.advance(Millis::new(10));
        world.apply(Command::RegisterNode(command)).unwrap();
    }

    fn take_inventory(world: &mut World, is_empty: bool) {
        let review = ReviewDisks {
            emptied: Vec::from_iter(is_empty.then(|| "n1".into())),
            compared: Vec::from_iter((!is_empty).then(|| ("n1".into(), world.now()))),
            by_inventory: true,
            ..ReviewDisks::default()
        };
        world.apply(Command::ReviewDisks(review)).unwrap();
    }

    fn with_lost_disk() -> World {
        let mut world = World::with_nodes([]);
        register_store(&mut world);
        take_inventory(&mut world, true);
        world
    }

    #[test]
    fn lost_disk_keeps_its_time_from_version_14() {
        for (version, is_kept) in [(13, false), (14, true)] {
            let mut world = with_lost_disk();
            world.set_version(Version(version));
            let lost_at = world.now();
            for _ in 0..2 {
                register_store(&mut world);
                let disk = world.node("n1").disk;
                assert_eq!(disk.lost_since(), is_kept.then_some(lost_at));
                assert!(!disk.proves_copy(world.now()), "the disk may have changed again");
            }
        }
    }

    #[test]
    fn heartbeat_does_not_end_a_loss_that_an_inventory_showed_from_version_14() {
        for (version, evidence) in [(13, DiskEvidence::Missing), (14, DiskEvidence::Lost)] {
            let mut world = with_lost_disk();
            world.set_version(Version(version));
            world.report_chunks("n1", 50);
            assert_eq!(world.node("n1").disk.evidence, evidence);
        }
    }

    #[test]
    fn write_off_does_not_cover_a_later_loss() {
        let refill = |world: &mut World| world.report_chunks("n1", 50);
        for event in [register_store, refill] {
            let mut world = with_lost_disk();
            let nodes = vec!["n1".into()];
            world
                .apply(Command::WriteOffNodes(WriteOffNodes { nodes }))
                .unwrap();
            event(&mut world);
            assert_eq!(world.node("n1").disk.evidence, DiskEvidence::Missing);
            take_inventory(&mut world, true);
            assert_eq!(world.node("n1").disk.awaited_since(), Some(world.now()));
        }
    }

    #[test]
    fn inventory_after_a_restart_decides_whether_the_disk_is_still_lost() {
        for is_empty in [false, true] {
            let mut world = with_lost_disk();
            let is_given_up = |world: &World| has_lost_disk(&world.node("n1"), world.now(), Millis::new(10));
            register_store(&mut world);
            assert!(!is_given_up(&world));
            take_inventory(&mut world, is_empty);
            assert_eq!(is_given_up(&world), is_empty);
            take_inventory(&mut world, true);
            assert_eq!(is_given_up(&world), is_empty, "a new loss has its own delay");
        }
    }

    #[test]
    fn restart_does_not_cancel_a_drain() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(set_state("n1", crate::testing::DRAIN)).unwrap();
        world.apply(register("n1")).unwrap();
        assert!(world.node("n1").drain().is_some());
    }

    #[test]
    fn unregistering_does_not_cancel_a_drain() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1", "n2"])).unwrap();
        let decommission = NodeStateChange::Drain {
            then: AfterDrain::Remove,
        };
        world.apply(set_state("n1", decommission)).unwrap();
        let before = *world.node("n1").drain().unwrap();
        world.apply(unregister("n1")).unwrap();
        assert!(!world.node("n1").is_decommissioned(), "it still has a copy");
        world.apply(register("n1")).unwrap();
        assert_eq!(world.node("n1").drain(), Some(&before));
    }

    #[test]
    fn unregistered_node_returns_to_service_when_it_registers() {
        let mut world = World::with_nodes(["n1"]);
        world.apply(unregister("n1")).unwrap();
        assert!(was_known(world.apply(register("n1")).unwrap()));
        assert_eq!(world.node("n1").status(), NodeStatus::Active);
    }
}
