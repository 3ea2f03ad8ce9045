//! The master secret stays hidden, and survives new recovery keys and the loss of all replicas.

use std::fs::File;
use std::path::Path;

use ring::hmac;
use serde_json::json;
use zephyrfs_client::EncryptionKey;
use zephyrfs_core::row::{FolderKeys, KeyRecord, NamedRow, Row, WrapKind, WrappedSecret};
use zephyrfs_service::dump_file::{DumpEntry, DumpReader};
use zephyrfs_tests::{PostgresServer, TestStore, until, until_ok};

use super::site::{Site, problem};
use crate::security::shell::is_in;

const CONTENT: &str = "words-that-no-node-may-see";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn secret_of(key: &str) -> Vec<u8> {
    let digits = key.trim().rsplit('_').next().unwrap();
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn derive(secret: &[u8], message: &[u8]) -> EncryptionKey {
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message);
    EncryptionKey::of_cluster(mac.as_ref().try_into().unwrap())
}

fn assert_hidden(path: &Path, secrets: &[Vec<u8>]) {
    if path.is_dir() {
        let entries = path.read_dir().unwrap();
        return entries.for_each(|entry| assert_hidden(&entry.unwrap().path(), secrets));
    }
    let content = std::fs::read(path).unwrap();
    // Most of a new database is zeros.
    for block in content
        .chunk_by(|one, next| (*one, *next) != (0, 0))
        .filter(|block| block.len() > 1)
    {
        for secret in secrets {
            for form in [secret, hex(secret).as_bytes()] {
                let mut parts = block.windows(form.len());
                assert!(!parts.any(|part| part == form), "{}", path.display());
            }
        }
    }
}

impl Site {
    /// Starts a cluster with one node, and stores files under a first, a replaced and a renamed key.
    async fn with_encrypted_files(database: Option<String>) -> (Self, [TestStore; 1]) {
        let mut site = Self::new();
        site.database = database;
        site.settings.push("log.level=debug");
        site.init().await;
        let store = site.join("n1").await;
        let put = |id| format!("echo {CONTENT} | coordinator file put - --id {id} --durability 1");
        site.until_succeeds(&put("a/f")).await;
        site.until_succeeds(&put("old/f")).await;
        site.shell
            .ask("coordinator key replace a; coordinator file move -r old/ b/")
            .await;
        site.until_succeeds(&put("a/g")).await;
        assert!(!is_in(&store.disk(0), CONTENT).await);
        (site, [store])
    }

    async fn check_files(&self) {
        for id in ["a/f", "a/g", "b/f"] {
            assert_eq!(
                self.until_succeeds(&format!("coordinator file get {id} --to -"))
                    .await,
                CONTENT
            );
        }
    }

    async fn key_from(&self, host: u8) -> Result<String, String> {
        let request = json!({"files": [{"file_id": "unused/f"}]});
        let response = self.rest(host, true).post("/api/v1/file-keys", &request).await;
        let key = response.body["results"][0]["key"].as_str();
        key.map(str::to_owned)
            .ok_or_else(|| format!("{} {}", response.status, response.body))
    }

    /// Returns the row from a plain backup, which stays in the folder `dumps`.
    async fn wrapped_secret(&self) -> WrappedSecret {
        self.shell.ask("rm -rf dumps; mkdir dumps").await;
        self.until_succeeds("coordinator backup create").await;
        self.shell
            .ask("cp \"$(ls -t $(find machines -name '*.dump') | head -1)\" dumps/last")
            .await;
        let mut dump = DumpReader::begin(File::open(self.shell.path("dumps/last")).unwrap(), "last").unwrap();
        while let DumpEntry::Row(row) = dump.next().unwrap() {
            if let Row::Named(_, NamedRow::Keys(row)) = row
                && let KeyRecord::Master(secret) = *row.record
            {
                return secret;
            }
        }
        panic!("the backup has no master secret");
    }

    fn give_recovery_key(&self, hosts: &[u8], key: &str) {
        for host in hosts {
            std::fs::write(
                self.shell
                    .path(&format!("cluster/{}/recovery.key", self.name(*host))),
                key,
            )
            .unwrap();
        }
    }

    async fn restart(&mut self, hosts: &[u8]) {
        for host in hosts {
            self.kill(*host).await;
        }
        self.start(hosts).await;
    }

