//! Finds the policy that a written prefix means.

use zephyrfs_core::command::ChangePolicy;
use zephyrfs_core::row::{Coverage, Policies, PolicyRow, Publicity};
use zephyrfs_runtime::prefix::Prefix;

use crate::base::ServiceError;
use crate::base::validate::invalid;

/// Returns the policy that is in force for exactly this start.
fn in_force<'p>(policies: &'p Policies, start: &str) -> Option<&'p PolicyRow> {
    let row = policies.0.get(&policies.spelling_of(start))?;
    (!row.is_removed()).then_some(row)
}

fn refuse<T>(reason: String) -> Result<T, ServiceError> {
    Err(ServiceError::ClusterRefused { reason })
}

/// Replaces the prefix of a request by that of its policy.
pub(super) fn resolve(change: &mut ChangePolicy, policies: &Policies) -> Result<(), ServiceError> {
    let (start, coverage) = meaning(change, policies)?;
    // A raw `photos` would also publish `photos-private/`.
    let is_folder = start.ends_with('/') && !start.trim_matches('/').is_empty();
    if change.public.flatten() > Some(Publicity::Off) && !is_folder {
        return invalid(
            "prefix",
            "only a folder can be public; name one, and end it with a slash",
        );
    }
    change.prefix = policies.spelling_of(&start);
    change.coverage = coverage;
    Ok(())
}

/// A name and a raw prefix with the same text never both have a policy, so that no command changes the wrong one.
fn meaning(change: &ChangePolicy, policies: &Policies) -> Result<(String, Coverage), ServiceError> {
    let written = change.prefix.as_str();
    let is_stored = in_force(policies, written).is_some_and(|row| row.coverage == Coverage::Start);
    if is_stored {
        return Ok((written.to_owned(), Coverage::Start));
    }
    // S3 defines the prefix of a rule as raw.
    let prefix = if change.is_lifecycle_rule {
        Prefix::of_start(written)
    } else {
        Prefix::parse(written)
    };
    match prefix {
        Prefix::Folder(folder) => Ok((folder.to_owned(), Coverage::Start)),
        Prefix::Name(name) if in_force(policies, name).is_some() => refuse(format!(
            "there is a policy for {name}*; write {name}* to change or remove it, or {name}/ for the folder"
        )),
        Prefix::Name(name) => {
            let folder = format!("{name}/");
            let coverage = match in_force(policies, &folder) {
                Some(_) => Coverage::Start,
                None => Coverage::Name,
            };
            Ok((folder, coverage))
        }
        Prefix::Raw(start) => {
            if in_force(policies, &format!("{start}/")).is_some_and(|row| row.coverage == Coverage::Name) {
                return refuse(format!(
                    "there is a policy for {start}; write {start} to change it, or remove it before you set one for {start}*"
                ));
            }
            // A request may end a rule without saying that it is one.
            let coverage = if change.is_lifecycle_rule {
                Coverage::Start
            } else {
                Coverage::Raw
            };
            Ok((start.to_owned(), coverage))
        }
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::command::ChangePolicy;
    use zephyrfs_core::id::{FileId, RequestId};
    use zephyrfs_core::row::Coverage::{self, Name, Raw, Start};
    use zephyrfs_core::row::{Policies, PolicyRow};
    use zephyrfs_runtime::prefix::END;

    use super::resolve;

    fn resolved(written: &str) -> Option<(String, Coverage)> {
        let mut policies = Policies::default();
        for (start, coverage) in [("old", Start), ("old/*", Start), ("raw", Raw), ("named/", Name)] {
            let mut row = PolicyRow::new(RequestId::from_bytes([0; 16]));
            row.settings.copies = Some(2);
            row.coverage = coverage;
            policies.0.insert(start.to_owned(), row);
        }
        let mut change = ChangePolicy {
            prefix: written.to_owned(),
            ..ChangePolicy::default()
        };
        resolve(&mut change, &policies).ok()?;
        Some((change.prefix, change.coverage))
    }

    #[test]
    fn written_prefix_means_a_folder_unless_it_names_a_stored_policy() {
        for (written, start, coverage) in [
            ("new", "new/", Name),
            ("new/", "new/", Start),
            ("new/*", "new/", Start),
            ("new*", "new", Raw),
            ("old", "old", Start),
            ("/old", "old", Start),
            ("old*", "old", Raw),
            ("old/", "old/", Start),
            ("old/*", "old/*", Start),
            ("raw*", "raw", Raw),
            ("named", "named/", Start),
            ("named/", "named/", Start),
        ] {
            assert_eq!(resolved(written), Some((start.to_owned(), coverage)), "{written}");
        }
        for ambiguous in ["raw", "named*"] {
            assert_eq!(resolved(ambiguous), None, "{ambiguous}");
        }
    }

    #[test]
    fn start_of_one_file_selects_its_versions() {
        assert_eq!(FileId::from("f").staged_prefix(), format!("f{END}"));
    }
}
