//! What can happen in a story, and its random choice.

use std::time::Duration;

use clap::ValueEnum;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use zephyrfs_service::Settings;

use super::Fill;

/// A generator that gives the same numbers on all platforms.
pub type Dice = Xoshiro256PlusPlus;

/// Kind of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// Some chunks of a node change a byte
    BitRot,
    /// Some chunk files of a node are deleted
    VanishedChunks,
    /// Some chunk files of a node become empty
    EmptyChunks,
    /// Another program fills a disk for a while
    FullDisk,
    /// A disk is read-only for a while
    ReadOnlyDisk,
    /// A disk is away for a while
    UnmountedDisk,
    /// A node restarts before its disk is mounted
    LateMount,
    /// A disk is lost, and its node keeps running
    FailedDisk,
    /// A node restarts with an empty disk
    ReplacedDisk,
    /// A disk is in another machine for a while
    MovedDisk,
    /// A disk is copied, and later restored from that copy
    OldDisk,
    /// A node has no power for a while
    Crash,
    /// A node restarts at once
    Restart,
    /// A node is frozen for a while
    Pause,
    /// A node is lost with its disks
    DeadNode,
    /// A node joins
    NewNode,
    /// A copy of a machine runs for a while
    ClonedNode,
    /// A node joins that can never be reached
    WrongAddress,
    /// A node advertises the address of another one for a while
    SharedAddress,
    /// A node sends heartbeats, but cannot be reached for a while
    Unreachable,
    /// A node is pointed at a larger cluster for a while
    OtherCluster,
    /// All operations of a disk time out for a while
    HungDisk,
    /// Reads of a disk fail for a while, although its content is intact
    ReadErrors,
    /// A node needs seconds for each chunk for a while
    SlowDisk,
    /// All messages of a node take seconds for a while
    SlowLink,
    /// A node can connect to no other node for a while, as with an old CA
    BlindNode,
    /// A node sees wrong bytes in all that it downloads for a while
    BadMemory,
    /// A node offers much less space than the others for a while
    SmallNode,
    /// A node declares that it sleeps, and is switched off for a while, perhaps for longer than declared
    Sleep,
    /// A node has low limits for its rates for a while
    RateLimits,
    /// A node has used up its month's traffic for a while
    NoTraffic,
    /// Each large chunk of a node changes a byte, and for a while the node passes all challenges on to other holders
    Cheater,
    /// Some shards of a node change a byte and keep a valid checksum for a while, so only other nodes can find that
    FalseShards,
    /// A node joins that confirms copies without making them
    FalseClaims,
    /// A node joins that never confirms, ignores tasks and changes its id
    OldNode,
    /// The nodes of one zone, or else every other node, cannot connect to the rest for a while
    Partition,
    /// The router of one zone forwards no port for a while, so its nodes reach each other only at their private addresses
    ClosedHome,
    /// All disks of one zone are full for a while
    FullZone,
    /// The disks of all nodes but one are full for a while
    FullNetwork,
    /// Messages are late and overtake each other
    DelayedMessages,
    /// Requests arrive a second time
    DuplicatedMessages,
    /// Messages are lost, also after they took effect
    LostMessages,
    /// Inventories begin, and each page takes long
    SlowInventories,
    /// A new file is stored
    Put,
    /// A file is read
    Get,
    /// A file gets other content
    Replace,
    /// A file is deleted
    Delete,
    /// A deleted or replaced file is restored
    Undelete,
    /// A file gets another id
    Move,
    /// A file is copied, perhaps over another one
    Copy,
    /// A file of unknown length is stored in segments
    Stream,
    /// A file is copied to where it expires
    Expire,
    /// Earlier content is stored again
    PutAgain,
    /// A new file shares chunks with another one
    SharedChunks,
    /// Two clients replace one file at the same time
    ConcurrentPuts,
    /// A client is killed, and its user cleans up later
    InterruptedPut,
    /// A client is killed, and never returns
    AbandonedPut,
    /// Nothing changes until all faults must have been detected; then `status` is compared with the facts
    Examine,
    /// Users keep the files that faults have destroyed, so these must raise an alert
    KeepLostFiles,
    /// A client tries to end the version of a file with the previous server's calls
    Tamper,
    /// The versions of a deleted or replaced file are looked up
    ReadHistory,
    /// A file is locked, and then an operator tries to destroy it
    Lock,
    /// A node is drained, and switched off when the coordinator allows it
    Drain,
    /// The same, and the node is unregistered
    Decommission,
    /// A node is in maintenance for a while
    Maintenance,
    /// The replication factor changes
    ChangeFactor,
    /// A policy for some files is set or removed
    ChangePolicy,
    /// Coding is turned on, changed or turned off for some files
    ChangeCoding,
    /// A node loses its power as it cuts a whole copy down to its shard
    CutPower,
    /// An operator keeps unknown chunks
    Keep,
    /// An operator approves the deletion of unknown chunks
    Approve,
    /// An operator releases the brake
    ReleaseBrake,
    /// Another replica becomes the leader
    LeaderChange,
    /// All replicas are down for a while
    Downtime,
    /// No backup succeeds for a while. Only stories with this event have backups
    FailingBackups,
    /// The leader's clock is wrong for a while
    ClockJump,
    /// The coordinator starts without its state
    EmptyState,
    /// A backup is made, and later restored with our command
    Restore,
    /// The same with another tool, so the cluster keeps its id
    Rollback,
}

