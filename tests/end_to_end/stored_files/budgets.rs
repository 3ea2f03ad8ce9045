//! History under the default retention: its budget, its health, and how an operator ends it.

use std::fs;

use serde_json::{Value, json};
use zephyrfs_tests::{TestStore, binary, until_ok};

use super::{SOON_INACTIVE, StorageNetwork};

/// The value of the sample configuration, which leaves the retention at its default.
const SAMPLE_GRACE: &str = "--set=coordinator.gc_grace=1h";

impl StorageNetwork {
    async fn until_history_is_counted(&self) {
        until_ok("the shared budget exists", async || {
            let policies = self.ask("policy list").await;
            let exists = policies["shared_history_budget"].as_i64() > Some(0);
            exists.then_some(()).ok_or(policies.to_string())
        })
        .await;
    }

    async fn store_versions(&self, id: &str, size: usize, count: usize) {
        fs::create_dir_all(self.path(id).parent().unwrap()).unwrap();
        for _ in 0..count {
            self.create(id, size);
            self.put(id, &[]).await;
        }
    }

    /// Runs a command that must be refused, and returns its message.
    async fn refusal_of(&self, command: &str) -> String {
        let output = self.try_command(command).await;
        assert_eq!(output.code, Some(2), "{output:?}");
        output.stderr
    }

    async fn versions_in(&self, folder: &str) -> Vec<Value> {
        let list = self.ask(&format!("file list {folder} --deleted")).await;
        list["items"].as_array().unwrap().clone()
    }

