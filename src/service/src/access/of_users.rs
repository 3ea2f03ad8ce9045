//! What the tokens and the links of users have in common.

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{UserChange, UserStep};
use zephyrfs_core::row::{Fingerprint, Ownership, TokenDraft, TokenKind, User};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_tls::Role;

use super::Access;
use crate::base::{RequestContext, ServiceError};

/// Returns a token with a user's role for these starts of ids. It has the user's name, for the audit log.
pub(crate) fn user_token(ownership: Ownership, starts: Vec<String>, digest: Fingerprint) -> TokenDraft {
    let role = if ownership.user.is_read_only {
        Role::Viewer
    } else {
        Role::Client
    };
    TokenDraft {
        name: ownership.user.name.clone(),
        role: role.as_str().to_owned(),
        digest,
        valid_for: None,
        node: None,
        prefixes: starts,
        kind: TokenKind::OfUser(Box::new(ownership)),
    }
}

impl Access {
    pub(crate) async fn change_user(
        &self,
        user: &User,
        step: UserStep,
        context: &RequestContext,
    ) -> Result<AppliedIndex, ServiceError> {
        let user = user.clone();
        let command = UserChange { user, step };
        Ok(self.base.propose(command, None, context.deadline).await?.index)
    }

    /// Waits until this replica's state is as fresh as the request demands. Scans of named rows read that state.
    pub(crate) async fn catch_up(&self, context: &RequestContext) -> Result<AppliedIndex, ServiceError> {
        let reads = ReadSet::default();
        let view = self
            .base
            .view("the tokens and links", reads, context.freshness, context.deadline);
        Ok(view.await?.index)
    }
}
