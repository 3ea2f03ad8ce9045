//! Creates, changes and deletes named rows, such as tokens and links.

use serde::{Deserialize, Serialize};

use super::{KeyChange, UserChange};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{NodeId, RequestId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::capability::REGION;
use crate::row::{Fingerprint, LinkOperation, NamedRow, NewRow, TokenKind, TokenRow};
use crate::units::ByteSize;
use crate::view::{ReadSet, View};

/// A change of one named row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeNamedRow {
    /// Id of the row. That of a token is its public part.
    pub id: String,
    /// The change.
    pub change: NamedChange,
}

/// What happens to a named row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamedChange {
    /// Creates or replaces the row.
    Create(NewRow),
    /// Deletes the row.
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
    /// Changes the keys that the cluster keeps.
    #[serde(rename = "Keys@17")]
    Keys(Box<KeyChange>),
    /// Changes the user of this row.
    #[serde(rename = "User@17")]
    User(Box<UserChange>),
}

impl ChangeNamedRow {
    pub(super) fn reads(&self) -> ReadSet {
        let mut named = vec![self.id.clone()];
        let node = match &self.change {
            NamedChange::Join { invitation, node, .. } => {
                named.push(invitation.clone());
                Some(node.clone())
            }
            NamedChange::Assign { node } => Some(node.clone()),
            NamedChange::Keys(change) => {
                named.extend(change.further_row());
                None
            }
            NamedChange::User(change) => return change.reads(&self.id),
            NamedChange::Create(_) | NamedChange::Revoke | NamedChange::CountDrop { .. } => None,
        };
        ReadSet {
            named,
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
        let known = view.token(&self.id);
        let Some(
            invitation @ TokenRow {
                kind: TokenKind::Invitation { uses, zone, away_for },
                ..
            },
        ) = view.token(id).filter(|row| !row.is_expired(context.now))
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
                Mutation::PutNamed(self.id.clone(), NamedRow::Token(token)),
                Mutation::PutNamed(id.to_owned(), NamedRow::Token(rest)),
            ],
            response: Response::TokenChanged,
        })
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let known = view.named.get(&self.id);
        let unknown = || Rejection::TokenNotFound {
            token: self.id.clone(),
        };
        let mutation = match &self.change {
            NamedChange::Keys(change) => return change.decide(view, context),
            NamedChange::User(change) => return change.decide((id, &self.id), view, context),
            // An operator can name any row as the token to revoke.
            _ if known.is_some_and(|row| row.is_irreplaceable() || matches!(row, NamedRow::User(_))) => {
                return Err(unknown());
            }
            NamedChange::Create(new) => {
                Mutation::PutNamed(self.id.clone(), new.clone().created_at(context.now))
            }
            NamedChange::Join {
                invitation,
                node,
                digest,
            } => return self.join(invitation, (node, *digest), view, context),
            NamedChange::Revoke => {
                known.ok_or_else(unknown)?;
                Mutation::DeleteNamed(self.id.clone())
            }
            NamedChange::CountDrop { size, is_given_up } => {
                let mut row = known.ok_or_else(unknown)?.clone();
                let NamedRow::Link(stored) = &mut row else {
                    return Err(unknown());
                };
                let LinkOperation::Drop(room) = &mut stored.link.operation else {
                    return Err(unknown());
                };
                *room = if *is_given_up {
                    room.without_file(*size)
                } else {
                    room.with_file(*size).ok_or(Rejection::LinkFull)?
                };
                Mutation::PutNamed(self.id.clone(), row)
            }
            NamedChange::Assign { node } => {
                let known = view.token(&self.id).ok_or_else(unknown)?;
                if known.node.as_ref() == Some(node) {
                    return Ok(Effects::answer(Response::TokenChanged));
                }
                // The id of another node must not change hands.
                if known.node.is_some() || view.nodes.contains_key(node) {
                    return Err(Rejection::TokenNotForNode {
                        token: self.id.clone(),
                        node: node.clone(),
                    });
                }
                let assigned = TokenRow {
                    node: Some(node.clone()),
                    assigned_at: context.records_provenance().then_some(context.now),
                    ..known.clone()
                };
                Mutation::PutNamed(self.id.clone(), NamedRow::Token(assigned))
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
    use super::{ChangeNamedRow, NamedChange};
    use crate::command::Command;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::{Fingerprint, NamedRow, NewRow, Row, TokenDraft, TokenKind, TokenRow};
    use crate::testing::World;
    use crate::units::Millis;

    fn change(world: &mut World, change: NamedChange) -> Result<Response, Rejection> {
        let id = "t".to_owned();
        world.apply(Command::ChangeNamedRow(ChangeNamedRow { id, change }))
    }

    fn token(world: &World) -> Option<TokenRow> {
        let mut rows = world.model().rows().into_iter();
        rows.find_map(|row| match row {
            Row::Named(_, NamedRow::Token(row)) => Some(row),
            _ => None,
        })
    }

    fn create(node: Option<&str>) -> NamedChange {
        NamedChange::Create(NewRow::from(TokenDraft {
            name: "new nodes".to_owned(),
            role: "node".to_owned(),
            digest: Fingerprint::from_bytes([7; 32]),
            valid_for: Some(Millis::new(100)),
            node: node.map(Into::into),
            prefixes: Vec::new(),
            kind: TokenKind::Token,
        }))
    }

    #[test]
    fn token_exists_from_its_creation_until_it_is_revoked() {
        let mut world = World::with_nodes([]);
        let unknown = Rejection::TokenNotFound {
            token: "t".to_owned(),
        };
        assert_eq!(change(&mut world, NamedChange::Revoke), Err(unknown));
        change(&mut world, create(None)).unwrap();
        let created = token(&world).unwrap();
        assert_eq!(
            created.expires_at,
            Some(created.created_at.plus(Millis::new(100)))
        );
        change(&mut world, NamedChange::Revoke).unwrap();
        assert_eq!(token(&world), None);
    }

    #[test]
    fn token_admits_one_new_node() {
        let mut world = World::with_nodes(["old"]);
        change(&mut world, create(None)).unwrap();
        let assign = |node: &str| NamedChange::Assign { node: node.into() };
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
