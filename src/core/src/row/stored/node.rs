//! The stored form of a node. It keeps further state among the capabilities, as registrations and the API do.
//!
//! Nodes can register any text. One that its typed value would not reproduce, such as an invalid IP address, also stays in
//! [`NodeRow::capabilities`] until the value is replaced.

#![expect(missing_docs, reason = "`NodeRow` and `DiskState` describe the fields")]

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::row::capability::{
    ADDRESS_CHECKS, CERTIFICATE_CA, KEPT_BACKUP, KNOWN_CAS, KNOWN_REPLICAS, MONTHLY_TRAFFIC, NEWER_BACKUP_OF,
    PUBLIC_IP, RELAY_PREFIX, TRAFFIC, TRAFFIC_EXHAUSTED, TRAFFIC_RESERVE,
};
use crate::row::route::{Check, Routing};
use crate::row::{
    Allowance, Contact, DesiredState, DiskEvidence, DiskState, KeptBackup, Knowledge, NodeRow, ObservedState,
    Reach, Terms,
};
use crate::units::{ByteSize, Timestamp};

type Capabilities = BTreeMap<String, String>;

/// The stored form of a [`NodeRow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredNode {
    pub addresses: Vec<String>,
    pub capacity: ByteSize,
    pub capabilities: Capabilities,
    pub registered_at: Timestamp,
    pub desired: DesiredState,
    pub observed: ObservedState,
    pub contact: Contact,
    #[serde(default, rename = "disk@2")]
    pub disk: StoredDisk,
}

/// The stored form of a [`DiskState`], with all that was added to a node since the first data version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDisk {
    pub since: Timestamp,
    pub evidence: DiskEvidence,
    pub chunks_before: u64,
    pub written_off: bool,
    pub shared_at: Option<Timestamp>,
    pub previous_start: Option<Timestamp>,
    #[serde(default, rename = "last_removal@7")]
    pub last_removal: u64,
    #[serde(default, rename = "listed_at@7")]
    pub listed_at: Timestamp,
    #[serde(default, rename = "needs_inventory@7")]
    pub needs_inventory: bool,
    #[serde(default, rename = "foreign_since@7")]
    pub foreign_since: Option<Timestamp>,
    #[serde(default, rename = "reach@7")]
    pub reach: Reach,
    #[serde(default, rename = "earlier_loss@14")]
    pub earlier_loss: Option<Timestamp>,
    #[serde(default, rename = "replaced_at@15")]
    pub replaced_at: Option<Timestamp>,
    #[serde(default, rename = "was_decommissioned@15")]
    pub was_decommissioned: bool,
    #[serde(default, rename = "terms@16")]
    pub terms: Terms,
}

impl From<NodeRow> for StoredNode {
    fn from(row: NodeRow) -> Self {
        let disk = StoredDisk::of(&row);
        let texts = row.state_texts();
        Self {
            addresses: row.addresses,
            capacity: row.capacity,
            capabilities: with_texts(row.capabilities, texts),
            registered_at: row.registered_at,
            desired: row.desired,
            observed: row.observed,
            contact: row.contact,
            disk,
        }
    }
}

impl From<StoredNode> for NodeRow {
    fn from(stored: StoredNode) -> Self {
        let disk = stored.disk;
        let mut row = Self {
            addresses: stored.addresses,
            capacity: stored.capacity,
            capabilities: stored.capabilities,
            registered_at: stored.registered_at,
            desired: stored.desired,
            observed: stored.observed,
            contact: stored.contact,
            disk: DiskState {
                since: disk.since,
                evidence: disk.evidence,
                chunks_before: disk.chunks_before,
                written_off: disk.written_off,
                shared_at: disk.shared_at,
                previous_start: disk.previous_start,
                last_removal: disk.last_removal,
                listed_at: disk.listed_at,
                needs_inventory: disk.needs_inventory,
                foreign_since: disk.foreign_since,
                earlier_loss: disk.earlier_loss,
                replaced_at: disk.replaced_at,
            },
            reach: disk.reach,
            routing: Routing::default(),
            terms: disk.terms,
            knowledge: None,
            was_decommissioned: disk.was_decommissioned,
        };
        row.parse_texts();
        row
    }
}

