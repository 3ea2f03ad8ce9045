//! Metrics of a relay.

use prometheus::core::Collector;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

pub(crate) struct Metrics {
    pub(crate) nodes: IntGauge,
    pub(crate) connections: IntGauge,
    pub(crate) to_node: IntCounter,
    pub(crate) from_node: IntCounter,
    pub(crate) not_admitted: IntCounter,
    pub(crate) no_port: IntCounter,
    pub(crate) over_limit: IntCounter,
    pub(crate) unknown_name: IntCounter,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> prometheus::Result<Self> {
        fn add<M: Collector + Clone + 'static>(registry: &Registry, metric: M) -> prometheus::Result<M> {
            registry.register(Box::new(metric.clone())).map(|()| metric)
        }
        let gauge = |name: &str, help: &str| add(registry, IntGauge::new(name, help)?);
        let counters = |name: &str, help: &str, labels: &[&str]| {
            add(registry, IntCounterVec::new(Opts::new(name, help), labels)?)
        };
        let bytes = counters("relay_bytes_total", "Bytes that were passed on", &["direction"])?;
        let refusals = counters(
            "relay_refusals_total",
            "Refused tunnels and connections",
            &["reason"],
        )?;
        Ok(Self {
            nodes: gauge("relay_nodes", "Nodes that have a tunnel")?,
            connections: gauge("relay_connections", "Open connections of clients")?,
            to_node: bytes.with_label_values(&["to_node"]),
            from_node: bytes.with_label_values(&["from_node"]),
            not_admitted: refusals.with_label_values(&["not_admitted"]),
            no_port: refusals.with_label_values(&["no_port"]),
            over_limit: refusals.with_label_values(&["over_limit"]),
            unknown_name: refusals.with_label_values(&["unknown_name"]),
        })
    }
}
