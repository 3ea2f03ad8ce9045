//! Messages for another replica or cluster, and malformed messages.

use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use futures::StreamExt;
use openraft::type_config::AsyncRuntime;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt};
use zephyrfs_proto::peer::{
    AppendRequest, Ballot, ChangeClusterRequest, DescribeRequest, FormRequest, ForwardRequest,
    ForwardedCommand, GreetRequest, InstallRequest, InstallStart, JoinRequest, LogId, ReadIndexRequest,
    Replica, Route, TransferLeaderRequest, TransferTo, VoteRequest, change_cluster_request, install_request,
};

use super::each_seed;
use super::simulation::{Simulation, random_below};
use super::workload::{CallHistory, Client, register_nodes};
use crate::peers::{PeerError, PeerService};

const LONG: Duration = Duration::from_secs(30);

fn route(sim: &Simulation, to: &str) -> Route {
    let identity = sim.engine(to).log.identity();
    Route {
        cluster_id: identity.cluster_id.clone(),
        from: 7,
        to: identity.raft_id,
    }
}

fn vote(route: Option<Route>, term: u64) -> VoteRequest {
    VoteRequest {
        route,
        ballot: Some(Ballot {
            term,
            node: 7,
            committed: false,
        }),
        last: Some(LogId {
            term,
            index: 1_000_000,
        }),
        leadership_transfer: true,
    }
}

/// Sends one message of each type that has a route.
async fn send_all(peer: &dyn PeerService, route: Option<&Route>) -> Vec<(&'static str, Option<PeerError>)> {
    let route = || route.cloned();
    let append = AppendRequest {
        route: route(),
        ballot: Some(Ballot {
            term: 1_000,
            node: 7,
            committed: true,
        }),
        ..AppendRequest::default()
    };
    let install = InstallRequest {
        step: Some(install_request::Step::Start(InstallStart {
            route: route(),
            ..InstallStart::default()
        })),
    };
    let forward = ForwardRequest {
        route: route(),
        term: 1,
        commands: Vec::new(),
    };
    let transfer = TransferLeaderRequest {
        route: route(),
        from_leader: Some(Ballot {
            term: 1_000,
            node: 7,
            committed: true,
        }),
        last: None,
        next: 7,
    };
    let change = ChangeClusterRequest {
        route: route(),
        change: Some(change_cluster_request::Change::Remove("b".to_owned())),
        within_ms: 100,
    };
    vec![
        ("append", first(peer.append(one(append)).await).await),
        ("vote", peer.vote(vote(route(), 1_000)).await.err()),
        ("pre-vote", peer.pre_vote(vote(route(), 1_000)).await.err()),
        ("transfer", peer.transfer_leader(transfer).await.err()),
        ("install", first(peer.install(one(install)).await).await),
        (
            "read index",
            peer.read_index(ReadIndexRequest { route: route() }).await.err(),
        ),
        ("forward", first(peer.forward(one(forward)).await).await),
        (
            "describe",
            peer.describe(DescribeRequest { route: route() }).await.err(),
        ),
        ("change", peer.change_cluster(change).await.err()),
    ]
}

fn one<T: Send + 'static>(message: T) -> crate::peers::Requests<T> {
    Box::pin(futures::stream::iter([message]))
}

/// Returns the first item of a stream if it is an error.
async fn first<T>(replies: Result<crate::peers::Replies<T>, PeerError>) -> Option<PeerError> {
    match replies {
        Err(error) => Some(error),
        Ok(mut replies) => replies.next().await?.err(),
    }
}

#[test]
fn misrouted_messages_are_rejected() {
    each_seed(0..1, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        let leader = sim.wait_ready(LONG).await;
        for name in sim.names() {
            let right = route(&sim, &name);
            let term = sim.status(&name).term;
            let wrong = [
                Route {
                    cluster_id: "another".to_owned(),
                    ..right.clone()
                },
                Route {
                    cluster_id: String::new(),
                    ..right.clone()
                },
                Route {
                    to: right.to ^ 1,
                    ..right.clone()
                },
                Route {
                    to: 0,
                    ..right.clone()
                },
            ];
            for wrong in wrong {
                let peer = sim.engine(&name).peer_service();
                let sent = sim.call(&name, |_| {
                    Box::pin(async move { send_all(&*peer, Some(&wrong)).await })
                });
                for (what, error) in sent.await.unwrap() {
                    assert!(
                        matches!(error, Some(PeerError::WrongReceiver(_))),
                        "{what}: {error:?}"
                    );
                }
            }
            let peer = sim.engine(&name).peer_service();
            let sent = sim.call(&name, |_| Box::pin(async move { send_all(&*peer, None).await }));
            for (what, error) in sent.await.unwrap() {
                assert!(
                    matches!(error, Some(PeerError::Malformed(_))),
                    "{what}: {error:?}"
                );
            }
            assert_eq!(
                sim.status(&name).term,
                term,
                "a misrouted message changed the term"
            );
        }
        sim.advance(Duration::from_secs(2)).await;
        assert_eq!(sim.leader(), Some(leader));
        sim.assert_no_failures();
    });
}

fn random_bytes(random: &mut SmallRng) -> Vec<u8> {
    let length = random.random_range(0..40);
    (0..length).map(|_| random.random()).collect()
}

fn random_number(random: &mut SmallRng) -> u64 {
    match random.random_range(0..4) {
        0 => 0,
        1 => u64::MAX,
        2 => random.random_range(0..20),
        _ => random.next_u64(),
    }
}

fn log_id(random: &mut SmallRng) -> Option<LogId> {
    random.random_bool(0.7).then(|| LogId {
        term: random.random_range(0..3),
        index: random_number(random),
    })
}

