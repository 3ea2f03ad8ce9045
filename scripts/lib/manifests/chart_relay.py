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
    # Values of earlier releases may have maxNodes, which changes nothing.
    with_old_value, error = rendered(root, VALUES | MONITORING | {"relay": VALUES["relay"] | {"maxNodes": 3}})
    if error or with_old_value != documents:
        yield f"relay.maxNodes has an effect: {error}"


def objects_of(name: str, documents: list[dict[str, Any]]) -> Objects:
    return Objects([item for item in documents if item["metadata"]["labels"].get("app.kubernetes.io/name") == name])


def port_is_published(objects: Objects, _facts: Facts) -> Iterator[str]:
    ports = [SHARED_PORT]
    service = (objects.service("relay") or {}).get("spec", {})
    if not selects(service.get("selector"), objects.template["metadata"]["labels"]):
        yield "the Service does not select the pod"
    published = {port["port"]: port.get("targetPort", port["port"]) for port in service.get("ports", [])}
    if published != {port: port for port in ports}:
        yield f"the Service publishes {published}, expected {ports}"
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
    port_is_published,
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
