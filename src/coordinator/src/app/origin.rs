//! Tells a replica from a copy of it, which has the same state but must leave its backups alone.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use crate::config::{self, Config, DatabaseEngine};

/// Returns the names of the place where this replica runs. A backup with any of them is its own.
pub(super) fn origins(config: &Config) -> Vec<String> {
    match (&config.database.url, &config.cluster) {
        (Some(url), _) if config.database.engine == DatabaseEngine::Postgres => {
            vec![database_origin(url.expose())]
        }
        (_, cluster) if cluster.advertise.is_none() && cluster.is_single_replica() => {
            let path = std::path::absolute(&config.data_path).unwrap_or_else(|_| config.data_path.clone());
            let path: PathBuf = path.components().collect();
            let mut origins = vec![format!("{}:{}", cluster.name, path.display())];
            // Each new container has another host name.
            origins.extend(volume(&path).filter(|_| cluster.name == config::process::host_name()));
            origins
        }
        (_, cluster) => vec![cluster.advertised(cluster.peer_port)],
    }
}

/// Returns the origin of the backups of a PostgreSQL database.
pub(crate) fn database_origin(url: &str) -> String {
    // Without the credentials, which may change. The hash hides the rest of a password with unusual characters.
    let server = url.split('?').next().and_then(|url| url.rsplit('@').next());
    format!("database {}", digest(server.unwrap_or_default()))
}

/// Identifies a directory. A copy of its files has another inode, and a clone of its machine another machine id.
fn volume(path: &Path) -> Option<String> {
    let found = path.metadata().ok()?;
    // Some file systems have no time of creation, and containers have no machine id.
    let created = found
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default();
    let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let facts = format!(
        "{} {} {} {}",
        path.display(),
        found.ino(),
        created.as_nanos(),
        machine.trim()
    );
    Some(format!("volume {}", digest(&facts)))
}

fn digest(text: &str) -> String {
    format!("{:.16}", blake3::hash(text.as_bytes()).to_hex())
}
