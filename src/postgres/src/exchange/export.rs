//! Export of all rows. Instances may keep running.

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::Totals;
use zephyrfs_core::row::{ClusterRow, Row};
use zephyrfs_core::units::AppliedIndex;

use super::{Access, ExchangeError};
use crate::columns::from_bigint;
use crate::dump::{dump, has_table};
use crate::error::StoreError;
use crate::schema::{self, SchemaError};
use crate::session::Session;
use crate::tables::cluster;

/// A snapshot of all rows of a database.
pub struct Export {
    connection: Session,
    index: AppliedIndex,
    totals: Totals,
    cluster: Option<ClusterRow>,
}

impl Export {
    /// Connects and takes the snapshot.
    ///
    /// # Errors
    /// [`ExchangeError::Url`], [`ExchangeError::NothingToExport`], [`ExchangeError::Database`].
    pub async fn begin(access: &Access) -> Result<Self, ExchangeError> {
        let mut connection = access.connect().await?;
        match schema::check(&mut connection).await {
            Err(SchemaError::Older) => return Err(ExchangeError::NothingToExport),
            checked => checked?,
        }
        connection
            .hold_transaction("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            .await?;
        let row = query("SELECT last_place, totals FROM coordinator")
            .fetch_one(&mut connection)
            .await?;
        let (index, totals) = read(&row)?;
        let cluster = if has_table(&mut connection, "cluster_state").await? {
            cluster::load(&mut connection).await?
        } else {
            None
        };
        Ok(Self {
            connection,
            index,
            totals,
            cluster,
        })
    }

    /// Last index that the snapshot contains completely. It may contain some of the later changes.
    pub const fn index(&self) -> AppliedIndex {
        self.index
    }

    /// Row of the cluster, which is not among the dumped ones.
    pub const fn cluster(&self) -> Option<&ClusterRow> {
        self.cluster.as_ref()
    }

    /// Approximate totals of the snapshot.
    pub const fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Passes every row to `take`, table by table, until it returns false.
    ///
    /// # Errors
    /// [`ExchangeError::Database`].
    pub async fn dump(mut self, take: &mut (dyn FnMut(Row) -> bool + Send)) -> Result<(), ExchangeError> {
        dump(&mut self.connection, take).await?;
        Ok(())
    }
}

fn read(row: &PgRow) -> Result<(AppliedIndex, Totals), StoreError> {
    let index = AppliedIndex::new(from_bigint(row.try_get("last_place")?)?);
    let counts: Vec<i64> = row.try_get("totals")?;
    let counts = counts
        .into_iter()
        .map(from_bigint)
        .collect::<Result<Vec<u64>, _>>()?;
    let counts = <[u64; Totals::COUNTS]>::try_from(counts)
        .map_err(|counts| StoreError::corrupt(format!("unexpected number of totals: {}", counts.len())))?;
    Ok((index, Totals::from_counts(counts)))
}
