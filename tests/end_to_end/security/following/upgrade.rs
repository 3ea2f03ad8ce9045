//! Links, announcements and the state of nodes across an upgrade from the last release.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use zephyrfs_core::encoding::Version;
use zephyrfs_tests::{PostgresServer, TestStore, binary, until_ok};

use super::site::Site;
use crate::released::current_release;

impl Site {
    /// Calls the REST API as the operator.
    async fn call(&self, path: &str, options: &str) -> Result<Value, String> {
        let script = format!(
            "cd cluster/operator; curl -sS --fail-with-body --cacert ca.crt --cert operator.crt --key operator.key \
             {options} $COORDINATOR_ENDPOINT/api/v1/{path}"
        );
        let text = self.shell.run(&script).await?;
        serde_json::from_str(&text).map_err(|_| text)
    }

    /// Returns what the upgrade must not change; an error until the node has reported everything.
    async fn kept_state(&self, store: &TestStore) -> Result<Value, String> {
        let node = self.call(&format!("nodes/{}", store.id()), "").await?;
        let links = self.call("links", "").await?["items"].take();
        let mut state = json!({
            "links": links,
            "replicas": self.call("cluster", "").await?["listed_replicas"][0]["grpc_addresses"],
        });
        for key in [
            "address-checks",
            "known-replicas",
            "known-cas",
            "certificate-ca",
            "upload-rate",
        ] {
            state[key] = node["capabilities"][key].clone();
        }
        // The first report may come before the node has reached a replica.
        let is_known = |value: &Value| !value.is_null() && value != "";
        let is_complete = state.as_object().unwrap().values().all(is_known);
        if is_complete {
            Ok(state)
        } else {
            Err(state.to_string())
        }
    }

    async fn until_state_is(&self, store: &TestStore, expected: &Value, version: u32) {
        until_ok(
            "the cluster has its data version, and the same state",
            async || {
                let current = self.call("cluster", "").await?["data_version"].clone();
                let state = self.kept_state(store).await?;
                if current == version && state == *expected {
                    Ok(())
                } else {
                    Err(format!("{current}: {state}"))
                }
            },
        )
        .await;
    }

    async fn stop(&mut self) {
        assert_eq!(self.replicas.remove(&1).unwrap().stop().await, Some(0));
    }

    /// Returns the digest of all rows, as a program exports them.
    async fn exported_digest(&self, program: &Path) -> String {
        let database = self.database.as_ref().map(|url| format!("DATABASE_URL='{url}'"));
        let script = format!(
            "cd machines/{}; {} '{}' export rows.dump | grep digest; rm rows.dump",
            self.name(1),
            database.unwrap_or_default(),
            program.display()
        );
        self.shell.ask(&script).await
    }

    async fn start_program(&mut self, program: Option<PathBuf>) {
        self.program = program;
        self.start(&[1]).await;
    }
}

async fn assert_state_outlives_the_upgrade(mut site: Site) {
    let release = current_release();
    let old = release.program();
    let old_version = Version::OLDEST_SERVED.0;
    site.program = Some(old.clone());
    site.init().await;
    let invitation = site.shell.invite("--node a").await;
    let arguments = ["--join", &invitation, "--upload-rate", "1MB"];
    let store = TestStore::start_program(&release.binary("store"), &[], &arguments).await;
    let link = r#"--json '{"file_id": "new.txt", "operation": "write", "valid_for": "1h"}'"#;
    until_ok("the link is created", async || site.call("links", link).await).await;
    let state = until_ok("the node has reported", async || site.kept_state(&store).await).await;
    assert_eq!(state["links"][0]["file_id"], "new.txt");

    // Both programs store the same bytes, so each can follow the other.
    for program in [None, Some(old.clone())] {
        site.stop().await;
        assert_eq!(
            site.exported_digest(&binary("coordinator")).await,
            site.exported_digest(&old).await
        );
        site.start_program(program).await;
        site.until_state_is(&store, &state, old_version).await;
        site.until_backed_up(std::slice::from_ref(&store)).await;
    }

    site.stop().await;
    site.settings.push("cluster.upgrade_after=0s");
    site.start_program(None).await;
    site.until_state_is(&store, &state, Version::NEWEST.0).await;
    site.until_backed_up(std::slice::from_ref(&store)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn links_announcements_and_nodes_outlive_the_upgrade() {
    assert_state_outlives_the_upgrade(Site::new()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn links_announcements_and_nodes_outlive_the_upgrade_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    let mut site = Site::new();
    site.database = Some(server.url("upgrade"));
    assert_state_outlives_the_upgrade(site).await;
}
