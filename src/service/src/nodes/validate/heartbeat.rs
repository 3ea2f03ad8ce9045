//! Validation of the content of heartbeats.

use zephyrfs_core::row::route::Check;
use zephyrfs_core::row::{Allowance, Connectivity, NodeStats};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::connectivity as reported;

use super::stats::stats;
use crate::base::ServiceError;
use crate::base::validate::invalid;

/// What a heartbeat says about its node. Parts that it omits keep their last value.
pub(crate) struct BeatContent {
    pub(crate) stats: Option<NodeStats>,
    pub(crate) connectivity: Option<Connectivity>,
}

/// Validates the content of a heartbeat.
pub(crate) fn heartbeat(report: &wire::NodeHeartbeatRequest) -> Result<BeatContent, ServiceError> {
    Ok(BeatContent {
        stats: report.stats.as_ref().map(stats).transpose()?,
        connectivity: report.connectivity.as_ref().map(connectivity).transpose()?,
    })
}

fn connectivity(report: &wire::Connectivity) -> Result<Connectivity, ServiceError> {
    let allowance = match reported::Allowance::try_from(report.allowance) {
        Ok(reported::Allowance::Available) => Allowance::Plenty,
        Ok(reported::Allowance::Reserve) => Allowance::Reserve,
        Ok(reported::Allowance::Exhausted) => Allowance::Exhausted,
        Err(_) => {
            return invalid(
                "connectivity.allowance",
                "must be AVAILABLE, RESERVE or EXHAUSTED",
            );
        }
    };
    let public_ip = match report.public_ip.parse() {
        Ok(ip) => Some(ip),
        Err(_) if report.public_ip.is_empty() => None,
        Err(_) => return invalid("connectivity.public_ip", "must be an IP address"),
    };
    Ok(Connectivity {
        allowance,
        checks: report
            .checks
            .iter()
            .copied()
            .map(check)
            .collect::<Result<_, _>>()?,
        public_ip,
        monthly_traffic: (report.monthly_limit > 0).then_some((report.monthly_used, report.monthly_limit)),
    })
}

fn check(number: i32) -> Result<Check, ServiceError> {
    match reported::Check::try_from(number) {
        Ok(reported::Check::Untested) => Ok(Check::Untested),
        Ok(reported::Check::Public) => Ok(Check::Public),
        Ok(reported::Check::Reached) => Ok(Check::Reached),
        Ok(reported::Check::Failed) => Ok(Check::Failed),
        Err(_) => invalid(
            "connectivity.checks",
            "must be UNTESTED, PUBLIC, REACHED or FAILED",
        ),
    }
}
