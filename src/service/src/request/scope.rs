//! Storage nodes that a request may act for.

use std::sync::Arc;

use crate::error::ServiceError;

/// Storage nodes that a request may act for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Scope {
    /// All.
    #[default]
    All,
    /// The one with this id.
    Only(Arc<str>),
    /// None yet: the token with this id admits a new one.
    Join(Arc<str>),
}

impl Scope {
    /// Checks that the request may act for a node. An empty id is no node; its validation says so.
    ///
    /// # Errors
    /// [`ServiceError::ForeignNode`].
    pub fn check(&self, node: &str) -> Result<(), ServiceError> {
        let own = match self {
            Self::All => return Ok(()),
            Self::Only(own) if **own == *node => return Ok(()),
            Self::Only(own) => own.to_string(),
            Self::Join(_) => "that it registers first".to_owned(),
        };
        if node.is_empty() {
            return Ok(());
        }
        Err(ServiceError::ForeignNode {
            node: node.to_owned(),
            own,
        })
    }
}
