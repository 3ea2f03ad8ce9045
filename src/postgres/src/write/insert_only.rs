//! Writes that only insert rows. They take one statement, which is a transaction by itself.
//!
//! This needs no earlier snapshot. If another transaction has inserted one of the rows since they were looked up, the
//! statement fails with a unique violation. Apart from that the decision depends only on nodes, which may be slightly
//! out of date.

use std::collections::BTreeMap;

use super::plan::WritePlan;
use super::record::{ChangeRecord, record};
use super::{ProposalMutations, insert_events};
use crate::error::StoreError;
use crate::load::Loaded;
use crate::session::Session;
use crate::statement::{Statement, WriteMode};
use crate::tables::{chunks, files, requests};

/// Insertion of rows that did not exist.
pub(crate) struct InsertOnlyWrite {
    statement: Statement,
    written: Vec<ChangeRecord>,
}

impl InsertOnlyWrite {
    /// Prepares the writes of proposals that were decided on `loaded`, which must contain only nodes. Returns `None` if
    /// they do more than add files, chunks and stored responses.
    pub(crate) fn of(decided: &[ProposalMutations<'_>], loaded: &Loaded) -> Result<Option<Self>, StoreError> {
        let plan = WritePlan::of(decided);
        if !plan.is_insert_only(&loaded.view) {
            return Ok(None);
        }
        let written: Vec<ChangeRecord> = decided
            .iter()
            .map(|one| record(one, &loaded.view, &BTreeMap::new()))
            .collect();
        let mut statement = Statement::default();
        chunks::put(&mut statement, &plan.chunks, WriteMode::Insert)?;
        plan.copies(loaded).insert(&mut statement)?;
        files::put(&mut statement, &plan.files, WriteMode::Insert)?;
        for &(key, row) in &plan.requests {
            requests::insert(&mut statement, key, row)?;
        }
        insert_events(&mut statement, decided, &written, loaded)?;
        Ok(Some(Self { statement, written }))
    }

    /// Inserts the rows and commits them at once. This must not run inside a transaction.
    ///
    /// # Errors
    /// After [`StoreError::ConnectionLost`] it is unknown whether the rows were written.
    pub(crate) async fn write(self, connection: &mut Session) -> Result<Vec<ChangeRecord>, StoreError> {
        self.statement.run(connection).await?;
        Ok(self.written)
    }
}
