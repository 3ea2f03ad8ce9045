//! TLS connections to the database.

use std::path::Path;

use zephyrfs_core::engine::{Engine as _, EngineError};
use zephyrfs_fixtures::postgres::Server;

use super::support::{MAX_WAIT, file, options, register_nodes, start, wait_until};
use crate::PostgresEngine;

/// Log entry of the server for an accepted connection.
const ACCEPTED: &str =
    "connection authorized: user=coordinator database=secure application_name=zephyrfs-coordinator";

fn server() -> Server {
    Server::start(&["fsync=off", "log_connections=on"])
}

/// URL of the same database at the host `localhost`, which trusts only one authority. The server ignores the password.
fn verified(url: &str, authority: &Path) -> String {
    let named = url.replace("coordinator@127.0.0.1", "coordinator:hunter2@localhost");
    format!("{named}?sslmode=verify-full&sslrootcert={}", authority.display())
}

/// Returns the permanent error of an instance that cannot start.
async fn startup_error(url: &str) -> String {
    let engine = PostgresEngine::start(options(url, "one")).unwrap();
    let recovered = tokio::time::timeout(MAX_WAIT, engine.recovered()).await;
    let refusal = recovered.unwrap().unwrap_err().to_string();
    let asked = engine.execute(file("f", 1), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&asked, EngineError::Unavailable { reason } if *reason == refusal),
        "{asked:?}"
    );
    let status = engine.status();
    assert_eq!(status.not_ready.as_ref(), Some(&refusal));
    assert!(!format!("{status:?}").contains("hunter2"));
    engine.stop().await;
    refusal
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn verify_full_encrypts_all_connections() {
    let server = server();
    let authority = server.offer_tls("localhost");
    let url = verified(&server.url("secure"), &authority);
    let engine = start(&url, "one").await;
    register_nodes(&engine).await;
    engine.execute(file("f", 8), MAX_WAIT).await.unwrap();
    let connections = "SELECT ssl, count(*) > 1 FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE datname = 'secure' \
        AND application_name LIKE 'zephyrfs-coordinator%' GROUP BY ssl";
    assert_eq!(server.sql("postgres", connections).unwrap(), "t|t");
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn verify_full_rejects_untrusted_servers() {
    let server = server();
    let plain = server.url("secure");
    let (untrusted, known) = (server.offer_tls("localhost"), server.offer_tls("localhost"));
    let missing = known.with_extension("missing");
    let mut refusals = vec![
        (
            startup_error(&verified(&plain, &untrusted)).await,
            "UnknownIssuer",
        ),
        (
            startup_error(&verified(&plain, &missing)).await,
            "certificate or key",
        ),
    ];
    let elsewhere = server.offer_tls("elsewhere.example");
    let other_name = startup_error(&verified(&plain, &elsewhere)).await;
    assert!(other_name.contains("subjectAltName"), "{other_name}");
    refusals.push((other_name, "not valid for name"));
    server.offer_no_tls();
    let without = startup_error(&verified(&plain, &known)).await;
    refusals.push((without, "does not support TLS"));
    for (refusal, why) in refusals {
        assert!(
            refusal.contains("cannot open a secure connection"),
            "{why}: {refusal}"
        );
        assert!(refusal.contains(why), "{why}: {refusal}");
        assert!(!refusal.contains("hunter2"), "{why}: {refusal}");
    }
    assert!(!server.log().contains(ACCEPTED), "{}", server.log());
    // The server accepted connections without TLS all the time.
    start(&plain, "one").await.stop().await;
    assert!(server.log().contains(ACCEPTED), "{}", server.log());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instance_recovers_from_an_invalid_certificate() {
    let server = server();
    let authority = server.offer_tls("localhost");
    let engine = start(&verified(&server.url("secure"), &authority), "one").await;
    register_nodes(&engine).await;
    let renewed = server.offer_tls("localhost");
    // The connection of the poller is the oldest. While it works, requests find the error themselves.
    let cut = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'secure'";
    let oldest = "SELECT min(backend_start) FROM pg_stat_activity WHERE datname = 'secure'";
    server
        .sql("postgres", &format!("{cut} AND backend_start > ({oldest})"))
        .unwrap();
    let refused = engine.execute(file("f", 8), MAX_WAIT).await.unwrap_err();
    assert!(
        matches!(&refused, EngineError::Unavailable { reason } if reason.contains("cannot open a secure connection")),
        "{refused:?}"
    );
    assert_eq!(engine.status().not_ready, None);
    server.sql("postgres", cut).unwrap();
    wait_until("the instance reports the certificate", || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| {
            reason.contains("cannot open a secure connection") && reason.contains("UnknownIssuer")
        })
    })
    .await;
    assert_eq!(engine.failure(), None, "a restart would not help");
    // The certificate file is read again for every connection.
    std::fs::copy(renewed, authority).unwrap();
    wait_until("the instance is ready again", || {
        engine.status().not_ready.is_none()
    })
    .await;
    engine.execute(file("f", 8), MAX_WAIT).await.unwrap();
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn hostaddr_replaces_only_the_lookup() {
    let server = server();
    let authority = server.offer_tls("database.invalid");
    let url = verified(&server.url("secure"), &authority).replace("@localhost", "@database.invalid");
    start(&format!("{url}&hostaddr=127.0.0.1"), "one")
        .await
        .stop()
        .await;
    assert!(server.log().contains(ACCEPTED), "{}", server.log());
}
