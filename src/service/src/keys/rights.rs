//! Decides which keys a caller may get or change. The mode of authentication makes no difference.

use zephyrfs_core::row::{SEAL_PREFIX, key_folder_of};
use zephyrfs_runtime::prefix;
use zephyrfs_tls::{Permission, Role};

use crate::base::{Identity, Reach};

/// The files on which a caller has a permission as a viewer, a client or an operator.
pub(crate) struct Rights(Option<Reach>);

impl Rights {
    pub(crate) fn of(identity: Option<&Identity>, permission: Permission) -> Self {
        Self(identity.and_then(|identity| {
            let mut user = identity.clone();
            user.grants
                .retain(|grant| matches!(grant.role, Role::Viewer | Role::Client | Role::Operator));
            user.reach(permission)
        }))
    }

    /// The files without a name belong to all who have no prefixes, so no prefix opens their key.
    fn cover(&self, name: &str, test: impl FnOnce(&[String]) -> bool) -> bool {
        match &self.0 {
            Some(Reach::All) => true,
            Some(Reach::Files(starts)) => name != SEAL_PREFIX && test(starts),
            Some(Reach::OwnNode) | None => false,
        }
    }

    pub(crate) fn cover_file(&self, id: &str) -> bool {
        self.cover(key_folder_of(id), |starts| prefix::covers_file(starts, id))
    }

    pub(crate) fn cover_part_of(&self, name: &str) -> bool {
        let folder = format!("{name}/");
        self.cover(name, |starts| {
            let is_inside = |start: &String| start.starts_with(&folder);
            prefix::covers_all(starts, &folder) || starts.iter().any(is_inside)
        }) || key_folder_of(name) == name && self.cover_file(name)
    }

    pub(super) fn cover_folder(&self, name: &str) -> bool {
        self.cover(name, |starts| prefix::covers_all(starts, &format!("{name}/")))
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_runtime::prefix;
    use zephyrfs_tls::{Grant, Permission, Role};

    use super::Rights;
    use crate::base::Identity;

    fn rights(grants: &[(Role, &[&str])]) -> Rights {
        let mut identity = Identity::of_certificate("x", &[], "1", None);
        for (role, written) in grants {
            let written = Vec::from_iter(written.iter().map(|text| (*text).to_owned()));
            let prefixes = prefix::to_starts(&written).unwrap();
            identity.grants.push(Grant {
                role: *role,
                prefixes,
            });
        }
        Rights::of(Some(&identity), Permission::UseKeys)
    }

    #[test]
    fn only_users_have_rights_on_keys() {
        assert!(!Rights::of(None, Permission::UseKeys).cover_file("a/f"));
        for role in [Role::Node, Role::JoinedNode, Role::Invitation, Role::Gateway] {
            assert!(!rights(&[(role, &[])]).cover_file("a/f"), "{role:?}");
            assert!(
                !rights(&[(role, &[]), (Role::Client, &["b"])]).cover_part_of("a"),
                "{role:?}"
            );
        }
        for role in [Role::Viewer, Role::Client, Role::Operator] {
            assert!(rights(&[(role, &[])]).cover_file("enc1-"), "{role:?}");
        }
    }

    #[test]
    fn prefix_opens_only_the_names_that_it_touches() {
        for (written, name, covers_part, covers_folder) in [
            ("anna", "anna", true, true),
            ("anna/", "anna", true, true),
            ("anna/shared/", "anna", true, false),
            ("an*", "anna", true, true),
            ("anna", "annabel", false, false),
            ("annabel", "anna", false, false),
            ("anna", "/anna", false, false),
            ("enc*", "enc1-", false, false),
        ] {
            let rights = rights(&[(Role::Client, &[written])]);
            assert_eq!(rights.cover_part_of(name), covers_part, "{written} {name}");
            assert_eq!(rights.cover_folder(name), covers_folder, "{written} {name}");
        }
        assert!(!rights(&[(Role::Client, &["enc*"])]).cover_file("enc1-k1-2"));
    }
}