impl StoredDisk {
    /// Returns this part of a node's stored form.
    pub const fn of(row: &NodeRow) -> Self {
        let DiskState {
            since,
            evidence,
            chunks_before,
            written_off,
            shared_at,
            previous_start,
            last_removal,
            listed_at,
            needs_inventory,
            foreign_since,
            earlier_loss,
            replaced_at,
        } = row.disk;
        Self {
            since,
            evidence,
            chunks_before,
            written_off,
            shared_at,
            previous_start,
            last_removal,
            listed_at,
            needs_inventory,
            foreign_since,
            reach: row.reach,
            earlier_loss,
            replaced_at,
            was_decommissioned: row.was_decommissioned,
            terms: row.terms,
        }
    }
}

impl NodeRow {
    /// Returns a node with the capabilities of a registration, and with the state that they describe.
    pub fn with_capabilities(capabilities: Capabilities) -> Self {
        let mut row = Self {
            capabilities,
            ..Self::default()
        };
        row.parse_texts();
        row
    }

    /// Returns the capabilities as the API shows them, including the state that has fields of its own.
    pub fn listed_capabilities(&self) -> Cow<'_, Capabilities> {
        let texts = self.state_texts();
        if texts.is_empty() {
            return Cow::Borrowed(&self.capabilities);
        }
        Cow::Owned(with_texts(self.capabilities.clone(), texts))
    }

    /// Removes the capabilities that only repeat a typed value.
    pub(in crate::row) fn forget_repeated_texts(&mut self) {
        for (key, text) in self.state_texts() {
            if self.capabilities.get(&key) == Some(&text) {
                self.capabilities.remove(&key);
            }
        }
    }

    /// Removes the irregular texts that a new [`Knowledge`] replaces.
    pub(in crate::row) fn forget_knowledge_texts(&mut self) {
        for key in [
            KNOWN_REPLICAS,
            KNOWN_CAS,
            CERTIFICATE_CA,
            KEPT_BACKUP,
            NEWER_BACKUP_OF,
        ] {
            self.capabilities.remove(key);
        }
    }

    /// Removes the irregular texts that a new [`Connectivity`](crate::row::Connectivity) replaces.
    pub(in crate::row) fn forget_connectivity_texts(&mut self) {
        for key in [TRAFFIC, MONTHLY_TRAFFIC, ADDRESS_CHECKS, PUBLIC_IP] {
            self.capabilities.remove(key);
        }
    }

    fn parse_texts(&mut self) {
        self.routing = parse_routing(&self.capabilities);
        // Other nodes may use the same keys for their own purposes.
        if self.follows_cluster() {
            self.knowledge = parse_knowledge(&self.capabilities).map(Box::new);
        }
        self.forget_repeated_texts();
    }

    fn state_texts(&self) -> Vec<(String, String)> {
        let mut texts = Vec::new();
        let mut add = |key: &str, text: String| texts.push((key.to_owned(), text));
        match self.terms.allowance() {
            Allowance::Plenty => {}
            Allowance::Reserve => add(TRAFFIC, TRAFFIC_RESERVE.to_owned()),
            Allowance::Exhausted => add(TRAFFIC, TRAFFIC_EXHAUSTED.to_owned()),
        }
        write_routing(&self.routing, &mut add);
        if let Some(knowledge) = &self.knowledge {
            write_knowledge(knowledge, &mut add);
        }
        texts
    }
}

