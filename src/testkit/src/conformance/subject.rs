//! Interface of a store under test.

use zephyrfs_core::Rejection;
use zephyrfs_core::Response;
use zephyrfs_core::Totals;
use zephyrfs_core::envelope::Envelope;
use zephyrfs_core::event::Change;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::{ChunkRow, Row};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::view::{ReadSet, View};

/// A store under test. It is empty at first.
pub trait StoreUnderTest {
    /// Applies a command.
    ///
    /// # Errors
    /// The rejection by the rules. For any other failure the store panics, which fails the test.
    fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection>;

    /// Returns true if the store can hold the values of a command; otherwise the command is skipped. A store need not
    /// support text that the service rejects anyway.
    fn can_hold(&self, _envelope: &Envelope) -> bool {
        true
    }

    /// Every row, in dump order.
    fn rows(&self) -> Vec<Row>;

    /// Totals, as the store maintains them with every change.
    fn totals(&self) -> Totals;

    /// Changes of the last command; empty if it was rejected.
    fn changes(&self) -> Vec<Change>;

    /// Chunks with a replica on a node, in any order; `None` if the store has no index for them.
    fn chunks_on(&self, _node: &NodeId) -> Option<Vec<(ChunkId, ChunkRow)>> {
        None
    }

    /// Loads rows as for a decision. If a store returns `None`, only its responses and rows are compared.
    fn view(&self, _reads: &ReadSet) -> Option<View> {
        None
    }
}

impl StoreUnderTest for Model {
    fn apply(&mut self, envelope: &Envelope, index: AppliedIndex) -> Result<Response, Rejection> {
        Self::apply(self, envelope, index)
    }

    fn rows(&self) -> Vec<Row> {
        Self::rows(self)
    }

    fn totals(&self) -> Totals {
        *Self::totals(self)
    }

    fn changes(&self) -> Vec<Change> {
        Self::changes(self).to_vec()
    }

    fn view(&self, reads: &ReadSet) -> Option<View> {
        Some(Self::view(self, reads))
    }
}
