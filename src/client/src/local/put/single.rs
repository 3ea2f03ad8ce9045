//! Takes the [shortcut for small files](crate::put::small) if a call stores only one.

use zephyrfs_api_client::ClientError;
use zephyrfs_proto::rest::UploadChecks;

use super::local_files::LocalFiles;
use super::pipeline;
use crate::content::attributes::Kind;
use crate::content::names::has_other_forms;
use crate::put::options::StoreOptions;
use crate::put::small;
use crate::put::small::MAX_SMALL_FILE;
use crate::put::source::LocalFile;
use crate::put::upload::Upload;
use crate::put::writer::Writer;
use crate::report::Report;
use crate::transfer::files::Files;

impl Files {
    /// Stores a single small file. Returns `None`, and has changed nothing, if it needs the usual steps.
    pub(super) async fn store_small(
        &self,
        local: &LocalFiles,
        options: &StoreOptions,
    ) -> Result<Option<Report>, ClientError> {
        let Some(file) = only_small_file(local).filter(|_| is_usual(options)) else {
            return Ok(None);
        };
        let mut writer = Writer::before_limits(self, options)?;
        let mut checks = UploadChecks::default();
        if file.id.is_some() {
            checks.has_free_name = !local.has_literal_id || options.refuse_name_of_folder;
            checks.spares_encrypted = writer.options.keep_encrypted;
            checks.known_keys = writer.compares_keys.then(|| self.keys.ids());
        }
        let Some((file, plan)) = small::begin(&mut writer, file.clone(), None, None, checks).await? else {
            return Ok(None);
        };
        writer.transfer.start(file.size);
        let mut upload = Upload::begun(&writer, file, plan, None);
        upload.ask_for_vouchers();
        Ok(Some(pipeline::complete(&writer, upload).await))
    }
}

fn only_small_file(local: &LocalFiles) -> Option<&LocalFile> {
    let [file] = &local.files[..] else {
        return None;
    };
    let is_alone = local.folders.is_empty() && local.failures.is_empty() && local.skipped.is_empty();
    // The coordinator's checks do not search for look-alikes.
    let has_simple_name = file
        .id
        .as_ref()
        .is_none_or(|id| !id.ends_with('/') && !has_other_forms(id));
    (is_alone && has_simple_name && file.kind() == Kind::File && file.size <= MAX_SMALL_FILE).then_some(file)
}

/// Returns true if the content is one chunk whatever the limits are, and is really stored.
const fn is_usual(options: &StoreOptions) -> bool {
    options.chunk_size.is_none() && !options.content_defined_chunks && !options.dry_run
}
