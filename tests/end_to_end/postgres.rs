//! Two instances on one PostgreSQL server, and failures of each of them.

use std::time::Duration;

use zephyrfs_tests::{Attempt, Load, PostgresServer, Rest, TestNode, run_to_end, until};

/// Request timeout of clients, longer than that of the coordinator.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(40);

/// Deadline of requests during an outage of the database.
const DEADLINE: Duration = Duration::from_secs(5);

async fn instance(url: &str, name: &str) -> TestNode {
    let environment = [("DATABASE_URL", url), ("REPLICA_NAME", name)];
    TestNode::start_with(&environment, &["--set", "database.lease=1s"]).await
}

fn apis(instances: &[&TestNode]) -> Vec<(String, Rest)> {
    let named = instances.iter().zip(["one", "other"]);
    named
        .map(|(node, name)| (name.to_owned(), node.rest_with_timeout(CLIENT_TIMEOUT)))
        .collect()
}

fn names(instances: &[(String, Rest)]) -> Vec<String> {
    instances.iter().map(|(name, _)| name.clone()).collect()
}

fn acknowledged(attempts: &[Attempt]) -> Vec<&str> {
    let acknowledged = attempts.iter().filter(|attempt| attempt.is_acknowledged());
    acknowledged.map(|attempt| attempt.file.as_str()).collect()
}

