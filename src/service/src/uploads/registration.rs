//! Registration of files: selects nodes for the chunks and proposes them together with the file.
//!
//! The selection uses a cached node map that may be a second old. If a selected node turns out to be unavailable, the
//! nodes are read again and the selection is repeated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use tracing::debug;
use zephyrfs_core::command::{Author, BeginUpload, ChunkPlan, PromoteFile, RegisterFile};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ChunkId, NodeId, is_hash};
use zephyrfs_core::placement::{PlanNodes, Purpose, lacks_room};
use zephyrfs_core::row::{FileRow, Fingerprint, cluster_key_of};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{Idempotency, NodeMap, Placement, ReadSet, Rejection, UploadTargets};
use zephyrfs_tls::Permission;

use super::request::FileRegistration;
use super::validate::ValidFile;
use super::{Uploads, validate};
use crate::base::commands::PlacedFile;
use crate::base::{
    FileResults, Fingerprinter, InvalidField, RequestContext, Scope, ServiceError, TypedCommand,
    inconsistent_state, local,
};
use crate::placement::ReservedPlan;

/// Attempts to select nodes before the network counts as full.
const MAX_ATTEMPTS: u32 = 3;

/// Chunks of the file that are already stored in the coordinator.
struct KnownChunks {
    /// These chunks reserve no further space.
    chunks: BTreeSet<ChunkId>,
    /// Some node has confirmed a copy of these.
    stored: BTreeSet<ChunkId>,
    /// Highest number of nodes with an old copy of the same chunk. They cannot take a new one, or would overwrite it.
    max_deleting: usize,
    /// The file gives one of them other content.
    overwrites: bool,
    /// Number of copies that the file's policy asks for.
    policy_copies: Option<u32>,
}

/// A file whose chunks need nodes.
#[derive(Clone, Copy)]
pub(crate) struct Placing<'a> {
    pub(crate) file: &'a ValidFile,
    /// For an upload: the number of copies that the client has requested.
    pub(crate) upload_copies: Option<u32>,
    /// Nodes that get no new copies.
    pub(crate) avoid: &'a [NodeId],
    pub(crate) author: &'a Author,
    pub(crate) scope: &'a Scope,
    /// Set if the command may be [only planned](Uploads::plan_only), with the freshness for that.
    pub(crate) deferral: Option<&'a RequestContext>,
}

/// A command that contains the selected nodes.
pub(super) trait PlacingCommand: TypedCommand {
    /// Returns the nodes for each chunk of an upload; `None` for a registration.
    fn upload_targets(output: &Self::Output) -> Option<&[UploadTargets]>;
}

impl PlacingCommand for RegisterFile {
    fn upload_targets(_: &PlacedFile) -> Option<&[UploadTargets]> {
        None
    }
}

impl PlacingCommand for BeginUpload {
    fn upload_targets(chunks: &Vec<UploadTargets>) -> Option<&[UploadTargets]> {
        Some(chunks)
    }
}

/// What the selection of nodes was based on.
pub(crate) struct Placed {
    pub(crate) node_map: Arc<NodeMap>,
    /// Chunks that some node had confirmed before.
    pub(crate) stored: BTreeSet<ChunkId>,
    /// Number of copies that the file's policy asks for.
    pub(crate) policy_copies: Option<u32>,
    /// The command was not proposed.
    pub(crate) is_deferred: bool,
}

/// Placement of a registered file's chunks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredFile {
    /// One for each chunk index, in order.
    pub placements: Vec<Placement>,
    /// Desired number of copies of each chunk.
    pub wanted: u32,
}

/// Results of the registration of several files.
pub type RegisteredFiles = FileResults<RegisteredFile>;

