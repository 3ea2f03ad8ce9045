//! `coordinator backup restore`.

use std::collections::BTreeSet;
use std::io::Read;
use std::time::Duration;

use clap::Args;
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_client::read_key;
use zephyrfs_core::revocations::Revocations;
use zephyrfs_core::units::Millis;
use zephyrfs_service::backups::{BackupStore, StoredBackup};
use zephyrfs_service::dump_file::{DumpEntry, DumpReadError, DumpReader};

use super::difference::Difference;
use super::list::stored;
use super::revocations::{RevocationArgs, Search, grants_of_stored, with_shared_files};
use crate::config::{Config, ConfigArgs};
use crate::tools::exchange::{CurrentData, Source, import_rows};
use crate::tools::settings;

/// Name that stands for the newest verified backup.
pub(super) const LATEST: &str = "latest";

/// A cluster at other addresses whose last backup is older than this has moved, and does not run beside the newest one.
const RIVAL_AGE: Millis = Millis::from_seconds(7 * 24 * 3_600);

/// Time for the nodes to offer newer backups. They look for a coordinator every ten seconds.
const NODE_WAIT: Duration = Duration::from_secs(30);

/// Create a new service from a backup in the configured `backup.location`
///
/// Like `coordinator import`, this writes to the storage that the server would use. It must be empty. With the embedded
/// engine, this replica becomes the only member of a new cluster. Others with empty data directories join it.
/// Later revocations stay, as far as the replaced data or a newer backup knows them.
#[derive(Args)]
pub(crate) struct RestoreCommand {
    /// Name from `coordinator backup list`, or `latest` for the newest verified backup
    name: String,
    /// Change nothing, but show what would be lost: compare the backup with the data of the stopped replica or the database
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run, compare with this newer backup instead, for example while the coordinator is running
    #[arg(long, value_name = "NAME", requires = "dry_run")]
    against: Option<String>,
    #[command(flatten)]
    revocations: RevocationArgs,
    #[command(flatten)]
    config: ConfigArgs,
}

impl RestoreCommand {
    /// Restores the backup, or shows what would be lost.
    ///
    /// # Errors
    /// `Config`; `NotFound` if there is no such backup; otherwise as `coordinator import`.
    pub(crate) async fn run(&self, output: &mut Output<'_>) -> Result<(), CliError> {
        let loaded = settings::load(&self.config)?;
        let config = &loaded.config;
        let (store, backups) = stored(config, output).await?;
        let backup = find(&backups, &self.name)?;
        if self.name == LATEST {
            for newer in backups.iter().take_while(|newer| newer.name != backup.name) {
                output.note(&format!(
                    "skipping the newer backup {}, which was not verified or has changed since; name it to try it",
                    display::escaped(&newer.name)
                ));
            }
        }
        let (revocations, kept) = Box::pin(self.later_revocations(config, &store, backup, output)).await?;
        if !self.dry_run {
            if backup.description.is_none() {
                output.note(&format!(
                    "{} was not verified or has changed since; the restore fails if it is damaged",
                    display::escaped(&backup.name)
                ));
            }
            if backup
                .description
                .as_ref()
                .is_some_and(|description| description.is_stale)
            {
                output.note("this backup may lack acknowledged writes, because its replica had no leader");
            }
            output.note(&format!(
                "restoring {} of {}{}",
                display::escaped(&backup.name),
                display::timestamp(backup.created_at()),
                backup
                    .description
                    .as_ref()
                    .map_or_else(String::new, |description| format!(
                        ", with {} file{}",
                        description.files,
                        if description.files == 1 { "" } else { "s" }
                    ))
            ));
            let source = Source::new(read(&store, backup)?, backup.bytes).amended(revocations, Vec::new());
            let imported = import_rows(config, source, output).await?;
            return output.text(&(imported + &kept));
        }
        let mut difference = Difference::default();
        each_row(read(&store, backup)?, |row| {
            if let Some(row) = revocations.apply(row) {
                difference.restored(&row);
            }
        })?;
        revocations
            .added_rows()
            .iter()
            .for_each(|row| difference.restored(row));
        let compared = if let Some(name) = &self.against {
            let newer = find(&backups, name)?;
            each_row(read(&store, newer)?, |row| difference.current(&row))?;
            newer.name.clone()
        } else {
            let current = CurrentData::open(config, output)
                .await
                .map_err(|error| match error {
                    CliError::Rejected(reason) => CliError::Rejected(format!(
                        "{reason}; to compare with the newest backup instead, add --against latest"
                    )),
                    error => error,
                })?;
            let location = current.location.clone();
            let mut compare = |row| {
                difference.current(&row);
                true
            };
            current.dump(&mut compare).await?;
            location
        };
        output.text(&format!(
            "Restoring {} of {} instead of {}:\n{}{kept}Nothing was changed.\n",
            display::escaped(&backup.name),
            display::timestamp(backup.created_at()),
            display::escaped(&compared),
            difference.render(),
        ))
    }