impl Kind {
    /// The kinds that [`Plan::with_history`] adds.
    pub const ABOUT_HISTORY: [Self; 4] = [Self::FailingBackups, Self::Tamper, Self::Lock, Self::ReadHistory];

    /// Returns all kinds.
    pub fn all() -> Vec<Self> {
        Self::value_variants().to_vec()
    }

    /// Returns true if the event needs chunks with shards, or creates them.
    pub const fn is_about_shards(self) -> bool {
        matches!(self, Self::FalseShards | Self::ChangeCoding | Self::CutPower)
    }

    /// Returns true if no other event of such a kind can affect the same node until this one ends.
    pub(crate) fn occupies_node(self) -> bool {
        (Self::FullDisk..=Self::OldNode).contains(&self)
    }

    /// Returns true if the event is over as soon as it has happened.
    pub(crate) const fn is_instant(self) -> bool {
        matches!(
            self,
            Self::BitRot
                | Self::VanishedChunks
                | Self::EmptyChunks
                | Self::FailedDisk
                | Self::ReplacedDisk
                | Self::Restart
                | Self::DeadNode
                | Self::NewNode
                | Self::LeaderChange
                | Self::EmptyState
        )
    }

    /// Returns true if clients or operators cause the event through the API, so that every world has it.
    pub fn is_action(self) -> bool {
        (Self::Put..=Self::ReleaseBrake).contains(&self)
    }
}

/// An event. Times are in heartbeat intervals.
#[derive(Debug, Clone, Copy)]
pub struct Event {
    /// What happens.
    pub kind: Kind,
    /// Its start.
    pub at: f64,
    /// Its duration, unless it is over at once.
    pub lasts: f64,
    /// Decides the details, so that leaving out other events changes little.
    pub seed: u64,
}

/// A network and its events.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Decides everything that the events do not.
    pub seed: u64,
    /// Number of nodes at the start.
    pub nodes: usize,
    /// Number of zones. Nodes are assigned to them in turn.
    pub zones: usize,
    /// Replication factor at the start.
    pub factor: u32,
    /// Nodes and clients are other programs, which overwrite chunks under their ids and send no inventories.
    pub is_foreign: bool,
    /// Repair, trimming and garbage collection have their default delays instead of shorter ones.
    pub has_default_delays: bool,
    /// Each zone is a home, whose nodes have a public and a private address. The client is outside all of them.
    pub has_homes: bool,
    /// The network is filled before the events.
    pub fill: Option<Fill>,
    /// Events by their start.
    pub events: Vec<Event>,
}

impl Plan {
    /// Returns [`Self::full`] for every fourth seed, and [`Self::random`] for the others.
    pub fn of_seed(seed: u64, kinds: &[Kind], count: usize) -> Self {
        if seed % 4 == 1 {
            Self::full(seed, kinds, count)
        } else {
            Self::random(seed, kinds, count)
        }
    }

    /// Draws `count` events, after some files. Each plan has only a few of the kinds, so that these overlap often.
    ///
    /// The kinds about history are not drawn with the others, because they need deletions. Every third seed gets them in addition.
    pub fn random(seed: u64, kinds: &[Kind], count: usize) -> Self {
        let (about_history, others): (Vec<_>, Vec<_>) = kinds
            .iter()
            .copied()
            .partition(|kind| Kind::ABOUT_HISTORY.contains(kind));
        let plan = Self::draw(seed, &others, count);
        if seed.is_multiple_of(3) && !plan.is_foreign {
            plan.with_history(&about_history)
        } else {
            plan
        }
    }

