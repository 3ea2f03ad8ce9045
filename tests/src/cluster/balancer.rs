//! One address for all replicas of a cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::TestReplica;
use crate::balancer::{Balancer, Probe};
use crate::wait::until;

/// Time for which a replica still gets new connections after it has stopped being ready.
const GRACE: Duration = Duration::from_secs(1);

/// A balancer for the gRPC and REST APIs that follows `/ready`.
pub(crate) struct ClusterBalancer {
    balancer: Balancer,
    replicas: usize,
}

impl ClusterBalancer {
    pub(super) async fn start(replicas: &[TestReplica]) -> Self {
        let free_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let balancer = Balancer::start(&[free_port; 2]).await;
        for replica in replicas {
            let endpoints = replica.endpoints();
            let address = |port| SocketAddr::from((endpoints.host, port));
            let probe = Probe {
                address: address(endpoints.health),
                path: "/ready".to_owned(),
                grace: GRACE,
            };
            let targets = vec![address(endpoints.grpc), address(endpoints.rest)];
            balancer.add(replica.name(), targets, probe);
        }
        Self {
            balancer,
            replicas: replicas.len(),
        }
    }

    pub(crate) fn grpc_url(&self) -> String {
        format!("http://{}", self.balancer.addresses()[0])
    }

    pub(crate) fn rest_url(&self) -> String {
        format!("http://{}", self.balancer.addresses()[1])
    }

    /// Waits until all replicas get new connections.
    pub(crate) async fn until_all_ready(&self) {
        until("the balancer uses all replicas", async || {
            (self.balancer.ready_members().len() == self.replicas).then_some(())
        })
        .await;
    }
}
