//! Simulated hosts that run replicas.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use futures::future::BoxFuture;
use openraft::type_config::AsyncRuntime;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{Engine, EngineStatus};
use zephyrfs_core::units::Timestamp;

use super::network::{ALL_REPLICAS, Endpoint, Network, SimulatedTransport, now};
use super::safety_checker::SafetyChecker;
use super::slow_disk::{SlowDisk, Slowness};
use crate::engine::{Clock, Formation, Options, RaftEngine, StartError, Timing};
use crate::meter::NoopObserver;
use crate::tests::process::{Process, ProcessEnded, ProcessRuntime};
use crate::tests::simulated_disk::SimulatedDisk;
use crate::tests::support::options;
use crate::types::Peer;

pub(super) type Replica = RaftEngine<ProcessRuntime>;

/// Ways in which a replica ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Crash {
    /// Everything written stays on disk, synced or not.
    Kill,
    /// Unsynced data may be lost, and the host does not respond.
    PowerCut,
}

/// Time at which simulations start, in milliseconds since 1970.
const START: u64 = 1_700_000_000_000;

/// A host with a disk. It runs at most one replica.
struct Host {
    name: String,
    address: String,
    disk: SimulatedDisk,
    slowness: Slowness,
    stuttering: Arc<AtomicBool>,
    /// Newest data version that its program supports.
    newest_version: Version,
    /// Error of its clock in milliseconds; positive if the clock is ahead.
    clock_error: i64,
}

#[derive(Clone)]
pub(super) struct RunningReplica {
    process: Arc<Process>,
    pub(super) engine: Arc<Replica>,
}

impl RunningReplica {
    /// Runs a call in the process of the replica.
    pub(super) fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(Arc<Replica>) -> BoxFuture<'static, T>,
    ) -> BoxFuture<'static, Result<T, ProcessEnded>> {
        let (process, request) = (Arc::clone(&self.process), call(Arc::clone(&self.engine)));
        Box::pin(async move { process.run(request).await })
    }
}

/// The running replicas, by host name.
#[derive(Clone, Default)]
pub(super) struct RunningReplicas(Arc<Mutex<BTreeMap<String, RunningReplica>>>);

impl RunningReplicas {
    pub(super) fn find(&self, name: &str) -> Option<RunningReplica> {
        self.0.lock().unwrap().get(name).cloned()
    }

    /// Returns a random replica.
    pub(super) fn any(&self, random: &mut SmallRng) -> Option<RunningReplica> {
        let replicas = self.0.lock().unwrap();
        let chosen = random_below(random, replicas.len().max(1) as u64);
        replicas.values().nth(usize::try_from(chosen).unwrap()).cloned()
    }
}

/// A simulated cluster with its hosts and network.
pub(super) struct Simulation {
    pub(super) network: Arc<Network>,
    random: SmallRng,
    hosts: BTreeMap<String, Host>,
    replicas: RunningReplicas,
    /// Timing of replicas that start later.
    pub(super) timing: Timing,
    /// Number of replicas that form the cluster.
    expected: usize,
    /// Configured peer addresses.
    peers: Vec<String>,
    /// All processes, including ended ones.
    processes: Vec<(String, Arc<Process>)>,
    safety_checker: SafetyChecker,
    /// Failures that the simulation did not cause.
    failures: Arc<Mutex<Vec<String>>>,
}

/// Default timing of simulated replicas.
pub(super) fn timing() -> Timing {
    Timing {
        heartbeat: Duration::from_millis(80),
        election: (Duration::from_millis(400), Duration::from_millis(800)),
        flush: Duration::from_millis(150),
        snapshot_every: 1_000_000,
        keep_entries: 1_000_000,
        upgrade_after: Duration::ZERO,
        upgrade_gate: Default::default(),
    }
}

impl Simulation {
    /// Creates the hosts `a`, `b`, `c` and so on. No replica runs yet.
    pub(super) fn new(seed: u64, replicas: usize) -> Self {
        let mut sim = Self {
            network: Network::new(seed ^ 0x6e65_7477),
            random: SmallRng::seed_from_u64(seed ^ 0x776f_726c),
            hosts: BTreeMap::new(),
            replicas: RunningReplicas::default(),
            timing: timing(),
            expected: replicas,
            peers: Vec::new(),
            processes: Vec::new(),
            safety_checker: SafetyChecker::default(),
            failures: Arc::default(),
        };
        for name in ('a'..).take(replicas).map(String::from) {
            sim.peers.push(format!("{name}:8092"));
            sim.add(&name);
        }
        sim
    }

