//! Looks for what knows more revocations than a backup: the data that it replaces, and newer backups.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_client::EncryptionKey;
use zephyrfs_core::revocations::{Grants, Lineage, Revocations};
use zephyrfs_core::row::Row;
use zephyrfs_core::units::Timestamp;
use zephyrfs_postgres::Access;
use zephyrfs_service::backups::{BackupError, BackupStore, Description, Location, StoredBackup, sealed};
use zephyrfs_service::dump_file::{DumpEntry, DumpReader};

use super::collect::newer_backups;
use super::difference::Names;
use super::list::list;
use super::recover::local;
use crate::app::database_origin;
use crate::config::{Config, DatabaseEngine};
use crate::tools::exchange::{CurrentData, database_access};

/// Options about the revocations that a backup lacks.
#[derive(Args, Clone)]
pub(super) struct RevocationArgs {
    /// Data directory or PostgreSQL URL of the replaced data, whose revocations stay; repeatable [default: those that are found
    /// next to the new data and the backups]
    #[arg(long, value_name = "DIR|URL", env = "REPLACED_DATA", hide_env_values = true)]
    replaced_data: Vec<PathBuf>,
    /// Make tokens, certificates, links, nodes and public access valid again that were revoked after the backup, and undo later purges and stronger policies
    #[arg(long, conflicts_with = "replaced_data")]
    pub(super) undo_revocations: bool,
}

impl RevocationArgs {
    /// Returns the options for another working directory than `directory`.
    pub(super) fn relative_to(mut self, directory: &Path) -> Self {
        for place in self
            .replaced_data
            .iter_mut()
            .filter(|place| as_url(place).is_none())
        {
            *place = directory.join(&*place);
        }
        self
    }
}

fn as_url(place: &Path) -> Option<&str> {
    place.to_str().filter(|text| text.contains("://"))
}

/// Reads the grants of a dump. Its timeline, if it has one, knows more than `lineage`.
fn grants_of(mut dump: DumpReader<Box<dyn Read>>, mut lineage: Lineage) -> Result<Grants, CliError> {
    let mut grants = Grants::default();
    lineage.index = loop {
        match dump.next().map_err(local)? {
            DumpEntry::Row(row) => grants.add(row),
            DumpEntry::End(summary) => break summary.index,
        }
    };
    if let Some(timeline) = dump.timeline() {
        lineage.complete_until = timeline.complete_until;
        lineage.history = Some(timeline.history.clone());
        lineage.retention = Some(timeline.retention);
    }
    grants.lineage = lineage;
    Ok(grants)
}

/// Reads the grants of a backup in `backup.location`.
pub(super) fn grants_of_stored(store: &BackupStore, backup: &StoredBackup) -> Result<Grants, CliError> {
    let lineage = backup.description.as_ref().map(|description| Lineage {
        cluster_id: description.cluster_id.clone(),
        complete_until: description.complete_until(),
        ..Lineage::default()
    });
    grants_of(
        store.read(&backup.name).map_err(local)?,
        lineage.unwrap_or_default(),
    )
}

/// Reads the grants of a backup from a storage node.
pub(super) fn grants_of_sealed(file: &File, name: &str, key: &EncryptionKey) -> Result<Grants, CliError> {
    let (header, dump) = sealed::open(file, name, key).map_err(local)?;
    let lineage = Lineage {
        cluster_id: header.cluster_id,
        complete_until: header.created_at,
        ..Lineage::default()
    };
    grants_of(dump, lineage)
}

/// Completes the grants of the backup to restore, which `open` reads again.
pub(super) fn with_shared_files(
    mut grants: Grants,
    open: impl FnOnce() -> Result<DumpReader<Box<dyn Read>>, CliError>,
) -> Result<Grants, CliError> {
    if grants.shares_files() {
        let mut dump = open()?;
        while let DumpEntry::Row(row) = dump.next().map_err(local)? {
            if let Row::File(id, file) = row {
                grants.add_if_shared(id, &file);
            }
        }
    }
    Ok(grants)
}

async fn grants_of_data(data: CurrentData) -> Result<Grants, CliError> {
    let mut grants = Grants::default();
    grants.lineage.index = data.index();
    if let Some(cluster) = data.cluster() {
        grants.lineage.cluster_id.clone_from(&cluster.cluster_id);
        grants.lineage.complete_until = cluster.supervised_at;
        grants.lineage.history.clone_from(&cluster.history);
        grants.lineage.retention = Some(cluster.settings.retention());
    }
    let mut add = |row| {
        grants.add(row);
        true
    };
    data.dump(&mut add).await?;
    Ok(grants)
}

/// The revocations that were found so far.
pub(super) struct Search<'c> {
    config: &'c Config,
    backup: Grants,
    revocations: Revocations,
    /// The states of the same cluster that were compared.
    sources: Vec<String>,
    /// The replaced data is among them. No backup is newer.
    has_replaced_data: bool,
    /// Origins of the backups in the location.
    origins: BTreeSet<String>,
}

