//! Whether others can read the copies of a node at its address. Heartbeats show only the other direction.

use serde::{Deserialize, Serialize};

use crate::Context;
use crate::id::NodeId;
use crate::units::Timestamp;

/// Weight of consecutive failures at which a node is unreachable, and the weight of one that has independent support.
const MAX_FAILURES: u32 = 9;
const SUPPORTED: u32 = 3;

/// Weight of an address that nothing has reached yet.
const UNTESTED: u32 = 1;

/// Weight of an address that a witness has failed to reach since the last success, from data version 15 on.
const ACCUSED: u32 = 2;

/// Number of witnesses whose failures are remembered.
const MAX_COMPLAINTS: usize = 8;

/// Number of addresses for which a witness is remembered.
const MAX_SIGHTINGS: usize = 8;

/// Number of failures in a row that are no coincidence.
const LASTING: u8 = 3;

/// Reason why a node could not read from another one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The witness did not say.
    #[default]
    Unknown,
    /// The connection failed or broke.
    Connection,
    /// One side did not accept a certificate.
    Certificate,
    /// The transfer stalled.
    Timeout,
    /// The response was an error.
    Refused,
    /// The chunk was not found, or had another hash.
    Content,
}

impl Cause {
    /// Returns the cause that a node has named. Newer nodes may know more of them.
    pub fn named(name: &str) -> Self {
        match name {
            "connection" => Self::Connection,
            "certificate" => Self::Certificate,
            "timeout" => Self::Timeout,
            "refused" => Self::Refused,
            _ => Self::Unknown,
        }
    }

    /// Returns the text that operators see.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "no answer",
            Self::Connection => "the connection fails",
            Self::Certificate => "a certificate is not accepted",
            Self::Timeout => "the transfer stalls",
            Self::Refused => "the request is refused",
            Self::Content => "the content is missing or wrong",
        }
    }
}

/// Failures of one witness since its last success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Complaint {
    /// See [`Reach::digest`].
    pub witness: u32,
    /// Number of failures, until they are lasting.
    pub count: u8,
    /// Cause of the last one.
    pub cause: Cause,
    /// Time of the last one that was counted.
    pub at: Timestamp,
}

impl Complaint {
    /// Returns true if the failures are no coincidence.
    pub const fn is_lasting(&self) -> bool {
        self.count >= LASTING
    }
}

/// A witness that has read a copy at one of a node's addresses, and has not failed since.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// See [`Reach::digest`].
    pub witness: u32,
    /// It was at another site than the node.
    pub is_outside: bool,
}

/// What is known about reading from a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// Weight of the failed verifications since the last success. A new address or process begins with 1.
    pub failures: u32,
    /// Time of the last one.
    pub failed_at: Timestamp,
    /// The node that reported it, before data version 15.
    pub witness: u32,
    /// Another running node has the same address, and is taken for its owner.
    pub shares_address: bool,
    /// Time since when the copies on the node do not count, and it gets no new ones.
    pub unreachable_since: Option<Timestamp>,
    /// Witnesses that cannot read from the node, the newest first.
    #[serde(default, rename = "complaints@15")]
    pub complaints: [Option<Complaint>; MAX_COMPLAINTS],
    /// The last witness that could read while others could not.
    #[serde(default, rename = "reader@15")]
    pub reader: Option<u32>,
    /// No witness can read, but the fault may be theirs.
    #[serde(default, rename = "is_contested@15")]
    pub is_contested: bool,
    /// The node's last read from its own address has failed. Many routers cause that, so it matters only without witnesses.
    #[serde(default, rename = "fails_self_test@15")]
    pub fails_self_test: bool,
    /// One witness for each address, in their order.
    #[serde(default, rename = "sightings@16")]
    pub sightings: [Option<Sighting>; MAX_SIGHTINGS],
    /// No witness outside the node's site reaches it, so reads by its neighbours do not make its copies count.
    #[serde(default, rename = "is_confined@16")]
    pub is_confined: bool,
}

impl Reach {
    /// Returns the number that stands for a witness. It keeps the row small.
    pub fn digest(witness: &NodeId) -> u32 {
        let [a, b, c, d, ..] = *blake3::hash(witness.as_str().as_bytes()).as_bytes();
        u32::from_le_bytes([a, b, c, d])
    }

    /// Returns the failures of a witness.
    pub fn complaint_of(&self, witness: u32) -> Option<&Complaint> {
        self.complaints
            .iter()
            .flatten()
            .find(|known| known.witness == witness)
    }

    /// Returns the state after `witness` could not read a copy. `heard_at` is the time of the node's last heartbeat.
    #[must_use]
    pub fn accused(
        mut self,
        witness: u32,
        cause: Cause,
        heard_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        if let Some(known) = self
            .complaints
            .iter_mut()
            .flatten()
            .find(|known| known.witness == witness)
        {
            known.cause = cause;
            // A node that is down fails too, but has its own delays.
            if !known.is_lasting() && heard_at > Some(known.at) {
                (known.count, known.at) = (known.count + 1, now);
            }
            if self.failures != UNTESTED {
                return self;
            }
        } else {
            let free = self.complaints.iter().position(Option::is_none);
            self.complaints[..=free.unwrap_or(MAX_COMPLAINTS - 1)].rotate_right(1);
            self.complaints[0] = Some(Complaint {
                witness,
                count: 1,
                cause,
                at: now,
            });
        }
        Self {
            failures: self.failures.max(ACCUSED),
            failed_at: now,
            ..self
        }
    }