    async fn until_wrapped_under(&self, keys: &[&str]) {
        let id_of = |text: &&str| text.parse::<EncryptionKey>().unwrap().id().to_owned();
        let mut ids = Vec::from_iter(keys.iter().map(id_of));
        ids.sort();
        until("only these recovery keys open the secret", async || {
            (self.wrapped_secret().await.recovery_keys() == ids).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn no_key_is_in_a_log_a_dump_or_the_database() {
    let (mut site, stores) = Site::with_encrypted_files(None).await;
    site.check_files().await;
    let wrapped = site.wrapped_secret().await;
    let recovery_key = std::fs::read_to_string(site.shell.path("cluster/ca/recovery.key")).unwrap();
    let wrap = wrapped
        .wraps
        .into_iter()
        .find(|wrap| wrap.kind == WrapKind::Recovery);
    let mut master = wrap.unwrap().sealed;
    derive(&secret_of(&recovery_key), b"zephyrfs master wrap")
        .decrypt(&mut master)
        .unwrap();
    let first_key = |name| derive(&master, FolderKeys::first_seed(name).as_bytes()).expose_text();
    assert_eq!(site.key_from(1).await.unwrap(), first_key("unused"));

    let mut secrets = Vec::from(["a", "old", "unused"].map(|name| secret_of(&first_key(name))));
    secrets.push(secret_of(&site.shell.ask("coordinator key export a/g").await));
    secrets.push(master);
    let logs = [site.replicas[&1].log(), stores[0].log()].concat();
    std::fs::write(site.shell.path("dumps/logs"), logs.concat()).unwrap();
    site.kill(1).await;
    site.shell
        .ask("cd machines/*; coordinator export ../../dumps/exported")
        .await;
    for path in [
        site.shell.path("dumps"),
        site.shell.path("machines"),
        stores[0].disk(0),
    ] {
        assert_hidden(&path, &secrets);
    }
}

async fn swap_recovery_keys(database: Option<String>) {
    let (mut site, _stores) = Site::with_encrypted_files(database).await;
    site.add(&[2, 3]).await;
    let key = site.key_from(1).await.unwrap();
    let first = std::fs::read_to_string(site.shell.path("cluster/ca/recovery.key")).unwrap();
    let [second, third] = [(); 2].map(|()| EncryptionKey::generate().unwrap());
    for (hosts, new, in_use) in [
        (&[2][..], &second, &[&*first, &second][..]),
        (&[1, 2, 3], &third, &[&*third]),
    ] {
        site.give_recovery_key(hosts, new);
        site.restart(hosts).await;
        site.until_wrapped_under(in_use).await;
        for host in hosts {
            assert_eq!(
                until_ok("it has the key", async || site.key_from(*host).await).await,
                key
            );
        }
        site.check_files().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn swapping_the_recovery_key_on_one_replica_or_on_all_loses_no_key() {
    Box::pin(swap_recovery_keys(None)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn swapping_the_recovery_key_loses_no_key_on_postgres() {
    let server = PostgresServer::start(&["fsync=off"]);
    Box::pin(swap_recovery_keys(Some(server.url("zephyrfs")))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn replica_with_only_wrong_keys_refuses_and_overwrites_nothing() {
    let (mut site, _stores) = Site::with_encrypted_files(None).await;
    let before = site.wrapped_secret().await;
    let name = site.name(1);
    let folder = format!("cluster/{name}");
    site.shell
        .ask(&format!(
            "cp -r {folder} right; sed -i '/node_ca/d' {folder}/config.yaml
             rm cluster/ca/{name}.crt; coordinator cert replica {name} --host 127.0.0.1 --dir cluster/ca
             cp cluster/ca/{name}.crt cluster/ca/{name}.key {folder}"
        ))
        .await;
    site.give_recovery_key(&[1], &EncryptionKey::generate().unwrap());
    site.restart(&[1]).await;
    let needed = before.recovery_keys()[0].to_owned();
    site.until_status("the right key is named", |status| {
        problem(status, "keys_locked").is_some_and(|summary| summary.contains(&needed))
    })
    .await;
    let refusal = site.key_from(1).await.unwrap_err();
    assert!(
        refusal.starts_with("503") && refusal.contains(&needed),
        "{refusal}"
    );
    assert_eq!(
        site.rest(1, true)
            .post("/api/v1/encryption", &json!({}))
            .await
            .status,
        200
    );
    assert_eq!(site.wrapped_secret().await, before);

    site.shell
        .ask(&format!("cp right/recovery.key right/config.yaml {folder}"))
        .await;
    site.restart(&[1]).await;
    site.check_files().await;
    site.until_status("the problem ends", |status| {
        problem(status, "keys_locked").is_none()
    })
    .await;
}

/// The recovery has only `cluster/ca`, with a recovery key that is newer than the master secret.
async fn recover_encrypted_files([first, second]: [Option<String>; 2]) {
    let (mut site, stores) = Site::with_encrypted_files(first).await;
    let key = EncryptionKey::generate().unwrap();
    site.give_recovery_key(&[1], &key);
    std::fs::write(site.shell.path("cluster/ca/recovery.key"), key).unwrap();
    site.restart(&[1]).await;
    site.until_backed_up(&stores).await;

    site.lose_everything().await;
    site.database = second;
    site.recover(&[1], "--wait 1s").await.unwrap();
    site.start(&[1]).await;
    site.check_files().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn recovery_from_a_node_reads_encrypted_files() {
    Box::pin(recover_encrypted_files([None, None])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn recovery_from_a_node_reads_encrypted_files_on_postgres() {
    let servers = [(); 2].map(|()| PostgresServer::start(&["fsync=off"]));
    let databases = servers.each_ref().map(|server| Some(server.url("zephyrfs")));
    Box::pin(recover_encrypted_files(databases)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn restore_of_a_plain_backup_reads_encrypted_files() {
    let (mut site, _stores) = Site::with_encrypted_files(None).await;
    site.wrapped_secret().await;
    site.kill(1).await;
    site.shell
        .ask("rm -r machines/*/data; cd machines/*; coordinator import ../../dumps/last")
        .await;
    site.start(&[1]).await;
    site.check_files().await;
}
