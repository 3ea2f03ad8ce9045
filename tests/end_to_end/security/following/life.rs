//! The whole life of a cluster, while its nodes and its gateway run untouched.

use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use zephyrfs_tests::{PostgresServer, Rest, TestGateway, TestStore, binary, until, until_ok};
use zephyrfs_tls::{Invitation, read_certificates};

use super::site::{Site, problem, trusted_by};
use crate::security::shell::is_in;

struct Life {
    site: Site,
    stores: Vec<TestStore>,
    gateway: TestGateway,
    token: String,
    /// Each step stores a file with its name.
    steps: Vec<&'static str>,
}

impl Life {
    async fn begin(database: Option<String>) -> Self {
        let mut site = Site::new();
        site.database = database;
        site.init().await;
        let stores = join_all(["n1", "n2", "n3"].map(|id| site.join(id))).await;
        site.shell
            .ask("coordinator key create key; cp cluster/operator/ca.crt gateway-ca.crt")
            .await;
        site.shell
            .ask("coordinator policy set docs/ --keep-deleted 9d")
            .await;
        let created: Value =
            serde_json::from_str(&site.shell.ask("coordinator token create ana --role client").await)
                .unwrap();
        let [ca, key] = ["gateway-ca.crt", "key"].map(|name| site.shell.path(name).display().to_string());
        let endpoint = format!("https://127.0.0.1:{}", site.port + 10);
        let options = ["--ca-file", &ca, "--encryption-key", &key, "--allow-unencrypted"];
        let gateway = TestGateway::start(&binary("gateway"), &endpoint, &options).await;
        for script in [
            "echo earlier | coordinator file put - --id docs/plain-notes",
            "echo notes | coordinator file put - --id docs/plain-notes",
            "echo secret | coordinator file put - --id private/diary --encryption-key key",
        ] {
            site.until_succeeds(script).await;
        }
        Self {
            site,
            stores,
            gateway,
            token: created["token"].as_str().unwrap().to_owned(),
            steps: Vec::new(),
        }
    }

    /// Stores a file on all nodes, and reads all files with the command line and through the gateway.
    async fn check(&mut self, step: &'static str) {
        self.site
            .until_succeeds(&format!(
                "echo {step} | coordinator file put - --id {step} --durability 3"
            ))
            .await;
        self.steps.push(step);
        let of_steps = self.steps.iter().map(|step| (*step, *step, ""));
        let rest = Rest::new(self.gateway.http().to_owned(), Duration::from_secs(30));
        for (id, content, option) in of_steps.chain([
            ("docs/plain-notes", "notes", ""),
            ("private/diary", "secret", "--encryption-key key"),
        ]) {
            assert_eq!(
                self.site
                    .until_succeeds(&format!("coordinator file get {id} --to - {option}"))
                    .await,
                content,
                "{step}"
            );
            let read = until_ok(step, async || {
                let request = rest
                    .http()
                    .get(format!("{}/files/{id}", rest.base()))
                    .bearer_auth(&self.token);
                request.send().await?.error_for_status()?.text().await
            });
            assert_eq!(read.await.trim(), content, "{step}");
        }
    }

    async fn add(&mut self, hosts: &[u8]) {
        self.site.add(hosts).await;
        self.site.until_nodes_have_learned().await;
        until("the gateway knows the new replicas", async || {
            let learned = self
                .gateway
                .events("Learned the replicas of the cluster")
                .pop()?
                .to_string();
            hosts
                .iter()
                .all(|host| learned.contains(&format!("127.0.0.{host}:")))
                .then_some(())
        })
        .await;
    }

    async fn remove(&mut self, host: u8) {
        let name = self.site.name(host);
        if self.site.database.is_none() {
            // An attempt whose answer was lost may have removed it.
            self.site
                .until_succeeds(&format!("coordinator cluster remove {name} || [ $? = 3 ]"))
                .await;
        }
        if let Some(mut replica) = self.site.replicas.remove(&host) {
            assert_eq!(replica.stop().await, Some(0));
        }
        self.site
            .shell
            .ask(&format!("coordinator cluster forget {name}"))
            .await;
    }