impl Placing<'_> {
    /// Returns the number of copies that the commit of an upload needs; 0 for a registration.
    fn needed_copies(self, known: &KnownChunks) -> u32 {
        self.upload_copies
            .map_or(0, |copies| PromoteFile::copies_for(copies, known.policy_copies))
    }

    fn is_capable(self, node: &NodeId, node_map: &NodeMap) -> bool {
        self.file.capability.is_empty() || node_map.has_capability(node, &self.file.capability)
    }

    /// Refuses an upload whose new chunks would lack copies because nodes are full. A registration places what it can.
    fn check_room(
        self,
        registration: &RegisterFile,
        known: &KnownChunks,
        node_map: &NodeMap,
    ) -> Result<(), ServiceError> {
        let new_chunks = registration
            .chunks
            .iter()
            .filter(|chunk| !known.chunks.contains(&chunk.id));
        let worst = new_chunks.min_by_key(|chunk| chunk.targets.len());
        let wanted = registration.wanted as usize;
        // The command itself rejects a chunk without any node, and that error describes the nodes.
        let is_short = |chunk: &&ChunkPlan| (1..wanted).contains(&chunk.targets.len());
        let Some(chunk) = worst.filter(is_short).filter(|_| self.upload_copies.is_some()) else {
            return Ok(());
        };
        let is_capable = |node: &NodeId| self.is_capable(node, node_map);
        // Repair can use the nodes that only this client avoids.
        let avoided = node_map
            .candidates
            .iter()
            .filter(|node| self.avoid.contains(&node.id));
        let spare =
            avoided.filter(|node| is_capable(&node.id) && node.exclusion(chunk.size, Purpose::New).is_none());
        let targets = chunk.targets.len() + spare.count();
        if lacks_room(&node_map.candidates, &is_capable, targets, wanted) {
            return Err(ServiceError::NodesFull { targets, wanted });
        }
        Ok(())
    }
}

impl Uploads {
    /// Registers a file and selects nodes for its chunks.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` with `NoRoom` if no node has room for a chunk, `Conflict` if a chunk id is already
    /// in use for different content.
    pub async fn register_file(
        &self,
        registration: FileRegistration,
        context: RequestContext,
    ) -> Result<At<RegisteredFile>, ServiceError> {
        let _turn = self.base.turns.take(registration.chunks.len(), &context).await?;
        self.register_in_turn(registration, context).await
    }

    /// Registers files like [`Self::register_file`]. Each has its own result. Files that the caller has rejected keep their
    /// position, because the idempotency keys depend on it.
    ///
    /// # Errors
    /// [`ServiceError`] if the number of files or the idempotency key is invalid. Then no file was registered.
    pub async fn register_files(
        &self,
        registrations: Vec<Result<FileRegistration, ServiceError>>,
        context: RequestContext,
    ) -> Result<RegisteredFiles, ServiceError> {
        let register = |registration: Result<_, _>, context| async move {
            self.register_in_turn(registration?, context).await
        };
        let chunks_of =
            |file: &Result<FileRegistration, _>| file.as_ref().map_or(0, |file| file.chunks.len());
        self.base
            .for_each_file("files", registrations, chunks_of, context, register)
            .await
    }

    async fn register_in_turn(
        &self,
        registration: FileRegistration,
        context: RequestContext,
    ) -> Result<At<RegisteredFile>, ServiceError> {
        let file = validate::file(&self.base.limits, registration)?;
        if let Some(owner) = &file.owner {
            context.scope.check(owner.as_str())?;
        }
        check_hashes(&file, &context.scope)?;
        let is_same = |known: &FileRow| {
            let ids = file.places().map(|at| &file.chunks[at].id);
            known.hash == file.hash
                && known.size == file.size
                && known.chunks.iter().map(|chunk| &chunk.id).eq(ids)
        };
        let author = self.access.author_for(&[&file.id], is_same, &context).await?;
        self.access.check_place((&file.id, file.size), &context).await?;
        // Nodes of the previous server have the content already, and no way to encrypt it.
        if context.scope.node().is_none() || cluster_key_of(file.hash.as_str()).is_some() {
            let size = file
                .chunks
                .iter()
                .fold(file.size, |size, chunk| size.max(chunk.size));
            Box::pin(
                self.keys
                    .check_write(&file.id, file.hash.as_str(), size, &context),
            )
            .await?;
        }
        let idempotency = self.base.idempotency(&context, || fingerprint_of(&file))?;
        let placing = Placing {
            file: &file,
            upload_copies: None,
            avoid: &[],
            author: &author,
            scope: &context.scope,
            deferral: None,
        };
        let registering = self.place_file(
            placing,
            |registration| registration,
            idempotency,
            context.deadline,
        );
        let result_of =
            |(registered, _): &(At<PlacedFile>, _)| registered.value.is_replaced.then_some("replaced");
        let (At { index, value }, placed) = context.scope.audit(&file.id, registering, result_of).await?;
        let PlacedFile {
            mut placements,
            wanted,
            ..
        } = value;
        if !file.repeats.is_empty() {
            placements = file
                .places()
                .filter_map(|chunk| placements.get(chunk).cloned())
                .collect();
        }
        let value = RegisteredFile { placements, wanted };
        let mut registered = At { index, value };
        if let Some(owner) = file
            .owner
            .as_ref()
            .filter(|owner| placed.node_map.is_active(owner))
        {
            let may_get =
                |chunk: &ChunkId| !matches!(author, Author::Node(..)) || !placed.stored.contains(chunk);
            self.add_owner(owner, may_get, &mut registered, context.deadline)
                .await;
        }
        Ok(registered)
    }

