//! Users who store, read, delete and restore files.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use zephyrfs_client::{ClientError, Request, RetrySafety, StatusCode};

use super::ledger::Version;
use super::recovery::text;
use super::{
    BULK_FILE, CHUNK, Dice, Finding, Kind, LARGE_CHUNK, Property, Story, TIMEOUT, World, hash, strength,
};

/// An upload that takes more heartbeat intervals is killed.
const MAX_UPLOAD: u32 = 200;

/// More files with large chunks would fill the disks.
const LARGE_FILES: usize = 2;

#[derive(Default)]
pub(super) struct Clients {
    uploads: JoinSet<Upload>,
    /// Files that are left alone until a time, because requests about them may still arrive.
    busy: BTreeMap<String, Instant>,
    /// All content so far.
    history: Vec<Version>,
    /// Incomplete files that their users never delete.
    pub(super) abandoned: BTreeSet<String>,
}

/// Concurrent attempts to store one file.
struct Upload {
    id: String,
    versions: Vec<Version>,
    durability: usize,
    result: Result<(), String>,
}

impl Clients {
    pub(super) fn is_busy(&self) -> bool {
        !self.uploads.is_empty()
    }

    /// Keeps all later events away from a file and its versions.
    pub(super) fn leave_alone(&mut self, id: String, beat: std::time::Duration) {
        self.busy.insert(id, Instant::now() + beat * 1_000_000);
    }
}

fn random_content(dice: &mut Dice) -> Vec<u8> {
    let size = dice.random_range(1..=8) * CHUNK;
    random_bytes(size, dice)
}

fn random_bytes(size: usize, dice: &mut Dice) -> Vec<u8> {
    let mut content = vec![0; size];
    dice.fill(&mut content[..]);
    content
}

