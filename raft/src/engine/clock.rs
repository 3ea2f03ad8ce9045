//! Time in commands.

use std::fmt;

use parking_lot::Mutex;
use zephyrfs_core::ClusterClock;
use zephyrfs_core::units::{Millis, Timestamp};

/// A larger difference between the clock of the leader and the time of the cluster is logged.
const MAX_DIFFERENCE: Millis = Millis::from_seconds(60);

/// Clock of this machine, and the time of the cluster.
pub struct Clock {
    machine: Box<dyn Fn() -> Timestamp + Send + Sync>,
    cluster: Mutex<ClusterState>,
}

#[derive(Debug, Default)]
struct ClusterState {
    clock: ClusterClock,
    is_difference_logged: bool,
}

impl Clock {
    /// Creates a clock from a function that returns the time of this machine. Its result must advance steadily, without
    /// jumps. A parameter, so that simulations can control the time.
    pub fn new(machine: impl Fn() -> Timestamp + Send + Sync + 'static) -> Self {
        Self {
            machine: Box::new(machine),
            cluster: Mutex::default(),
        }
    }

    /// Returns the time of the cluster. `latest` is the time of the last command. Only a leader follows the clock of its machine;
    /// other replicas continue the time of the last command.
    pub(super) fn cluster_time(&self, latest: Timestamp, leads: bool) -> Timestamp {
        let mut cluster = self.cluster.lock();
        let machine = (self.machine)();
        let uptime = Millis::new(machine.as_millis());
        let time = cluster.clock.read(uptime, latest, leads.then_some(machine));
        if leads {
            let behind = time.since(machine);
            let is_different = behind > MAX_DIFFERENCE;
            if is_different && !cluster.is_difference_logged {
                tracing::warn!(
                    behind_ms = behind.get(),
                    "The clock of this machine is behind the time of the cluster; check the clocks of all replicas"
                );
            }
            cluster.is_difference_logged = is_different;
        }
        time
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock")
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}
