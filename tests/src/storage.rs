//! Simulated storage nodes that keep track of the chunks they store. They use only the protocol of existing nodes: they
//! send heartbeats to any replica, execute the tasks in the response, and report the results. They record a violation
//! if the coordinator orders the deletion of a copy that is still needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::rest::Rest;

/// Heartbeat interval of each node.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The simulated nodes. They stop when this is dropped.
pub struct StorageNodes {
    simulation: Arc<Mutex<Simulation>>,
    _running: JoinSet<()>,
}

/// The actual state of all nodes, independent of the coordinator's rows.
#[derive(Default)]
struct Simulation {
    nodes: BTreeMap<String, SimulatedNode>,
    /// Chunks that belong to a file.
    needed: BTreeSet<String>,
    replication_factor: usize,
    copies_made: u64,
    violations: Vec<String>,
}

struct SimulatedNode {
    zone: String,
    alive: bool,
    chunks: BTreeSet<String>,
}

impl StorageNodes {
    /// Registers and starts `count` nodes, spread evenly over `zones` zones. Each chunk needs `replication_factor`
    /// copies.
    pub async fn start(apis: Vec<Rest>, count: usize, zones: usize, replication_factor: usize) -> Self {
        let mut simulation = Simulation {
            replication_factor,
            ..Simulation::default()
        };
        let mut running = JoinSet::new();
        for number in 0..count {
            let node_state = SimulatedNode {
                zone: format!("z{}", number % zones),
                alive: true,
                chunks: BTreeSet::new(),
            };
            simulation.nodes.insert(format!("s{number:02}"), node_state);
        }
        let registrations: Vec<(String, Value)> = simulation
            .nodes
            .iter()
            .map(|(id, node_state)| {
                let body = json!({"node_id": id, "addresses": [format!("{id}:7000")],
                                  "storage_capacity": 1_000_000_000_i64,
                                  "capabilities": {"zone": node_state.zone}});
                (id.clone(), body)
            })
            .collect();
        let simulation = Arc::new(Mutex::new(simulation));
        for (id, body) in registrations {
            let (simulation, apis) = (Arc::clone(&simulation), apis.clone());
            call(&apis, 0, "POST", "/api/v1/nodes/register", &body).await;
            running.spawn(run_node(simulation, apis, id));
        }
        Self {
            simulation,
            _running: running,
        }
    }

