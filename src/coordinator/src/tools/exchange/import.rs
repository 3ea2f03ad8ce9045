//! `coordinator import`: creates a new service from a dump.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use indicatif::ProgressBar;
use zephyrfs_cli::display::escaped;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_core::Dumper;
use zephyrfs_core::revocations::Revocations;
use zephyrfs_core::row::{NamedRow, Row, Timeline};
use zephyrfs_core::units::Timestamp;
use zephyrfs_postgres::{Access, ExchangeError, Import, PreviousValue};
use zephyrfs_raft::{Files, Importer};
use zephyrfs_service::dump_file::{DumpEntry, DumpReadError, DumpReader, DumpSummary};

use super::bbolt::{self, BboltError};
use super::{bar, database_access, is_pipe, previous, rejected, rejected_at};
use crate::config::{Config, ConfigArgs, DatabaseEngine, IGNORED_URL};
use crate::tools::settings;

/// Create a new service from a dump file of `coordinator export` or a backup, or from the previous server
///
/// Writes to the storage that the server would use: the directory in DATA_PATH, or the PostgreSQL database in
/// DATABASE_URL if that is set. It must be empty, and no coordinator may be using it. The import reads all rows back to
/// verify them. No coordinator starts before the import is complete; if it was interrupted, run it again. With the
/// embedded engine, this replica becomes the only member of a new cluster. Others with empty data directories join it.
#[derive(Args)]
pub(crate) struct ImportCommand {
    /// Dump file to read; - for stdin
    #[arg(required_unless_present = "previous_server")]
    file: Option<PathBuf>,
    /// Read the previous server's bbolt file or PostgreSQL table instead of a dump [default: DATABASE_URL]
    #[arg(long, value_name = "FILE|URL", num_args = 0..=1, default_missing_value = "", conflicts_with = "file")]
    previous_server: Option<String>,
    #[command(flatten)]
    config: ConfigArgs,
}

impl ImportCommand {
    /// Imports the dump.
    ///
    /// # Errors
    /// `Config`; `Local` if the file cannot be read; `Rejected` if its rows cannot be imported; `Output`.
    pub(crate) async fn run(&self, output: &mut Output<'_>) -> Result<(), CliError> {
        let loaded = settings::load(&self.config)?;
        let config = &loaded.config;
        let source = match (&self.previous_server, &self.file) {
            (Some(place), _) => previous_source(place, config, output).await?,
            (None, Some(file)) => dump_source(file)?,
            (None, None) => return Err(CliError::Local("name the dump file to import".to_owned())),
        };
        let imported = import_rows(config, source, output).await?;
        output.text(&imported)?;
        if self.file.is_some() {
            output.note(
                "an import copies its dump exactly, so tokens, certificates, links and public access that were revoked after \
                 the dump are valid again; revoke them again, or use `coordinator backup restore`, which keeps revocations",
            );
        }
        Ok(())
    }
}

/// Imports all rows into the configured engine, and describes the result.
///
/// # Errors
/// `Local` if the rows cannot be read; `Rejected` if they cannot be imported.
pub(crate) async fn import_rows(
    config: &Config,
    source: Source,
    output: &mut Output<'_>,
) -> Result<String, CliError> {
    if config.database.is_url_ignored() {
        output.note(IGNORED_URL);
    }
    let Imported {
        summary: DumpSummary { rows, digest, .. },
        location,
        next_step,
    } = match config.database.engine {
        DatabaseEngine::Postgres => into_postgres(config, source, output).await?,
        DatabaseEngine::Redb => into_replica(config, source)?,
    };
    Ok(format!(
        "Imported {rows} rows into {location}.\n  digest  {digest} (verified)\n  next    {next_step}\n"
    ))
}

fn dump_source(path: &Path) -> Result<Source, CliError> {
    let unreadable = |error: io::Error| CliError::Local(format!("cannot read {}: {error}", path.display()));
    let (input, length, name): (Box<dyn Read>, u64, String) = if is_pipe(path) {
        (Box::new(io::stdin()), 0, "stdin".to_owned())
    } else {
        let file = File::open(path).map_err(unreadable)?;
        let length = file.metadata().map_err(unreadable)?.len();
        (Box::new(file), length, path.display().to_string())
    };
    let reader = DumpReader::begin(input, name).map_err(|error| read_failed(&error))?;
    Ok(Source::new(reader, length))
}

