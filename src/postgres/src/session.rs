//! A session with the database, directly or through a pooler.
//!
//! A pooler in transaction mode gives each transaction another server process. Prepared statements and settings of an
//! earlier transaction are then missing, or belong to another client. So behind such a pooler each transaction begins
//! with the settings, statements are not kept, and a single statement gets a transaction of its own.

use std::fmt::Write as _;
use std::ops::{Deref, DerefMut};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use sqlx::error::BoxDynError;
use sqlx::postgres::{
    PgArguments, PgConnection, PgQueryResult, PgRow, PgStatement, PgTransactionManager, PgTypeInfo,
};
use sqlx::{
    AssertSqlSafe, Connection as _, Either, Execute, Executor, Postgres, SqlSafeStr as _, SqlStr,
    query_scalar,
};
use sqlx_core::transaction::TransactionManager as _;

use crate::statement_timer::Statements;

/// Name and value of a setting.
type Setting = (&'static str, String);

/// A connection with its settings.
#[derive(Debug)]
pub(crate) struct Session {
    connection: PgConnection,
    /// Settings for each transaction if a pooler assigns a server process to it; `None` if the session keeps them.
    of_transactions: Option<Vec<Setting>>,
    /// A transaction is open that no [`Transaction`] represents.
    holds_transaction: bool,
    statements: Statements,
}

impl Session {
    /// A session that keeps its server process.
    pub(crate) const fn lasting(connection: PgConnection) -> Self {
        Self {
            connection,
            of_transactions: None,
            holds_transaction: false,
            statements: Statements::ignored(),
        }
    }

    /// A session that gets a server process for each transaction.
    pub(crate) const fn pooled(connection: PgConnection) -> Self {
        Self {
            connection,
            of_transactions: Some(Vec::new()),
            holds_transaction: false,
            statements: Statements::ignored(),
        }
    }

    /// Measures all further statements.
    pub(crate) fn measure(&mut self, statements: Statements) {
        self.statements = statements;
    }

    /// Changes settings. Those that the database does not know are skipped.
    pub(crate) async fn set(&mut self, settings: &[Setting]) -> Result<(), sqlx::Error> {
        if self.of_transactions.is_none() {
            for (name, value) in settings {
                let statement = AssertSqlSafe(format!("SET {name} = {value}"));
                match self.connection.execute(statement).await {
                    Ok(_) | Err(sqlx::Error::Database(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            return Ok(());
        }
        let names: Vec<&str> = settings.iter().map(|(name, _)| *name).collect();
        let known: Vec<String> = query_scalar("SELECT name FROM pg_catalog.pg_settings WHERE name = ANY($1)")
            .bind(names)
            .fetch_all(&mut *self)
            .await?;
        if let Some(current) = &mut self.of_transactions {
            current.retain(|(name, _)| settings.iter().all(|(changed, _)| changed != name));
            let known = settings
                .iter()
                .filter(|(name, _)| known.iter().any(|known| known == name));
            current.extend(known.cloned());
        }
        Ok(())
    }

    /// Begins a transaction with the default isolation.
    pub(crate) async fn begin(&mut self) -> Result<Transaction<'_>, sqlx::Error> {
        self.begin_with("BEGIN").await
    }

    /// Begins a transaction with this statement.
    pub(crate) async fn begin_with(&mut self, begin: &'static str) -> Result<Transaction<'_>, sqlx::Error> {
        let statement = self.with_settings(begin);
        let _running = self.statements.start("begin");
        PgTransactionManager::begin(&mut self.connection, Some(statement)).await?;
        Ok(Transaction {
            session: self,
            is_open: true,
        })
    }

    /// Begins a transaction that lasts until [`Session::commit_held`] or the end of the session.
    pub(crate) async fn hold_transaction(&mut self, begin: &'static str) -> Result<(), sqlx::Error> {
        let statement = self.with_settings(begin);
        self.connection.execute(statement).await?;
        self.holds_transaction = true;
        Ok(())
    }

    /// Commits the transaction that this session holds.
    pub(crate) async fn commit_held(&mut self) -> Result<(), sqlx::Error> {
        self.holds_transaction = false;
        self.connection.execute("COMMIT").await?;
        Ok(())
    }

    /// Adds the settings to the statement that begins a transaction. This takes no further round trip.
    fn with_settings(&self, begin: &'static str) -> SqlStr {
        let Some(settings) = &self.of_transactions else {
            return begin.into_sql_str();
        };
        let mut statement = begin.to_owned();
        for (name, value) in settings {
            // Writing to a string cannot fail.
            let _ = write!(statement, "; SET LOCAL {name} = {value}");
        }
        AssertSqlSafe(statement).into_sql_str()
    }

    /// Runs a statement that is not allowed in a transaction. Behind a pooler, it has the server's default settings.
    pub(crate) async fn execute_outside_transaction(&mut self, statement: &str) -> Result<(), sqlx::Error> {
        self.connection.execute(AssertSqlSafe(statement)).await?;
        Ok(())
    }

    /// Checks that the server responds.
    pub(crate) async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.connection.ping().await
    }

    fn is_in_transaction(&self) -> bool {
        self.holds_transaction || self.connection.is_in_transaction()
    }
}

/// A transaction. It is rolled back before the next use of the session unless it is committed. sqlx's own type would
/// borrow the connection without its settings.
pub(crate) struct Transaction<'s> {
    session: &'s mut Session,
    is_open: bool,
}

impl Transaction<'_> {
    pub(crate) async fn commit(mut self) -> Result<(), sqlx::Error> {
        let _running = self.session.statements.start("commit");
        PgTransactionManager::commit(&mut self.session.connection).await?;
        self.is_open = false;
        Ok(())
    }

    pub(crate) async fn rollback(mut self) -> Result<(), sqlx::Error> {
        PgTransactionManager::rollback(&mut self.session.connection).await?;
        self.is_open = false;
        Ok(())
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.is_open {
            PgTransactionManager::start_rollback(&mut self.session.connection);
        }
    }
}

impl Deref for Transaction<'_> {
    type Target = Session;

    fn deref(&self) -> &Session {
        self.session
    }
}

impl DerefMut for Transaction<'_> {
    fn deref_mut(&mut self) -> &mut Session {
        self.session
    }
}

