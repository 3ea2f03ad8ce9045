//! Follows the replicas of a cluster as they come and go.
//!
//! Internal: this serves our own programs, and any release may change it.

use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use zephyrfs_proto::coordinator::{Directory, ListedReplica};
use zephyrfs_proto::following::MAX_REPORTED;
use zephyrfs_tls::from_pem;
use zephyrfs_tls::succession::Offer;

use crate::NodeClient;
pub use crate::replicas::read_directory;

/// Number of addresses that are remembered although the cluster no longer lists them. Instances on PostgreSQL leave the list
/// when they stop, and any of them may be the first to return.
const MAX_FORMER: usize = 8;

/// The pause between attempts at addresses that have not answered doubles between these.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(60);

/// One of the two APIs of the replicas.
pub trait Prober: Sync {
    /// Returns the addresses of this API as `host:port`.
    fn addresses(replica: &ListedReplica) -> &[String];

    /// Asks for the directory at a URL, once.
    fn ask(&self, url: &str) -> impl Future<Output = Option<Directory>> + Send;
}

/// The part of an [`AddressBook`] that is worth keeping across restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Learned {
    /// Id of the cluster.
    pub cluster_id: String,
    /// URLs that it has listed, and that have answered for it. The current ones come first.
    pub urls: Vec<String>,
    /// The explicit URLs through which they were learned.
    pub explicit: Vec<String>,
    /// Ids of the listed replicas that have answered, now or earlier.
    pub reached: Vec<String>,
    /// Ids of the clusters that this one has replaced, the latest one first. Their lost replicas may turn up again.
    pub superseded: Vec<String>,
    /// Id of the invitation with which the node was started; empty if there is none.
    pub invitation: String,
}

impl Learned {
    /// Notes the node's invitation. With a new one, its owner may want it to return to an earlier cluster.
    pub fn set_invitation(&mut self, id: &str) {
        if self.invitation != id {
            id.clone_into(&mut self.invitation);
            self.superseded.clear();
        }
    }

    /// Forgets everything about the current cluster but its id.
    fn leave_cluster(&mut self) {
        let left = std::mem::take(self);
        self.invitation = left.invitation;
        let ids = [&left.cluster_id].into_iter().chain(&left.superseded);
        self.superseded = ids
            .filter(|id| !id.is_empty())
            .take(MAX_FORMER)
            .cloned()
            .collect();
    }
}

/// The URLs of the replicas, without final slashes.
#[derive(Debug)]
pub struct AddressBook {
    /// URLs that the user has chosen. They have priority.
    explicit: Vec<String>,
    /// URLs from an invitation.
    invited: Vec<String>,
    learned: Learned,
    in_use: Vec<String>,
    /// Listed URLs of the replicas that have never answered.
    missing: Vec<String>,
    has_warned_of_superseded: bool,
    retry_at: Instant,
    retry_delay: Duration,
}

/// The result of asking all known addresses.
#[derive(Debug)]
pub struct Survey {
    /// The directory. Its lists are empty unless it came over TLS.
    pub directory: Directory,
}

impl AddressBook {
    /// Creates a book. Other explicit URLs than last time may mean another cluster, so they discard what was learned.
    pub fn new(explicit: Vec<String>, invited: Vec<String>, mut learned: Learned) -> Self {
        if !explicit.is_empty() && explicit != learned.explicit {
            learned.leave_cluster();
        }
        let mut book = Self {
            explicit,
            invited,
            learned,
            in_use: Vec::new(),
            missing: Vec::new(),
            has_warned_of_superseded: false,
            retry_at: Instant::now(),
            retry_delay: FIRST_RETRY,
        };
        // The other addresses may lead to a superseded cluster, so a survey must check them first.
        book.in_use = if book.learned.superseded.is_empty() || book.learned.urls.is_empty() {
            distinct(book.known())
        } else {
            book.learned.urls.clone()
        };
        book
    }

    fn known(&self) -> impl Iterator<Item = &String> {
        self.explicit
            .iter()
            .chain(&self.learned.urls)
            .chain(&self.invited)
    }

    /// Returns the URLs for requests, the best one first. Former ones are left out, because each would delay a failover.
    pub fn in_use(&self) -> &[String] {
        &self.in_use
    }

    /// Returns what should be kept across restarts.
    pub const fn learned(&self) -> &Learned {
        &self.learned
    }

