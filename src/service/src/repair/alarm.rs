//! Log messages for the repair brake, one when repair stops and one when it resumes, and for deletions that need a decision.

use zephyrfs_core::repair::Brake;

/// Maximum number of silent nodes in the log message; the list of nodes shows all of them.
const MAX_LOGGED_NODES: usize = 10;

/// Logs that repair stopped, and what to do.
pub(super) fn repair_stopped(brake: &Brake) {
    let named: Vec<&str> = brake
        .silent
        .iter()
        .take(MAX_LOGGED_NODES)
        .map(|node| node.as_str())
        .collect();
    tracing::error!(
        silent = brake.silent.len(),
        of = brake.of,
        domains = brake.domains.join(", "),
        nodes = named.join(", "),
        "Repair stopped: very many nodes fell silent together. It resumes when they return; if they are lost, run \
         `coordinator repair release`"
    );
}

/// Logs that repair resumed.
pub(super) fn repair_resumed() {
    tracing::info!("Repair resumed");
}

/// Logs that unknown chunks are kept until an operator decides.
pub(super) fn deletions_stopped(chunks: u64) {
    tracing::error!(
        chunks,
        "Nodes have very many chunks that the coordinator does not know. They are kept: its state may be lost or too old. \
         See `coordinator deletions status`, then run `coordinator deletions approve` or `keep`"
    );
}
