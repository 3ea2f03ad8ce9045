//! Puts renewed certificates into use while a server runs.

use std::time::Duration;

use tokio::time::{Interval, interval};
use zephyrfs_runtime::panics;
use zephyrfs_tls::{Certificates, NewFiles};

/// Checks the files of certificates. Its owner calls [`Self::tick`] and [`Self::reload`] in a loop, and reports the expiry in its own way.
#[derive(Debug)]
pub struct CertificateReloader {
    certificates: Certificates,
    ticks: Interval,
    repeats_warnings: bool,
    /// Reason why the files could not be used at the last check.
    problem: Option<String>,
}

impl CertificateReloader {
    /// Interval between checks. Programs that renew certificates leave days for it.
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// Creates a reloader that warns at each check that finds unusable files.
    pub fn new(certificates: Certificates) -> Self {
        Self {
            certificates,
            ticks: interval(Self::INTERVAL),
            repeats_warnings: true,
            problem: None,
        }
    }

    /// Warns about unusable files only when the reason changes.
    #[must_use]
    pub const fn without_repeated_warnings(mut self) -> Self {
        self.repeats_warnings = false;
        self
    }

    /// Waits until a check is due. The first one is due at once.
    pub async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    /// Reads the files, and returns true if new certificates are now in use.
    pub async fn reload(&mut self) -> bool {
        let certificates = self.certificates.clone();
        let Ok(found) = panics::blocking(move || certificates.reload()).await else {
            return false;
        };
        let earlier_problem = self.problem.take();
        match found {
            NewFiles::Unchanged => false,
            NewFiles::InUse => true,
            // While files are replaced one after another, they may not match for a moment.
            NewFiles::Unusable(error) => {
                self.problem = Some(error.to_string());
                if self.repeats_warnings || self.problem != earlier_problem {
                    tracing::warn!(%error, "New certificates cannot be used; the previous ones stay in use");
                }
                false
            }
        }
    }

    /// Returns true if the last check found files that cannot be used.
    pub const fn has_unusable_files(&self) -> bool {
        self.problem.is_some()
    }
}