    /// Registers a file with `chunks` chunks and stores them on the assigned nodes, as a client does.
    ///
    /// # Panics
    /// If the coordinator does not place every chunk.
    pub async fn put_file(&self, apis: &[Rest], id: &str, chunks: usize) {
        let chunk = |index: usize| {
            let name = format!("{id}-{index}");
            json!({"chunk_id": name, "hash": name, "size": 1_000, "index": index})
        };
        let chunks: Vec<Value> = (0..chunks).map(chunk).collect();
        let body =
            json!({"file_id": id, "file_name": id, "file_size": 1_000, "file_hash": id, "chunks": chunks});
        let response = call(apis, 0, "POST", "/api/v1/files/register", &body).await;
        let placements = response["chunk_placements"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        assert_eq!(placements.len(), chunks.len(), "{response}");
        for placement in placements {
            let name = text(&placement["chunk_id"]);
            self.simulation().needed.insert(name.clone());
            for node in placement["target_nodes"].as_array().into_iter().flatten() {
                let node = text(node);
                let stores = self.simulation().store(&node, &name);
                if stores {
                    report(apis, &node, &name, "add").await;
                }
            }
        }
    }

    /// Deletes a file. Its chunks are no longer needed.
    pub async fn delete_file(&self, apis: &[Rest], id: &str) {
        self.simulation()
            .needed
            .retain(|chunk| !chunk.starts_with(&format!("{id}-")));
        call(apis, 0, "DELETE", &format!("/api/v1/files/{id}"), &Value::Null).await;
    }

    /// Returns the ids of the nodes that are alive.
    pub fn alive(&self) -> Vec<String> {
        let simulation = self.simulation();
        let alive = simulation.nodes.iter().filter(|(_, node_state)| node_state.alive);
        alive.map(|(id, _)| id.clone()).collect()
    }

    /// Returns the ids of the nodes in a zone.
    pub fn in_zone(&self, zone: &str) -> Vec<String> {
        let simulation = self.simulation();
        let nodes_in_zone = simulation
            .nodes
            .iter()
            .filter(|(_, node_state)| node_state.zone == zone);
        nodes_in_zone.map(|(id, _)| id.clone()).collect()
    }

    /// Silences nodes, or brings them back with their chunks.
    pub fn set_alive(&self, nodes: &[String], alive: bool) {
        let mut simulation = self.simulation();
        for node in nodes {
            if let Some(node_state) = simulation.nodes.get_mut(node) {
                node_state.alive = alive;
            }
        }
    }

    /// Returns the number of copies that nodes fetched on the coordinator's order.
    pub fn copies_made(&self) -> u64 {
        self.simulation().copies_made
    }

    /// Returns the number of chunks that a node stores.
    pub fn chunk_count(&self, node: &str) -> usize {
        self.simulation()
            .nodes
            .get(node)
            .map_or(0, |node_state| node_state.chunks.len())
    }

    /// Checks that every needed chunk has enough copies on live nodes.
    ///
    /// # Errors
    /// The first chunk with too few copies.
    pub fn check_replicated(&self) -> Result<(), String> {
        let simulation = self.simulation();
        for chunk in &simulation.needed {
            let live = simulation
                .holders(chunk)
                .filter(|(_, node_state)| node_state.alive)
                .count();
            if live < simulation.replication_factor {
                return Err(format!("{chunk} is on {live} live nodes"));
            }
        }
        Ok(())
    }

    /// Checks that no node stores a chunk that is no longer needed.
    ///
    /// # Errors
    /// The first leftover chunk and its node.
    pub fn check_no_leftover_chunks(&self) -> Result<(), String> {
        let simulation = self.simulation();
        for (node, node_state) in &simulation.nodes {
            if let Some(chunk) = node_state
                .chunks
                .iter()
                .find(|chunk| !simulation.needed.contains(*chunk))
            {
                return Err(format!("{node} still has {chunk}"));
            }
        }
        Ok(())
    }

    /// Returns the orders to delete a needed copy.
    pub fn violations(&self) -> Vec<String> {
        self.simulation().violations.clone()
    }

    fn simulation(&self) -> MutexGuard<'_, Simulation> {
        lock(&self.simulation)
    }
}

fn lock(simulation: &Mutex<Simulation>) -> MutexGuard<'_, Simulation> {
    simulation.lock()
}

impl Simulation {
    fn holders(&self, chunk: &str) -> impl Iterator<Item = (&String, &SimulatedNode)> {
        let holds = move |(_, node_state): &(&String, &SimulatedNode)| node_state.chunks.contains(chunk);
        self.nodes.iter().filter(holds)
    }

    /// Stores a copy on a node. Returns false if the node is not alive.
    fn store(&mut self, node: &str, chunk: &str) -> bool {
        let Some(node_state) = self.nodes.get_mut(node).filter(|node_state| node_state.alive) else {
            return false;
        };
        node_state.chunks.insert(chunk.to_owned());
        true
    }

    /// Copies a chunk to a node from one of the sources. Returns false if the node is not alive or no live source has
    /// the chunk.
    fn fetch(&mut self, node: &str, chunk: &str, sources: &[String]) -> bool {
        let has_it = |source: &String| {
            let node_state = self.nodes.get(source);
            node_state.is_some_and(|node_state| node_state.alive && node_state.chunks.contains(chunk))
        };
        let done = sources.iter().any(has_it) && self.store(node, chunk);
        self.copies_made += u64::from(done);
        done
    }

