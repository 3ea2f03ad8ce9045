//! The terms on which an owner lends a node: when it may be away, and how much it transfers.

use serde::{Deserialize, Serialize};

use super::capability::{AWAY_FOR, DOWNLOAD_RATE, UPLOAD_RATE};
use super::{DesiredState, NodeRow, ObservedState};
use crate::Context;
use crate::units::{ByteSize, Millis, Timestamp};

/// A silence of this many inactivity timeouts is more than a restart.
const LONG_ABSENCE_FACTOR: u32 = 10;
/// Long absences are a habit while they are at most this far apart.
const HABIT_GAP: Millis = Millis::from_seconds(7 * 24 * 3_600);
/// Number of long absences from which the node probably sleeps.
const HABIT: u8 = 3;

/// What a node's owner has declared and done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Time for which the node may be silent, before the operator's limit applies.
    pub away_for: Option<Millis>,
    /// Limit on what it sends, in bytes per second.
    pub upload_rate: Option<u64>,
    /// Limit on what it receives, in bytes per second.
    pub download_rate: Option<u64>,
    /// What is left of its monthly traffic.
    pub traffic: Traffic,
    /// The node itself has asked for its maintenance or drain, so it may end it.
    pub is_own_request: bool,
    /// Number of consecutive long absences from which it has returned.
    pub long_absences: u8,
}

/// What is left of a node's monthly traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Traffic {
    /// Enough, or there is no limit.
    #[default]
    Plenty,
    /// The node takes no chunks, and sends only those that no other node can.
    Reserve,
    /// The node sends no chunks.
    Exhausted {
        /// Time at which it first said so.
        since: Timestamp,
    },
}

/// [`Traffic`] as the node reports it, without a time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Allowance {
    /// See [`Traffic::Plenty`].
    #[default]
    Plenty,
    /// See [`Traffic::Reserve`].
    Reserve,
    /// See [`Traffic::Exhausted`].
    Exhausted,
}

impl Terms {
    /// Returns the allowance that the node has last reported.
    pub const fn allowance(&self) -> Allowance {
        match self.traffic {
            Traffic::Plenty => Allowance::Plenty,
            Traffic::Reserve => Allowance::Reserve,
            Traffic::Exhausted { .. } => Allowance::Exhausted,
        }
    }

    /// Returns the terms after the node has reported an allowance. A repeated report does not renew the wait for the node.
    #[must_use]
    pub fn with_allowance(self, allowance: Allowance, now: Timestamp) -> Self {
        let traffic = match allowance {
            Allowance::Plenty => Traffic::Plenty,
            Allowance::Reserve => Traffic::Reserve,
            Allowance::Exhausted => Traffic::Exhausted {
                since: self.exhausted_since().unwrap_or(now),
            },
        };
        Self { traffic, ..self }
    }

    /// Returns true if the node is expected to be away regularly.
    pub const fn may_sleep(&self) -> bool {
        self.away_for.is_some()
    }

    /// Returns true if the node keeps the rest of its traffic for last copies.
    pub const fn is_in_reserve(&self) -> bool {
        matches!(self.traffic, Traffic::Reserve)
    }

    /// Returns the time since when the node refuses reads.
    pub const fn exhausted_since(&self) -> Option<Timestamp> {
        match self.traffic {
            Traffic::Exhausted { since } => Some(since),
            Traffic::Plenty | Traffic::Reserve => None,
        }
    }

    /// Returns the time that the node needs at least to send this much.
    pub fn time_to_send(&self, size: ByteSize) -> Millis {
        transfer_time(size, self.upload_rate)
    }

    /// Returns the time that the node needs at least to receive this much.
    pub fn time_to_receive(&self, size: ByteSize) -> Millis {
        transfer_time(size, self.download_rate)
    }
}

fn transfer_time(size: ByteSize, rate: Option<u64>) -> Millis {
    let millis = rate.and_then(|rate| size.get().saturating_mul(1_000).checked_div(rate));
    Millis::new(millis.unwrap_or(0))
}

impl NodeRow {
    /// Returns the terms with what the capabilities declare, if the data version can store that. Invalid values declare nothing.
    pub fn declared_terms(&self, context: &Context) -> Terms {
        if !context.honours_terms() {
            return self.terms;
        }
        let number = |key| {
            self.capabilities
                .get(key)?
                .parse()
                .ok()
                .filter(|number| *number > 0)
        };
        let allowance = Allowance::named_in(&self.capabilities).unwrap_or(self.terms.allowance());
        Terms {
            away_for: number(AWAY_FOR).map(Millis::from_seconds),
            upload_rate: number(UPLOAD_RATE),
            download_rate: number(DOWNLOAD_RATE),
            ..self.terms.with_allowance(allowance, context.now)
        }
    }

    /// Lets the [declared terms](Self::declared_terms) take effect.
    pub(crate) fn adopt_declared_terms(&mut self, context: &Context) {
        self.terms = self.declared_terms(context);
        self.forget_repeated_texts();
    }

    /// Returns true if the node is in a maintenance that it has announced itself.
    pub const fn is_paused(&self) -> bool {
        matches!(self.desired, DesiredState::Maintenance { .. }) && self.terms.is_own_request
    }

    /// Returns the time until which the silence of a node is expected, because of its owner's sleep or pause. `limit` is the operator's.
    pub fn asleep_until(&self, limit: Millis) -> Option<Timestamp> {
        let since = self.silent_since().filter(|_| !self.is_written_off())?;
        let sleep_ends = self.terms.away_for.map(|span| since.plus(span));
        let until = match self.desired {
            DesiredState::InService | DesiredState::Draining(_) => sleep_ends,
            DesiredState::Maintenance { until } if self.is_paused() => sleep_ends.max(Some(until)),
            DesiredState::Maintenance { .. } | DesiredState::Removed { .. } => None,
        };
        Some(until?.min(since.plus(limit)))
    }

    /// Returns the time since when the node is inactive.
    pub const fn silent_since(&self) -> Option<Timestamp> {
        match self.observed {
            ObservedState::Inactive { since, .. } => Some(since),
            ObservedState::Active => None,
        }
    }

    /// Returns true if the node keeps returning from long absences without having declared any sleep.
    pub fn seems_to_sleep(&self, now: Timestamp) -> bool {
        let terms = &self.terms;
        terms.long_absences >= HABIT && !terms.may_sleep() && now.since(self.contact.since) <= HABIT_GAP
    }

    /// Returns the terms after a sign of life, which may end an absence.
    pub(crate) fn terms_on_contact(&self, inactive_after: Millis, context: &Context) -> Terms {
        let mut terms = self.terms;
        if let Some(since) = self.silent_since()
            && context.honours_terms()
            && self.desired == DesiredState::InService
        {
            if since.since(self.contact.since) > HABIT_GAP {
                terms.long_absences = 0;
            }
            let is_long = context.now.since(since) >= inactive_after.times(LONG_ABSENCE_FACTOR);
            terms.long_absences = terms.long_absences.saturating_add(is_long.into());
        }
        terms
    }
}

#[cfg(test)]
mod tests;
