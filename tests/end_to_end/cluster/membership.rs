//! Replicas that return with an empty disk, at another address, or after their removal.

use zephyrfs_tests::{ClusterOptions, TestCluster, until_ok};

use super::files::{assert_all_registered, register};

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_lost_disk_rejoins_with_new_raft_id() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(4).await;
    let mut files = vec!["before".to_owned()];
    register(cluster.replica("a").rest(), &files[0]).await;
    let leader = cluster.until_leader().await;
    let lost = cluster.others(&leader)[0].clone();
    let before = cluster.until_healthy().await.member(&lost).unwrap().raft_id;

    cluster.replica_mut(&lost).kill().await;
    cluster.replica_mut(&lost).wipe();
    files.push("meanwhile".to_owned());
    register(cluster.replica(&leader).rest(), &files[1]).await;
    cluster.replica_mut(&lost).start();
    // The replica is a learner before it votes.
    until_ok("the replica without a disk is a learner", async || {
        let status = cluster.replica(&leader).status().await?;
        let is_learner =
            |member: &&zephyrfs_tests::MemberStatus| member.name == lost && member.role == "learner";
        let learner = status.members.iter().find(is_learner).cloned();
        learner.ok_or_else(|| format!("{status:?}"))
    })
    .await;
    files.push("as learner".to_owned());
    register(cluster.replica(&leader).rest(), &files[2]).await;
    let agreed = cluster.until_healthy().await;
    let after = agreed.member(&lost).unwrap().raft_id;
    assert_ne!(
        after, before,
        "a replica that lost its disk must not vote with its old Raft id"
    );
    assert_all_registered(&cluster, &files).await;

    // Its vote counts: it forms a quorum with one other replica.
    let third = cluster
        .others(&leader)
        .into_iter()
        .find(|name| *name != lost)
        .unwrap();
    cluster.replica_mut(&third).kill().await;
    files.push("with its vote".to_owned());
    register(cluster.replica(&lost).rest(), &files[3]).await;
    cluster.replica_mut(&third).start();
    cluster.until_healthy().await;
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

async fn check_address_change(options: ClusterOptions) {
    let mut cluster = TestCluster::start(options).await;
    cluster.register_nodes(4).await;
    let before = cluster.until_healthy().await;
    let mut files = Vec::new();
    // Move a follower, then the leader.
    let leader = before.leader.clone().unwrap();
    for moved in [cluster.others(&leader)[0].clone(), leader] {
        assert_eq!(cluster.replica_mut(&moved).stop().await, Some(0));
        cluster.change_address(&moved);
        files.push(format!("without {moved}"));
        let other = cluster.others(&moved)[0].clone();
        register(cluster.replica(&other).rest(), files.last().unwrap()).await;
        cluster.replica_mut(&moved).start();
        cluster.until_healthy().await;
        let address = cluster.peer_address(&moved);
        let after = until_ok("the members know the new address", async || {
            let status = cluster.replica(&other).status().await?;
            let is_known = status
                .member(&moved)
                .is_some_and(|member| member.address == address);
            if is_known {
                Ok(status)
            } else {
                Err(format!("{status:?}"))
            }
        })
        .await;
        let id = |status: &zephyrfs_tests::ClusterStatus| status.member(&moved).map(|member| member.raft_id);
        assert_eq!(
            id(&after),
            id(&before),
            "the replica has another Raft id at its new address"
        );
        files.push(format!("{moved} at its new address"));
        register(cluster.replica(&moved).rest(), files.last().unwrap()).await;
    }
    assert_all_registered(&cluster, &files).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_rejoins_at_new_port() {
    check_address_change(ClusterOptions::new(3)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test root"]
async fn replica_rejoins_at_new_address() {
    check_address_change(ClusterOptions::new(3).with_links()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn removed_replica_explains_how_to_rejoin_and_joins_with_empty_disk() {
    let mut cluster = TestCluster::start(ClusterOptions::new(3)).await;
    cluster.register_nodes(4).await;
    let leader = cluster.until_leader().await;
    let removed = cluster.others(&leader)[0].clone();
    cluster.replica_mut(&removed).kill().await;
    let status = until_ok(
        "the leader reports that no further replica may fail",
        async || {
            let status = cluster.replica(&leader).status().await?;
            if status.failure_tolerance == 0 {
                Ok(status)
            } else {
                Err(format!("{status:?}"))
            }
        },
    )
    .await;
    assert_eq!(status.members.len(), 3);
    let removal = cluster.replica(&leader).rest();
    let removal = removal
        .request("DELETE", &format!("/api/v1/cluster/members/{removed}"), None)
        .await;
    assert_eq!(removal.status, 200, "{removal:?}");

    cluster.replica_mut(&removed).start();
    let health = cluster.replica(&removed).endpoints().health();
    until_ok(
        "the replica reports that it was removed and what to do",
        async || {
            let response = health.send("GET", "/ready", None).await;
            let response = response.map_err(|error| error.to_string())?;
            let reason = response.body.to_string();
            if response.status == 503 && reason.contains("was removed") && reason.contains("delete its data")
            {
                Ok(())
            } else {
                Err(format!("{response:?}"))
            }
        },
    )
    .await;
    assert_eq!(cluster.replica_mut(&removed).stop().await, Some(0));
    cluster.replica_mut(&removed).wipe();
    cluster.replica_mut(&removed).start();
    cluster.until_healthy().await;
    cluster.end().await;
}
