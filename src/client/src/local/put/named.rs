//! Has the coordinator apply its rules to the paths that the user has named, before anything is stored.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream};
use zephyrfs_api_client::{Cause, ClientError};
use zephyrfs_proto::coordinator::WriteRules;

use super::local_files::LocalFiles;
use crate::catalog::folders::REQUESTS;
use crate::catalog::rules::encryption::{folder_of, is_refused_lookup};
use crate::content::attributes::Kind;
use crate::put::options::StoreOptions;
use crate::put::writer::{MAX_SMALL_FILE, Writer};
use crate::report::Report;

/// Returns true if reading the content costs less than asking first. Its begin then has the rules.
pub(super) fn is_one_small_file(local: &LocalFiles, options: &StoreOptions) -> bool {
    let is_usual = options.chunk_size.is_none() && !options.content_defined_chunks && !options.dry_run;
    let is_small =
        matches!(&local.files[..], [file] if file.kind() == Kind::File && file.size <= MAX_SMALL_FILE);
    is_usual && is_small && local.folders.is_empty() && local.failures.is_empty()
}

fn names_of(writer: &Writer, local: &LocalFiles) -> &'static str {
    match (local.has_literal_id, writer.options.refuse_name_of_folder) {
        (false, _) => WriteRules::PATHS,
        (true, true) => WriteRules::LITERAL,
        (true, false) => "",
    }
}

/// Returns the rules for each file of a call. A mirror may exchange a file for a folder, so calls with folders have none.
pub(super) fn rules_of_files(writer: &Writer, local: &LocalFiles) -> Option<WriteRules> {
    let are_named = local.folders.is_empty() && local.files.iter().all(|file| file.id.is_some());
    are_named.then(|| writer.rules_with(names_of(writer, local)))
}

/// Returns the ids of the paths that the user has named.
pub(super) fn ids(local: &LocalFiles) -> Vec<String> {
    let folders: BTreeSet<&str> = local
        .folders
        .iter()
        .map(|folder| folder.prefix.as_str())
        .collect();
    let is_in_folder = |id: &str| {
        id.trim_end_matches('/')
            .match_indices('/')
            .any(|(slash, _)| folders.contains(&id[..=slash]))
    };
    local
        .files
        .iter()
        .filter_map(|file| file.id.clone().filter(|id| !is_in_folder(id)))
        .collect()
}

/// Applies rules to one id. If the caller may not write it, its upload says so.
pub(super) async fn check(writer: &Writer, id: &str, rules: WriteRules) -> Result<(), ClientError> {
    match writer.check(id, rules).await {
        Err(error) if is_refused_lookup(&error) => Ok(()),
        checked => checked.map(drop),
    }
}

/// Turns the files whose names are taken into failures. Any other refusal ends the call.
pub(super) async fn check_all(writer: &Writer, local: &mut LocalFiles) -> Result<(), ClientError> {
    let has_content = local.files.iter().any(|file| file.kind() == Kind::File);
    let names = names_of(writer, local);
    let mut compared_folders = BTreeSet::new();
    let mut checks = Vec::new();
    for id in ids(local) {
        let is_folder = id.ends_with('/');
        // The comparison with a stored folder finds what is in its way.
        let mut rules = writer.rules_with(if is_folder { WriteRules::LITERAL } else { names });
        rules.compares_keys &=
            has_content && (is_folder || compared_folders.insert(folder_of(&id).map(str::to_owned)));
        checks.push((id, rules));
    }
    let check_one = |(id, rules): (String, WriteRules)| async move {
        let checked = check(writer, &id, rules).await;
        (id, checked)
    };
    // The answers keep their order, so that an error does not depend on which arrives first.
    let mut answers = stream::iter(checks).map(check_one).buffered(REQUESTS).boxed();
    let mut taken = BTreeMap::new();
    while let Some((id, checked)) = answers.next().await {
        match checked {
            Err(error) if is_clash_of_one_file(writer, &error) => drop(taken.insert(id, as_refusal(error))),
            checked => checked.map_err(as_refusal)?,
        }
    }

    // One file can be in the way of many.
    let mut reported = BTreeSet::new();
    local.files.retain(|file| {
        let Some(error) = file.id.as_ref().and_then(|id| taken.remove(id)) else {
            return true;
        };
        if reported.insert(error.to_string()) {
            local.failures.push((file.path.display().to_string(), error));
        }
        false
    });
    Ok(())
}

/// Gives the refusals of begins and commits the form that [`check_all`] gives them.
pub(super) fn settle_refusals(writer: &Writer, report: &mut Report) -> Result<(), ClientError> {
    let mut failures = Vec::new();
    for (path, error) in std::mem::take(&mut report.failures) {
        let concerns_file =
            is_clash_of_one_file(writer, &error) || is_refused_lookup(&error) || is_local(&error);
        // The first request has failed, so nothing was tried.
        if writer.limits().is_none() && !concerns_file {
            return Err(as_refusal(error));
        }
        failures.push((path, as_refusal(error)));
    }
    report.failures = failures;
    Ok(())
}

const fn is_local(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Io { .. } | ClientError::Changed { .. } | ClientError::NotARegularFile { .. }
    )
}

fn is_clash_of_one_file(writer: &Writer, error: &ClientError) -> bool {
    error.cause() == Some(Cause::NameTaken) && !writer.options.refuse_name_of_folder
}

/// Programs know the refusal by a rule as [`ClientError::Refused`].
pub(super) fn as_refusal(error: ClientError) -> ClientError {
    match error {
        ClientError::Rejected { reason, cause, .. } | ClientError::FileRefused { reason, cause, .. }
            if cause.is_some_and(Cause::is_rule) =>
        {
            ClientError::Refused(reason)
        }
        other => other,
    }
}