    /// Returns the state after `witness` has read a copy.
    #[must_use]
    pub fn read_by(self, witness: u32) -> Self {
        let others = self
            .complaints
            .map(|known| known.filter(|known| known.witness != witness));
        Self {
            reader: others
                .iter()
                .any(Option::is_some)
                .then_some(witness)
                .or(self.reader),
            // If no witness could read, the fault was the node's, and has ended for all.
            complaints: if self.failures >= MAX_FAILURES {
                Default::default()
            } else {
                others
            },
            ..self.cleared()
        }
    }

    /// Returns the state after all witnesses that matter have failed. A success since then prevails.
    #[must_use]
    pub fn condemned(self, is_contested: bool, now: Timestamp) -> Self {
        if !self.is_accused() {
            return self;
        }
        Self {
            failures: MAX_FAILURES,
            is_contested,
            ..self
        }
        .judged(now)
    }

    /// Returns true if a witness has begun to fail since the last success.
    pub const fn is_accused(&self) -> bool {
        self.failures >= ACCUSED
    }

    /// Returns true if the node counts as unreachable, although clients may reach it.
    pub const fn is_in_dispute(&self) -> bool {
        self.is_contested && !self.shares_address && !self.is_confined
    }

    /// Returns true if any answer of the node would end the doubt about it.
    pub fn doubts_address(&self) -> bool {
        let mut complaints = self.complaints.iter().flatten();
        self.failures > 0 && complaints.all(|known| known.cause != Cause::Content)
    }

    /// Like [`Self::accused`], before data version 15. The fault may be that of the witness, so a repeated report counts less,
    /// unless it could read from others.
    #[must_use]
    pub fn failed(self, witness: &NodeId, has_read_others: bool, now: Timestamp) -> Self {
        let witness = Self::digest(witness);
        if self.failures >= MAX_FAILURES {
            return self;
        }
        Self {
            failures: self.failures
                + if witness == self.witness && !has_read_others {
                    1
                } else {
                    SUPPORTED
                },
            failed_at: now,
            witness,
            ..self
        }
        .judged(now)
    }

    /// Returns the state of an address that has to be tested again.
    #[must_use]
    pub fn untested(self) -> Self {
        Self {
            failures: self.failures.max(UNTESTED),
            ..self
        }
    }

    /// Returns true if the address has neither been reached nor failed.
    pub const fn is_untested(&self) -> bool {
        self.failures == UNTESTED
    }

    /// Returns the state after a node that cannot be tested gets another chance.
    #[must_use]
    pub fn pardoned(self, context: &Context) -> Self {
        if context.tests_all_addresses() {
            self.cleared().untested()
        } else {
            self.cleared()
        }
    }

    /// Returns the state without the failures.
    #[must_use]
    pub fn cleared(self) -> Self {
        Self {
            shares_address: self.shares_address,
            fails_self_test: self.fails_self_test,
            sightings: self.sightings,
            is_confined: self.is_confined,
            unreachable_since: self
                .unreachable_since
                .filter(|_| self.shares_address || self.is_confined),
            ..Self::default()
        }
    }

    /// Returns the state after the addresses of all nodes were compared.
    #[must_use]
    pub fn sharing(self, shares_address: bool, now: Timestamp) -> Self {
        Self {
            shares_address,
            ..self
        }
        .judged(now)
    }

    /// Returns the state after the sites of all nodes were compared.
    #[must_use]
    pub fn confined(self, is_confined: bool, now: Timestamp) -> Self {
        Self { is_confined, ..self }.judged(now)
    }

    /// Notes a read at the address with this position. Only better evidence replaces a witness, so audits seldom change the row.
    pub fn note_sighting(&mut self, position: usize, sighting: Sighting) {
        if let Some(known) = self.sightings.get_mut(position)
            && known.is_none_or(|known| sighting.is_outside && !known.is_outside)
        {
            *known = Some(sighting);
        }
    }

    /// Drops the sightings that a failed read puts in doubt. A witness that always fails does that to those of others only once.
    pub fn doubt_sightings(&mut self, witness: u32, is_outside: bool) {
        let is_news = is_outside && self.complaint_of(witness).is_none();
        for known in &mut self.sightings {
            known.take_if(|known| known.witness == witness || is_news && known.is_outside);
        }
    }

    fn judged(self, now: Timestamp) -> Self {
        let is_unreachable = self.shares_address || self.is_confined || self.failures >= MAX_FAILURES;
        Self {
            unreachable_since: is_unreachable.then(|| self.unreachable_since.unwrap_or(now)),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after<const N: usize>(reports: [(&str, bool); N]) -> Reach {
        reports
            .into_iter()
            .fold(Reach::default(), |reach, (witness, others)| {
                reach.failed(&witness.into(), others, Timestamp::EPOCH)
            })
    }

    #[test]
    fn single_witness_leaves_time_for_others() {
        assert!(after([("a", false); 7]).unreachable_since.is_some());
        assert_eq!(after([("a", false); 6]).unreachable_since, None);
        assert!(after([("a", true); 3]).unreachable_since.is_some());
        assert!(
            after([("a", false), ("b", false), ("a", false)])
                .unreachable_since
                .is_some()
        );
    }

    #[test]
    fn successful_read_does_not_excuse_a_shared_address() {
        let failing = after([("a", true); 3]);
        assert_eq!(failing.cleared(), Reach::default());
        assert!(
            failing
                .sharing(true, Timestamp::EPOCH)
                .cleared()
                .unreachable_since
                .is_some()
        );
    }
}
