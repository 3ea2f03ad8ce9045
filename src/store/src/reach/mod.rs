//! Keeps a joined node reachable: follows its addresses, has them checked, and uses relays while no direct one works.

mod addresses;
mod observer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use zephyrfs_agent::SharedLinks;
use zephyrfs_relay::{DEFAULT_PORT, Tunnels};
use zephyrfs_runtime::interfaces::Interfaces;
use zephyrfs_runtime::{Throttle, clock};
use zephyrfs_tls::Credentials;

use crate::node::{News, Node, Profile};
pub(crate) use addresses::OwnAddress;
use addresses::{Candidate, Check, Origin, Place, describe, rank};
use observer::Observer;

/// Heartbeat intervals between two checks of the addresses.
const CHECK_INTERVAL: u32 = 12;
/// First pause while no direct address works. The volunteer may be changing the router right now.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Time for which a registration waits for new tunnels. Each registration costs an inventory.
const TUNNEL_TIME: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_hours(1);

/// The way in which others reach the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "way", rename_all = "snake_case")]
pub(crate) enum Reach {
    Direct { address: String },
    Relayed { relay: String },
    Unreachable { advice: String },
}

/// Follows the addresses of a joined node.
pub(crate) struct Reacher {
    node: Arc<Node>,
    own: OwnAddress,
    profile: watch::Sender<Profile>,
    observer: Observer,
    tunnels: Tunnels,
    place: Place,
    /// The relays that the node may use.
    relays: Vec<String>,
    /// The addresses at those of them that have a tunnel.
    relayed: Vec<Candidate>,
    /// The last check of each URL.
    checks: BTreeMap<String, Check>,
    /// The working address that the log has named last.
    announced: Option<Candidate>,
    warnings: Throttle,
    /// The result for `store status`.
    reach: watch::Sender<Option<Reach>>,
}

impl Reacher {
    pub(crate) fn new(
        node: Arc<Node>,
        own: OwnAddress,
        profile: watch::Sender<Profile>,
        links: SharedLinks,
        credentials: Credentials,
        tunnels: Tunnels,
        reach: watch::Sender<Option<Reach>>,
    ) -> Self {
        Self {
            node,
            own,
            profile,
            observer: Observer::new(links, credentials, tunnels.server_name()),
            tunnels,
            place: Place::default(),
            relays: Vec::new(),
            relayed: Vec::new(),
            checks: BTreeMap::new(),
            announced: None,
            warnings: Throttle::new(WARNING_INTERVAL),
            reach,
        }
    }

    /// Runs for ever. Drops `first_survey` once the first attempt to find the addresses has ended.
    pub(crate) async fn run(mut self, first_survey: oneshot::Sender<()>) {
        let mut first_survey = Some(first_survey);
        let mut news = self.node.news();
        let mut pause = RETRY_DELAY;
        loop {
            let directory = news.borrow_and_update().directory.clone();
            let result = self.survey().await;
            // The first check may have met a certificate that was about to be renewed.
            let may_warn = first_survey.take().is_none();
            if let Err(error) = result {
                tracing::debug!(error = error.message(), "Cannot have the addresses checked");
                sleep(RETRY_DELAY).await;
                continue;
            }
            self.announce(may_warn);

            let longest = RETRY_DELAY.max(self.node.heartbeat_interval() * CHECK_INTERVAL);
            let wait = if self.has_public_address() {
                longest
            } else {
                pause.min(longest)
            };
            pause = if self.has_public_address() {
                RETRY_DELAY
            } else {
                wait * 2
            };
            self.until_change(&mut news, directory, wait).await;
        }
    }

    /// Follows the tunnels until the node's place or its relays may have changed, or the next check is due.
    async fn until_change(
        &mut self,
        news: &mut watch::Receiver<News>,
        directory: Option<String>,
        wait: Duration,
    ) {
        let began = Instant::now();
        loop {
            tokio::select! {
                () = sleep(wait.saturating_sub(began.elapsed())) => return,
                () = self.tunnels.until(|tunnels| addresses_at(tunnels) != self.relayed) => {
                    self.check_tunnels().await;
                    self.announce(true);
                }
                Ok(()) = news.changed() => {
                    let latest = news.borrow_and_update().clone();
                    if latest.directory != directory || self.has_moved(&latest).await {
                        return;
                    }
                }
            }
        }
    }

