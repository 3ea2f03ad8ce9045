//! `coordinator policy`: copies, retention and quotas by prefix.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use zephyrfs_client::Api;
use zephyrfs_client::api::ApiCall;
use zephyrfs_proto::coordinator::{
    ChangePolicyResponse, FilePolicy, ListPoliciesResponse, PolicyEffect, SetPolicyRequest, VersionSettings,
};
use zephyrfs_runtime::duration;
use zephyrfs_runtime::prefix::Prefix;

use crate::arguments::{ClientArgs, WriteArgs};
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::{display, question, values};

/// Value that clears a setting.
const DEFAULT: &str = "default";

/// A dry run reads all files below the prefix.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(30);

/// A longer lock may be a slip of the unit.
const USUAL_LOCK: Duration = Duration::from_hours(366 * 24);

/// Set the copies, the retention, the locks, the expiry and the quota of folders
#[derive(Debug, Args)]
pub(crate) struct PolicyCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: PolicyAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyAction {
    /// Create or change a policy; it applies to existing files too
    ///
    /// Omitted settings are unchanged. `default` inherits the value from a shorter prefix or the configuration.
    #[command(group(ArgGroup::new("settings").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        change: ChangeArgs,
        /// Number of copies of each chunk
        #[arg(long, value_name = "N", value_parser = copies, group = "settings")]
        copies: Option<u32>,
        /// Keep large chunks as shards, any N of which restore them; they survive as many failures as the copies, in less space. 1 for whole copies
        #[arg(long, value_name = "N", value_parser = data_shards, group = "settings")]
        data_shards: Option<u32>,
        /// Time for which deleted and replaced files can be restored, such as 30d; 0s for none
        #[arg(long, value_name = "DURATION", value_parser = lifetime, group = "settings")]
        keep_deleted: Option<String>,
        /// Delete files this long after their last write, move, copy or restore, such as 90d; they can be restored like deleted ones
        #[arg(long, value_name = "DURATION", value_parser = lifetime, group = "settings")]
        expire_after: Option<String>,
        /// Refuse new files that their client has not encrypted
        #[arg(long, value_parser = ["required", "optional", DEFAULT], group = "settings")]
        encryption: Option<String>,
        /// Let everybody read the current files of this folder through gateways, but not list them; `on` leaves out encrypted files
        #[arg(long, value_parser = ["on", "including-encrypted", "off", DEFAULT], group = "settings")]
        public: Option<String>,
        /// Maximum size of the files, without their copies and deleted versions
        #[arg(long, value_name = "SIZE", value_parser = quota, group = "settings")]
        quota: Option<i64>,
        /// Room for deleted and replaced versions, besides what the files leave of the quota; by default it equals the quota
        #[arg(long, value_name = "SIZE", value_parser = quota, group = "settings")]
        history_budget: Option<i64>,
        #[command(flatten)]
        versions: Box<VersionArgs>,
    },
    /// List the policies with their usage
    List,
    /// Remove a policy; its files follow a shorter prefix or the configuration
    Remove(ChangeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    /// Folder or file, such as photos; / for all files; 'photos*' for all ids that start with photos
    #[arg(value_parser = prefix)]
    prefix: String,
    /// Change nothing, and show the bytes that would be copied, deleted or saved, and the files that would expire
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before the retention of existing versions is cut short, private files inherit public access, or locks last over a year
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    write: WriteArgs,
}

#[derive(Debug, Args)]
pub(crate) struct VersionArgs {
    /// Lock each new version for this time, such as 30d; it can be replaced or deleted, but stays restorable; 0s for no lock
    #[arg(long, value_name = "DURATION", value_parser = lifetime, group = "settings")]
    lock_for: Option<String>,
    /// Operators can bypass a governance lock, which is the default; no one can end a compliance lock early
    #[arg(long, value_parser = ["governance", "compliance", DEFAULT], group = "settings")]
    lock_mode: Option<String>,
    /// Show earlier versions to S3 clients, and keep them; `lockable` also lets clients lock them
    #[arg(long, value_parser = ["on", "lockable", "suspended", "off", DEFAULT], group = "settings")]
    versioning: Option<String>,
    /// Time for which S3 shows an earlier version, such as 90d; by default for ever
    #[arg(long, value_name = "DURATION", value_parser = lifetime, group = "settings")]
    keep_versions: Option<String>,
    /// Longest lock that others than operators may ask for; by default a year
    #[arg(long, value_name = "DURATION", value_parser = lifetime, group = "settings")]
    max_lock: Option<String>,
}

