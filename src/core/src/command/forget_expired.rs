//! Deletes expired responses.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::response::Response;
use crate::view::{ReadSet, View};

/// Deletes remembered requests after their expiry time. The decision checks the time again, so it does no harm if the
/// proposer names one that is still needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetExpired {
    /// Idempotency keys of the requests.
    pub requests: Vec<String>,
}

impl ForgetExpired {
    pub(super) fn reads(&self) -> ReadSet {
        ReadSet {
            request_expiries: self.requests.clone(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Effects {
        let expired = |key: &&String| {
            let expiry = view.request_expiries.get(*key);
            expiry.is_some_and(|expiry| *expiry <= context.now)
        };
        let keys: BTreeSet<_> = self.requests.iter().filter(expired).collect();
        Effects {
            response: Response::Forgotten {
                requests: keys.len() as u64,
            },
            mutations: keys.into_iter().cloned().map(Mutation::DeleteRequest).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ForgetExpired;
    use crate::command::Command;
    use crate::envelope::Idempotency;
    use crate::response::Response;
    use crate::row::Fingerprint;
    use crate::testing::{World, register};
    use crate::units::Millis;

    fn forget(requests: &[&str]) -> Command {
        Command::ForgetExpired(ForgetExpired {
            requests: requests.iter().map(ToString::to_string).collect(),
        })
    }

    #[test]
    fn response_is_deleted_after_its_expiry_time() {
        let mut world = World::with_nodes([]);
        let key = Idempotency::new("k".to_owned(), Fingerprint::from_bytes([0; 32]), Millis::new(100));
        world.apply_keyed(register("n1"), Some(key)).unwrap();
        world.advance(Millis::new(99));
        let forgotten = |requests| Ok(Response::Forgotten { requests });
        assert_eq!(world.apply(forget(&["k", "k", "never"])), forgotten(0));
        world.advance(Millis::new(1));
        assert_eq!(world.apply(forget(&["k", "k", "never"])), forgotten(1));
        assert_eq!(world.apply(forget(&["k"])), forgotten(0));
    }
}
