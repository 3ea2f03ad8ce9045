//! Changes of replicas and CAs that would cut nodes off.

use std::time::Duration;

use zephyrfs_tests::{Rest, until};

use super::site::{Site, problem, trusted_by, until_logged};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_that_was_off_is_named_before_a_removal_and_catches_up_later() {
    let mut site = Site::new();
    site.init().await;
    let mut store = site.join("sleeper").await;
    site.until_succeeds("echo kept | coordinator file put - --id kept --durability 1")
        .await;
    site.until_backed_up(std::slice::from_ref(&store)).await;
    store.kill().await;

    site.add(&[2]).await;
    let named = format!("sleeper (has not reached {})", site.name(2));
    site.until_status("the node is named", |status| {
        problem(status, "nodes_behind").is_some_and(|text| text.ends_with(&named))
    })
    .await;
    site.shell
        .ask("cp cluster/ca/ca.crt old.crt; coordinator cluster replace-ca")
        .await;
    site.copy_certificates(&[1, 2]).await;
    site.until_status("it needs the old CA", |status| {
        status["cluster"]["nodes_behind"][0]["needs_old_ca"] == true
    })
    .await;
    let chain = format!("cluster/ca/{}.crt", site.name(1));
    site.shell
        .ask(&format!(
            "openssl verify -CAfile old.crt -untrusted {chain} {chain}"
        ))
        .await;
    for command in [&format!("remove {}", site.name(1)), "resize 1", "retire-ca"] {
        let refusal = site
            .shell
            .run(&format!("coordinator cluster {command}"))
            .await
            .unwrap_err();
        assert!(
            refusal.contains("sleeper") && refusal.contains("--force"),
            "{command}: {refusal}"
        );
    }

    let old = trusted_by(&store);
    site.shell.ask("coordinator cluster retire-ca --force").await;
    site.copy_certificates(&[1, 2]).await;
    store.start_again().await;
    until("the node drops the old CA", async || {
        (!trusted_by(&store).contains(&old[0])).then_some(())
    })
    .await;
    site.until_nodes_have_learned().await;
    assert_eq!(
        site.until_succeeds("coordinator file get kept --to -").await,
        "kept"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn first_replica_that_restarts_empty_without_peers_names_the_real_cluster() {
    let mut site = Site::new();
    site.init().await;
    site.add(&[2, 3]).await;
    site.kill(1).await;
    let name = site.name(1);
    site.shell
        .ask(&format!(
            "cp machines/{name}/config.yaml cluster/{name}; rm -r machines/{name}"
        ))
        .await;
    site.start(&[1]).await;
    site.until_status("it names the others", |status| {
        status["cluster"]["foreign_replicas"].as_array().unwrap().len() == 2
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_accepts_a_ca_from_a_replica_only_with_a_signature() {
    let mut site = Site::new();
    site.settings.push("tls.node_cert_validity=10s");
    site.init().await;
    let store = site.join("n1").await;
    let trusted = trusted_by(&store);
    let ca_file = format!("machines/{}/ca.crt", site.name(1));
    site.shell
        .ask(&format!(
            "coordinator cert ca --dir new; cat new/ca.crt >>{ca_file}"
        ))
        .await;
    until_logged(&store, "does not accept it").await;
    site.until_status("the node is named", |status| {
        problem(status, "nodes_behind").is_some()
    })
    .await;
    let renewals = || {
        store
            .log()
            .iter()
            .filter(|line| line.contains("Renewed the certificate"))
            .count()
    };
    let before = renewals();
    until("a renewal lists the CA too", async || {
        (renewals() > before).then_some(())
    })
    .await;
    assert_eq!(trusted_by(&store), trusted);

    site.shell
        .ask(&format!(
            "coordinator cert sign-ca new/ca.crt --dir cluster/ca >>{ca_file}"
        ))
        .await;
    site.until_nodes_have_learned().await;
    let new = zephyrfs_tls::read_certificates(&site.shell.path("new/ca.crt")).unwrap();
    assert!(trusted_by(&store).contains(&new[0]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_with_another_node_ca_is_not_ready_until_it_gets_the_right_one() {
    let mut site = Site::new();
    site.init().await;
    site.add(&[2]).await;
    site.shell
        .ask(&format!(
            "coordinator cert node-ca --dir new; cp new/* machines/{}",
            site.name(2)
        ))
        .await;
    let health = Rest::new(
        format!("http://127.0.0.2:{}", site.port + 11),
        Duration::from_secs(30),
    );
    until("the replica says why it is not ready", async || {
        let ready = health.get("/ready").await;
        (ready.status == 503 && ready.body.to_string().contains("another node CA")).then_some(())
    })
    .await;
    site.until_status("it is named", |status| {
        problem(status, "node_ca_differs").is_some_and(|text| text.ends_with(&site.name(2)))
    })
    .await;

    site.copy_certificates(&[2]).await;
    until("it is ready again", async || {
        (health.get("/ready").await.status == 200).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn folder_without_a_recovery_key_is_completed() {
    let mut site = Site::new();
    let name = site.name(1);
    // Leaves what `cluster init` wrote before 0.19.
    site.shell
        .ask(&format!(
            "coordinator cluster init {} && cd cluster && rm ca/cluster.json ca/node-ca.* */recovery.key && \
             sed -i '/can_grow/d; /^backup:/,/recovery_key_file/d' {name}/config.yaml",
            site.addresses(&[1])
        ))
        .await;
    site.settings.push("backup.copied_elsewhere=false");
    site.start(&[1]).await;
    let store = site.join("node").await;
    site.until_succeeds("echo kept | coordinator file put - --id kept --durability 1")
        .await;
    site.until_status("a backup is missed", |status| {
        problem(status, "no_surviving_backup").is_some()
    })
    .await;
    let refusal = site.shell.run("coordinator cluster add other").await.unwrap_err();
    assert!(refusal.contains("cluster complete"), "{refusal}");

    site.shell
        .ask(&format!(
            "coordinator cluster complete machines/{name}; cp cluster/ca/recovery.key machines/{name}"
        ))
        .await;
    site.settings
        .extend(["backup.recovery_key_file=recovery.key", "cluster.can_grow=true"]);
    site.kill(1).await;
    site.start(&[1]).await;
    site.add(&[2, 3]).await;
    site.until_backed_up(std::slice::from_ref(&store)).await;
    site.until_nodes_have_learned().await;
    site.kill(1).await;
    assert_eq!(
        site.until_succeeds("coordinator file get kept --to -").await,
        "kept"
    );
}
