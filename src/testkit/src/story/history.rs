//! What is promised about files that are no longer current: their versions, and their chunks in the newest backup.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use serde_json::{Value, json};
use tokio::time::Instant;
use zephyrfs_client::{ClientError, Request, RetrySafety, StatusCode};

use super::ledger::{Copies, Ledger, Version};
use super::recovery::{items, text};
use super::{Dice, Finding, Kind, Property, Story, TIMEOUT, World, chunk_size, hash};

/// Heartbeat intervals by which a lock outlasts the default retention.
const LOCK_BEATS: u32 = 20;
/// The coordinator takes a clock that jumps by a few seconds for time that has passed.
const UNNOTICED_JUMPS: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct History {
    /// The versions of each file, with the last time at which each was certainly current.
    versions: BTreeMap<String, Vec<(Version, Instant)>>,
    /// The locked version of each file, with a time at which its lock has certainly not ended.
    locked: BTreeMap<String, (Version, Instant)>,
    /// Every retention that an operator has asked for, with its prefix. A request without an answer counts too.
    retentions: Vec<(String, Duration)>,
    /// Acknowledged chunks of the files that are current in the newest backup.
    backed_up: BTreeSet<String>,
    /// Ids that may name a file which a client has described wrongly.
    tampered: BTreeSet<String>,
    /// Some file may have been locked.
    has_locks: bool,
}

impl History {
    pub(super) fn note_retention(&mut self, prefix: String, keep: Duration) {
        self.retentions.push((prefix, keep));
    }

    /// Forgets all promises, because the coordinator has returned to an earlier state.
    pub(super) fn roll_back(&mut self) {
        self.versions.clear();
        self.locked.clear();
        self.backed_up.clear();
    }

    /// Stops expecting that backups can rely on the chunks that match.
    pub(super) fn excuse_backup(&mut self, is_excused: impl Fn(&str) -> bool) {
        self.backed_up.retain(|chunk| !is_excused(chunk));
    }

    /// Returns the versions that must still exist.
    fn promised(&self) -> impl Iterator<Item = (&String, &Version)> {
        let kept = self.versions.iter();
        let kept = kept.flat_map(|(id, versions)| versions.iter().map(move |(version, _)| (id, version)));
        kept.chain(self.locked.iter().map(|(id, (version, _))| (id, version)))
    }

    fn observe(&mut self, ledger: &Ledger) {
        for (id, possible) in &ledger.files {
            let [current] = &possible[..] else { continue };
            let versions = self.versions.entry(id.clone()).or_default();
            match versions
                .iter_mut()
                .find(|(known, _)| known.content == current.content)
            {
                Some((_, seen)) => *seen = Instant::now(),
                None => versions.push((current.clone(), Instant::now())),
            }
        }
    }

    /// Forgets the versions whose time may be over within `margin`.
    fn expire(&mut self, default: Duration, margin: Duration) {
        self.locked.retain(|_, (_, end)| Instant::now() + margin < *end);
        self.versions.retain(|id, versions| {
            let asked = self
                .retentions
                .iter()
                .filter(|(prefix, _)| id.starts_with(prefix));
            let shortest = asked.map(|(_, keep)| *keep).fold(default, Duration::min);
            versions.retain(|(_, seen)| seen.elapsed() + margin < shortest);
            !versions.is_empty()
        });
    }
}

/// The ways in which a client tries to end a version with the previous server's calls.
#[derive(Debug, Clone, Copy)]
enum Tampering {
    OtherHash,
    OtherSize,
    NoChunks,
    OtherContentInChunks,
    /// It registers the file with other sizes of its chunks under another id, and moves that onto the file.
    OtherChunkSizes,
    RemovedLocations,
}

impl Tampering {
    const ALL: [Self; 6] = [
        Self::OtherHash,
        Self::OtherSize,
        Self::NoChunks,
        Self::OtherContentInChunks,
        Self::OtherChunkSizes,
        Self::RemovedLocations,
    ];

    fn registration(self, id: &str, version: &Version) -> Value {
        let other = hash(id.as_bytes());
        let describe = |(index, (chunk, size)): (usize, (&String, usize))| match self {
            Self::OtherContentInChunks => {
                json!({"chunk_id": chunk, "hash": other, "size": size, "index": index})
            }
            Self::OtherChunkSizes => {
                json!({"chunk_id": chunk, "hash": chunk, "size": size - 1, "index": index})
            }
            _ => json!({"chunk_id": chunk, "hash": chunk, "size": size, "index": index}),
        };
        let chunks: Vec<_> = sized_chunks(version).enumerate().map(describe).collect();
        let size = version.content.len();
        let mut file = json!({"file_id": id, "file_name": id, "file_size": size, "file_hash": hash(&version.content), "chunks": chunks});
        match self {
            Self::OtherHash => file["file_hash"] = other.into(),
            Self::OtherSize => file["file_size"] = (size - 1).into(),
            Self::NoChunks => file["chunks"] = json!([]),
            Self::OtherContentInChunks | Self::OtherChunkSizes | Self::RemovedLocations => {}
        }
        file
    }
}

