//! The bodies of the REST API. They may gain fields, so each field is checked alone.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_client::rest;
use zephyrfs_proto::coordinator as wire;

use crate::has_type;

fn is_message<T: Debug + Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync>() {}

fn watch_event(message: &rest::WatchEvent) {
    is_message::<rest::WatchEvent>();
    has_type::<u64>(&message.index);
    has_type::<String>(&message.at);
    has_type::<String>(&message.kind);
    has_type::<String>(&message.change);
    has_type::<Option<String>>(&message.node_id);
    has_type::<Option<String>>(&message.file_id);
    has_type::<Option<String>>(&message.chunk_id);
    has_type::<Option<String>>(&message.task_id);
    has_type::<Option<String>>(&message.status);
    has_type::<Option<String>>(&message.previous_status);
    has_type::<Option<String>>(&message.reason);
    has_type::<Option<String>>(&message.name);
    has_type::<Option<i64>>(&message.size);
    has_type::<Option<usize>>(&message.chunk_count);
    has_type::<Option<Vec<wire::WatchedReplica>>>(&message.replicas);
    has_type::<Option<String>>(&message.task_type);
    has_type::<Option<u32>>(&message.attempt);
    has_type::<Option<i64>>(&message.deadline);
    has_type::<Option<u64>>(&message.term);
    has_type::<Option<Vec<String>>>(&message.voters);
    has_type::<Option<Vec<String>>>(&message.learners);
}

fn event_form(message: &rest::EventForm) {
    is_message::<rest::EventForm>();
    has_type::<Option<String>>(&message.id);
    has_type::<Option<String>>(&message.event);
    has_type::<Option<String>>(&message.data);
}

fn watch_error(message: &rest::WatchError) {
    is_message::<rest::WatchError>();
    has_type::<String>(&message.error);
    has_type::<String>(&message.details);
    has_type::<Option<u64>>(&message.oldest_index);
}

fn why_answer(message: &rest::WhyAnswer) {
    is_message::<rest::WhyAnswer>();
    has_type::<String>(&message.summary);
    has_type::<String>(&message.kind);
    has_type::<String>(&message.id);
    has_type::<Vec<String>>(&message.obstacles);
    has_type::<Option<rest::WhyChunk>>(&message.chunk);
    has_type::<Option<rest::WhyNode>>(&message.node);
    has_type::<Vec<rest::TaskRecord>>(&message.tasks);
    has_type::<Vec<rest::WatchEvent>>(&message.events);
    has_type::<u64>(&message.events_after);
}

fn why_chunk(message: &rest::WhyChunk) {
    is_message::<rest::WhyChunk>();
    has_type::<i64>(&message.size);
    has_type::<String>(&message.created_at);
    has_type::<Option<String>>(&message.home);
    has_type::<u32>(&message.sharers);
    has_type::<Option<String>>(&message.unreferenced_since);
    has_type::<Option<String>>(&message.quarantine_until);
    has_type::<Vec<rest::WhyReplicaRecord>>(&message.replicas);
    has_type::<usize>(&message.copies_wanted);
    has_type::<usize>(&message.copies_sure);
    has_type::<usize>(&message.copies_missing);
    has_type::<Option<String>>(&message.class);
    has_type::<Option<String>>(&message.lacking_since);
    has_type::<Option<String>>(&message.waits_until);
}

fn why_replica_record(message: &rest::WhyReplicaRecord) {
    is_message::<rest::WhyReplicaRecord>();
    has_type::<String>(&message.node_id);
    has_type::<String>(&message.state);
    has_type::<Option<String>>(&message.node_status);
    has_type::<String>(&message.counts);
}

