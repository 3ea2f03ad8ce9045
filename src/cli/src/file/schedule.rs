//! Turns the options of `file put --every` into the settings of a mirror, and back.

use std::ffi::OsStr;
use std::path::Path;

use clap::Parser;
use zephyrfs_client::Forwarding;

use super::transfer::{self, PutArgs, STANDARD};
use crate::display;
use crate::exit::CliError;
use crate::mirror::{self, Period, Settings};
use crate::session::Session;

#[derive(Parser)]
struct SavedCommand {
    #[command(flatten)]
    args: PutArgs,
}

pub(super) async fn put(mut args: PutArgs, every: Period, session: &mut Session<'_>) -> Result<(), CliError> {
    let path = match &args.paths[..] {
        [path] if path.is_dir() => absolute(path)?,
        [path] => {
            let problem = format!("--every mirrors a folder, but {} is none", path.display());
            return Err(CliError::Local(display::escaped(&problem)));
        }
        _ => {
            return Err(CliError::local(
                "--every mirrors one folder; run the command once for each",
            ));
        }
    };
    let options = args.lasting_options()?;
    transfer::resolve(&mut args, session).await?;
    let local = transfer::find(&args, &args.exclusions(session)?).await?;
    let folder = local.folders().map(|folder| format!("{folder}/")).collect();
    drop(local);
    let settings = Settings {
        path: path.into(),
        folder,
        every,
        options,
    };
    Box::pin(mirror::set_up(settings, args, session)).await
}

/// Scheduled runs have another working directory.
fn absolute(path: &Path) -> Result<String, CliError> {
    let path = std::path::absolute(path).map_err(CliError::local)?;
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| CliError::Local(format!("--every needs paths in UTF-8, unlike {path:?}")))
}

impl PutArgs {
    /// Returns the options of each scheduled run.
    pub(crate) fn of_mirror(settings: &Settings) -> Result<Self, CliError> {
        let to = format!("--to={}", settings.folder.trim_end_matches('/'));
        let mut words = vec![OsStr::new("put"), settings.path.as_os_str(), OsStr::new(&to)];
        words.extend(settings.options.iter().map(OsStr::new));
        let parsed = SavedCommand::try_parse_from(words).map_err(|error| {
            CliError::Local(format!("the saved options of the mirror are invalid: {error}"))
        })?;
        Ok(parsed.args)
    }

    fn lasting_options(&self) -> Result<Vec<String>, CliError> {
        let Self {
            exclude,
            exclude_from,
            delete,
            verify,
            keys,
            content_type,
            metadata,
            durability,
            chunk_size,
            content_defined_chunks,
            forwarding,
            limit_rate,
            // A confirmation is for what the user sees today. On a schedule, it would turn a safeguard off.
            max_delete: _,
            allow_empty: _,
            allow_unencrypted: _,
            allow_other_key: _,
            allow_weaker_policy: _,
            // These are settings of their own, or exclude --every.
            paths: _,
            id: _,
            to: _,
            every: _,
            run: _,
            dry_run: _,
        } = self;
        let mut options = Vec::new();
        for (is_set, flag) in [
            (*delete, "--delete"),
            (*verify, "--verify"),
            (*content_defined_chunks, "--content-defined-chunks"),
            (*forwarding == Forwarding::Always, "--forwarding=always"),
            (*forwarding == Forwarding::Never, "--forwarding=never"),
        ] {
            if is_set {
                options.push(flag.to_owned());
            }
        }
        for file in exclude_from {
            if file == Path::new(STANDARD) || !file.is_file() {
                return Err(CliError::local(
                    "with --every, --exclude-from must name a file that exists",
                ));
            }
            options.push(format!("--exclude-from={}", absolute(file)?));
        }
        for key in keys.paths() {
            options.push(format!("--encryption-key={}", absolute(key)?));
        }
        options.extend(exclude.iter().map(|pattern| format!("--exclude={pattern}")));
        options.extend(
            metadata
                .iter()
                .map(|(name, value)| format!("--metadata={name}={value}")),
        );
        options.extend(content_type.iter().map(|kind| format!("--content-type={kind}")));
        options.extend(durability.map(|copies| format!("--durability={copies}")));
        options.extend(chunk_size.map(|size| format!("--chunk-size={}", size.as_u64())));
        options.extend(limit_rate.map(|rate| format!("--limit-rate={rate}B/s")));
        Ok(options)
    }
}
