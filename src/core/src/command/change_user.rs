//! Adds and removes users, and gives them credentials.
//!
//! The token of a user is checked without the user's row. So no token may outlive that row: a removal first stops new
//! credentials, then deletes those that exist, and deletes the row last.

use serde::{Deserialize, Serialize};

use super::{ChangeNamedRow, ChangePolicy, Command, NamedChange};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::RequestId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{NamedRow, NewRow, User, UserRow};
use crate::view::{ReadSet, View};

/// A change of one user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserChange {
    /// The user, as the proposer has read or made it.
    pub user: User,
    /// The change.
    pub step: UserStep,
}

/// What happens to a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserStep {
    /// Creates the user with all that belongs to it, or nothing.
    Add {
        /// The settings of the folder.
        policy: Option<Box<ChangePolicy>>,
        /// The first credential, with its id.
        sign_in: (String, NewRow),
    },
    /// Creates a credential, or a link together with its token.
    Grant {
        /// The new rows with their ids.
        rows: Vec<(String, NewRow)>,
        /// The user's token that asks for them. It must not have been revoked meanwhile.
        by: Option<String>,
    },
    /// Begins the removal.
    Close,
    /// Deletes those of these tokens that still exist.
    Revoke(Vec<String>),
    /// Deletes the row of a closed user.
    Forget,
}

impl UserChange {
    /// Returns the command that makes this change.
    pub fn into_command(self) -> Command {
        Command::ChangeNamedRow(ChangeNamedRow {
            id: User::row_id(&self.user.name),
            change: NamedChange::User(Box::new(self)),
        })
    }

    pub(super) fn reads(&self, row_id: &str) -> ReadSet {
        let mut reads = ReadSet::default();
        match &self.step {
            UserStep::Add { policy, sign_in } => {
                if policy.is_some() {
                    reads = ChangePolicy::reads();
                }
                reads.named.push(sign_in.0.clone());
            }
            UserStep::Grant { rows, by } => {
                reads.named.extend(rows.iter().map(|(id, _)| id.clone()));
                reads.named.extend(by.clone());
            }
            UserStep::Revoke(tokens) => reads.named.clone_from(tokens),
            UserStep::Close | UserStep::Forget => {}
        }
        reads.named.push(row_id.to_owned());
        reads
    }

    pub(super) fn decide(
        &self,
        (request, row_id): (RequestId, &str),
        view: &View,
        context: &Context,
    ) -> Result<Effects, Rejection> {
        let name = &self.user.name;
        let known = match view.named.get(row_id) {
            Some(NamedRow::User(row)) => Some(row),
            _ => None,
        };
        let put = |row: UserRow| Mutation::PutNamed(row_id.to_owned(), NamedRow::User(row));
        let mutations = match (&self.step, known.filter(|row| row.user.id == self.user.id)) {
            (UserStep::Add { policy, sign_in }, _) => {
                if let Some(known) = known {
                    return Err(Rejection::name_taken(&known.user));
                }
                let mut mutations = match policy {
                    Some(policy) => policy.decide(request, view, context)?.mutations,
                    None => Vec::new(),
                };
                mutations.push(put(UserRow {
                    user: Box::new(self.user.clone()),
                    created_at: context.now,
                }));
                mutations.push(create(sign_in, view, context)?);
                mutations
            }
            (_, None) => return Err(Rejection::UserNotFound { name: name.clone() }),
            (UserStep::Grant { .. }, Some(row)) if row.user.is_leaving => {
                return Err(unchanged(format!("the user {name} is being removed")));
            }
            (UserStep::Grant { rows, by }, Some(_)) => {
                if let Some(token) = by.as_ref().filter(|id| view.token(id).is_none()) {
                    return Err(Rejection::TokenNotFound { token: token.clone() });
                }
                let created = rows.iter().map(|row| create(row, view, context));
                created.collect::<Result<_, _>>()?
            }
            (UserStep::Close, Some(row)) => {
                let mut closed = row.clone();
                closed.user.is_leaving = true;
                vec![put(closed)]
            }
            (UserStep::Revoke(_), Some(_)) => {
                let tokens = view.named.keys().filter(|id| view.token(id).is_some());
                tokens.cloned().map(Mutation::DeleteNamed).collect()
            }
            (UserStep::Forget, Some(row)) if row.user.is_leaving => {
                vec![Mutation::DeleteNamed(row_id.to_owned())]
            }
            (UserStep::Forget, Some(_)) => {
                return Err(unchanged(format!("the user {name} may still have credentials")));
            }
        };
        Ok(Effects {
            mutations,
            response: Response::TokenChanged,
        })
    }
}