fn why_node(message: &rest::WhyNode) {
    is_message::<rest::WhyNode>();
    has_type::<String>(&message.status);
    has_type::<String>(&message.wanted);
    has_type::<String>(&message.observed);
    has_type::<Option<String>>(&message.silent_since);
    has_type::<bool>(&message.written_off);
    has_type::<Option<String>>(&message.last_heard);
    has_type::<Option<String>>(&message.held_until);
    has_type::<Option<u32>>(&message.returns);
    has_type::<Option<String>>(&message.not_for_new_chunks);
    has_type::<Option<String>>(&message.not_for_repair);
    has_type::<f64>(&message.used_percent);
    has_type::<i64>(&message.copies);
    has_type::<i64>(&message.bytes);
    has_type::<Vec<wire::WhyNodeTasks>>(&message.tasks);
    has_type::<Option<rest::DrainRecord>>(&message.drain);
    has_type::<bool>(&message.in_brake);
}

fn cluster_status(message: &rest::ClusterStatus) {
    is_message::<rest::ClusterStatus>();
    has_type::<String>(&message.cluster_id);
    has_type::<String>(&message.engine);
    has_type::<Option<String>>(&message.leader);
    has_type::<Option<String>>(&message.leader_address);
    has_type::<Option<String>>(&message.not_ready);
    has_type::<u64>(&message.term);
    has_type::<u64>(&message.commit_index);
    has_type::<u64>(&message.applied_index);
    has_type::<u32>(&message.failure_tolerance);
    has_type::<u64>(&message.stalled_ms);
    has_type::<u32>(&message.data_version);
    has_type::<Option<String>>(&message.upgrade);
    has_type::<Option<String>>(&message.verification);
    has_type::<String>(&message.settings);
    has_type::<Vec<String>>(&message.open_addresses);
    has_type::<bool>(&message.legacy_node_access);
    has_type::<bool>(&message.auth_is_off);
    has_type::<Vec<wire::ClusterMember>>(&message.members);
    has_type::<Vec<wire::ForeignReplica>>(&message.foreign_replicas);
}

fn transfer_leader_request(message: &rest::TransferLeaderRequest) {
    is_message::<rest::TransferLeaderRequest>();
    has_type::<Option<String>>(&message.to);
}

fn resize_request(message: &rest::ResizeRequest) {
    is_message::<rest::ResizeRequest>();
    has_type::<rest::WholeNumber>(&message.replicas);
}

fn database_stats_response(message: &rest::DatabaseStatsResponse) {
    is_message::<rest::DatabaseStatsResponse>();
    has_type::<u64>(&message.size_bytes);
    has_type::<BTreeMap<String, u64>>(&message.bytes_on_disk);
    has_type::<BTreeMap<String, u64>>(&message.rows);
    has_type::<BTreeMap<String, u64>>(&message.nodes);
    has_type::<u64>(&message.files);
    has_type::<u64>(&message.chunks);
    has_type::<u64>(&message.unreferenced_chunks);
}

fn backup_response(message: &rest::BackupResponse) {
    is_message::<rest::BackupResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<String>(&message.path);
    has_type::<u64>(&message.size_bytes);
    has_type::<u64>(&message.rows);
    has_type::<String>(&message.digest);
}

fn cleanup_response(message: &rest::CleanupResponse) {
    is_message::<rest::CleanupResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<u64>(&message.requests);
    has_type::<u64>(&message.chunks);
    has_type::<u64>(&message.releases);
}

fn create_token_request(message: &rest::CreateTokenRequest) {
    is_message::<rest::CreateTokenRequest>();
    has_type::<String>(&message.name);
    has_type::<String>(&message.role);
    has_type::<Option<String>>(&message.node_id);
    has_type::<Option<String>>(&message.valid_for);
    has_type::<Vec<String>>(&message.prefixes);
}

fn revoke_certificate_request(message: &rest::RevokeCertificateRequest) {
    is_message::<rest::RevokeCertificateRequest>();
    has_type::<String>(&message.serial);
    has_type::<String>(&message.name);
}

fn created_token(message: &rest::CreatedToken) {
    has_type::<bool>(&message.success);
    has_type::<String>(&message.id);
    has_type::<String>(&message.token);
}

