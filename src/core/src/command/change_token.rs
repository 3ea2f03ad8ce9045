//! Creates, revokes and assigns tokens.

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::NodeId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::capability::REGION;
use crate::row::{Fingerprint, LinkOperation, TokenKind, TokenRow};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// A change of one token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeToken {
    /// Id of the token, its public part.
    pub token: String,
    /// The change.
    pub change: TokenChange,
}

/// What happens to a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenChange {
    /// Creates the token.
    Create {
        /// Name of the client.
        name: String,
        /// Role of the client.
        role: String,
        /// Digest of the secret part.
        digest: Fingerprint,
        /// Time until it expires; `None` if it never does.
        valid_for: Option<Millis>,
        /// Storage node that the token belongs to.
        node: Option<NodeId>,
        /// As in [`TokenRow`].
        #[serde(default, rename = "prefixes@11")]
        prefixes: Vec<String>,
        /// As in [`TokenRow`].
        #[serde(default, rename = "kind@11")]
        kind: TokenKind,
    },
    /// Deletes the token.
    Revoke,
    /// Assigns a token that has no storage node yet to a new one.
    Assign {
        /// Id of the new node.
        node: NodeId,
    },
    /// Creates the token of a node with an invitation. The id of the token follows from that of the node, so a node has only one.
    #[serde(rename = "Join@15")]
    Join {
        /// Id of the invitation.
        invitation: String,
        /// Id of the node.
        node: NodeId,
        /// Digest of the secret that the node has chosen.
        digest: Fingerprint,
    },
    /// Counts a file against the room of a link for dropping files.
    #[serde(rename = "CountDrop@16")]
    CountDrop {
        /// Size of the file.
        size: ByteSize,
        /// The file was counted before, and will not arrive.
        is_given_up: bool,
    },
}

impl TokenChange {
    /// Creates a row that replicas keep for themselves. It has neither a secret nor a role.
    pub const fn note(name: String, kind: TokenKind, valid_for: Option<Millis>) -> Self {
        Self::Create {
            name,
            role: String::new(),
            digest: Fingerprint::from_bytes([0; 32]),
            valid_for,
            node: None,
            prefixes: Vec::new(),
            kind,
        }
    }
}

impl ChangeToken {
    pub(super) fn reads(&self) -> ReadSet {
        let mut tokens = vec![self.token.clone()];
        let node = match &self.change {
            TokenChange::Join { invitation, node, .. } => {
                tokens.push(invitation.clone());
                Some(node.clone())
            }
            TokenChange::Assign { node } => Some(node.clone()),
            TokenChange::Create { .. } | TokenChange::Revoke | TokenChange::CountDrop { .. } => None,
        };
        ReadSet {
            tokens,
            nodes: node.into_iter().collect(),
            ..ReadSet::default()
        }
    }

