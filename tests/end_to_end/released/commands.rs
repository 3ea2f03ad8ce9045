//! Runs the lines of `commands.txt` with each release and with today's programs, and compares exit codes, JSON and files.
//!
//! Added fields and files, and refusals that now succeed, are no differences. All others must be in `differences.txt`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, TestNode, TestStore, binary, run_to_end};

use super::prepared_releases;

/// Time in which background work must lead to equal results.
const SETTLING_TIME: Duration = Duration::from_secs(120);

/// Both values, by the name of what differs.
type Differences = BTreeMap<String, String>;

/// A line of `differences.txt`.
struct IntendedChange<'t> {
    /// Version numbers of the first release with the change. It excuses no difference from this or a later release.
    since: Vec<u32>,
    /// Words of the manual that state the change.
    words: &'t str,
}

/// Returns the intended changes by the command and the name of what differs.
fn intended_changes(text: &str) -> BTreeMap<&str, IntendedChange<'_>> {
    let mut changes = BTreeMap::new();
    for line in lines(text) {
        let (version, rest) = line.split_once(" | ").unwrap();
        let (key, words) = rest.rsplit_once(" | ").unwrap();
        let since = version_numbers(version);
        changes.insert(key, IntendedChange { since, words });
    }
    changes
}

fn version_numbers(version: &str) -> Vec<u32> {
    version.split('.').map(|number| number.parse().unwrap()).collect()
}

async fn version_of(program: &Path) -> Vec<u32> {
    let printed = run_to_end(program.to_str().unwrap(), &["--version"], &[]).await;
    version_numbers(printed.stdout.split_whitespace().nth(1).unwrap())
}

/// A server, its nodes, and a user's directory.
struct Installation {
    program: PathBuf,
    server: TestNode,
    _stores: Vec<TestStore>,
    home: TempDir,
}

impl Installation {
    async fn start(program: PathBuf, has_stores: bool) -> Self {
        let home = TempDir::new().unwrap();
        let config = home.path().join("server.yaml");
        fs::write(
            &config,
            "coordinator: {heartbeat_interval: HEARTBEAT, node_inactive_after: 3h}"
                .replace("HEARTBEAT", if has_stores { "1s" } else { "1h" }),
        )
        .unwrap();
        let server = TestNode::start_program(
            &program,
            &[("CONFIG_PATH", config.to_str().unwrap()), ("REPLICA_NAME", "a")],
        )
        .await;
        let mut stores = Vec::new();
        if has_stores {
            for id in ["n1", "n2", "n3"] {
                stores.push(
                    TestStore::start(
                        &[server.grpc_url()],
                        &["--id", id, "--zone", id, "--max-size", "100MB"],
                    )
                    .await,
                );
            }
        } else {
            server.register_nodes(3).await;
        }
        Self {
            program,
            server,
            _stores: stores,
            home,
        }
    }

    async fn run(&self, line: &str) -> ProcessOutput {
        let (rest, health, backups) = (
            self.server.rest(),
            self.server.health(),
            self.server.data().join("backups"),
        );
        let path = format!("{}:/usr/bin:/bin", self.program.parent().unwrap().display());
        let environment = [
            ("PATH", path.as_str()),
            ("HOME", self.home.path().to_str().unwrap()),
            ("COORDINATOR_ENDPOINT", rest.base()),
            ("HEALTH", health.base()),
            ("BACKUP_LOCATION", backups.to_str().unwrap()),
        ];
        run_to_end("/bin/sh", &["-c", &format!("cd || exit; {line}")], &environment).await
    }