fn token_record(message: &rest::TokenRecord) {
    is_message::<rest::TokenRecord>();
    has_type::<String>(&message.id);
    has_type::<String>(&message.name);
    has_type::<String>(&message.role);
    has_type::<Option<String>>(&message.node_id);
    has_type::<String>(&message.created_at);
    has_type::<Option<String>>(&message.expires_at);
    has_type::<Vec<String>>(&message.prefixes);
}

fn welcome(message: &rest::Welcome) {
    is_message::<rest::Welcome>();
    has_type::<String>(&message.service);
    has_type::<String>(&message.version);
    has_type::<BTreeMap<String, String>>(&message.endpoints);
}

fn list(message: &rest::List<String>) {
    is_message::<rest::List<String>>();
    has_type::<Vec<String>>(&message.items);
    has_type::<Option<String>>(&message.next_page_token);
}

fn success(message: &rest::Success) {
    is_message::<rest::Success>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
}

fn error_body(message: &rest::ErrorBody) {
    is_message::<rest::ErrorBody>();
    has_type::<String>(&message.error);
    has_type::<String>(&message.details);
}

fn file_item(message: &rest::FileItem) {
    is_message::<rest::FileItem>();
    has_type::<wire::FileSummary>(&message.summary);
    has_type::<Option<Vec<wire::ChunkRecord>>>(&message.chunks);
}

fn register_file_request(message: &rest::RegisterFileRequest) {
    is_message::<rest::RegisterFileRequest>();
    has_type::<String>(&message.file_id);
    has_type::<String>(&message.file_name);
    has_type::<rest::WholeNumber>(&message.file_size);
    has_type::<String>(&message.file_hash);
    has_type::<Vec<rest::Object<rest::ChunkMetadata>>>(&message.chunks);
    has_type::<Option<String>>(&message.owner_node_id);
    has_type::<Option<String>>(&message.replaces);
    has_type::<Option<String>>(&message.required_capability);
}

fn register_files_request(message: &rest::RegisterFilesRequest) {
    is_message::<rest::RegisterFilesRequest>();
    has_type::<Vec<rest::Object<rest::RegisterFileRequest>>>(&message.files);
}

fn register_files_response(message: &rest::RegisterFilesResponse) {
    is_message::<rest::RegisterFilesResponse>();
    has_type::<Vec<rest::RegisterFileResult>>(&message.results);
}

fn register_file_result(message: &rest::RegisterFileResult) {
    has_type::<u16>(&message.status);
    has_type::<rest::RegisterFileBody>(&message.body);
}

fn chunk_metadata(message: &rest::ChunkMetadata) {
    is_message::<rest::ChunkMetadata>();
    has_type::<String>(&message.chunk_id);
    has_type::<String>(&message.hash);
    has_type::<rest::WholeNumber>(&message.size);
    has_type::<Option<rest::WholeNumber>>(&message.index);
}

fn update_chunk_locations_request(message: &rest::UpdateChunkLocationsRequest) {
    is_message::<rest::UpdateChunkLocationsRequest>();
    has_type::<Vec<String>>(&message.node_ids);
    has_type::<String>(&message.operation);
    has_type::<Option<String>>(&message.hash);
}

fn chunk_explanation(message: &rest::ChunkExplanation) {
    is_message::<rest::ChunkExplanation>();
    has_type::<String>(&message.chunk_id);
    has_type::<i32>(&message.wanted_replicas);
    has_type::<Vec<rest::ReplicaDetails>>(&message.replicas);
    has_type::<Vec<rest::CandidateDetails>>(&message.candidates);
}

fn replica_details(message: &rest::ReplicaDetails) {
    is_message::<rest::ReplicaDetails>();
    has_type::<String>(&message.node_id);
    has_type::<String>(&message.state);
    has_type::<Option<String>>(&message.node_status);
}

fn candidate_details(message: &rest::CandidateDetails) {
    is_message::<rest::CandidateDetails>();
    has_type::<String>(&message.node_id);
    has_type::<bool>(&message.eligible);
    has_type::<Option<String>>(&message.reason);
}

