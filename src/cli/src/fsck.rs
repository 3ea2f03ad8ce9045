//! `coordinator fsck`: lists files with their health.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use zephyrfs_proto::rest::FileHealth;

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};

/// List files as healthy, degraded, unconfirmed, unavailable or lost; exit code 2 if any is unavailable or lost
#[derive(Debug, Args)]
pub(crate) struct FsckCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// Check only files whose ids start with this text
    prefix: Option<String>,
    /// Count healthy files, but list only those that are poorly spread
    #[arg(long)]
    unhealthy: bool,
}

#[derive(Default, Serialize)]
struct FsckReport {
    items: Vec<FileHealth>,
    /// Number of files by health.
    counts: BTreeMap<String, u64>,
}

impl FsckCommand {
    /// Checks all pages of files.
    ///
    /// # Errors
    /// `Rejected` if a file cannot be read; `NotFound` if none has the prefix; any [`CliError`] of a read.
    pub(crate) async fn run(mut self, session: &mut Session<'_>) -> Result<(), CliError> {
        if let Some(prefix) = &mut self.prefix {
            session.resolve(prefix).await?;
        }
        let mut report = FsckReport::default();
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let mut pages = session.api().check_files(prefix, self.unhealthy);
        while let Some(page) = session.next_page(&mut pages).await? {
            let page = page.read()?;
            if let Some(files @ 1..) = page.omitted {
                *report.counts.entry("healthy".to_owned()).or_default() += files;
            }
            for file in page.items {
                *report.counts.entry(file.health.clone()).or_default() += 1;
                if !self.unhealthy || file.health != "healthy" || !file.shared_domain.is_empty() {
                    report.items.push(file);
                }
            }
        }
        // A typo must not look like a passed check.
        if let Some(prefix) = self
            .prefix
            .filter(|prefix| !prefix.is_empty() && report.counts.is_empty())
        {
            return Err(CliError::NotFound(format!(
                "no file has an id that starts with {prefix:?}; see `coordinator file list`"
            )));
        }
        // A closed pipe must not hide the verdict.
        let printed = session.output.result(&report, render);
        let unreadable = ["unavailable", "lost"]
            .into_iter()
            .filter_map(|health| report.counts.get(health));
        match unreadable.sum::<u64>() {
            0 => printed,
            files => Err(CliError::Rejected(format!(
                "unreadable files: {files}; `coordinator why file ID` shows the reason"
            ))),
        }
    }
}

fn render(FsckReport { items, counts }: &FsckReport) -> String {
    let header = [
        ("FILE", Align::Left),
        ("HEALTH", Align::Left),
        ("AFFECTED CHUNKS", Align::Right),
    ];
    let rows = items.iter().map(|file| {
        vec![
            display::text(&file.file_id),
            display::text(&match file.shared_domain.as_str() {
                "" => file.health.clone(),
                level => format!("{}, but copies share a {level}", file.health),
            }),
            format!("{} of {}", file.affected_chunks, file.chunks),
        ]
    });
    let mut text = if items.is_empty() {
        String::new()
    } else {
        table::rows(&header, rows) + "\n"
    };
    text.push_str(&format!("Files checked: {}", counts.values().sum::<u64>()));
    for (health, files) in counts {
        text.push_str(&format!(", {files} {}", display::text(health)));
    }
    match items.iter().filter(|file| !file.shared_domain.is_empty()).count() {
        0 => text + "\n",
        files => format!("{text}; {files} poorly spread\n"),
    }
}
