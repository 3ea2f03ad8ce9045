//! A small simulated network, with the steps of scripted stories.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::sleep;
use zephyrfs_client::{Request, RetrySafety};
use zephyrfs_testkit::simulation::{Bug, Simulation, in_virtual_time};
use zephyrfs_testkit::story::{self, CHUNK, Dice, Event, Kind, Plan, Report, World as _};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// Plays a plan with a planted bug, or without one.
pub(crate) fn play(plan: &Plan, bug: Option<Bug>) -> Report {
    in_virtual_time(async {
        let mut world = Simulation::start(plan);
        world.plant(bug);
        story::play(plan, &mut world).await
    })
}

/// Returns a plan with these events, five heartbeat intervals apart.
pub(crate) fn plan_of(kinds: &[Kind]) -> Plan {
    let event = |(number, kind): (u32, &Kind)| Event {
        kind: *kind,
        at: f64::from(5 * number),
        lasts: 60.0,
        seed: number.into(),
    };
    Plan {
        events: (1..).zip(kinds).map(event).collect(),
        ..Scene::plan(3, 1, 2)
    }
}

/// Nodes, by default in one zone.
pub(crate) struct Scene {
    pub(crate) world: Simulation,
    pub(crate) dice: Dice,
}

impl Scene {
    pub(crate) async fn start(nodes: usize, factor: u32) -> Self {
        Self::of(nodes, factor, true).await
    }

    pub(crate) async fn of(nodes: usize, factor: u32, is_foreign: bool) -> Self {
        Self::with(nodes, 1, factor, is_foreign).await
    }

    pub(crate) async fn with(nodes: usize, zones: usize, factor: u32, is_foreign: bool) -> Self {
        Self::from_plan(&Plan {
            is_foreign,
            ..Self::plan(nodes, zones, factor)
        })
        .await
    }

    /// Each zone is a home.
    pub(crate) async fn in_homes(nodes: usize, zones: usize, factor: u32) -> Self {
        Self::from_plan(&Plan {
            has_homes: true,
            ..Self::plan(nodes, zones, factor)
        })
        .await
    }

    pub(crate) const fn plan(nodes: usize, zones: usize, factor: u32) -> Plan {
        Plan {
            seed: 1,
            nodes,
            zones,
            factor,
            is_foreign: false,
            has_default_delays: false,
            has_homes: false,
            fill: None,
            events: Vec::new(),
        }
    }

    pub(crate) async fn from_plan(plan: &Plan) -> Self {
        let world = Simulation::start(plan);
        sleep(MINUTE).await;
        Self {
            world,
            dice: Dice::seed_from_u64(1),
        }
    }

    pub(crate) async fn put(&mut self, id: &str, chunks: usize) {
        let content = (0..chunks * CHUNK).map(|_| self.dice.random()).collect();
        self.world.put(id.to_owned(), content, 1).await.unwrap();
    }

    pub(crate) async fn register_without_upload(&self, id: &str, hash: &str) {
        let chunk = json!({"chunk_id": format!("{id}-0"), "hash": hash, "size": CHUNK, "index": 0});
        self.post(
            &["files", "register"],
            json!({"file_id": id, "file_name": id, "file_size": CHUNK, "file_hash": hash, "chunks": [chunk]}),
        )
        .await;
    }

    pub(crate) async fn post(&self, path: &[&str], body: Value) -> Value {
        let request = Request::post(path, &body, RetrySafety::Idempotent).unwrap();
        self.world.operator().send(&request, MINUTE).await.unwrap().body
    }

    pub(crate) async fn get(&self, path: &[&str]) -> Value {
        self.world
            .operator()
            .send(&Request::get(path), MINUTE)
            .await
            .unwrap()
            .body
    }

    /// Drains a node. Returns the obstacle that is left after some minutes.
    pub(crate) async fn drain(&self, node: usize) -> Option<String> {
        let path = ["nodes", &format!("n{node}"), "drain"];
        self.post(&path, json!({})).await;
        sleep(MINUTE * 4).await;
        let status = self.get(&path).await;
        (status["drained"] != true).then(|| status["obstacle"].to_string())
    }

    pub(crate) async fn can_stop(&self, node: usize) -> bool {
        let check = Request::get(["ok-to-stop"]).query("node_ids", format!("n{node}"));
        self.world.operator().send(&check, MINUTE).await.unwrap().body["ok"] == true
    }

    pub(crate) async fn suffer(&mut self, kind: Kind, node: usize, minutes: u32) {
        assert!(self.world.begin(kind, node, &mut self.dice).await);
        sleep(MINUTE * minutes).await;
    }

    pub(crate) fn holder(&self) -> usize {
        self.world
            .truth()
            .iter()
            .position(|node| !node.chunks.is_empty())
            .unwrap()
    }

    pub(crate) fn copies(&self) -> usize {
        self.world.truth().iter().map(|node| node.chunks.len()).sum()
    }

    pub(crate) async fn next_pass(&self, fields: [&str; 2]) -> Value {
        sleep(MINUTE).await;
        let repair = self
            .world
            .operator()
            .send(&Request::get(["repair"]), MINUTE)
            .await
            .unwrap();
        json!(fields.map(|field| &repair.body["report"]["last_pass"][field]))
    }
}