    /// Deletes the copy of a node. Returns false if the node is not alive.
    fn drop_copy(&mut self, node: &str, chunk: &str) -> bool {
        let others = self.holders(chunk).filter(|(id, _)| *id != node).count();
        if self.needed.contains(chunk) && others < self.replication_factor {
            self.violations.push(format!(
                "{node} was ordered to delete {chunk}, although only {others} other nodes have a copy"
            ));
        }
        let Some(node_state) = self.nodes.get_mut(node).filter(|node_state| node_state.alive) else {
            return false;
        };
        node_state.chunks.remove(chunk);
        true
    }
}

/// Sends heartbeats to the replicas in turn and executes the tasks in the responses.
async fn run_node(simulation: Arc<Mutex<Simulation>>, apis: Vec<Rest>, id: String) {
    for turn in 0.. {
        let tasks = next_heartbeat(&simulation, &apis, turn, &id).await;
        let work = async {
            for task in tasks.as_array().into_iter().flatten() {
                let task: Value = serde_json::from_str(task.as_str().unwrap_or_default()).unwrap_or_default();
                perform(&simulation, &apis, &id, &task).await;
            }
        };
        // Slow reports must not make the node inactive. The coordinator repeats the tasks of these heartbeats later.
        let stay_active = async {
            for later_turn in turn + 1.. {
                next_heartbeat(&simulation, &apis, later_turn, &id).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = stay_active => {}
        }
    }
}

/// Waits for the interval, and sends a heartbeat to the first replica that accepts it. Returns the tasks.
async fn next_heartbeat(simulation: &Mutex<Simulation>, apis: &[Rest], from: usize, id: &str) -> Value {
    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    let Some(held) = chunk_count_if_alive(simulation, id) else {
        return Value::Null;
    };
    let stats = json!({"stats": {"storage_used": held * 1_000, "storage_available": 1_000_000_000_i64 - held * 1_000,
                                 "chunks_stored": held, "uptime_seconds": 1}});
    let path = format!("/api/v1/nodes/{id}/heartbeat");
    let response = try_each(apis, from, "POST", &path, &stats).await;
    response.unwrap_or_default()["tasks"].clone()
}

fn chunk_count_if_alive(simulation: &Mutex<Simulation>, id: &str) -> Option<i64> {
    let simulation = lock(simulation);
    let node_state = simulation.nodes.get(id).filter(|node_state| node_state.alive)?;
    i64::try_from(node_state.chunks.len()).ok()
}

async fn perform(simulation: &Mutex<Simulation>, apis: &[Rest], node: &str, task: &Value) {
    let chunk = text(&task["chunk_id"]);
    let (done, operation) = if task["type"] == "replicate" {
        let sources = task["sources"].as_array().into_iter().flatten();
        let sources: Vec<String> = sources.map(|source| text(&source["node_id"])).collect();
        (lock(simulation).fetch(node, &chunk, &sources), "add")
    } else {
        (lock(simulation).drop_copy(node, &chunk), "remove")
    };
    if done {
        report(apis, node, &chunk, operation).await;
    }
}

async fn report(apis: &[Rest], node: &str, chunk: &str, operation: &str) {
    let body = json!({"node_ids": [node], "operation": operation});
    let path = format!("/api/v1/chunks/{chunk}/locations");
    call(apis, node.len() + chunk.len(), "PUT", &path, &body).await;
}

/// Repeats a request until a replica responds without a server error.
async fn call(apis: &[Rest], from: usize, method: &str, path: &str, body: &Value) -> Value {
    loop {
        if let Some(response) = try_each(apis, from, method, path, body).await {
            return response;
        }
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Sends a request to one replica after another. Returns the first response that is no server error.
async fn try_each(apis: &[Rest], from: usize, method: &str, path: &str, body: &Value) -> Option<Value> {
    let body = Some(body).filter(|body| !body.is_null());
    for turn in from..from + apis.len() {
        if let Ok(response) = apis[turn % apis.len()].send(method, path, body).await
            && response.status < 500
        {
            return Some(response.body);
        }
    }
    None
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
