//! Runs the rendered Helm chart without Kubernetes. Needs root, iproute2 and Helm.
//!
//! Each pod is a process in its own network namespace, and gets a new address whenever it is created. A Service is a
//! [`Balancer`], and a hosts file takes the place of DNS. Liveness probes, resource limits and network policies are not
//! applied.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a chart that cannot be run fails the test"
)]

mod chart;
mod database;
mod pod;

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileExt as _;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;

use crate::balancer::Balancer;
use crate::binary::run_to_end;
use crate::engine::Engine;
use crate::network::Network;
use crate::process::{Log, Process};
use crate::wait::until;
use chart::{NAMESPACE, Workload, items, port_number, text};
use database::Database;
use pod::{Placement, Pod, Sources};

/// Size of the hosts file. It is overwritten in place, so that no lookup finds it empty.
const HOSTS_BYTES: usize = 8192;

/// An installed release of the chart. After a failed test the logs and volumes are kept, and their path is printed.
pub struct TestRelease {
    running: Mutex<BTreeMap<String, (Pod, Process)>>,
    /// The log of each pod so far, with the pod's name.
    logs: Mutex<Vec<(String, Log)>>,
    workloads: Vec<Workload>,
    /// A headless Service has no balancer.
    services: Vec<(Value, Option<Balancer>)>,
    sources: Sources,
    free_machines: Mutex<VecDeque<String>>,
    database: Option<Database>,
    /// The last field, since fields drop in order.
    network: Mutex<Network>,
}

