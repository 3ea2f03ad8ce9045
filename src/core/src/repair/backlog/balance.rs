//! Decides when the fill levels of the nodes are compared.
//!
//! A copy that moves is on both nodes for a while, so comparing during moves would start too many. Rebalancing therefore works in
//! waves: it compares once, counts its own moves, and compares again when heartbeats show their result.

use super::BacklogSettings;
use crate::NodeMap;
use crate::repair::Imbalance;
use crate::units::{Millis, Timestamp};

/// Longest wave in heartbeat intervals, because uploads change the fill levels too. Moves that are stuck delay the next one as long.
const WAVE: u32 = 60;

/// After a wave in which no copy could move, the pause is this many times as long.
const FUTILE_PAUSES: u32 = 20;

/// Limits of the pause between two comparisons.
const MIN_PAUSE: Millis = Millis::new(500);
const MAX_PAUSE: Millis = Millis::from_seconds(30);

/// State of rebalancing.
#[derive(Debug, Default)]
pub(super) struct Balance {
    /// What is left of the current wave.
    pub(super) imbalance: Imbalance,
    /// The last comparison has started a wave.
    pub(super) is_active: bool,
    compared_at: Timestamp,
    moved_at: Timestamp,
    due_at: Timestamp,
}

impl Balance {
    /// Starts no further moves until the next comparison, which follows as soon as possible.
    pub(super) fn end_wave(&mut self) {
        self.imbalance = Imbalance::default();
        self.hurry();
    }

    pub(super) const fn hurry(&mut self) {
        self.due_at = Timestamp::EPOCH;
    }

    pub(super) const fn note_moves(&mut self, now: Timestamp) {
        self.moved_at = now;
    }

    /// Returns true if a wave begins. `is_searching` says that the current one has not seen all its chunks.
    pub(super) fn advance(
        &mut self,
        nodes: &NodeMap,
        settings: &BacklogSettings,
        is_searching: bool,
        now: Timestamp,
    ) -> bool {
        let beat = settings.heartbeat_time;
        let age = now.since(self.compared_at);
        let is_open = !self.imbalance.is_even();
        if age >= beat.times(WAVE) && self.imbalance.has_moved() {
            self.end_wave();
        }
        let is_settled = nodes.now.since(self.moved_at) >= beat.times(2) || age >= beat.times(2 * WAVE);
        if !is_settled || now < self.due_at || is_open && is_searching {
            return false;
        }
        let shortest_delay = settings.delay_last.min(settings.delay_few);
        let pause = Millis::new(shortest_delay.get() / 2).clamp(MIN_PAUSE, MAX_PAUSE);
        let is_futile = is_open && !self.imbalance.has_moved() && self.due_at > Timestamp::EPOCH;
        // Reservations for copies that never come must neither start nor prevent moves.
        self.imbalance = if is_futile {
            Imbalance::default()
        } else {
            let reported = nodes.as_reported();
            let uneven = Imbalance::of(&reported, self.is_active);
            if uneven.is_even() {
                Imbalance::for_uploads(&reported, settings.wanted)
            } else {
                uneven
            }
        };
        self.is_active = !self.imbalance.is_even();
        self.compared_at = now;
        self.due_at = now.plus(pause.times(if is_futile { FUTILE_PAUSES } else { 1 }));
        self.is_active
    }
}
