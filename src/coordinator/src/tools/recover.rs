//! `coordinator recover`: recovery after a majority of the replicas is permanently lost. Works on the data of a stopped
//! replica.

use std::fmt::Write as _;

use clap::Args;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_raft::{Files, Recovered, recover_files};

use super::settings;
use crate::config::{ConfigArgs, DatabaseEngine};

/// Recover from a permanently lost quorum: create a cluster of one from this replica's data
///
/// Stop the remaining replicas, and run this on the one with the highest term and, among those, the highest index.
/// Writes that only the lost replicas had are lost. The new cluster has a new id: move the data of all other replicas
/// away before you start them, so that they join it.
#[derive(Args)]
pub(crate) struct RecoverCommand {
    #[command(flatten)]
    config: ConfigArgs,
    /// Recover; without this flag, only show what would be kept and lost
    #[arg(long)]
    accept_data_loss: bool,
}

/// Recovers the replica, or shows the expected result.
///
/// # Errors
/// `Config`; `Rejected` if recovery is impossible or was not confirmed; `Output`.
pub(crate) fn run(command: &RecoverCommand, output: &mut Output<'_>) -> Result<(), CliError> {
    let loaded = settings::load(&command.config)?;
    let config = &loaded.config;
    if config.database.engine == DatabaseEngine::Postgres {
        return Err(CliError::Rejected(
            "not applicable: engine postgres; restore the database from its own backup instead".to_owned(),
        ));
    }
    let rejected = |error: &dyn std::fmt::Display| CliError::Rejected(error.to_string());
    let path = config.database_path();
    // `Files::new` would create the directory.
    if path.parent().is_some_and(|directory| !directory.exists()) {
        return Err(CliError::Rejected(format!(
            "nothing to recover: {} does not exist; set DATA_PATH as for the server",
            path.display()
        )));
    }
    let disk = Files::new(path).map_err(|error| rejected(&error))?;
    let recovered = recover_files(&disk, &settings::peer(config), command.accept_data_loss);
    let recovered = recovered.map_err(|error| rejected(&error))?;
    output.text(&report(
        &recovered,
        &config.cluster.name,
        command.accept_data_loss,
    ))?;
    if command.accept_data_loss {
        Ok(())
    } else {
        Err(CliError::Rejected(
            "nothing was changed; repeat with --accept-data-loss to recover".to_owned(),
        ))
    }
}

fn report(recovered: &Recovered, name: &str, is_done: bool) -> String {
    let Recovered {
        old_cluster,
        new_cluster,
        last_term,
        last_index,
        left_behind,
    } = recovered;
    let others = if left_behind.is_empty() {
        "no other members".to_owned()
    } else {
        let names = left_behind.join(", ");
        format!("{names}; move their data away before you start them, so that they can join again")
    };
    let mut text = String::new();
    let verb = if is_done { "is now" } else { "would become" };
    // Writing to a string cannot fail.
    let _ = write!(
        text,
        "{name} {verb} the only member of a new cluster.\n\
         \x20 kept        everything up to term {last_term}, index {last_index} of cluster {old_cluster}\n\
         \x20 lost        writes that only other replicas had, possibly including acknowledged ones\n\
         \x20 removed     {others}\n",
    );
    if is_done {
        let _ = writeln!(text, "  new cluster {new_cluster}");
    } else {
        text.push_str(
            "Compare all remaining replicas. Choose the highest term and, among those, the highest index.\n\
             The exception is a replica that refuses to start because the leader lacks its writes.\n",
        );
    }
    text
}
