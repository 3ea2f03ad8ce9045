//! Certificates of replicas that expire soon. Each replica knows only its own, so they tell each other through the state.

use zephyrfs_core::command::TokenChange;
use zephyrfs_core::row::TokenKind;
use zephyrfs_core::units::Millis;

use super::Access;
use crate::base::{RequestContext, ServiceError};

const PREFIX: &str = "expiring-";
/// The report of a replica that is gone ends after twice this time.
const REPEAT_AFTER: Millis = Millis::from_seconds(300);
const MAX_REPORTS: usize = 100;

impl Access {
    /// Publishes or withdraws the warning of this replica, and reads those of the others.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn report_expiry(&self, replica: &str, warning: Option<String>) -> Result<(), ServiceError> {
        let (id, now) = (format!("{PREFIX}{replica}"), self.base.now());
        let own = warning.map(|warning| format!("replica {replica} ({warning})"));
        let page = self
            .base
            .read(
                "the certificates",
                None,
                self.base.engine.tokens(Some(PREFIX.to_owned()), MAX_REPORTS),
            )
            .await?;
        let (known, others): (Vec<_>, Vec<_>) = page
            .items
            .into_iter()
            .filter(|(_, row)| row.kind == TokenKind::ExpiringCertificate && !row.is_expired(now))
            .partition(|(other, _)| *other == id);
        *self.expiring.write() = others
            .into_iter()
            .map(|(_, row)| row.name)
            .chain(own.clone())
            .collect();
        let change = match (own, known.first()) {
            (Some(name), known)
                if known
                    .is_none_or(|(_, row)| row.name != name || now.since(row.created_at) > REPEAT_AFTER) =>
            {
                TokenChange::note(name, TokenKind::ExpiringCertificate, Some(REPEAT_AFTER.times(2)))
            }
            (None, Some(_)) => TokenChange::Revoke,
            _ => return Ok(()),
        };
        self.change_token(id, change, None, &RequestContext::default())
            .await
            .map(drop)
    }

    pub(crate) fn expiring_certificates(&self) -> Vec<String> {
        self.expiring.read().clone()
    }
}