    async fn has_moved(&self, news: &News) -> bool {
        let place = &self.place;
        news.seen_ip
            .as_ref()
            .is_some_and(|ip| ip.parse().ok() != place.seen_ip)
            || Interfaces::current() != place.interfaces
            || self.observer.replica_hosts() != place.replica_hosts
            || self
                .observer
                .ask_outsider()
                .await
                .is_some_and(|ip| Some(ip) != place.public_ip)
    }

    async fn survey(&mut self) -> Result<(), Status> {
        self.locate().await?;
        let mut direct = self.own.candidates(&self.place);
        let by_name = self.by_host_name();
        if self.needs_host_name(&direct) {
            // Side by side, because each failure takes seconds.
            self.check(&[&direct[..], std::slice::from_ref(&by_name)].concat())
                .await;
        } else {
            self.check(&direct).await;
        }
        if self.needs_host_name(&direct) {
            direct.push(by_name);
        }
        self.checks.retain(|url, _| {
            direct
                .iter()
                .chain(&self.relayed)
                .any(|candidate| candidate.url == *url)
        });

        // An owner who has chosen an address that works, such as one in a VPN, wants no other way in.
        let has_own_way = self.own.listening.ip().is_loopback()
            || !self.own.is_open() && self.checks.get(&self.own.url).is_some_and(|check| check.works());
        let needs_relay = !self.has_public_address() && !has_own_way;
        self.tunnels.use_relays(if needs_relay {
            self.relays.clone()
        } else {
            Vec::new()
        });
        // A later tunnel is registered when it opens.
        let _are_settled = timeout(TUNNEL_TIME, self.tunnels.until(Tunnels::are_settled)).await;
        self.check_tunnels().await;
        Ok(())
    }

    /// Finds out where the node is. A new public address is registered at once, because the router keeps its settings.
    async fn locate(&mut self) -> Result<(), Status> {
        let seen = self.observer.observe(&self.place).await?;
        let before = self.place.clone();
        self.place = Place {
            seen_ip: seen.seen_ip,
            public_ip: seen.public_ip,
            interfaces: Interfaces::current(),
            replica_hosts: self.observer.replica_hosts(),
        };
        self.relays = seen.relays;
        if self.relays.is_empty() {
            let hosts = self.place.replica_hosts.iter();
            self.relays = hosts.map(|host| format!("{host}:{DEFAULT_PORT}")).collect();
        }
        if let (Some(old), Some(new)) = (before.public_ip, seen.public_ip)
            && old != new
        {
            self.tunnels.renew();
            let is_same_router = before.interfaces.ipv4 == self.place.interfaces.ipv4;
            let ipv6 = before.interfaces.ipv6.zip(self.place.interfaces.ipv6);
            for (old, new) in ipv6
                .map(|(old, new)| (old.into(), new.into()))
                .into_iter()
                .chain([(old, new)])
            {
                let check = self
                    .checks
                    .remove(&self.own.url_at(old))
                    .filter(|_| is_same_router);
                self.checks
                    .insert(self.own.url_at(new), check.unwrap_or(Check::Untested));
            }
            self.publish();
        }
        Ok(())
    }

    async fn check_tunnels(&mut self) {
        self.relayed = addresses_at(&self.tunnels);
        self.check(&self.relayed.clone()).await;
        self.publish();
    }

    async fn check(&mut self, candidates: &[Candidate]) {
        let mut checking = Vec::new();
        for candidate in candidates {
            if candidate.origin != Origin::Lan {
                let check = self
                    .observer
                    .check(candidate, self.checks.get(&candidate.url).copied());
                checking.push(async { (candidate.url.clone(), check.await) });
            }
        }
        let results = join_all(checking).await;
        self.checks.extend(results);
    }

