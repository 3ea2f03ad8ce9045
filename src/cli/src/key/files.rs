//! `coordinator key files`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use zephyrfs_client::{EncryptionKey, KeyUse};

use super::{KeyArgs, StoredPath};
use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};

/// Options of `key files`.
#[derive(Debug, Args)]
pub(super) struct FilesArgs {
    #[command(flatten)]
    path: StoredPath,
    /// List only what needs the key with this id, which follows zfk1_ in its file [default: any own key but the first --encryption-key]
    #[arg(long, value_name = "ID", value_parser = key_id)]
    key_id: Option<String>,
    /// Maximum number of files and versions to list; the summary counts all
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    limit: u32,
    #[command(flatten)]
    keys: KeyArgs,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

fn key_id(text: &str) -> Result<String, String> {
    let digits = text.strip_prefix('k').unwrap_or(text);
    if digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    Err("it must be the 16 hex digits between the underscores in the key's file, with their k if the cluster keeps it".to_owned())
}

/// Stands for all keys of the cluster. It has one for each top-level name, and the user need not keep any of them.
const CLUSTER: &str = "cluster";

fn is_of_cluster(key_id: &str) -> bool {
    key_id.starts_with('k')
}

/// Everything that needs one key.
#[derive(Default, Serialize)]
struct KeySummary {
    /// `None` for content that is not encrypted, and [`CLUSTER`] for the keys of the cluster that the user has not named.
    key_id: Option<String>,
    /// The --encryption-key that has this id.
    key_file: Option<String>,
    files: u64,
    /// Bytes of the current files.
    size: u64,
    versions: u64,
    /// Unix seconds; 0 for never.
    last_version_expires_at: Option<i64>,
}

impl KeySummary {
    fn count(&mut self, file: &KeyUse) {
        if file.version.is_some() {
            self.versions += 1;
            let expiries = [self.last_version_expires_at, file.expires_at]
                .into_iter()
                .flatten();
            self.last_version_expires_at = expiries.max_by_key(|expiry| (*expiry == 0, *expiry));
        } else {
            self.files += 1;
            self.size = self.size.saturating_add(file.size);
        }
    }
}

/// Result of the command.
#[derive(Serialize)]
struct Usage {
    keys: Vec<KeySummary>,
    items: Vec<KeyUse>,
    is_truncated: bool,
}

pub(super) async fn run(args: FilesArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let path = args.path.resolve(session).await?;
    let keys = args.keys.read()?;
    // A key that the user has named gets a row even if nothing needs it, because that is the answer they wait for.
    let mut summaries = BTreeMap::<Option<String>, KeySummary>::new();
    for (key, file) in keys.iter().zip(&args.keys.encryption_key) {
        let summary = summaries.entry(Some(key.id().to_owned())).or_default();
        summary.key_file = Some(file.display().to_string());
    }
    if args.key_id.is_some() {
        summaries.entry(args.key_id.clone()).or_default();
    }

    let current_key = keys.first().map(EncryptionKey::id);
    let is_listed = |file: &KeyUse| match args.key_id {
        Some(_) => file.key_id == args.key_id,
        None => file
            .key_id
            .as_deref()
            .is_some_and(|id| !is_of_cluster(id) && Some(id) != current_key),
    };
    let mut items = Vec::new();
    let mut is_truncated = false;
    let mut is_empty = true;
    let add = |file: KeyUse| {
        is_empty = false;
        let row = match &file.key_id {
            Some(id) if is_of_cluster(id) && !summaries.contains_key(&file.key_id) => {
                Some(CLUSTER.to_owned())
            }
            id => id.clone(),
        };
        summaries.entry(row).or_default().count(&file);
        if !is_listed(&file) {
            return;
        }
        if items.len() < args.limit as usize {
            items.push(file);
        } else {
            is_truncated = true;
        }
    };
    session.catalogue()?.key_uses(&path, add).await?;
    // After a typo, an empty list would suggest that no key is needed.
    if is_empty && !path.is_empty() {
        let path = display::escaped(&path);
        return Err(CliError::NotFound(format!(
            "there are no files or versions in {path}"
        )));
    }

    let with_id = |(key_id, summary)| KeySummary { key_id, ..summary };
    let usage = Usage {
        keys: summaries.into_iter().map(with_id).collect(),
        items,
        is_truncated,
    };
    session.output.result(&usage, |usage| render(usage, &path))?;
    let has_own_key = |key: &KeySummary| key.key_id.as_deref().is_some_and(|id| id != CLUSTER);
    if !path.is_empty() && usage.keys.iter().any(has_own_key) {
        session
            .output
            .note("other files may need these keys too; before you discard one, run this without a path");
    }
    if is_truncated {
        session
            .output
            .note("more items available: increase --limit, or name a folder");
    }
    Ok(())
}

fn render(usage: &Usage, path: &str) -> String {
    let summary = render_summary(&usage.keys, path);
    if usage.items.is_empty() {
        return summary;
    }
    format!("{}\n{summary}", render_items(&usage.items))
}

fn render_items(items: &[KeyUse]) -> String {
    let header = [
        ("FILE", Align::Left),
        ("SIZE", Align::Right),
        ("KEY", Align::Left),
        ("VERSION", Align::Left),
        ("EXPIRES", Align::Left),
    ];
    let row = |file: &KeyUse| {
        vec![
            display::text(&file.id),
            size(file.size),
            display::optional(file.key_id.as_deref()),
            display::text(file.version.as_deref().unwrap_or("current")),
            file.expires_at
                .map_or_else(|| display::EMPTY.to_owned(), display::expiry),
        ]
    };
    table::rows(&header, items.iter().map(row))
}

fn render_summary(keys: &[KeySummary], path: &str) -> String {
    let header = [
        ("KEY", Align::Left),
        ("KEY FILE", Align::Left),
        ("FILES", Align::Right),
        ("SIZE", Align::Right),
        ("VERSIONS", Align::Right),
        ("NEEDED", Align::Left),
    ];
    let row = |key: &KeySummary| {
        let needed = match key.last_version_expires_at {
            _ if key.key_id.is_none() => display::EMPTY.to_owned(),
            _ if key.key_id.as_deref() == Some(CLUSTER) => "the cluster keeps these keys".to_owned(),
            _ if key.files > 0 => "by current files".to_owned(),
            Some(0) => "by versions that do not expire".to_owned(),
            Some(expiry) => format!("until {}", display::time(expiry)),
            None if path.is_empty() => "no".to_owned(),
            None => format!("not in {}", display::text(path)),
        };
        vec![
            display::text(key.key_id.as_deref().unwrap_or("not encrypted")),
            display::optional(key.key_file.as_deref()),
            key.files.to_string(),
            size(key.size),
            key.versions.to_string(),
            needed,
        ]
    };
    table::rows(&header, keys.iter().map(row))
}

fn size(bytes: u64) -> String {
    display::size(bytes.try_into().unwrap_or(i64::MAX))
}