    /// Returns the revocations that the backup lacks, and their description.
    async fn later_revocations(
        &self,
        config: &Config,
        store: &BackupStore,
        backup: &StoredBackup,
        output: &mut Output<'_>,
    ) -> Result<(Revocations, String), CliError> {
        if self.revocations.undo_revocations {
            return Ok(Default::default());
        }
        let grants = grants_of_stored(store, backup)?;
        let grants = with_shared_files(grants, || store.read(&backup.name).map_err(super::recover::local))?;
        let mut search =
            Search::begin(config, grants, backup.created_at(), &self.revocations, output).await?;
        // During a dry run, the cluster may still have the port.
        match config
            .backup
            .recovery_key_file
            .as_deref()
            .filter(|_| !self.dry_run)
            .map(read_key)
        {
            Some(Ok(key)) => search.ask_nodes(&key, NODE_WAIT, output).await,
            Some(Err(error)) => output.note(&format!(
                "warning: the backups on the nodes are not compared: {error}"
            )),
            None => {}
        }
        search.finish(|| read(store, backup))
    }
}

/// Returns the backup with this name.
pub(super) fn find<'b>(backups: &'b [StoredBackup], name: &str) -> Result<&'b StoredBackup, CliError> {
    let is_meant = |backup: &&StoredBackup| match name {
        LATEST => backup.description.is_some(),
        // `backup create` prints the name of the file.
        name => backup.name == name || name.strip_suffix(".dump") == Some(&backup.name),
    };
    let backup = backups.iter().find(is_meant).ok_or_else(|| {
        let problem = if name == LATEST && !backups.is_empty() {
            "no backup has a readable description, so name the one that you want".to_owned()
        } else {
            format!("no backup {}", display::escaped(name))
        };
        CliError::NotFound(format!("{problem}; see `coordinator backup list`"))
    })?;
    match doubt_about_newest(backups).filter(|_| name == LATEST) {
        Some((other, reason)) => Err(CliError::Rejected(format!(
            "the newest backup is {}, but {} {reason}; name the one that you want, see `coordinator backup list`",
            display::escaped(&backup.name),
            display::escaped(&other.name)
        ))),
        None => Ok(backup),
    }
}

/// Returns an earlier backup that may be the better one, and the reason.
fn doubt_about_newest(backups: &[StoredBackup]) -> Option<(&StoredBackup, String)> {
    let mut verified = backups
        .iter()
        .filter_map(|backup| Some((backup, backup.description.as_ref()?)));
    let (chosen, newest) = verified.next()?;
    // Without a description, only the size tells. A few files hardly show in it.
    let is_larger = |other: &&StoredBackup| {
        other.description.is_none()
            && (newest.files == 0 && other.bytes > chosen.bytes || other.bytes / 2 > chosen.bytes)
    };
    if let Some(other) = backups.iter().find(is_larger) {
        let reason = format!(
            "may have more than its {} files, and has no readable description",
            newest.files
        );
        return Some((other, reason));
    }
    let mut clusters = BTreeSet::from([&newest.cluster_id]);
    verified.find_map(|(backup, earlier)| {
        // A coordinator that lost its disk starts a new, empty cluster. A restored one has a new id too, but its files.
        let is_other = clusters.insert(&earlier.cluster_id);
        // The last backup from before a rollback stays for good, but its writes lose their importance.
        let is_recent = newest.created_at().since(earlier.created_at()) < RIVAL_AGE;
        let reason = if is_other && earlier.files > newest.files.saturating_mul(2) {
            format!(
                "is from another cluster and has {} files instead of {}",
                earlier.files, newest.files
            )
        } else if is_other && newest.files == 0 {
            "is from another cluster, and may have deleted files that can be restored".to_owned()
        } else if earlier.cluster_id == newest.cluster_id
            && (earlier.index > newest.index || is_recent && newest.lacks_writes_of(earlier))
        {
            "contains later writes".to_owned()
        } else if is_recent
            && !newest.origins.is_empty()
            && !earlier.origins.is_empty()
            && !earlier.is_from(&newest.origins)
        {
            format!(
                "was written at {}, not at {}, so one of them may be from a copy of the cluster",
                display::escaped(&earlier.origins.join(", ")),
                display::escaped(&newest.origins.join(", "))
            )
        } else {
            return None;
        };
        Some((backup, reason))
    })
}

