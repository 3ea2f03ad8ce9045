//! Errors of the database, and databases that cannot be used.

use sqlx::{Connection as _, Executor as _, PgConnection};

use super::support::{database, sql, startup_error};
use crate::error::StoreError;
use crate::{Access, ExchangeError, Export};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn unknown_statement_completion_counts_as_lost_connection() {
    let mut connection = PgConnection::connect(&database("unknown")).await.unwrap();
    let unknown = "DO 'BEGIN RAISE EXCEPTION USING ERRCODE = ''40003''; END'";
    let error = StoreError::from(connection.execute(unknown).await.unwrap_err());
    assert!(error.is_connection_lost(), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn invalid_database_setting_fails_the_start() {
    let url = database("set_wrong");
    sql(
        "postgres",
        "ALTER DATABASE set_wrong SET session_preload_libraries = 'nowhere'",
    );
    let reason = startup_error(&url).await;
    assert!(reason.contains("nowhere"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn tables_of_another_program_are_rejected_and_not_changed() {
    let url = database("of_another");
    sql("of_another", "CREATE TABLE files (path text)");
    let reason = startup_error(&url).await;
    assert!(
        reason.contains("tables of another program") && reason.contains("\"files\""),
        "{reason}"
    );
    assert!(
        !reason.contains("cannot be used"),
        "the prefix is repeated: {reason}"
    );
    for name in ["nodes", "schema_version"] {
        let is_missing = format!("SELECT to_regclass('{name}') IS NULL");
        assert_eq!(sql("of_another", &is_missing), "t", "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn foreign_schema_version_table_is_rejected() {
    let url = database("of_a_migrator");
    sql(
        "of_a_migrator",
        "CREATE TABLE schema_version (version text, script text)",
    );
    let reason = startup_error(&url).await;
    assert!(reason.contains("tables of another program"), "{reason}");
    let access = Access {
        url,
        password: None,
        name: "test".to_owned(),
    };
    let refused = Export::begin(&access).await.err().unwrap().to_string();
    assert!(refused.contains("tables of another program"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn export_without_tables_is_rejected() {
    let access = Access {
        url: database("never_used"),
        password: None,
        name: "test".to_owned(),
    };
    let refused = Export::begin(&access).await.err().unwrap();
    assert!(matches!(refused, ExchangeError::NothingToExport), "{refused}");
    assert_eq!(
        sql("never_used", "SELECT to_regclass('schema_version') IS NULL"),
        "t"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn database_that_cannot_store_all_ids_is_rejected() {
    let url = database("latin") + "1";
    sql(
        "postgres",
        "CREATE DATABASE latin1 ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0",
    );
    let reason = startup_error(&url).await;
    assert!(reason.contains("LATIN1") && reason.contains("UTF8"), "{reason}");
}
