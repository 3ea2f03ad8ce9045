//! Writes the entries of a stored folder.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::{FileAttributes, FileRecord, FileSummary, FolderEntry};
use zephyrfs_runtime::panics::blocking;

use super::destination::Destination;
use super::durable_names::Parents;
use super::listed::{LOOKUPS, ListedFile};
use super::{Downloads, ReadFiles, partial};
use crate::catalog::folders::prefix_of;
use crate::catalog::listing;
use crate::catalog::rules::names::Taken;
use crate::content::attributes::Kind;

/// Failures with the ids of their entries.
type Failures = Vec<(String, ClientError)>;

/// The stored entries by kind, each ordered by id.
#[derive(Default)]
struct Entries {
    files: Vec<ListedFile>,
    folders: Vec<(String, FileAttributes)>,
    links: Vec<(String, FileAttributes)>,
    size: u64,
    /// What cannot be written, whatever is at the destination.
    left_out: Failures,
}

impl Entries {
    /// Leaves out the files and links that have the name of a folder, so that all files in that folder can be written.
    fn leave_out_clashes(&mut self) {
        let files = self.files.iter().map(|file| &file.id);
        let others = self.folders.iter().chain(&self.links).map(|(id, _)| id);
        let mut names = Taken::default();
        names.ids.extend(files.chain(others).cloned());
        let is_clash = |id: &str| names.has_prefix(&format!("{id}/"));
        let files = self.files.extract_if(.., |file| is_clash(&file.id));
        let links = self.links.extract_if(.., |(id, _)| is_clash(id));
        for id in files.map(|file| file.id).chain(links.map(|(id, _)| id)) {
            let reason = format!(
                "{id} is both a file and a folder, so only the folder was written; read the file by its id, \
                 or give it another name with `coordinator file move`"
            );
            self.left_out.push((id, ClientError::Refused(reason)));
        }
    }
}

/// The stored folder and its local place.
struct FolderDestination {
    to: PathBuf,
    folder: String,
    overwrite: bool,
}

impl FolderDestination {
    fn of(&self, id: &str, has_attributes: bool) -> Result<Destination, ClientError> {
        let mut destination = Destination::in_folder(&self.to, &self.folder, id, has_attributes)?;
        destination.may_replace = self.overwrite;
        destination.takes_mode = self.overwrite;
        Ok(destination)
    }

    fn of_folder(&self, id: &str) -> Result<Destination, ClientError> {
        if id == prefix_of(&self.folder) {
            return Ok(Destination::base(&self.to, self.overwrite));
        }
        self.of(id.strip_suffix('/').unwrap_or(id), true)
    }
}

impl Downloads {
    pub(super) async fn read_folder(&mut self, folder: &str, to: &Path) -> Result<ReadFiles, ClientError> {
        let entries = self.list(folder).await?;
        self.write_folder(folder, entries, to).await
    }

    /// Links come after all files, so that nothing is written through them. Folders get their attributes last, because each new
    /// entry changes their time, and their mode may forbid it.
    async fn write_folder(
        &self,
        folder: &str,
        entries: Entries,
        to: &Path,
    ) -> Result<ReadFiles, ClientError> {
        let Entries {
            files,
            folders,
            links,
            size,
            left_out,
        } = entries;
        if Destination::base(to, false).stdout().is_some() {
            return Err(ClientError::Invalid(format!(
                "{folder} is a folder, and cannot be written to the standard output"
            )));
        }
        let total = files.len() + links.len();
        self.transfer().start(size);
        let target = Arc::new(FolderDestination {
            to: to.to_owned(),
            folder: folder.to_owned(),
            overwrite: self.options.overwrite,
        });
        let mut parents = Parents::default();
        let places = files
            .iter()
            .map(|file| target.of(&file.id, file.attributes.is_some()));
        let places = places.chain(links.iter().map(|(id, _)| target.of(id, true)));
        // Invalid ids are reported below.
        for place in places
            .chain(folders.iter().map(|(id, _)| target.of_folder(id)))
            .flatten()
        {
            parents.add(&place.path());
        }
        let shared = Arc::clone(&target);
        let (folders, mut failures) = blocking(move || create_folders(&shared, folders)).await?;
        let mut failed_folders = failures.len();
        // A stored file could have the name of an incomplete one. Random names cannot collide.
        let may_resume = !files
            .iter()
            .any(|file| file.id.to_lowercase().contains(partial::PREFIX));
        let located = stream::iter(files)
            .chunks(LOOKUPS)
            .then(|files| self.locate(files));
        let reading = located.flat_map(stream::iter).boxed().map(|(file, record)| {
            let destination = target.of(&file.id, file.attributes.is_some());
            async move {
                let read = async {
                    let mut destination = destination?;
                    destination.may_resume = may_resume;
                    self.read_listed(&file.id, record, destination).await
                };
                let read = read.await;
                read.err().map(|error| (file.id, error))
            }
        });
        let results = reading.buffer_unordered(self.transfer().window.width);
        let failed_files: Failures = results.filter_map(future::ready).collect().await;
        failures.extend(failed_files);
        failures.extend(blocking(move || create_links(&target, links)).await?);
        let unfinished = blocking(move || finish_folders(folders)).await?;
        failed_folders += unfinished.len();
        failures.extend(unfinished);
        let attempts = total + failed_folders + left_out.len();
        failures.extend(left_out);
        if !failures.is_empty() {
            // Callers report the first ones, and a local conflict must not hide unreadable data.
            failures.sort_by_key(|(_, error)| !matches!(error, ClientError::ChunkUnavailable { .. }));
            return Err(ClientError::Incomplete {
                // As in `put`, a folder counts only if it failed.
                total: attempts,
                failures,
            });
        }
        blocking(move || parents.sync()).await??;
        Ok(ReadFiles {
            path: to.to_owned(),
            files: total,
            size,
            is_stdout: false,
        })
    }