fn checked_files(message: &rest::CheckedFiles) {
    is_message::<rest::CheckedFiles>();
    has_type::<Vec<rest::FileHealth>>(&message.items);
    has_type::<Option<String>>(&message.next_page_token);
    has_type::<Option<u64>>(&message.omitted);
}

fn node_record(message: &rest::NodeRecord) {
    is_message::<rest::NodeRecord>();
    has_type::<String>(&message.node_id);
    has_type::<Vec<String>>(&message.addresses);
    has_type::<i64>(&message.storage_capacity);
    has_type::<BTreeMap<String, String>>(&message.capabilities);
    has_type::<String>(&message.status);
    has_type::<String>(&message.registered_at);
    has_type::<Option<String>>(&message.last_heartbeat);
    has_type::<Option<wire::NodeStats>>(&message.stats);
    has_type::<Option<bool>>(&message.drained);
    has_type::<Option<String>>(&message.held_until);
    has_type::<Option<u32>>(&message.returns);
    has_type::<bool>(&message.removed);
}

fn register_node_request(message: &rest::RegisterNodeRequest) {
    is_message::<rest::RegisterNodeRequest>();
    has_type::<Option<String>>(&message.node_id);
    has_type::<Vec<String>>(&message.addresses);
    has_type::<rest::WholeNumber>(&message.storage_capacity);
    has_type::<Option<BTreeMap<String, String>>>(&message.capabilities);
}

fn unregister_node_request(message: &rest::UnregisterNodeRequest) {
    is_message::<rest::UnregisterNodeRequest>();
    has_type::<Option<String>>(&message.reason);
}

fn maintenance_request(message: &rest::MaintenanceRequest) {
    is_message::<rest::MaintenanceRequest>();
    has_type::<String>(&message.span);
}

fn node_heartbeat_request(message: &rest::NodeHeartbeatRequest) {
    is_message::<rest::NodeHeartbeatRequest>();
    has_type::<Option<rest::Object<rest::ReportedNodeStats>>>(&message.stats);
}

fn reported_node_stats(message: &rest::ReportedNodeStats) {
    is_message::<rest::ReportedNodeStats>();
    has_type::<Option<rest::WholeNumber>>(&message.storage_used);
    has_type::<Option<rest::WholeNumber>>(&message.storage_available);
    has_type::<Option<rest::WholeNumber>>(&message.chunks_stored);
    has_type::<Option<rest::WholeNumber>>(&message.bandwidth_up);
    has_type::<Option<rest::WholeNumber>>(&message.bandwidth_down);
    has_type::<Option<f64>>(&message.cpu_usage);
    has_type::<Option<f64>>(&message.memory_usage);
    has_type::<Option<rest::WholeNumber>>(&message.uptime_seconds);
}

fn node_heartbeat_response(message: &rest::NodeHeartbeatResponse) {
    is_message::<rest::NodeHeartbeatResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<Vec<String>>(&message.tasks);
    has_type::<u32>(&message.heartbeat_interval_ms);
}

fn drain_request(message: &rest::DrainRequest) {
    is_message::<rest::DrainRequest>();
    has_type::<Option<bool>>(&message.force);
}

fn drain_record(message: &rest::DrainRecord) {
    is_message::<rest::DrainRecord>();
    has_type::<String>(&message.node_id);
    has_type::<String>(&message.status);
    has_type::<f64>(&message.progress_percent);
    has_type::<i64>(&message.copies_left);
    has_type::<i64>(&message.bytes_left);
    has_type::<i64>(&message.copies_at_start);
    has_type::<i64>(&message.bytes_at_start);
    has_type::<String>(&message.since);
    has_type::<Option<i64>>(&message.eta_seconds);
    has_type::<String>(&message.then);
    has_type::<bool>(&message.drained);
    has_type::<Option<String>>(&message.drained_at);
    has_type::<Vec<rest::LeftChunkRecord>>(&message.chunks);
    has_type::<Option<String>>(&message.obstacle);
}

