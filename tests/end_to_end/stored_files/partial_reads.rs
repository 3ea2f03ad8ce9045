//! Ranges of chunks, and transfers that move from a slow node to another one.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use zephyrfs_client::{Client, ClientFiles, EncryptionKey, Files, GetOptions, NodeClient, PutOptions};
use zephyrfs_tests::{TestStore, until};

use super::{StorageNetwork, flip_bit, random};

const MIB: usize = 1 << 20;

/// The changes that a link makes. Offsets count from the start of each response.
#[derive(Clone, Copy, Default)]
struct Faults {
    /// The node does not see the header for proofs, as if it were of an earlier release.
    is_old: bool,
    flips_at: Option<usize>,
    stalls_after: Option<usize>,
}

/// The way to one node.
#[derive(Default)]
struct Link {
    faults: Mutex<Faults>,
    /// Bytes from the node to the tests' own client. Audits use the link too.
    sent: AtomicUsize,
    /// Requests that have the node check its copy.
    checks: AtomicUsize,
}

impl Link {
    fn set(&self, faults: Faults) {
        *self.faults.lock() = faults;
        self.sent.store(0, Ordering::Relaxed);
    }

    async fn carry(&self, mut client: TcpStream, mut node: TcpStream) -> std::io::Result<()> {
        let mut request = vec![0; 64 << 10];
        let mut response = vec![0; 64 << 10];
        let mut offset = 0;
        let mut is_audit = false;
        loop {
            let faults = *self.faults.lock();
            let is_stalled = faults.stalls_after.is_some_and(|limit| offset > limit);
            tokio::select! {
                read = client.read(&mut request) => {
                    let part = &mut request[..read?];
                    if part.is_empty() {
                        return Ok(());
                    }
                    let find = |text: &[u8]| part.windows(text.len()).position(|window| window == text);
                    is_audit = find(b"?node=").is_some();
                    self.checks.fetch_add(find(b"bytes=0-0").is_some().into(), Ordering::Relaxed);
                    if let Some(header) = find(b"proven-range").filter(|_| self.faults.lock().is_old) {
                        part[header] = b'x';
                    }
                    offset = 0;
                    node.write_all(part).await?;
                }
                read = node.read(&mut response), if !is_stalled => {
                    let part = &mut response[..read?];
                    if part.is_empty() {
                        return Ok(());
                    }
                    if !is_audit {
                        self.sent.fetch_add(part.len(), Ordering::Relaxed);
                        if let Some(byte) = faults.flips_at.and_then(|at| part.get_mut(at.checked_sub(offset)?)) {
                            *byte ^= 1;
                        }
                        offset += part.len();
                    }
                    client.write_all(part).await?;
                }
            }
        }
    }
}

impl StorageNetwork {
    async fn add_store_behind_link(&mut self, zone: &str) -> Arc<Link> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let store = TestStore::start(&self.urls(), &["--advertise", &address, "--zone", zone]).await;
        let listening = store.listening().await;
        self.stores.push(store);
        let link = Arc::new(Link::default());
        let shared = Arc::clone(&link);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let node = TcpStream::connect(&listening).await.unwrap();
                let link = Arc::clone(&shared);
                tokio::spawn(async move { link.carry(client, node).await });
            }
        });
        link
    }

    /// Returns a client that knows nothing about the speeds of the nodes, and so begins at the one in the zone `near`.
    fn new_client(&self, key: Option<&EncryptionKey>) -> Files {
        let client = Client::new(self.rest().base().parse().unwrap(), "test");
        let nodes = NodeClient::new("test", &ClientFiles::default(), None).unwrap();
        Files::new(Arc::new(client), nodes)
            .with_zone(Some("near".to_owned()))
            .with_encryption(key.into_iter().cloned().collect())
    }

    async fn put_content(&self, content: &[u8], key: Option<&EncryptionKey>) {
        let options = PutOptions {
            durability: self.stores.len(),
            chunk_size: None,
        };
        let files = self.new_client(key);
        files
            .put_bytes("f", content.to_vec().into(), &options)
            .await
            .unwrap();
    }
}