    /// Creates a cluster without hosts whose replicas find each other by a shared host name.
    pub(super) fn with_shared_name(seed: u64, expected: usize) -> Self {
        let mut sim = Self::new(seed, 0);
        sim.expected = expected;
        sim.peers.push(ALL_REPLICAS.to_owned());
        sim
    }

    /// Adds a host without starting its replica.
    pub(super) fn add(&mut self, name: &str) {
        let host = Host {
            name: name.to_owned(),
            address: format!("{name}:8092"),
            disk: SimulatedDisk::default(),
            slowness: Slowness::default(),
            stuttering: Arc::default(),
            newest_version: Version::NEWEST,
            clock_error: 0,
        };
        self.hosts.insert(name.to_owned(), host);
    }

    /// Names of all hosts.
    pub(super) fn names(&self) -> Vec<String> {
        self.hosts.keys().cloned().collect()
    }

    /// Names of hosts with a running replica, including halted ones.
    pub(super) fn running(&self) -> Vec<String> {
        self.replicas.0.lock().unwrap().keys().cloned().collect()
    }

    pub(super) fn raft_id(&self, name: &str) -> u64 {
        self.engine(name).log.identity().raft_id
    }

    pub(super) fn replicas(&self) -> RunningReplicas {
        self.replicas.clone()
    }

    pub(super) fn is_running(&self, name: &str) -> bool {
        self.replicas.find(name).is_some()
    }

    /// Returns the engine of a replica for calls that do not wait. Use [`Simulation::call`] for all others.
    pub(super) fn engine(&self, name: &str) -> Arc<Replica> {
        self.replicas.find(name).unwrap().engine
    }

    pub(super) fn status(&self, name: &str) -> EngineStatus {
        self.engine(name).status()
    }

    pub(super) fn random(&mut self) -> &mut SmallRng {
        &mut self.random
    }

    pub(super) const fn safety_checker(&self) -> &SafetyChecker {
        &self.safety_checker
    }

    /// Starts a replica. It joins the cluster in the background.
    pub(super) async fn start(&mut self, name: &str) {
        if let Err(error) = self.try_start(name).await {
            panic!("{name} does not start: {error}");
        }
    }

    /// Starts a replica, or returns the reason why it does not start.
    pub(super) async fn try_start(&mut self, name: &str) -> Result<(), StartError> {
        let seed = self.random.next_u64();
        assert!(!self.is_running(name), "{name} is already running");
        let host = &self.hosts[name];
        self.network.power_on(name);
        let process = Arc::new(Process::default());
        let transport = SimulatedTransport {
            network: Arc::clone(&self.network),
            host: name.to_owned(),
            process: Arc::clone(&process),
        };
        let options = Options {
            peer: Peer {
                name: host.name.clone(),
                address: host.address.clone(),
                client_address: format!("{name}:8080"),
            },
            formation: Formation {
                peers: self.peers.clone(),
                expected: self.expected,
            },
            transport: Arc::new(transport),
            workers: Arc::new(SlowDisk::new(seed, host.slowness.clone())),
            clock: host_clock(host.clock_error),
            newest_version: host.newest_version,
            settings: String::new(),
            observer: Arc::new(NoopObserver),
            ..options(host.disk.clone(), self.timing.clone())
        };
        let starting = process.run(async move { RaftEngine::start(options).await });
        let engine = match starting.await {
            Ok(Ok(engine)) => engine,
            Ok(Err(error)) => return Err(error),
            Err(ProcessEnded) => panic!("{name} does not start: {:?}", process.panic()),
        };
        let endpoint = Endpoint {
            host: name.to_owned(),
            process: Arc::clone(&process),
            service: engine.peer_service(),
        };
        self.network.listen(&host.address, endpoint);
        let (joining, failures, who) = (Arc::clone(&engine), Arc::clone(&self.failures), name.to_owned());
        process.spawn(async move {
            if let Err(error) = joining.recovered().await {
                failures
                    .lock()
                    .unwrap()
                    .push(format!("{who} could not join: {error}"));
            }
        });
        self.processes.push((name.to_owned(), Arc::clone(&process)));
        let running = RunningReplica { process, engine };
        self.replicas.0.lock().unwrap().insert(name.to_owned(), running);
        Ok(())
    }

    pub(super) async fn start_all(&mut self) {
        for name in self.names() {
            if !self.is_running(&name) {
                self.start(&name).await;
            }
        }
    }