    fn draw(seed: u64, kinds: &[Kind], count: usize) -> Self {
        let mut dice = Dice::seed_from_u64(seed);
        let examines = kinds.contains(&Kind::Examine);
        let may_have_homes = kinds.contains(&Kind::ClosedHome);
        let may_have_shards = kinds.contains(&Kind::ChangeCoding);
        let variety = dice.random_range(3..=10);
        let kinds: Vec<_> = kinds
            .sample(&mut dice, variety)
            .copied()
            .chain([Kind::Put, Kind::Get])
            .chain(examines.then_some(Kind::Examine))
            .collect();
        let (files, mut at) = (dice.random_range(2..16), 2.0);
        let events = (0..files + count).map(|number| {
            at += dice.random_range(0.0..1.0)
                * if number < files || dice.random() {
                    0.5
                } else {
                    12.0
                };
            Event {
                kind: if number < files {
                    Kind::Put
                } else {
                    *kinds.choose(&mut dice).unwrap()
                },
                at,
                lasts: dice.random_range(0.5..8.0_f64).powi(2),
                seed: dice.random(),
            }
        });
        let plan = Self {
            events: events.collect(),
            seed,
            nodes: dice.random_range(3..=7),
            zones: dice.random_range(1..=3),
            factor: dice.random_range(1..=4).min(3),
            is_foreign: dice.random_ratio(1, 6),
            has_default_delays: dice.random_ratio(1, 50),
            fill: None,
            has_homes: kinds.contains(&Kind::ClosedHome) || may_have_homes && dice.random_ratio(1, 4),
        };
        let needs_shards = kinds.iter().any(|kind| kind.is_about_shards());
        if needs_shards || may_have_shards && !plan.is_foreign && dice.random_ratio(1, 4) {
            plan.with_shards()
        } else {
            plan
        }
    }

    /// Turns coding on with the first files, and adds nodes, so that most layouts have enough.
    #[must_use]
    pub fn with_shards(mut self) -> Self {
        if self
            .events
            .first()
            .is_some_and(|event| event.kind == Kind::ChangeCoding)
        {
            return self;
        }
        let event = Event {
            kind: Kind::ChangeCoding,
            at: 2.0,
            lasts: 0.0,
            seed: self.seed,
        };
        self.events.insert(0, event);
        Self {
            nodes: self.nodes + 2,
            is_foreign: false,
            ..self
        }
    }

    /// Adds two rounds in which files are deleted and replaced, with these kinds around them.
    #[must_use]
    pub fn with_history(mut self, kinds: &[Kind]) -> Self {
        use Kind::{Delete, FailingBackups, Lock, ReadHistory, Replace, Tamper};
        let end = self.events.last().map_or(0.0, |event| event.at);
        if kinds.is_empty() || end < 1.0 {
            return self;
        }
        let mut dice = Dice::seed_from_u64(!self.seed);
        for _ in 0..2 {
            let mut at = dice.random_range(end / 4.0..end);
            for kind in [FailingBackups, Replace, Delete, Tamper, Lock, ReadHistory] {
                at += dice.random_range(0.0..3.0);
                let event = Event {
                    kind,
                    at,
                    lasts: dice.random_range(10.0..50.0),
                    seed: dice.random(),
                };
                if kinds.contains(&kind) || !Kind::ABOUT_HISTORY.contains(&kind) {
                    self.events.push(event);
                }
            }
        }
        self.events.sort_by(|one, other| one.at.total_cmp(&other.at));
        self
    }

    /// Returns true if the coordinator writes backups that would survive it.
    pub(crate) fn has_backups(&self) -> bool {
        self.events.iter().any(|event| event.kind == Kind::FailingBackups)
    }

    /// Returns true if the first files have chunks that are large enough for challenges. These make a story slower.
    pub(crate) fn has_large_chunks(&self) -> bool {
        !self.is_foreign && self.events.iter().any(|event| event.kind == Kind::Cheater)
    }

    /// Returns the settings of the coordinator. At the default heartbeat interval, all timeouts have their defaults too.
    pub fn policy(&self, beat: Duration) -> Settings {
        let policy = Settings {
            replication_factor: self.factor,
            heartbeat_interval: beat,
            heartbeat_flush: beat / 10,
            node_timeout: beat * 3,
            node_inactive_after: beat * 6,
            repair_delay_last: beat * 6,
            quarantine: beat * 12,
            upload_timeout: beat * 12,
            // Most stories have no place for backups, and expect no warning.
            are_backups_copied: true,
            ..Settings::default()
        };
        if self.has_default_delays {
            // Any other grace period than the default is also the time for versions, which would otherwise last for a month.
            let gc_grace = policy.gc_grace + Duration::from_millis(1);
            return Settings { gc_grace, ..policy };
        }
        Settings {
            repair_delay: beat * 18,
            repair_delay_few: beat * 9,
            gc_grace: beat * 12,
            trim_after: beat * 9,
            ..policy
        }
    }
}