impl<W: World> Story<'_, W> {
    /// Returns false if there is no file for the event.
    pub(super) async fn begin_client(&mut self, kind: Kind, dice: &mut Dice) -> Result<bool, Finding> {
        let (new, fresh) = (format!("f{:08x}", dice.random::<u32>()), random_content(dice));
        let idle = self
            .ledger
            .files
            .keys()
            .filter(|id| self.clients.busy[*id] <= Instant::now() && !self.stranded.contains(*id))
            .choose(dice)
            .cloned();
        let earlier = self
            .clients
            .history
            .choose(dice)
            .map(|version| version.content.to_vec());
        let (id, contents) = match (kind, idle, earlier) {
            (Kind::Get, Some(id), _) => return self.check_readable(&id).await.map(|()| true),
            (Kind::Delete, Some(id), _) => return Ok(self.delete(&id).await.is_ok()),
            (Kind::Undelete, ..) => return Ok(self.undelete(dice).await.unwrap_or_default()),
            (Kind::Put, ..) if self.plan.has_large_chunks() && self.clients.history.len() < LARGE_FILES => {
                (new, vec![random_bytes(LARGE_CHUNK, dice)])
            }
            (Kind::Put, ..) if self.plan.fill.is_some() && dice.random_ratio(1, 4) => {
                (new, vec![random_bytes(BULK_FILE, dice)])
            }
            (Kind::Replace, Some(id), _) => (id, vec![fresh]),
            (Kind::InterruptedPut, Some(id), _) if dice.random() => (id, vec![fresh]),
            (Kind::Put | Kind::InterruptedPut | Kind::AbandonedPut, ..) => (new, vec![fresh]),
            // Foreign programs name chunks after their file, so they share none, and two writers would mix their content.
            _ if self.plan.is_foreign => return Ok(false),
            (Kind::Tamper, Some(id), _) => return self.tamper(id, dice).await,
            (Kind::Lock, Some(id), _) => return self.lock(id).await,
            (Kind::Move | Kind::Copy | Kind::Expire, Some(id), _) => {
                return Ok(self.copy(kind, id, new, dice).await);
            }
            (Kind::Stream, idle, _) => (
                idle.filter(|_| dice.random()).unwrap_or(new),
                vec![[fresh, random_content(dice)].concat()],
            ),
            (Kind::ConcurrentPuts, Some(id), _) => (id, vec![fresh, random_content(dice)]),
            (Kind::PutAgain, idle, Some(earlier)) => {
                (idle.filter(|_| dice.random()).unwrap_or(new), vec![earlier])
            }
            (Kind::SharedChunks, _, Some(earlier)) => {
                (new, vec![[&earlier[..CHUNK], &fresh, &earlier[..CHUNK]].concat()])
            }
            _ => return Ok(false),
        };
        // A foreign client has to overwrite the only copy then, which the contract allows.
        if self.plan.is_foreign && self.ledger.files.contains_key(&id) && self.in_service().len() < 2 {
            return Ok(false);
        }
        self.note(format!("{kind:?} {id}"));
        if kind == Kind::AbandonedPut {
            self.clients.abandoned.insert(id.clone());
        }
        let limit = match kind {
            Kind::InterruptedPut | Kind::AbandonedPut => {
                std::time::Duration::from_millis(dice.random_range(5..80))
            }
            _ => self.beat * MAX_UPLOAD,
        };
        let durability = dice.random_range(1..=3).min(self.factor());
        let versions: Vec<_> = contents.into_iter().map(Version::new).collect();
        let attempts = join_all(versions.iter().map(|version| {
            self.ledger.begin_put(&id, version);
            let put = if kind == Kind::Stream {
                W::put_stream
            } else {
                W::put
            };
            put(self.world, id.clone(), version.content.clone(), durability)
        }));
        self.clients.history.extend(versions.clone());
        self.clients
            .busy
            .insert(id.clone(), Instant::now() + self.beat * MAX_UPLOAD);
        self.clients.uploads.spawn(async move {
            let results = timeout(limit, attempts).await.unwrap_or_default();
            let result = results
                .into_iter()
                .reduce(Result::or)
                .unwrap_or_else(|| Err("killed".to_owned()));
            Upload {
                id,
                versions,
                durability,
                result,
            }
        });
        Ok(true)
    }

    /// Stores one of the files that fill a network.
    pub(super) async fn put_bulk_file(&mut self, dice: &mut Dice) -> Result<(), String> {
        let id = format!("f{:08x}", dice.random::<u32>());
        let version = Version::new(random_bytes(BULK_FILE, dice));
        let durability = self.factor();
        self.ledger.begin_put(&id, &version);
        self.clients.history.push(version.clone());
        self.world
            .put(id.clone(), version.content.clone(), durability)
            .await?;
        self.record(Upload {
            id,
            versions: vec![version],
            durability,
            result: Ok(()),
        });
        Ok(())
    }

    pub(super) fn collect_uploads(&mut self) {
        while let Some(upload) = self.clients.uploads.try_join_next() {
            self.record(upload.unwrap());
        }
    }

    pub(super) async fn finish_uploads(&mut self) {
        while let Some(upload) = self.clients.uploads.join_next().await {
            self.record(upload.unwrap());
        }
    }

    fn record(&mut self, upload: Upload) {
        self.clients
            .busy
            .insert(upload.id.clone(), Instant::now() + self.beat * 3);
        match upload.result {
            Ok(()) => {
                self.report.stored += 1;
                self.clients.abandoned.remove(&upload.id);
                self.ledger
                    .acknowledge(upload.id, upload.versions, upload.durability);
            }
            Err(error) => self.note(format!("{} was not stored: {error:.200}", upload.id)),
        }
    }

    pub(super) async fn delete(&mut self, id: &str) -> Result<(), ClientError> {
        self.note(format!("Delete {id}"));
        self.ledger.files.remove(id);
        match self
            .world
            .operator()
            .send(&Request::delete(["files", id], RetrySafety::Idempotent), TIMEOUT)
            .await
        {
            Ok(_)
            | Err(ClientError::Rejected {
                status: StatusCode::NOT_FOUND,
                ..
            }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Copies or moves a file. If the outcome is unknown, nothing is promised about the ids that may have changed.
    async fn copy(&mut self, kind: Kind, source: String, new: String, dice: &mut Dice) -> bool {
        let versions = self.ledger.files[&source].clone();
        let others = self.ledger.files.keys().filter(|id| {
            **id != source && self.clients.busy[*id] <= Instant::now() && !self.stranded.contains(*id)
        });
        let mut target = others
            .choose(dice)
            .filter(|_| dice.random_ratio(1, 3))
            .cloned()
            .unwrap_or(new);
        if kind == Kind::Expire {
            target.insert(0, 'x');
            self.order(
                &["policies"],
                json!({"prefix": "x*", "expire_after": format!("{}s", (self.beat * 4).as_secs() + 1)}),
            )
            .await;
        }
        self.note(format!("{kind:?} {source} to {target}"));
        self.ledger
            .files
            .retain(|id, _| *id != target && (*id != source || kind != Kind::Move));
        let is_done = self.order(&["compositions"], json!({"file_id": target, "sources": [{"file_id": source}], "remove_sources": kind == Kind::Move, "allow_weaker_policy": true})).await;
        let until = Instant::now() + self.beat * 3;
        self.clients.busy.insert(source, until);
        if kind != Kind::Expire {
            self.clients.busy.insert(target.clone(), until);
            self.ledger.files.extend(is_done.then_some((target, versions)));
        }
        is_done
    }

    /// Returns false if no version can be restored.
    async fn undelete(&mut self, dice: &mut Dice) -> Result<bool, ClientError> {
        let listed = self.list("deleted-files").await?;
        let is_idle = |id: &str| {
            self.clients
                .busy
                .get(id)
                .is_some_and(|until| *until <= Instant::now())
        };
        let idle = listed
            .iter()
            .filter(|deleted| is_idle(text(&deleted["file"]["file_id"])));
        let Some(deleted) = idle.choose(dice) else {
            return Ok(false);
        };
        let id = text(&deleted["file"]["file_id"]);
        let version = self
            .clients
            .history
            .iter()
            .find(|version| deleted["file"]["file_hash"] == hash(&version.content));
        let version = version.unwrap().clone();
        self.note(format!("Undelete {id}"));
        let is_restored = self
            .order(
                &["deleted-files", "restore"],
                json!({"file_id": id, "version": deleted["version"]}),
            )
            .await;
        self.clients
            .busy
            .insert(id.to_owned(), Instant::now() + self.beat * 3);
        // An earlier state lists versions whose chunks were rightly deleted since then.
        if self.was_restored() {
            self.ledger.files.remove(id);
        } else {
            self.ledger.restore(id, version, is_restored);
        }
        Ok(is_restored)
    }

    /// Reads a file. No fault begins or ends in the meantime.
    pub(super) async fn check_readable(&mut self, id: &str) -> Result<(), Finding> {
        if [Kind::MovedDisk, Kind::ClonedNode, Kind::SharedAddress]
            .iter()
            .any(|kind| self.report.happened.contains(kind))
        {
            // A node needs a moment to register its own address again.
            tokio::time::sleep(self.beat / 2).await;
        }
        let versions = &self.ledger.files[id];
        let is_served = || {
            let nodes = self.world.truth();
            let mut chunks = versions.iter().flat_map(|version| &version.chunks);
            chunks.all(|chunk| strength(nodes.iter().filter(|node| node.is_serving), chunk) > 0)
        };
        let is_cut_off = self
            .faults
            .iter()
            .any(|(_, kind, _)| matches!(kind, Kind::Downtime | Kind::LostMessages | Kind::DelayedMessages));
        let must_succeed = !is_cut_off && is_served();
        match self.world.get(id.to_owned()).await {
            Ok(content) if versions.iter().any(|version| version.content == content) => self.report.read += 1,
            Ok(_) => return Property::Readable.fails("a file has wrong content", id),
            // In a full network, the read itself may use up a node's traffic.
            Err(error) if must_succeed && (self.plan.fill.is_none() || is_served()) => {
                return Property::Readable.fails("a file cannot be read", format!("{id}: {error}"));
            }
            Err(error) => self.note(format!("{id} is unavailable: {error:.200}")),
        }
        Ok(())
    }

    /// Reads a file that has recovered, as a client that knows no shards.
    pub(super) async fn check_readable_without_shards(&self, id: &str) -> Result<(), Finding> {
        let version = &self.ledger.files[id][0];
        let nodes = self.world.readable();
        let is_coded = |chunk: &String| nodes.iter().any(|node| node.shards.contains_key(chunk));
        let is_served = |chunk: &String| strength(&nodes, chunk) > 0;
        if !version.chunks.iter().any(is_coded) || !version.chunks.iter().all(is_served) {
            return Ok(());
        }
        let Some(reading) = self.world.get_without_shards(id.to_owned()) else {
            return Ok(());
        };
        match reading.await {
            Ok(content) if content == version.content => Ok(()),
            Ok(_) => Property::Readable.fails("an old client gets wrong content", id),
            Err(error) => {
                Property::Readable.fails("an old client cannot read a file", format!("{id}: {error}"))
            }
        }
    }
}
