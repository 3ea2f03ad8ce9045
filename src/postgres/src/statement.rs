//! Statements that write to several tables at once, because a round trip to the database costs more than the writes in
//! it.

use std::fmt::Write as _;

use sqlx::postgres::PgArguments;
use sqlx::{Arguments, AssertSqlSafe, Encode, Executor as _, Postgres, Type};

use crate::error::StoreError;
use crate::session::Session;

/// Steps that run in order, joined as common table expressions. All of them see the same snapshot, so no two may write the same row.
#[derive(Default)]
pub(crate) struct Statement {
    sql: String,
    arguments: PgArguments,

    parts: usize,
}

/// Binds a value and returns the number of its placeholder.
pub(crate) fn bind<'q>(
    arguments: &mut PgArguments,
    value: impl Encode<'q, Postgres> + Type<Postgres>,
) -> Result<usize, StoreError> {
    arguments
        .add(value)
        .map_err(|error| StoreError::corrupt(format!("a value cannot be encoded: {error}")))?;
    Ok(arguments.len())
}

impl Statement {
    /// Binds a value and returns the number of its placeholder.
    pub(crate) fn bind<'q, T>(&mut self, value: T) -> Result<usize, StoreError>
    where
        T: Encode<'q, Postgres> + Type<Postgres>,
    {
        bind(&mut self.arguments, value)
    }

    /// Adds a write. `sql` must come from the program; client data has to be bound.
    pub(crate) fn add(&mut self, sql: &str) {
        self.add_query(&format!("{sql} RETURNING 1"));
    }

    /// Adds a step that returns rows. They are dropped.
    pub(crate) fn add_query(&mut self, sql: &str) {
        let lead = if self.parts == 0 { "WITH" } else { "," };
        self.parts += 1;
        // Writing to a string cannot fail.
        let _ = write!(self.sql, "{lead} part_{} AS ({sql})", self.parts);
    }

    /// Runs the statement unless it is empty.
    pub(crate) async fn run(self, connection: &mut Session) -> Result<(), StoreError> {
        if self.parts > 0 {
            // A step runs when its rows are first needed.
            let steps: Vec<_> = (1..=self.parts)
                .map(|part| format!("(SELECT count(*) FROM part_{part})"))
                .collect();
            let sql = AssertSqlSafe(format!("{} SELECT {}", self.sql, steps.join(", ")));
            connection.execute(sqlx::query_with(sql, self.arguments)).await?;
        }
        Ok(())
    }
}

/// Insert or update, depending on whether the rows existed when they were read.
///
/// An insert fails if another transaction has inserted the row since. An upsert would overwrite it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteMode {
    Insert,
    Update,
}

/// A table with its columns in the order in which they are bound. The first `keys` columns are the primary key.
pub(crate) struct Table {
    pub(crate) table: &'static str,
    pub(crate) keys: usize,
    pub(crate) columns: &'static [Column],
}

/// Name of a column, type of the bound values, and a cast to the type of the column, if they differ.
pub(crate) struct Column(
    pub(crate) &'static str,
    pub(crate) &'static str,
    pub(crate) &'static str,
);

impl Column {
    fn value(&self) -> String {
        format!("new.{}{}", self.0, self.2)
    }
}

impl Table {
    /// Adds an insert or update of rows. Each column was bound as one array, the last one at `last`.
    pub(crate) fn put(&self, statement: &mut Statement, last: usize, mode: WriteMode) {
        let names: Vec<&str> = self.columns.iter().map(|column| column.0).collect();
        let kinds: Vec<_> = self.columns.iter().map(|column| (column.0, column.1)).collect();
        let (table, rows) = (self.table, unnest(last, &kinds));
        let sql = match mode {
            WriteMode::Insert => {
                let values: Vec<String> = self.columns.iter().map(Column::value).collect();
                format!(
                    "INSERT INTO {table} ({}) SELECT {} FROM {rows}",
                    names.join(", "),
                    values.join(", ")
                )
            }
            WriteMode::Update => {
                let set = self.columns[self.keys..]
                    .iter()
                    .map(|column| format!("{} = {}", column.0, column.value()));
                format!(
                    "UPDATE {table} SET {} FROM {rows} WHERE {}",
                    set.collect::<Vec<_>>().join(", "),
                    self.key_condition()
                )
            }
        };
        statement.add(&sql);
    }

    /// Adds a deletion of rows. Each column of the key was bound as one array, the last one at `last`.
    pub(crate) fn delete(&self, statement: &mut Statement, last: usize) {
        let keys = &self.columns[..self.keys];
        let kinds: Vec<_> = keys.iter().map(|column| (column.0, column.1)).collect();
        statement.add(&format!(
            "DELETE FROM {} USING {} WHERE {}",
            self.table,
            unnest(last, &kinds),
            self.key_condition()
        ));
    }

    fn key_condition(&self) -> String {
        let names: Vec<&str> = self.columns[..self.keys].iter().map(|column| column.0).collect();
        join_by_key(self.table, "new", &names)
    }
}

/// Returns a join condition that looks up a row of `table` for each row of `other`. Both have the columns of the key.
///
/// With plain equality, a table that was nearly empty at its last analysis is read completely, and each of its rows is compared with each
/// row of `other`. The planner cannot turn a comparison with an array around.
pub(crate) fn join_by_key(table: &str, other: &str, key: &[&str]) -> String {
    let conditions = key.iter().enumerate().map(|(position, column)| match position {
        0 => format!("{table}.{column} = ANY(ARRAY[{other}.{column}])"),
        _ => format!("{table}.{column} = {other}.{column}"),
    });
    conditions.collect::<Vec<_>>().join(" AND ")
}

/// Array literal of texts. Needed for arrays of arrays, which `unnest` would flatten.
pub(crate) fn text_array<'t>(texts: impl Iterator<Item = &'t str>) -> String {
    let mut list = String::from("{");
    for (number, text) in texts.enumerate() {
        list.push_str(if number == 0 { "\"" } else { ",\"" });
        for letter in text.chars() {
            if matches!(letter, '"' | '\\') {
                list.push('\\');
            }
            list.push(letter);
        }
        list.push('"');
    }
    list.push('}');
    list
}

/// Array literal of numbers.
pub(crate) fn number_array(numbers: impl Iterator<Item: ToString>) -> String {
    let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
    format!("{{{}}}", numbers.join(","))
}

/// `unnest` over arrays that were bound one after the other, the last one at `last`. The alias is `new`.
pub(crate) fn unnest(last: usize, columns: &[(&str, &str)]) -> String {
    let first = last + 1 - columns.len();
    let values: Vec<String> = columns
        .iter()
        .zip(first..)
        .map(|((_, kind), at)| format!("${at}::{kind}[]"))
        .collect();
    let names: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
    format!("unnest({}) AS new({})", values.join(", "), names.join(", "))
}
