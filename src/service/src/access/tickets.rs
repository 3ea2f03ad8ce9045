//! Issues the tickets with which clients use chunks on storage nodes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_core::command::{NamedChange, PAGE};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ChunkId, FileId, NodeId, Stage};
use zephyrfs_core::row::route::Site;
use zephyrfs_core::row::{Fingerprint, NewRow, TokenDraft, TokenKind};
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::capability;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::joined::server_name;
use zephyrfs_tls::{ChunkOperation, TicketKey, TicketPlace};

use super::Access;
use super::assembly::ASSEMBLE;
use super::authors::readable_chunks;
use super::forwarding::FORWARD;
use crate::base::validate::invalid;
use crate::base::{Credential, Identity, Reach, RequestContext, ServiceError, local, validate};

/// Time in seconds for which a ticket is valid. It ends at a full minute, so that nodes can check many tickets with one request.
const VALIDITY: u64 = 600;

/// Time for which the public key of a replica is stored. It is renewed after half of it, which is left for receipts.
const KEY_VALIDITY: Duration = Duration::from_hours(30 * 24);

const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Files of one request that are read at the same time. Each can be large.
const FILES_AT_ONCE: usize = 4;

/// Tickets in the order of the request.
#[derive(Debug, Clone, PartialEq)]
pub struct Tickets {
    /// One for each chunk.
    pub tickets: Vec<String>,
    /// End of their validity in Unix seconds.
    pub expires_at: u64,
    /// Name in the certificate of each node that has joined; empty for the others.
    pub server_names: Vec<String>,
    /// Roots of these certificates.
    pub node_ca: String,
    /// Addresses of these nodes.
    pub joined_nodes: Vec<wire::JoinedNode>,
    /// For an assembly, the nodes that the tickets are for.
    pub shard_holders: Vec<wire::ShardHolder>,
}

impl Access {
    /// Issues tickets for chunks on nodes.
    ///
    /// # Errors
    /// [`ServiceError`]; `Forbidden` if the caller may not do this with one of the chunks.
    pub async fn issue_tickets(
        &self,
        request: wire::IssueTicketsRequest,
        context: RequestContext,
    ) -> Result<At<Tickets>, ServiceError> {
        let is_forwarding = request.operation == FORWARD;
        let is_assembly = request.operation == ASSEMBLE;
        let operation = if is_forwarding {
            ChunkOperation::Write
        } else if is_assembly {
            ChunkOperation::Read
        } else {
            chunk_operation(&request.operation)?
        };
        validate::at_most("chunks", "chunks", request.chunks.len(), PAGE)?;
        let file = self.file_of_ticket(format_args!(""), request.file_id, request.upload_id)?;
        let (mut places, mut by_file) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (position, place) in request.chunks.into_iter().enumerate() {
            let at = format_args!("chunks[{position}].");
            let chunk: ChunkId =
                validate::id(&self.base.limits, format_args!("{at}chunk_id"), place.chunk_id)?;
            let node: NodeId = validate::id(&self.base.limits, format_args!("{at}node_id"), place.node_id)?;
            let own = self.file_of_ticket(at, place.file_id, place.upload_id)?;
            by_file
                .entry(own.or_else(|| file.clone()))
                .or_default()
                .push(chunk.clone());
            places.push((chunk, node));
        }
        if by_file.is_empty() {
            by_file.insert(file, Vec::new());
        }
        let mut shard_holders = Vec::new();
        let sizes = if is_forwarding {
            self.permit_forwarding(&places, &context).await?
        } else if is_assembly {
            shard_holders = Box::pin(self.permit_assembly(&places, request.client_ticket, &context)).await?;
            let chunks = places.iter().map(|(chunk, _)| chunk.clone()).cycle();
            places = chunks
                .zip(
                    shard_holders
                        .iter()
                        .map(|holder| NodeId::from(holder.node_id.as_str())),
                )
                .collect();
            BTreeMap::new()
        } else {
            self.permit(operation, by_file, &context).await?
        };
        let mut issued = self.sign_tickets(operation, &places, &sizes, &context).await?;
        issued.value.shard_holders = shard_holders;
        Ok(issued)
    }

    /// Issues tickets for an upload that this request has just begun or planned. Each place has a chunk, its size and its node.
    pub(crate) async fn tickets_of_plan(
        &self,
        file_id: &str,
        places: &[(ChunkId, u64, NodeId)],
        context: &RequestContext,
    ) -> Result<At<Tickets>, ServiceError> {
        let mut sizes = BTreeMap::new();
        if let Some(identity) = context.scope.identity() {
            let reach = identity.reach_for(ChunkOperation::Write);
            if !reach.as_ref().is_some_and(|reach| reach.includes(file_id)) {
                context
                    .scope
                    .forbid(format!("{} may not write the chunks of {file_id}", identity.name))?;
            }
            if context.scope.is_enforced() && reach != Some(Reach::All) {
                sizes.extend(places.iter().map(|(chunk, size, _)| (chunk.clone(), *size)));
            }
        }
        let places = Vec::from_iter(
            places
                .iter()
                .map(|(chunk, _, node)| (chunk.clone(), node.clone())),
        );
        self.sign_tickets(ChunkOperation::Write, &places, &sizes, context)
            .await
    }

