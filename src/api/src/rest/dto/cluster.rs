//! Converts bodies for the cluster and its administration.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use zephyrfs_core::engine::{ClusterVersion, EngineStatus, StorageReport};
use zephyrfs_core::row::NodeStatus;
use zephyrfs_proto::rest::{
    BackupResponse, CleanupResponse, ClusterStatus, CreateTokenRequest, CreatedToken, DatabaseStatsResponse,
    TokenRecord, Welcome,
};
use zephyrfs_service::backups::WrittenBackup;
use zephyrfs_service::{self as service, DatabaseStats, HousekeepingResult, NewToken, TokenDetails};

use super::common::rfc3339;
use crate::auth::Role;
use crate::convert::Convert;
use crate::records::{cluster_member, foreign_replica};
use crate::rest::api_error::ApiError;
use crate::rest::span::parse_span;
use crate::saturate::to_millis;

pub(in crate::rest) fn cluster_status(status: EngineStatus, open_addresses: Vec<String>) -> ClusterStatus {
    let EngineStatus {
        engine,
        cluster_id,
        leader,
        leader_address,
        term,
        committed,
        applied,
        failure_tolerance,
        stalled,
        stalls: _,
        members,
        foreign,
        version: ClusterVersion { current, pending },
        settings,
        not_ready,
        failed: _,
        leads: _,
    } = status;
    ClusterStatus {
        cluster_id,
        engine: engine.to_owned(),
        leader,
        leader_address,
        not_ready,
        term,
        commit_index: committed.get(),
        applied_index: applied.get(),
        failure_tolerance,
        stalled_ms: stalled.map_or(0, to_millis),
        data_version: current.0,
        upgrade: pending,
        settings,
        open_addresses,
        members: members.into_iter().map(cluster_member).collect(),
        foreign_replicas: foreign.into_iter().map(foreign_replica).collect(),
    }
}

impl Convert<DatabaseStats> for DatabaseStatsResponse {
    fn convert(stats: DatabaseStats) -> Self {
        let DatabaseStats {
            storage: StorageReport { bytes_on_disk, rows },
            totals,
        } = stats;
        let nodes = NodeStatus::ALL.map(|status| (status.to_string(), totals.nodes_with(status)));
        Self {
            size_bytes: bytes_on_disk.iter().map(|(_, bytes)| bytes).sum(),
            bytes_on_disk: bytes_on_disk
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
            rows: rows
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
            nodes: BTreeMap::from(nodes),
            files: totals.files,
            chunks: totals.chunks,
            unreferenced_chunks: totals.unreferenced_chunks,
        }
    }
}

impl Convert<WrittenBackup> for BackupResponse {
    fn convert(backup: WrittenBackup) -> Self {
        let WrittenBackup {
            path,
            bytes,
            rows,
            digest,
        } = backup;
        Self {
            success: true,
            message: "Backup written".to_owned(),
            path,
            size_bytes: bytes,
            rows,
            digest: digest.to_string(),
        }
    }
}

impl Convert<HousekeepingResult> for CleanupResponse {
    fn convert(reclaimed: HousekeepingResult) -> Self {
        let HousekeepingResult {
            requests,
            chunks,
            releases,
            keeps_chunks,
        } = reclaimed;
        let message = if keeps_chunks {
            "Cleanup done, except for chunks: repair is stopped because many nodes fell silent together; see \
             /api/v1/repair"
        } else {
            "Cleanup done"
        };
        Self {
            success: true,
            message: message.to_owned(),
            requests,
            chunks,
            releases,
        }
    }
}

/// Converts the request.
///
/// # Errors
/// [`ApiError`] if the role or the duration is invalid.
pub(in crate::rest) fn new_token(request: CreateTokenRequest) -> Result<NewToken, ApiError> {
    let CreateTokenRequest {
        name,
        role,
        node_id,
        valid_for,
    } = request;
    if Role::named(&role).is_none() {
        return Err(ApiError::invalid(
            "role: must be viewer, client, node or operator",
        ));
    }
    if node_id.is_some() && role != Role::Node.as_str() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            "conflict",
            format!(
                "node_id: a token of the role {role} belongs to no storage node; omit it, or use the role node"
            ),
        ));
    }
    let span = |text: String| -> Result<Duration, ApiError> {
        parse_span(&text)
            .ok_or_else(|| ApiError::invalid("valid_for: must be a duration of up to a year, such as 90d"))
    };
    Ok(NewToken {
        name,
        role,
        node_id,
        valid_for: valid_for.map(span).transpose()?,
    })
}

impl Convert<service::CreatedToken> for CreatedToken {
    fn convert(created: service::CreatedToken) -> Self {
        Self {
            success: true,
            id: created.id,
            token: created.text.reveal().to_owned(),
        }
    }
}

impl Convert<TokenDetails> for TokenRecord {
    fn convert(TokenDetails { id, row }: TokenDetails) -> Self {
        Self {
            id,
            name: row.name,
            role: row.role,
            node_id: row.node.map(|node| node.to_string()),
            created_at: rfc3339(row.created_at),
            expires_at: row.expires_at.map(rfc3339),
        }
    }
}

pub(in crate::rest) fn welcome() -> Welcome {
    Welcome {
        service: "zephyrfs-coordinator".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        endpoints: BTreeMap::from(
            [
                ("health", "/health"),
                ("nodes", "/api/v1/nodes"),
                ("files", "/api/v1/files"),
                ("tasks", "/api/v1/tasks"),
                ("network", "/api/v1/network/status"),
                ("cluster", "/api/v1/cluster"),
                ("admin", "/api/v1/admin/database/stats"),
                ("openapi", "/api/openapi.json"),
                ("docs", "/docs"),
            ]
            .map(|(topic, path)| (topic.to_owned(), path.to_owned())),
        ),
    }
}
