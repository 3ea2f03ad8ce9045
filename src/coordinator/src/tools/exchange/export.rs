//! `coordinator export`: writes a dump of a stopped replica or of a PostgreSQL database.

use std::io::{self, Stdout};
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::Output;
use zephyrfs_core::Totals;
use zephyrfs_core::row::{NodeStatus, Row, TaskKind, Timeline};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_service::dump_file::{DumpFile, DumpSummary, DumpWriter, WriteError};

use super::{CurrentData, bar, is_pipe};
use crate::config::{ConfigArgs, DatabaseEngine};
use crate::tools::settings;

/// Write all data to a dump file, for `coordinator import` with any engine
///
/// Reads the data that the server would use: the directory in DATA_PATH, or the PostgreSQL database in DATABASE_URL if
/// that is set. PostgreSQL instances may keep running; the dump contains the state at the start of the export. A
/// replica must be stopped. With several replicas, export from the one whose log ends with the highest term and, among
/// those, the highest index. To dump a running replica, use `coordinator backup create`.
#[derive(Args)]
pub(crate) struct ExportCommand {
    /// Dump file to create; - for stdout
    file: PathBuf,
    /// Export only the state of a replica whose Raft log is damaged. After a crash, the latest writes are missing
    #[arg(long)]
    without_log: bool,
    #[command(flatten)]
    config: ConfigArgs,
}

impl ExportCommand {
    /// Writes the dump.
    ///
    /// # Errors
    /// `Config`; `Rejected` if the data cannot be exported; `Local` if the file cannot be written; `Output`.
    pub(crate) async fn run(&self, output: &mut Output<'_>) -> Result<(), CliError> {
        let loaded = settings::load(&self.config)?;
        let current = if self.without_log && loaded.config.database.engine == DatabaseEngine::Redb {
            CurrentData::open_replica(&loaded.config, false, output)?
        } else {
            CurrentData::open(&loaded.config, output).await?
        };
        let (location, index) = (current.location.clone(), current.index());
        let timeline = current
            .cluster()
            .and_then(|cluster| cluster.timeline(cluster.supervised_at));
        let mut sink = Sink::begin(&self.file, current.totals())?;
        current.dump(&mut |row| sink.write(&row)).await?;
        let summary = sink.finish(index, timeline.as_ref())?;
        let report = report(&location, &self.file, &summary);
        if is_pipe(&self.file) {
            output.note(report.trim_end());
            return Ok(());
        }
        output.text(&report)
    }
}

/// Destination of the rows, with a progress bar.
struct Sink {
    dump: Dump,
    bar: ProgressBar,
    failed: Option<WriteError>,
}

enum Dump {
    File(Box<DumpFile>),
    Stdout(Box<DumpWriter<Stdout>>),
}

impl Sink {
    fn begin(path: &Path, totals: &Totals) -> Result<Self, CliError> {
        let dump = if is_pipe(path) {
            DumpWriter::begin(io::stdout(), "stdout").map(|dump| Dump::Stdout(Box::new(dump)))
        } else {
            DumpFile::create(path).map(|dump| Dump::File(Box::new(dump)))
        };
        Ok(Self {
            dump: dump.map_err(|error| write_failed(&error))?,
            bar: bar(
                estimated_rows(totals),
                "{bar:40} {human_pos} of about {human_len} rows, {eta} left",
            ),
            failed: None,
        })
    }

    /// Writes a row. Returns false after a failure, which ends the export.
    fn write(&mut self, row: &Row) -> bool {
        let result = match &mut self.dump {
            Dump::File(dump) => dump.add(row),
            Dump::Stdout(dump) => dump.add(row),
        };
        self.bar.inc(1);
        self.failed = result.err();
        self.failed.is_none()
    }

    fn finish(self, index: AppliedIndex, timeline: Option<&Timeline>) -> Result<DumpSummary, CliError> {
        self.bar.finish_and_clear();
        if let Some(error) = self.failed {
            return Err(write_failed(&error));
        }
        let result = match self.dump {
            Dump::File(mut dump) => dump.add_timeline(timeline).and_then(|()| dump.finish(index)),
            Dump::Stdout(mut dump) => dump
                .add_timeline(timeline)
                .and_then(|()| Ok(dump.finish(index)?.1)),
        };
        result.map_err(|error| write_failed(&error))
    }
}

/// Converts a write error to an exit code of 1, even if the reader closed the pipe: its data is incomplete, and the
/// pipeline must not report success.
fn write_failed(error: &WriteError) -> CliError {
    CliError::Local(match error {
        WriteError::NotDurable { .. } => error.to_string(),
        _ => format!("{error}; nothing was exported"),
    })
}

/// Estimates the number of rows. Some kinds of rows have no counter.
fn estimated_rows(totals: &Totals) -> u64 {
    let nodes: u64 = NodeStatus::ALL
        .iter()
        .map(|status| totals.nodes_with(*status))
        .sum();
    let tasks: u64 = TaskKind::ALL.iter().map(|kind| totals.tasks_of(*kind)).sum();
    2 * nodes + totals.files + totals.chunks + totals.unreferenced_chunks + tasks
}

fn report(location: &str, path: &Path, summary: &DumpSummary) -> String {
    let DumpSummary {
        rows,
        index,
        digest,
        bytes,
    } = summary;
    let destination = if is_pipe(path) {
        "stdout".to_owned()
    } else {
        path.display().to_string()
    };
    let size = display::size(i64::try_from(*bytes).unwrap_or(i64::MAX));
    format!(
        "Exported {rows} rows from {location} to {destination}.\n  size    {size}\n  index   {index}\n  digest  {digest}\n"
    )
}