impl TestRelease {
    /// Installs the chart with values in the form of `helm --set`, and waits until all pods are ready.
    pub async fn install(engine: Engine, values: &[&str]) -> Self {
        let postgres = format!("postgres.enabled={}", engine == Engine::Postgres);
        let objects = chart::render(&[values, &[postgres.as_str()]].concat());
        let workloads: Vec<_> = objects.iter().filter_map(Workload::of).collect();
        // A rollout may add one pod to each workload.
        let most_pods: u64 = workloads.iter().map(|workload| workload.replicas() + 1).sum();
        let machines: Vec<_> = (0..most_pods).map(|number| format!("m{number}")).collect();
        let mut network = Network::with_links(&machines);
        fs::create_dir_all(network.directory()).unwrap();
        // No name server listens there, so unknown names fail at once.
        fs::write(network.directory().join("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
        fs::write(network.directory().join("hosts"), "").unwrap();

        let database =
            (engine == Engine::Postgres).then(|| Database::start(network.links().database_address()));
        let mut services = Vec::new();
        for service in objects.iter().filter(|object| object["kind"] == "Service") {
            let balancer = start_balancer(service, network.links().client_address()).await;
            services.push((service.clone(), balancer));
        }
        let release = Self {
            running: Mutex::default(),
            logs: Mutex::default(),
            workloads,
            services,
            sources: sources(&objects, database.as_ref()).await,
            free_machines: Mutex::new(machines.into()),
            database,
            network: Mutex::new(network),
        };
        let mut pods = Vec::new();
        for workload in &release.workloads {
            for number in 0..workload.replicas() {
                let name = format!("{}-{number}", workload.name());
                release.create_pod(workload, &name);
                pods.push(name);
            }
        }
        for pod in pods {
            release.until_ready(&pod).await;
        }
        release
    }

    /// Returns the URL of a port of a Service.
    pub fn service_url(&self, service: &str, port: u16) -> String {
        let mut addresses = self.balancer(service).addresses().iter();
        let address = addresses.find(|address| address.port() == port);
        format!("http://{}", address.unwrap())
    }

    /// Returns the URL of a port of a pod.
    pub fn pod_url(&self, pod: &str, port: u16) -> String {
        format!("http://{}:{port}", self.running.lock()[pod].0.placement.address)
    }

    /// Returns the names of the pods of a workload.
    pub fn pods(&self, workload: &str) -> Vec<String> {
        let running = self.running.lock();
        let own = running
            .values()
            .filter(|(pod, _)| pod.workload.name() == workload);
        own.map(|(pod, _)| pod.name.clone()).collect()
    }

    /// Returns true if a Service sends new connections to the pod.
    pub fn is_in_service(&self, pod: &str) -> bool {
        let mut members = self.balancers().flat_map(Balancer::ready_members);
        members.any(|member| member == pod)
    }

    /// Makes all callers of a Service connect to one pod, and waits for `reconnection`. New connections are balanced
    /// again afterwards.
    pub async fn gather_callers(&self, service: &str, pod: &str, reconnection: impl Future<Output = ()>) {
        self.balancer(service).pin(pod);
        reconnection.await;
        self.balancer(service).unpin();
    }

    /// Cuts a coordinator off from its database if it has one, and otherwise from its peers. Callers still reach it.
    pub fn cut_off(&self, name: &str) {
        let running = self.running.lock();
        let (pod, _) = &running[name];
        let machine = &pod.placement.machine;
        let mut network = self.network.lock();
        if self.database.is_some() {
            return network.links().cut_database(machine);
        }
        for (peer, _) in running.values() {
            if peer.workload.name() == pod.workload.name() && peer.name != name {
                network.links().cut(machine, &peer.placement.machine);
                network.links().cut(&peer.placement.machine, machine);
            }
        }
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        self.network.lock().links().heal();
    }

    /// Waits until the probe of a pod passes, and its Services have noticed that.
    pub async fn until_ready(&self, name: &str) {
        let (probe, workload) = {
            let (pod, _) = &self.running.lock()[name];
            (pod.probe(), pod.workload.clone())
        };
        let client = probe.client();
        let is_balanced = self.services_of(&workload).next().is_some();
        until(&format!("{name} is ready"), async || {
            self.check_alive();
            let is_ready = probe.passes(&client).await && (!is_balanced || self.is_in_service(name));
            is_ready.then_some(())
        })
        .await;
    }

    /// Deletes a pod, and waits until it has ended. Its volumes stay.
    pub async fn delete_pod(&self, name: &str) {
        let (pod, mut process) = self.running.lock().remove(name).unwrap();
        self.balancers().for_each(|balancer| balancer.remove(name));
        pod.prepare_to_stop().await;
        process.signal("TERM").await;
        assert_eq!(
            process.wait_for_exit().await,
            Some(0),
            "{name} did not stop cleanly"
        );
        // Packets to the address of a deleted pod get no answer.
        self.network.lock().change_address(&pod.placement.machine);
        self.free_machines.lock().push_back(pod.placement.machine);
        self.publish_names();
    }

    /// Deletes a pod and its volumes, and waits until its successor is ready.
    pub async fn replace_with_empty_pod(&self, name: &str) {
        let workload = self.running.lock()[name].0.workload.clone();
        self.delete_pod(name).await;
        fs::remove_dir_all(self.network.lock().directory().join(name)).unwrap();
        self.create_pod(&workload, name);
        self.until_ready(name).await;
    }

    /// Replaces all pods, as an update of the image does: all workloads at once, and their pods one at a time.
    pub async fn roll(&self) {
        join_all(self.workloads.iter().map(|workload| self.roll_workload(workload))).await;
    }

    async fn roll_workload(&self, workload: &Workload) {
        for name in self.pods(workload.name()).iter().rev() {
            if workload.is_stateful() {
                self.delete_pod(name).await;
                self.create_pod(workload, name);
                self.until_ready(name).await;
            } else {
                let successor = format!("{name}-new");
                self.create_pod(workload, &successor);
                self.until_ready(&successor).await;
                self.delete_pod(name).await;
            }
        }
    }

    /// Returns the log events with a message, of all pods so far.
    pub fn events(&self, message: &str) -> Vec<Value> {
        let logs = self.logs.lock();
        logs.iter().flat_map(|(_, log)| log.events(message)).collect()
    }

    /// Returns the log lines with panics and errors, of all pods so far.
    pub fn errors(&self) -> Vec<String> {
        self.logs
            .lock()
            .iter()
            .flat_map(|(_, log)| log.errors())
            .collect()
    }

    /// Fails if a pod has exited by itself.
    pub fn check_alive(&self) {
        for (pod, process) in self.running.lock().values_mut() {
            let status = process.child.try_wait().unwrap();
            assert!(
                status.is_none(),
                "{} exited:\n{}",
                pod.name,
                process.log.lines().join("\n")
            );
        }
    }

    fn create_pod(&self, workload: &Workload, name: &str) {
        let pod = Pod::create(name, workload, self.place(), &self.sources);
        for (service, balancer) in self.services_of(workload) {
            let target = |port: &Value| {
                let number = workload.port(port.get("targetPort").unwrap_or(&port["port"]));
                SocketAddr::from((pod.placement.address, number))
            };
            let targets = items(&service["spec"]["ports"]).iter().map(target).collect();
            balancer.add(name, targets, pod.probe());
        }
        let process = pod.start();
        self.logs.lock().push((name.to_owned(), process.log.clone()));
        self.running.lock().insert(name.to_owned(), (pod, process));
        self.publish_names();
    }

    fn place(&self) -> Placement {
        let machine = self.free_machines.lock().pop_front().unwrap();
        let network = self.network.lock();
        Placement {
            prefix: network.command_prefix(&machine),
            address: network.endpoints(&machine).host,
            directory: network.directory().to_owned(),
            marker: network.environment_marker(),
            machine,
        }
    }

    /// Writes the names of the Services and pods to the hosts file.
    fn publish_names(&self) {
        let running = self.running.lock();
        let mut network = self.network.lock();
        let line = |address: Ipv4Addr, name: &str| format!("{address} {name} {name}.{NAMESPACE}.svc\n");
        let mut hosts = "127.0.0.1 localhost\n".to_owned();
        for (service, balancer) in &self.services {
            let name = chart::name(service);
            if balancer.is_some() {
                hosts += &line(network.links().client_address(), name);
                continue;
            }
            for (pod, _) in running
                .values()
                .filter(|(pod, _)| pod.workload.is_selected_by(service))
            {
                hosts += &line(pod.placement.address, name);
                if pod.workload.subdomain() == Some(name) {
                    hosts += &line(pod.placement.address, &format!("{}.{name}", pod.name));
                }
            }
        }
        let file = fs::File::options()
            .write(true)
            .open(network.directory().join("hosts"));
        let padded = format!("{hosts:HOSTS_BYTES$}");
        file.unwrap().write_all_at(padded.as_bytes(), 0).unwrap();
    }

    fn balancers(&self) -> impl Iterator<Item = &Balancer> {
        self.services.iter().filter_map(|(_, balancer)| balancer.as_ref())
    }

    fn balancer(&self, name: &str) -> &Balancer {
        let found = self
            .services
            .iter()
            .find(|(service, _)| chart::name(service) == name);
        let balancer = found.and_then(|(_, balancer)| balancer.as_ref());
        balancer.unwrap_or_else(|| panic!("the chart has no balanced Service {name}"))
    }

    /// Returns the balanced Services that select a workload.
    fn services_of<'a>(&'a self, workload: &'a Workload) -> impl Iterator<Item = (&'a Value, &'a Balancer)> {
        let selecting = self
            .services
            .iter()
            .filter(|(service, _)| workload.is_selected_by(service));
        selecting.filter_map(|(service, balancer)| Some((service, balancer.as_ref()?)))
    }

    fn keep_files(&self) -> std::io::Result<std::path::PathBuf> {
        let network = self.network.lock();
        for (number, (name, log)) in self.logs.lock().iter().enumerate() {
            fs::write(
                network.directory().join(format!("{name}.{number}.log")),
                log.lines().join("\n"),
            )?;
        }
        network.keep_files()
    }
}

impl Drop for TestRelease {
    #[allow(
        clippy::print_stderr,
        reason = "the path of the logs helps to diagnose a failed test"
    )]
    fn drop(&mut self) {
        self.running.get_mut().clear();
        if std::thread::panicking() {
            match self.keep_files() {
                Ok(path) => eprintln!("logs and volumes of all pods: {}", path.display()),
                Err(error) => eprintln!("cannot keep the logs of the pods: {error}"),
            }
        }
    }
}

