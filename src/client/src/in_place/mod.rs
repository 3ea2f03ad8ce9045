//! Encrypts stored files and their versions with the keys of the cluster, in place.
//!
//! `plan` finds what needs a key, and `swap` encrypts one file or version. Nothing is remembered between calls, because the lists of
//! the coordinator show what is left.

mod plan;
mod swap;

use std::collections::HashSet;

use futures::{StreamExt as _, stream};
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::rest::EncryptableFile;

use crate::report::{Outcome, Report};
use crate::rotation::RotateOptions;
use crate::transfer::files::Files;
use plan::{Plan, Task};
use swap::{FILES_AT_ONCE, Swapped, Swapper};

/// A concurrent write or move leaves plain content under another id, which the next pass finds.
const MAX_PASSES: usize = 5;

/// Result of [`Files::encrypt_in_place`].
///
/// In both reports, content that got a key is `Replaced`, and content that already had it is `Unchanged`. Plain content that a policy
/// permits is `Skipped`.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct InPlaceReport {
    /// The current files. Its `sent` includes the versions.
    pub files: Report,
    /// The kept versions, under the ids of their files.
    pub versions: Report,
}

impl InPlaceReport {
    fn add(&mut self, file: &EncryptableFile, result: Result<Outcome, ClientError>) {
        let (report, name) = if file.version.is_empty() {
            (&mut self.files, file.file_id.clone())
        } else {
            (
                &mut self.versions,
                format!("{} (version {})", file.file_id, file.version),
            )
        };
        match result {
            Ok(outcome) => report.add(file.file_id.clone(), file.file_size, outcome),
            Err(error) => report.failures.push((name, error)),
        }
    }
}

impl Files {
    /// Encrypts a file or a folder, with all kept versions, with the keys of the cluster. An empty path is the top folder. This needs
    /// an operator's credentials.
    ///
    /// It concerns plain content, and content whose key was replaced. Only the chunks and the hash change, so no further version is
    /// kept. A concurrent write always wins. Repeating the call continues with what is left. Folders whose policy makes encryption
    /// optional keep their plain content, unless the options include it.
    ///
    /// # Errors
    /// `Invalid` if the cluster does not encrypt, `NotFound`, or the error of a request. The report has the failures of single files.
    pub async fn encrypt_in_place(
        &self,
        path: &str,
        options: &RotateOptions,
    ) -> Result<InPlaceReport, ClientError> {
        let api = self.api();
        plan::require_cluster_keys(&api).await?;
        let mut plan = Plan::find(&api, path, options).await?;
        if plan.is_empty() && !path.is_empty() {
            return Err(ClientError::NotFound(format!(
                "{path} has no content that the keys of the cluster can encrypt"
            )));
        }
        let mut run = Run {
            swapper: Swapper::new(self).await?,
            report: InPlaceReport::default(),
            failed: HashSet::new(),
        };
        for (file, result) in std::mem::take(&mut plan.settled) {
            run.report.add(&file, result);
        }
        if options.dry_run {
            for task in plan.tasks {
                run.report.add(&task.file, Ok(Outcome::Replaced));
            }
            return Ok(run.finish());
        }

        let mut tasks = plan.tasks;
        for _ in 0..MAX_PASSES {
            if tasks.is_empty() {
                break;
            }
            run.swapper.expect(&tasks);
            run.encrypt(tasks).await;
            tasks = Plan::find(&api, path, options).await?.tasks;
            tasks.retain(|task| !run.failed.contains(&task.identity()));
        }
        for task in tasks {
            let reason = "it keeps changing, and is not encrypted yet; repeat the command";
            run.report
                .add(&task.file, Err(ClientError::Refused(reason.to_owned())));
        }
        Ok(run.finish())
    }
}

/// One call.
struct Run {
    swapper: Swapper,
    report: InPlaceReport,
    /// Later passes do not try these again.
    failed: HashSet<(String, String)>,
}

impl Run {
    async fn encrypt(&mut self, tasks: Vec<Task>) {
        let swapper = &self.swapper;
        let swap = |task: Task| async move {
            let result = Box::pin(swapper.swap(&task)).await;
            (task, result)
        };
        let mut results = stream::iter(tasks).map(swap).buffer_unordered(FILES_AT_ONCE);
        while let Some((task, result)) = results.next().await {
            match result {
                Ok(Swapped::Done) => self.report.add(&task.file, Ok(Outcome::Replaced)),
                Ok(Swapped::Changed) => {}
                Err(error) => {
                    self.failed.insert(task.identity());
                    self.report.add(&task.file, Err(error));
                }
            }
        }
    }

    fn finish(mut self) -> InPlaceReport {
        self.swapper.writer.sum_up(&mut self.report.files);
        InPlaceReport {
            files: self.report.files.sorted(),
            versions: self.report.versions.sorted(),
        }
    }
}