    /// Signs tickets that the caller may have. Those of the chunks in `sizes` permit no more bytes.
    async fn sign_tickets(
        &self,
        operation: ChunkOperation,
        places: &[(ChunkId, NodeId)],
        sizes: &BTreeMap<ChunkId, u64>,
        context: &RequestContext,
    ) -> Result<At<Tickets>, ServiceError> {
        let identity = context.scope.identity();
        let key = self.ticket_key.as_ref().ok_or(ServiceError::Internal)?;
        let reads = ReadSet {
            nodes: places.iter().map(|(_, node)| node.clone()).collect(),
            named: key_row(key.id()).into_iter().collect(),
            ..ReadSet::default()
        };
        let At { index, value: view } = self
            .base
            .view("the nodes", reads, local(), context.deadline)
            .await?;
        if let Err(error) = self.publish(key, &view, context).await {
            // Files stay readable while the state cannot be written, unless nodes may ask a replica that lacks the key.
            let is_alone = self.base.engine.status().members.len() == 1;
            let is_shown = view.nodes.values().any(|row| row.serves_https());
            if is_shown && !(is_alone && operation == ChunkOperation::Read) {
                return Err(error);
            }
            tracing::debug!(%error, "Cannot store the key for tickets");
        }
        let usual_end = (self.base.now().as_millis() / 1_000 + VALIDITY).next_multiple_of(60);
        let expires_at = identity
            .and_then(|identity| identity.expires_at)
            .map_or(usual_end, |end| end.min(usual_end));
        // Only readers of public files get this far without the credentials that are required.
        let holder = if identity.is_none() && context.scope.is_enforced() {
            zephyrfs_tls::VISITOR_HOLDER.to_owned()
        } else {
            holder_of(identity)
        };
        let has = |node: &NodeId, capability: &str| {
            view.nodes
                .get(node)
                .is_some_and(|row| row.capabilities.contains_key(capability))
        };
        let name = |(_, node): &(ChunkId, NodeId)| {
            if has(node, capability::JOINED) {
                server_name(node.as_str())
            } else {
                String::new()
            }
        };
        let server_names: Vec<_> = places.iter().map(name).collect();
        let node_ca = if server_names.iter().all(String::is_empty) {
            String::new()
        } else {
            self.joining()?.authority.roots.clone()
        };
        let wanted: Vec<_> = places
            .iter()
            .map(|(chunk, node)| TicketPlace {
                node: node.as_str(),
                chunk: chunk.as_str(),
                size: sizes
                    .get(chunk)
                    .copied()
                    .filter(|_| has(node, capability::TICKET_SIZES)),
                may_share: has(node, capability::TICKET_TREES),
            })
            .collect();
        let tickets = key.tickets(&holder, operation, expires_at, &wanted);
        Ok(At {
            index,
            value: Tickets {
                tickets,
                expires_at,
                server_names,
                node_ca,
                shard_holders: Vec::new(),
                joined_nodes: joined_nodes(&view, context.scope.address().map(Site::of)),
            },
        })
    }

