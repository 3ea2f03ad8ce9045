//! Backups on nodes, and recoveries that need more than the usual command.

use futures::future::join_all;
use serde_json::Value;
use zephyrfs_client::EncryptionKey;
use zephyrfs_tests::{TestStore, until, until_ok};

use super::site::{Site, backups_on, problem};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unchanged_cluster_sends_no_backup_but_a_damaged_one_is_replaced() {
    let mut site = Site::new();
    site.init().await;
    let stores = [site.join("n1").await];
    site.until_backed_up(&stores).await;
    let before = backups_on(&stores[0]);
    site.until_backed_up(&stores).await;
    assert_eq!(backups_on(&stores[0]), before);

    let newest = before.last().unwrap();
    std::fs::write(newest, "rotten").unwrap();
    // The new backup may have the same name.
    site.until_succeeds(&format!(
        "coordinator backup recover {} --dry-run --wait 0s --timeout 5s",
        site.addresses(&[1])
    ))
    .await;
    let newest = backups_on(&stores[0]).pop().unwrap();
    assert_ne!(std::fs::read(newest).unwrap(), b"rotten");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn new_recovery_key_gets_a_backup_at_once() {
    let mut site = Site::new();
    site.settings.push("backup.node_interval=1h");
    site.init().await;
    let store = site.join("n1").await;
    until_ok("the backup is recorded", async || site.kept_backup(&store).await).await;
    site.kill(1).await;
    let key = site.shell.path(&format!("cluster/{}/recovery.key", site.name(1)));
    std::fs::write(key, EncryptionKey::generate().unwrap()).unwrap();
    site.start(&[1]).await;
    until("there is a second backup", async || {
        (backups_on(&store).len() == 2).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn file_from_a_friend_has_the_last_revocation_and_is_refused_if_it_is_cut() {
    let mut site = Site::new();
    site.init().await;
    let created: Value = serde_json::from_str(
        &site
            .until_succeeds("coordinator token create thief --role client")
            .await,
    )
    .unwrap();
    let store = site.join("n1").await;
    site.until_succeeds("echo new | coordinator file put - --id new --durability 1")
        .await;
    site.shell
        .ask(&format!("coordinator token revoke {}", created["id"]))
        .await;
    let backup = backups_on(&store).pop().unwrap();

    site.lose_everything().await;
    site.shell
        .ask(&format!(
            "cp {} from-a-friend; head -c -1 from-a-friend >cut",
            backup.display()
        ))
        .await;
    let refusal = site.recover(&[1], "--from cut").await.unwrap_err();
    assert!(refusal.contains("changed or cut"), "{refusal}");
    site.recover(&[1], "--from from-a-friend").await.unwrap();
    site.start(&[1]).await;
    let tokens = site.until_succeeds("coordinator token list").await;
    assert!(tokens.contains("n1") && !tokens.contains("thief"), "{tokens}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn dry_run_beside_the_cluster_fetches_a_backup_from_a_node_and_changes_nothing() {
    let mut site = Site::new();
    site.init().await;
    let stores = [site.join("n1").await];
    site.until_succeeds("echo new | coordinator file put - --id new --durability 1")
        .await;
    site.until_backed_up(&stores).await;
    let folder = async || {
        site.shell
            .ask("find cluster -type f -exec cksum {} + | sort")
            .await
    };
    let before = folder().await;

    let report = site.recover(&[1], "--dry-run --wait 0s").await.unwrap();
    let words: Vec<_> = report.split_whitespace().collect();
    assert!(words.windows(2).any(|pair| pair == ["Files", "1"]), "{report}");
    assert_eq!(folder().await, before);

    let key = site.shell.path("cluster/ca/recovery.key");
    std::fs::write(key, EncryptionKey::generate().unwrap()).unwrap();
    let command = format!(
        "coordinator backup recover {} --dry-run --timeout 10s",
        site.addresses(&[1])
    );
    let refusal = site.shell.run(&command).await.unwrap_err();
    assert!(
        refusal.contains("n1 has backups, but for another recovery key"),
        "{refusal}"
    );
    assert!(
        refusal.contains("the CA and the recovery key, of this very cluster"),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn recovery_from_an_older_file_keeps_the_revocations_that_a_node_has() {
    let mut site = Site::new();
    site.init().await;
    let created = site
        .until_succeeds("coordinator token create thief --role client")
        .await;
    let created: Value = serde_json::from_str(&created).unwrap();
    let stores = [site.join("n1").await];
    site.until_backed_up(&stores).await;
    let earlier = backups_on(&stores[0]).pop().unwrap();
    site.shell
        .ask(&format!(
            "cp {} earlier; coordinator token revoke {}",
            earlier.display(),
            created["id"]
        ))
        .await;
    site.until_backed_up(&stores).await;

    site.lose_everything().await;
    let report = site.recover(&[1], "--from earlier --wait 1m").await.unwrap();
    assert!(report.contains("token thief"), "{report}");
    site.start(&[1]).await;
    let tokens = site.until_succeeds("coordinator token list").await;
    assert!(tokens.contains("n1") && !tokens.contains("thief"), "{tokens}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn newer_backup_that_turns_up_after_a_recovery_is_named_and_can_be_used() {
    let mut site = Site::new();
    site.init().await;
    let stores = [site.join("n1").await];
    site.until_backed_up(&stores).await;
    let earlier = backups_on(&stores[0]).pop().unwrap();
    site.shell.ask(&format!("cp {} earlier", earlier.display())).await;
    site.until_succeeds("echo new | coordinator file put - --id new --durability 1")
        .await;
    site.until_backed_up(&stores).await;

    site.lose_everything().await;
    site.recover(&[1], "--from earlier").await.unwrap();
    site.start(&[1]).await;
    let status = site
        .until_status("the newer backup is named", |status| {
            problem(status, "newer_backup").is_some()
        })
        .await;
    let summary = problem(&status, "newer_backup").unwrap();
    let (_, option) = summary.trim_end_matches(')').split_once("n1 (").unwrap();

    site.lose_everything().await;
    site.recover(&[1], &format!("{option} --wait 1s")).await.unwrap();
    site.start(&[1]).await;
    assert_eq!(
        site.until_succeeds("coordinator file get new --to -").await,
        "new"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_is_refused_while_a_replica_answers_with_a_certificate_that_is_not_accepted() {
    let mut site = Site::new();
    site.init().await;
    site.shell
        .ask("coordinator cluster init other.invalid --dir other; cp other/ca/ca.crt other/ca/ca.key cluster/ca/")
        .await;
    let refusal = site.recover(&[9], "").await.unwrap_err();
    assert!(refusal.contains("a replica still answers"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn recovery_at_a_new_address_holds_deletions_and_readmits_a_later_node() {
    let mut site = Site::new();
    site.init().await;
    // The second option stands for the line that an owner changes.
    let placeholder = "--log-level=info";
    let start = async |invitation: &str| TestStore::start(&[], &["--join", invitation, placeholder]).await;
    let invitation = site.shell.invite("--uses 2").await;
    let mut stores = join_all([start(&invitation), start(&invitation)]).await;
    for id in ["trimmed/a", "deleted"] {
        site.until_succeeds(&format!(
            "echo {id} | coordinator file put - --id {id} --durability 2"
        ))
        .await;
    }
    site.shell
        .ask("coordinator policy set trimmed/ --copies 1; coordinator file delete deleted")
        .await;
    site.until_backed_up(&stores).await;

    // The cluster continues without backups.
    site.kill(1).await;
    site.shell
        .ask("sed -i '/^backup:/,+1d' cluster/127*/config.yaml")
        .await;
    site.start(&[1]).await;
    let first_invitation = site.shell.invite("--node later").await;
    stores.push(start(&first_invitation).await);
    site.until_succeeds("echo lost | coordinator file put - --id lost --durability 3")
        .await;
    site.lose_everything().await;
    let chunks =
        |stores: &[TestStore]| Vec::from_iter(stores.iter().flat_map(|store| store.chunks().into_values()));
    let before = chunks(&stores);

    for store in stores.iter_mut().rev() {
        store.kill().await;
        store.replace_argument(placeholder, &format!("--coordinator={}", site.addresses(&[7])));
        store.launch();
    }
    // A node without a coordinator looks for a recovery every ten seconds.
    let report = site.recover(&[7], "--wait 25s").await.unwrap();
    assert!(report.contains("later; readmit those that you know"), "{report}");
    site.settings
        .extend(["coordinator.trim_after=0s", "coordinator.gc_grace=1s"]);
    site.start(&[7]).await;
    site.until_status("the later node is named", |status| {
        problem(status, "nodes_not_in_backup").is_some()
    })
    .await;
    stores[2].kill().await;
    stores[2].replace_argument(&first_invitation, &site.shell.invite("--node later").await);
    stores[2].start_again().await;
    assert_eq!(
        site.until_succeeds("coordinator file get trimmed/a --to -").await,
        "trimmed/a"
    );
    site.until_status("all nodes have listed their chunks", |status| {
        problem(status, "unknown_chunks").is_some()
            && ["nodes_not_in_backup", "state_restored"]
                .iter()
                .all(|kind| problem(status, kind).is_none())
    })
    .await;
    // The recovered state keeps its retention until the operator accepts the shorter one.
    site.shell.ask("coordinator cluster apply-settings --force").await;
    // Each round of backups outlasts the grace period, and several rounds of repair.
    for _ in 0..3 {
        site.until_backed_up(&stores[..2]).await;
    }
    assert!(before.iter().all(|chunk| chunk.exists()));
    site.shell
        .ask("coordinator file list --deleted | grep -q '\"deleted\"'")
        .await;

    let unattended = "! coordinator deletions approve </dev/null 2>&1";
    assert!(site.shell.ask(unattended).await.contains("add --yes"));
    site.shell.ask("coordinator deletions keep").await;
    site.until_succeeds("coordinator file list --deleted >versions; ! grep '\"deleted\"' versions")
        .await;
    let file = site.rest(7, true).get("/api/v1/files/trimmed%2Fa").await.body;
    let trimmed = file["file_info"]["chunks"][0]["chunk_id"].as_str().unwrap();
    until("the surplus copy is trimmed", async || {
        (stores
            .iter()
            .filter(|store| store.chunks().contains_key(trimmed))
            .count()
            == 1)
            .then_some(())
    })
    .await;
}
