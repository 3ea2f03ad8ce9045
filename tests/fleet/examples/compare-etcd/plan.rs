//! Compared loads and outages, in the order of measurement, with their goals.

use crate::api::{Operation, Timers};
use crate::cluster::Fault;
use crate::load::{Load, Target};

/// A load of the coordinator and the corresponding load of etcd.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) ours: Load,
    pub(crate) etcd: Load,
    pub(crate) goals: Goals,
}

/// Goals: ratios of our value to the value of etcd, or absolute values of ours.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Goals {
    /// Minimum ratio.
    pub(crate) rate: Option<f64>,
    /// Maximum ratio.
    pub(crate) p50: Option<f64>,
    /// Maximum ratio.
    pub(crate) p99: Option<f64>,
    /// Maximum CPU time of our members per operation, in microseconds.
    pub(crate) cpu_micros: Option<f64>,
}

/// A leader failure that is tested in both systems.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderFailure {
    pub(crate) name: &'static str,
    pub(crate) fault: Fault,
    /// Timers of the coordinator; etcd always uses its defaults.
    pub(crate) timers: Timers,
    /// Maximum ratio of our gap to that of etcd.
    pub(crate) gap: Option<f64>,
    /// Maximum number of our failed writes.
    pub(crate) failed: Option<u64>,
}

const NO_GOALS: Goals = Goals {
    rate: None,
    p50: None,
    p99: None,
    cpu_micros: None,
};

const fn load(operation: Operation, clients: usize, target: Target) -> Load {
    Load {
        operation,
        clients,
        target,
    }
}

const fn same(name: &'static str, load: Load, goals: Goals) -> Row {
    Row {
        name,
        ours: load,
        etcd: load,
        goals,
    }
}

/// Compared loads.
pub(crate) const ROWS: [Row; 12] = [
    same(
        "RegisterFile, 1, leader",
        load(Operation::Write, 1, Target::Leader),
        Goals {
            rate: Some(2.0),
            p50: Some(0.75),
            ..NO_GOALS
        },
    ),
    same(
        "RegisterFile, 1, spread",
        load(Operation::Write, 1, Target::Spread),
        NO_GOALS,
    ),
    same(
        "RegisterFile, 64, leader",
        load(Operation::Write, 64, Target::Leader),
        Goals {
            rate: Some(2.3),
            p99: Some(0.5),
            ..NO_GOALS
        },
    ),
    same(
        "RegisterFile, 64, spread",
        load(Operation::Write, 64, Target::Spread),
        Goals {
            rate: Some(2.5),
            cpu_micros: Some(500.0),
            ..NO_GOALS
        },
    ),
    same(
        "RegisterFile, 256, spread",
        load(Operation::Write, 256, Target::Spread),
        Goals {
            rate: Some(2.5),
            ..NO_GOALS
        },
    ),
    Row {
        name: "RegisterFiles, per file, leader",
        ours: load(Operation::WriteBatch, 8, Target::Leader),
        etcd: load(Operation::Write, 64, Target::Leader),
        goals: Goals {
            rate: Some(5.0),
            ..NO_GOALS
        },
    },
    same(
        "FindChunkLocations, 64, leader",
        load(Operation::Read, 64, Target::Leader),
        Goals {
            rate: Some(1.8),
            ..NO_GOALS
        },
    ),
    same(
        "FindChunkLocations, 64, spread",
        load(Operation::Read, 64, Target::Spread),
        Goals {
            rate: Some(2.0),
            ..NO_GOALS
        },
    ),
    same(
        "  the same, local, 64, leader",
        load(Operation::ReadLocal, 64, Target::Leader),
        NO_GOALS,
    ),
    same(
        "  the same, local, 64, spread",
        load(Operation::ReadLocal, 64, Target::Spread),
        Goals {
            rate: Some(1.3),
            ..NO_GOALS
        },
    ),
    same(
        "FindChunks of 100, 8, spread",
        load(Operation::ReadBatch, 8, Target::Spread),
        Goals {
            rate: Some(2.0),
            ..NO_GOALS
        },
    ),
    Row {
        name: "NodeHeartbeat, 64, spread",
        ours: load(Operation::Heartbeat, 64, Target::Spread),
        etcd: load(Operation::Heartbeat, 64, Target::Leader),
        goals: Goals {
            rate: Some(1.1),
            ..NO_GOALS
        },
    },
];

/// Compared outages.
pub(crate) const LEADER_FAILURES: [LeaderFailure; 4] = [
    LeaderFailure {
        name: "kill -9",
        fault: Fault::Kill,
        timers: Timers::Default,
        gap: Some(0.5),
        failed: Some(0),
    },
    LeaderFailure {
        name: "kill -9, ours with etcd's timers",
        fault: Fault::Kill,
        timers: Timers::Slow,
        gap: None,
        failed: Some(0),
    },
    LeaderFailure {
        name: "SIGTERM",
        fault: Fault::Terminate,
        timers: Timers::Default,
        gap: None,
        failed: Some(0),
    },
    LeaderFailure {
        name: "SIGSTOP",
        fault: Fault::Suspend,
        timers: Timers::Default,
        gap: None,
        failed: Some(0),
    },
];
