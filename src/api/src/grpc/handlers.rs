//! RPC handlers. Each converts the request, calls the service, and converts the result.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Response, Status, Streaming, async_trait};
use zephyrfs_core::engine::At;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::coordinator_service_server::CoordinatorService;
use zephyrfs_service::{
    ChangeReport, FileRegistration, FileResults, NodeStateRequest, RepairChange, Service, ServiceError,
    UploadFilter, Watch, WatchQuery,
};

use super::context::{accept, accept_stream, with_news, with_state_time};
use super::heartbeat_streams::{AckStream, HeartbeatStreams};
use super::inventories::{Inventories, InventoryAnswers};
use super::message_size::{check_readable, check_uploads, fit, max_readable_chunks};
use super::status::{RpcResult, respond, respond_or_reject, status, stream_with_index, with_index};
use super::stream_age::{end_of_stream, too_old};
use crate::convert::{Convert, Converted as _, check_policy_prefix, policy_removal};
use crate::response_message::RejectionMessage;
use crate::saturate::to_i64;

/// The RPCs of `CoordinatorService`.
pub(super) struct Handlers {
    service: Arc<Service>,
    streams: HeartbeatStreams,
    inventories: Inventories,
    /// Maximum size of a message in bytes.
    max_message_size: usize,
    max_connection_age: Duration,
}

impl Handlers {
    pub(super) const fn new(
        service: Arc<Service>,
        streams: HeartbeatStreams,
        inventories: Inventories,
        max_message_size: usize,
        max_connection_age: Duration,
    ) -> Self {
        Self {
            service,
            streams,
            inventories,
            max_message_size,
            max_connection_age,
        }
    }
}

#[async_trait]
impl CoordinatorService for Handlers {
    async fn register_node(
        &self,
        request: Request<wire::RegisterNodeRequest>,
    ) -> RpcResult<wire::RegisterNodeResponse> {
        let (context, message) = accept(request)?;
        let remembers = context.process.is_some();
        let response = respond_or_reject(
            self.service
                .nodes
                .register_node(message.converted(), context)
                .await,
        )?;
        Ok(with_state_time(
            response,
            remembers.then(|| self.service.nodes.state_time()),
        ))
    }