    /// Writes a file as it was listed. If that fails or there is no such record, the current one decides.
    async fn read_listed(
        &self,
        id: &str,
        listed: Option<FileRecord>,
        destination: Destination,
    ) -> Result<(), ClientError> {
        let mut failed = None;
        if let Some(listed) = listed {
            let chunk_id = listed.chunks.first().map(|chunk| chunk.chunk_id.clone());
            match self.write_file(listed, destination.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => failed = Some((chunk_id, error)),
            }
        }
        let current = self.file(id).await?;
        let current = current.filter(|file| Kind::of(file.attributes.as_ref()) == Kind::File);
        let current =
            current.ok_or_else(|| ClientError::NotFound(format!("{id} was deleted in the meantime")))?;
        match (failed, current.chunks.as_slice()) {
            (Some((Some(tried), error)), [only]) if only.chunk_id == tried => Err(error),
            _ => self.write_file(current, destination).await,
        }
    }

    async fn list(&mut self, folder: &str) -> Result<Entries, ClientError> {
        let mut entries = Entries::default();
        let mut add = |mut entry: FileSummary| {
            entries.size = entries.size.saturating_add(entry.file_size.unsigned_abs());
            match (Kind::of(entry.attributes.as_ref()), entry.attributes.take()) {
                (Kind::Folder, Some(attributes)) => entries.folders.push((entry.file_id, attributes)),
                (Kind::Link, Some(attributes)) => entries.links.push((entry.file_id, attributes)),
                (_, attributes) => entries.files.push(ListedFile::of(entry, attributes)),
            }
        };
        let prefix = prefix_of(folder);
        if let Some(moment) = &self.moment {
            let query = listing::entries(&prefix, Some(moment))?;
            let add_listed = |mut file: FileSummary, entry: FolderEntry| {
                // Tickets need the id under which the version is stored, which only its own lookup returns.
                file.hash_is_chunk_id &= entry.earlier_id.is_empty();
                add(file);
            };
            let coverage = self.transfer().browse(query, add_listed).await?;
            if let Some(pinned) = coverage.at {
                self.moment = Some(pinned);
            }
            entries.left_out.extend(coverage.unknown.into_failures());
        } else {
            let mut stored = self.transfer().api.entries(&prefix).items();
            while let Some(entry) = stored.try_next().await? {
                add(entry);
            }
        }
        entries.leave_out_clashes();
        let has_entries =
            !(entries.files.is_empty() && entries.folders.is_empty() && entries.links.is_empty());
        if !has_entries && entries.left_out.is_empty() {
            let when = if self.moment.is_some() {
                " at that moment"
            } else {
                ""
            };
            return Err(ClientError::NotFound(format!(
                "there is no file or folder {folder}{when}"
            )));
        }
        Ok(entries)
    }
}

/// Returns the folders that exist now, and the failures of the others.
fn create_folders(
    target: &FolderDestination,
    folders: Vec<(String, FileAttributes)>,
) -> (Vec<(String, Destination, FileAttributes)>, Failures) {
    let mut created = Vec::new();
    let mut failures = Vec::new();
    for (id, attributes) in folders {
        match target
            .of_folder(&id)
            .and_then(|destination| destination.create_folder(&attributes))
        {
            Ok(destination) => created.push((id, destination, attributes)),
            Err(error) => failures.push((id, error)),
        }
    }
    (created, failures)
}

fn create_links(target: &FolderDestination, links: Vec<(String, FileAttributes)>) -> Failures {
    links
        .into_iter()
        .filter_map(|(id, attributes)| {
            let created = target
                .of(&id, true)
                .and_then(|destination| destination.create_link(&id, &attributes));
            Some((id, created.err()?))
        })
        .collect()
}

fn finish_folders(folders: Vec<(String, Destination, FileAttributes)>) -> Failures {
    folders
        .into_iter()
        .rev()
        .filter_map(|(id, destination, attributes)| Some((id, destination.finish_folder(&attributes).err()?)))
        .collect()
}
