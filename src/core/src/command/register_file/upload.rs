//! Begins or continues an upload.

use serde::{Deserialize, Serialize};

use super::{ChunkPlan, RegisterFile, check_replaced, conflict, delete_drained_copies, replicas};
use crate::command::copies::{NewTask, is_confirmed_on, is_leaving, is_readable};
use crate::command::draft::Draft;
use crate::command::{PromoteFile, budgets};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{NodeId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::{Response, UploadTargets};
use crate::row::{
    AppliedPolicies, Attributes, ChunkCopy, ChunkRow, CopyState, FileRow, Metadata, NodeRow, Provenance,
    TaskReason,
};
use crate::units::ByteSize;
use crate::view::{ReadSet, View};

/// Registers a file as an upload, which clients do not see until [`PromoteFile`] commits it.
/// Repeating the command renews the upload, and assigns other nodes instead of those that are gone or avoided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginUpload {
    /// The file, under the id of the upload. No chunk gets other content.
    pub registration: RegisterFile,
    /// Attributes of the file.
    pub attributes: Option<Attributes>,
    /// Nodes that the client cannot use.
    pub avoid: Vec<NodeId>,
    /// As [`PromoteFile::copies`].
    #[serde(default, rename = "copies@13")]
    pub copies: u32,
    /// Metadata of the file.
    #[serde(default, rename = "metadata@15")]
    pub metadata: Option<Box<Metadata>>,
}

impl BeginUpload {
    pub(in crate::command) fn reads(&self) -> ReadSet {
        let mut reads = self.registration.reads();
        reads.files.push(self.registration.file.public());
        reads
    }

    pub(in crate::command) fn decide(
        &self,
        id: RequestId,
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let command = &self.registration;
        let (upload, file) = (&command.file, command.file.public());
        if upload.stage() != Stage::Upload {
            return Err(Rejection::missing(upload));
        }
        let listed = command.listed_chunks()?;
        // The commit checks both again. Here they save the transfer.
        let current = view.files.get(&file);
        command.author.check(&file, current)?;
        check_replaced(&file, command.replaces.as_ref(), current, context)?;
        if !upload.is_in_place_upload() {
            let current_size = current.map_or(ByteSize::ZERO, |current| current.size);
            view.policies
                .check_quota(&file, command.size.minus(current_size))?;
            budgets::check_upload(command, view)?;
        }
        let deletion = NewTask {
            request: id,
            reason: TaskReason::Replaced,
            time: command.task_time,
            context,
        };
        let (mut mutations, mut chunks) = (Vec::new(), Vec::new());
        for plan in &command.chunks {
            let known = view.chunks.get(&plan.id);
            let mut row = match known {
                None => command.new_chunk(plan, context),
                Some(known)
                    if context.has_content(known, &plan.hash, plan.size)
                        || is_misreported(plan, known, context) =>
                {
                    command.add_reference(plan, known, view, context, &mut mutations)?
                }
                Some(known) => return Err(conflict(plan, known)),
            };
            if known.is_some_and(|known| !known.is_referenced()) {
                delete_drained_copies(&plan.id, &mut row, view, &deletion, &mut mutations);
            }
            chunks.push(self.assign(plan, &mut row, (view, context), &mut mutations)?);
            mutations.push(Mutation::PutChunk(plan.id.clone(), row));
        }
        let row = FileRow {
            name: command.name.clone(),
            size: command.size,
            hash: command.hash.clone(),
            owner: command.owner.clone(),
            created_at: context.now,
            chunks: listed.into(),
            attributes: self.attributes.clone().map(Box::new),
            policies: AppliedPolicies::default(),
            metadata: self.metadata.clone(),
            provenance: Provenance {
                replaces: command.replaces.clone().filter(|_| context.checks_uploads()),
                ..command.provenance(view, context)
            },
        };
        mutations.push(Mutation::PutFile(upload.clone(), row));
        let mut draft = Draft::new(view, context);
        draft.is_in_place = upload.is_in_place_upload();
        draft.apply(mutations);
        if let Some(earlier) = view.files.get(upload) {
            draft.release(upload, earlier, context.now);
        }
        draft.finish(Response::UploadBegun { chunks })
    }

