"""Checks the relay of the Helm chart."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lib.manifests import rules
from lib.manifests.chart import MONITORING, rendered
from lib.manifests.facts import Facts
from lib.manifests.objects import Objects, Rule, selects

TEMPLATE = "k8s/chart/templates/relay.yaml"
VALUES: dict[str, Any] = {
    "tls": {"enabled": True, "nodeCaSecretName": "node-ca"},
    "relay": {"enabled": True, "host": "relay.example"},
}
SHARED_PORT = 9400
# `relay.maxNodes` -> the number of ports, and the value of GATEWAY_RELAY_PORTS. A Network Load Balancer of AWS has
# at most 50 listeners.
PORTS = {None: (50, "9401-9449"), 3: (4, "9401-9403"), 0: (1, "none")}


def check(root: Path, facts: Facts) -> Iterator[str]:
    """Yields the problems."""
    documents, error = rendered(root, VALUES | MONITORING)
    if error:
        yield error
        return
    announced = objects_of("coordinator", documents).environment().get("GRPC_RELAYS")
    if announced != f"relay.example:{SHARED_PORT}" or "GRPC_RELAYS" not in facts.variables:
        yield "the coordinators do not announce the relay"
    relay = objects_of("relay", documents)
    for rule in RULES:
        yield from (f"relay: {problem}" for problem in rule(relay, facts))
    for nodes, (count, setting) in PORTS.items():
        documents, error = rendered(root, VALUES | {"relay": VALUES["relay"] | {"maxNodes": nodes}})
        problems = [error] if error else ports_are_published(objects_of("relay", documents), count, setting)
        yield from (f"relay with maxNodes={nodes}: {problem}" for problem in problems)


def objects_of(name: str, documents: list[dict[str, Any]]) -> Objects:
    return Objects([item for item in documents if item["metadata"]["labels"].get("app.kubernetes.io/name") == name])


def ports_are_published(objects: Objects, count: int, setting: str) -> Iterator[str]:
    ports = list(range(SHARED_PORT, SHARED_PORT + count))
    node_ports = objects.environment().get("GATEWAY_RELAY_PORTS")
    if node_ports != setting:
        yield f"the relay listens on {node_ports}, expected {setting}"
    service = (objects.service("relay") or {}).get("spec", {})
    if not selects(service.get("selector"), objects.template["metadata"]["labels"]):
        yield "the Service does not select the pod"
    published = {port["port"]: port.get("targetPort", port["port"]) for port in service.get("ports", [])}
    if published != {port: port for port in ports}:
        yield f"the Service publishes {published}, expected {ports} under the same numbers"
    if service.get("externalTrafficPolicy") != "Local":
        yield "the Service hides the clients' addresses"
    opened = [port["port"] for rule in objects.ingress() if "from" not in rule for port in rule["ports"]]
    if opened != ports:
        yield f"the NetworkPolicy opens {opened} to all addresses, expected {ports}"


def probes_answer_over_ipv6(objects: Objects, _facts: Facts) -> Iterator[str]:
    if objects.environment().get("GATEWAY_METRICS_LISTEN") != f"[::]:{objects.port('metrics')}":
        yield "the probes do not listen on both IPv4 and IPv6"


def one_pod_runs(objects: Objects, _facts: Facts) -> Iterator[str]:
    spec = objects.workload["spec"]
    if spec["replicas"] != 1 or spec.get("strategy") != {"type": "Recreate"}:
        yield "several pods can run at once, but only one has a node's tunnel"


def pod_has_no_secret(objects: Objects, _facts: Facts) -> Iterator[str]:
    for volume in objects.pod["volumes"]:
        if [item["key"] for item in volume.get("secret", {}).get("items", [])] != ["ca.crt"]:
            yield f"volume {volume['name']} has more than the CA certificate"


def variables_are_known(objects: Objects, facts: Facts) -> Iterator[str]:
    for name in sorted(objects.environment().keys() - facts.gateway_variables):
        yield f"{name} is not a setting of the program"


RULES: list[Rule] = [
    probes_answer_over_ipv6,
    one_pod_runs,
    pod_has_no_secret,
    variables_are_known,
    rules.pod_is_restricted,
    rules.containers_are_restricted,
    rules.resources_are_set,
    rules.probes_use_their_paths,
    rules.image_has_this_version,
    rules.monitors_select_one_service,
]
