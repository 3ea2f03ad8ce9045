//! The table of the previous server. It stored JSON values by bucket and key.

use sqlx::query_as;

use super::{Access, ExchangeError};
use crate::schema::has_previous_data;

/// A value of the previous server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviousValue {
    /// `nodes`, `files` or `chunks`.
    pub bucket: String,
    /// Id of the node, file or chunk.
    pub key: String,
    /// JSON object.
    pub json: Vec<u8>,
}

impl Access {
    /// Returns all values of the previous server, by bucket and key.
    ///
    /// # Errors
    /// [`ExchangeError::NoPreviousData`] if the database has none; [`ExchangeError::Url`], [`ExchangeError::Database`].
    pub async fn previous_values(&self) -> Result<Vec<PreviousValue>, ExchangeError> {
        let mut connection = self.connect().await?;
        if !has_previous_data(&mut connection).await? {
            return Err(ExchangeError::NoPreviousData);
        }
        let values: Vec<(String, String, Vec<u8>)> = query_as(
            "SELECT bucket::text, key::text, coalesce(value, '') FROM coordinator_data WHERE bucket IN ('nodes', 'files', 'chunks') \
             ORDER BY bucket, key",
        )
        .fetch_all(&mut connection)
        .await?;
        let value = |(bucket, key, json)| PreviousValue { bucket, key, json };
        Ok(values.into_iter().map(value).collect())
    }
}
