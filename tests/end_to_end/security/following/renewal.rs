//! Certificates that last: those of new clusters, and those of existing ones after `cluster renew`.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use zephyrfs_tests::until;
use zephyrfs_tls::{Authority, Request, Subject, read_certificates};

use super::site::{Site, problem, trusted_by};
use crate::released::current_release;

/// 9999-12-31T23:59:59Z.
const NO_END: Duration = Duration::from_secs(253_402_300_799);

impl Site {
    /// Returns the names of the certificates in the cluster's folders that have an end.
    async fn ending_certificates(&self) -> Vec<String> {
        let files = self.shell.ask("ls cluster/*/*.crt").await;
        let ends = |file: &&str| Subject::in_file(&self.shell.path(file)).unwrap().end != UNIX_EPOCH + NO_END;
        files.lines().filter(ends).map(str::to_owned).collect()
    }

    /// Unlike our own programs, curl also checks when the CA ends.
    async fn until_curl_is_served(&self, ca: &str) {
        self.until_succeeds(&format!(
            "curl -fsS --cacert {ca} --cert cluster/operator/operator.crt --key cluster/operator/operator.key \
             $COORDINATOR_ENDPOINT/api/v1/nodes"
        ))
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_cluster_and_its_successor_have_no_end_unless_one_is_chosen() {
    let mut site = Site::new();
    site.init().await;
    site.shell
        .ask("coordinator cert client ana --dir cluster/ca; coordinator cert client guest --valid-for 7d --dir cluster/ca")
        .await;
    assert_eq!(site.ending_certificates().await, ["cluster/ca/guest.crt"]);
    site.until_curl_is_served("cluster/ca/ca.crt").await;

    site.shell.ask("coordinator cluster replace-ca").await;
    assert_eq!(site.ending_certificates().await, ["cluster/ca/guest.crt"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn cluster_of_the_last_release_gets_lasting_certificates_while_it_runs() {
    let mut site = Site::new();
    site.program = Some(current_release().program());
    site.init_folder().await;
    let old = site.program.take().unwrap();
    site.start(&[1]).await;
    let store = site.join("ben").await;
    // A year was the default before 0.20.
    for user in [
        "ana --valid-for 365d",
        "thief --valid-for 365d",
        "guest --valid-for 7d",
    ] {
        let script = format!("'{}' cert client {user} --dir cluster/ca", old.display());
        site.shell.ask(&script).await;
    }
    site.shell
        .ask("coordinator cert revoke cluster/ca/thief.crt; cp -r cluster/ca before")
        .await;

    site.shell.ask("coordinator cluster renew").await;
    assert_eq!(site.ending_certificates().await, ["cluster/ca/guest.crt"]);
    site.copy_certificates(&[1]).await;
    let lasting = read_certificates(&site.shell.path("cluster/ca/ca.crt")).unwrap();
    until("the node has the lasting CA", async || {
        (trusted_by(&store) == lasting).then_some(())
    })
    .await;
    site.until_curl_is_served("before/ca.crt").await;
    site.until_succeeds("echo kept | coordinator file put - --id kept --durability 1")
        .await;

    let list_as = |folder: &str, user: &str| {
        format!("coordinator file list --cert-file {folder}/{user}.crt --key-file before/{user}.key")
    };
    until("the revocation applies", async || {
        site.shell.run(&list_as("before", "thief")).await.err()
    })
    .await;
    for folder in ["before", "cluster/ca"] {
        site.shell.ask(&list_as(folder, "ana")).await;
        let refusal = site.shell.run(&list_as(folder, "thief")).await.unwrap_err();
        assert!(refusal.contains("revoked"), "{refusal}");
    }
    site.shell
        .ask("cp -r cluster renewed; coordinator cluster renew; diff -r cluster renewed")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn cluster_whose_certificates_and_cas_have_expired_returns_without_a_restart() {
    let mut site = Site::new();
    site.init_folder().await;
    let replica = site.name(1);
    let write =
        |name: String, content: &str| fs::write(site.shell.path("cluster").join(name), content).unwrap();
    let [main, of_nodes] = ["main", "nodes"].map(|name| Authority::create_for(name, Duration::ZERO).unwrap());
    for folder in ["ca", &replica] {
        write(format!("{folder}/ca.crt"), &main.certificate);
        write(format!("{folder}/node-ca.crt"), &of_nodes.certificate);
        write(format!("{folder}/node-ca.key"), &of_nodes.key);
    }
    write("ca/ca.key".to_owned(), &main.key);
    write("operator/ca.crt".to_owned(), &main.certificate);
    let authority = Authority::from_pem(&main.certificate, &main.key).unwrap();
    for name in [&replica, "operator"] {
        let mut request = Request::renewing(&site.shell.path(&format!("cluster/ca/{name}.crt"))).unwrap();
        request.valid_for = Some(Duration::from_secs(4));
        let issued = authority.issue(&request).unwrap();
        write(format!("{name}/{name}.crt"), &issued.certificate);
        write(format!("{name}/{name}.key"), &issued.key);
    }
    site.start(&[1]).await;
    let failure = until("the certificates have expired", async || {
        let failure = site.shell.run("coordinator status --timeout 1s").await.err();
        failure.filter(|failure| failure.contains("expired at"))
    })
    .await;
    assert!(failure.contains("coordinator cluster renew"), "{failure}");

    site.shell.ask("coordinator cluster renew").await;
    site.copy_certificates(&[1]).await;
    site.until_curl_is_served("cluster/operator/ca.crt").await;
    site.until_status("no certificate expires", |status| {
        problem(status, "certificates_expire").is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_of_single_certificates_is_renewed_with_its_keys() {
    let site = Site::new();
    site.shell
        .ask(
            "certificate() { coordinator cert \"$@\" --dir cluster/certs; }
             certificate ca --valid-for 30d
             certificate replica one --host one.example
             certificate node store --valid-for 365d
             cat cluster/certs/*.key >keys
             certificate renew
             cat cluster/certs/*.key | cmp - keys",
        )
        .await;
    assert_eq!(site.ending_certificates().await, [""; 0]);
    let renewed = Request::renewing(&site.shell.path("cluster/certs/one.crt")).unwrap();
    assert!(renewed.hosts.contains(&"one.example".to_owned()), "{renewed:?}");
}