/// Terms are small, because replicas accept them from a valid route and cannot return to an earlier term.
fn ballot(random: &mut SmallRng) -> Option<Ballot> {
    random.random_bool(0.7).then(|| Ballot {
        term: random.random_range(0..2),
        node: if random.random_bool(0.5) {
            7
        } else {
            random_number(random)
        },
        committed: random.random_bool(0.5),
    })
}

/// Sends a well-formed message with random content.
async fn send_random_message(peer: &dyn PeerService, route: Option<Route>, random: &mut SmallRng) {
    match random.random_range(0..11) {
        0 => {
            let request = AppendRequest {
                route,
                ballot: ballot(random),
                previous: log_id(random),
                entries: (0..random.random_range(0..4))
                    .map(|_| random_bytes(random))
                    .collect(),
                committed: log_id(random),
            };
            drop(first(peer.append(one(request)).await).await);
        }
        1 => {
            let request = VoteRequest {
                ballot: ballot(random),
                last: log_id(random),
                ..vote(route, 0)
            };
            drop(peer.vote(request).await);
        }
        2 => {
            let request = VoteRequest {
                ballot: ballot(random),
                last: log_id(random),
                ..vote(route, 0)
            };
            drop(peer.pre_vote(request).await);
        }
        3 => {
            let request = TransferLeaderRequest {
                route,
                from_leader: ballot(random),
                last: log_id(random),
                next: random_number(random),
            };
            drop(peer.transfer_leader(request).await);
        }
        4 => {
            let start = InstallStart {
                route,
                ballot: ballot(random),
                last: log_id(random),
                min_bytes: if random.random_bool(0.2) {
                    random.random()
                } else {
                    0
                },
            };
            let steps = vec![
                Some(install_request::Step::Start(start)),
                Some(install_request::Step::Rows(random_bytes(random))),
                Some(install_request::Step::End(random_bytes(random))),
                None,
            ];
            let skipped = random.random_range(0..steps.len());
            let steps = steps
                .into_iter()
                .skip(skipped)
                .map(|step| InstallRequest { step });
            let steps: Vec<_> = steps.collect();
            let replies = peer.install(Box::pin(futures::stream::iter(steps))).await;
            if let Ok(replies) = replies {
                drop(replies.collect::<Vec<_>>().await);
            }
        }
        5 => drop(peer.read_index(ReadIndexRequest { route }).await),
        6 => {
            let request = ForwardRequest {
                route,
                term: random_number(random),
                commands: vec![ForwardedCommand {
                    request_id: String::new(),
                    number: random_number(random),
                    proposal: random_bytes(random),
                    sent_before: random.random_bool(0.5).then_some(u64::MAX),
                    version: 0,
                }],
            };
            drop(first(peer.forward(one(request)).await).await);
        }
        7 => {
            let sender = random.random_bool(0.7).then(|| Replica {
                raft_id: random_number(random),
                address: String::from_utf8_lossy(&random_bytes(random)).into_owned(),
                ..Replica::default()
            });
            drop(
                peer.greet(GreetRequest {
                    sender,
                    is_probe: false,
                })
                .await,
            );
        }
        8 => {
            let request = FormRequest {
                cluster_id: String::from_utf8_lossy(&random_bytes(random)).into_owned(),
                from: random_number(random),
                to: route.map_or(0, |route| route.to),
            };
            drop(peer.form(request).await);
        }
        9 => {
            // The name stays empty, because a replica with a name would join the cluster.
            let sender = random.random_bool(0.7).then(|| Replica {
                raft_id: random_number(random),
                address: String::from_utf8_lossy(&random_bytes(random)).into_owned(),
                has_log: random.random_bool(0.5),
                cluster_id: String::from_utf8_lossy(&random_bytes(random)).into_owned(),
                ..Replica::default()
            });
            drop(peer.join(JoinRequest { sender }).await);
        }
        _ => {
            let request = ChangeClusterRequest {
                route,
                change: random.random_bool(0.7).then(|| {
                    change_cluster_request::Change::Transfer(TransferTo {
                        name: Some(String::from_utf8_lossy(&random_bytes(random)).into_owned()),
                    })
                }),
                within_ms: random_number(random),
            };
            drop(peer.change_cluster(request).await);
        }
    }
}

#[test]
fn malformed_messages_do_no_harm() {
    each_seed(0..6, |seed| async move {
        let mut sim = Simulation::new(seed, 3);
        sim.start_all().await;
        sim.wait_ready(LONG).await;
        register_nodes(&sim).await;
        for _ in 0..400 {
            let name = sim
                .names()
                .remove(usize::try_from(random_below(sim.random(), 3)).unwrap());
            let has_route = random_below(sim.random(), 10) > 0;
            let route = has_route.then(|| route(&sim, &name));
            let peer = sim.engine(&name).peer_service();
            let mut random = <SmallRng as rand::SeedableRng>::seed_from_u64(sim.random().next_u64());
            let sent = sim.call(&name, |_| {
                Box::pin(async move { send_random_message(&*peer, route, &mut random).await })
            });
            // Some replies depend on the leader or never arrive.
            let _ = SimRuntime::timeout(Duration::from_millis(200), sent).await;
            sim.assert_no_failures();
        }
        sim.wait_ready(LONG).await;
        let history = CallHistory::default();
        Client::new(seed, 1, sim.replicas(), history.clone())
            .write("after", false)
            .await;
        assert_eq!(history.decided(), 1, "{:?}", history.calls());
        sim.assert_no_failures();
    });
}
