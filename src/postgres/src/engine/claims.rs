//! Rows that the running batches of this instance use. A command that needs one of them waits, and joins the next batch with the
//! others that did. This only saves retries: a write checks its rows anyway.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Stands for a row. A collision only makes a command wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RowKey(u64);

impl RowKey {
    pub(super) fn of(id: &str) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(id))
    }
}

#[derive(Default)]
pub(super) struct Claims {
    rows: Mutex<HashSet<RowKey>>,
    pub(super) released: Notify,
}

/// The rows of one batch, until it is dropped.
pub(super) struct Claim {
    all: Arc<Claims>,
    own: HashSet<RowKey>,
}

impl Claim {
    pub(super) fn new(all: &Arc<Claims>) -> Self {
        Self {
            all: Arc::clone(all),
            own: HashSet::new(),
        }
    }

    /// Adds rows, unless another batch has one of them.
    pub(super) fn try_add(&mut self, rows: &[RowKey]) -> bool {
        let mut all = self.all.rows.lock();
        let is_free = rows
            .iter()
            .all(|row| self.own.contains(row) || !all.contains(row));
        if is_free {
            all.extend(rows);
            self.own.extend(rows);
        }
        is_free
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.own.is_empty() {
            self.all.rows.lock().retain(|row| !self.own.contains(row));
            self.all.released.notify_one();
        }
    }
}
