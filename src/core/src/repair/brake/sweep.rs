//! Counts the nodes that were present when an outage began, and finds the failure domains that lost all their nodes.
//!
//! Outages are processed in order of their start. Each node is added once and removed once. So another outage costs
//! only the changes since the one before, not another pass over all nodes.

use std::collections::BTreeSet;

use super::BrakePolicy;
use crate::copies::NodeLiveness;
use crate::placement::DomainPath;
use crate::units::Timestamp;

/// Minimum size of a failure domain that can be lost. In a smaller one, only a single node failed.
const MIN_DOMAIN_NODES: usize = 2;

/// State of all nodes in the current outage.
#[derive(Debug)]
pub(super) struct OutageSweep<'a> {
    /// In the order of the nodes passed to `new`.
    members: Vec<Member>,
    /// Number of members that were present.
    present: usize,
    /// Each domain precedes the domains in it. Domains with the same parent are sorted by name.
    domains: Vec<DomainCounts<'a>>,
    /// Named domains without an active node, including those inside other lost domains.
    lost_domains: BTreeSet<usize>,
    /// Active nodes by registration time, and inactive nodes by the time at which they became silent.
    arrivals: Vec<(Timestamp, usize)>,
    departures: Vec<(Timestamp, usize)>,
    /// Number of arrivals and departures processed so far.
    arrived: usize,
    departed: usize,
    /// Number of changes to members.
    #[cfg(test)]
    pub(super) updates: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Member {
    is_present: bool,
    is_silent: bool,
    /// Indexes of the node's domains, widest first; `None` if domains are not needed.
    domains: Option<[usize; DomainPath::SHARED_LEVELS]>,
}

#[derive(Debug)]
struct DomainCounts<'a> {
    level: usize,
    name: Option<&'a str>,
    /// Index of the domain that contains this one.
    parent: Option<usize>,
    /// Number of nodes that were present, and of those that are still active.
    present: usize,
    active: usize,
}

impl Member {
    const fn is_active(self) -> bool {
        self.is_present && !self.is_silent
    }
}

impl DomainCounts<'_> {
    const fn is_lost(&self) -> bool {
        self.name.is_some() && self.present >= MIN_DOMAIN_NODES && self.active == 0
    }
}

impl<'a> OutageSweep<'a> {
    /// Starts before the first outage. Domains are only built if needed: there are many more of them than silent nodes.
    pub(super) fn new(nodes: &[NodeLiveness<'a>], policy: &BrakePolicy, needs_domains: bool) -> Self {
        let (mut arrivals, mut departures) = (Vec::new(), Vec::new());
        for (index, node) in nodes.iter().enumerate() {
            match node.outage(policy) {
                None => arrivals.push((node.row.registered_at, index)),
                Some((since, _)) => departures.push((since, index)),
            }
        }
        arrivals.sort_unstable();
        departures.sort_unstable();
        let mut sweep = Self {
            members: vec![Member::default(); nodes.len()],
            present: 0,
            domains: Vec::new(),
            lost_domains: BTreeSet::new(),
            arrivals,
            departures,
            arrived: 0,
            departed: 0,
            #[cfg(test)]
            updates: 0,
        };
        if needs_domains {
            sweep.build_domains(nodes);
        }
        for at in 0..sweep.departures.len() {
            sweep.update(sweep.departures[at].1, |member| member.is_present = true);
        }
        sweep
    }

    fn build_domains(&mut self, nodes: &[NodeLiveness<'a>]) {
        let names = |node: &NodeLiveness<'a>| DomainPath::shared_names(&node.row.capabilities);
        let mut sorted: Vec<_> = nodes.iter().map(names).zip(0..).collect();
        sorted.sort_unstable();
        let mut last: Option<(
            [Option<&'a str>; DomainPath::SHARED_LEVELS],
            [usize; DomainPath::SHARED_LEVELS],
        )> = None;
        for (names, index) in sorted {
            let (mut domains, mut parent) = ([0; DomainPath::SHARED_LEVELS], None);
            for level in 0..DomainPath::SHARED_LEVELS {
                let same = last.filter(|(others, _)| others[..=level] == names[..=level]);
                domains[level] = same.map_or(self.domains.len(), |(_, known)| known[level]);
                if same.is_none() {
                    self.domains.push(DomainCounts {
                        level,
                        name: names[level],
                        parent,
                        present: 0,
                        active: 0,
                    });
                }
                parent = Some(domains[level]);
            }
            self.members[index].domains = Some(domains);
            last = Some((names, domains));
        }
    }

    /// Advances to an outage that began at this time. It must not be earlier than that of the previous call.
    pub(super) fn advance_to(&mut self, began: Timestamp) {
        while let Some((_, index)) = self.arrivals.get(self.arrived).filter(|(at, _)| *at <= began) {
            self.update(*index, |member| member.is_present = true);
            self.arrived += 1;
        }
        while let Some((_, index)) = self.departures.get(self.departed).filter(|(at, _)| *at < began) {
            self.update(*index, |member| member.is_present = false);
            self.departed += 1;
        }
    }

    /// Marks a node as silent or not silent in the current outage.
    pub(super) fn set_silent(&mut self, index: usize, is_silent: bool) {
        self.update(index, |member| member.is_silent = is_silent);
    }

    /// Number of nodes that were present when the outage began.
    pub(super) const fn present(&self) -> usize {
        self.present
    }

    /// Failure domains that had at least two nodes and lost all of them. Domains inside other lost domains are left
    /// out.
    pub(super) fn lost_domains(&self) -> impl Iterator<Item = String> {
        let widest = self.lost_domains.iter().filter_map(|&domain| {
            let domain = &self.domains[domain];
            let mut parent = domain.parent;
            while let Some(at) = parent {
                if self.lost_domains.contains(&at) {
                    return None;
                }
                parent = self.domains[at].parent;
            }
            Some(domain)
        });
        widest.filter_map(|domain| Some(DomainPath::label(domain.level, domain.name?)))
    }

    fn update(&mut self, index: usize, update: impl FnOnce(&mut Member)) {
        let before = self.members[index];
        update(&mut self.members[index]);
        let after = self.members[index];
        let recount =
            |count: &mut usize, was: bool, is: bool| *count = *count + usize::from(is) - usize::from(was);
        recount(&mut self.present, before.is_present, after.is_present);
        for at in after.domains.into_iter().flatten() {
            let domain = &mut self.domains[at];
            recount(&mut domain.present, before.is_present, after.is_present);
            recount(&mut domain.active, before.is_active(), after.is_active());
            if domain.is_lost() {
                self.lost_domains.insert(at);
            } else {
                self.lost_domains.remove(&at);
            }
        }
        #[cfg(test)]
        {
            self.updates += 1;
        }
    }
}
