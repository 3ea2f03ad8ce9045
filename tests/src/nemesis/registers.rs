//! Files as registers: the file id names the register, the file hash is its value. Registering an existing id with
//! other content replaces the file, so a registration is a write.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use serde_json::{Value as Json, json};

use crate::history::{MAX_OPERATIONS, Value};
use crate::rest::Response;

/// Number of registers in use at the same time: few, so that clients access them concurrently.
const OPEN_REGISTERS: usize = 5;

/// Maximum number of operations that one attempt adds to a history: a retried command may add two.
const MAX_OPERATIONS_PER_ATTEMPT: usize = 2;

/// Operations reserved for the end of the run, when every register is read at every replica.
const RESERVED_OPERATIONS: usize = 20;

/// The registers of a run. A register is replaced when its history reaches the maximum length for the search.
pub(super) struct Registers {
    open: Mutex<Vec<Register>>,
    next_register: AtomicU64,
    next_value: AtomicU64,
    /// Part of every name, so that names of different runs differ.
    run: u64,
}

struct Register {
    name: String,
    operations: usize,
}

impl Registers {
    pub(super) fn new(run: u64) -> Self {
        let this = Self {
            open: Mutex::default(),
            next_register: AtomicU64::new(0),
            next_value: AtomicU64::new(1),
            run,
        };
        let open = (0..OPEN_REGISTERS).map(|_| this.new_register()).collect();
        Self {
            open: Mutex::new(open),
            ..this
        }
    }

    fn new_register(&self) -> Register {
        let number = self.next_register.fetch_add(1, Ordering::Relaxed);
        Register {
            name: format!("register-{:x}-{number}", self.run),
            operations: 0,
        }
    }

    /// Returns a random register for one attempt.
    pub(super) fn choose(&self, random: &mut SmallRng) -> String {
        let mut open = self.open.lock();
        let register = &mut open[random.random_range(0..OPEN_REGISTERS)];
        if register.operations + MAX_OPERATIONS_PER_ATTEMPT + RESERVED_OPERATIONS > MAX_OPERATIONS {
            *register = self.new_register();
        }
        register.operations += MAX_OPERATIONS_PER_ATTEMPT;
        register.name.clone()
    }

    /// Returns a unique value.
    pub(super) fn new_value(&self) -> Value {
        Value(self.next_value.fetch_add(1, Ordering::Relaxed))
    }
}

/// Returns the path of a register.
pub(super) fn path(register: &str) -> String {
    format!("/api/v1/files/{register}")
}

/// Returns the request body of a write.
pub(super) fn body(register: &str, Value(value): Value) -> Json {
    let hash = value.to_string();
    json!({"file_id": register, "file_name": register, "file_size": 1_000, "file_hash": hash,
           "chunks": [{"chunk_id": format!("{register}-{value}"), "hash": hash, "size": 1_000, "index": 0}]})
}

/// Returns the value that a read returned, `Some(None)` if the register is empty, or `None` if the response is not that
/// of a read.
pub(super) fn read_value(response: &Response) -> Option<Option<Value>> {
    match response.status {
        404 => Some(None),
        200 => {
            let hash = response.body["file_info"]["file_hash"].as_str()?;
            Some(Some(Value(hash.parse().ok()?)))
        }
        _ => None,
    }
}
