//! Stores a file and reads it back. `scripts/start` runs a network for it.

use std::sync::Arc;

use zephyrfs_client::{Client, ClientFiles, Files, NodeClient, PutOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoint = std::env::var("COORDINATOR_ENDPOINT").unwrap_or("http://127.0.0.1:8090".into());
    let client = Client::new(endpoint.parse()?, "example/1.0");
    let nodes = NodeClient::new("example/1.0", &ClientFiles::default(), None)?;
    let files = Files::new(Arc::new(client), nodes);

    files
        .put_bytes("greeting", "hello".into(), &PutOptions::default())
        .await?;
    assert_eq!(files.get_bytes("greeting").await?, b"hello");
    Ok(())
}