    /// Selects nodes for a file, and proposes the `command` that contains them.
    pub(super) async fn place_file<C: PlacingCommand>(
        &self,
        placing: Placing<'_>,
        command: impl Fn(RegisterFile) -> C,
        idempotency: Option<Idempotency>,
        deadline: Option<Instant>,
    ) -> Result<(At<C::Output>, Placed), ServiceError> {
        let file = placing.file;
        let mut known = self.known_chunks(file, local(), deadline).await?;
        let mut node_map = self.placement.cached_node_map(deadline).await?;
        let (party, mut may_claim, mut attempts) = (placing.scope.party(), true, 1);
        loop {
            let (registration, reserved) = self.plan_registration(placing, &known, &node_map);
            let is_short = registration
                .chunks
                .iter()
                .any(|chunk| chunk.targets.len() < registration.wanted as usize);
            if is_short && std::mem::take(&mut may_claim) {
                let bytes = file
                    .chunks
                    .iter()
                    .fold(ByteSize::ZERO, |sum, chunk| sum.plus(chunk.size));
                if self.placement.reservations().lock().make_room(party, bytes) {
                    self.placement.release_reservations(party, &reserved);
                    node_map = self.placement.fresh_node_map(local(), deadline).await?;
                    continue;
                }
            }
            let room = placing.check_room(&registration, &known, &node_map);
            let planned = match placing.deferral.filter(|_| room.is_ok()) {
                Some(context) => {
                    let needed = placing.needed_copies(&known);
                    Box::pin(self.plan_only(command(registration.clone()), needed, &node_map, context)).await
                }
                None => None,
            };
            let is_deferred = planned.is_some();
            let result = match (room, planned) {
                (Err(error), _) => Err(error),
                (Ok(()), Some(planned)) => Ok(planned),
                (Ok(()), None) => {
                    self.base
                        .propose(command(registration), idempotency.clone(), deadline)
                        .await
                }
            };
            // If the outcome is unknown, the space may be in use.
            if !matches!(result, Ok(_) | Err(ServiceError::UnknownOutcome { .. })) {
                self.placement.release_reservations(party, &reserved);
            } else if let Ok(At { index, .. }) = result
                && placing.upload_copies.is_some()
                && let Some(new) = file.chunks.iter().find(|chunk| !known.chunks.contains(&chunk.id))
            {
                let began = At {
                    index,
                    value: self.base.now(),
                };
                self.placement
                    .reservations()
                    .watch(new.id.clone(), began, party, reserved);
            }
            let is_freed = match &result {
                Err(ServiceError::Rejected {
                    rejection: Rejection::ChunkConflict { chunk, .. },
                    ..
                }) => {
                    self.free_chunk_id((&file.id, placing.scope), chunk, deadline)
                        .await?
                }
                _ => false,
            };
            let may_improve = should_retry::<C>(&result, placing.needed_copies(&known), attempts > 1);
            if !is_freed && (attempts == MAX_ATTEMPTS || !may_improve) {
                let placed = Placed {
                    node_map,
                    stored: known.stored,
                    policy_copies: known.policy_copies,
                    is_deferred,
                };
                return Ok((self.translate_rejection(file, result, deadline).await?, placed));
            }
            debug!(file_id = %file.id.public(), tries = attempts, "Selecting nodes for a file again");
            known = self.known_chunks(file, Freshness::default(), deadline).await?;
            node_map = self
                .placement
                .fresh_node_map(Freshness::default(), deadline)
                .await?;
            attempts += u32::from(!is_freed);
        }
    }