    /// Checks the permission for chunks, by the file that the caller names. Returns the sizes that it may store, if it has limits.
    async fn permit(
        &self,
        operation: ChunkOperation,
        mut by_file: BTreeMap<Option<FileId>, Vec<ChunkId>>,
        context: &RequestContext,
    ) -> Result<BTreeMap<ChunkId, u64>, ServiceError> {
        let Some(identity) = context.scope.identity() else {
            return Ok(BTreeMap::new());
        };
        if operation == ChunkOperation::Read && by_file.len() > 1 {
            self.drop_readable(identity, &mut by_file, context).await?;
        }
        let is_bound = operation == ChunkOperation::Write && context.scope.is_enforced();
        let check = |(file, chunks): (Option<FileId>, Vec<ChunkId>)| async move {
            self.obstacle(identity, operation, file.as_ref(), &chunks, context)
                .await?
                .map_or(Ok(()), |reason| context.scope.forbid(reason))?;
            let Some(file) = file.filter(|_| is_bound && identity.reach_for(operation) != Some(Reach::All))
            else {
                return Ok(Vec::new());
            };
            let reads = ReadSet {
                files: vec![file.clone()],
                chunks: chunks.clone(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the sizes of the chunks", reads, local(), context.deadline)
                .await?
                .value;
            let ended = || ServiceError::Forbidden {
                reason: format!("{} has ended", file.describe()),
            };
            let sized = |id: ChunkId| {
                Some((
                    id.clone(),
                    view.files.get(&file)?.size_of(&id, view.chunks.get(&id)?).get(),
                ))
            };
            chunks
                .into_iter()
                .map(sized)
                .collect::<Option<Vec<_>>>()
                .ok_or_else(ended)
        };
        Ok(stream::iter(by_file)
            .map(check)
            .buffered(FILES_AT_ONCE)
            .boxed()
            .try_concat()
            .await?
            .into_iter()
            .collect())
    }

    /// Drops the files whose own rows show that a caller with prefixes may read their chunks. This takes one read for many files.
    async fn drop_readable(
        &self,
        identity: &Identity,
        by_file: &mut BTreeMap<Option<FileId>, Vec<ChunkId>>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let reach = identity.reach_for(ChunkOperation::Read);
        let Some(reach) = reach.filter(|reach| !matches!(reach, Reach::All | Reach::OwnNode)) else {
            return Ok(());
        };
        let files = by_file.keys().flatten();
        let files = files.filter(|file| reach.includes(file.parts().0));
        let mut unread: Vec<_> = files.map(|file| vec![file.clone()]).collect();
        while !unread.is_empty() {
            let reading = self
                .base
                .batch_of_files(&unread, Freshness::default(), context.deadline);
            let (count, rows) = reading.await?;
            unread.drain(..count);
            for (file, row) in rows.value.files {
                let readable = readable_chunks(Some(&row));
                if let Entry::Occupied(wanted) = by_file.entry(Some(file))
                    && wanted.get().iter().all(|chunk| readable.contains(chunk))
                {
                    wanted.remove();
                }
            }
        }
        Ok(())
    }

    /// Returns the file or upload that the fields with this prefix name.
    fn file_of_ticket(
        &self,
        at: fmt::Arguments<'_>,
        file: String,
        upload: String,
    ) -> Result<Option<FileId>, ServiceError> {
        let file: Option<FileId> =
            validate::optional_id(&self.base.limits.for_files(), format_args!("{at}file_id"), file)?;
        let upload: Option<String> =
            validate::optional_id(&self.base.limits, format_args!("{at}upload_id"), upload)?;
        Ok(
            file.map(|file| {
                upload.map_or_else(|| file.clone(), |upload| file.staged(Stage::Upload, &upload))
            }),
        )
    }

    /// Stores the key for tickets before it is needed, so that files stay readable while the database takes no writes. Never returns.
    pub async fn keep_key_published(&self) {
        loop {
            if self.base.engine.status().not_ready.is_none()
                && let Err(error) = self.published_key(&RequestContext::default()).await
            {
                tracing::debug!(%error, "Cannot store the key for tickets");
            }
            tokio::time::sleep(KEY_CHECK_INTERVAL).await;
        }
    }

    pub(super) async fn published_key(&self, context: &RequestContext) -> Result<&TicketKey, ServiceError> {
        let key = self.ticket_key.as_ref().ok_or(ServiceError::Internal)?;
        let reads = ReadSet {
            named: key_row(key.id()).into_iter().collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the key", reads, local(), context.deadline)
            .await?;
        self.publish(key, &view.value, context).await?;
        Ok(key)
    }

    /// Stores the public key of this replica, unless that was done recently.
    async fn publish(
        &self,
        key: &TicketKey,
        view: &View,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let id = key_row(key.id()).ok_or(ServiceError::Internal)?;
        let renew_by = self.base.now().plus((KEY_VALIDITY / 2).into());
        if view.named.get(&id).is_some_and(|row| !row.is_expired(renew_by)) {
            return Ok(());
        }
        let change = NamedChange::Create(NewRow::from(TokenDraft {
            name: String::new(),
            role: String::new(),
            digest: Fingerprint::from_bytes(key.public()),
            valid_for: Some(KEY_VALIDITY.into()),
            node: None,
            prefixes: Vec::new(),
            kind: TokenKind::TicketKey,
        }));
        match self.change_named_row(id, change, None, context).await {
            // Nothing that the client asked for is in doubt.
            Err(ServiceError::UnknownOutcome { reason }) => Err(ServiceError::Unavailable { reason }),
            changed => changed.map(drop),
        }
    }

    /// Returns the reason why a client may not do something with chunks, for which it names `file`.
    async fn obstacle(
        &self,
        identity: &Identity,
        operation: ChunkOperation,
        file: Option<&FileId>,
        chunks: &[ChunkId],
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        let (name, verb) = (&identity.name, operation.as_str());
        let reach = match identity.reach_for(operation) {
            None => return Ok(Some(format!("{name} may not {verb} chunks"))),
            Some(Reach::All) => return Ok(None),
            Some(reach) => reach,
        };
        if (&reach, operation) == (&Reach::OwnNode, ChunkOperation::Read) {
            // A task may be about the previous content of a chunk.
            let keys =
                |chunk: &ChunkId| [chunk.clone(), chunk.previous()].map(|chunk| (identity.owner(), chunk));
            let reads = ReadSet {
                tasks: chunks.iter().flat_map(keys).collect(),
                ..ReadSet::default()
            };
            let view = self
                .base
                .view("the tasks", reads, Freshness::default(), context.deadline)
                .await?
                .value;
            let foreign = chunks
                .iter()
                .find(|chunk| !keys(chunk).iter().any(|key| view.tasks.contains_key(key)));
            return Ok(foreign.map(|chunk| {
                format!(
                    "{name} has no task for chunk {chunk}; a storage node reads only the chunks of its tasks"
                )
            }));
        }
        let Some(file) = file.filter(|file| reach.includes(file.parts().0)) else {
            return Ok(Some(format!(
                "{name} may only {verb} the chunks of its own files; name one in file_id"
            )));
        };
        let view = self.base.view_of_files(&[file], context).await?.value;
        let row = view
            .files
            .get(file)
            .filter(|row| reach != Reach::OwnNode || identity.as_node().may_change(row));
        let permitted = match (operation, row) {
            (ChunkOperation::Write, Some(row)) => row.chunks.iter().map(|chunk| chunk.id.clone()).collect(),
            (_, row) => readable_chunks(row),
        };
        let mut foreign: Vec<&ChunkId> = chunks
            .iter()
            .filter(|chunk| !permitted.contains(*chunk))
            .collect();
        if operation == ChunkOperation::Read && file.is_current() {
            let prefix = file.staged_prefix();
            let mut versions =
                self.base
                    .scan_files((Stage::Deleted, &prefix), Freshness::default(), context.deadline);
            while !foreign.is_empty()
                && let Some(page) = versions.next_page().await?
            {
                for (_, version) in &page {
                    let permitted = readable_chunks(Some(version));
                    foreign.retain(|chunk| !permitted.contains(*chunk));
                }
            }
        }
        if operation != ChunkOperation::Write
            && !foreign.is_empty()
            && row.is_some_and(|row| row.provenance.is_unproven)
        {
            return Ok(Some(format!(
                "{name} may not read {}: its author only named the chunks, or a restore has withheld it; store it with `coordinator file put`",
                file.describe()
            )));
        }
        Ok(foreign.first().map(|chunk| {
            format!(
                "{name} may not {verb} chunk {chunk}: it is not part of {}",
                file.describe()
            )
        }))
    }
}

/// Tells a caller at a site where it can reach the joined nodes of a view.
fn joined_nodes(view: &View, caller: Option<Site>) -> Vec<wire::JoinedNode> {
    let owned = |addresses: Vec<&str>| addresses.into_iter().map(str::to_owned).collect();
    let joined = view.nodes.iter().filter(|(_, row)| row.has_joined());
    joined
        .map(|(id, row)| {
            let directions = row.directions(caller);
            wire::JoinedNode {
                server_name: server_name(id.as_str()),
                addresses: owned(directions.addresses),
                local_addresses: owned(directions.local),
            }
        })
        .collect()
}

/// Returns the name of a client in tickets and receipts. It shows what can be revoked.
pub(crate) fn holder_of(identity: Option<&Identity>) -> String {
    match identity.map(|identity| &identity.credential) {
        Some(Credential::Token(id)) => format!("t{id}"),
        Some(Credential::Certificate(serial)) => format!("c{serial}"),
        Some(Credential::Provider(subject)) => {
            format!("p{}", &blake3::hash(subject.as_bytes()).to_hex()[..32])
        }
        None => "anonymous".to_owned(),
    }
}

/// Returns the id of the row with a key; `None` if no key has such an id.
pub(crate) fn key_row(key: &str) -> Option<String> {
    is_hex(key).then(|| format!("key-{key}"))
}

/// Returns a key that the view has.
pub(crate) fn public_key<'v>(view: &'v View, key: &str) -> Option<&'v [u8]> {
    let row = view.token(&key_row(key)?)?;
    (row.kind == TokenKind::TicketKey).then_some(row.digest.as_bytes())
}

pub(super) fn is_hex(text: &str) -> bool {
    text.len() <= 128 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Validates the operation of a ticket.
fn chunk_operation(name: &str) -> Result<ChunkOperation, ServiceError> {
    ChunkOperation::named(name).map_or_else(|| invalid("operation", "must be read, write or delete"), Ok)
}
