//! The JSON form of a health report.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::ToSchema;

/// Result of a health check or of a whole report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Passed.
    Healthy,
    /// Failed.
    Unhealthy,
}

/// Result of one health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct Check {
    /// `healthy` if the check passed.
    pub status: Status,
    /// Description of the current state.
    pub detail: String,
}

/// Health of this replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = HealthReport)]
pub struct Report {
    /// `healthy` if all checks passed.
    pub status: Status,
    /// Results by the name of the check.
    pub checks: BTreeMap<&'static str, Check>,
}

impl Check {
    /// Creates the result of a check that passed.
    pub fn healthy(detail: impl Into<String>) -> Self {
        Self {
            status: Status::Healthy,
            detail: detail.into(),
        }
    }

    /// Creates the result of a check that failed.
    pub fn unhealthy(detail: impl Into<String>) -> Self {
        Self {
            status: Status::Unhealthy,
            detail: detail.into(),
        }
    }
}

impl Report {
    /// Combines checks into a report.
    pub fn of<const N: usize>(checks: [(&'static str, Check); N]) -> Self {
        let checks = BTreeMap::from(checks);
        let status = if checks.values().all(|check| check.status == Status::Healthy) {
            Status::Healthy
        } else {
            Status::Unhealthy
        };
        Self { status, checks }
    }

    /// Returns true if all checks passed.
    pub fn is_healthy(&self) -> bool {
        self.status == Status::Healthy
    }
}