    fn join(
        &self,
        id: &str,
        (node, digest): (&NodeId, Fingerprint),
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let refuse = |reason: &str| {
            Err(Rejection::CannotJoin {
                node: node.clone(),
                reason: reason.to_owned(),
            })
        };
        let known = view.tokens.get(&self.token);
        let Some(
            invitation @ TokenRow {
                kind: TokenKind::Invitation { uses, zone, away_for },
                ..
            },
        ) = view.tokens.get(id).filter(|row| !row.is_expired(context.now))
        else {
            return refuse("the invitation has expired or was revoked; ask for a new one");
        };
        let is_own = |row: &TokenRow| row.node.as_ref() == Some(node);
        if known.is_some_and(|row| is_own(row) && row.digest == digest) {
            return Ok(Effects::answer(Response::TokenChanged));
        }
        let Some(uses) = uses.checked_sub(1) else {
            return refuse(
                "the invitation is used up; check that the node's disks are mounted, or ask for a new one, with --node if it has joined before",
            );
        };
        let is_taken = if is_own(invitation) {
            known.is_some_and(|row| !is_own(row))
        } else {
            invitation.node.is_some() || known.is_some() || view.nodes.contains_key(node)
        };
        if is_taken {
            return refuse("its id is taken, or its access was revoked; ask for an invitation with --node");
        }
        // A revoked token is gone, so any zone without a region may have been imposed.
        let earlier_zone = || {
            view.nodes
                .get(node)
                .filter(|row| !row.capabilities.contains_key(REGION))?
                .capabilities
                .get("zone")
                .cloned()
        };
        let token = TokenRow {
            name: node.to_string(),
            role: "joined node".to_owned(),
            digest,
            created_at: context.now,
            expires_at: None,
            node: Some(node.clone()),
            kind: TokenKind::JoinedNode {
                zone: zone.clone().or_else(earlier_zone),
                away_for: *away_for,
            },
            ..invitation.clone()
        };
        let rest = TokenRow {
            kind: TokenKind::Invitation {
                uses,
                zone: zone.clone(),
                away_for: *away_for,
            },
            ..invitation.clone()
        };
        Ok(Effects {
            mutations: vec![
                Mutation::PutToken(self.token.clone(), token),
                Mutation::PutToken(id.to_owned(), rest),
            ],
            response: Response::TokenChanged,
        })
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let known = view.tokens.get(&self.token);
        let unknown = || Rejection::TokenNotFound {
            token: self.token.clone(),
        };
        let mutation = match &self.change {
            TokenChange::Create {
                name,
                role,
                digest,
                valid_for,
                node,
                prefixes,
                kind,
            } => Mutation::PutToken(
                self.token.clone(),
                TokenRow {
                    name: name.clone(),
                    role: role.clone(),
                    digest: *digest,
                    created_at: context.now,
                    expires_at: valid_for.map(|valid_for| context.now.plus(valid_for)),
                    node: node.clone(),
                    prefixes: prefixes.clone(),
                    kind: kind.clone(),
                    assigned_at: None,
                },
            ),
            TokenChange::Join {
                invitation,
                node,
                digest,
            } => return self.join(invitation, (node, *digest), view, context),
            TokenChange::Revoke => {
                known.ok_or_else(unknown)?;
                Mutation::DeleteToken(self.token.clone())
            }
            TokenChange::CountDrop { size, is_given_up } => {
                let mut row = known.ok_or_else(unknown)?.clone();
                let TokenKind::Link(link) = &mut row.kind else {
                    return Err(unknown());
                };
                let LinkOperation::Drop(room) = &mut link.operation else {
                    return Err(unknown());
                };
                *room = if *is_given_up {
                    room.without_file(*size)
                } else {
                    room.with_file(*size).ok_or(Rejection::LinkFull)?
                };
                Mutation::PutToken(self.token.clone(), row)
            }
            TokenChange::Assign { node } => {
                let known = known.ok_or_else(unknown)?;
                if known.node.as_ref() == Some(node) {
                    return Ok(Effects::answer(Response::TokenChanged));
                }
                // The id of another node must not change hands.
                if known.node.is_some() || view.nodes.contains_key(node) {
                    return Err(Rejection::TokenNotForNode {
                        token: self.token.clone(),
                        node: node.clone(),
                    });
                }
                let assigned = TokenRow {
                    node: Some(node.clone()),
                    assigned_at: context.records_provenance().then_some(context.now),
                    ..known.clone()
                };
                Mutation::PutToken(self.token.clone(), assigned)
            }
        };
        Ok(Effects {
            mutations: vec![mutation],
            response: Response::TokenChanged,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{ChangeToken, TokenChange};
    use crate::command::Command;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::{Fingerprint, Row, TokenKind, TokenRow};
    use crate::testing::World;
    use crate::units::Millis;

    fn change(world: &mut World, change: TokenChange) -> Result<Response, Rejection> {
        let token = "t".to_owned();
        world.apply(Command::ChangeToken(ChangeToken { token, change }))
    }

    fn token(world: &World) -> Option<TokenRow> {
        let mut rows = world.model().rows().into_iter();
        rows.find_map(|row| match row {
            Row::Token(_, row) => Some(row),
            _ => None,
        })
    }

    fn create(node: Option<&str>) -> TokenChange {
        TokenChange::Create {
            name: "new nodes".to_owned(),
            role: "node".to_owned(),
            digest: Fingerprint::from_bytes([7; 32]),
            valid_for: Some(Millis::new(100)),
            node: node.map(Into::into),
            prefixes: Vec::new(),
            kind: TokenKind::Token,
        }
    }

    #[test]
    fn token_exists_from_its_creation_until_it_is_revoked() {
        let mut world = World::with_nodes([]);
        let unknown = Rejection::TokenNotFound {
            token: "t".to_owned(),
        };
        assert_eq!(change(&mut world, TokenChange::Revoke), Err(unknown));
        change(&mut world, create(None)).unwrap();
        let created = token(&world).unwrap();
        assert_eq!(
            created.expires_at,
            Some(created.created_at.plus(Millis::new(100)))
        );
        change(&mut world, TokenChange::Revoke).unwrap();
        assert_eq!(token(&world), None);
    }

    #[test]
    fn token_admits_one_new_node() {
        let mut world = World::with_nodes(["old"]);
        change(&mut world, create(None)).unwrap();
        let assign = |node: &str| TokenChange::Assign { node: node.into() };
        let refused = |node: &str| Rejection::TokenNotForNode {
            token: "t".to_owned(),
            node: node.into(),
        };
        assert_eq!(change(&mut world, assign("old")), Err(refused("old")));
        for _ in 0..2 {
            change(&mut world, assign("new")).unwrap();
            assert_eq!(token(&world).unwrap().node, Some("new".into()));
        }
        assert_eq!(change(&mut world, assign("newer")), Err(refused("newer")));
    }
}
