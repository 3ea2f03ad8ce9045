//! Users who change files, tokens and policies, and remember what was acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use zephyrfs_client::{Client, ClientError, Files, PutOptions, Request, RetrySafety};
use zephyrfs_core::units::AppliedIndex;

use super::finding;
use crate::simulation::Simulation;
use crate::simulation::engine::Shared;
use crate::story::{Dice, Finding, World as _};

const USERS: usize = 3;
/// Each user has this many files, and as many policies.
const THINGS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Only one user changes each.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Thing {
    File(String),
    Token(String),
    Policy(String),
}

/// An attempt to give a thing a value, or to delete it.
#[derive(Debug, Clone, Copy)]
struct Change {
    value: Option<u64>,
    /// The last change of the state when it was acknowledged.
    acknowledged_at: Option<AppliedIndex>,
}

#[derive(Default)]
struct Ledger {
    changes: Mutex<BTreeMap<Thing, Vec<Change>>>,
    acknowledgement: Notify,
}

pub(super) struct Users {
    ledger: Arc<Ledger>,
    tasks: Vec<JoinHandle<()>>,
}

struct User {
    number: usize,
    api: Client,
    files: Files,
    state: Arc<Mutex<Shared>>,
    ledger: Arc<Ledger>,
    dice: Dice,
}

impl User {
    async fn work(mut self) {
        for value in 1..u64::MAX {
            let name = format!("u{}-{}", self.number, self.dice.random_range(0..THINGS));
            let is_deletion = self.dice.random_ratio(1, 3);
            match self.dice.random_range(0..4) {
                0 => {
                    self.use_token(format!("u{}-{value}", self.number), is_deletion)
                        .await
                }
                1 => {
                    // The quota carries the value.
                    let policy = json!({"prefix": format!("{name}/*"), "quota": value});
                    let request = Request::post(["policies"], &policy, RetrySafety::Idempotent).unwrap();
                    self.attempt(Thing::Policy(name), Some(value), self.api.send(&request, TIMEOUT))
                        .await;
                }
                _ if is_deletion => {
                    let request = Request::delete(["files", &name], RetrySafety::Idempotent);
                    self.attempt(Thing::File(name.clone()), None, self.api.send(&request, TIMEOUT))
                        .await;
                }
                _ => {
                    let content = format!("{value} {name}").into_bytes();
                    let options = PutOptions::default();
                    let put = self.files.put_bytes(&name, content.into(), &options);
                    self.attempt(Thing::File(name.clone()), Some(value), put).await;
                }
            }
            let longest_pause = if self.dice.random_ratio(1, 3) { 20_000 } else { 100 };
            sleep(Duration::from_millis(self.dice.random_range(0..longest_pause))).await;
        }
    }

    async fn use_token(&self, name: String, is_revoked: bool) {
        let token = json!({"name": name, "role": "viewer"});
        let request = Request::post(["tokens"], &token, RetrySafety::Unsafe).unwrap();
        let created = self
            .attempt(
                Thing::Token(name.clone()),
                Some(1),
                self.api.send(&request, TIMEOUT),
            )
            .await;
        if let Some(created) = created.filter(|_| is_revoked) {
            let request = Request::delete(
                ["tokens", created.body["id"].as_str().unwrap()],
                RetrySafety::Idempotent,
            );
            self.attempt(Thing::Token(name), None, self.api.send(&request, TIMEOUT))
                .await;
        }
    }

    async fn attempt<T>(
        &self,
        thing: Thing,
        value: Option<u64>,
        work: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<T> {
        let mut change = Change {
            value,
            acknowledged_at: None,
        };
        self.ledger
            .changes
            .lock()
            .entry(thing.clone())
            .or_default()
            .push(change);
        let answer = work.await.ok()?;
        change.acknowledged_at = self.state.lock().stored.last_change().map(|mark| mark.index);
        *self.ledger.changes.lock().get_mut(&thing)?.last_mut()? = change;
        self.ledger.acknowledgement.notify_waiters();
        Some(answer)
    }
}

impl Users {
    pub(super) fn start(world: &Simulation, dice: &mut Dice) -> Self {
        let ledger = Arc::<Ledger>::default();
        let start = |number| {
            let user = User {
                number,
                api: world.cluster.client("client"),
                files: world.files(),
                state: Arc::clone(&world.cluster.shared),
                ledger: Arc::clone(&ledger),
                dice: Dice::seed_from_u64(dice.random()),
            };
            tokio::spawn(user.work())
        };
        let tasks = (0..USERS).map(start).collect();
        Self { ledger, tasks }
    }

    pub(super) async fn until_next_acknowledgement(&self) {
        let _has_come = timeout(TIMEOUT, self.ledger.acknowledgement.notified()).await;
    }

    pub(super) fn stop(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }

    pub(super) fn acknowledged(&self) -> usize {
        let changes = self.ledger.changes.lock();
        changes
            .values()
            .flatten()
            .filter(|change| change.acknowledged_at.is_some())
            .count()
    }

    /// Checks that each thing has its last acknowledged value, or that of an attempt without an answer, and that uploads work.
    pub(super) async fn check(
        &self,
        world: &Simulation,
        excused_after: Option<AppliedIndex>,
    ) -> Result<(), Finding> {
        let list = async |request: Request<'_>| {
            let listed = world.operator().send(&request, TIMEOUT).await.unwrap().body;
            listed["items"].as_array().unwrap().clone()
        };
        let files = list(Request::get(["files"])).await;
        let tokens = list(Request::get(["tokens"]).query("limit", "1000")).await;
        let policies = list(Request::get(["policies"])).await;
        let find =
            |items: &[Value], field: &str, name: &str| items.iter().find(|item| item[field] == name).cloned();

        let changes = self.ledger.changes.lock().clone();
        for (thing, changes) in changes {
            let found = match &thing {
                Thing::File(name) if find(&files, "file_id", name).is_none() => None,
                Thing::File(name) => {
                    let read = world.get(name.clone()).await;
                    let content = read.map_err(|error| finding("a recovered file is unreadable", error))?;
                    let content = String::from_utf8(content).unwrap();
                    Some(content.strip_suffix(name).unwrap().trim().parse().unwrap())
                }
                Thing::Token(name) => find(&tokens, "name", name).map(|_| 1),
                Thing::Policy(name) => find(&policies, "prefix", &format!("{name}/"))
                    .map(|policy| policy["quota"].as_u64().unwrap()),
            };
            let must_stay = |change: &Change| {
                change
                    .acknowledged_at
                    .is_some_and(|index| excused_after.is_none_or(|last| index <= last))
            };
            let is_right = match changes.iter().rposition(must_stay) {
                Some(last) => changes[last..].iter().any(|change| change.value == found),
                None => found.is_none() || changes.iter().any(|change| change.value == found),
            };
            if !is_right {
                return Err(finding("an acknowledged change is lost", (thing, found, changes)));
            }
        }
        let upload = world.put("later".to_owned(), "later".into(), 1).await;
        upload.map_err(|error| finding("the recovered cluster takes no file", error))
    }
}
