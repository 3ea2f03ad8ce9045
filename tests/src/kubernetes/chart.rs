//! The objects that Helm renders from our chart.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Namespace of the release.
pub(super) const NAMESPACE: &str = "zephyrfs";

/// Renders the chart with these values, in the form of `helm --set`.
pub(super) fn render(values: &[&str]) -> Vec<Value> {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../k8s/chart");
    let rendered = Command::new("helm")
        .args(["template", "zephyrfs", "--namespace", NAMESPACE])
        .arg(chart)
        .args(values.iter().flat_map(|value| ["--set", value]))
        .output()
        .unwrap_or_else(|error| panic!("cannot run helm; install it: {error}"));
    let errors = String::from_utf8_lossy(&rendered.stderr);
    assert!(rendered.status.success(), "helm failed: {errors}");
    serde_saphyr::from_multiple(&String::from_utf8_lossy(&rendered.stdout)).unwrap()
}

/// Returns the items of a list that may be absent.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a string that must be present.
pub(super) fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("expected a string: {value}"))
}

pub(super) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// A StatefulSet or a Deployment.
#[derive(Clone)]
pub(super) struct Workload(Value);

impl Workload {
    pub(super) fn of(object: &Value) -> Option<Self> {
        let is_workload = object["kind"] == "StatefulSet" || object["kind"] == "Deployment";
        is_workload.then(|| Self(object.clone()))
    }

    pub(super) fn name(&self) -> &str {
        name(&self.0)
    }

    pub(super) fn replicas(&self) -> u64 {
        self.0["spec"]["replicas"].as_u64().unwrap_or(1)
    }

    /// Returns the Service that gives the pods their DNS names. Only a StatefulSet has one.
    pub(super) fn subdomain(&self) -> Option<&str> {
        self.0["spec"]["serviceName"].as_str()
    }

    pub(super) fn is_stateful(&self) -> bool {
        self.0["kind"] == "StatefulSet"
    }

    pub(super) fn is_selected_by(&self, service: &Value) -> bool {
        let labels = &self.0["spec"]["template"]["metadata"]["labels"];
        let selector = service["spec"]["selector"].as_object().unwrap();
        selector.iter().all(|(label, value)| labels[label] == *value)
    }

    pub(super) fn pod(&self) -> &Value {
        &self.0["spec"]["template"]["spec"]
    }

    pub(super) fn container(&self) -> &Value {
        match (
            items(&self.pod()["initContainers"]),
            items(&self.pod()["containers"]),
        ) {
            ([], [container]) => container,
            _ => panic!(
                "the harness can run only pods with one container, unlike {}",
                self.name()
            ),
        }
    }

    /// Returns the number of a port that is given by its number or its name.
    pub(super) fn port(&self, port: &Value) -> u16 {
        let mut declared = items(&self.container()["ports"]).iter();
        let named = declared.find(|declared| declared["name"] == *port);
        port_number(named.map_or(port, |declared| &declared["containerPort"]))
    }
}

pub(super) fn port_number(port: &Value) -> u16 {
    let number = port.as_u64().and_then(|number| number.try_into().ok());
    number.unwrap_or_else(|| panic!("unknown port {port}"))
}
