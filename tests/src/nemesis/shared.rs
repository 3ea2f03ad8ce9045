//! State that all clients of a run share: their history and operation counts.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::registers::Registers;
use crate::history::Recorder;
use crate::rest::Rest;

/// Operation counts of the clients of one replica.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Acknowledged commands.
    pub commands: u64,
    /// Successful reads.
    pub reads: u64,
    /// Operations that certainly had no effect.
    pub refused: u64,
    /// Commands that may or may not have taken effect.
    pub unknown: u64,
}

/// State that all clients of a run share.
pub(super) struct Shared {
    pub(super) recorder: Recorder,
    pub(super) registers: Registers,
    pub(super) replicas: Vec<(String, Rest)>,
    pub(super) is_stopping: AtomicBool,
    pub(super) counts: Mutex<BTreeMap<String, Counts>>,
    pub(super) unexpected: Mutex<Vec<String>>,
}

impl Shared {
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self, replica: &str, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        change(counts.entry(replica.to_owned()).or_default());
    }

    /// Records a response that no client should ever get.
    pub(super) fn add_unexpected(&self, response: String) {
        self.unexpected.lock().push(response);
    }
}
