//! Uses each name that the manual of 0.20 shows. It is only compiled. If that fails, fix the SDK, and not this program.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use zephyrfs_client::agent::Process;
use zephyrfs_client::{
    Access, Api, ApiError, Cause, Client, ClientError, ClientFiles, Files, GetOptions, Moment, NodeClient,
    PutOptions, Request, StoreOptions, Token, TransferError, Transport, rest,
};

const TIMEOUT: Duration = Duration::from_secs(10);

async fn files(files: Files) -> Result<(), TransferError> {
    let files = files
        .with_encryption(Vec::new())
        .with_forwarding(zephyrfs_client::Forwarding::default());
    files
        .put_bytes("a", "hello".into(), &PutOptions::default())
        .await?;
    let content = files.get_bytes("a").await?;
    files
        .put_stream("b", &content[..], &StoreOptions::default())
        .await?;
    files.open("b", None).await?.read(1..3, &mut Vec::new()).await?;
    let earlier = Moment::Ago(TIMEOUT);
    files
        .get_at("b", &earlier, Path::new("b"), &GetOptions::default())
        .await?;
    Ok(())
}

async fn routes(client: Client) -> Result<(), ApiError> {
    let _: rest::ClusterStatus = client.send(&Request::get(["cluster"]), TIMEOUT).await?.read()?;
    let api = Api::new(client.into(), TIMEOUT);
    while let Some(file) = api.entries("photos/").items().try_next().await? {
        let _: String = api.delete_file(&file.file_id).await?.message;
    }
    Ok(())
}

fn is_temporary(error: &ApiError) -> bool {
    if matches!(error, ClientError::CoordinatorTooOld { .. })
        || error.status().is_some_and(|status| status == 404)
    {
        return false;
    }
    error.cause() == Some(Cause::Overloaded) || matches!(error, ClientError::Unavailable { .. })
}

async fn program(token: Option<Token>, transport: Arc<dyn Transport>) -> Result<bool, Box<dyn Error>> {
    let access = Access::new(&ClientFiles::default(), token.clone())?;
    let client = Client::with_access("https://c1:8090".parse()?, "example/1.0", access);
    let nodes = NodeClient::new("example/1.0", &ClientFiles::default(), token)?;
    nodes.put("node", "chunk", "content".into()).await?;
    nodes.get("node", "chunk").await?;
    Box::pin(files(Files::new(Arc::new(client), nodes))).await?;
    Process::new(1).begin_registration();

    let client = Client::new("http://c1:8090".parse()?, "example/1.0").over(transport);
    Ok(Box::pin(routes(client))
        .await
        .is_err_and(|error| is_temporary(&error)))
}

fn main() {
    let _never_called = program;
}