    /// Assigns a chunk until enough of its nodes are of use to the client, and returns those.
    fn assign(
        &self,
        plan: &ChunkPlan,
        row: &mut ChunkRow,
        (view, context): (&View, &Context),
        mutations: &mut Vec<Mutation>,
    ) -> Result<UploadTargets, Rejection> {
        // Other files may rely on a node that stores chunks without confirming them.
        if row.sharers == 0 {
            row.replicas.retain(|replica| {
                let is_given_up = replica.state == CopyState::Assigned
                    && view.nodes.get(&replica.node).is_some_and(|node| {
                        node.kind().confirms_uploads()
                            && (self.avoid.contains(&replica.node) || is_out_of_service(node, context))
                    });
                if is_given_up {
                    mutations.push(Mutation::DeleteTask(replica.node.clone(), plan.id.clone()));
                }
                !is_given_up
            });
        }
        let (unusable, before) = self.targets(row, view, context);
        let wanted = self.registration.wanted as usize + unusable;
        match replicas::assign_up_to(
            &self.registration,
            (plan, wanted),
            row,
            None,
            (view, context),
            mutations,
        ) {
            // The client learns that it has to wait, or that it has tried all nodes.
            Err(_) if before.is_waiting || !self.avoid.is_empty() => {}
            // The only targets may be nodes whose shards no longer restore the chunk.
            Err(_) if !before.assigned.is_empty() => {}
            assigned => assigned?,
        }
        Ok(self.targets(row, view, context).1)
    }

    /// Returns the number of copies on readable nodes that need a replacement, and those that the client can use.
    fn targets(&self, row: &ChunkRow, view: &View, context: &Context) -> (usize, UploadTargets) {
        let (mut unusable, mut leaving, mut targets) = (0, 0, UploadTargets::default());
        let mut shard_holders = Vec::new();
        for ChunkCopy {
            node: id,
            state,
            form,
            ..
        } in &row.replicas
        {
            let Some(node) = view.nodes.get(id).filter(|node| node.serves_reads()) else {
                continue;
            };
            match state {
                CopyState::Missing => {}
                CopyState::Deleting => targets.is_waiting = true,
                _ if form.shard().is_some() => {
                    let is_usable =
                        !self.avoid.contains(id) && !is_leaving(node, context) && is_confirmed_on(node, row);
                    shard_holders.extend(is_usable.then(|| id.clone()));
                }
                _ if self.avoid.contains(id) || !node.kind().takes_uploads() => unusable += 1,
                CopyState::Stored if is_leaving(node, context) => leaving += 1,
                CopyState::Assigned | CopyState::Fetching if is_out_of_service(node, context) => {
                    unusable += 1
                }
                // An inventory will clear the doubt.
                _ if !is_confirmed_on(node, row) => (unusable, targets.is_waiting) = (unusable + 1, true),
                CopyState::Stored => targets.stored.push(id.clone()),
                CopyState::Assigned | CopyState::Fetching => targets.assigned.push(id.clone()),
            }
        }
        // The drain moves such copies itself. The client sends them again only if its commit needs that.
        let needed = PromoteFile::copies_for(self.copies, view.policies.copies(&self.registration.file));
        if row.strength_on(&targets.stored) < needed as usize {
            unusable += leaving;
        }
        if row.has_shards() {
            unusable += add_shard_holders(row, shard_holders, needed as usize, view, &mut targets);
        }
        (unusable, targets)
    }
}

/// Lets the usable shards stand for copies if they suffice for the commit. Otherwise their nodes get the whole chunk, as far as
/// the client has no other targets. Returns the strength that the client cannot rely on.
///
/// Clients count nodes, so shards that do not suffice must not be listed as stored.
fn add_shard_holders(
    row: &ChunkRow,
    mut holders: Vec<NodeId>,
    needed: usize,
    view: &View,
    targets: &mut UploadTargets,
) -> usize {
    let is_serving = |copy: &ChunkCopy| copy.state.counts() && is_readable(&copy.node, view);
    let of_shards = row.strength(|copy| copy.form.shard().is_some() && is_serving(copy));
    let stored = row.strength(|copy| {
        copy.state == CopyState::Stored
            && (holders.contains(&copy.node) || targets.stored.contains(&copy.node))
    });
    if stored >= needed {
        holders.retain(|node| row.state_on(node) == Some(CopyState::Stored));
        let reliable = row.strength_on(&holders);
        targets.stored.append(&mut holders);
        return of_shards.saturating_sub(reliable);
    }
    holders.retain(|id| view.nodes.get(id).is_some_and(|node| node.accepts_copies()));
    holders.truncate(needed.saturating_sub(targets.stored.len() + targets.assigned.len()));
    targets.assigned.append(&mut holders);
    of_shards
}

