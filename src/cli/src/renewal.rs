//! Makes the CAs in a folder, and the certificates beside them, last. All keys stay, so nothing has to change at the same time.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use zephyrfs_runtime::text;
use zephyrfs_tls::succession::is_signed_by;
use zephyrfs_tls::{Authority, Subject, TlsError, read_certificates, to_pem, write_whole};

use crate::cert::{AUTHORITY, ENDORSEMENTS, NODE_AUTHORITY, cannot_write};
use crate::display;
use crate::exit::CliError;
use crate::output::Output;

/// The default lifetimes before 0.20, in days. Someone has chosen any other one.
const OLD_DEFAULTS: [u64; 2] = [365, 3650];
const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// A CA whose certificate may not be written yet.
struct LastingAuthority {
    authority: Authority,
    /// Its certificate in DER, as it is in the file.
    old: Vec<u8>,
    old_end: SystemTime,
    /// New content of the file; `None` if the CA has no end already.
    content: Option<String>,
}

impl LastingAuthority {
    fn read(dir: &Path, name: &str) -> Result<Self, CliError> {
        let path = dir.join(format!("{name}.crt"));
        let key_path = dir.join(format!("{name}.key"));
        let key = text::read_file(&key_path).map_err(|error| {
            CliError::Rejected(format!(
                "cannot read {}: {error}; point --dir to the folder of the CA",
                key_path.display()
            ))
        })?;
        let prolong = || -> Result<Self, TlsError> {
            let mut others = read_certificates(&path)?;
            let old = others.remove(0);
            let new = Authority::from_pem(&to_pem(&old), &key)?.without_end()?;
            Ok(Self {
                authority: Authority::from_pem(new.as_ref().unwrap_or(&to_pem(&old)), &key)?,
                old,
                old_end: Subject::in_file(&path)?.end,
                content: new.map(|new| new + &joined(&others)),
            })
        };
        prolong().map_err(|error| CliError::Rejected(format!("cannot renew {}: {error}", path.display())))
    }
}

fn joined(certificates: &[Vec<u8>]) -> String {
    certificates.iter().map(|der| to_pem(der)).collect()
}

/// Renews the CAs, and the certificates that `is_wanted` selects. Returns the names of the changed files.
///
/// # Errors
/// `Rejected` if a CA cannot be renewed; then nothing has changed. `Local` if a file cannot be used.
pub(crate) fn renew(
    dir: &Path,
    is_wanted: impl Fn(&Subject) -> bool,
    output: &mut Output<'_>,
) -> Result<Vec<String>, CliError> {
    let main = LastingAuthority::read(dir, AUTHORITY)?;
    let mut of_nodes = None;
    if dir.join(format!("{NODE_AUTHORITY}.crt")).exists() {
        of_nodes = LastingAuthority::read(dir, NODE_AUTHORITY)?.content;
    }
    let chain = dir.join(format!("{ENDORSEMENTS}.crt"));
    let mut endorsements = String::new();
    if chain.exists() {
        endorsements = joined(&read_certificates(&chain).map_err(CliError::local)?);
    }

    let mut changes = Vec::new();
    for entry in fs::read_dir(dir).map_err(CliError::local)? {
        let name = entry
            .map_err(CliError::local)?
            .file_name()
            .to_string_lossy()
            .into_owned();
        let path = dir.join(&name);
        if path.extension() != Some("crt".as_ref()) {
            continue;
        }
        match extend(&main, &path, &is_wanted) {
            Ok(Some(certificate)) => changes.push((name, certificate + &endorsements)),
            Ok(None) => {}
            Err(reason) => output.note(&display::escaped(&format!("{name} is not renewed: {reason}"))),
        }
    }
    changes.sort();
    // The CAs come last, so that a repetition after an interruption still knows their old ends.
    changes.extend(of_nodes.map(|content| (format!("{NODE_AUTHORITY}.crt"), content)));
    changes.extend(main.content.map(|content| (format!("{AUTHORITY}.crt"), content)));
    for (name, content) in &changes {
        let path = dir.join(name);
        write_whole(&path, content, 0o644).map_err(|error| cannot_write(&path, &error))?;
    }
    Ok(changes.into_iter().map(|(name, _)| name).collect())
}

/// Returns the lasting form of a certificate, `None` if it needs none, or the reason why it does not get one.
fn extend(
    ca: &LastingAuthority,
    path: &Path,
    is_wanted: impl Fn(&Subject) -> bool,
) -> Result<Option<String>, String> {
    let subject = Subject::in_file(path).map_err(|error| error.to_string())?;
    let ends_with_ca = subject.end == ca.old_end;
    // CAs and endorsements have no role.
    if subject.roles.is_empty() || !is_wanted(&subject) || ends_with_ca && ca.content.is_none() {
        return Ok(None);
    }
    let chain = read_certificates(path).map_err(|error| error.to_string())?;
    if !is_signed_by(&chain[0], &ca.old) {
        return Err("another CA has issued it; issue it again with --replace".to_owned());
    }
    let days = Subject::lifetime_of(&chain[0]).unwrap_or_default().as_secs() / SECONDS_PER_DAY;
    if !ends_with_ca && !OLD_DEFAULTS.contains(&days) {
        return Err(format!(
            "it was meant to end at {}; to change that, issue it again with --replace",
            display::utc(subject.end)
        ));
    }
    ca.authority
        .extend(path)
        .map(Some)
        .map_err(|error| error.to_string())
}

/// Says what to do with the files that [`renew`] has changed.
pub(crate) fn describe(dir: &Path, renewed: &[String]) -> String {
    let dir = dir.display();
    if renewed.is_empty() {
        return format!("Nothing in {dir} needs a renewal.\n");
    }
    format!(
        "Renewed in {dir}: {}.\nGive these files to those who have the old ones. Their keys stay the same, and nothing needs a restart.\n",
        display::escaped(&renewed.join(", "))
    )
}
