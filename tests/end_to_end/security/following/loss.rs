//! The only replica is lost right after it has acknowledged changes, or comes back in a wrong state.

use futures::future::join_all;
use serde_json::Value;
use zephyrfs_tests::{PostgresServer, TestStore, until_ok};

use super::site::{Site, backups_on, problem};

/// Starts one replica with the default schedule of backups, and nodes that have their first ones.
async fn network(site: &mut Site, nodes: &[&str]) -> Vec<TestStore> {
    site.settings.retain(|setting| !setting.starts_with("backup."));
    site.init().await;
    let stores = join_all(nodes.iter().map(|id| site.join(id))).await;
    for store in &stores {
        until_ok("the node has a backup", async || site.kept_backup(store).await).await;
    }
    stores
}

/// Runs the replica in a folder until it stops with an error, and returns its log.
async fn refusal_in(site: &Site, folder: &str) -> String {
    let listening =
        ["grpc", "http", "health", "cluster"].map(|part| format!("--set={part}.listen_address=127.0.0.1"));
    let script = format!("cd {folder}; timeout 60 coordinator {} >&2", listening.join(" "));
    site.shell.run(&script).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn recovery_has_the_last_changes_needs_no_further_step_and_stops_the_old_replica() {
    let mut site = Site::new();
    let mut stores = network(&mut site, &["n1", "n2", "n3"]).await;
    stores.push(site.join("n4").await);
    let thief = site
        .shell
        .ask("coordinator token create thief --role client")
        .await;
    let thief: Value = serde_json::from_str(&thief).unwrap();
    site.shell
        .ask(&format!(
            "for id in gone photo; do echo old | coordinator file put - --id $id; done
             coordinator user add ana --quota 1GB; coordinator policy set ana/ --copies 2
             coordinator file delete gone; coordinator token revoke {}
             echo new | coordinator file put - --id photo",
            thief["id"]
        ))
        .await;
    site.kill(1).await;
    site.shell
        .ask(&format!("cp -r machines/{} old", site.name(1)))
        .await;
    site.lose_everything().await;

    let report = site.recover(&[1], "--nodes 3 --wait 1s").await.unwrap();
    assert!(
        report.contains("The recovery is complete") && !report.contains("deletions"),
        "{report}"
    );
    site.start(&[1]).await;
    assert_eq!(
        site.until_succeeds("coordinator file get photo --to -").await,
        "new"
    );
    let state =
        "coordinator file list; coordinator token list; coordinator user list; coordinator policy list";
    let state = site.shell.ask(state).await;
    assert!(
        state.contains("ana/") && !state.contains("thief") && !state.contains("gone"),
        "{state}"
    );
    assert!(
        site.shell
            .ask("coordinator file list --deleted")
            .await
            .contains("gone")
    );
    site.until_status("nothing is left to do", |status| {
        status["problems"] == serde_json::json!([])
    })
    .await;

    // A friend leaves.
    site.shell.ask("coordinator node drain n1 --wait").await;
    stores[0].kill().await;
    site.shell
        .ask("echo later | coordinator file put - --id later")
        .await;

    site.kill(1).await;
    for _ in 0..2 {
        let refusal = refusal_in(&site, "old").await;
        assert!(refusal.contains("this server was replaced"), "{refusal}");
        // The second start needs no node to know that.
        stores.clear();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn recovery_without_a_holder_names_it_and_can_be_repeated_when_it_is_back() {
    let mut site = Site::new();
    let mut stores = network(&mut site, &["n1", "n2"]).await;
    site.shell
        .ask("echo new | coordinator file put - --id photo --durability 2")
        .await;
    stores[0].kill().await;
    site.until_succeeds("echo later | coordinator file put - --id only-on-n2 --durability 1")
        .await;
    stores[1].kill().await;
    let change = site
        .shell
        .ask("coordinator policy set photos/ --copies 3 2>&1")
        .await;
    assert!(
        change.contains("this change exists only on the server"),
        "{change}"
    );
    site.lose_everything().await;
    stores[0].launch();

    let report = site.recover(&[1], "--nodes 1 --wait 0s").await.unwrap();
    for expected in [
        "changes after 20",
        "n2; they may have a newer backup",
        "coordinator deletions keep",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    site.start(&[1]).await;
    site.until_status("deletions are on hold", |status| {
        problem(status, "deletions_on_hold").is_some()
    })
    .await;

    // The holder returns after the recovered cluster has sent its own backups.
    stores[1].launch();
    site.until_status("the newer backup is named", |status| {
        problem(status, "newer_backup").is_some()
    })
    .await;
    site.until_backed_up(&stores).await;
    site.lose_everything().await;
    let refusal = site.recover(&[1], "--wait 0s").await.unwrap_err();
    let (_, advice) = refusal
        .split_once("n2 has changes that the recovery")
        .expect(&refusal);
    let option = &advice[advice.find("--cluster").unwrap()..][.."--cluster 0123456789abcdef".len()];
    site.recover(&[1], &format!("--wait 0s {option}")).await.unwrap();
    site.start(&[1]).await;
    assert_eq!(
        site.until_succeeds("coordinator file get only-on-n2 --to -")
            .await,
        "later"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_without_its_data_does_not_start_empty() {
    let mut site = Site::new();
    let _stores = network(&mut site, &["n1"]).await;
    let folder = format!("machines/{}", site.name(1));
    site.until_succeeds(&format!("test -e {folder}/has-data")).await;
    site.kill(1).await;

    site.shell.ask(&format!("mv {folder}/data unmounted")).await;
    let refusal = refusal_in(&site, &folder).await;
    assert!(refusal.contains("has-data shows that it had data"), "{refusal}");
    site.shell
        .ask(&format!("test ! -e {folder}/data/coordinator.db"))
        .await;

    // Read-only keys, as in a container, have no such file.
    site.shell.ask(&format!("rm {folder}/has-data")).await;
    let refusal = refusal_in(&site, &folder).await;
    assert!(refusal.contains("a storage node has its backup"), "{refusal}");

    site.shell
        .ask(&format!("rm -r {folder}/data; mv unmounted {folder}/data"))
        .await;
    site.start(&[1]).await;
    site.until_succeeds("echo new | coordinator file put - --id new --durability 1")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn status_warns_until_the_operator_has_entered_the_current_recovery_key() {
    let mut site = Site::new();
    let _stores = network(&mut site, &["n1"]).await;
    let warns = |status: &Value| problem(status, "kit_unconfirmed").is_some();
    site.until_status("the key is unconfirmed", warns).await;

    let own = format!(
        "coordinator backup confirm machines/{}/recovery.key",
        site.name(1)
    );
    for (script, expected) in [
        (own.as_str(), "the server's own file"),
        (
            "coordinator key create other; coordinator backup confirm other",
            "another recovery key",
        ),
        (
            "head -c 40 cluster/ca/recovery.key | coordinator backup confirm",
            "complete recovery key",
        ),
    ] {
        let refusal = site.shell.run(script).await.unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
    site.shell
        .ask("coordinator backup confirm cluster/ca/recovery.key")
        .await;
    site.until_status("the key is confirmed", |status| !warns(status))
        .await;

    site.kill(1).await;
    site.shell
        .ask(&format!("cp other cluster/{}/recovery.key", site.name(1)))
        .await;
    site.start(&[1]).await;
    site.until_status("the new key is unconfirmed", warns).await;
}

/// The nodes get no whole backup for five minutes, so only changes can reach them.
async fn nodes_follow_within_seconds(mut site: Site, further_replicas: &[u8]) {
    let stores = network(&mut site, &["n1"]).await;
    if !further_replicas.is_empty() {
        site.add(further_replicas).await;
    }
    site.until_succeeds("echo old | coordinator file put - --id gone --durability 1")
        .await;
    site.shell
        .ask("coordinator file delete gone; for id in a b; do echo new | coordinator file put - --id $id --durability 1; done")
        .await;
    let backups = backups_on(&stores[0]);
    let dry_run = format!(
        "coordinator backup recover {} --dry-run --from {} | grep 'Files *2$'",
        site.addresses(&[1]),
        backups[0].display()
    );
    site.until_succeeds(&dry_run).await;
    assert_eq!(backups_on(&stores[0]), backups);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn nodes_follow_a_quorum_within_seconds() {
    nodes_follow_within_seconds(Site::new(), &[2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn nodes_follow_postgres_within_seconds() {
    let server = PostgresServer::start(&["fsync=off"]);
    let mut site = Site::new();
    site.database = Some(server.url("zephyrfs"));
    nodes_follow_within_seconds(site, &[]).await;
}
