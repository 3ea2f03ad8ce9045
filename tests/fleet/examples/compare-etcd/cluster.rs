//! A cluster of three members on this machine, from the start with new data until the members are killed.

use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use crate::api::{Api, Operation, Timers};
use crate::api::{Content, MemberStatus};
use crate::error::CompareError;
use crate::process::{Launch, Process, free_ports};

const MEMBERS: usize = 3;
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of a status request: a suspended member never responds.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Fault that is injected into the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGTERM.
    Terminate,
    /// SIGSTOP.
    Suspend,
}

/// Three members. They are killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Cluster<A> {
    members: Vec<Member<A>>,
    // Declared last: the members write to it, so it must be dropped after them.
    _folder: TempDir,
}

#[derive(Debug)]
struct Member<A> {
    process: Process,
    launch: Launch,
    port: u16,
    /// Connection for status requests, separate from the load.
    probe: A,
}

impl<A: Api> Cluster<A> {
    /// Starts three members with new data in a directory below `folder`. They are not ready yet.
    pub(crate) fn start(program: &Path, folder: &Path, timers: Timers) -> Result<Self, CompareError> {
        let folder = tempfile::Builder::new()
            .prefix("members-")
            .tempdir_in(folder)
            .map_err(CompareError::io(format!(
                "create a directory in {}",
                folder.display()
            )))?;
        let ports = free_ports(MEMBERS * A::PORTS)?;
        let ports: Vec<_> = ports.chunks(A::PORTS).map(<[u16]>::to_vec).collect();
        let member = |number: usize| {
            let own = folder.path().join(number.to_string());
            let launch = A::launch(program, &own, &ports, number, timers)?;
            let port = ports[number][0];
            Ok(Member {
                process: launch.start()?,
                launch,
                port,
                probe: connect(port),
            })
        };
        let members: Result<_, CompareError> = (0..MEMBERS).map(member).collect();
        Ok(Cluster {
            members: members?,
            _folder: folder,
        })
    }

    /// Opens `count` connections, distributed evenly over these members.
    pub(crate) fn connections(&self, members: &[usize], count: usize) -> Vec<A> {
        let ports = members.iter().cycle().map(|member| self.members[*member].port);
        ports.take(count).map(connect).collect()
    }

    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.members.len()).collect()
    }

    /// Waits until all members agree on a leader. Returns the leader and the term.
    pub(crate) async fn leader(&self) -> Result<(usize, u64), CompareError> {
        let until = Instant::now() + READY_TIMEOUT;
        loop {
            let mut statuses = vec![];
            for member in &self.members {
                statuses.push(timeout(STATUS_TIMEOUT, member.probe.status()).await);
            }
            let known: Vec<MemberStatus> = statuses
                .iter()
                .filter_map(|status| status.as_ref().ok()?.as_ref().ok().copied())
                .collect();
            let leading: Vec<_> = (0..known.len())
                .filter(|member| known[*member].is_leader)
                .collect();
            if let ([leader], true) = (leading.as_slice(), known.len() == MEMBERS && agree(&known)) {
                return Ok((*leader, known[*leader].term));
            }
            self.check_timeout(until, || format!("{statuses:?}"))?;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all members have a leader, accept writes and have caught up. Returns the data for reads.
    pub(crate) async fn wait_until_ready(&self) -> Result<A::Dataset, CompareError> {
        let until = Instant::now() + READY_TIMEOUT;
        let (leader, _) = self.leader().await?;
        let mut content = Content::new();
        loop {
            match self.members[leader].probe.keep_alive().await {
                Ok(()) => break,
                Err(status) => self.check_timeout(until, || format!("{status:?}"))?,
            }
            sleep(POLL_INTERVAL).await;
        }
        let dataset = loop {
            match self.members[leader].probe.write_dataset(&mut content).await {
                Ok(dataset) => break dataset,
                Err(status) => self.check_timeout(until, || format!("{status:?}"))?,
            }
            sleep(POLL_INTERVAL).await;
        };
        for member in &self.members {
            for operation in [Operation::Write, Operation::Read] {
                loop {
                    let call = member.probe.call(operation, &dataset, &mut content);
                    match timeout(STATUS_TIMEOUT, call).await {
                        Ok(Ok(())) => break,
                        failure => self.check_timeout(until, || format!("{failure:?}"))?,
                    }
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
        Ok(dataset)
    }

    /// Returns the CPU time that all members have used.
    pub(crate) fn cpu(&self) -> Result<Duration, CompareError> {
        self.members.iter().map(|member| member.process.cpu()).sum()
    }

    pub(crate) fn inject(&self, member: usize, fault: Fault) -> Result<(), CompareError> {
        self.members[member].process.signal(match fault {
            Fault::Kill => Signal::KILL,
            Fault::Terminate => Signal::TERM,
            Fault::Suspend => Signal::STOP,
        })
    }

    fn check_timeout(&self, until: Instant, last: impl FnOnce() -> String) -> Result<(), CompareError> {
        if Instant::now() < until {
            return Ok(());
        }
        Err(CompareError::NotReady {
            system: A::SYSTEM,
            seconds: READY_TIMEOUT.as_secs(),
            last: last(),
            log: self.members[0].launch.last_lines(),
        })
    }
}

fn agree(statuses: &[MemberStatus]) -> bool {
    statuses
        .iter()
        .all(|status| status.has_leader && status.term == statuses[0].term)
}

fn connect<A: Api>(port: u16) -> A {
    A::from_channel(channel(port), port)
}

#[expect(clippy::expect_used, reason = "a number is always a valid port in a URL")]
fn channel(port: u16) -> Channel {
    Endpoint::from_shared(format!("http://127.0.0.1:{port}"))
        .expect("a valid URL")
        .connect_timeout(CONNECT_TIMEOUT)
        .connect_lazy()
}