async fn start_balancer(service: &Value, address: Ipv4Addr) -> Option<Balancer> {
    if service["spec"]["clusterIP"] == "None" {
        return None;
    }
    let ports = items(&service["spec"]["ports"]).iter();
    let listen: Vec<SocketAddr> = ports
        .map(|port| (address, port_number(&port["port"])).into())
        .collect();
    Some(Balancer::start(&listen).await)
}

/// Returns the ConfigMaps of the chart, and the Secrets that k8s/README.md asks the operator to create.
async fn sources(objects: &[Value], database: Option<&Database>) -> Sources {
    let mut sources = Sources::new();
    let mut add = |source: &str, file: &str, content: &str| {
        let files = sources.entry(source.to_owned()).or_default();
        files.insert(file.to_owned(), content.to_owned());
    };
    for map in objects.iter().filter(|object| object["kind"] == "ConfigMap") {
        for (file, content) in map["data"].as_object().into_iter().flatten() {
            add(chart::name(map), file, text(content));
        }
    }
    if let Some(database) = database {
        add("coordinator-database", "url", &database.url);
    }
    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("shared.key");
    let created = run_to_end("coordinator", &["key", "create", key.to_str().unwrap()], &[]).await;
    assert_eq!(created.code, Some(0), "{created:?}");
    add("gateway-key", "shared.key", &fs::read_to_string(key).unwrap());
    sources
}