    async fn replace_cas(&mut self, hosts: &[u8]) {
        self.site.shell.ask("coordinator cluster replace-ca").await;
        self.site.copy_certificates(&hosts[..1]).await;
        let early = self
            .site
            .shell
            .run("coordinator cluster retire-ca")
            .await
            .unwrap_err();
        assert!(
            early.contains(&self.site.name(hosts[1])) && early.contains("nothing was changed"),
            "{early}"
        );
        until("a node trusts both CAs", async || {
            (trusted_by(&self.stores[0]).len() == 2).then_some(())
        })
        .await;
        self.check("one-replica-has-new-cas").await;

        self.site.copy_certificates(hosts).await;
        until("the gateway trusts both CAs", async || {
            self.gateway.events("Learned the CAs of the cluster").pop()
        })
        .await;
        self.site.until_succeeds("coordinator cluster retire-ca").await;
        self.site.copy_certificates(hosts).await;
        let new = read_certificates(&self.site.shell.path("cluster/ca/ca.crt")).unwrap();
        assert_eq!(new.len(), 1);
        assert_ne!(
            new,
            read_certificates(&self.site.shell.path("gateway-ca.crt")).unwrap()
        );
        until("the nodes and the gateway trust only the new CA", async || {
            let has_gateway = self.gateway.events("Learned the CAs of the cluster").len() >= 2;
            (has_gateway && self.stores.iter().all(|store| trusted_by(store) == new)).then_some(())
        })
        .await;
    }

    async fn lose_and_recover(&mut self, hosts: &[u8], empty_database: Option<String>) {
        self.site.until_backed_up(&self.stores).await;
        let status = self
            .site
            .until_status("the backup is shown", |status| {
                status["summary"]["backup"]["grade"] == "good"
            })
            .await;
        assert!(
            status["summary"]["backup"]["text"]
                .as_str()
                .unwrap()
                .contains("up to date, on n"),
            "{status}"
        );
        assert!(!is_in(&self.stores[0].disk(0).join("backups"), "plain-notes").await);
        let refusal = self.site.recover(&[9], "").await.unwrap_err();
        assert!(refusal.contains("a replica still answers"), "{refusal}");

        self.site.lose_everything().await;
        self.site.database = empty_database;
        let report = self.site.recover(hosts, "--wait 1s").await.unwrap();
        assert!(
            report.contains("Newest state seen") && report.contains("revocations"),
            "{report}"
        );
        self.site.start(hosts).await;
        self.site
            .until_status("deletions wait", |status| {
                problem(status, "deletions_on_hold").is_some()
            })
            .await;
        self.check("recovered").await;
        assert!(
            self.site
                .shell
                .ask("coordinator policy list")
                .await
                .contains("docs/")
        );
        self.site
            .until_succeeds("coordinator file delete docs/plain-notes || [ $? = 3 ]")
            .await;
        let versions = self
            .site
            .shell
            .ask("coordinator file list --deleted -o table")
            .await;
        assert_eq!(versions.matches("docs/plain-notes").count(), 2, "{versions}");
        self.site.until_backed_up(&self.stores).await;
    }
}

async fn live(databases: [Option<String>; 2]) {
    let [first_database, second_database] = databases;
    let mut life = Life::begin(first_database).await;
    life.check("one-replica").await;
    life.add(&[2, 3]).await;
    life.check("three-replicas").await;
    life.site.kill(1).await;
    life.check("first-is-lost").await;
    if life.site.database.is_some() {
        // Otherwise the database would list the instance for five minutes.
        life.site.start(&[1]).await;
    }

    life.remove(1).await;
    life.add(&[4, 5]).await;
    life.remove(2).await;
    life.remove(3).await;
    life.check("moved").await;
    until_ok("invitations name the new hosts", async || {
        let invitation: Invitation = life.site.shell.invite("").await.parse().unwrap();
        let named = invitation.coordinators.join(" ").replace("https://", "");
        if named == life.site.addresses(&[4, 5]) {
            Ok(())
        } else {
            Err(named)
        }
    })
    .await;

    life.replace_cas(&[4, 5]).await;
    life.check("new-cas").await;
    life.lose_and_recover(&[5, 4], second_database).await;

    // Neither the address nor the CA of its invitation exists any more.
    life.stores[0].kill().await;
    life.stores[0].start_again().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn nodes_and_gateway_follow_growth_a_move_new_cas_and_a_recovery() {
    Box::pin(live([None, None])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn nodes_and_gateway_follow_and_recover_instances_on_postgres() {
    let servers = [(); 2].map(|()| PostgresServer::start(&["fsync=off"]));
    Box::pin(live(
        servers.each_ref().map(|server| Some(server.url("zephyrfs"))),
    ))
    .await;
}