fn sized_chunks(version: &Version) -> impl Iterator<Item = (&String, usize)> {
    let pieces = version.content.chunks(chunk_size(&version.content));
    version.chunks.iter().zip(pieces.map(<[u8]>::len))
}

/// Returns true if a reader would get this version from the description of a file.
fn describes(file: &Value, version: &Version) -> bool {
    let chunks = items(&file["chunks"]);
    let is_right = |(chunk, (id, size)): (&Value, (&String, usize))| {
        chunk["chunk_id"] == *id && chunk["hash"] == *id && chunk["size"] == size
    };
    file["file_hash"] == hash(&version.content)
        && file["file_size"] == version.content.len()
        && chunks.len() == version.chunks.len()
        && chunks.iter().zip(sized_chunks(version)).all(is_right)
}

impl<W: World> Story<'_, W> {
    /// Checks that the disks have the chunks of kept versions, and of the files in the newest backup.
    pub(super) fn check_history(&mut self, copies: &Copies) -> Result<(), Finding> {
        // A registered file may replace its own chunks.
        if self.plan.is_foreign {
            return Ok(());
        }
        self.history.observe(&self.ledger);
        self.forget_expired_versions();
        let needed: BTreeSet<_> = self.ledger.needed().collect();
        let mut backed_up = self.world.backed_up_chunks();
        // The backup of a restored state may name files whose chunks were rightly deleted before.
        backed_up.retain(|chunk| needed.contains(chunk) || self.history.backed_up.contains(chunk));
        self.history.backed_up = backed_up;

        let is_gone = |chunk: &&String| !copies.contains_key(*chunk) && !self.ledger.was_damaged(chunk);
        for (id, version) in self.history.promised() {
            if let Some(chunk) = version.chunks.iter().find(is_gone) {
                return Property::Kept.fails("a chunk of a version is gone", format!("{chunk} of {id}"));
            }
        }
        let gone = self.history.backed_up.iter().find(is_gone);
        gone.map_or(Ok(()), |chunk| {
            Property::Recoverable.fails("a chunk of the newest backup is gone", chunk)
        })
    }

    fn forget_expired_versions(&mut self) {
        // While a clock is wrong, the checker cannot tell the age that the coordinator sees. Locks must hold even then.
        if self.faults.iter().any(|(_, kind, _)| *kind == Kind::ClockJump) {
            self.history.versions.clear();
        }
        self.history.expire(self.world.policy().gc_grace, self.beat);
    }

    /// Looks up the versions of a file that has lost or changed its content. Returns false if there is none.
    pub(super) async fn read_history(&mut self, dice: &mut Dice) -> Result<bool, Finding> {
        let has_changed =
            |(id, versions): &(&String, &Vec<_>)| versions.len() > 1 || !self.ledger.files.contains_key(*id);
        let chosen = self.history.versions.iter().filter(has_changed).choose(dice);
        let Some(id) = chosen.map(|(id, _)| id.clone()) else {
            return Ok(false);
        };
        self.note(format!("ReadHistory {id}"));
        self.check_versions(&id).await.map(|()| true)
    }

    async fn check_versions(&mut self, id: &str) -> Result<(), Finding> {
        // Without an answer, nothing is known.
        let Ok(found) = self.descriptions(id).await else {
            return Ok(());
        };
        // The requests took time.
        self.forget_expired_versions();
        let mut promised = self.history.promised().filter(|(other, _)| *other == id);
        match promised.find(|(_, version)| !found.iter().any(|file| describes(file, version))) {
            Some((_, version)) => {
                let details = format!("{} of {id}", hash(&version.content));
                Property::Kept.fails("a version has ended early", details)
            }
            None => Ok(()),
        }
    }

    /// Returns a file and all its versions. The file is read twice, because a version may become current in between, or cease to be.
    async fn descriptions(&self, id: &str) -> Result<Vec<Value>, ClientError> {
        let mut found = Vec::from_iter(self.describe(Request::get(["files", id])).await?);
        for deleted in self.list("deleted-files").await? {
            if deleted["file"]["file_id"] == id {
                let request = Request::get(["file-version"])
                    .query("id", id)
                    .query("version", text(&deleted["version"]));
                found.extend(self.describe(request).await?);
            }
        }
        found.extend(self.describe(Request::get(["files", id])).await?);
        Ok(found)
    }

    async fn describe(&self, request: Request<'_>) -> Result<Option<Value>, ClientError> {
        match self.world.operator().send(&request, TIMEOUT).await {
            Ok(mut response) => Ok(Some(response.body["file_info"].take())),
            Err(ClientError::Rejected {
                status: StatusCode::NOT_FOUND,
                ..
            }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Tries to end the current version of a file, which must stay readable. Returns false if its version is uncertain.
    pub(super) async fn tamper(&mut self, id: String, dice: &mut Dice) -> Result<bool, Finding> {
        let [version] = &self.ledger.files[&id].clone()[..] else {
            return Ok(false);
        };
        let way = Tampering::ALL[dice.random_range(0..Tampering::ALL.len())];
        self.note(format!("Tamper {id}: {way:?}"));
        if matches!(way, Tampering::RemovedLocations) {
            self.remove_locations(&version.chunks[0]).await;
            return self.check_readable(&id).await.map(|()| true);
        }
        self.ledger.files.remove(&id);
        self.clients.leave_alone(id.clone(), self.beat);
        self.history.tampered.insert(id.clone());
        if matches!(way, Tampering::OtherChunkSizes) {
            let source = format!("{id}t");
            self.history.tampered.insert(source.clone());
            self.order(&["files", "register"], way.registration(&source, version))
                .await;
            let composition =
                json!({"file_id": id, "sources": [{"file_id": source}], "remove_sources": true});
            self.order(&["compositions"], composition).await;
        } else {
            self.order(&["files", "register"], way.registration(&id, version))
                .await;
        }
        self.check_versions(&id).await.map(|()| true)
    }

    /// Locks a file, and tries to end it in every way that an operator has. Returns false if it is not certainly locked.
    pub(super) async fn lock(&mut self, id: String) -> Result<bool, Finding> {
        let [version] = &self.ledger.files[&id].clone()[..] else {
            return Ok(false);
        };
        self.note(format!("Lock {id}"));
        self.clients.leave_alone(id.clone(), self.beat);
        self.history.has_locks = true;
        let prefix = format!("{id}*");
        let end = Instant::now() + self.lock_time() - UNNOTICED_JUMPS;
        let lock = json!({"lock_mode": "compliance", "lock_for": format!("{}s", self.lock_time().as_secs())});
        let renewal = json!({"file_id": id, "sources": [{"file_id": id}], "new_version": {}});
        if !self
            .order(&["policies"], json!({"prefix": prefix, "versions": lock}))
            .await
            || !self.order(&["compositions"], renewal).await
        {
            return Ok(false);
        }
        self.ledger.files.remove(&id);
        self.history.versions.remove(&id);
        self.history.locked.insert(id.clone(), (version.clone(), end));

        let weaker =
            json!({"prefix": prefix, "keep_deleted": "0s", "versions": {"lock_mode": "", "lock_for": ""}});
        self.order(&["policies"], weaker).await;
        let removal = json!({"file_id": id, "retention": {}, "bypass_governance": true});
        self.order(&["locks"], removal).await;
        let withdrawal =
            json!({"versions": [{"file_id": id, "version_id": "null"}], "bypass_governance": true});
        self.order(&["versions", "withdraw"], withdrawal).await;
        if let Err(error) = self.delete(&id).await {
            self.note(format!("the file may stay: {error}"));
        }
        // A purge also reaches the history of earlier names, which has its own promises.
        if !self.report.happened.contains(&Kind::Move) {
            let purge = json!({"file_id": id, "bypass_governance": true});
            self.order(&["deleted-files", "purge"], purge).await;
        }
        self.check_versions(&id).await.map(|()| true)
    }

    fn lock_time(&self) -> Duration {
        self.world.policy().gc_grace + self.beat * LOCK_BEATS + UNNOTICED_JUMPS
    }

    /// Waits until the last lock has ended. Downtime does not count for a lock, and a restore starts it again.
    pub(super) async fn outlast_locks(&mut self) -> Result<(), Finding> {
        if !self.history.has_locks {
            return Ok(());
        }
        self.wait_until(Instant::now() + self.lock_time()).await
    }

    async fn remove_locations(&mut self, chunk: &str) {
        let nodes = self.world.truth();
        let holders = nodes.iter().filter(|node| node.is_serving && node.holds(chunk));
        let ids: BTreeSet<_> = holders.map(|node| &node.id).collect();
        let update = json!({"node_ids": ids, "operation": "remove"});
        let request = Request::put(["chunks", chunk, "locations"], &update, RetrySafety::Idempotent).unwrap();
        if let Err(error) = self.world.operator().send(&request, TIMEOUT).await {
            self.note(format!("the locations stay: {error}"));
        }
    }

    /// Deletes the files that clients have described wrongly. No status can know that they are unreadable.
    pub(super) async fn delete_tampered_files(&mut self) -> Result<(), ClientError> {
        for id in self.history.tampered.clone() {
            self.delete(&id).await?;
        }
        Ok(())
    }
}
