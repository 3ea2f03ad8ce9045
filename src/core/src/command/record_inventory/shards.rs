//! Turns the shards that a node reports into its copy. Only one of them counts.

use super::HeldChunk;
use crate::id::NodeId;
use crate::row::{ChunkCopy, ChunkRow, CopyState, Form, Shard, ShardSet};

impl HeldChunk {
    /// Returns the stored copy that this report describes. `row` is `None` for an unknown chunk.
    pub(super) fn copy_on(&self, node: &NodeId, row: Option<&ChunkRow>) -> ChunkCopy {
        let mut copy = ChunkCopy::whole(node.clone(), CopyState::Stored);
        // Only a decision can give a copy a task, or refute it.
        let form = self.form.without_task();
        let Some(first) = form.named_shard() else {
            return copy;
        };
        let held = self.further.with(first);
        let chosen = row.filter(|_| !self.is_new_shard && !self.further.is_empty());
        let counted = chosen
            .and_then(|row| best_shard(held, node, row))
            .unwrap_or(first);
        copy.form = if form.shard().is_some() {
            Form::Shard(counted)
        } else {
            Form::Split(counted)
        };
        copy.further = held.without(counted);
        copy
    }
}

/// Returns the shard of a node that should count. The one that counts already stays, because tasks and proofs refer to it.
fn best_shard(held: ShardSet, node: &NodeId, row: &ChunkRow) -> Option<Shard> {
    let others = row.replicas.iter().filter(|copy| copy.node != *node);
    let elsewhere: ShardSet = others
        .filter(|copy| copy.state.counts())
        .filter_map(|copy| copy.form.named_shard())
        .collect();
    held.iter().min_by_key(|shard| {
        let is_new = row.form_on(node).named_shard() != Some(*shard);
        let is_obsolete = shard.data != row.data_shards();
        (is_new, is_obsolete, elsewhere.contains(*shard))
    })
}

/// Returns a stored copy with the form `known` after its node has reported `held`.
pub(super) fn after_report(known: Form, held: ChunkCopy) -> ChunkCopy {
    let form = match known {
        // The cut is not done while further shards are left.
        Form::Cutting(shard) if held.form == Form::Shard(shard) && !held.further.is_empty() => known,
        _ => known.after_report(held.form),
    };
    // The node may delete them at any moment.
    let is_leaving = matches!(form, Form::Cutting(_) | Form::Splitting(_));
    let further = if is_leaving { ShardSet::EMPTY } else { held.further };
    ChunkCopy {
        form,
        further,
        ..held
    }
}

#[cfg(test)]
mod tests {
    use super::{ChunkRow, CopyState, Form, HeldChunk, Shard, ShardSet, after_report};
    use crate::test_nodes::chunk;

    const fn shard(index: u8) -> Shard {
        Shard { data: 4, index }
    }

    /// Returns a chunk whose shards 0 to 5 are on the nodes `a` to `f`.
    fn coded() -> ChunkRow {
        let mut row = chunk(&["a", "b", "c", "d", "e", "f"].map(|id| (id, CopyState::Stored)));
        row.codings = vec![(4, 1)];
        for (copy, index) in row.replicas.iter_mut().zip(0..) {
            copy.form = Form::Shard(shard(index));
        }
        row
    }

    fn report(row: &ChunkRow, shards: &[Shard]) -> HeldChunk {
        HeldChunk {
            form: Form::Shard(shards[0]),
            further: shards[1..].iter().copied().collect(),
            ..HeldChunk::whole("chunk".into(), row.hash.clone(), row.size)
        }
    }

    #[test]
    fn further_shards_make_a_chunk_readable_but_never_safer() {
        let mut row = coded();
        let rescued = report(&row, &[0, 1, 2, 3, 6, 7].map(shard)).copy_on(&"d".into(), Some(&row));
        row.put_copy(rescued);
        let on = |nodes: &str| row.strength(|copy| nodes.contains(copy.node.as_str()));
        assert_eq!(["abcdef", "bcdef", "def", "d", "aef"].map(on), [3, 2, 1, 1, 0]);
        assert_eq!(row.counted_strength(|copy| copy.node.as_str() >= "d"), 0);
        assert_eq!(
            row.shard_names([&"d".into(), &"e".into()]),
            ["4-3,4-0,4-1,4-2,4-6,4-7", "4-4"]
        );
        assert_eq!(row.free_shard(4, |_| true), Some(shard(8)));
    }

    #[test]
    fn known_shard_keeps_counting_and_otherwise_the_most_useful_one_does() {
        let row = coded();
        let held = report(&row, &[Shard { data: 2, index: 0 }, shard(0), shard(3), shard(6)]);
        let counted = |node: &str| held.copy_on(&node.into(), Some(&row)).form;
        assert_eq!(counted("d"), Form::Shard(shard(3)));
        assert_eq!(counted("new"), Form::Shard(shard(6)));
    }

    #[test]
    fn further_shards_survive_a_task_to_grow_and_keep_a_cut_open() {
        let mut row = coded();
        let node = "d".into();
        let held = report(&row, &[0, 3].map(shard)).copy_on(&node, Some(&row));
        row.put_copy(held.clone());
        row.set_copy(&node, CopyState::Stored, Form::Growing(shard(3)));
        assert!(row.further_on(&node).contains(shard(0)));

        let cutting = after_report(Form::Cutting(shard(3)), held);
        assert_eq!(
            (cutting.form, cutting.further),
            (Form::Cutting(shard(3)), ShardSet::EMPTY)
        );
        let left = report(&row, &[shard(3)]).copy_on(&node, Some(&row));
        assert_eq!(after_report(cutting.form, left).form, Form::Shard(shard(3)));
    }
}
