//! Uses the SDK as a program written for release 0.17 may. It is only compiled, and must never need a change.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use zephyrfs_client::agent::{Agent, Heartbeat, Links, Node, Process, SeenState, SharedLinks, Storage};
use zephyrfs_client::{
    Access, Client, ClientError, ClientFiles, Credentials, Exclusions, Files, GetOptions, IdempotencyKey,
    LocalFiles, NodeClient, NodeError, Outcome, PutOptions, ReadFiles, Request, RestoreOptions, RetrySafety,
    StoreOptions, StoredFiles, TransferError, chunking, rest,
};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::task::Task;

const TIME: Duration = Duration::from_secs(1);

async fn files(files: Files, path: &Path) -> Result<(), TransferError> {
    let files = files.with_timeout(TIME).with_progress(|_: u64, _: u64| {});
    let options = PutOptions {
        durability: 2,
        chunk_size: None,
    };
    let StoredFiles {
        id,
        files: _,
        size,
        sent: _,
        has_misleading_id: _,
    } = files.put(LocalFiles::find(path, Some("id"))?, &options).await?;
    files
        .put_bytes(&id, files.get_bytes(&id).await?.into(), &options)
        .await?;
    let options = GetOptions {
        overwrite: true,
        opaque_id: false,
    };
    let ReadFiles {
        path,
        files: _,
        size: _,
        is_stdout: _,
    } = files.get(&id, path, &options).await?;
    let mut options = StoreOptions::default();
    (options.durability, options.mirror, options.dry_run) = (Some(2), true, true);
    let local = LocalFiles::find_for(&path, "to/", &Exclusions::new(["*.tmp"])?)?;
    for change in files.store(local, &options).await?.with(Outcome::New) {
        files.delete(&change.id).await?;
    }
    for folder in files.list("", 10).await?.folders {
        files.delete_folder(&folder.prefix, true).await?;
    }
    files.restore(&id, &RestoreOptions::default()).await?;
    chunking::read(&path, size, |_, _| {}).map(drop)
}

async fn calls(client: &Client) -> Result<(), ClientError> {
    let _: rest::GetFileInfoResponse = client.file("f").await?;
    let _: rest::ChunkDetails = client.chunk("c").await?;
    let _: rest::DrainRecord = client.drain_status(&client.node("n").await?.node_id).await?;
    let _: rest::RepairRecord = client.repair_status().await?;
    let _: rest::DeletionRecord = client.deletion_status().await?;
    let _: rest::ClusterStatus = client.cluster_status().await?;
    let _: rest::List<rest::FileItem> = client.files("", "").await?;
    let _: rest::List<rest::FileHealth> = client.check_files("", "").await?;
    let _: rest::List<rest::NodeRecord> = client.nodes("").await?;
    let _: bool = client.check_stop(&["n"]).await?.ok;
    client.drain("n", &rest::DrainRequest::default()).await?;
    client.activate("n").await?;
    client
        .open(&Request::get(["watch"]).query("after", "1"), TIME)
        .await?;
    let request = Request::delete(["files", "f"], RetrySafety::Keyed(IdempotencyKey::random()));
    client.send(&request.retry_for(TIME), TIME).await?.read()
}

async fn chunks(nodes: &NodeClient) -> Result<bool, NodeError> {
    if let Some(bytes) = nodes.with_ticket("t").get("a", "c").await?.next().await? {
        nodes.put("b", "c", bytes).await?;
    }
    Ok(nodes.has("b", "c").await? && nodes.confirm("b", "c").await?)
}

/// Without a wildcard, so a new variant does not compile.
const fn is_temporary(error: &TransferError) -> bool {
    use {ClientError as C, TransferError as T};
    match error {
        T::Client(C::Unavailable { attempts: _ } | C::UnknownOutcome { .. }) => true,
        T::Client(C::HttpClient(_) | C::Tls(_) | C::Rejected { .. } | C::InvalidResponse { .. }) => false,
        T::TooFewCopies { .. } | T::ChunkUnavailable { .. } | T::Incomplete { .. } | T::Aborted => true,
        T::NotFound(_) | T::Rejected(_) | T::Unsupported(_) | T::IdMismatch(_) | T::Invalid(_) => false,
        T::Io { .. } | T::NotARegularFile { .. } | T::Changed { .. } | T::TooManyChunks { .. } => false,
        T::Exists(_) | T::UnnamedFolder(_) | T::UnnamedFile(_) => false,
    }
}

struct Empty(SharedLinks);

impl Node for Empty {
    type Session = ();

    async fn register(&self, (): &mut ()) -> bool {
        let request = wire::RegisterNodeRequest {
            node_id: self.id(),
            ..Default::default()
        };
        let links = self.links();
        links
            .coordinators
            .call(request, |mut client, request| async move {
                client.register_node(request).await
            })
            .await
            .is_ok()
    }

    async fn heartbeat(&self, (): &()) -> Heartbeat {
        Heartbeat::Accepted(Vec::new())
    }

    fn rest(&self, _: Instant) -> Duration {
        TIME
    }

    async fn execute(&self, task: &Task, _: Instant) -> bool {
        task.sources.is_empty()
    }
}

impl Storage for Empty {
    fn id(&self) -> String {
        "n".to_owned()
    }

    fn links(&self) -> Arc<Links> {
        self.0.get()
    }

    async fn scan(&self, _: u8) -> Option<Vec<wire::HeldChunk>> {
        None
    }

    fn on_wrong_size(&self, _: &str) {}
}

async fn program(url: &str) -> Result<(), Box<dyn Error>> {
    let tls = ClientFiles {
        ca: None,
        identity: None,
    };
    let client = Client::with_access(url.parse()?, "old", Access::new(&tls, None)?);
    let nodes = NodeClient::new("old", &tls, None)?;
    calls(&client).await?;
    chunks(&nodes).await?;
    let moved = Box::pin(files(Files::new(Arc::new(client), nodes), Path::new("f"))).await;
    moved.or_else(|error| is_temporary(&error).then_some(()).ok_or(error))?;
    Process::new(1).recall(SeenState { time: 1, index: 1 });
    let links = Links::new(
        "old",
        &[url.parse()?],
        &Credentials {
            files: tls,
            token: None,
        },
    )?;
    Agent::new(Empty(SharedLinks::new(links))).run(()).await;
    Ok(())
}

fn main() {
    drop(program(""));
}