/// A statement that the server does not keep.
struct NotKept<E>(E);

impl<'q, E: Execute<'q, Postgres>> Execute<'q, Postgres> for NotKept<E> {
    fn sql(self) -> SqlStr {
        self.0.sql()
    }

    fn statement(&self) -> Option<&PgStatement> {
        None
    }

    fn take_arguments(&mut self) -> Result<Option<PgArguments>, BoxDynError> {
        self.0.take_arguments()
    }

    fn persistent(&self) -> bool {
        false
    }
}

type Step = Either<PgQueryResult, PgRow>;

/// Runs a statement in a transaction of its own.
async fn run_alone<'q>(
    session: &mut Session,
    statement: impl Execute<'q, Postgres> + 'q,
) -> Result<Vec<Step>, sqlx::Error> {
    let mut transaction = session.begin().await?;
    let running = transaction.statements.start("query");
    let result = transaction
        .connection
        .fetch_many(NotKept(statement))
        .try_collect()
        .await;
    drop(running);
    match result {
        Ok(steps) => {
            transaction.commit().await?;
            Ok(steps)
        }
        Err(error) => {
            // The error of the statement says more than one of the rollback. Without this, the rows would stay locked.
            if let Err(error) = transaction.rollback().await {
                tracing::debug!(%error, "Could not roll back a statement");
            }
            Err(error)
        }
    }
}

impl<'c> Executor<'c> for &'c mut Session {
    type Database = Postgres;

    fn fetch_many<'e, 'q: 'e, E>(self, query: E) -> BoxStream<'e, Result<Step, sqlx::Error>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        if self.of_transactions.is_none() {
            let running = self.statements.start("query");
            return running.until_end_of(self.connection.fetch_many(query));
        }
        if self.is_in_transaction() {
            let running = self.statements.start("query");
            return running.until_end_of(self.connection.fetch_many(NotKept(query)));
        }
        run_alone(self, query)
            .map_ok(|steps| stream::iter(steps.into_iter().map(Ok)))
            .try_flatten_stream()
            .boxed()
    }

    fn fetch_optional<'e, 'q: 'e, E>(self, query: E) -> BoxFuture<'e, Result<Option<PgRow>, sqlx::Error>>
    where
        'c: 'e,
        E: 'q + Execute<'q, Postgres>,
    {
        if self.of_transactions.is_none() {
            let running = self.statements.start("query");
            let fetching = self.connection.fetch_optional(query);
            return fetching.inspect(move |_| drop(running)).boxed();
        }
        // Reads all steps, because an error can follow after the first row.
        self.fetch_many(query)
            .try_fold(None, |first, step| async move { Ok(first.or(step.right())) })
            .boxed()
    }

    fn prepare_with<'e>(
        self,
        sql: SqlStr,
        parameters: &'e [PgTypeInfo],
    ) -> BoxFuture<'e, Result<PgStatement, sqlx::Error>>
    where
        'c: 'e,
    {
        self.connection.prepare_with(sql, parameters)
    }
}
