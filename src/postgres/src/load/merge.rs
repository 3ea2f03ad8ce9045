//! Loads the rows for a batch of commands at once, and then splits them: each command decides only on the rows that it
//! asked for.

use std::collections::BTreeMap;

use zephyrfs_core::{Mutation, ReadSet, View};

/// Returns the rows for one of the merged read sets. None of them may ask for releases, tasks or usage.
pub(crate) fn view_for(all: &View, reads: &ReadSet) -> View {
    let mut part = View::default();
    let files = reads.files.iter().map(|file| (file, 0));
    for (id, limit) in files.chain(reads.file_chunks.iter().map(|(file, limit)| (file, *limit))) {
        let Some(file) = all.files.get(id) else {
            continue;
        };
        for chunk in file.chunks.iter().take(limit) {
            copy(&all.chunks, &chunk.id, &mut part.chunks);
        }
        part.files.insert(id.clone(), file.clone());
    }
    for chunk in &reads.chunks {
        copy(&all.chunks, chunk, &mut part.chunks);
    }
    for node in &reads.nodes {
        copy(&all.nodes, node, &mut part.nodes);
    }
    if reads.copy_nodes {
        for replica in part.chunks.values().flat_map(|chunk| &chunk.replicas) {
            copy(&all.nodes, &replica.node, &mut part.nodes);
        }
    }
    for node in part.nodes.keys() {
        copy(&all.beats, node, &mut part.beats);
    }
    let shared = part.chunks.iter().filter(|(_, chunk)| chunk.sharers > 0);
    for (chunk, _) in shared.filter(|_| reads.sharers.is_some()) {
        if let Some((first, index)) = all.first_sharer(chunk) {
            part.sharers.insert((chunk.clone(), first.clone()), index);
        }
        for file in reads.sharers.iter().flatten() {
            copy(&all.sharers, &(chunk.clone(), file.clone()), &mut part.sharers);
        }
    }
    for key in &reads.requests {
        copy(&all.requests, key, &mut part.requests);
    }
    for id in &reads.named {
        copy(&all.named, id, &mut part.named);
    }
    part.policies = all.policies.selected_by(reads);
    part.cluster = all.cluster.clone().filter(|_| reads.cluster);
    part
}

/// Changes loaded rows as the write of these mutations will.
pub(crate) fn apply(view: &mut View, mutations: &[Mutation]) {
    for mutation in mutations.iter().cloned() {
        match mutation {
            Mutation::PutNode(id, row) => drop(view.nodes.insert(id, row.into())),
            Mutation::PutBeat(id, row) => drop(view.beats.insert(id, row)),
            Mutation::PutSharer(chunk, file, index) => drop(view.sharers.insert((chunk, file), index)),
            Mutation::DeleteSharer(chunk, file) => drop(view.sharers.remove(&(chunk, file))),
            Mutation::PutTask(node, chunk, row) => drop(view.tasks.insert((node, chunk), row)),
            Mutation::DeleteTask(node, chunk) => drop(view.tasks.remove(&(node, chunk))),
            Mutation::PutFile(id, row) => drop(view.files.insert(id, row)),
            Mutation::DeleteFile(id) => drop(view.files.remove(&id)),
            Mutation::PutChunk(id, row) => drop(view.chunks.insert(id, row)),
            Mutation::DeleteChunk(id) => drop(view.chunks.remove(&id)),
            Mutation::PutRelease(id, row) => drop(view.releases.insert(id, row)),
            Mutation::DeleteRelease(id) => drop(view.releases.remove(&id)),
            Mutation::PutRequest(id, row) => drop(view.requests.insert(id, row)),
            Mutation::DeleteRequest(id) => drop(view.requests.remove(&id)),
            Mutation::PutNamed(id, row) => drop(view.named.insert(id, row)),
            Mutation::DeleteNamed(id) => drop(view.named.remove(&id)),
            Mutation::PutPolicy(id, row) => drop(view.policies.0.insert(id, row)),
            Mutation::DeletePolicy(id) => drop(view.policies.0.remove(&id)),
            Mutation::PutCluster(row) => view.cluster = Some(*row),
        }
    }
}

fn copy<K: Ord + Clone, V: Clone>(from: &BTreeMap<K, V>, key: &K, to: &mut BTreeMap<K, V>) {
    if let Some(value) = from.get(key) {
        to.insert(key.clone(), value.clone());
    }
}

/// Merges the read sets of a batch.
pub(crate) fn merge_read_sets<'r>(reads: impl IntoIterator<Item = &'r ReadSet>) -> ReadSet {
    let mut all = ReadSet::default();
    for one in reads {
        all.nodes.extend_from_slice(&one.nodes);
        all.files.extend_from_slice(&one.files);
        all.file_chunks.extend_from_slice(&one.file_chunks);
        all.chunks.extend_from_slice(&one.chunks);
        all.requests.extend_from_slice(&one.requests);
        all.named.extend_from_slice(&one.named);
        all.copy_nodes |= one.copy_nodes;
        all.cluster |= one.cluster;
        all.policies |= one.policies;
        all.file_policies.extend_from_slice(&one.file_policies);
        if let Some(files) = &one.sharers {
            all.sharers.get_or_insert_default().extend_from_slice(files);
        }
    }
    all
}