fn left_chunk_record(message: &rest::LeftChunkRecord) {
    is_message::<rest::LeftChunkRecord>();
    has_type::<String>(&message.chunk_id);
    has_type::<String>(&message.reason);
}

fn get_network_status_response(message: &rest::GetNetworkStatusResponse) {
    is_message::<rest::GetNetworkStatusResponse>();
    has_type::<wire::NetworkStats>(&message.network_stats);
    has_type::<Vec<wire::NodeStatus>>(&message.active_nodes);
    has_type::<i64>(&message.timestamp);
}

fn network_stats_response(message: &rest::NetworkStatsResponse) {
    is_message::<rest::NetworkStatsResponse>();
    has_type::<wire::NetworkStats>(&message.stats);
    has_type::<i64>(&message.timestamp);
}

fn repair_record(message: &rest::RepairRecord) {
    is_message::<rest::RepairRecord>();
    has_type::<Option<rest::BrakeRecord>>(&message.brake);
    has_type::<Option<rest::ReportRecord>>(&message.report);
    has_type::<Option<Vec<rest::Problem>>>(&message.problems);
    has_type::<bool>(&message.paused);
    has_type::<i64>(&message.throttle_bytes_per_second);
    has_type::<Option<rest::DataSummary>>(&message.summary);
}

fn throttle_repair_request(message: &rest::ThrottleRepairRequest) {
    is_message::<rest::ThrottleRepairRequest>();
    has_type::<rest::WholeNumber>(&message.bytes_per_second);
}

fn brake_record(message: &rest::BrakeRecord) {
    is_message::<rest::BrakeRecord>();
    has_type::<String>(&message.since);
    has_type::<Vec<String>>(&message.silent);
    has_type::<usize>(&message.of);
    has_type::<Vec<String>>(&message.domains);
}

fn report_record(message: &rest::ReportRecord) {
    is_message::<rest::ReportRecord>();
    has_type::<Option<rest::PassRecord>>(&message.last_pass);
    has_type::<Option<rest::RunningPassRecord>>(&message.running_pass);
    has_type::<bool>(&message.rebalancing);
}

fn pass_record(message: &rest::PassRecord) {
    is_message::<rest::PassRecord>();
    has_type::<f64>(&message.took_seconds);
    has_type::<String>(&message.ended);
    has_type::<u64>(&message.chunks);
    has_type::<BTreeMap<String, u64>>(&message.by_copies);
    has_type::<BTreeMap<String, rest::WaitingRecord>>(&message.waiting);
    has_type::<u64>(&message.awaiting_nodes);
    has_type::<u64>(&message.without_source);
    has_type::<u64>(&message.unconfirmed);
}

fn waiting_record(message: &rest::WaitingRecord) {
    is_message::<rest::WaitingRecord>();
    has_type::<u64>(&message.chunks);
    has_type::<i64>(&message.bytes);
    has_type::<Option<i64>>(&message.oldest_seconds);
}

fn running_pass_record(message: &rest::RunningPassRecord) {
    is_message::<rest::RunningPassRecord>();
    has_type::<f64>(&message.seconds);
    has_type::<u64>(&message.chunks);
}

fn release_repair_response(message: &rest::ReleaseRepairResponse) {
    is_message::<rest::ReleaseRepairResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<u64>(&message.nodes);
    has_type::<usize>(&message.late);
    has_type::<Option<rest::BrakeRecord>>(&message.brake);
}

fn task_record(message: &rest::TaskRecord) {
    is_message::<rest::TaskRecord>();
    has_type::<String>(&message.id);
    has_type::<String>(&message.kind);
    has_type::<String>(&message.chunk_id);
    has_type::<String>(&message.node_id);
    has_type::<String>(&message.state);
    has_type::<String>(&message.reason);
    has_type::<String>(&message.class);
    has_type::<Option<String>>(&message.source_node_id);
    has_type::<u32>(&message.attempt);
    has_type::<i64>(&message.created_at);
    has_type::<i64>(&message.deadline);
}

