//! Runs the lines of `commands.txt` with the current release and with today's programs, and compares exit codes, JSON and files.
//!
//! Added fields and files, and refusals that now succeed, are no differences. All others must be in `differences.txt`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use zephyrfs_tests::{ProcessOutput, TestNode, TestStore, binary, run_to_end};

use super::current_release;

/// Time in which background work must lead to equal results.
const SETTLING_TIME: Duration = Duration::from_secs(120);

/// Both values, by the name of what differs.
type Differences = BTreeMap<String, String>;

/// Returns the words of the manual that state each intended change, by the command and the name of what differs.
fn intended_changes(text: &str) -> BTreeMap<&str, &str> {
    lines(text).map(|line| line.rsplit_once(" | ").unwrap()).collect()
}

/// A server, its nodes, and a user's directory.
struct Installation {
    program: PathBuf,
    server: TestNode,
    _stores: Vec<TestStore>,
    home: TempDir,
}

impl Installation {
    async fn start(program: PathBuf) -> Self {
        let home = TempDir::new().unwrap();
        let config = home.path().join("server.yaml");
        fs::write(
            &config,
            "coordinator: {heartbeat_interval: 1s, node_inactive_after: 3h}",
        )
        .unwrap();
        let server = TestNode::start_program(
            &program,
            &[("CONFIG_PATH", config.to_str().unwrap()), ("REPLICA_NAME", "a")],
        )
        .await;
        let mut stores = Vec::new();
        for id in ["n1", "n2", "n3"] {
            let arguments = ["--id", id, "--zone", id, "--max-size", "100MB"];
            stores.push(TestStore::start(&[server.grpc_url()], &arguments).await);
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
async fn commands_of_the_release_give_the_same_results() {
    let (script, listed) = (
        read("end_to_end/released/commands.txt"),
        read("end_to_end/released/differences.txt"),
    );
    let (varying, commands): (Vec<_>, Vec<_>) = lines(&script).partition(|line| line.starts_with("varies "));
    let varying: Vec<_> = varying.iter().flat_map(|line| line.split(' ').skip(1)).collect();
    let allowed = intended_changes(&listed);
    let mut unused: BTreeSet<_> = allowed.keys().chain(&commands).copied().collect();
    let mut problems = Vec::new();
    // The release lacks these commands.
    unused.retain(|line| !line.ends_with("# unreleased"));
    let sides = [
        Installation::start(current_release().program()).await,
        Installation::start(binary("coordinator")).await,
    ];
    for line in &commands {
        let (began, command) = (Instant::now(), line.trim_start_matches("until "));
        while let Some(mut found) = differences(command, &sides, &varying).await {
            unused.remove(line);
            found.retain(|what, _| {
                let key = format!("{command} | {what}");
                unused.remove(key.as_str());
                !allowed.contains_key(key.as_str())
            });
            if found.is_empty() || command == *line || !problems.is_empty() || began.elapsed() > SETTLING_TIME
            {
                problems.extend(
                    found
                        .iter()
                        .map(|(what, values)| format!("{command} | {what}: {values}")),
                );
                break;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }
    problems.extend(
        unused
            .iter()
            .map(|line| format!("does not apply to the release: {line}")),
    );
    let manual = read("../docs/operations/changelog.md");
    problems.extend(
        allowed
            .values()
            .filter(|words| !manual.contains(**words))
            .map(|words| format!("not in the manual: {words}")),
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