    /// Returns the command for a file, and the space that is reserved for it.
    fn plan_registration(
        &self,
        placing @ Placing {
            file,
            avoid,
            author,
            scope,
            ..
        }: Placing<'_>,
        known: &KnownChunks,
        node_map: &NodeMap,
    ) -> (RegisterFile, Vec<(NodeId, ByteSize)>) {
        let wanted = known
            .policy_copies
            .unwrap_or(self.base.settings().replication_factor)
            .max(placing.needed_copies(known));
        let sizes: Vec<_> = file.chunks.iter().map(|chunk| chunk.size).collect();
        let new_bytes: Vec<_> = file
            .chunks
            .iter()
            .map(|chunk| {
                if known.chunks.contains(&chunk.id) {
                    ByteSize::ZERO
                } else {
                    chunk.size
                }
            })
            .collect();
        // A lack of space is no error yet: the file may already be registered and need none.
        let holder = file.owner.as_ref().filter(|owner| node_map.is_active(owner));
        let nodes = PlanNodes {
            holder,
            is_eligible: &|node| placing.is_capable(node, node_map) && !avoid.contains(node),
        };
        let ReservedPlan { plan, reserved } = self.placement.plan_placement(
            node_map,
            nodes,
            &sizes,
            &new_bytes,
            wanted as usize + known.max_deleting,
            scope.party(),
        );
        let mut chunks = chunk_plans(file, plan.targets);
        if let Author::Node(own, _) = author {
            // Otherwise it would get a task to fetch any chunk that it names.
            for chunk in chunks.iter_mut().filter(|chunk| known.stored.contains(&chunk.id)) {
                chunk
                    .targets
                    .retain(|target| plan.nodes.get(*target as usize) != Some(own));
            }
        }
        let command = RegisterFile {
            nodes: plan.nodes,
            wanted,
            overwrites: known.overwrites,
            ..self.registration(file, chunks, author, scope)
        };
        (command, reserved)
    }

    /// Returns the command for a file, still without its nodes and its number of copies.
    pub(super) fn registration(
        &self,
        file: &ValidFile,
        chunks: Vec<ChunkPlan>,
        author: &Author,
        scope: &Scope,
    ) -> RegisterFile {
        RegisterFile {
            file: file.id.clone(),
            name: file.name.clone(),
            size: file.size,
            hash: file.hash.clone(),
            owner: file.owner.clone().or_else(|| scope.owner()),
            author: author.clone(),
            chunks,
            nodes: Vec::new(),
            wanted: 0,
            max_copies: self.base.settings().max_nodes_per_chunk,
            task_time: self.base.settings().task_time(),
            overwrites: false,
            replaces: file.replaces.clone(),
            repeats: file.repeats.clone(),
            keep_for: self.base.keep_for(),
        }
    }

