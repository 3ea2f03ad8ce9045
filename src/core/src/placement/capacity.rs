//! Space for new files.

use std::cmp::Reverse;

use super::{Candidate, Purpose};
use crate::units::ByteSize;

/// Returns the size of the new data that fits if each chunk gets `copies` copies, or one on each node if there are fewer.
pub fn usable_capacity(nodes: &[Candidate], copies: usize) -> ByteSize {
    let in_service = nodes.iter().filter(|node| node.unfit.is_none());
    ByteSize::new(fit(
        in_service
            .map(|node| node.usable_space(Purpose::New).get())
            .collect(),
        copies,
    ))
}

/// A node takes one copy of a chunk, so the smaller nodes must hold the copies that the largest ones do not.
fn fit(mut spaces: Vec<u64>, copies: usize) -> u64 {
    spaces.sort_unstable_by_key(|space| Reverse(*space));
    let copies = copies.min(spaces.len());
    let with_largest = |largest: usize| {
        let rest: u128 = spaces[largest..].iter().copied().map(u128::from).sum();
        u64::try_from(rest / (copies - largest) as u128).unwrap_or(u64::MAX)
    };
    (0..copies).map(with_largest).min().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::fit;

    #[test]
    fn large_node_cannot_hold_several_copies() {
        for (spaces, expected) in [
            (vec![], 0),
            (vec![30, 30, 30, 30], 40),
            (vec![10, 1_000, 10], 10),
            (vec![10, 1_000, 10, 10], 15),
            (vec![0, 50, 50], 0),
            (vec![20, 50], 20),
            (vec![u64::MAX; 4], u64::MAX),
        ] {
            assert_eq!(fit(spaces.clone(), 3), expected, "{spaces:?}");
        }
    }
}
