//! A pod: the command and the environment of its container, run with the programs of this workspace.
//!
//! There is no image, so the volumes are in a directory of the pod, and paths in them are translated.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;

use super::chart::{NAMESPACE, Workload, items, text};
use crate::balancer::Probe;
use crate::binary::{binary, run, wrapped_command};
use crate::process::Process;

// The defaults of the image, from the Dockerfile.
const ENTRYPOINT: &str = "coordinator";
const WORKDIR: &str = "/config";
const DATA_PATH: &str = "/data";

/// Gives the rest of its command line a host name, and the files for name resolution in a directory.
const ENTER: &str = r#"hostname "$0"
for file in hosts resolv.conf; do mount --bind "$1/$file" "/etc/$file"; done
shift
exec "$@""#;

/// The files of each Secret and ConfigMap, by its name.
pub(super) type Sources = BTreeMap<String, BTreeMap<String, String>>;

/// The place of a pod in the network and on the disk.
pub(super) struct Placement {
    /// Name of the network namespace.
    pub(super) machine: String,
    /// Command prefix that enters it.
    pub(super) prefix: Vec<String>,
    pub(super) address: Ipv4Addr,
    /// Directory of the cluster, with the files for name resolution and a directory for each pod.
    pub(super) directory: PathBuf,
    pub(super) marker: (String, String),
}

pub(super) struct Pod {
    pub(super) name: String,
    pub(super) workload: Workload,
    pub(super) placement: Placement,
    environment: BTreeMap<String, String>,
}

impl Pod {
    /// Creates the volumes and resolves the environment. A pod gets the volumes of an earlier one with its name.
    pub(super) fn create(name: &str, workload: &Workload, placement: Placement, sources: &Sources) -> Self {
        let mut pod = Self {
            name: name.to_owned(),
            workload: workload.clone(),
            placement,
            environment: BTreeMap::new(),
        };
        pod.create_volumes(sources);
        pod.environment
            .insert("DATA_PATH".to_owned(), pod.expand(DATA_PATH));
        for variable in items(&workload.container()["env"]) {
            let value = pod.value_of(variable, sources);
            pod.environment.insert(text(&variable["name"]).to_owned(), value);
        }
        pod
    }

    /// Returns the place of a path of the container.
    fn path(&self, path: &str) -> PathBuf {
        let root = self.placement.directory.join(&self.name);
        root.join(path.trim_start_matches('/'))
    }

    fn mounts(&self) -> &[Value] {
        items(&self.workload.container()["volumeMounts"])
    }

    fn create_volumes(&self, sources: &Sources) {
        for directory in [WORKDIR, "/tmp"] {
            fs::create_dir_all(self.path(directory)).unwrap();
        }
        let volumes = items(&self.workload.pod()["volumes"]);
        for mount in self.mounts() {
            let directory = self.path(text(&mount["mountPath"]));
            fs::create_dir_all(&directory).unwrap();
            let volume = volumes.iter().find(|volume| volume["name"] == mount["name"]);
            let names = volume.map(source_names).unwrap_or_default();
            for (file, content) in names.into_iter().filter_map(|name| sources.get(name)).flatten() {
                fs::write(directory.join(file), content).unwrap();
            }
        }
    }

    fn value_of(&self, variable: &Value, sources: &Sources) -> String {
        if let Some(value) = variable["value"].as_str() {
            return self.expand(value);
        }
        if let Some(secret) = variable["valueFrom"].get("secretKeyRef") {
            return sources[text(&secret["name"])][text(&secret["key"])].clone();
        }
        match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => self.name.clone(),
            Some("metadata.namespace") => NAMESPACE.to_owned(),
            Some("spec.nodeName") => format!("machine-of-{}", self.name),
            Some("status.podIP") => self.placement.address.to_string(),
            _ => panic!("the harness does not know this kind of variable: {variable}"),
        }
    }

    /// Replaces references such as `$(NAME)`, and translates a path in a volume.
    fn expand(&self, value: &str) -> String {
        let mut value = value.to_owned();
        for (name, replacement) in &self.environment {
            value = value.replace(&format!("$({name})"), replacement);
        }
        let contains_it = |mount: &Value| Path::new(&value).starts_with(text(&mount["mountPath"]));
        if self.mounts().iter().any(contains_it) {
            return self.path(&value).display().to_string();
        }
        value
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut wrapper = self.placement.prefix.clone();
        let unshare = [
            "unshare",
            "--uts",
            "--mount",
            "--propagation=slave",
            "sh",
            "-ec",
            ENTER,
        ];
        wrapper.extend(unshare.map(str::to_owned));
        wrapper.extend([self.name.clone(), self.placement.directory.display().to_string()]);
        let programs = binary(ENTRYPOINT).with_file_name("");
        let (marker, slot) = &self.placement.marker;
        let mut command = wrapped_command(&wrapper, Path::new(words[0]));
        command
            .args(words[1..].iter().map(|word| self.expand(word)))
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("TMPDIR", self.path("/tmp"))
            // Like DNS, the hosts file then returns all addresses of a name.
            .env("RESOLV_MULTI", "on")
            .env(marker, slot)
            .envs(&self.environment)
            .current_dir(self.path(WORKDIR));
        command
    }

    pub(super) fn start(&self) -> Process {
        let container = self.workload.container();
        let mut words: Vec<&str> = items(&container["command"]).iter().map(text).collect();
        if words.is_empty() {
            words.push(ENTRYPOINT);
        }
        words.extend(items(&container["args"]).iter().map(text));
        let mut command = self.command(&words);
        command.stdout(Stdio::null());
        Process::spawn(command)
    }

    /// Runs the hook `preStop`, if there is one.
    pub(super) async fn prepare_to_stop(&self) {
        let hook = &self.workload.container()["lifecycle"]["preStop"];
        if !hook.is_null() {
            let words: Vec<&str> = items(&hook["exec"]["command"]).iter().map(text).collect();
            let ended = run(self.command(&words)).await;
            assert_eq!(ended.code, Some(0), "preStop of {}: {ended:?}", self.name);
        }
    }

    /// Returns the readiness probe. It notices a ready pod at once, and a failure as late as Kubernetes may.
    pub(super) fn probe(&self) -> Probe {
        let probe = &self.workload.container()["readinessProbe"];
        let port = self.workload.port(&probe["httpGet"]["port"]);
        // The fallbacks are the defaults of Kubernetes.
        let period = probe["periodSeconds"].as_u64().unwrap_or(10);
        let failures = probe["failureThreshold"].as_u64().unwrap_or(3);
        Probe {
            address: (self.placement.address, port).into(),
            path: text(&probe["httpGet"]["path"]).to_owned(),
            grace: Duration::from_secs(period * failures),
        }
    }
}

/// Returns the names of the Secrets and ConfigMaps in a volume.
fn source_names(volume: &Value) -> Vec<&str> {
    let sources = items(&volume["projected"]["sources"]).iter().chain([volume]);
    let names = sources.flat_map(|source| {
        let secret = &source["secret"];
        [
            &source["configMap"]["name"],
            &secret["name"],
            &secret["secretName"],
        ]
    });
    names.filter_map(Value::as_str).collect()
}