impl VersionArgs {
    /// Asks before files get locks that no one may be able to end for years.
    fn confirm_long_lock(&self) -> Result<(), CliError> {
        let span = self.lock_for.as_deref().and_then(duration::parse);
        let Some(span) = span.filter(|span| *span > USUAL_LOCK) else {
            return Ok(());
        };
        let risk = format!(
            "locks each new version for {} days, and no one can end a compliance lock early",
            span.as_secs() / 86_400
        );
        confirm(&risk)
    }

    fn into_request(self) -> Option<VersionSettings> {
        let choice = |text: Option<String>| text.map(|text| text.replace(DEFAULT, ""));
        let settings = VersionSettings {
            versioning: choice(self.versioning),
            keep_versions: self.keep_versions,
            lock_for: self.lock_for,
            lock_mode: choice(self.lock_mode),
            max_lock: self.max_lock,
        };
        (settings != VersionSettings::default()).then_some(settings)
    }
}

/// An empty argument is more likely an unset variable than a wish to change all files.
fn prefix(text: &str) -> Result<String, String> {
    if text == "/" {
        Ok(String::new())
    } else {
        values::id(text)
    }
}

fn copies(text: &str) -> Result<u32, String> {
    let copies = if text == DEFAULT {
        Some(0)
    } else {
        text.parse().ok().filter(|copies| *copies > 0)
    };
    copies.ok_or_else(|| format!("it must be at least 1, or `{DEFAULT}`"))
}

fn data_shards(text: &str) -> Result<u32, String> {
    copies(text).map_err(|_| {
        format!("it must be a number, or `{DEFAULT}`; for the layout 4+2, use --copies 3 --data-shards 4")
    })
}

fn lifetime(text: &str) -> Result<String, String> {
    if text == DEFAULT {
        Ok(String::new())
    } else {
        values::with_unit(text).map(duration::to_text)
    }
}

fn quota(text: &str) -> Result<i64, String> {
    if text == DEFAULT {
        Ok(0)
    } else {
        values::size(text).map(|size| size.as_u64().cast_signed())
    }
}

impl PolicyAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        match self {
            Self::List => session.show(session.api().policies(), render_all).await,
            Self::Set {
                change:
                    ChangeArgs {
                        prefix,
                        dry_run,
                        yes,
                        write,
                    },
                copies,
                data_shards,
                keep_deleted,
                expire_after,
                encryption,
                public,
                quota,
                history_budget,
                versions,
            } => {
                if !dry_run && !yes {
                    versions.confirm_long_lock()?;
                }
                let changes_listing = versions.keep_versions.is_some();
                let encryption = encryption.map(|rule| rule.replace(DEFAULT, ""));
                let body = SetPolicyRequest {
                    prefix,
                    copies,
                    keep_deleted,
                    expire_after,
                    encryption,
                    public: public.map(|value| value.replace(DEFAULT, "")),
                    is_lifecycle_rule: false,
                    data_shards,
                    quota,
                    history_budget,
                    versions: versions.into_request(),
                    dry_run,
                };
                let is_risky =
                    body.keep_deleted.is_some() || changes_listing || body.public.as_deref() == Some("");
                if is_risky && !dry_run && !yes {
                    let trial = SetPolicyRequest {
                        dry_run: true,
                        ..body.clone()
                    };
                    let trial = api_for_change(session, true).set_policy(&trial);
                    confirm_risks(trial, session).await?;
                }
                let change = api_for_change(session, dry_run).set_policy(&body);
                session.show(change.with_key(write.key()), render_change).await
            }
            Self::Remove(ChangeArgs {
                prefix,
                dry_run,
                yes,
                write,
            }) => {
                if !dry_run && !yes {
                    let trial = api_for_change(session, true).remove_policy(&prefix, true);
                    confirm_risks(trial, session).await?;
                }
                let change = api_for_change(session, dry_run).remove_policy(&prefix, dry_run);
                session.show(change.with_key(write.key()), render_change).await
            }
        }
    }
}

