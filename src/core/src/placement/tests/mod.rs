//! Compares plans with a naive implementation of the rules and with the expected distribution.

mod chance;
mod rules;
mod spread;

use super::{Candidate, DomainPath, PlacementPolicy};
use crate::units::ByteSize;

const SPREAD: PlacementPolicy = PlacementPolicy {
    geographic_spread: true,
};

fn candidate<const N: usize>(id: &str, capacity: u64, used: u64, domain: [(&str, &str); N]) -> Candidate {
    let domain = domain.map(|(level, name)| (level.to_owned(), name.to_owned()));
    Candidate {
        id: id.into(),
        unfit: None,
        domain: DomainPath::of(&domain.into()),
        capacity: ByteSize::new(capacity),
        used: ByteSize::new(used),
        free: ByteSize::new(capacity.saturating_sub(used)),
        load: 0,
        is_held: false,
        is_foreign: false,
        is_contested: false,
        has_disk_fault: false,
        terms: crate::row::Terms::default(),
        kind: crate::row::NodeKind::Basic,
    }
}