    async fn unregister_node(
        &self,
        request: Request<wire::UnregisterNodeRequest>,
    ) -> RpcResult<wire::UnregisterNodeResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(self.service.nodes.unregister_node(message, context).await)
    }

    async fn get_active_nodes(
        &self,
        request: Request<wire::GetActiveNodesRequest>,
    ) -> RpcResult<wire::GetActiveNodesResponse> {
        let (context, message) = accept(request)?;
        fit(
            respond(
                self.service
                    .nodes
                    .active_nodes(message.converted(), context)
                    .await,
            ),
            self.max_message_size,
        )
    }

    async fn node_heartbeat(
        &self,
        request: Request<wire::NodeHeartbeatRequest>,
    ) -> RpcResult<wire::NodeHeartbeatResponse> {
        let (context, message) = accept(request)?;
        let remembers = context.process.is_some();
        let seen_ip = context.scope.address();
        let news = if remembers {
            self.service.directory.news_for(&message.node_id)
        } else {
            None
        };
        let records_connectivity = message.connectivity.is_some();
        let tasks = self.service.nodes.heartbeat(message, context).await;
        let interval = self.service.nodes.heartbeat_interval_ms();
        respond_or_reject(tasks.map(|At { index, value }| At {
            index,
            value: (value, interval, records_connectivity),
        }))
        .map(|response| with_news(response, news, seen_ip))
        .map(|response| with_state_time(response, remembers.then(|| self.service.nodes.state_time())))
    }

    async fn register_file(
        &self,
        request: Request<wire::RegisterFileRequest>,
    ) -> RpcResult<wire::RegisterFileResponse> {
        let (context, message) = accept(request)?;
        check_readable(&message, self.max_message_size).map_err(status)?;
        let registered = self
            .service
            .uploads
            .register_file(message.converted(), context)
            .await;
        fit(respond_or_reject(registered), self.max_message_size)
    }

    async fn get_file_info(
        &self,
        request: Request<wire::GetFileInfoRequest>,
    ) -> RpcResult<wire::GetFileInfoResponse> {
        let (context, wire::GetFileInfoRequest { file_id }) = accept(request)?;
        fit(
            respond_or_reject(self.service.catalogue.file(file_id, context).await),
            self.max_message_size,
        )
    }

    async fn update_chunk_locations(
        &self,
        request: Request<wire::UpdateChunkLocationsRequest>,
    ) -> RpcResult<wire::UpdateChunkLocationsResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(self.service.copies.update_chunk_locations(message, context).await)
    }

    async fn find_chunk_locations(
        &self,
        request: Request<wire::FindChunkLocationsRequest>,
    ) -> RpcResult<wire::FindChunkLocationsResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(
            self.service
                .copies
                .find_chunk_locations(message.converted(), context)
                .await,
        )
    }

    async fn find_chunks(
        &self,
        request: Request<wire::FindChunksRequest>,
    ) -> RpcResult<wire::FindChunksResponse> {
        let (
            context,
            wire::FindChunksRequest {
                chunk_ids,
                skip_forbidden,
            },
        ) = accept(request)?;
        respond(
            self.service
                .copies
                .find_chunks(chunk_ids, skip_forbidden, context)
                .await,
        )
    }

    async fn get_network_status(
        &self,
        request: Request<wire::GetNetworkStatusRequest>,
    ) -> RpcResult<wire::GetNetworkStatusResponse> {
        let (context, wire::GetNetworkStatusRequest {}) = accept(request)?;
        fit(
            respond(self.service.nodes.network_status(context).await),
            self.max_message_size,
        )
    }

    async fn delete_file(
        &self,
        request: Request<wire::DeleteFileRequest>,
    ) -> RpcResult<wire::DeleteFileResponse> {
        let (
            context,
            wire::DeleteFileRequest {
                file_id,
                expected_hash,
            },
        ) = accept(request)?;
        respond_or_reject(
            self.service
                .catalogue
                .delete_file_if(file_id, expected_hash, context)
                .await,
        )
    }

    async fn list_files(
        &self,
        request: Request<wire::ListFilesRequest>,
    ) -> RpcResult<wire::ListFilesResponse> {
        let (context, message) = accept(request)?;
        respond(
            self.service
                .catalogue
                .list_files(message.converted(), context)
                .await,
        )
    }

    async fn get_node(&self, request: Request<wire::GetNodeRequest>) -> RpcResult<wire::GetNodeResponse> {
        let (context, wire::GetNodeRequest { node_id }) = accept(request)?;
        respond_or_reject(self.service.nodes.node(node_id, context).await)
    }

    async fn list_nodes(
        &self,
        request: Request<wire::ListNodesRequest>,
    ) -> RpcResult<wire::ListNodesResponse> {
        let (context, message) = accept(request)?;
        respond(self.service.nodes.list_nodes(message.converted(), context).await)
    }

    async fn drain_node(
        &self,
        request: Request<wire::DrainNodeRequest>,
    ) -> RpcResult<wire::NodeStateResponse> {
        let (context, wire::DrainNodeRequest { node_id, force }) = accept(request)?;
        let drain = NodeStateRequest::Drain { force };
        respond_or_reject(self.service.drains.set_node_state(node_id, drain, context).await)
    }

    async fn activate_node(
        &self,
        request: Request<wire::ActivateNodeRequest>,
    ) -> RpcResult<wire::NodeStateResponse> {
        let (context, wire::ActivateNodeRequest { node_id }) = accept(request)?;
        let activate = NodeStateRequest::Activate;
        respond_or_reject(
            self.service
                .drains
                .set_node_state(node_id, activate, context)
                .await,
        )
    }

    async fn maintain_node(
        &self,
        request: Request<wire::MaintainNodeRequest>,
    ) -> RpcResult<wire::NodeStateResponse> {
        let (context, wire::MaintainNodeRequest { node_id, r#for }) = accept(request)?;
        let maintain = NodeStateRequest::Maintain { span: r#for };
        respond_or_reject(
            self.service
                .drains
                .set_node_state(node_id, maintain, context)
                .await,
        )
    }

    async fn get_chunk(&self, request: Request<wire::GetChunkRequest>) -> RpcResult<wire::GetChunkResponse> {
        let (
            context,
            wire::GetChunkRequest {
                chunk_id,
                with_deleted,
            },
        ) = accept(request)?;
        respond_or_reject(self.service.copies.chunk(chunk_id, with_deleted, context).await)
    }

    async fn explain_chunk(
        &self,
        request: Request<wire::ExplainChunkRequest>,
    ) -> RpcResult<wire::ExplainChunkResponse> {
        let (context, wire::ExplainChunkRequest { chunk_id }) = accept(request)?;
        respond_or_reject(self.service.copies.explain_chunk(chunk_id, context).await)
    }

    async fn list_tasks(
        &self,
        request: Request<wire::ListTasksRequest>,
    ) -> RpcResult<wire::ListTasksResponse> {
        let (context, message) = accept(request)?;
        respond(self.service.copies.list_tasks(message.converted(), context).await)
    }

    type WatchStream = WatchStream;

    async fn watch(&self, request: Request<wire::WatchRequest>) -> RpcResult<WatchStream> {
        let (deadline, scope, wire::WatchRequest { after, kinds, ids }) = accept_stream(request);
        let watch = self
            .service
            .watch
            .watch(
                WatchQuery {
                    scope,
                    after,
                    kinds,
                    ids,
                },
                deadline,
            )
            .await;
        let watch = watch.map_err(status)?;
        let after = watch.after;
        let events = watch_events(watch, end_of_stream(self.max_connection_age));
        Ok(stream_with_index(events, Some(after)))
    }

    async fn get_cluster_status(
        &self,
        request: Request<wire::GetClusterStatusRequest>,
    ) -> RpcResult<wire::GetClusterStatusResponse> {
        let (_, wire::GetClusterStatusRequest {}) = accept(request)?;
        respond(Ok(self.service.cluster.cluster_status().await))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> RpcResult<wire::ClusterChangeResponse> {
        let (context, wire::TransferLeaderRequest { to }) = accept(request)?;
        let to = Some(to).filter(|to| !to.is_empty());
        respond_or_reject(self.service.cluster.transfer_leader(to, context).await)
    }

    async fn remove_member(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> RpcResult<wire::ClusterChangeResponse> {
        let (context, wire::RemoveMemberRequest { name }) = accept(request)?;
        respond_or_reject(self.service.cluster.remove_member(name, context).await)
    }

    async fn resize_cluster(
        &self,
        request: Request<wire::ResizeClusterRequest>,
    ) -> RpcResult<wire::ClusterChangeResponse> {
        let (context, wire::ResizeClusterRequest { replicas }) = accept(request)?;
        respond_or_reject(
            self.service
                .cluster
                .resize_cluster(replicas.into(), context)
                .await,
        )
    }

    async fn verify_cluster(
        &self,
        request: Request<wire::VerifyClusterRequest>,
    ) -> RpcResult<wire::ClusterChangeResponse> {
        let (context, wire::VerifyClusterRequest {}) = accept(request)?;
        respond_or_reject(self.service.cluster.verify_cluster(context).await)
    }

    async fn report_inventory(
        &self,
        request: Request<Streaming<wire::InventoryPage>>,
    ) -> RpcResult<wire::ReportInventoryResponse> {
        self.inventories.receive(request).await
    }

    type CompareInventoryStream = InventoryAnswers;

    async fn compare_inventory(
        &self,
        request: Request<Streaming<wire::ComparedPage>>,
    ) -> RpcResult<InventoryAnswers> {
        self.inventories.compare(request).await
    }

    type HeartbeatStreamStream = AckStream;

    async fn heartbeat_stream(
        &self,
        request: Request<Streaming<wire::HeartbeatWindow>>,
    ) -> Result<Response<AckStream>, Status> {
        self.streams.open(request)
    }

    async fn decommission_node(
        &self,
        request: Request<wire::DecommissionNodeRequest>,
    ) -> RpcResult<wire::NodeStateResponse> {
        let (context, wire::DecommissionNodeRequest { node_id, force }) = accept(request)?;
        let decommission = NodeStateRequest::Decommission { force };
        respond_or_reject(
            self.service
                .drains
                .set_node_state(node_id, decommission, context)
                .await,
        )
    }

    async fn cancel_drain(
        &self,
        request: Request<wire::CancelDrainRequest>,
    ) -> RpcResult<wire::NodeStateResponse> {
        let (context, wire::CancelDrainRequest { node_id }) = accept(request)?;
        let cancel = NodeStateRequest::CancelDrain;
        respond_or_reject(self.service.drains.set_node_state(node_id, cancel, context).await)
    }

    async fn get_drain_status(
        &self,
        request: Request<wire::GetDrainStatusRequest>,
    ) -> RpcResult<wire::GetDrainStatusResponse> {
        let (context, wire::GetDrainStatusRequest { node_id, chunks }) = accept(request)?;
        respond_or_reject(self.service.drains.drain_status(node_id, chunks, context).await)
    }

    async fn get_repair_status(
        &self,
        request: Request<wire::GetRepairStatusRequest>,
    ) -> RpcResult<wire::GetRepairStatusResponse> {
        let (context, wire::GetRepairStatusRequest {}) = accept(request)?;
        respond(self.service.health.repair_status(context).await)
    }

    async fn release_repair(
        &self,
        request: Request<wire::ReleaseRepairRequest>,
    ) -> RpcResult<wire::ReleaseRepairResponse> {
        let (context, wire::ReleaseRepairRequest {}) = accept(request)?;
        respond(self.service.repair.release_brake(context).await)
    }

    async fn check_files(
        &self,
        request: Request<wire::ListFilesRequest>,
    ) -> RpcResult<wire::CheckFilesResponse> {
        let (context, message) = accept(request)?;
        let of_versions = message.versions;
        let health = &self.service.health;
        respond(
            health
                .check_files(message.converted(), of_versions, context)
                .await,
        )
    }

    async fn check_stop(
        &self,
        request: Request<wire::CheckStopRequest>,
    ) -> RpcResult<wire::CheckStopResponse> {
        let (context, wire::CheckStopRequest { node_ids, zone }) = accept(request)?;
        respond_or_reject(self.service.drains.check_stop(node_ids, zone, context).await)
    }

    async fn pause_repair(
        &self,
        request: Request<wire::PauseRepairRequest>,
    ) -> RpcResult<wire::RepairControlResponse> {
        let (context, wire::PauseRepairRequest {}) = accept(request)?;
        respond(
            self.service
                .repair
                .control_repair(RepairChange::Pause, context)
                .await,
        )
    }

    async fn resume_repair(
        &self,
        request: Request<wire::ResumeRepairRequest>,
    ) -> RpcResult<wire::RepairControlResponse> {
        let (context, wire::ResumeRepairRequest {}) = accept(request)?;
        respond(
            self.service
                .repair
                .control_repair(RepairChange::Resume, context)
                .await,
        )
    }

    async fn throttle_repair(
        &self,
        request: Request<wire::ThrottleRepairRequest>,
    ) -> RpcResult<wire::RepairControlResponse> {
        let (context, wire::ThrottleRepairRequest { bytes_per_second }) = accept(request)?;
        respond(
            self.service
                .repair
                .control_repair(RepairChange::Throttle(bytes_per_second), context)
                .await,
        )
    }

    async fn why(&self, request: Request<wire::WhyRequest>) -> RpcResult<wire::WhyResponse> {
        let (context, wire::WhyRequest { kind, id }) = accept(request)?;
        respond_or_reject(self.service.health.why(&kind, id, context).await)
    }

    async fn report_chunks(
        &self,
        request: Request<wire::ReportChunksRequest>,
    ) -> RpcResult<wire::ReportChunksResponse> {
        let (
            context,
            wire::ReportChunksRequest {
                node_id,
                chunks,
                removed,
                verifications,
                has_vouched,
                vouched_ids,
            },
        ) = accept(request)?;
        let recorded_removals = !removed.is_empty();
        let report = ChangeReport {
            chunks,
            removed,
            verifications,
            has_vouched,
            vouched_ids,
        };
        let response: Response<wire::ReportChunksResponse> =
            respond_or_reject(self.service.copies.report_changes(node_id, report, context).await)?;
        Ok(response.map(|message| wire::ReportChunksResponse {
            recorded_removals,
            ..message
        }))
    }

    async fn check_ticket(
        &self,
        request: Request<wire::CheckTicketRequest>,
    ) -> RpcResult<wire::CheckTicketResponse> {
        let (context, message) = accept(request)?;
        let verdict = self
            .service
            .access
            .check_ticket(message, context)
            .await
            .map_err(status)?;
        Ok(Response::new(wire::CheckTicketResponse::convert(verdict)))
    }

    async fn issue_tickets(
        &self,
        request: Request<wire::IssueTicketsRequest>,
    ) -> RpcResult<wire::IssueTicketsResponse> {
        let (context, message) = accept(request)?;
        respond(self.service.access.issue_tickets(message, context).await)
    }

    async fn register_files(
        &self,
        request: Request<wire::RegisterFilesRequest>,
    ) -> RpcResult<wire::RegisterFilesResponse> {
        let (context, wire::RegisterFilesRequest { files }) = accept(request)?;
        let accepted =
            |file| check_readable(&file, self.max_message_size).map(|()| FileRegistration::convert(file));
        let files = files.into_iter().map(accepted).collect();
        let registered = self.service.uploads.register_files(files, context).await;
        fit(respond_to_files(registered), self.max_message_size)
    }

    async fn get_upload_limits(
        &self,
        request: Request<wire::GetUploadLimitsRequest>,
    ) -> RpcResult<wire::UploadLimits> {
        let (context, wire::GetUploadLimitsRequest { file_id }) = accept(request)?;
        let response: Response<wire::UploadLimits> =
            respond(self.service.uploads.upload_limits(file_id, context).await)?;
        Ok(response.map(|limits| wire::UploadLimits {
            max_chunks: limits
                .max_chunks
                .min(to_i64(max_readable_chunks(self.max_message_size))),
            ..limits
        }))
    }

    async fn begin_uploads(
        &self,
        request: Request<wire::BeginUploadsRequest>,
    ) -> RpcResult<wire::BeginUploadsResponse> {
        let (context, wire::BeginUploadsRequest { uploads, avoid_nodes }) = accept(request)?;
        check_uploads(&uploads, self.max_message_size).map_err(status)?;
        respond_to_files(
            self.service
                .uploads
                .begin_uploads(uploads, avoid_nodes, context)
                .await,
        )
    }

    async fn commit_uploads(
        &self,
        request: Request<wire::CommitUploadsRequest>,
    ) -> RpcResult<wire::CommitUploadsResponse> {
        let (context, wire::CommitUploadsRequest { uploads }) = accept(request)?;
        respond_to_files(self.service.uploads.commit_uploads(uploads, context).await)
    }

    async fn abort_upload(
        &self,
        request: Request<wire::AbortUploadRequest>,
    ) -> RpcResult<wire::AbortUploadResponse> {
        let (context, wire::AbortUploadRequest { file_id, upload_id }) = accept(request)?;
        respond_or_reject(
            self.service
                .uploads
                .abort_upload(file_id, upload_id, context)
                .await,
        )
    }

    async fn list_uploads(
        &self,
        request: Request<wire::ListFilesRequest>,
    ) -> RpcResult<wire::ListUploadsResponse> {
        let (context, message) = accept(request)?;
        respond(
            self.service
                .uploads
                .list_uploads(message.converted(), UploadFilter::default(), context)
                .await,
        )
    }

    async fn list_deleted_files(
        &self,
        request: Request<wire::ListFilesRequest>,
    ) -> RpcResult<wire::ListDeletedFilesResponse> {
        let (context, message) = accept(request)?;
        respond(
            self.service
                .history
                .list_deleted(message.converted(), context)
                .await,
        )
    }

    async fn restore_file(
        &self,
        request: Request<wire::RestoreFileRequest>,
    ) -> RpcResult<wire::RestoreFileResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(self.service.uploads.restore_file(message, context).await)
    }

    async fn purge_versions(
        &self,
        request: Request<wire::PurgeVersionsRequest>,
    ) -> RpcResult<wire::PurgeVersionsResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(self.service.history.purge_versions(message, context).await)
    }

    async fn compose_file(
        &self,
        request: Request<wire::ComposeFileRequest>,
    ) -> RpcResult<wire::ComposeFileResponse> {
        let (context, message) = accept(request)?;
        respond_or_reject(self.service.uploads.compose_file(message, context).await)
    }

    async fn list_folder(
        &self,
        request: Request<wire::ListFolderRequest>,
    ) -> RpcResult<wire::ListFolderResponse> {
        let (context, message) = accept(request)?;
        respond(self.service.history.list_folder(message, context).await)
    }

    async fn get_file_version(
        &self,
        request: Request<wire::GetFileVersionRequest>,
    ) -> RpcResult<wire::GetFileInfoResponse> {
        let (context, message) = accept(request)?;
        fit(
            respond_or_reject(self.service.history.file_version(message, context).await),
            self.max_message_size,
        )
    }

    async fn create_invitation(
        &self,
        request: Request<wire::CreateInvitationRequest>,
    ) -> RpcResult<wire::CreateInvitationResponse> {
        let (context, message) = accept(request)?;
        respond(
            self.service
                .access
                .create_invitation(message, None, context)
                .await,
        )
    }

    async fn join_node(&self, request: Request<wire::JoinNodeRequest>) -> RpcResult<wire::NodeCertificate> {
        let (context, message) = accept(request)?;
        self.service
            .access
            .join(message, context)
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn renew_certificate(
        &self,
        request: Request<wire::RenewCertificateRequest>,
    ) -> RpcResult<wire::NodeCertificate> {
        let (context, wire::RenewCertificateRequest { public_key }) = accept(request)?;
        self.service
            .access
            .renew_certificate(&public_key, &context)
            .map(Response::new)
            .map_err(status)
    }

    async fn check_address(
        &self,
        request: Request<wire::CheckAddressRequest>,
    ) -> RpcResult<wire::CheckAddressResponse> {
        let (context, message) = accept(request)?;
        self.service
            .access
            .check_address(message, context)
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn learn_cluster(&self, request: Request<wire::LearnClusterRequest>) -> RpcResult<wire::Directory> {
        let (_, wire::LearnClusterRequest {}) = accept(request)?;
        self.service
            .directory
            .current()
            .map(Response::new)
            .map_err(status)
    }

    async fn report_knowledge(
        &self,
        request: Request<wire::ReportKnowledgeRequest>,
    ) -> RpcResult<wire::ReportKnowledgeResponse> {
        let (context, message) = accept(request)?;
        let reported = self.service.directory.report(message, context).await;
        reported.map(Response::new).map_err(status)
    }

    async fn fetch_backup(
        &self,
        request: Request<wire::FetchBackupRequest>,
    ) -> RpcResult<wire::FetchBackupResponse> {
        let (_, message) = accept(request)?;
        let content = self.service.node_backups.fetch(message).await.map_err(status)?;
        Ok(Response::new(wire::FetchBackupResponse { content }))
    }

    type FollowChangesStream = BoxStream<'static, Result<wire::ChangesPart, Status>>;

    async fn follow_changes(
        &self,
        request: Request<wire::FollowChangesRequest>,
    ) -> RpcResult<Self::FollowChangesStream> {
        let (_, scope, message) = accept_stream(request);
        let parts = self.service.node_backups.follow(message, &scope);
        Ok(stream_with_index(
            parts.map_err(status)?.map_err(status).boxed(),
            None,
        ))
    }

    async fn show_backups(
        &self,
        request: Request<wire::ShowBackupsRequest>,
    ) -> RpcResult<wire::ShowBackupsResponse> {
        let (_, wire::ShowBackupsRequest { backups }) = accept(request)?;
        self.service.node_backups.see_labels_of_stranger(&backups);
        Ok(Response::new(wire::ShowBackupsResponse {}))
    }

    async fn return_backup(
        &self,
        request: Request<wire::ReturnBackupRequest>,
    ) -> RpcResult<wire::ReturnBackupResponse> {
        let rehearsal = &self.service.node_backups.rehearsal;
        if !rehearsal.is_running() {
            return Err(Status::failed_precondition(
                "this replica is running, and needs no backup",
            ));
        }
        let (context, message) = accept(request)?;
        let answer = rehearsal.pass_on(message, context).await;
        answer.map(Response::new).map_err(status)
    }

    async fn rehearse_recovery(
        &self,
        request: Request<wire::RehearseRecoveryRequest>,
    ) -> RpcResult<wire::RehearseRecoveryResponse> {
        let (_, message) = accept(request)?;
        let call = self.service.node_backups.rehearsal.exchange(message).await;
        Ok(Response::new(call))
    }

    async fn set_policy(
        &self,
        request: Request<wire::SetPolicyRequest>,
    ) -> RpcResult<wire::ChangePolicyResponse> {
        let (context, message) = accept(request)?;
        check_policy_prefix(&message, !message.prefix.is_empty()).map_err(status)?;
        respond_or_reject(self.service.policies.change_policy(message, context).await)
    }

    async fn remove_policy(
        &self,
        request: Request<wire::RemovePolicyRequest>,
    ) -> RpcResult<wire::ChangePolicyResponse> {
        let (context, wire::RemovePolicyRequest { prefix, dry_run }) = accept(request)?;
        let removal = policy_removal(prefix, dry_run);
        check_policy_prefix(&removal, !removal.prefix.is_empty()).map_err(status)?;
        respond_or_reject(self.service.policies.change_policy(removal, context).await)
    }

    async fn list_policies(
        &self,
        request: Request<wire::ListPoliciesRequest>,
    ) -> RpcResult<wire::ListPoliciesResponse> {
        let (context, wire::ListPoliciesRequest {}) = accept(request)?;
        respond(self.service.policies.list_policies(context).await)
    }
}

/// Responds to a request in which each file has its own result.
fn respond_to_files<T, M: Convert<FileResults<T>> + prost::Message>(
    results: Result<FileResults<T>, ServiceError>,
) -> RpcResult<M> {
    let results = results.map_err(status)?;
    let index = results.index();
    Ok(with_index(M::convert(results), index))
}

/// Changes, until a status ends the stream.
pub(super) type WatchStream = Pin<Box<dyn Stream<Item = Result<wire::WatchEvent, Status>> + Send>>;

/// Converts the events of a watch to messages, until `end`. Each event is fetched when the connection is ready to send it.
fn watch_events(watch: Watch, end: Instant) -> WatchStream {
    Box::pin(unfold(Some(watch), move |watch| async move {
        let mut watch = watch?;
        tokio::select! {
            event = watch.next() => {
                let event = event?.map(wire::WatchEvent::convert).map_err(status);
                Some((event, Some(watch)))
            }
            () = sleep_until(end) => Some((Err(too_old("watch again after the last index")), None)),
        }
    }))
}

macro_rules! rejection_messages {
    ($($name:ident)*) => {
        $(impl RejectionMessage for wire::$name {
            fn rejection(message: String) -> Self {
                Self { message, ..Self::default() }
            }
        })*
    };
}

rejection_messages! {
    AbortUploadResponse
    ChangePolicyResponse
    CheckStopResponse
    ClusterChangeResponse
    ComposeFileResponse
    DeleteFileResponse
    ExplainChunkResponse
    FindChunkLocationsResponse
    GetChunkResponse
    GetDrainStatusResponse
    GetFileInfoResponse
    GetNodeResponse
    NodeHeartbeatResponse
    NodeStateResponse
    PurgeVersionsResponse
    RegisterFileResponse
    RegisterNodeResponse
    ReportChunksResponse
    ReportInventoryResponse
    RestoreFileResponse
    UnregisterNodeResponse
    UpdateChunkLocationsResponse
    WhyResponse
}