const fn unchanged(reason: String) -> Rejection {
    Rejection::UserUnchanged { reason }
}

fn create((id, row): &(String, NewRow), view: &View, context: &Context) -> Result<Mutation, Rejection> {
    if view.named.contains_key(id) {
        return Err(unchanged(format!("the id {id} is taken; try again")));
    }
    Ok(Mutation::PutNamed(
        id.clone(),
        row.clone().created_at(context.now),
    ))
}

impl Rejection {
    /// Returns the refusal of a second user with the name of this one.
    pub fn name_taken(user: &User) -> Self {
        let name = &user.name;
        unchanged(if user.is_leaving {
            format!("the user {name} is being removed; finish that with `coordinator user remove`")
        } else {
            format!("there is a user {name} already; choose another name, or give that user a new link")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{UserChange, UserStep};
    use crate::command::ChangePolicy;
    use crate::rejection::Rejection;
    use crate::row::{Fingerprint, NewRow, Row, TokenDraft, TokenKind, User};
    use crate::testing::World;
    use crate::units::ByteSize;

    fn change(world: &mut World, (name, id): (&str, u64), step: UserStep) -> Result<(), Rejection> {
        let user = User {
            name: name.to_owned(),
            id,
            folder: format!("{name}/"),
            is_read_only: false,
            is_leaving: false,
        };
        world.apply(UserChange { user, step }.into_command()).map(drop)
    }

    fn token(id: &str) -> (String, NewRow) {
        let draft = TokenDraft {
            name: "anna".to_owned(),
            role: "client".to_owned(),
            digest: Fingerprint::from_bytes([7; 32]),
            valid_for: None,
            node: None,
            prefixes: Vec::new(),
            kind: TokenKind::Token,
        };
        (id.to_owned(), draft.into())
    }

    fn add(folder: &str, sign_in: &str) -> UserStep {
        let policy = ChangePolicy {
            prefix: folder.to_owned(),
            quota: Some(Some(ByteSize::new(1))),
            ..ChangePolicy::default()
        };
        UserStep::Add {
            policy: Some(Box::new(policy)),
            sign_in: token(sign_in),
        }
    }

    fn grant(id: &str, by: &str) -> UserStep {
        UserStep::Grant {
            rows: vec![token(id)],
            by: Some(by.to_owned()),
        }
    }

    fn stored(world: &World) -> Vec<String> {
        let ids = world.model().rows().into_iter().filter_map(|row| match row {
            Row::Named(id, _) | Row::Policy(id, _) => Some(id),
            _ => None,
        });
        let mut ids: Vec<_> = ids.collect();
        ids.sort();
        ids
    }

    #[test]
    fn refused_user_leaves_no_policy_and_no_token() {
        let mut world = World::with_nodes([]);
        change(&mut world, ("j\u{f6}rg", 1), add("a/", "t1")).unwrap();
        change(&mut world, ("JO\u{308}RG", 2), add("b/", "t2")).unwrap_err();
        change(&mut world, ("ben", 3), add("c/", "t1")).unwrap_err();
        assert_eq!(stored(&world), ["a/", "person-j\u{f6}rg", "t1"]);
    }

    #[test]
    fn no_credential_is_created_after_a_revocation_or_during_a_removal() {
        let mut world = World::with_nodes([]);
        let anna = ("anna", 1);
        change(&mut world, anna, add("anna/", "t1")).unwrap();
        change(&mut world, anna, grant("t2", "t1")).unwrap();
        change(&mut world, anna, UserStep::Revoke(vec!["t1".to_owned()])).unwrap();
        change(&mut world, anna, grant("t3", "t1")).unwrap_err();
        change(&mut world, ("anna", 2), grant("t3", "t2")).unwrap_err();
        change(&mut world, anna, UserStep::Forget).unwrap_err();
        change(&mut world, anna, UserStep::Close).unwrap();
        change(&mut world, anna, grant("t3", "t2")).unwrap_err();
        change(&mut world, anna, UserStep::Revoke(vec!["t2".to_owned()])).unwrap();
        change(&mut world, anna, UserStep::Forget).unwrap();
        assert_eq!(stored(&world), ["anna/"]);
    }
}
