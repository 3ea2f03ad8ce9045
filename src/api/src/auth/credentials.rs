//! What a client may do, by its certificate or its token.

use zephyrfs_service::{Scope, TokenHolder};
use zephyrfs_tls::{Extent, REPLICA, Role, Subject};

use super::gate::Denied;
use super::operations::Operation;

/// Credentials of a request.
pub(super) enum Credentials {
    /// There are none.
    None,
    /// The client is known.
    Known {
        roles: Vec<Role>,
        /// Storage nodes that the client is.
        own: Scope,
    },
    /// The token is not accepted, for this reason.
    Refused(Denied),
}

impl Credentials {
    pub(super) fn of_certificate(subject: &Subject) -> Self {
        // A replica can propose every change anyway.
        let role = |name: &String| match name.as_str() {
            REPLICA => Some(Role::Operator),
            name => Role::named(name),
        };
        let roles = subject.roles.iter().filter_map(role);
        Self::Known {
            roles: roles.collect(),
            own: Scope::Only(subject.name.as_str().into()),
        }
    }

    pub(super) fn of_token(holder: &TokenHolder) -> Self {
        Self::Known {
            roles: Role::named(&holder.role).into_iter().collect(),
            own: match &holder.node {
                Some(node) => Scope::Only(node.as_str().into()),
                None => Scope::Join(holder.id.as_str().into()),
            },
        }
    }

    /// Returns the nodes for which `operation` is permitted.
    pub(super) fn scope(&self, operation: Operation, caller: &str) -> Result<Scope, Denied> {
        let needed = operation.permission;
        if needed.is_nothing() {
            return Ok(Scope::All);
        }
        let (roles, own) = match self {
            Self::Known { roles, own } => (roles, own),
            Self::Refused(denied) => return Err(denied.clone()),
            Self::None => return Err(Denied::Unknown),
        };
        let extents: Vec<Extent> = roles.iter().filter_map(|role| role.extent(needed)).collect();
        if extents.contains(&Extent::All) {
            Ok(Scope::All)
        } else if extents.contains(&Extent::OwnNode) {
            Ok(own.clone())
        } else {
            Err(Denied::Forbidden {
                caller: caller.to_owned(),
                operation: operation.name,
                needed: needed.lowest_role().as_str(),
            })
        }
    }
}