fn deletion_record(message: &rest::DeletionRecord) {
    is_message::<rest::DeletionRecord>();
    has_type::<rest::UnknownChunksRecord>(&message.waiting);
    has_type::<rest::UnknownChunksRecord>(&message.kept);
    has_type::<Vec<String>>(&message.unconfirmed_nodes);
    has_type::<Vec<String>>(&message.foreign_nodes);
    has_type::<Option<i64>>(&message.as_of);
}

fn unknown_chunks_record(message: &rest::UnknownChunksRecord) {
    is_message::<rest::UnknownChunksRecord>();
    has_type::<i64>(&message.chunks);
    has_type::<i64>(&message.bytes);
}

fn check_stop_response(message: &rest::CheckStopResponse) {
    is_message::<rest::CheckStopResponse>();
    has_type::<bool>(&message.ok);
    has_type::<String>(&message.message);
    has_type::<Vec<String>>(&message.node_ids);
    has_type::<Vec<String>>(&message.reasons);
    has_type::<Vec<String>>(&message.files);
    has_type::<bool>(&message.complete);
}

fn chunk_details(message: &rest::ChunkDetails) {
    is_message::<rest::ChunkDetails>();
    has_type::<String>(&message.chunk_id);
    has_type::<String>(&message.hash);
    has_type::<i64>(&message.size);
    has_type::<i32>(&message.index);
    has_type::<String>(&message.file_id);
    has_type::<Vec<String>>(&message.stored_at_nodes);
    has_type::<i64>(&message.created_at);
}

fn data_summary(message: &rest::DataSummary) {
    is_message::<rest::DataSummary>();
    has_type::<u64>(&message.files);
    has_type::<std::collections::HashMap<String, u64>>(&message.files_by_health);
    has_type::<Option<u64>>(&message.repair_starts_in_seconds);
    has_type::<Option<u64>>(&message.repair_ends_in_seconds);
    has_type::<i64>(&message.usable_bytes);
    has_type::<u64>(&message.backup_interval_seconds);
    has_type::<Option<i64>>(&message.last_backup_at);
    has_type::<Option<rest::HealthAnswer>>(&message.can_read);
    has_type::<Option<rest::HealthAnswer>>(&message.can_store);
    has_type::<Option<rest::HealthAnswer>>(&message.may_fail);
    has_type::<std::collections::HashMap<String, u32>>(&message.tolerated_failures);
    has_type::<std::collections::HashMap<String, i64>>(&message.room_bytes);
}

fn file_health(message: &rest::FileHealth) {
    is_message::<rest::FileHealth>();
    has_type::<String>(&message.file_id);
    has_type::<String>(&message.health);
    has_type::<u32>(&message.chunks);
    has_type::<u32>(&message.affected_chunks);
    has_type::<String>(&message.shared_domain);
}

fn find_chunk_locations_response(message: &rest::FindChunkLocationsResponse) {
    is_message::<rest::FindChunkLocationsResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<Vec<String>>(&message.node_ids);
    has_type::<Vec<String>>(&message.node_addresses);
}

fn get_active_nodes_response(message: &rest::GetActiveNodesResponse) {
    is_message::<rest::GetActiveNodesResponse>();
    has_type::<Vec<wire::NodeStatus>>(&message.nodes);
    has_type::<i32>(&message.total_nodes);
}

fn get_file_info_response(message: &rest::GetFileInfoResponse) {
    is_message::<rest::GetFileInfoResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<Option<wire::FileRecord>>(&message.file_info);
}

fn health_answer(message: &rest::HealthAnswer) {
    is_message::<rest::HealthAnswer>();
    has_type::<String>(&message.grade);
    has_type::<String>(&message.text);
}

fn node_state_response(message: &rest::NodeStateResponse) {
    is_message::<rest::NodeStateResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<String>(&message.status);
}

