//! Certificates of replicas that expire soon. Each replica knows only its own, so they tell each other through the state.

use zephyrfs_core::command::NamedChange;
use zephyrfs_core::row::{CertificateWarningRow, NewRow};
use zephyrfs_core::units::Millis;

use super::Access;
use crate::base::{RequestContext, ServiceError};

const PREFIX: &str = "expiring-";
/// The report of a replica that is gone ends after twice this time.
const REPEAT_AFTER: Millis = Millis::from_seconds(300);

impl Access {
    /// Publishes or withdraws the warning of this replica, and reads those of the others.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn report_expiry(&self, replica: &str, warning: Option<String>) -> Result<(), ServiceError> {
        let (id, now) = (format!("{PREFIX}{replica}"), self.base.now());
        let own = warning.map(|warning| format!("replica {replica} ({warning})"));
        let warnings = self.base.named_rows::<CertificateWarningRow>(PREFIX).await?;
        let warnings = warnings
            .into_iter()
            .filter(|(_, warning)| now < warning.expires_at);
        let (known, others): (Vec<_>, Vec<_>) = warnings.partition(|(other, _)| *other == id);
        *self.expiring.write() = others
            .into_iter()
            .map(|(_, row)| row.text)
            .chain(own.clone())
            .collect();
        let change = match (own, known.first()) {
            (Some(text), known)
                if known
                    .is_none_or(|(_, row)| row.text != text || now.since(row.created_at) > REPEAT_AFTER) =>
            {
                NamedChange::Create(NewRow::certificate_warning(text, REPEAT_AFTER.times(2)))
            }
            (None, Some(_)) => NamedChange::Revoke,
            _ => return Ok(()),
        };
        self.change_named_row(id, change, None, &RequestContext::default())
            .await
            .map(drop)
    }

    pub(crate) fn expiring_certificates(&self) -> Vec<String> {
        self.expiring.read().clone()
    }
}