    fn works(&self, candidate: &Candidate) -> bool {
        self.checks.get(&candidate.url).is_some_and(|check| check.works())
    }

    /// In a network of containers, only the host name may work.
    fn needs_host_name(&self, others: &[Candidate]) -> bool {
        self.own.is_open() && !others.iter().any(|candidate| self.works(candidate))
    }

    fn by_host_name(&self) -> Candidate {
        Candidate {
            url: self.own.url.clone(),
            origin: Origin::HostName,
        }
    }

    fn ranked(&self) -> Vec<(Candidate, Check)> {
        let mut candidates = self.own.candidates(&self.place);
        let by_name = self.by_host_name();
        if candidates.iter().all(|other| other.url != by_name.url) {
            candidates.push(by_name);
        }
        candidates.extend(self.relayed.iter().cloned());
        rank(candidates, &self.checks)
    }

    fn has_public_address(&self) -> bool {
        let mut ranked = self.ranked().into_iter();
        ranked
            .any(|(candidate, check)| check == Check::Public && !matches!(candidate.origin, Origin::Relay(_)))
    }

    /// Has the node register its addresses, if they have changed.
    fn publish(&self) {
        let ranked = self.ranked();
        if ranked.is_empty() {
            return;
        }
        self.profile
            .send_modify(|profile| describe(profile, &ranked, self.place.public_ip));
    }

    /// Tells the volunteer how others reach the node, or what to change.
    fn announce(&mut self, may_warn: bool) {
        let port = self.own.listening.port();
        let best = self.ranked().into_iter().next().map(|(candidate, _)| candidate);
        let address = best.as_ref().map(|best| best.url.clone());
        let working = best.filter(|best| self.works(best));
        match working.as_ref().map(|candidate| &candidate.origin) {
            Some(_) if working == self.announced => self.warnings = Throttle::new(WARNING_INTERVAL),
            Some(Origin::Relay(relay)) => tracing::info!(
                address,
                relay,
                port,
                "Others reach this node through a relay. For direct connections, forward the port in the router"
            ),
            Some(_) => tracing::info!(address, "The coordinator can reach this node"),
            None if may_warn && self.warnings.allows(clock::now()) => tracing::warn!(
                address,
                seen_ip = self.place.seen_ip.map(|ip| ip.to_string()),
                port,
                relays = describe_relays(&self.tunnels),
                "Others cannot reach this node. Open the port in the firewall and forward it in the router, correct --advertise and --listen, or ask the operator for a relay"
            ),
            None => {}
        }
        self.reach.send_replace(Some(self.reach_at(working.clone())));
        self.announced = working;
    }

    fn reach_at(&self, working: Option<Candidate>) -> Reach {
        match working {
            Some(Candidate {
                origin: Origin::Relay(relay),
                ..
            }) => Reach::Relayed { relay },
            Some(Candidate { url, .. }) => Reach::Direct { address: url },
            None => {
                let port = self.own.listening.port();
                let mut advice = format!(
                    "open port {port} in the firewall and forward it in the router, or ask the operator for a relay"
                );
                let relays = describe_relays(&self.tunnels);
                if !relays.is_empty() {
                    advice += &format!(" ({relays})");
                }
                Reach::Unreachable { advice }
            }
        }
    }
}

fn addresses_at(tunnels: &Tunnels) -> Vec<Candidate> {
    let states = tunnels.states().into_iter();
    states
        .filter_map(|(relay, port)| Some(Candidate::at_relay(&relay, port.ok()?)))
        .collect()
}

/// Says why the relays do not help.
fn describe_relays(tunnels: &Tunnels) -> String {
    let describe = |(relay, state)| match state {
        Ok(port) => format!("{relay}: its port {port} cannot be reached"),
        Err(reason) => format!("{relay}: {reason}"),
    };
    tunnels
        .states()
        .into_iter()
        .map(describe)
        .collect::<Vec<_>>()
        .join("; ")
}
