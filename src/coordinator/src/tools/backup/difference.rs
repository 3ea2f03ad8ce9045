//! Difference between a backup and newer data: what its restoration would undo.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use zephyrfs_cli::display;
use zephyrfs_cli::table;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{FileRow, Policies, PolicySettings, Row};

/// Maximum number of names of each kind that are shown.
const SHOWN: usize = 10;

const OLD_CONTENT: &str = "Storage nodes may have deleted the chunks of previous content and of deleted files. Such files would be \
                           unreadable; run `coordinator fsck` after the restore.\n";

/// Compares two states. All rows of the backup come first, then those of the newer state. Needs about 50 bytes for each file
/// of the backup.
#[derive(Default)]
pub(super) struct Difference {
    /// Content of each file, by its id. Both are hashes, to save memory.
    files: HashMap<[u8; 16], [u8; 8]>,
    nodes: BTreeSet<NodeId>,
    tokens: BTreeMap<String, String>,
    /// Settings by prefix: those of the backup, and the newer ones.
    policies: BTreeMap<String, [PolicySettings; 2]>,
    lost: Names,
    replaced: Names,
    new_nodes: Names,
    new_tokens: Names,
}

/// Number of items, and the first names.
#[derive(Default)]
pub(super) struct Names {
    count: usize,
    first: Vec<String>,
}

impl Difference {
    /// Adds a row of the backup.
    pub(super) fn restored(&mut self, row: &Row) {
        match row {
            Row::File(id, file) if id.is_current() => {
                self.files.insert(hash(id.as_str()), content(file));
            }
            Row::Policy(prefix, policy) if prefix != Policies::SHARED_BUDGET => {
                self.policies.entry(prefix.clone()).or_default()[0] = policy.settings
            }
            Row::Node(id, _) => {
                self.nodes.insert(id.clone());
            }
            Row::Named(id, row) => {
                self.tokens.insert(id.clone(), row.label().to_owned());
            }
            _ => {}
        }
    }

    /// Adds a row of the newer state.
    pub(super) fn current(&mut self, row: &Row) {
        match row {
            Row::File(id, file) if id.is_current() => match self.files.remove(&hash(id.as_str())) {
                None => self.lost.add(id.as_str()),
                Some(restored) if restored != content(file) => self.replaced.add(id.as_str()),
                Some(_) => {}
            },
            Row::Policy(prefix, policy) if prefix != Policies::SHARED_BUDGET => {
                self.policies.entry(prefix.clone()).or_default()[1] = policy.settings
            }
            Row::Node(id, _) if !self.nodes.remove(id) => self.new_nodes.add(id.as_str()),
            Row::Named(id, row) if self.tokens.remove(id).is_none() => {
                self.new_tokens.add(row.label());
            }
            _ => {}
        }
    }

    /// Describes the difference.
    pub(super) fn render(self) -> String {
        let mut revoked = Names::default();
        for name in self.tokens.values() {
            revoked.add(name);
        }
        let mut forgotten = Names::default();
        for node in &self.nodes {
            forgotten.add(node.as_str());
        }
        let mut policies = Names::default();
        for (prefix, _) in self
            .policies
            .iter()
            .filter(|(_, [restored, newer])| restored != newer)
        {
            policies.add(if prefix.is_empty() { "/" } else { prefix });
        }
        let deleted = Names {
            count: self.files.len(),
            first: Vec::new(),
        };
        let warning = if deleted.count + self.replaced.count > 0 {
            OLD_CONTENT
        } else {
            ""
        };
        table::fields([
            ("Files lost", self.lost.render()),
            ("Files with previous content", self.replaced.render()),
            ("Deleted files that return", deleted.render()),
            ("Policies that change", policies.render()),
            ("Storage nodes that must register again", self.new_nodes.render()),
            ("Forgotten storage nodes that return", forgotten.render()),
            ("Tokens that become invalid", self.new_tokens.render()),
            ("Revoked tokens that become valid", revoked.render()),
        ]) + warning
    }
}

impl Names {
    pub(super) fn add(&mut self, name: &str) {
        self.count += 1;
        if self.first.len() < SHOWN {
            self.first.push(display::text(name));
        }
    }

    pub(super) fn render(&self) -> String {
        if self.first.is_empty() {
            return self.count.to_string();
        }
        let more = if self.count > self.first.len() {
            ", ..."
        } else {
            ""
        };
        format!("{}: {}{more}", self.count, self.first.join(", "))
    }
}

fn hash(text: &str) -> [u8; 16] {
    first_bytes(&blake3::hash(text.as_bytes()))
}

/// Returns a hash of what clients see of a file.
fn content(file: &FileRow) -> [u8; 8] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(file.hash.as_str().as_bytes());
    hasher.update(&file.size.get().to_le_bytes());
    hasher.update(&file.created_at.as_millis().to_le_bytes());
    hasher.update(file.name.as_bytes());
    first_bytes(&hasher.finalize())
}

fn first_bytes<const N: usize>(hash: &blake3::Hash) -> [u8; N] {
    std::array::from_fn(|index| hash.as_bytes()[index])
}