    /// Returns the hashes of the files in `copies`, and the names of those in `made`, whose content is random.
    async fn files(&self) -> Value {
        let listed = self
            .run("find copies -type f -exec cksum {} + ; find made -type f | sed 's/^/exists /'")
            .await
            .stdout;
        listed
            .lines()
            .filter_map(|line| line.rsplit_once(' '))
            .map(|(hash, name)| (name, hash))
            .collect()
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Finds what `new` lacks of `old`. Lists may have any order. Of varying fields, only the type counts.
fn compare(path: &str, old: &Value, new: Option<&Value>, varying: &[&str]) -> Differences {
    let varies = !old.is_object() && varying.iter().any(|end| path.ends_with(end));
    match (old, new) {
        (_, Some(new))
            if old == new
                || varies
                    && (old.is_null()
                        || new.is_null()
                        || std::mem::discriminant(old) == std::mem::discriminant(new)) =>
        {
            Differences::new()
        }
        (Value::Object(old), Some(Value::Object(new))) => old
            .iter()
            .flat_map(|(name, old)| compare(&format!("{path}.{name}"), old, new.get(name), varying))
            .collect(),
        (Value::Array(old), Some(Value::Array(new))) if old.len() == new.len() => {
            let closest = |old| {
                new.iter()
                    .map(|new| compare(path, old, Some(new), varying))
                    .min_by_key(Differences::len)
            };
            old.iter().filter_map(closest).flatten().collect()
        }
        _ => [(
            path.to_owned(),
            format!(
                "{old} is now {}",
                new.map_or_else(|| "missing".to_owned(), Value::to_string)
            ),
        )]
        .into(),
    }
}

/// Runs a line on both sides; `None` if the release lacks the command or an option.
async fn differences(line: &str, [old, new]: &[Installation; 2], varying: &[&str]) -> Option<Differences> {
    let files = async || compare("file", &old.files().await, Some(&new.files().await), &[]);
    let (earlier, before) = (files().await, old.run(line).await);
    if ["unrecognized subcommand", "unexpected argument"]
        .iter()
        .any(|error| before.stderr.contains(error))
    {
        return None;
    }
    let now = new.run(line).await;
    if before.code != Some(0) && now.code == Some(0) {
        return Some(Differences::new());
    }
    let mut found = files().await;
    found.retain(|name, values| earlier.get(name) != Some(values));
    let json = |text: &str| -> Value {
        serde_json::Deserializer::from_str(text)
            .into_iter::<Value>()
            .map_while(Result::ok)
            .collect()
    };
    if before.code == now.code && before.stdout.starts_with(['{', '[']) {
        found.extend(compare(
            "json",
            &json(&before.stdout),
            Some(&json(&now.stdout)),
            varying,
        ));
    } else if before.code != now.code {
        found.insert("exit code".to_owned(), format!("{before:?} is now {now:?}"));
    }

    Some(found)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test upgrade"]
async fn commands_of_releases_give_the_same_results() {
    let (script, listed) = (
        read("end_to_end/released/commands.txt"),
        read("end_to_end/released/differences.txt"),
    );
    let (varying, commands): (Vec<_>, Vec<_>) = lines(&script).partition(|line| line.starts_with("varies "));
    let varying: Vec<_> = varying.iter().flat_map(|line| line.split(' ').skip(1)).collect();
    let allowed = intended_changes(&listed);
    let mut unused: BTreeSet<_> = allowed.keys().chain(&commands).copied().collect();
    let mut problems = Vec::new();
    // No release has these commands yet.
    unused.retain(|line| !line.ends_with("# unreleased"));
    for release in prepared_releases() {
        let version = version_of(&release.program()).await;
        let has_stores = run_to_end(
            release.program().to_str().unwrap(),
            &["file", "put", "--help"],
            &[],
        )
        .await
        .code
            == Some(0);
        let sides = [
            Installation::start(release.program(), has_stores).await,
            Installation::start(binary("coordinator"), has_stores).await,
        ];
        for line in &commands {
            let (began, command) = (Instant::now(), line.trim_start_matches("until "));
            while let Some(mut found) = differences(command, &sides, &varying).await {
                unused.remove(line);
                found.retain(|what, _| {
                    let key = format!("{command} | {what}");
                    unused.remove(key.as_str());
                    allowed
                        .get(key.as_str())
                        .is_none_or(|change| version >= change.since)
                });
                if found.is_empty()
                    || command == *line
                    || !problems.is_empty()
                    || began.elapsed() > SETTLING_TIME
                {
                    problems.extend(
                        found
                            .iter()
                            .map(|(what, values)| format!("{command} | {what}: {values} ({release})")),
                    );
                    break;
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
    }
    problems.extend(unused.iter().map(|line| format!("applies to no release: {line}")));
    let manual = read("../docs/operations/upgrading.md");
    problems.extend(
        allowed
            .values()
            .filter(|change| !manual.contains(change.words))
            .map(|change| format!("not in the manual: {}", change.words)),
    );
    let names = read("end_to_end/interface/released.txt");
    let names = lines(&names)
        .filter_map(|line| line.strip_prefix("command "))
        .filter(|name| name.starts_with("coordinator"));
    problems.extend(
        names
            .filter(|name| !commands.iter().any(|line| line.contains(name)))
            .map(|name| format!("never run: {name}")),
    );
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
