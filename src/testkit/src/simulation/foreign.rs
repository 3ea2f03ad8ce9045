//! Storage nodes and clients that others wrote from the API's description. They share no logic with ours, on purpose.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use zephyrfs_client::{Client, ClientError, NodeClient, Request, RetrySafety};

use crate::disks::{Disk, SIZE};
use crate::story::{CHUNK, Kind, hash};

const TIMEOUT: Duration = Duration::from_secs(30);

type Failure = Box<dyn Error + Send + Sync>;

/// Connections of a foreign program.
pub(super) struct Foreign {
    pub(super) coordinator: Client,
    pub(super) nodes: NodeClient,
}

/// A node with one disk. It takes any chunk id, and has neither a scrub nor inventories.
pub(super) struct ForeignNode {
    pub(super) links: Foreign,
    pub(super) id: String,
    pub(super) zone: String,
    pub(super) disk: Disk,
    /// `OldNode` and `FalseClaims` change its behaviour.
    pub(super) kind: Kind,
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

impl Foreign {
    pub(super) async fn post(&self, path: &[&str], body: Value) -> Result<Value, ClientError> {
        let request = Request::post(path, &body, RetrySafety::Idempotent).unwrap();
        Ok(self.coordinator.send(&request, TIMEOUT).await?.body)
    }

    /// Registers a file whose chunks are named after their positions, and returns the placements.
    pub(super) async fn register(&self, id: &str, content: &[u8]) -> Result<Value, ClientError> {
        let describe = |(index, chunk)| json!({"chunk_id": format!("{id}-{index}"), "hash": hash(chunk), "size": CHUNK, "index": index});
        let chunks: Vec<_> = content.chunks(CHUNK).enumerate().map(describe).collect();
        let file = json!({"file_id": id, "file_name": id, "file_size": content.len(), "file_hash": hash(content), "chunks": chunks});
        Ok(self.post(&["files", "register"], file).await?["chunk_placements"].take())
    }

    pub(super) async fn put(&self, id: &str, content: &[u8], durability: usize) -> Result<(), Failure> {
        let placements = self.register(id, content).await?;
        for (placement, chunk) in each(&placements).zip(content.chunks(CHUNK)) {
            let mut copies = 0;
            for node in each(&placement["target_nodes"]) {
                let sent = self.nodes.put(
                    text(node),
                    text(&placement["chunk_id"]),
                    Bytes::copy_from_slice(chunk),
                );
                copies += usize::from(sent.await.is_ok());
            }
            if copies < durability {
                return Err("too few nodes took a chunk".into());
            }
        }
        Ok(())
    }

    pub(super) async fn get(&self, id: &str) -> Result<Vec<u8>, Failure> {
        let (file, mut content) = (
            self.coordinator
                .send(&Request::get(["files", id]), TIMEOUT)
                .await?
                .body,
            Vec::new(),
        );
        for chunk in each(&file["file_info"]["chunks"]) {
            content.extend(
                self.fetch(chunk, each(&chunk["stored_at_nodes"]).collect())
                    .await?,
            );
        }
        Ok(content)
    }

    async fn fetch(&self, chunk: &Value, nodes: Vec<&Value>) -> Result<Bytes, Failure> {
        for node in nodes {
            if let Ok(mut download) = self.nodes.get(text(node), text(&chunk["chunk_id"])).await
                && let Ok(Some(content)) = download.next().await
                && chunk["hash"] == hash(&content)
            {
                return Ok(content);
            }
        }
        Err(format!("no node has {chunk}").into())
    }
}

impl ForeignNode {
    pub(super) fn routes(self: &Arc<Self>) -> Router {
        let read = async |State(node): State<Arc<Self>>, Path(id): Path<String>| {
            node.disk.chunks().remove(&id).ok_or(StatusCode::NOT_FOUND)
        };
        let write = async |State(node): State<Arc<Self>>, Path(id): Path<String>, content: Bytes| {
            node.store(&id, &content).await.map_err(|_| StatusCode::CONFLICT)
        };
        Router::new()
            .route("/chunks/{id}", get(read).put(write))
            .with_state(Arc::clone(self))
    }

    async fn store(&self, id: &str, content: &[u8]) -> Result<(), Failure> {
        self.disk.set_chunk(id, Some(content.to_vec()));
        // Without inventories, nothing else would tell the coordinator about the copy.
        loop {
            match self.report(id, "add", &hash(content)).await {
                Err(error)
                    if !matches!(error.downcast_ref(), Some(ClientError::Rejected { .. }))
                        && self.disk.chunks().get(id).is_some_and(|stored| stored == content) => {}
                result => return result,
            }
            sleep(TIMEOUT / 10).await;
        }
    }

    async fn report(&self, id: &str, operation: &str, hash: &str) -> Result<(), Failure> {
        let update = json!({"node_ids": [self.id], "operation": operation, "hash": hash});
        self.links
            .coordinator
            .send(
                &Request::put(["chunks", id, "locations"], &update, RetrySafety::Idempotent)?,
                TIMEOUT,
            )
            .await?;
        Ok(())
    }

    pub(super) async fn run(self: Arc<Self>, beat: Duration) {
        let started = Instant::now();
        loop {
            if let Err(error) = self.stay_registered(started, beat).await {
                tracing::debug!(%error, self.id, "Registering again");
            }
            sleep(beat / 10).await;
        }
    }

    async fn stay_registered(&self, started: Instant, beat: Duration) -> Result<(), Failure> {
        let is_old = self.kind == Kind::OldNode;
        let mut node = json!({"node_id": if is_old { "" } else { &self.id }, "addresses": [self.id], "storage_capacity": SIZE, "capabilities": {"zone": self.zone}});
        if self.kind == Kind::FalseClaims {
            node["capabilities"]["chunks-http"] = "1".into();
        }
        let registered = self.links.post(&["nodes", "register"], node).await?;
        // An old node gets another id at each start.
        while !is_old || started.elapsed().as_secs() % 200 < 190 {
            let chunks = self.disk.chunks().len();
            let stats = json!({"chunks_stored": chunks, "storage_used": chunks * CHUNK, "storage_available": SIZE as usize - chunks * CHUNK, "uptime_seconds": started.elapsed().as_secs()});
            let response = self
                .links
                .post(
                    &["nodes", text(&registered["assigned_node_id"]), "heartbeat"],
                    json!({"stats": stats}),
                )
                .await?;
            let tasks: Vec<Value> = each(&response["tasks"])
                .filter(|_| !is_old)
                .map(|task| text(task).parse().unwrap())
                .collect();
            let results = futures::future::join_all(tasks.iter().map(|task| self.execute(task))).await;
            tracing::trace!(?results, self.id);
            sleep(beat).await;
        }
        sleep(beat).await;
        Ok(())
    }

    async fn execute(&self, task: &Value) -> Result<(), Failure> {
        let (id, hash) = (text(&task["chunk_id"]), text(&task["hash"]));
        if task["type"] == "delete" {
            self.disk.set_chunk(id, None);
            self.report(id, "remove", hash).await
        } else if self.kind == Kind::FalseClaims {
            self.report(id, "add", hash).await
        } else {
            let sources = each(&task["sources"]).map(|source| &source["address"]).collect();
            let content = self.links.fetch(task, sources).await?;
            self.store(id, &content).await
        }
    }
}