/// Reads the values of the previous server: from a file, a URL, or the database of `config` if `place` is empty.
async fn previous_values(
    place: &str,
    config: &Config,
    output: &mut Output<'_>,
) -> Result<Vec<PreviousValue>, CliError> {
    // Anything that may contain a password must not appear in the error about a missing file.
    let is_url = place.contains([':', '=', '@']) && !Path::new(place).exists();
    let access = match place {
        "" => database_access(config)?,
        url if is_url => Access {
            url: url.to_owned(),
            password: None,
            name: config.cluster.name.clone(),
        },
        path => {
            let file = zephyrfs_runtime::home::expand_here(Path::new(path))
                .map_err(|error| CliError::Local(format!("cannot read {path}: {error}")))?;
            let content = bbolt::read(&file).map_err(|error| match error {
                BboltError::Io(_) => CliError::Local(format!("cannot read {path}: {error}")),
                _ => rejected(format_args!("cannot import {path}: {error}")),
            })?;
            content.notes.iter().for_each(|note| output.note(&escaped(note)));
            return Ok(content.values);
        }
    };
    access.previous_values().await.map_err(rejected)
}

async fn previous_source(place: &str, config: &Config, output: &mut Output<'_>) -> Result<Source, CliError> {
    let values = previous_values(place, config, output).await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = Timestamp::from_millis(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
    let converted = previous::convert(&values, now);
    for problem in &converted.problems {
        output.note(&escaped(&format!("left out {problem}")));
    }
    let summary = converted.summary().map_err(rejected)?;
    Ok(Source {
        rows: Rows::Previous(converted.rows.into_iter(), summary),
        bar: ProgressBar::hidden(),
        amendment: None,
    })
}

/// Result of a successful import.
struct Imported {
    summary: DumpSummary,
    /// Data directory or database.
    location: String,
    next_step: String,
}

enum Rows {
    Dump(Box<DumpReader<Box<dyn Read>>>),
    Previous(std::vec::IntoIter<Row>, DumpSummary),
}

/// Source of the rows, with a progress bar.
pub(crate) struct Source {
    rows: Rows,
    amendment: Option<Amendment>,
    bar: ProgressBar,
}

/// Changes to the rows of a dump.
struct Amendment {
    revocations: Revocations,
    /// Ids of the named rows that are left out, because `added` has newer ones.
    replaced: Vec<&'static str>,
    /// The rows that follow those of the dump, and were not passed on yet.
    added: std::vec::IntoIter<Row>,
    /// The rows that were passed on. Their digest differs from that of the dump.
    passed: Dumper,
    end: Option<DumpSummary>,
}

impl Source {
    /// Creates a source of the rows of a dump with this length.
    pub(crate) fn new(reader: DumpReader<Box<dyn Read>>, length: u64) -> Self {
        Self {
            rows: Rows::Dump(Box::new(reader)),
            amendment: None,
            bar: bar(
                length,
                "{bar:40} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left {msg}",
            ),
        }
    }

    /// Keeps later revocations, and adds named rows. They become durable together with the other rows.
    pub(crate) fn amended(self, revocations: Revocations, named: Vec<(&'static str, NamedRow)>) -> Self {
        if revocations.is_empty() && named.is_empty() {
            return self;
        }
        let replaced = named.iter().map(|(id, _)| *id).collect();
        let mut added = revocations.added_rows();
        added.extend(named.into_iter().map(|(id, row)| Row::Named(id.to_owned(), row)));
        let amendment = Amendment {
            revocations,
            replaced,
            added: added.into_iter(),
            passed: Dumper::default(),
            end: None,
        };
        Self {
            amendment: Some(amendment),
            ..self
        }
    }

    /// Returns the history of the dump, once its end was read.
    fn timeline(&self) -> Option<Timeline> {
        let Rows::Dump(reader) = &self.rows else {
            return None;
        };
        let timeline = reader.timeline()?.clone();
        Some(match &self.amendment {
            Some(amendment) => amendment.revocations.amend_timeline(timeline),
            None => timeline,
        })
    }

    fn next(&mut self) -> Result<DumpEntry, CliError> {
        let Some(mut amendment) = self.amendment.take() else {
            return self.read();
        };
        let row = loop {
            if let Some(end) = amendment.end {
                let Some(row) = amendment.added.next() else {
                    let passed = amendment.passed;
                    return Ok(DumpEntry::End(DumpSummary {
                        rows: passed.rows(),
                        digest: passed.digest(),
                        ..end
                    }));
                };
                break row;
            }
            match self.read()? {
                DumpEntry::Row(Row::Named(id, _)) if amendment.replaced.contains(&id.as_str()) => {}
                DumpEntry::Row(row) => {
                    if let Some(row) = amendment.revocations.apply(row) {
                        break row;
                    }
                }
                DumpEntry::End(end) => amendment.end = Some(end),
            }
        };
        amendment.passed.add(&row).map_err(rejected)?;
        self.amendment = Some(amendment);
        Ok(DumpEntry::Row(row))
    }

    fn read(&mut self) -> Result<DumpEntry, CliError> {
        let reader = match &mut self.rows {
            Rows::Dump(reader) => reader,
            Rows::Previous(rows, summary) => {
                let end = DumpEntry::End(*summary);
                return Ok(rows.next().map_or(end, DumpEntry::Row));
            }
        };
        let next = reader.next().map_err(|error| interrupted(&error))?;
        self.bar.set_position(reader.bytes());
        if matches!(next, DumpEntry::End(_)) {
            self.bar.set_message("verifying");
        }
        Ok(next)
    }

    /// Returns the reason why a row was refused: damage to the dump if there is any, else `refusal`.
    fn explain(&mut self, refusal: CliError) -> CliError {
        let Rows::Dump(reader) = &mut self.rows else {
            return refusal;
        };
        self.bar.set_message("verifying");
        reader
            .check_rest()
            .map_or_else(|error| interrupted(&error), |()| refusal)
    }
}

fn interrupted(error: &DumpReadError) -> CliError {
    CliError::Local(format!(
        "{error}; the import is incomplete and cannot be used, the next import starts over"
    ))
}

async fn into_postgres(
    config: &Config,
    mut source: Source,
    output: &mut Output<'_>,
) -> Result<Imported, CliError> {
    let access = database_access(config)?;
    let location = access.place().map_err(rejected)?;
    let mut import = Import::begin(&access).await.map_err(rejected_at(&location))?;
    if import.starts_over() {
        output.note("a previous import was interrupted; its data is deleted");
    }
    let summary = loop {
        match source.next()? {
            DumpEntry::Row(row) => {
                let added = import.add(row).await.map_err(import_failed(&location));
                added.map_err(|refusal| source.explain(refusal))?;
            }
            DumpEntry::End(summary) => break summary,
        }
    };
    import.set_timeline(source.timeline());
    let unanalyzed = import
        .finish(summary.index)
        .await
        .map_err(import_failed(&location))?;
    source.bar.finish_and_clear();
    if let Some(reason) = unanalyzed {
        output.note(&format!(
            "cannot update the statistics of the database ({reason}); run ANALYZE for better query plans"
        ));
    }
    Ok(Imported {
        summary,
        location,
        next_step: "start the instances".to_owned(),
    })
}

fn into_replica(config: &Config, mut source: Source) -> Result<Imported, CliError> {
    let disk = Files::new(config.database_path()).map_err(rejected)?;
    let mut importer = Importer::begin(disk).map_err(rejected)?;
    let summary = loop {
        match source.next()? {
            DumpEntry::Row(row) => importer
                .add(row)
                .map_err(|error| source.explain(rejected(error)))?,
            DumpEntry::End(summary) => break summary,
        }
    };
    importer.set_timeline(source.timeline());
    let imported = importer
        .finish(summary.index, summary.digest, &settings::peer(config))
        .map_err(rejected)?;
    source.bar.finish_and_clear();
    let next_step = format!(
        "start this replica, the only member of the new cluster {}; others with empty data directories join it",
        imported.cluster_id
    );
    Ok(Imported {
        summary,
        location: config.database_path().display().to_string(),
        next_step,
    })
}

/// Creates a function that adds the location and the next step to errors of an import.
fn import_failed(location: &str) -> impl Fn(ExchangeError) -> CliError {
    move |error| match error {
        ExchangeError::Database(_) => rejected(format_args!(
            "{location}: {error}; the import is incomplete, run `coordinator import` again to start over"
        )),
        error => rejected_at(location)(error),
    }
}

fn read_failed(error: &DumpReadError) -> CliError {
    let hint = match error {
        DumpReadError::NotADump {
            is_compressed: false, ..
        } => "; for a file of the previous server, use --previous-server",
        _ => "",
    };
    CliError::Local(format!("{error}{hint}"))
}