    /// Asks all known addresses, and then those that they list. `current` gets the requests now. Nothing changes unless one answers.
    pub async fn survey<P: Prober>(&mut self, prober: &P, current: &str) -> Option<Survey> {
        let current = current.to_owned();
        let explicit_current = self.explicit.iter().filter(|url| **url == current);
        let asked = distinct(
            explicit_current
                .chain(&self.explicit)
                .chain([&current])
                .chain(self.known())
                .chain(&self.missing),
        );
        let mut answers = ask_all(prober, &asked).await;
        answers.retain(|(url, answer)| self.may_follow(url, answer));
        // Another id is that of a restored cluster, unless the known one still answers.
        let of_known = answers
            .iter()
            .find(|(_, answer)| answer.cluster_id == self.learned.cluster_id);
        let (source, mut directory) = of_known.or(answers.first())?.clone();
        if !NodeClient::is_encrypted(&source) || directory.replicas.is_empty() {
            let directory = Directory {
                version: directory.version,
                ..Directory::default()
            };
            return Some(Survey { directory });
        }

        directory.replicas.truncate(MAX_REPORTED);
        let listed: Vec<String> = directory.replicas.iter().flat_map(urls_of::<P>).collect();
        let mut new = distinct(listed.iter().filter(|url| !asked.contains(url)));
        new.truncate(MAX_REPORTED);
        answers.extend(ask_all(prober, &new).await);
        let (own, foreign): (Vec<_>, Vec<_>) = answers
            .into_iter()
            .partition(|(_, answer)| answer.cluster_id == directory.cluster_id);
        let answering = distinct(own.iter().map(|(url, _)| url));
        let foreign = distinct(foreign.iter().map(|(url, _)| url));
        self.delay_retry(FIRST_RETRY);
        let is_other = !self.learned.urls.is_empty() && self.learned.cluster_id != directory.cluster_id;
        if is_other && directory.is_empty {
            // It may be an accident, so the known cluster stays in the book until this one has files.
            self.missing.clone_from(&self.learned.urls);
            self.in_use = distinct(answering.iter().chain(&self.in_use));
            return Some(Survey { directory });
        }
        self.adopt(&directory.cluster_id, &listed, &answering, &foreign);

        let mut reached = Vec::new();
        let mut missing = Vec::new();
        for replica in &directory.replicas {
            let unconfirmed: Vec<_> = urls_of::<P>(replica)
                .filter(|url| !answering.contains(url))
                .collect();
            if unconfirmed.is_empty()
                || self.learned.reached.contains(&replica.id)
                || own.iter().any(|(_, answer)| answer.responder == replica.name)
            {
                reached.push(replica.id.clone());
            } else {
                missing.extend(unconfirmed);
            }
        }
        self.missing = distinct(missing.iter().take(MAX_REPORTED));
        self.learned.reached = reached;
        Some(Survey { directory })
    }

    fn may_follow(&mut self, url: &String, answer: &Directory) -> bool {
        // At an address of the current cluster, an operator has put the earlier data back on purpose.
        if !self.learned.superseded.contains(&answer.cluster_id) || self.in_use.contains(url) {
            return true;
        }
        if !std::mem::replace(&mut self.has_warned_of_superseded, true) {
            tracing::warn!(
                url,
                "An earlier cluster answers, and is ignored; to return to it, restart with its address or with a new invitation"
            );
        }
        false
    }

    /// Starts to use the listed URLs that have answered for this cluster, now or earlier.
    fn adopt(&mut self, cluster_id: &str, listed: &[String], answering: &[String], foreign: &[String]) {
        if cluster_id != self.learned.cluster_id {
            self.learned.leave_cluster();
            self.learned.superseded.retain(|id| id != cluster_id);
        }
        let mut earlier = std::mem::take(&mut self.learned.urls);
        earlier.retain(|url| !foreign.contains(url));
        let confirmed = distinct(
            listed
                .iter()
                .filter(|url| answering.contains(url) || earlier.contains(url)),
        );
        earlier.retain(|url| !confirmed.contains(url));
        earlier.sort_by_key(|url| !answering.contains(url));
        earlier.truncate(MAX_FORMER);
        cluster_id.clone_into(&mut self.learned.cluster_id);
        self.learned.urls = [&confirmed[..], &earlier].concat();
        self.learned.explicit.clone_from(&self.explicit);
        let explicit = self
            .explicit
            .iter()
            .filter(|url| self.learned.superseded.is_empty() && !foreign.contains(url));
        self.in_use = distinct(answering.iter().chain(&confirmed).chain(explicit));
    }

