//! `coordinator fsck`: lists files with their health.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use zephyrfs_client::api::Pages;
use zephyrfs_proto::rest::{CheckedFiles, FileHealth};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};

/// List files and their earlier versions as healthy, degraded, unconfirmed, unavailable or lost; exit code 2 if any is unavailable or lost
#[derive(Debug, Args)]
pub(crate) struct FsckCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// Check only files whose ids start with this text
    prefix: Option<String>,
    /// Count healthy files, but list only those that are poorly spread
    #[arg(long)]
    unhealthy: bool,
    /// Check only current files, and not their earlier versions
    #[arg(long)]
    current: bool,
}

#[derive(Default, Serialize)]
struct Findings {
    items: Vec<FileHealth>,
    /// Number of files or versions by health.
    counts: BTreeMap<String, u64>,
}

#[derive(Serialize)]
struct FsckReport {
    #[serde(flatten)]
    files: Findings,
    /// Lists only those that are not healthy.
    versions: Findings,
}

impl Findings {
    /// Reads all pages.
    async fn read(
        mut pages: Pages<CheckedFiles>,
        only_unhealthy: bool,
        session: &mut Session<'_>,
    ) -> Result<Self, CliError> {
        let mut findings = Self::default();
        while let Some(page) = session.next_page(&mut pages).await? {
            let page = page.read()?;
            if let Some(files @ 1..) = page.omitted {
                *findings.counts.entry("healthy".to_owned()).or_default() += files;
            }
            for file in page.items {
                *findings.counts.entry(file.health.clone()).or_default() += 1;
                if !only_unhealthy || file.health != "healthy" || !file.shared_domain.is_empty() {
                    findings.items.push(file);
                }
            }
        }
        Ok(findings)
    }

    fn unreadable(&self) -> u64 {
        let counts = ["unavailable", "lost"].map(|health| self.counts.get(health));
        counts.into_iter().flatten().sum()
    }

    /// Returns the line with the counts.
    fn total(&self, noun: &str) -> String {
        let mut text = format!("{noun} checked: {}", self.counts.values().sum::<u64>());
        for (health, files) in &self.counts {
            text.push_str(&format!(", {files} {}", display::text(health)));
        }
        match self
            .items
            .iter()
            .filter(|file| !file.shared_domain.is_empty())
            .count()
        {
            0 => text + "\n",
            files => format!("{text}; {files} poorly spread\n"),
        }
    }
}

impl FsckCommand {
    /// Checks all pages of files and of their versions.
    ///
    /// # Errors
    /// `Rejected` if a file or a version cannot be read; `NotFound` if none has the prefix; any [`CliError`] of a read.
    pub(crate) async fn run(mut self, session: &mut Session<'_>) -> Result<(), CliError> {
        if let Some(prefix) = &mut self.prefix {
            session.resolve(prefix).await?;
        }
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let pages = session.api().check_files(prefix, self.unhealthy);
        let files = Findings::read(pages, self.unhealthy, session).await?;
        let versions = if self.current {
            Findings::default()
        } else {
            Findings::read(session.api().check_versions(prefix), true, session).await?
        };
        // A typo must not look like a passed check.
        if !prefix.is_empty() && files.counts.is_empty() && versions.counts.is_empty() {
            return Err(CliError::NotFound(format!(
                "no file has an id that starts with {prefix:?}; see `coordinator file list`"
            )));
        }
        let report = FsckReport { files, versions };
        // A closed pipe must not hide the verdict.
        let printed = session.output.result(&report, render);
        let verdict = match (report.files.unreadable(), report.versions.unreadable()) {
            (0, 0) => return printed,
            (0, versions) => format!(
                "unreadable earlier versions: {versions}; no current file is affected. `coordinator file purge ID` \
                 discards the versions of a file"
            ),
            (files, _) => format!("unreadable files: {files}; `coordinator why file ID` shows the reason"),
        };
        Err(CliError::Rejected(verdict))
    }
}

fn render(FsckReport { files, versions }: &FsckReport) -> String {
    let mut text = String::new();
    let mut header = vec![
        ("FILE", Align::Left),
        ("HEALTH", Align::Left),
        ("AFFECTED CHUNKS", Align::Right),
    ];
    if !files.items.is_empty() {
        text += &(table::rows(&header, files.items.iter().map(cells)) + "\n");
    }
    if !versions.items.is_empty() {
        header.push(("EARLIER VERSION", Align::Left));
        let row = |version: &FileHealth| [cells(version), vec![display::text(&version.version)]].concat();
        text += &(table::rows(&header, versions.items.iter().map(row)) + "\n");
    }
    text += &files.total("Files");
    if !versions.counts.is_empty() {
        text += &versions.total("Earlier versions");
    }
    text
}

fn cells(file: &FileHealth) -> Vec<String> {
    vec![
        display::text(&file.file_id),
        display::text(&match file.shared_domain.as_str() {
            "" => file.health.clone(),
            level => format!("{}, but copies share a {level}", file.health),
        }),
        format!("{} of {}", file.affected_chunks, file.chunks),
    ]
}