/// Returns true if a running node is draining or in maintenance, so that it may be stopped at any time.
fn is_out_of_service(node: &NodeRow, context: &Context) -> bool {
    context.uploads_avoid_drains() && node.serves_reads() && !node.accepts_copies()
}

/// Returns true if only a node has said that the id of a chunk is not its hash.
fn is_misreported(plan: &ChunkPlan, known: &ChunkRow, context: &Context) -> bool {
    context.records_provenance() && known.is_unknown() && plan.id.as_str() == plan.hash.as_str()
}

#[cfg(test)]
mod tests {
    use super::BeginUpload;
    use crate::command::{Author, Command, LocationChange, NodeStateChange, PromoteFile};
    use crate::encoding::Version;
    use crate::id::{FileId, NodeId, Stage};
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::AfterDrain;
    use crate::row::capability::CHUNKS_HTTP;
    use crate::testing::{NewFile, World, locations, register, set_state};
    use crate::units::Millis;

    const DRAIN: NodeStateChange = NodeStateChange::Drain {
        then: AfterDrain::Stay,
    };

    fn upload() -> FileId {
        FileId::from("f").staged(Stage::Upload, "1")
    }

    /// Returns four nodes, and an upload that is assigned to the first three.
    fn uploading(version: u32) -> World {
        let mut world = World::with_nodes([]);
        world.set_version(Version(version));
        for id in ["n1", "n2", "n3", "n4"] {
            let mut registration = register(id);
            if let Command::RegisterNode(node) = &mut registration {
                node.capabilities.insert(CHUNKS_HTTP.to_owned(), "1".to_owned());
            }
            world.apply(registration).unwrap();
        }
        assert_eq!(begin(&mut world, 0), ["", "n1 n2 n3"]);
        world
    }

    /// Returns the nodes that have the chunk, and those that should get it.
    fn begin(world: &mut World, copies: u32) -> [String; 2] {
        let file = NewFile::new("f", ["a"])
            .on(["n1", "n2", "n3", "n4"])
            .with(|command| command.file = upload());
        let Command::RegisterFile(registration) = file.into() else {
            unreachable!()
        };
        let command = BeginUpload {
            metadata: None,
            registration,
            attributes: None,
            avoid: Vec::new(),
            copies,
        };
        let Response::UploadBegun { chunks } = world.apply(Command::BeginUpload(command)).unwrap() else {
            unreachable!()
        };
        [&chunks[0].stored, &chunks[0].assigned]
            .map(|nodes| nodes.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" "))
    }

    fn commit(world: &mut World, copies: u32) -> Result<Response, Rejection> {
        world.apply(Command::PromoteFile(PromoteFile {
            vouched: Vec::new(),
            source: upload(),
            copies,
            replaces: None,
            keep_for: Millis::new(0),
            author: Author::Trusted,
        }))
    }

    #[test]
    fn assignments_to_nodes_out_of_service_are_replaced() {
        for change in [
            DRAIN,
            NodeStateChange::Maintain {
                span: Millis::new(60_000),
            },
        ] {
            for (version, assigned) in [(12, "n1 n2 n3"), (13, "n2 n3 n4")] {
                let mut world = uploading(version);
                world.apply(set_state("n1", change)).unwrap();
                assert_eq!(begin(&mut world, 0), ["", assigned]);
                assert_eq!(world.replicas("a").len(), 3);
            }
        }
    }

    #[test]
    fn draining_copy_is_sent_again_only_if_the_commit_needs_it() {
        let mut world = uploading(13);
        world
            .apply(locations("a", LocationChange::Add, ["n1", "n2", "n3"]))
            .unwrap();
        world.apply(set_state("n1", DRAIN)).unwrap();
        assert_eq!(begin(&mut world, 0), ["n2 n3", ""]);
        assert_eq!(begin(&mut world, 3), ["n2 n3", "n4"]);
        let too_few = Rejection::TooFewCopies {
            chunk: "a".into(),
            confirmed: 2,
            needed: 3,
        };
        assert_eq!(commit(&mut world, 3), Err(too_few));
        world.apply(locations("a", LocationChange::Add, ["n4"])).unwrap();
        commit(&mut world, 3).unwrap();
    }

    #[test]
    fn copy_that_arrives_during_a_drain_counts_only_for_older_replicas() {
        for (version, is_committed) in [(12, true), (13, false)] {
            let mut world = uploading(version);
            world.apply(set_state("n1", DRAIN)).unwrap();
            world
                .apply(locations("a", LocationChange::Add, ["n1", "n2"]))
                .unwrap();
            assert_eq!(commit(&mut world, 0).is_ok(), is_committed);
        }
    }
}