    /// Returns true if a survey would improve something: a missing replica answers, or an explicit URL while `current` is none.
    /// This asks them less and less often.
    pub async fn has_better_address(&mut self, prober: &impl Prober, current: &str) -> bool {
        let mut awaited = self.missing.clone();
        if !self.explicit.iter().any(|url| url == current) {
            awaited.extend_from_slice(&self.explicit);
        }
        if awaited.is_empty() || Instant::now() < self.retry_at {
            return false;
        }
        self.delay_retry((self.retry_delay * 2).min(LAST_RETRY));
        let answers = ask_all(prober, &awaited).await;
        answers
            .iter()
            .any(|(_, answer)| answer.cluster_id == self.learned.cluster_id)
    }

    fn delay_retry(&mut self, delay: Duration) {
        self.retry_delay = delay;
        self.retry_at = Instant::now() + delay;
    }
}

impl Survey {
    /// Returns the certificates of the directory.
    pub fn offer(&self) -> Offer {
        offer_in(&self.directory)
    }
}

/// Returns the certificates in a directory.
pub fn offer_in(directory: &Directory) -> Offer {
    let Directory {
        authorities,
        intermediates,
        replicas,
        ..
    } = directory;
    Offer {
        authorities: from_pem(&authorities.concat()),
        intermediates: from_pem(&intermediates.concat()),
        servers: replicas
            .iter()
            .flat_map(|replica| from_pem(&replica.certificate))
            .collect(),
    }
}

fn urls_of<P: Prober>(replica: &ListedReplica) -> impl Iterator<Item = String> {
    P::addresses(replica)
        .iter()
        .map(|address| format!("https://{address}"))
}

async fn ask_all(prober: &impl Prober, urls: &[String]) -> Vec<(String, Directory)> {
    let answers = join_all(urls.iter().map(|url| prober.ask(url))).await;
    urls.iter()
        .zip(answers)
        .filter_map(|(url, answer)| Some((url.clone(), answer?)))
        .collect()
}

