//! Keeps callers with public addresses away from a coordinator that asks for no credentials.
//!
//! The machines of registered nodes are the exception. A node behind NAT calls from an address that it has not registered,
//! so its id counts as proof too, if that is too long to guess.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::timeout;
use zephyrfs_runtime::networks::{Networks, is_nearby};
use zephyrfs_runtime::{Throttle, clock};
use zephyrfs_service::{NodeHosts, Service};

use super::gate::Denied;

/// Time for which the list of nodes is used. It is read only when a caller has a public address.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Time for which the addresses of a host name are used.
const MAX_NAME_AGE: Duration = Duration::from_secs(60);

/// Maximum time to read the nodes, and again to resolve their names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

const PARALLEL_LOOKUPS: usize = 16;

/// Length of the random ids that coordinators and `store` make.
const SECRET_ID_LENGTH: usize = 32;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Decides which addresses are admitted.
pub(super) struct Outsiders {
    trusted: Networks,
    known: Mutex<KnownNodes>,
    /// Locked during a refresh, so that concurrent callers share it.
    names: tokio::sync::Mutex<Names>,
    log_throttle: Throttle,
}

#[derive(Default)]
struct KnownNodes {
    /// Time of the last attempt to read the nodes.
    tried_at: Option<Instant>,
    /// By id; `None` until they could be read.
    nodes: Option<HashMap<String, KnownNode>>,
    admitted: HashSet<IpAddr>,
}

struct KnownNode {
    registered: Vec<IpAddr>,
    /// The address from which it has last named its id.
    proven: Option<IpAddr>,
    is_removed: bool,
}

/// The addresses of each host name, and the time of its last lookup.
#[derive(Default)]
pub(super) struct Names(HashMap<String, (Instant, Vec<IpAddr>)>);

impl Outsiders {
    pub(super) fn new(trusted: Networks) -> Self {
        Self {
            trusted,
            known: Mutex::default(),
            names: tokio::sync::Mutex::default(),
            log_throttle: Throttle::new(LOG_INTERVAL),
        }
    }

    /// Returns true unless the address is private or trusted.
    pub(super) fn is_outside(&self, address: IpAddr) -> bool {
        !is_nearby(address) && !self.trusted.contains(address)
    }

    pub(super) fn is_of_node(&self, address: IpAddr) -> bool {
        self.known.lock().admitted.contains(&address)
    }

    pub(super) fn is_stale(&self) -> bool {
        let tried_at = self.known.lock().tried_at;
        tried_at.is_none_or(|at| clock::since(at) >= MAX_AGE)
    }

    /// Reads the nodes again, unless another request has just done so. After a failure, the previous ones stay admitted.
    pub(super) async fn refresh(&self, service: &Service) {
        let mut names = self.names.lock().await;
        if !self.is_stale() {
            return;
        }
        match service.nodes.hosts(Some(clock::now() + LOOKUP_TIMEOUT)).await {
            Ok(nodes) => {
                let hosts: Vec<_> = nodes.iter().flat_map(|node| node.hosts.clone()).collect();
                names.resolve(&hosts, MAX_NAME_AGE).await;
                self.known.lock().replace(nodes, &names);
            }
            Err(error) => tracing::debug!(%error, "Cannot read the addresses of the nodes"),
        }
        self.known.lock().tried_at = Some(clock::now());
    }

    /// Checks that a caller is this node, and admits its address from now on.
    pub(super) fn recognize(&self, address: IpAddr, id: &str) -> Result<(), Denied> {
        if self.known.lock().recognize(address, id) {
            Ok(())
        } else {
            Err(self.refuse(address))
        }
    }

    /// Returns false until the nodes have been read.
    pub(super) fn knows_nodes(&self) -> bool {
        self.known.lock().nodes.is_some()
    }

    pub(super) fn refuse(&self, address: IpAddr) -> Denied {
        if self.log_throttle.allows(clock::now()) {
            tracing::warn!(
                %address,
                "Refused a caller with a public address; if it is yours, add it to auth.trusted_networks"
            );
        }
        Denied::PublicAddress(address)
    }
}

impl KnownNodes {
    fn replace(&mut self, current: Vec<NodeHosts>, names: &Names) {
        let previous = self.nodes.take().unwrap_or_default();
        let mut nodes = HashMap::new();
        self.admitted.clear();
        for NodeHosts {
            id,
            hosts,
            is_removed,
        } in current
        {
            let node = KnownNode {
                registered: hosts.iter().flat_map(|host| names.addresses_of(host)).collect(),
                proven: previous.get(&id).and_then(|node| node.proven),
                is_removed,
            };
            if !is_removed {
                self.admitted
                    .extend(node.registered.iter().copied().chain(node.proven));
            }
            nodes.insert(id, node);
        }
        self.nodes = Some(nodes);
    }

