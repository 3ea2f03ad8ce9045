//! PgBouncer in front of the database.

use std::sync::Arc;

use futures::future::join_all;
use sqlx::{ConnectOptions as _, Executor as _, Row as _};
use zephyrfs_core::Engine as _;
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_fixtures::postgres::Server;

use super::support::{FAST_SETTINGS, MAX_WAIT, file, has_file, leader, register_nodes, start};
use crate::connect::Connector;
use crate::exchange::{Access, ExchangeError, Export, Import};
use crate::url::from_url;

/// Writes and reads concurrently through two instances, and checks that no response is wrong.
async fn serves_two_instances(pooler_settings: &str) {
    let server = Server::start(&FAST_SETTINGS);
    server.url("pooled");
    let pooler = server.pooler(pooler_settings);
    let url = pooler.url("pooled");
    let engines = [start(&url, "one").await, start(&url, "two").await];
    register_nodes(&engines[0]).await;
    let writes = (0..200).map(|number| {
        let engine = Arc::clone(&engines[number % 2]);
        async move {
            let id = format!("f{number}");
            assert!(!has_file(&engine, &id).await);
            engine.execute(file(&id, 3), MAX_WAIT).await.unwrap();
            assert!(has_file(&engine, &id).await);
        }
    });
    join_all(writes).await;
    leader(&[&engines[0], &engines[1]]).await;
    let stored = server.sql("pooled", "SELECT count(*) FROM files").unwrap();
    assert_eq!(stored, "200");
    for engine in engines {
        engine.stop().await;
    }
    let options = from_url(&url, None, "other").unwrap();
    let mut other = options.servers[0].connect().await.unwrap();
    for (setting, expected) in [("enable_seqscan", "on"), ("lock_timeout", "0")] {
        let statement = sqlx::AssertSqlSafe(format!("SHOW {setting}"));
        let row = other.fetch_one(sqlx::raw_sql(statement)).await.unwrap();
        let found: String = row.get(0);
        assert_eq!(found, expected, "{setting} was changed for other clients");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test pgbouncer"]
async fn import_through_a_pooler_keeps_its_lock() {
    let server = Server::start(&FAST_SETTINGS);
    server.url("imported");
    let pooler = server.pooler("pool_mode=transaction\ndefault_pool_size=5");
    let access = Access {
        url: pooler.url("imported"),
        password: None,
        name: "test".to_owned(),
    };
    let import = Import::begin(&access).await.unwrap();
    let second = Import::begin(&access).await;
    assert!(matches!(second.err(), Some(ExchangeError::Locked)));
    import.finish(AppliedIndex::new(7)).await.unwrap();
    let export = Export::begin(&access).await.unwrap();
    assert_eq!(export.index().get(), 8);
    let mut rows = 0;
    let mut count = |_| {
        rows += 1;
        true
    };
    export.dump(&mut count).await.unwrap();
    assert_eq!(rows, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test pgbouncer"]
async fn session_mode_works_without_settings() {
    serves_two_instances("").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test pgbouncer"]
async fn transaction_mode_is_recognized() {
    serves_two_instances("pool_mode=transaction\ndefault_pool_size=5").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test pgbouncer"]
async fn transaction_mode_is_recognized_with_rotating_servers() {
    serves_two_instances("pool_mode=transaction\ndefault_pool_size=3\nserver_round_robin=1").await;
}

/// Returns true if a new session leaves prepared statements on its server process.
async fn keeps_statements(connector: &Connector) -> bool {
    let mut session = connector.connect(MAX_WAIT).await.unwrap();
    let question =
        sqlx::query_as("SELECT count(*), current_setting('application_name') FROM pg_prepared_statements");
    let (kept, name): (i64, String) = question.fetch_one(&mut session).await.unwrap();
    assert_eq!(name, r"zephyrfs-coordinator it's\");
    kept > 0
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test pgbouncer"]
async fn only_direct_connections_keep_statements() {
    let server = Server::start(&FAST_SETTINGS);
    let connector = |url: &str| Connector::new(from_url(url, None, r"it's\").unwrap());
    let direct = server.url("busy");
    assert!(keeps_statements(&connector(&direct)).await);
    assert!(!keeps_statements(&connector(&format!("{direct}?pgbouncer=true"))).await);
    let pooler = server.pooler("pool_mode=transaction\ndefault_pool_size=3");
    // Concurrent clients get server processes in any order.
    let connectors: Vec<_> = (0..30).map(|_| connector(&pooler.url("busy"))).collect();
    assert_eq!(
        join_all(connectors.iter().map(keeps_statements)).await,
        [false; 30]
    );
}