impl<'c> Search<'c> {
    /// Compares a backup with the replaced data, and with the newer ones in `backup.location`.
    ///
    /// # Errors
    /// If data that the operator has named cannot be used. A disaster may have damaged any other, so that only gets a warning.
    pub(super) async fn begin(
        config: &'c Config,
        mut backup: Grants,
        created_at: Timestamp,
        args: &RevocationArgs,
        output: &mut Output<'_>,
    ) -> Result<Self, CliError> {
        backup.replication_factor = config.coordinator.replication_factor;
        let mut search = Self {
            config,
            backup,
            revocations: Revocations::default(),
            sources: Vec::new(),
            has_replaced_data: false,
            origins: BTreeSet::new(),
        };
        match list(&config.backup_location()).await {
            Ok((store, backups)) => search.compare_stored(&store, &backups, created_at, output),
            Err(BackupError::Directory { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(error) => warn(&error, output),
        }
        for place in &args.replaced_data {
            let data = search.open_named(place).await?;
            let location = data.location.clone();
            if !search.compare_data(data).await? {
                return Err(CliError::Rejected(format!(
                    "{location} belongs to another cluster than the backup; check --replaced-data"
                )));
            }
        }
        if args.replaced_data.is_empty() {
            search.find_replaced_files(output).await;
            if let Err(error) = search.find_replaced_databases().await {
                warn(&error, output);
            }
        }
        Ok(search)
    }

    fn compare(&mut self, name: String, other: &Grants) -> bool {
        let is_related = self.revocations.learn(&self.backup, other);
        if is_related {
            self.sources.push(name);
        }
        is_related
    }

    /// `backups` has the newest one first. That one has all revocations of its cluster, unless there was a rollback.
    fn compare_stored(
        &mut self,
        store: &BackupStore,
        backups: &[StoredBackup],
        after: Timestamp,
        output: &mut Output<'_>,
    ) {
        let descriptions = backups.iter().filter_map(|backup| backup.description.as_ref());
        self.origins = descriptions
            .flat_map(|description| description.origins.clone())
            .collect();
        let mut compared: Vec<&Description> = Vec::new();
        for newer in backups.iter().filter(|backup| backup.created_at() > after) {
            let is_superseded = newer.description.as_ref().is_some_and(|own| {
                let is_later =
                    |later: &&Description| later.cluster_id == own.cluster_id && !later.lacks_writes_of(own);
                compared.iter().any(is_later)
            });
            if is_superseded {
                continue;
            }
            match grants_of_stored(store, newer) {
                Ok(grants) => {
                    self.compare(newer.name.clone(), &grants);
                    compared.extend(&newer.description);
                }
                Err(error) => warn(&error, output),
            }
        }
    }

    async fn open_named(&self, place: &Path) -> Result<CurrentData, CliError> {
        if let Some(url) = as_url(place) {
            let access = Access {
                url: url.to_owned(),
                password: None,
                name: self.config.cluster.name.clone(),
            };
            return CurrentData::of_database(&access).await;
        }
        let file = self.database_in(place).ok_or_else(|| {
            local(format_args!(
                "{} has no data of a replica; check --replaced-data",
                place.display()
            ))
        })?;
        CurrentData::of_file(file)
    }

    async fn compare_data(&mut self, data: CurrentData) -> Result<bool, CliError> {
        let location = data.location.clone();
        let grants = grants_of_data(data).await?;
        let is_related = self.compare(location, &grants);
        self.has_replaced_data |= is_related && grants.lineage.index >= self.backup.lineage.index;
        Ok(is_related)
    }

    fn database_in(&self, directory: &Path) -> Option<PathBuf> {
        let file = directory.join(self.config.database.path.file_name()?);
        file.canonicalize().ok().filter(|file| file.is_file())
    }

    /// Looks where the manual and the rescue script leave the data: in the data directory or one level below it, in a renamed
    /// one such as `data.old`, and above the backups that have moved with it.
    async fn find_replaced_files(&mut self, output: &mut Output<'_>) {
        let entries = |directory: &Path| directory.read_dir().into_iter().flatten().flatten();
        let data = std::path::absolute(&self.config.data_path).unwrap_or_default();
        let mut directories: Vec<_> = entries(&data).map(|entry| entry.path()).collect();
        if let Some((parent, name)) = data.parent().zip(data.file_name()) {
            let name = name.to_string_lossy();
            let renamed =
                entries(parent).filter(|entry| entry.file_name().to_string_lossy().contains(&*name));
            directories.extend(renamed.map(|entry| entry.path()));
        }
        directories.push(data);
        directories.extend(self.config.database_directory());
        if let Location::Directory(backups) = self.config.backup_location() {
            directories.extend(backups.parent().map(Path::to_owned));
        }
        let files: BTreeSet<_> = directories
            .iter()
            .filter_map(|directory| self.database_in(directory))
            .collect();
        for file in files {
            let compared = match CurrentData::of_file(file) {
                Ok(data) => self.compare_data(data).await,
                Err(error) => Err(error),
            };
            if let Err(error) = compared {
                warn(&error, output);
            }
        }
    }

    /// Looks for the databases on the configured server that have written the backups. Others are left alone.
    async fn find_replaced_databases(&mut self) -> Result<(), CliError> {
        if self.config.database.engine != DatabaseEngine::Postgres || self.origins.is_empty() {
            return Ok(());
        }
        let configured = database_access(self.config)?;
        let others = configured.other_databases().await.map_err(local)?;
        let urls = others
            .iter()
            .filter_map(|name| with_database(&configured.url, name));
        for url in urls.chain([configured.url.clone()]) {
            if self.origins.contains(&database_origin(&url)) {
                let access = Access {
                    url,
                    password: configured.password.clone(),
                    name: configured.name.clone(),
                };
                self.compare_data(CurrentData::of_database(&access).await?)
                    .await?;
            }
        }
        Ok(())
    }

    /// Compares the backup with newer ones that nodes have sent.
    pub(super) fn compare_sealed(&mut self, files: &[File], key: &EncryptionKey, output: &mut Output<'_>) {
        for file in files {
            match grants_of_sealed(file, "a newer backup from the nodes", key) {
                Ok(grants) => {
                    let time = display::timestamp(grants.lineage.complete_until);
                    self.compare(format!("the nodes' backup of {time}"), &grants);
                }
                Err(error) => warn(&error, output),
            }
        }
    }

    /// Waits for the nodes to offer newer backups, unless the replaced data was found.
    pub(super) async fn ask_nodes(&mut self, key: &EncryptionKey, wait: Duration, output: &mut Output<'_>) {
        if self.has_replaced_data || !self.backup.has_nodes() {
            return;
        }
        match newer_backups(self.config, key, self.backup.complete_until(), wait, output).await {
            Ok(files) => self.compare_sealed(&files, key, output),
            Err(error) => warn(&error, output),
        }
    }

    /// Returns the revocations, and their description for the operator. `open` reads the backup again.
    pub(super) fn finish(
        mut self,
        open: impl FnOnce() -> Result<DumpReader<Box<dyn Read>>, CliError>,
    ) -> Result<(Revocations, String), CliError> {
        if self.revocations.has_purges() {
            let mut dump = open()?;
            while let DumpEntry::Row(row) = dump.next().map_err(local)? {
                self.revocations.prepare_purges(row);
            }
        }
        let mut kept = Names::default();
        self.revocations
            .descriptions()
            .for_each(|description| kept.add(description));
        let mut text = String::new();
        if !self.sources.is_empty() {
            let sources = display::escaped(&self.sources.join(" and "));
            text = format!("Revocations that stay, from {sources}: {}\n", kept.render());
        }
        let mut withheld = Names::default();
        for id in self.revocations.withheld_files() {
            withheld.add(id.as_str());
        }
        if self.revocations.withheld_files().next().is_some() {
            text += &format!(
                "Public files that were replaced, deleted or moved after the backup: {}\nThey return, but only callers without a prefix \
                 can read them until they are stored again. To publish them all, restore with --undo-revocations.\n",
                withheld.render()
            );
        }
        if self.revocations.has_purges() {
            let mut purged = Names::default();
            for id in self.revocations.purged_files() {
                purged.add(id.parts().0);
            }
            text += &format!(
                "Files and versions that were purged after the backup: {}\nThey do not return. To get them back, restore with \
                 --undo-revocations before you approve any deletions.\n",
                purged.render()
            );
        }
        if !self.has_replaced_data {
            text += "The replaced data was not found, so revocations that no backup knows are undone. Repeat them, or name that data with --replaced-data.\n";
        }
        Ok((self.revocations, text))
    }
}

fn warn(error: &dyn std::fmt::Display, output: &mut Output<'_>) {
    output.note(&format!(
        "warning: a source of later revocations is skipped: {error}"
    ));
}

/// Returns the URL of another database on the same server.
fn with_database(url: &str, name: &str) -> Option<String> {
    let (address, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    let (server, _) = address
        .rsplit_once('/')
        .filter(|(server, _)| server.contains("://"))?;
    Some(format!("{server}/{name}{query}"))
}

#[cfg(test)]
mod tests {
    use super::with_database;

    #[test]
    fn other_database_keeps_the_server_and_the_parameters() {
        let other = with_database("postgres://u:p@h:5/new?sslrootcert=/ca", "old");
        assert_eq!(other.unwrap(), "postgres://u:p@h:5/old?sslrootcert=/ca");
        assert_eq!(with_database("postgres://h", "old"), None);
    }
}