    async fn until_status_shows(&self, texts: &[&str]) {
        until_ok("status shows the texts", async || {
            let shown = self.run(&["status", "-o", "table"]).await.stdout;
            let has_all = texts.iter().all(|text| shown.contains(text));
            has_all.then_some(()).ok_or(shown)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn full_budget_refuses_writes_until_an_operator_purges_the_folder() {
    let network = StorageNetwork::start_with(2, &[SAMPLE_GRACE]).await;
    network.until_history_is_counted().await;
    network.ask("policy set ana/ --quota 4000").await;
    network.store_versions("ana/mail", 3_000, 2).await;
    network.store_versions("anabel/mail", 100, 2).await;
    let version = network.versions_in("ana/").await.remove(0);
    let [deleted, expires] = ["deleted_at", "expires_at"].map(|time| version[time].as_i64().unwrap());
    assert_eq!(expires - deleted, 30 * 86_400);

    network.create("ana/mail", 3_000);
    let refusal = network.refusal_of("file put @ana/mail --id ana/mail").await;
    assert!(
        refusal.contains("history budget") && refusal.contains("file purge"),
        "{refusal}"
    );
    assert_eq!(network.ask("file list --uploads").await["items"], json!([]));
    let policies = network.ask("policy list").await;
    assert_eq!(policies["items"][0]["history_bytes"], 3_000);
    assert_eq!(policies["shared_history_bytes"], 100);
    network.until_status_shows(&["3.0 KiB in earlier versions"]).await;
    network.ask("file delete ana/mail").await;
    network.ask("file restore ana/mail").await;

    let question = network.refusal_of("file purge ana/").await;
    assert!(question.contains("2 versions (2.9 KiB) of ana/"), "{question}");
    assert_eq!(network.ask("file purge ana/ --yes").await["versions"], 2);
    network.put("ana/mail", &[]).await;

    assert_eq!(
        network.ask("file purge -r ana --delete --yes").await["deleted"],
        1
    );
    assert_eq!(network.ids().await, ["anabel/mail"]);
    assert_eq!(network.versions_in("anabel/").await.len(), 1);
    assert_eq!(network.try_command("file purge ana/ --yes").await.code, Some(3));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_name_what_a_rename_connects() {
    let network = StorageNetwork::start_with(2, &[SAMPLE_GRACE]).await;
    network.store_versions("r/report", 100, 2).await;
    network.ask("file move r/report s/january").await;
    for name in ["r/report", "r/"] {
        let question = network.refusal_of(&format!("file purge {name}")).await;
        assert!(question.contains("history of s/january."), "{question}");
    }
    let question = network.refusal_of("file purge s/january").await;
    assert!(question.contains("history of r/report."), "{question}");
    assert_eq!(network.versions_in("s/january").await.len(), 1);

    let gap = network.refusal_of("file get s/january --at 1h --to @out").await;
    assert!(gap.contains("/january\"") || gap.contains("/report\""), "{gap}");
    let policy = ["policy", "set", "r/", "--keep-deleted", "90d", "-o", "table"];
    until_ok("the policy is not called unused", async || {
        let shown = network.run(&policy).await.stdout;
        let is_right = shown.contains("applied") && !shown.contains("fall under");
        is_right.then_some(()).ok_or(shown)
    })
    .await;

    assert_eq!(network.ask("file purge r/report --yes").await["versions"], 2);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn folder_with_many_versions_is_purged_and_checked_across_pages() {
    let network = StorageNetwork::start_with(2, &[SAMPLE_GRACE]).await;
    fs::create_dir(network.path("d")).unwrap();
    for number in 0..120 {
        // Files share their chunks, which one command cannot release together.
        fs::write(network.path(&format!("d/{number}")), [number % 40]).unwrap();
    }
    network.ask("file put @d").await;
    network.ask("file delete -r d").await;
    let mut checked = 0;
    let mut token = String::new();
    loop {
        let path = format!("/api/v1/fsck?versions=true&limit=7&page_token={token}");
        let page = network.rest().get(&path).await.body;
        checked += page["items"].as_array().unwrap().len();
        let Some(next) = page["next_page_token"].as_str() else {
            break;
        };
        token = next.to_owned();
    }
    assert_eq!(checked, 120);
    assert_eq!(network.ask("file purge d/ --yes").await["versions"], 121);
    assert_eq!(network.versions_in("d/").await, [] as [Value; 0]);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn shorter_retention_needs_a_confirmation_from_a_policy_and_from_the_configuration() {
    let mut network = StorageNetwork::start_with(2, &[SAMPLE_GRACE]).await;
    network.ask("policy set long/ --keep-deleted 90d").await;
    for folder in ["long", "plain", "gone"] {
        network.store_versions(&format!("{folder}/f"), 100, 2).await;
    }
    for change in ["policy set plain/ --keep-deleted 7d", "policy remove long/"] {
        let question = network.refusal_of(change).await;
        assert!(
            question.contains("1 version (100 B)") && question.contains("--yes"),
            "{question}"
        );
    }
    assert_eq!(
        network.ask("policy list").await["items"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    network.ask("policy set unused/ --keep-deleted 1h").await;

    network.ask("policy set gone/ --keep-deleted 0s --yes").await;
    until_ok("the versions are gone", async || {
        let left = network.versions_in("gone/").await;
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    })
    .await;

    let shorter = ["--set=coordinator.gc_grace=2h"];
    network
        .coordinator
        .replace_program(&binary("coordinator"), &shorter)
        .await;
    network
        .until_status_shows(&["is configured with", "apply-settings"])
        .await;
    let question = network.refusal_of("cluster apply-settings").await;
    assert!(question.contains("to 2h: 1 version (100 bytes)"), "{question}");
    network.ask("cluster apply-settings --force").await;
    let version = network.versions_in("plain/").await.remove(0);
    let [deleted, expires] = ["deleted_at", "expires_at"].map(|time| version[time].as_i64().unwrap());
    assert_eq!(expires - deleted, 2 * 3_600);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn unreadable_version_is_reported_apart_from_files_until_it_is_purged() {
    let mut network = StorageNetwork::start_with(2, &[SAMPLE_GRACE, SOON_INACTIVE]).await;
    network.store_versions("d/f", 100, 1).await;
    for store in &mut network.stores {
        store.kill().await;
    }
    network.until_problem("files_unavailable", 1).await;
    network.ask("file delete d/f").await;
    network.until_problem("versions_unavailable", 1).await;
    network.until_problem("files_unavailable", 0).await;
    let verdict = network.refusal_of("fsck").await;
    assert!(verdict.contains("unreadable earlier versions: 1"), "{verdict}");
    network.ask("fsck --current").await;

    network.ask("file purge d/f").await;
    network.until_problem("versions_unavailable", 0).await;
    network.ask("fsck").await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn full_network_names_the_folder_whose_history_takes_the_space() {
    let mut network = StorageNetwork::start_with(0, &[SAMPLE_GRACE]).await;
    for _ in 0..2 {
        let store = TestStore::start(&network.urls(), &["--max-size", "10MB"]).await;
        network.stores.push(store);
    }
    network.until_history_is_counted().await;
    network.store_versions("small/f", 1_000, 2).await;
    network.store_versions("large/f", 8_800_000, 1).await;
    network.ask("file delete large/f").await;
    let texts = [
        "take space that new files need: large/ (8.4 MiB), small/",
        "`coordinator file purge FOLDER/`",
        "only in folders with a quota",
    ];
    network.until_status_shows(&texts).await;
    network.create("other", 10);
    let refusal = network.refusal_of("file put @other --id other").await;
    assert!(refusal.contains("the folders without a quota"), "{refusal}");
    network.end().await;
}