fn new_key() -> EncryptionKey {
    EncryptionKey::generate().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn range_costs_its_leaves_or_frames_and_older_nodes_still_serve_it() {
    let mut network = StorageNetwork::start(0).await;
    let link = network.add_store_behind_link("near").await;
    let content = random(6 * MIB + 5);
    for (key, max_cost) in [(None, 64_000), (Some(new_key()), 1_100_000)] {
        network.put_content(&content, key.as_ref()).await;
        let file = network.new_client(key.as_ref()).open("f", None).await.unwrap();
        let assert_reads = async |start: usize, end: usize| {
            let mut read = Vec::new();
            file.read(start as u64..end as u64, &mut read).await.unwrap();
            assert!(read == content[start..end], "{start}..{end}");
        };

        link.set(Faults::default());
        assert_reads(MIB + 16_000, MIB + 17_000).await;
        let cost = link.sent.load(Ordering::Relaxed);
        assert!(cost < max_cost, "{cost} bytes");

        for is_old in [false, true] {
            link.set(Faults {
                is_old,
                ..Faults::default()
            });
            for edge in [1, 16 << 10, MIB, 4 * MIB, 6 * MIB] {
                assert_reads(edge - 1, edge + 1).await;
            }
            assert_reads(3 * MIB + 7, content.len()).await;
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn stream_begins_before_its_chunk_has_arrived_and_yields_no_wrong_byte() {
    let mut network = StorageNetwork::start(0).await;
    let link = network.add_store_behind_link("near").await;
    let content = random(4 * MIB);
    network.put_content(&content, None).await;
    let file = network.new_client(None).open("f", None).await.unwrap();

    link.set(Faults {
        stalls_after: Some(MIB),
        ..Faults::default()
    });
    let (mut writer, mut reader) = tokio::io::duplex(MIB);
    let mut start = [0; 1_000];
    tokio::select! {
        ended = file.read(.., &mut writer) => panic!("{ended:?}"),
        read = reader.read_exact(&mut start) => read.unwrap(),
    };
    assert!(content.starts_with(&start));

    // Each attempt gets as far as the wrong byte, and the next one continues there.
    link.set(Faults {
        flips_at: Some(MIB / 2),
        ..Faults::default()
    });
    let mut read = Vec::new();
    file.read(1.., &mut read).await.unwrap_err();
    assert!(content[1..].starts_with(&read));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn rest_of_a_stalled_transfer_comes_from_another_node() {
    let mut network = StorageNetwork::start(0).await;
    let near = network.add_store_behind_link("near").await;
    let far = network.add_store_behind_link("far").await;
    let content = random(4 * MIB);
    let stalling = Faults {
        stalls_after: Some(3 * MIB),
        ..Faults::default()
    };
    let damaging = Faults {
        flips_at: Some(MIB / 2),
        ..stalling
    };
    for key in [None, Some(new_key())] {
        near.set(Faults::default());
        network.put_content(&content, key.as_ref()).await;
        for (faults, max_from_far) in [(stalling, 3 * MIB), (damaging, usize::MAX)] {
            for is_stream in [false, true] {
                near.set(faults);
                far.set(Faults::default());
                let files = network.new_client(key.as_ref());
                let read = if is_stream {
                    files.get_bytes("f").await.unwrap()
                } else {
                    let path = network.path("copy");
                    files.get("f", &path, &GetOptions::default()).await.unwrap();
                    let read = network.read("copy");
                    fs::remove_file(path).unwrap();
                    read
                };
                assert!(read == content);
                let from_far = far.sent.load(Ordering::Relaxed);
                assert!((1..max_from_far).contains(&from_far), "{from_far} bytes");
            }
        }
    }
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_that_gets_damaged_content_has_the_node_judge_its_copy() {
    let mut network = StorageNetwork::start(0).await;
    let link = network.add_store_behind_link("near").await;
    let content = random(MIB);
    network.put_content(&content, None).await;
    let copy = network.path("copy");
    let get = async || {
        network
            .new_client(None)
            .get("f", &copy, &GetOptions::default())
            .await
    };

    link.set(Faults {
        flips_at: Some(MIB / 2),
        ..Faults::default()
    });
    get().await.unwrap_err();
    assert!(link.checks.swap(0, Ordering::Relaxed) > 0);
    link.set(Faults::default());
    assert!(network.new_client(None).get_bytes("f").await.unwrap() == content);
    assert_eq!(link.checks.load(Ordering::Relaxed), 0);

    let (id, path) = network.stores[0].chunks().into_iter().next().unwrap();
    flip_bit(&path);
    get().await.unwrap_err();
    let damaged = network.stores[0].disk(0).join("damaged").join(id);
    until("the copy is set aside", async || damaged.exists().then_some(())).await;
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_ranges_of_a_chunk_come_from_one_node() {
    let mut network = StorageNetwork::start(0).await;
    let links = [
        network.add_store_behind_link("near").await,
        network.add_store_behind_link("near").await,
    ];
    let content = random(MIB);
    network.put_content(&content, None).await;
    let file = network.new_client(None).open("f", None).await.unwrap();
    for link in &links {
        link.set(Faults::default());
    }
    for start in (0..20).map(|number| number * 50_000) {
        let mut read = Vec::new();
        file.read(start as u64..start as u64 + 100, &mut read)
            .await
            .unwrap();
        assert!(read == content[start..start + 100]);
    }
    let senders = links
        .iter()
        .filter(|link| link.sent.load(Ordering::Relaxed) > 16_000);
    assert_eq!(senders.count(), 1);
    network.end().await;
}
