//! What one process of a node tells the coordinator about itself, so that old news never overrides newer news.

use parking_lot::Mutex;
use tokio::sync::{RwLock, RwLockReadGuard, watch};
use tonic::{Request, Response};
use zephyrfs_tls::Voucher;

/// The newest state of the cluster that a node has seen. An older one shows a rollback.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SeenState {
    /// Highest `state-time` of a response.
    pub time: u64,
    /// Highest `applied-index` of a response.
    pub index: u64,
}

/// One run of a storage node.
#[derive(Debug)]
pub struct Process {
    incarnation: u64,
    state: Mutex<ProcessState>,
    pub(super) is_registered: watch::Sender<bool>,
    /// An inventory locks it exclusively, because each deletion would outdate it.
    pub(super) listing: RwLock<()>,
}

#[derive(Debug, Default)]
struct ProcessState {
    /// Number of reports that were answered or given up.
    reports: u64,
    last_removal: u64,
    /// Number of the registration that was begun last.
    registration: u64,
    seen: SeenState,
}

impl Process {
    /// Creates a process with a random id.
    pub fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            state: Mutex::default(),
            is_registered: watch::Sender::new(false),
            listing: RwLock::default(),
        }
    }

    /// Returns the value of the capability `incarnation`.
    pub const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns what the node should keep on its disks; `None` before it has registered.
    pub fn seen(&self) -> Option<SeenState> {
        let is_registered = self.is_registered.borrow();
        if *is_registered {
            Some(self.state.lock().seen)
        } else {
            None
        }
    }

    /// Sets what an earlier process has seen.
    pub fn recall(&self, seen: SeenState) {
        self.state.lock().seen = seen;
    }

    /// Adds the metadata to a registration, heartbeat or report.
    pub fn sign<M>(&self, mut request: Request<M>) -> Request<M> {
        let resumes = u64::from(*self.is_registered.borrow());
        let ProcessState {
            reports,
            last_removal,
            seen,
            ..
        } = *self.state.lock();
        for (name, value) in [
            ("incarnation", self.incarnation),
            ("resumes", resumes),
            ("sequence", reports + 1),
            ("last-removal", last_removal),
            ("seen-index", seen.index),
            ("seen-time", seen.time),
        ] {
            request.metadata_mut().insert(name, value.into());
        }
        request
    }

    /// Returns the number of a new registration. Earlier vouchers end with it, because the disks may have changed.
    pub fn begin_registration(&self) -> u64 {
        let state = &mut *self.state.lock();
        state.registration += 1;
        state.registration
    }

    /// Returns the number of the latest registration.
    pub fn registration(&self) -> u64 {
        self.state.lock().registration
    }

    /// Returns a voucher for a chunk that was written during this registration; `None` if it needs a report instead.
    pub fn vouch(&self, node: String, chunk: String, size: u64, registration: u64) -> Option<Voucher> {
        let state = self.state.lock();
        // The voucher could overtake a removal that is still being reported, and outdate it.
        let is_in_order = state.last_removal <= state.reports;
        (is_in_order && state.registration == registration).then(|| Voucher {
            node,
            chunk,
            size,
            incarnation: self.incarnation,
            registration,
            sequence: state.reports + 1,
            last_removal: state.last_removal,
        })
    }

    /// Records a successful registration. The coordinator has dealt with any newer state by then.
    pub fn registered<M>(&self, response: &Response<M>) {
        self.recall(seen_in(response));
        self.is_registered.send_replace(true);
    }

    /// Records the state that an accepted heartbeat shows.
    pub fn observe<M>(&self, response: &Response<M>) {
        let new = seen_in(response);
        let seen = &mut self.state.lock().seen;
        *seen = SeenState {
            time: seen.time.max(new.time),
            index: seen.index.max(new.index),
        };
    }

    /// Waits until no inventory runs. Keep the result until the deletion is reported.
    pub async fn permit_deletion(&self) -> RwLockReadGuard<'_, ()> {
        self.listing.read().await
    }

    /// Marks the current report as one with removals.
    pub(super) fn note_removal(&self) {
        let state = &mut *self.state.lock();
        state.last_removal = state.reports + 1;
    }

    pub(super) fn end_report(&self) {
        self.state.lock().reports += 1;
    }

    /// Adds the metadata to an inventory. It must not outdate a removal that is still being reported.
    pub(super) fn sign_inventory<M>(&self, request: Request<M>) -> Request<M> {
        let mut request = self.sign(request);
        let state = self.state.lock();
        if state.last_removal > state.reports {
            request.metadata_mut().remove("last-removal");
        }
        request
    }
}

fn seen_in<M>(response: &Response<M>) -> SeenState {
    let number = |name| {
        response
            .metadata()
            .get(name)
            .and_then(|value| value.to_str().ok()?.parse().ok())
            .unwrap_or_default()
    };
    SeenState {
        time: number("state-time"),
        index: number("applied-index"),
    }
}
