//! Refuses writes that ask for a safeguard which their route lacks. Ignoring it would do more than the client has asked for.
//! Other unknown fields, parameters and headers are ignored.

use axum::http::request::Parts;

use super::outline::Field;
use super::query::QueryPairs;
use crate::auth::Operation;
use crate::rest::api_error::ApiError;

/// Names for a dry run and for conditions, in our API and in others. Case, `-` and `_` do not matter.
const DRY_RUNS: [&str; 8] = [
    "dryrun",
    "dry",
    "preview",
    "simulate",
    "validateonly",
    "checkonly",
    "whatif",
    "noop",
];
const CONDITIONS: [&str; 9] = [
    "replaces",
    "ifmatch",
    "ifnonematch",
    "ifnotexists",
    "ifunmodifiedsince",
    "expectedhash",
    "noclobber",
    "nooverwrite",
    "createonly",
];

/// Place of a name in a request.
#[derive(Clone, Copy)]
enum Place<'t> {
    Header,
    Query,
    /// As [`Field::list`].
    Body(&'t str),
}

fn is_supported(operation: Operation, place: Place<'_>, name: &str) -> bool {
    matches!(
        (operation.name, place, name),
        (
            "RegisterFile" | "RegisterFiles" | "DeleteFile",
            Place::Header,
            "if-match" | "if-none-match"
        ) | (
            "RegisterFile" | "RestoreFile" | "ComposeFile",
            Place::Body(""),
            "replaces"
        ) | ("RegisterFiles", Place::Body("files"), "replaces")
            | (
                "BeginUploads" | "CommitUploads",
                Place::Body("uploads"),
                "replaces"
            )
            | ("SetPolicy" | "ComposeFile", Place::Body(""), "dry_run")
            | ("RemovePolicy", Place::Query, "dry_run")
    )
}

/// Checks the query and the headers.
pub(super) fn check_head(operation: Operation, head: &Parts) -> Result<(), ApiError> {
    for (name, value) in &head.headers {
        check(
            operation,
            Place::Header,
            name.as_str(),
            value.to_str().unwrap_or_default(),
        )?;
    }
    for (name, value) in QueryPairs::new(head.uri.query().unwrap_or_default()).encoded() {
        // It may be meant to limit the access.
        if matches!(
            operation.name,
            "CreateToken" | "CreateInvitation" | "IssueTickets"
        ) {
            return Err(ApiError::invalid(format!(
                "{name}: is not a parameter; send all fields in the body"
            )));
        }
        check(operation, Place::Query, name, value)?;
    }
    Ok(())
}

/// Checks a field of the body.
pub(super) fn check_field(operation: Operation, field: &Field<'_>) -> Result<(), ApiError> {
    check(operation, Place::Body(field.list), field.name, field.value)
}

fn check(operation: Operation, place: Place<'_>, name: &str, value: &str) -> Result<(), ApiError> {
    let is_one_of = |words: &[&str]| {
        let letters = name
            .trim_start_matches("x-")
            .bytes()
            .filter(|byte| !b"-_".contains(byte))
            .map(|byte| byte.to_ascii_lowercase());
        words.iter().any(|word| letters.clone().eq(word.bytes()))
    };
    let says = |words: &[&str]| {
        let word = value
            .trim_start()
            .split([',', '&', '}', ' ', '\t', '\r', '\n'])
            .next()
            .unwrap_or_default();
        words
            .iter()
            .any(|other| word.trim_matches('"').eq_ignore_ascii_case(other))
    };
    let is_deletion = operation.name == "DeleteFile" && !matches!(place, Place::Header);
    let (is_wanted, advice) = if is_one_of(&DRY_RUNS) {
        (
            !says(&["false", "0", "no", "null"]),
            "only policies and compositions have `dry_run`: in the body of POST, or in the query of DELETE",
        )
    } else {
        let is_condition = is_one_of(&CONDITIONS)
            || is_deletion && is_one_of(&["version", "versionid", "uploadid", "hash", "filehash"]);
        let is_wanted = is_condition && !says(&["false", "null"])
            || is_one_of(&["overwrite", "replace"]) && !says(&["true", "1", "yes", "null"]);
        (
            is_wanted,
            "conditions are supported only for files: as the field `replaces` of a file, or as the header If-Match of a registration or deletion",
        )
    };
    if !is_wanted || operation.is_read() || is_supported(operation, place, name) {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "{name:.100}: is not supported here, so nothing was changed; {advice}"
    )))
}
