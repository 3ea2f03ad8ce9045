//! Today's program opens everything that released programs stored, and gives the same answers as they did.
//!
//! `released/N` contains data of the release with data version N. Apart from those of [`replay`] and [`secure`], all of its files have the
//! same rows, of every kind. Their times are 75 years ahead, so nothing in them expires.

mod commands;
mod flags;
mod record;
mod release;
mod replay;
mod secure;
mod upgrade;
mod window;

use std::path::{Path, PathBuf};

use zephyrfs_tests::{PostgresServer, TestNode};

use release::{Release, Rows, settings_file, start};

/// Data versions of all releases.
const RELEASED_VERSIONS: [u32; 6] = [1, 5, 14, 15, 16, 17];

/// Returns the subdirectories of a directory.
fn subdirectories(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.is_dir());
    paths.sort();
    assert!(!paths.is_empty(), "no releases in {}", directory.display());
    paths
}

/// Returns the releases in this repository.
fn recorded_releases() -> impl Iterator<Item = Release> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("end_to_end/released");
    let release = move |version: u32| Release::lasting(directory.join(version.to_string()));
    RELEASED_VERSIONS.into_iter().map(release)
}

/// Returns the releases that `scripts/releases` has prepared: their data, and the binaries of the last one.
fn prepared_releases() -> impl Iterator<Item = Release> {
    let directory = std::env::var_os("RELEASED_DIR")
        .unwrap_or_else(|| panic!("RELEASED_DIR is not set; run: scripts/test upgrade"));
    subdirectories(Path::new(&directory))
        .into_iter()
        .map(Release::expired)
}

/// Returns the release whose programs must work together with today's.
pub(crate) fn current_release() -> Release {
    let mut releases: Vec<Release> = prepared_releases().filter(Release::has_programs).collect();
    assert_eq!(
        releases.len(),
        1,
        "one release must have programs; run: scripts/releases"
    );
    releases.remove(0)
}

/// Starts today's program on a data directory, and checks its answers.
async fn assert_opens(release: &Release, data: &Path) {
    let mut node = start(data).await;
    release.assert_same_answers(&node.rest()).await;
    release::assert_accepts_writes(&node).await;
    assert_eq!(node.stop().await, Some(0));
}

async fn assert_data_directories_open(release: &Release) {
    let rows = release.import().await.rows;
    for archive in ["stopped.tar", "killed.tar"] {
        let data = release.unpack(archive);
        let data = data.path().join("data");
        let location = data.display().to_string();
        assert_eq!(
            Rows::exported(("DATA_PATH", &location)).await,
            rows,
            "{archive} of {release}"
        );
        assert_opens(release, &data).await;
    }
}

async fn assert_export_opens(release: &Release) {
    let imported = release.import().await;
    let location = imported.data.path().display().to_string();
    assert_eq!(
        Rows::exported(("DATA_PATH", &location)).await,
        imported.rows,
        "{release}"
    );
    assert_opens(release, imported.data.path()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn data_directories_of_releases_open_completely() {
    for release in recorded_releases() {
        assert_data_directories_open(&release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_of_releases_open_completely() {
    for release in recorded_releases() {
        assert_export_opens(&release).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn postgres_databases_of_releases_open_completely() {
    let server = PostgresServer::start(&["fsync=off"]);
    for (number, release) in recorded_releases().enumerate() {
        let url = server.url(&format!("release_{number}"));
        release.load_database(&server, &url);
        let database = ("DATABASE_URL", url.as_str());
        assert_eq!(
            Rows::exported(database).await,
            release.import().await.rows,
            "{release}"
        );
        let settings = settings_file();
        let settings = settings.path().display().to_string();
        let mut node = TestNode::start_with(&[database], &["--config", &settings]).await;
        release.assert_same_answers(&node.rest()).await;
        release::assert_accepts_writes(&node).await;
        assert_eq!(node.stop().await, Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn further_releases_open_completely() {
    let server = PostgresServer::start(&["fsync=off"]);
    assert!(
        prepared_releases().count() >= RELEASED_VERSIONS.len(),
        "run: scripts/releases"
    );
    for (number, release) in prepared_releases().enumerate() {
        println!("Testing {release}");
        assert_data_directories_open(&release).await;
        assert_export_opens(&release).await;
        // The database may have other rows than the data directories, so there are no answers to compare.
        let url = server.url(&format!("release_{number}"));
        release.load_database(&server, &url);
        Rows::exported(("DATABASE_URL", &url)).await;
        let mut node = TestNode::start_with(&[("DATABASE_URL", &url)], &[]).await;
        release::assert_accepts_writes(&node).await;
        assert_eq!(node.stop().await, Some(0));
    }
}
