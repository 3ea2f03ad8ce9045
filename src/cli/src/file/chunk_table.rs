//! Table of the chunks of a file and their nodes.

use crate::display;
use crate::table::{self, Align};

/// Row of the table.
pub(super) struct ChunkRow<'c> {
    /// Position in the file.
    pub(super) index: i64,
    pub(super) id: &'c str,
    /// Bytes.
    pub(super) size: i64,
    /// Nodes that store the chunk or are assigned to it.
    pub(super) nodes: &'c [String],
}

pub(super) fn chunk_table<'c>(chunks: impl IntoIterator<Item = ChunkRow<'c>>) -> String {
    let header = [
        ("INDEX", Align::Right),
        ("CHUNK", Align::Left),
        ("SIZE", Align::Right),
        ("COPIES", Align::Right),
        ("NODES", Align::Left),
    ];
    let row = |chunk: ChunkRow<'_>| {
        let nodes: Vec<_> = chunk.nodes.iter().map(|node| display::escaped(node)).collect();
        vec![
            chunk.index.to_string(),
            display::text(chunk.id),
            display::size(chunk.size),
            chunk.nodes.len().to_string(),
            display::text(&nodes.join(", ")),
        ]
    };
    table::rows(&header, chunks.into_iter().map(row))
}
