//! Users: people with a top-level folder and several credentials.

mod adding;
mod credentials;
mod removal;

use std::sync::Arc;

use zephyrfs_core::Rejection;
use zephyrfs_core::engine::At;
use zephyrfs_core::row::{Policies, User, UserRow};
use zephyrfs_proto::rest::UserRecord;

use crate::access::Access;
use crate::base::{
    Base, ListPage, PageQuery, RequestContext, ServiceError, decode_token, encode_token, validate,
};
use crate::catalogue::Catalogue;
use crate::monitoring::Monitoring;
use crate::policies::PolicyKeeper;

/// Users and their credentials.
pub struct Users {
    base: Arc<Base>,
    access: Arc<Access>,
    catalogue: Arc<Catalogue>,
    policies: Arc<PolicyKeeper>,

    monitoring: Arc<Monitoring>,
}

const fn refusal<T>(reason: String) -> Result<T, ServiceError> {
    Err(ServiceError::ClusterRefused { reason })
}

impl Users {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        catalogue: &Arc<Catalogue>,
        policies: &Arc<PolicyKeeper>,

        monitoring: &Arc<Monitoring>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            catalogue: Arc::clone(catalogue),
            policies: Arc::clone(policies),

            monitoring: Arc::clone(monitoring),
        })
    }

    /// Returns a page of users, ordered by name.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list(
        &self,
        page: PageQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<UserRecord>>, ServiceError> {
        let limit = validate::page_size(&self.base.limits, page.limit)?;
        let after: Option<String> = decode_token(&self.base.limits, &page.token)?;
        let policies = self.base.policies(context.freshness, context.deadline).await?;
        let mut rows = self.all().await?;
        rows.retain(|row| Some(User::row_id(&row.user.name)) > after);
        let has_more = rows.len() > limit;
        rows.truncate(limit);
        let last = rows.last().filter(|_| has_more);
        let next_page_token = last.map(|row| encode_token(&User::row_id(&row.user.name)));
        let mut items = Vec::new();
        for row in rows {
            items.push(self.record_of(row, &policies.value, &context).await?);
        }
        Ok(At {
            index: policies.index,
            value: ListPage {
                items,
                next_page_token,
            },
        })
    }

    /// Returns one user.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is none with this name.
    pub async fn show(&self, name: String, context: RequestContext) -> Result<At<UserRecord>, ServiceError> {
        let At { index, value: row } = self.named(name, &context).await?;
        let context = context.following(index);
        let policies = self.base.policies(context.freshness, context.deadline).await?;
        let value = self.record_of(row, &policies.value, &context).await?;
        Ok(At { index, value })
    }

    async fn record_of(
        &self,
        UserRow { user, created_at }: UserRow,
        policies: &Policies,
        context: &RequestContext,
    ) -> Result<UserRecord, ServiceError> {
        let prefix = policies.spelling_of(&user.folder);
        let policy = policies.0.get(&prefix).filter(|row| !row.is_removed());
        let quota = policy.and_then(|row| row.settings.quota);
        Ok(UserRecord {
            credentials: self.credentials_of(&user, &context.scope).await?,
            quota: quota.map_or(0, |quota| quota.get()),
            used_bytes: policy.map(|_| policies.usage(&prefix).1.get()),
            created_at: created_at.as_unix_seconds(),
            is_read_only: user.is_read_only,
            is_leaving: user.is_leaving,
            name: user.name,
            folder: user.folder,
        })
    }

    /// Reads all users from this replica's state.
    async fn all(&self) -> Result<Vec<UserRow>, ServiceError> {
        let users = self.base.named_rows(User::ROWS).await?;
        Ok(users.into_iter().map(|(_, row)| row).collect())
    }

    async fn find(&self, name: &str, context: &RequestContext) -> Result<At<Option<UserRow>>, ServiceError> {
        self.base
            .named_row(User::row_id(name), context.freshness, context.deadline)
            .await
    }

    async fn named(&self, name: String, context: &RequestContext) -> Result<At<UserRow>, ServiceError> {
        let name: String = validate::id(&self.base.limits, "name", name)?;
        let At { index, value } = self.find(&name, context).await?;
        match value {
            Some(value) => Ok(At { index, value }),
            None => {
                let rejection = Rejection::UserNotFound { name };
                Err(ServiceError::Rejected { rejection, index })
            }
        }
    }
}