fn distinct<'u>(urls: impl Iterator<Item = &'u String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    urls.filter(|url| seen.insert(*url)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use zephyrfs_proto::coordinator::{Directory, ListedReplica};

    use super::{AddressBook, LAST_RETRY, Learned, Prober};

    /// Each letter is a host. Those that run list the same replicas, and capitals answer for another cluster.
    /// That of `E` is empty. A listed capital is a replacement on the same host.
    struct Hosts {
        listed: &'static str,
        running: &'static str,
    }

    impl Prober for Hosts {
        fn addresses(replica: &ListedReplica) -> &[String] {
            &replica.grpc_addresses
        }

        async fn ask(&self, url: &str) -> Option<Directory> {
            let host = self
                .running
                .chars()
                .find(|host| url.ends_with(host.to_ascii_lowercase()))?;
            let list = |name: char| ListedReplica {
                name: name.into(),
                id: name.into(),
                grpc_addresses: vec![name.to_ascii_lowercase().into()],
                ..Default::default()
            };
            Some(Directory {
                cluster_id: host.is_uppercase().to_string(),
                responder: host.into(),
                is_empty: host == 'E',
                replicas: self.listed.chars().map(list).collect(),
                ..Directory::default()
            })
        }
    }

    fn urls(hosts: &str) -> Vec<String> {
        hosts.chars().map(|host| format!("https://{host}")).collect()
    }

    #[tokio::test]
    async fn only_addresses_that_have_answered_for_this_cluster_are_used() {
        let mut book = AddressBook::new(Vec::new(), urls("a"), Learned::default());
        let steps = [
            (
                "c is behind a firewall, and d in another cluster",
                "abcd",
                "abD",
                "ab",
                "ab",
            ),
            ("b is down", "abc", "ac", "acb", "abc"),
            ("its replacement is behind a firewall", "aBc", "ac", "acb", "ac"),
            ("no new address answers", "xy", "a", "a", ""),
            ("all are down", "", "", "a", ""),
            ("a former one returns", "b", "b", "b", "b"),
            ("z is not ready yet", "bz", "b", "b", "b"),
            ("it is, and b is lost", "bz", "z", "zb", "bz"),
            ("an empty cluster has the first address", "b", "Ab", "b", "b"),
            ("the cluster was recovered there", "a", "A", "a", "a"),
        ];
        for (step, listed, running, in_use, reached) in steps {
            let current = book.in_use()[0].clone();
            let survey = book.survey(&Hosts { listed, running }, &current).await;
            assert_eq!(book.in_use(), urls(in_use), "{step}");
            assert_eq!(
                survey
                    .map(|_| book.learned().reached.concat())
                    .unwrap_or_default(),
                reached,
                "{step}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn explicit_address_has_priority_whenever_it_answers() {
        let all = Hosts {
            listed: "ab",
            running: "ab",
        };
        let mut book = AddressBook::new(urls("b"), Vec::new(), Learned::default());
        book.survey(&all, "https://b").await.unwrap();
        book.survey(&Hosts { running: "a", ..all }, "https://b")
            .await
            .unwrap();
        assert_eq!(book.in_use(), urls("ab"));

        tokio::time::advance(LAST_RETRY).await;
        assert!(book.has_better_address(&all, "https://a").await);
        book.survey(&all, "https://a").await.unwrap();
        assert_eq!(book.in_use(), urls("ba"));

        for (explicit, expected) in [("b", "ba"), ("z", "z")] {
            let restarted = AddressBook::new(urls(explicit), Vec::new(), book.learned().clone());
            assert_eq!(restarted.in_use(), urls(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn empty_cluster_that_answers_during_an_outage_is_left_afterwards() {
        let mut book = AddressBook::new(urls("e"), Vec::new(), Learned::default());
        for (listed, running) in [("eb", "eb"), ("e", "E")] {
            book.survey(&Hosts { listed, running }, "https://e")
                .await
                .unwrap();
        }
        tokio::time::advance(LAST_RETRY).await;
        let both = Hosts {
            listed: "eb",
            running: "Eb",
        };
        assert!(book.has_better_address(&both, "https://e").await);
        book.survey(&both, "https://e").await.unwrap();
        assert_eq!(book.in_use(), urls("b"));
    }

    #[tokio::test]
    async fn superseded_cluster_is_followed_only_at_an_address_of_its_successor() {
        let mut book = AddressBook::new(urls("b"), urls("c"), Learned::default());
        let steps = [
            ("the first cluster", "abc", "abc", "bca"),
            ("it was recovered", "a", "A", "a"),
            ("lost replicas turn up during an outage", "abc", "bc", "a"),
            ("the old data is put back", "abc", "abc", "a"),
        ];
        for (step, listed, running, in_use) in steps {
            let current = book.in_use()[0].clone();
            let survey = book.survey(&Hosts { listed, running }, &current).await;
            assert_eq!(survey.is_none(), running == "bc", "{step}");
            assert_eq!(book.in_use(), urls(in_use), "{step}");
            let restarted = AddressBook::new(urls("b"), urls("c"), book.learned().clone());
            assert_eq!(restarted.in_use().len(), in_use.len(), "{step}");
        }
    }

    #[tokio::test]
    async fn only_a_new_invitation_leads_back_to_a_superseded_cluster() {
        let mut learned = Learned::default();
        let starts = [
            ("first", "a", true),
            ("second", "B", true),
            ("second", "a", false),
            ("third", "a", true),
        ];
        for (invitation, running, is_followed) in starts {
            learned.set_invitation(invitation);
            let mut book = AddressBook::new(Vec::new(), urls("ab"), learned);
            let current = book.in_use()[0].clone();
            let survey = book
                .survey(
                    &Hosts {
                        listed: running,
                        running,
                    },
                    &current,
                )
                .await;
            assert_eq!(survey.is_some(), is_followed, "{invitation} {running}");
            learned = book.learned().clone();
        }
    }

    #[tokio::test]
    async fn nothing_is_learned_without_tls() {
        let mut book = AddressBook::new(vec!["http://a".to_owned()], Vec::new(), Learned::default());
        let survey = book
            .survey(
                &Hosts {
                    listed: "ab",
                    running: "ab",
                },
                "http://a",
            )
            .await
            .unwrap();
        assert!(survey.directory.replicas.is_empty());
        assert_eq!(book.in_use(), ["http://a"]);
    }
}