    /// Reads the rows of the file's chunks.
    async fn known_chunks(
        &self,
        file: &ValidFile,
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<KnownChunks, ServiceError> {
        let reads = ReadSet {
            chunks: file.chunks.iter().map(|chunk| chunk.id.clone()).collect(),
            file_policies: vec![file.id.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the file's chunks", reads, freshness, deadline)
            .await?;
        let (chunks, policy_copies) = (view.value.chunks, view.value.policies.copies(&file.id));
        let context = if chunks.is_empty() {
            None
        } else {
            Some(self.base.rules_context())
        };
        let mut max_deleting = 0;
        let mut overwrites = false;
        for chunk in &file.chunks {
            let Some(known) = chunks.get(&chunk.id) else {
                continue;
            };
            let is_overwritten =
                context.is_some_and(|context| !context.has_content(known, &chunk.hash, chunk.size));
            let old_copies = if is_overwritten {
                known.replicas.len()
            } else {
                known.replicas.len() - known.copies()
            };
            overwrites |= is_overwritten;
            max_deleting = max_deleting.max(old_copies);
        }
        Ok(KnownChunks {
            max_deleting,
            overwrites,
            policy_copies,
            stored: chunks
                .iter()
                .filter(|(_, row)| row.stored_strength() > 0)
                .map(|(id, _)| id.clone())
                .collect(),
            chunks: chunks.into_keys().collect(),
        })
    }

    /// Expresses a rejection in terms of the client's request.
    async fn translate_rejection<T>(
        &self,
        file: &ValidFile,
        result: Result<At<T>, ServiceError>,
        deadline: Option<Instant>,
    ) -> Result<At<T>, ServiceError> {
        let Err(ServiceError::Rejected { rejection, index }) = result else {
            return result;
        };
        let problem = rejection.to_string();
        Err(match rejection {
            Rejection::ChunkConflict { chunk, .. } => ServiceError::Conflict {
                field: InvalidField::new(self.conflicting_field(file, &chunk, deadline).await?, problem),
                index,
            },
            // The selected nodes became unavailable in every attempt.
            Rejection::PlacementStale { chunk } => {
                let size = file.chunk(&chunk).map_or(ByteSize::ZERO, |chunk| chunk.size);
                let rejection = Rejection::NoRoom { chunk, size };
                self.no_room(rejection, &file.capability, index, deadline).await
            }
            rejection @ Rejection::NoRoom { .. } => {
                self.no_room(rejection, &file.capability, index, deadline).await
            }
            rejection => ServiceError::Rejected { rejection, index },
        })
    }

    /// Returns the field of the request that contradicts the stored chunk.
    async fn conflicting_field(
        &self,
        file: &ValidFile,
        id: &ChunkId,
        deadline: Option<Instant>,
    ) -> Result<String, ServiceError> {
        let Some(described) = file.chunk(id) else {
            return Err(inconsistent_state(&format!(
                "chunk {id} conflicts with a file that does not contain it"
            )));
        };
        let reads = ReadSet {
            chunks: vec![id.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the conflicting chunk", reads, Freshness::default(), deadline)
            .await?
            .value;
        let has_same_hash = view
            .chunks
            .get(id)
            .is_some_and(|chunk| chunk.hash == described.hash);
        let name = if has_same_hash { "size" } else { "hash" };
        Ok(format!("chunks[{}].{name}", described.position))
    }
}

/// Refuses another hash for an id that looks like one. It would keep everybody from storing that content.
fn check_hashes(file: &ValidFile, scope: &Scope) -> Result<(), ServiceError> {
    if scope
        .identity()
        .is_none_or(|identity| identity.reach(Permission::Operate).is_some())
    {
        return Ok(());
    }
    let wrong = file.chunks.iter().find(|chunk| {
        is_hash(chunk.id.as_str()) && !chunk.id.as_str().eq_ignore_ascii_case(chunk.hash.as_str())
    });
    wrong.map_or(Ok(()), |chunk| {
        scope.forbid(format!("chunks[{}].hash: must equal the chunk id, because an id of 64 hex digits is reserved for the content with that hash", chunk.position))
    })
}

/// Returns true if selecting nodes again may succeed. `is_fresh` says that the nodes were read for this attempt.
fn should_retry<C: PlacingCommand>(
    result: &Result<At<C::Output>, ServiceError>,
    needed: u32,
    is_fresh: bool,
) -> bool {
    if let Ok(begun) = result
        && let Some(chunks) = C::upload_targets(&begun.value)
    {
        // A selected node may have failed since. The client would conclude that there is no other.
        return !is_fresh
            && chunks.iter().any(|chunk| {
                !chunk.is_waiting && chunk.stored.len() + chunk.assigned.len() < needed as usize
            });
    }
    let Err(ServiceError::Rejected { rejection, .. }) = result else {
        return !is_fresh && matches!(result, Err(ServiceError::NodesFull { .. }));
    };
    match rejection {
        Rejection::PlacementStale { .. } | Rejection::ChunkBeingDeleted { .. } => true,
        // The cached node map may have missed free space.
        Rejection::NoRoom { .. } => !is_fresh,
        _ => false,
    }
}

fn chunk_plans(file: &ValidFile, targets: Vec<Vec<u32>>) -> Vec<ChunkPlan> {
    file.chunks
        .iter()
        .zip(targets)
        .map(|(chunk, targets)| ChunkPlan {
            id: chunk.id.clone(),
            hash: chunk.hash.clone(),
            size: chunk.size,
            index: chunk.index,
            targets,
        })
        .collect()
}

pub(crate) fn fingerprint_of(file: &ValidFile) -> Fingerprint {
    let ValidFile {
        id,
        name,
        size,
        hash,
        owner,
        chunks,
        repeats,
        replaces,
        capability,
    } = file;
    let fingerprint = Fingerprinter::of("register_file")
        .text(id.as_str())
        .text(name)
        .number(size.get())
        .text(hash.as_str())
        .text(owner.as_ref().map_or("", NodeId::as_str))
        .list(chunks, |fingerprinter, chunk| {
            fingerprinter
                .text(chunk.id.as_str())
                .text(chunk.hash.as_str())
                .number(chunk.size.get())
                .number(u64::from(chunk.index))
        });
    let fingerprint = if repeats.is_empty() {
        fingerprint
    } else {
        fingerprint.list(repeats, |fingerprinter, repeat| {
            fingerprinter
                .number(u64::from(repeat.chunk))
                .number(u64::from(repeat.index))
        })
    };
    let fingerprint = if capability.is_empty() {
        fingerprint
    } else {
        fingerprint.text("capability").text(capability)
    };
    // Requests without newer fields have the same fingerprint as in older programs.
    match replaces {
        Some(replaces) => fingerprint.text(replaces.as_str()).finish(),
        None => fingerprint.finish(),
    }
}