fn read(store: &BackupStore, backup: &StoredBackup) -> Result<DumpReader<Box<dyn Read>>, CliError> {
    store.read(&backup.name).map_err(|error| unreadable(&error))
}

fn each_row(
    mut dump: DumpReader<Box<dyn Read>>,
    mut take: impl FnMut(zephyrfs_core::row::Row),
) -> Result<(), CliError> {
    loop {
        match dump.next().map_err(|error| unreadable(&error))? {
            DumpEntry::Row(row) => take(row),
            DumpEntry::End(_) => return Ok(()),
        }
    }
}

fn unreadable(error: &DumpReadError) -> CliError {
    CliError::Local(error.to_string())
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::row::ClusterRow;
    use zephyrfs_core::units::Timestamp;
    use zephyrfs_service::backups::Description;

    use super::*;

    #[test]
    fn latest_is_refused_if_an_earlier_backup_may_be_the_better_one() {
        let backup = |(cluster, files, index, is_stale): (&str, u64, u64, bool)| {
            let mut description = Description::new(cluster.to_owned(), Timestamp::EPOCH, true);
            (description.files, description.index, description.is_stale) = (files, index, is_stale);
            StoredBackup {
                name: format!("{cluster}{index}"),
                bytes: 0,
                modified_at: Timestamp::EPOCH,
                description: Some(description),
            }
        };
        for (newest, is_refused) in [
            (("empty", 0, 3, false), true),
            (("empty", 2, 9, false), true),
            (("restored", 19, 60, false), false),
            (("a", 0, 60, false), false),
            (("a", 20, 50, true), false),
            (("a", 20, 49, true), true),
            (("a", 20, 49, false), true),
        ] {
            let backups = [newest, ("a", 20, 50, false), ("a", 900, 40, false)].map(backup);
            assert_eq!(find(&backups, LATEST).is_err(), is_refused, "{newest:?}");
            assert!(find(&backups, &backups[0].name).is_ok());
        }
        assert!(
            find(
                &[("empty", 0, 3, false), ("all deleted", 0, 50, false)].map(backup),
                LATEST
            )
            .is_err()
        );
        for (files, bytes, is_refused) in [(0, 150, true), (0, 100, false), (5, 300, true), (5, 150, false)] {
            let mut backups = [("restarted", files, 3, false), ("a", 20, 50, false)].map(backup);
            (backups[0].bytes, backups[1].bytes, backups[1].description) = (100, bytes, None);
            assert_eq!(find(&backups, LATEST).is_err(), is_refused, "{files} {bytes}");
        }
        for (seen, is_refused) in [(10, false), (15, true), (20, false)] {
            let mut backups = [("a", 20, 60, false), ("a", 20, 50, false)].map(backup);
            let [before, after, supervised_at] = [10, 20, seen].map(Timestamp::from_millis);
            for backup in &mut backups {
                backup.description.as_mut().unwrap().set_history(ClusterRow {
                    supervised_at,
                    gaps: vec![(before, after)],
                    ..ClusterRow::default()
                });
            }
            assert_eq!(find(&backups, LATEST).is_err(), is_refused, "{seen}");
        }
        for (origins, is_refused) in [(&["y", "z"][..], false), (&[], false), (&["drill"], true)] {
            let mut backups = [("recovered", 20, 60, false), ("a", 20, 50, false)].map(backup);
            for (backup, origins) in backups.iter_mut().zip([origins, &["x", "y"]]) {
                backup.description.as_mut().unwrap().origins =
                    origins.iter().map(|&one| one.to_owned()).collect();
            }
            assert_eq!(find(&backups, LATEST).is_err(), is_refused, "{origins:?}");
        }
    }
}