    fn recognize(&mut self, address: IpAddr, id: &str) -> bool {
        let Some(nodes) = &mut self.nodes else {
            return false;
        };
        let is_secret = id.len() >= SECRET_ID_LENGTH;
        if let Some(node) = nodes.get_mut(id).filter(|_| is_secret) {
            node.proven = Some(address);
            if !node.is_removed {
                self.admitted.insert(address);
                return true;
            }
        }
        // Some nodes unregister when they stop, and return with a new id. Their machine is admitted once they have registered.
        let is_returning = |node: &KnownNode| {
            node.is_removed && (node.proven == Some(address) || node.registered.contains(&address))
        };
        nodes.values().any(is_returning)
    }
}

impl Names {
    pub(super) fn addresses_of(&self, host: &str) -> Vec<IpAddr> {
        match host.parse::<IpAddr>() {
            Ok(address) => vec![address.to_canonical()],
            Err(_) => self
                .0
                .get(host)
                .map(|(_, found)| found.clone())
                .unwrap_or_default(),
        }
    }

    /// Looks up the names that are older than `max_age`. A name keeps its addresses while DNS fails.
    pub(super) async fn resolve(&mut self, hosts: &[String], max_age: Duration) {
        let mut due: BTreeSet<String> = hosts.iter().cloned().collect();
        due.retain(|host| host.parse::<IpAddr>().is_err());
        self.0.retain(|name, _| due.contains(name));
        due.retain(|name| {
            self.0
                .get(name)
                .is_none_or(|(at, _)| clock::since(*at) >= max_age)
        });

        let known = Mutex::new(&mut self.0);
        let lookups = stream::iter(due).for_each_concurrent(PARALLEL_LOOKUPS, |name: String| {
            // Noted first, so that names without an answer do not hold up the others in each round.
            known
                .lock()
                .entry(name.clone())
                .or_insert_with(|| (clock::now(), Vec::new()))
                .0 = clock::now();
            let known = &known;
            async move {
                match lookup_host((name.clone(), 0)).await {
                    Ok(found) => {
                        let addresses = found.map(|address| address.ip().to_canonical()).collect();
                        known.lock().insert(name, (clock::now(), addresses));
                    }
                    Err(error) => {
                        tracing::debug!(%error, name, "Cannot resolve the name of a node or replica")
                    }
                }
            }
        });
        if timeout(LOOKUP_TIMEOUT, lookups).await.is_err() {
            tracing::debug!("Some names of nodes or replicas were not resolved in time");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::{KnownNodes, Names, NodeHosts};

    const RANDOM_ID: &str = "5f1d0c3a9b7e42d68a10c4e7f3b29d55";

    fn address(last: u8) -> IpAddr {
        IpAddr::from([203, 0, 113, last])
    }

    fn nodes(is_removed: bool) -> Vec<NodeHosts> {
        let node = |id: &str, host: &str| NodeHosts {
            id: id.to_owned(),
            hosts: vec![host.to_owned()],
            is_removed,
        };
        vec![node("store-1", "203.0.113.1"), node(RANDOM_ID, "192.168.1.2")]
    }

    #[test]
    fn node_is_recognized_by_its_address_or_by_an_id_that_cannot_be_guessed() {
        let mut known = KnownNodes::default();
        known.replace(nodes(false), &Names::default());
        assert!(known.admitted.contains(&address(1)));
        for guess in ["", "store-1", &"0".repeat(32)] {
            assert!(!known.recognize(address(2), guess), "{guess}");
        }
        assert!(!known.admitted.contains(&address(2)));

        assert!(known.recognize(address(2), RANDOM_ID));
        assert!(known.admitted.contains(&address(2)));
        assert!(known.recognize(address(3), RANDOM_ID));
        known.replace(nodes(false), &Names::default());
        assert!(known.admitted.contains(&address(3)));
        assert!(!known.admitted.contains(&address(2)), "the node has moved");
    }

    #[test]
    fn unregistered_node_may_only_return() {
        let mut known = KnownNodes::default();
        known.replace(nodes(true), &Names::default());
        assert!(known.recognize(address(1), "store-1"));
        assert!(known.recognize(address(1), "a-new-id"));
        assert!(!known.recognize(address(2), "store-1"));
        assert!(known.recognize(address(2), RANDOM_ID));
        assert!(known.admitted.is_empty());
    }
}
