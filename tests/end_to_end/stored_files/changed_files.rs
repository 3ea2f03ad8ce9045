//! Files whose chunks end where their content says.

use std::fs;

use serde_json::Value;

use super::{StorageNetwork, random};

impl StorageNetwork {
    /// Stores the local file `dump` under the same id. Returns the bytes that were sent.
    async fn put_dump(&self, is_pipe: bool, options: &str) -> u64 {
        let source = if is_pipe { "--run -- cat @dump" } else { "@dump" };
        let command = format!(
            "file put --id dump --durability 1 --chunk-size 64KiB --content-defined-chunks{options} {source}"
        );
        let report: Value = self.ask(&command).await;
        report["sent"].as_u64().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn file_or_pipe_with_removed_bytes_sends_only_the_chunks_around_them() {
    let network = StorageNetwork::start(1).await;
    network.ask("policy set dump --keep-deleted 1h").await;
    network.create_key("key").await;
    for options in ["", " --encryption-key @key"] {
        let mut content = random(4_000_000);
        fs::write(network.path("dump"), &content).unwrap();
        assert!(network.put_dump(false, options).await >= 4_000_000);
        // The segments of a pipe do not change the boundaries.
        assert_eq!(network.put_dump(true, options).await, 0);

        for is_pipe in [false, true] {
            content.drain(1_000..1_040);
            fs::write(network.path("dump"), &content).unwrap();
            let sent = network.put_dump(is_pipe, options).await;
            assert!((1..400_000).contains(&sent), "{sent} bytes");
            network.ask(&format!("file get dump --to @copy{options}")).await;
            assert!(network.read("copy") == content);
        }
    }
    let refused = network
        .try_command("file put @dump --content-defined-chunks --chunk-size 1KiB")
        .await;
    assert!(refused.stderr.contains("4 KiB to 32 MiB"), "{refused:?}");
    network.end().await;
}