/// Checks in the database that every acknowledged file is registered with its chunk.
fn assert_all_stored(server: &PostgresServer, files: &[&str]) {
    let registered = "SELECT file_id FROM files JOIN chunks ON home_file_id = file_id JOIN chunk_replicas USING (chunk_id) \
        GROUP BY file_id HAVING count(*) = 3";
    let registered = server.sql("zephyrfs", registered).unwrap();
    let registered: std::collections::BTreeSet<&str> = registered.lines().collect();
    let lost: Vec<_> = files.iter().filter(|file| !registered.contains(*file)).collect();
    assert!(
        lost.is_empty(),
        "{} of {} acknowledged files are lost: {lost:?}",
        lost.len(),
        files.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn killed_instance_loses_no_acknowledged_write_and_fails_no_request_elsewhere() {
    let server = PostgresServer::start(&[]);
    let url = server.url("zephyrfs");
    let (mut one, mut other) = (instance(&url, "one").await, instance(&url, "other").await);
    one.register_nodes(4).await;
    let mut files = Vec::new();
    for _ in 0..2 {
        let both = apis(&[&one, &other]);
        let load = Load::start(&format!("round-{}", files.len()), &both, 4);
        load.until_acknowledged(50, &names(&both)).await;
        one.kill().await;
        load.until_acknowledged(50, &names(&both[1..])).await;
        until("the other instance is the leader", async || {
            let status = other.rest().get("/api/v1/cluster").await.body;
            (status["leader"] == "other").then_some(())
        })
        .await;
        let attempts = load.stop().await;
        let of_other = |attempt: &&Attempt| attempt.replica == "other" && !attempt.is_acknowledged();
        let failed = attempts.iter().find(of_other);
        assert!(
            failed.is_none(),
            "a request to the other instance failed: {failed:?}"
        );
        files.extend(acknowledged(&attempts).into_iter().map(str::to_owned));
        one.start_again().await;
        // Kill the other instance too, so that the next round starts with the same leader.
        other.kill().await;
        until("the first instance is the leader", async || {
            let status = one.rest().get("/api/v1/cluster").await.body;
            (status["leader"] == "one").then_some(())
        })
        .await;
        other.start_again().await;
    }
    let files: Vec<&str> = files.iter().map(String::as_str).collect();
    assert_all_stored(&server, &files);
    assert_eq!((one.stop().await, other.stop().await), (Some(0), Some(0)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn database_crash_loses_no_acknowledged_write_and_service_resumes() {
    let mut server = PostgresServer::start(&[]);
    let url = server.url("zephyrfs");
    let (mut one, mut other) = (instance(&url, "one").await, instance(&url, "other").await);
    one.register_nodes(4).await;
    let mut both = apis(&[&one, &other]);
    for (_, rest) in &mut both {
        *rest = rest.with_deadline(DEADLINE);
    }
    let load = Load::start("f", &both, 4);
    for _ in 0..2 {
        load.until_acknowledged(100, &names(&both)).await;
        server.kill();
        for node in [&one, &other] {
            until("the instance is not ready", async || {
                (node.health().get("/ready").await.status == 503).then_some(())
            })
            .await;
            let live = node.health().get("/live").await;
            assert_eq!(
                live.status, 200,
                "a restart would not help, so the instance must stay live: {live:?}"
            );
            let refused = node.rest().with_deadline(DEADLINE).get("/api/v1/files/f").await;
            assert_eq!(refused.status, 503, "{refused:?}");
        }
        server.run();
        load.until_acknowledged(20, &names(&both)).await;
        for node in [&one, &other] {
            until("the instance is ready again", async || {
                (node.health().get("/ready").await.status == 200).then_some(())
            })
            .await;
        }
    }
    let attempts = load.stop().await;
    let bound = DEADLINE + Duration::from_secs(3);
    let slow = attempts
        .iter()
        .find(|attempt| attempt.ended - attempt.sent > bound);
    assert!(
        slow.is_none(),
        "a request took longer than its deadline: {slow:?}"
    );
    // 504 means an unknown outcome: the write was in progress when the database went away.
    let is_unexpected = |attempt: &&Attempt| {
        let response = attempt.response.as_ref();
        response.is_ok_and(|response| ![201, 503, 504].contains(&response.status))
    };
    let unexpected = attempts.iter().find(is_unexpected);
    assert!(unexpected.is_none(), "{unexpected:?}");
    assert_all_stored(&server, &acknowledged(&attempts));
    assert_eq!((one.stop().await, other.stop().await), (Some(0), Some(0)));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn raft_commands_are_rejected_on_postgres_with_alternative() {
    let server = PostgresServer::start(&[]);
    let url = server.url("zephyrfs");
    let mut one = instance(&url, "one").await;
    let endpoint = one.rest().base().to_owned();
    for (command, instead) in [
        (&["cluster", "transfer-leader"][..], "stop"),
        (&["cluster", "remove", "other"], "stop"),
        (&["cluster", "resize", "3"], "start"),
    ] {
        let words = [command, &["--endpoint", &endpoint]].concat();
        let refused = run_to_end("coordinator", &words, &[]).await;
        assert_eq!(refused.code, Some(2), "{refused:?}");
        for text in ["not applicable: engine postgres; ", instead] {
            assert!(refused.stderr.contains(text), "{command:?}: {refused:?}");
        }
    }
    let words = ["recover", "--accept-data-loss"];
    let refused = run_to_end("coordinator", &words, &[("DATABASE_URL", &url)]).await;
    assert_eq!(refused.code, Some(2), "{refused:?}");
    assert!(
        refused
            .stderr
            .contains("not applicable: engine postgres; restore the database"),
        "{refused:?}"
    );
    // Showing the status works on every engine.
    let shown = run_to_end(
        "coordinator",
        &["cluster", "status", "--endpoint", &endpoint],
        &[],
    )
    .await;
    assert_eq!(shown.code, Some(0), "{shown:?}");
    assert!(shown.stdout.contains("\"one\""), "{shown:?}");
    assert_eq!(one.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn duplicate_instance_name_logs_warning() {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = server.url("zephyrfs");
    let (mut one, mut other) = (instance(&url, "same").await, instance(&url, "same").await);
    until("one instance logs the duplicate name", async || {
        let mut lines = one.log().into_iter().chain(other.log());
        lines.any(|line| line.contains("has the same name")).then_some(())
    })
    .await;
    assert_eq!(one.stop().await, Some(0));
    assert_eq!(other.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn read_only_database_is_blamed_and_first_tickets_are_issued() {
    let server = PostgresServer::start(&["fsync=off"]);
    let url = server.url("frozen");
    let authority = zephyrfs_tests::TestAuthority::new();
    authority.issue("server", "replica");
    let settings: Vec<_> = authority
        .settings("server")
        .iter()
        .map(|setting| format!("--set={setting}"))
        .collect();
    let environment = [
        ("DATABASE_URL", url.as_str()),
        ("TLS_MODE", "optional"),
        ("AUTH_MODE", "log"),
    ];
    let node = TestNode::start_with(
        &environment,
        &settings.iter().map(String::as_str).collect::<Vec<_>>(),
    )
    .await;
    let sql = |statement| server.sql("frozen", statement).unwrap();
    until("the key is stored", async || {
        (sql("SELECT count(*) FROM tokens WHERE token_id LIKE 'key-%'") == "1").then_some(())
    })
    .await;
    sql("ALTER SYSTEM SET default_transaction_read_only = on");
    sql("SELECT pg_reload_conf()");
    until("the status names the database", async || {
        node.rest()
            .get("/api/v1/repair")
            .await
            .body
            .to_string()
            .find("database_refuses_writes")
    })
    .await;
    let issued = node
        .rest()
        .post("/api/v1/tickets", &serde_json::json!({"operation": "read"}))
        .await;
    assert_eq!(issued.status, 200, "{issued:?}");
}