    /// Ends a replica without a shutdown.
    pub(super) fn crash(&mut self, name: &str, crash: Crash) {
        let seed = self.random.next_u64();
        let Some(RunningReplica { process, engine }) = self.replicas.0.lock().unwrap().remove(name) else {
            return;
        };
        self.safety_checker.observe(&engine);
        record_failure(&self.failures, name, &engine);
        self.remove_process(name, &process, crash, seed);
    }

    fn remove_process(&mut self, name: &str, process: &Process, crash: Crash, seed: u64) {
        let host = self.hosts.get_mut(name).unwrap();
        host.disk = match crash {
            Crash::Kill => host.disk.detach(),
            Crash::PowerCut => host.disk.cut_power(seed),
        };
        self.network.stop_listening(name, crash == Crash::PowerCut);
        process.kill();
    }

    /// Stops a replica as on SIGTERM.
    pub(super) async fn stop(&mut self, name: &str) {
        self.call(name, |engine| {
            Box::pin(async move {
                engine.transfer_leadership().await;
                engine.stop().await.unwrap();
            })
        })
        .await
        .unwrap();
        let running = self.replicas.0.lock().unwrap().remove(name).unwrap();
        self.remove_process(name, &running.process, Crash::Kill, 0);
    }

    /// Replaces the disk of a stopped replica by an empty one.
    pub(super) fn wipe(&mut self, name: &str) {
        self.replace_disk(name, SimulatedDisk::default());
    }

    /// Returns the disk of a running replica.
    pub(super) fn running_disk(&self, name: &str) -> &SimulatedDisk {
        assert!(self.is_running(name), "{name} is stopped");
        &self.hosts[name].disk
    }

    /// Returns the disk of a stopped replica.
    pub(super) fn disk(&self, name: &str) -> &SimulatedDisk {
        assert!(!self.is_running(name), "{name} is running");
        &self.hosts[name].disk
    }

    /// Replaces the disk of a stopped replica.
    pub(super) fn replace_disk(&mut self, name: &str, disk: SimulatedDisk) {
        assert!(!self.is_running(name), "{name} is running");
        self.hosts.get_mut(name).unwrap().disk = disk;
    }

    /// Replaces the program of a stopped replica by one that supports data versions up to `newest`.
    pub(super) fn set_newest_version(&mut self, name: &str, newest: Version) {
        assert!(!self.is_running(name), "{name} is running");
        self.hosts.get_mut(name).unwrap().newest_version = newest;
    }

    /// Sets the clock of a stopped replica. A positive error is ahead.
    pub(super) fn set_clock_error(&mut self, name: &str, millis: i64) {
        assert!(!self.is_running(name), "{name} is running");
        self.hosts.get_mut(name).unwrap().clock_error = millis;
    }

    /// Forgets the votes and leaders so far, because they belonged to a copy of the cluster.
    pub(super) fn forget_history(&mut self) {
        self.safety_checker = SafetyChecker::default();
    }

    /// Changes the address of a stopped replica.
    pub(super) fn move_to(&mut self, name: &str, address: &str) {
        assert!(!self.is_running(name), "{name} is running");
        address.clone_into(&mut self.hosts.get_mut(name).unwrap().address);
    }

    /// Sets the configured peer addresses of replicas that start later.
    pub(super) fn set_peers<const N: usize>(&mut self, addresses: [&str; N]) {
        self.peers = addresses.map(str::to_owned).to_vec();
    }

    /// Adds a host whose replica has the same name as an existing one.
    pub(super) fn add_with_replica_name(&mut self, host: &str, name: &str) {
        self.add(host);
        name.clone_into(&mut self.hosts.get_mut(host).unwrap().name);
    }

    /// Slows down the disk of a host by a factor.
    pub(super) fn slow_disk(&self, name: &str, times: u32) {
        self.hosts[name].slowness.set(times);
    }

    /// Alternates between running and halting a replica.
    pub(super) fn stutter(&self, name: &str, run: Duration, halt: Duration) {
        let Some(RunningReplica { process, .. }) = self.replicas.find(name) else {
            return;
        };
        let stuttering = Arc::downgrade(&self.hosts[name].stuttering);
        drop(SimRuntime::spawn(async move {
            while stuttering
                .upgrade()
                .is_some_and(|is_on| is_on.load(Ordering::Relaxed))
            {
                process.halt();
                SimRuntime::sleep(halt).await;
                process.resume();
                SimRuntime::sleep(run).await;
            }
        }));
        self.hosts[name].stuttering.store(true, Ordering::Relaxed);
    }

    /// Ends [`Simulation::stutter`].
    pub(super) fn end_stutter(&self, name: &str) {
        self.hosts[name].stuttering.store(false, Ordering::Relaxed);
    }