fn problem(message: &rest::Problem) {
    is_message::<rest::Problem>();
    has_type::<String>(&message.kind);
    has_type::<String>(&message.severity);
    has_type::<u64>(&message.count);
    has_type::<String>(&message.summary);
    has_type::<String>(&message.advice);
}

fn register_file_response(message: &rest::RegisterFileResponse) {
    is_message::<rest::RegisterFileResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<Vec<wire::ChunkPlacement>>(&message.chunk_placements);
}

fn register_node_response(message: &rest::RegisterNodeResponse) {
    is_message::<rest::RegisterNodeResponse>();
    has_type::<bool>(&message.success);
    has_type::<String>(&message.message);
    has_type::<String>(&message.assigned_node_id);
    has_type::<Vec<String>>(&message.bootstrap_peers);
    has_type::<String>(&message.cluster_id);
    has_type::<u32>(&message.heartbeat_interval_ms);
}

fn constructors() {
    let _: rest::Success = rest::Success::new("done");
    let _: rest::Object<rest::ChunkMetadata> = rest::ChunkMetadata::at(0_usize, "c", "h", 1_u64);
    let _: rest::Object<rest::WholeNumber> = rest::Object(rest::WholeNumber(1_i64));
    let _: rest::CreatedToken = rest::CreatedToken::default();
}

fn watch_data(value: &rest::WatchData) {
    match value {
        rest::WatchData::Change(field) => has_type::<Box<rest::WatchEvent>>(field),
        rest::WatchData::Error(field) => has_type::<rest::WatchError>(field),
    }
}

fn role_word(value: &rest::RoleWord) {
    match value {
        rest::RoleWord::Viewer => {}
        rest::RoleWord::Client => {}
        rest::RoleWord::Node => {}
        rest::RoleWord::Operator => {}
    }
}

fn success_or_error(value: &rest::SuccessOrError) {
    match value {
        rest::SuccessOrError::Outcome(field) => has_type::<rest::Success>(field),
        rest::SuccessOrError::Failure(field) => has_type::<rest::ErrorBody>(field),
    }
}

fn register_file_body(value: &rest::RegisterFileBody) {
    match value {
        rest::RegisterFileBody::Response(field) => has_type::<rest::RegisterFileResponse>(field),
        rest::RegisterFileBody::Error(field) => has_type::<rest::ErrorBody>(field),
    }
}

fn schema_names() {
    let _ = rest::bounded::Id;
    let _ = rest::bounded::FileId;
    let _ = rest::bounded::FilePrefix;
    let _ = rest::bounded::FilePageToken;
    let _ = rest::bounded::StagedPageToken;
    let _ = rest::bounded::OptionalId;
    let _ = rest::bounded::Hash;
    let _ = rest::bounded::FileName;
    let _ = rest::bounded::Reason;
    let _ = rest::bounded::Addresses;
    let _ = rest::bounded::Capabilities;
    let _ = rest::bounded::NodeIds;
    let _ = rest::bounded::ChunkList;
    let _ = rest::bounded::FileList;
    let _ = rest::bounded::ByteCount;
    let _ = rest::bounded::FileSize;
    let _ = rest::bounded::ChunkSize;
    let _ = rest::bounded::ChunkIndex;
    let _ = rest::bounded::Count;
    let _ = rest::bounded::Percent;
    let _ = rest::bounded::Span;
    let _ = rest::bounded::PageToken;
    let _ = rest::bounded::TaskPageToken;
    let _ = rest::bounded::PageLimit;
    let _ = rest::bounded::NamedChunkCount;
    let _ = rest::bounded::IdempotencyKey;
    let _ = rest::bounded::BatchIdempotencyKey;
    let _ = rest::bounded::FileTag;
    let _ = rest::bounded::AnyVersion;
    let _ = rest::bounded::Operation;
    let _ = rest::bounded::NodeStatusWord;
    let _ = rest::bounded::TaskStateWord;
    let _ = rest::bounded::ChangeKindWord;
}
