//! The faults of a run: how to inject each one, verify its effect and end it.

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;

use crate::cluster::TestCluster;
use crate::wait::until;

/// Minimum number of dropped packets that proves a cut: more than a device sends on its own.
const MIN_PACKETS: u64 = 10;

/// Bandwidth of a throttled replica: packets must queue, and the queue never empties.
const KILOBITS_PER_SECOND: u32 = 128;

/// A fault of a replica or its links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL, then a restart.
    Kill,
    /// SIGSTOP, then SIGCONT.
    Freeze,
    /// SIGTERM, then a restart.
    Stop,
    /// SIGKILL, then a restart without its data.
    Wipe,
    /// SIGKILL, then a restart with a flipped bit in each page of its state.
    Damage,
    /// Packets to and from the replica are dropped.
    Isolate,
    /// Packets from the replica are dropped.
    CutOutgoing,
    /// Packets to the replica are dropped.
    CutIncoming,
    /// The replica and the others get "unreachable" errors for each other immediately.
    Reject,
    /// The replica sends with very little bandwidth.
    Throttle,
    /// All packets between replicas are dropped: there is no quorum.
    IsolateAll,
    /// All other replicas are killed: there is no quorum.
    KillOthers,
}

/// The replica that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The current leader.
    Leader,
    /// A random follower.
    Follower,
}

impl Fault {
    const ALL: [Self; 12] = [
        Self::Kill,
        Self::Freeze,
        Self::Stop,
        Self::Wipe,
        Self::Damage,
        Self::Isolate,
        Self::CutOutgoing,
        Self::CutIncoming,
        Self::Reject,
        Self::Throttle,
        Self::IsolateAll,
        Self::KillOthers,
    ];

    /// Returns `length` faults: all faults in random order, each for the leader or a follower at random, then all again
    /// with leaders and followers swapped, and so on.
    pub(super) fn schedule(random: &mut SmallRng, length: usize) -> Vec<(Self, Target)> {
        let mut schedule = Vec::new();
        while schedule.len() < length {
            let mut round = Self::ALL.map(|fault| (fault, random.random_bool(0.5)));
            for _ in 0..2 {
                round.shuffle(random);
                schedule.extend(round.iter().map(|(fault, at_leader)| {
                    let target = if *at_leader {
                        Target::Leader
                    } else {
                        Target::Follower
                    };
                    (*fault, target)
                }));
                round = round.map(|(fault, at_leader)| (fault, !at_leader));
            }
        }
        schedule.truncate(length);
        schedule
    }

    /// Returns true if the other replicas keep a quorum.
    pub(super) const fn leaves_quorum(self) -> bool {
        match self {
            Self::Kill
            | Self::Freeze
            | Self::Stop
            | Self::Wipe
            | Self::Damage
            | Self::Isolate
            | Self::CutOutgoing
            | Self::CutIncoming
            | Self::Reject
            | Self::Throttle => true,
            Self::IsolateAll | Self::KillOthers => false,
        }
    }

    /// Returns true if the target cannot serve requests during the fault.
    pub(super) const fn disables_target(self) -> bool {
        !matches!(self, Self::Throttle)
    }

    /// Injects the fault and waits until its effect is visible.
    pub(super) async fn start(self, cluster: &mut TestCluster, target: &str) {
        match self {
            Self::Kill => cluster.replica_mut(target).kill().await,
            Self::Freeze => cluster.replica_mut(target).freeze().await,
            Self::Stop => {
                let code = cluster.replica_mut(target).stop().await;
                assert_eq!(code, Some(0), "{target} did not stop cleanly");
            }
            Self::Wipe => {
                cluster.replica_mut(target).kill().await;
                cluster.replica_mut(target).wipe();
            }
            Self::Damage => {
                cluster.replica_mut(target).kill().await;
                cluster.replica(target).damage_state();
            }
            Self::KillOthers => {
                for other in cluster.others(target) {
                    cluster.replica_mut(&other).kill().await;
                }
            }
            Self::Isolate | Self::CutOutgoing | Self::CutIncoming | Self::IsolateAll => {
                let links = cluster.links();
                let before = links.dropped_packets();
                match self {
                    Self::CutOutgoing => links.cut_outgoing(target),
                    Self::CutIncoming => links.cut_incoming(target),
                    Self::IsolateAll => links.isolate_all(),
                    _ => links.isolate(target),
                }
                until("packets are dropped", async || {
                    (links.dropped_packets() >= before + MIN_PACKETS).then_some(())
                })
                .await;
            }
            Self::Reject => {
                let others = cluster.others(target);
                let links = cluster.links();
                let before = links.rejected_packets(target);
                for other in &others {
                    links.reject(target, other);
                    links.reject(other, target);
                }
                until("packets are rejected", async || {
                    (links.rejected_packets(target) > before).then_some(())
                })
                .await;
            }
            Self::Throttle => {
                let links = cluster.links();
                links.throttle(target, KILOBITS_PER_SECOND);
                until("packets are delayed", async || {
                    (links.delayed_packets(target) > MIN_PACKETS).then_some(())
                })
                .await;
            }
        }
    }

    /// Ends the fault. Killed replicas are started, but may not be ready yet.
    pub(super) async fn end(self, cluster: &mut TestCluster, target: &str) {
        match self {
            Self::Kill | Self::Stop | Self::Wipe | Self::Damage => cluster.replica_mut(target).start(),
            Self::Freeze => cluster.replica_mut(target).thaw().await,
            Self::KillOthers => {
                for other in cluster.others(target) {
                    cluster.replica_mut(&other).start();
                }
            }
            Self::Isolate
            | Self::CutOutgoing
            | Self::CutIncoming
            | Self::IsolateAll
            | Self::Reject
            | Self::Throttle => {
                cluster.links().heal();
            }
        }
    }
}