impl Allowance {
    /// Returns the allowance that capabilities name; `None` if they lack the key. An invalid value sets no limit.
    pub(crate) fn named_in(capabilities: &Capabilities) -> Option<Self> {
        Some(match capabilities.get(TRAFFIC)?.as_str() {
            TRAFFIC_RESERVE => Self::Reserve,
            TRAFFIC_EXHAUSTED => Self::Exhausted,
            _ => Self::Plenty,
        })
    }
}

/// Adds the texts of typed values. An irregular text takes precedence, so that it is stored as it was registered.
fn with_texts(mut capabilities: Capabilities, texts: Vec<(String, String)>) -> Capabilities {
    for (key, text) in texts {
        capabilities.entry(key).or_insert(text);
    }
    capabilities
}

fn parse_routing(capabilities: &Capabilities) -> Routing {
    let check = |word| match word {
        "public" => Check::Public,
        "reached" => Check::Reached,
        "failed" => Check::Failed,
        _ => Check::Untested,
    };
    let relay = |(key, relay): (&String, &String)| {
        let digits = key.strip_prefix(RELAY_PREFIX)?;
        let position: usize = digits.parse().ok()?;
        (position.to_string() == digits).then(|| (position, relay.clone()))
    };
    let checks = capabilities.get(ADDRESS_CHECKS);
    Routing {
        checks: checks.map(|text| text.split(' ').map(check).collect()),
        public_ip: capabilities.get(PUBLIC_IP).and_then(|ip| ip.parse().ok()),
        relays: capabilities.iter().filter_map(relay).collect(),
    }
}

fn write_routing(routing: &Routing, add: &mut impl FnMut(&str, String)) {
    let word = |check: &Check| match check {
        Check::Public => "public",
        Check::Reached => "reached",
        Check::Failed => "failed",
        Check::Untested => "untested",
    };
    if let Some(checks) = &routing.checks {
        let words: Vec<_> = checks.iter().map(word).collect();
        add(ADDRESS_CHECKS, words.join(" "));
    }
    if let Some(ip) = routing.public_ip {
        add(PUBLIC_IP, ip.to_string());
    }
    for (position, relay) in &routing.relays {
        add(&format!("{RELAY_PREFIX}{position}"), relay.clone());
    }
}

fn parse_knowledge(capabilities: &Capabilities) -> Option<Knowledge> {
    let list = |key| {
        let words = capabilities.get(key)?.split_whitespace();
        Some(words.map(str::to_owned).collect())
    };
    Some(Knowledge {
        replicas: list(KNOWN_REPLICAS)?,
        authorities: list(KNOWN_CAS)?,
        issuer: capabilities.get(CERTIFICATE_CA)?.clone(),
        backup: capabilities.get(KEPT_BACKUP).and_then(|text| parse_backup(text)),
        newer_backup_of: capabilities
            .get(NEWER_BACKUP_OF)
            .and_then(|text| text.parse().ok()),
    })
}

fn parse_backup(text: &str) -> Option<KeptBackup> {
    let mut numbers = text.split(' ').map(|number| number.parse().ok());
    Some(KeptBackup {
        created_at: Timestamp::from_millis(numbers.next()??),
        current_at: Timestamp::from_millis(numbers.next()??),
        size: ByteSize::new(numbers.next()??),
        key: numbers.next()??,
    })
}

fn write_knowledge(knowledge: &Knowledge, add: &mut impl FnMut(&str, String)) {
    add(KNOWN_REPLICAS, knowledge.replicas.join(" "));
    add(KNOWN_CAS, knowledge.authorities.join(" "));
    add(CERTIFICATE_CA, knowledge.issuer.clone());
    if let Some(cluster) = knowledge.newer_backup_of {
        add(NEWER_BACKUP_OF, cluster.to_string());
    }
    if let Some(backup) = knowledge.backup {
        let numbers = [
            backup.created_at.as_millis(),
            backup.current_at.as_millis(),
            backup.size.get(),
            backup.key,
        ];
        add(KEPT_BACKUP, numbers.map(|number| number.to_string()).join(" "));
    }
}