fn api_for_change(session: &mut Session<'_>, dry_run: bool) -> Api {
    if dry_run {
        session.set_default_timeout(DRY_RUN_TIMEOUT);
    }
    session.api()
}

/// Sends the dry run of a change, and asks the operator if it cuts the retention of versions short, or publishes files.
async fn confirm_risks(
    trial: ApiCall<'_, ChangePolicyResponse>,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let effect = match session.send(trial).await {
        Ok(response) => response.read()?.effect,
        // The change itself reports that, unless it repeats an earlier one.
        Err(CliError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let Some(effect) = effect.filter(|effect| effect.needs_confirmation) else {
        return Ok(());
    };
    confirm(&describe_risks(&effect))
}

fn confirm(risks: &str) -> Result<(), CliError> {
    if question::confirm(&format!("This {risks}. Continue?")) {
        return Ok(());
    }
    Err(CliError::Rejected(format!(
        "this {risks}. Nothing was changed; to confirm, add --yes"
    )))
}

/// Says why a change needs a confirmation. The text lacks its subject.
fn describe_risks(effect: &PolicyEffect) -> String {
    let mut risks = Vec::new();
    if effect.published_files > 0 {
        let bound = if effect.is_complete { "" } else { "at least " };
        let plural = if effect.published_files == 1 { "" } else { "s" };
        risks.push(format!(
            "makes {bound}{} private file{plural} public",
            effect.published_files
        ));
    }
    if effect.shortened_versions > 0 {
        risks.push(format!("shortens the retention: {}", describe_shortening(effect)));
    }
    if risks.is_empty() {
        return "may end versions earlier or make files public; not all files could be examined".to_owned();
    }
    risks.join(", and ")
}

fn describe_shortening(effect: &PolicyEffect) -> String {
    let bound = if effect.is_complete { "" } else { "at least " };
    let plural = if effect.shortened_versions == 1 { "" } else { "s" };
    let soon = match effect.expiring_files {
        0 => String::new(),
        count => format!(", {count} of them by {}", display::time(effect.ends_at)),
    };
    format!(
        "{bound}{} version{plural} ({}) would be destroyed earlier than planned{soon}",
        effect.shortened_versions,
        display::size(effect.shortened_bytes)
    )
}

fn render_change(
    ChangePolicyResponse {
        message,
        policy,
        effect,
        notes,
        ..
    }: ChangePolicyResponse,
) -> String {
    let is_unused = effect.is_none()
        && policy
            .as_ref()
            .is_some_and(|policy| policy.files == 0 && policy.history_bytes == 0 && !policy.is_pending);
    let mut text = policy.map_or_else(String::new, |policy| render_list(vec![policy]) + "\n");
    if is_unused {
        text += "No current files fall under this policy. Check the prefix if you expected some.\n";
    }
    if let Some(effect) = effect {
        let bound = if effect.is_complete { "" } else { "at least " };
        text += &table::fields([
            (
                "Would copy",
                format!("{bound}{}", display::size(effect.bytes_to_copy)),
            ),
            (
                "Would delete",
                format!("{bound}{}", display::size(effect.bytes_to_delete)),
            ),
            (
                "Deleted files that would expire",
                format!("{bound}{}", effect.expiring_files),
            ),
            (
                "Current files that would expire",
                format!("{bound}{}", effect.expiring_current_files),
            ),
        ]);
        text += &render_conversion(&effect, &notes, bound);
        if effect.needs_confirmation {
            text += &format!("The change {}.\n", describe_risks(&effect));
        }
        if effect.expiring_files + effect.expiring_current_files > 0 && effect.ends_at > 0 {
            text += &format!("They would expire by {}.\n", display::time(effect.ends_at));
        }
    }
    text + &display::outcome(message, String::new)
}

/// Describes what a change would do to chunks with shards. `bound` precedes the sizes.
fn render_conversion(effect: &PolicyEffect, notes: &[String], bound: &str) -> String {
    if effect.nodes_needed == 0 && effect.conversion_traffic == 0 && effect.bytes_saved == 0 {
        return String::new();
    }
    let space = if effect.bytes_saved < 0 {
        "Conversion would take up"
    } else {
        "Conversion would save"
    };
    let mut fields = vec![
        (
            space,
            format!("{bound}{}", display::size(effect.bytes_saved.saturating_abs())),
        ),
        (
            "Traffic between nodes",
            format!("{bound}{}", display::size(effect.conversion_traffic)),
        ),
    ];
    if effect.nodes_needed > 0 {
        let needed = effect.nodes_needed;
        fields.push((
            "Nodes needed",
            format!("{needed}, and one more to replace a lost one"),
        ));
    }
    let notes = notes.iter().map(|note| display::escaped(note) + "\n");
    format!("\n{}{}", table::fields(fields), notes.collect::<String>())
}

fn render_all(list: ListPoliciesResponse) -> String {
    let table = render_list(list.items);
    if list.shared_history_bytes == 0 {
        return table;
    }
    let size = match list.shared_history_budget {
        0 => display::size(list.shared_history_bytes),
        budget => display::usage(list.shared_history_bytes, budget),
    };
    format!("{table}\nHistory of the folders without a quota: {size}\n")
}

/// Returns the size of a policy's versions, and the room that they have if the policy limits it.
fn history(policy: &FilePolicy) -> String {
    let size = display::size(policy.history_bytes);
    let room = match (policy.quota, policy.history_budget) {
        (0, 0) => return size,
        (0, budget) => budget,
        (quota, 0) => quota.saturating_add(quota).saturating_sub(policy.used_bytes),
        (quota, budget) => quota.saturating_add(budget).saturating_sub(policy.used_bytes),
    };
    format!("{size} of {}", display::size(room.max(0)))
}

/// Names the settings for versions and locks like their options.
fn describe_versions(settings: VersionSettings) -> String {
    let span = |text: Option<String>| text.map(|text| display::duration_text(&text));
    let word = |text: Option<String>| text.map(|text| display::text(&text));
    let values = [
        ("versioning", word(settings.versioning)),
        ("keep-versions", span(settings.keep_versions)),
        ("lock-for", span(settings.lock_for)),
        ("lock-mode", word(settings.lock_mode)),
        ("max-lock", span(settings.max_lock)),
    ];
    let named = values
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    named.collect::<Vec<_>>().join(", ")
}

fn render_list(policies: Vec<FilePolicy>) -> String {
    let mut header = vec![
        ("PREFIX", Align::Left),
        ("COPIES", Align::Right),
        ("KEEP DELETED", Align::Right),
        ("QUOTA", Align::Right),
        ("USED", Align::Right),
        ("FILES", Align::Right),
        ("STATE", Align::Left),
        ("EXPIRE AFTER", Align::Right),
        ("ENCRYPTION", Align::Left),
        ("PUBLIC", Align::Left),
        ("DATA SHARDS", Align::Right),
        ("HISTORY", Align::Right),
    ];
    let has_versions = policies.iter().any(|policy| policy.versions.is_some());
    header.extend(has_versions.then_some(("VERSIONS AND LOCKS", Align::Left)));
    let state = |policy: &FilePolicy| match policy.quota {
        _ if policy.is_pending => "being applied",
        1.. if policy.used_bytes > policy.quota => "over quota",
        _ => "applied",
    };
    let count = |count: u32| match count {
        1.. => count.to_string(),
        0 => display::EMPTY.to_owned(),
    };
    let row = |policy: FilePolicy| {
        let quota = match policy.quota {
            1.. => display::size(policy.quota),
            _ => display::EMPTY.to_owned(),
        };
        let prefix = Prefix::of_policy(&policy.prefix, policy.includes_file).to_string();
        let mut cells = vec![
            display::text(if prefix.is_empty() { "/" } else { &prefix }),
            count(policy.copies),
            display::duration_text(&policy.keep_deleted),
            quota,
            display::size(policy.used_bytes),
            policy.files.to_string(),
            state(&policy).to_owned(),
            display::duration_text(&policy.expire_after)
                + if policy.is_lifecycle_rule { " (S3)" } else { "" },
            display::text(&policy.encryption),
            display::text(&policy.public),
            count(policy.data_shards),
            history(&policy),
        ];
        if has_versions {
            cells.push(
                policy
                    .versions
                    .map_or_else(|| display::EMPTY.to_owned(), describe_versions),
            );
        }
        cells
    };
    table::rows(&header, policies.into_iter().map(row))
}