    pub(super) fn halt(&self, name: &str) {
        if let Some(running) = self.replicas.find(name) {
            running.process.halt();
        }
    }

    pub(super) fn resume(&self, name: &str) {
        if let Some(running) = self.replicas.find(name) {
            running.process.resume();
        }
    }

    /// Breaks all links of a host in both directions.
    pub(super) fn isolate(&self, name: &str) {
        for other in self.names() {
            if other != name {
                self.network.cut(name, &other);
                self.network.cut(&other, name);
            }
        }
    }

    /// Runs a call in the process of a replica.
    pub(super) fn call<T: Send + 'static>(
        &self,
        name: &str,
        call: impl FnOnce(Arc<Replica>) -> BoxFuture<'static, T>,
    ) -> BoxFuture<'static, Result<T, ProcessEnded>> {
        match self.replicas.find(name) {
            Some(running) => running.call(call),
            None => Box::pin(std::future::ready(Err(ProcessEnded))),
        }
    }

    /// Advances simulated time and checks votes and leaders meanwhile.
    pub(super) async fn advance(&self, duration: Duration) {
        let until = now() + duration;
        loop {
            self.observe();
            let left = until - now();
            if left.is_zero() {
                return;
            }
            SimRuntime::sleep(left.min(Duration::from_millis(20))).await;
        }
    }

    /// Advances time until a condition holds. Fails after `timeout`.
    pub(super) async fn wait_until(&self, what: &str, timeout: Duration, holds: impl Fn(&Self) -> bool) {
        let until = now() + timeout;
        while !holds(self) {
            assert!(
                now() < until,
                "timeout after {timeout:?}: {what}{}",
                self.describe()
            );
            self.advance(Duration::from_millis(20)).await;
        }
    }

    /// Returns the leader if all running replicas agree on it.
    pub(super) fn leader(&self) -> Option<String> {
        let mut leaders = self.running().into_iter().map(|name| self.status(&name).leader);
        let first = leaders.next()??;
        leaders
            .all(|leader| leader.as_ref() == Some(&first))
            .then_some(first)
    }

    /// Waits until all running replicas are ready and agree on a leader, and returns it.
    pub(super) async fn wait_ready(&self, timeout: Duration) -> String {
        self.wait_until("every replica is ready", timeout, |sim| {
            let names = sim.running();
            sim.leader().is_some() && names.iter().all(|name| sim.status(name).not_ready.is_none())
        })
        .await;
        self.leader().unwrap()
    }

    fn observe(&self) {
        for name in self.running() {
            self.safety_checker.observe(&self.engine(&name));
        }
    }

    /// Checks that no process panicked, and that no replica failed except by simulated crashes.
    pub(super) fn assert_no_failures(&self) {
        for (name, process) in &self.processes {
            if let Some(panic) = process.panic() {
                panic!("{name} panicked: {panic}");
            }
        }
        for name in self.running() {
            record_failure(&self.failures, &name, &self.engine(&name));
        }
        let failures = self.failures.lock().unwrap();
        assert!(failures.is_empty(), "{failures:?}");
    }

    /// Waits until a replica has stopped by itself, ends its process, and returns the reason.
    pub(super) async fn expect_failure(&mut self, name: &str, timeout: Duration) -> String {
        self.wait_until("the replica stops", timeout, |sim| {
            sim.engine(name).failure().is_some()
        })
        .await;
        let reason = self.engine(name).failure().unwrap();
        self.crash(name, Crash::Kill);
        self.failures
            .lock()
            .unwrap()
            .retain(|failure| *failure != format!("{name}: {reason}"));
        reason
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for name in self.hosts.keys() {
            let state = match self.replicas.find(name) {
                None => "off".to_owned(),
                Some(running) => format!("{:?}", running.engine.status()),
            };
            text.push_str(&format!("\n  {name}: {state}"));
        }
        text
    }
}

fn record_failure(failures: &Mutex<Vec<String>>, name: &str, engine: &Replica) {
    if let Some(failure) = engine.failure() {
        failures.lock().unwrap().push(format!("{name}: {failure}"));
    }
}

fn host_clock(error: i64) -> Clock {
    Clock::new(move || {
        let elapsed = now().elapsed_since_start().as_millis() as u64;
        Timestamp::from_millis((START + elapsed).saturating_add_signed(error))
    })
}

pub(super) fn random_below(random: &mut SmallRng, bound: u64) -> u64 {
    random.random_range(0..bound)
}
