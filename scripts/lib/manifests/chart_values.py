"""Checks values of the Helm chart that have no equivalent kustomization."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from lib.manifests.chart import MONITORING, NAMESPACE, STORES, rendered
from lib.manifests.facts import Facts
from lib.manifests.objects import Objects
from lib.manifests.rules import RULES

README = "k8s/README.md"
PART_OF = {"app.kubernetes.io/part-of": "zephyrfs"}
# Name -> service and volume size of the StatefulSets in installed releases.
RELEASED = {"coordinator": ("coordinator-peers", "10Gi"), "store": ("store", "100Gi")}
# Values with which the pods would not work, by the key that the error must name.
INVALID: dict[str, dict[str, Any]] = {
    "value": {"env": [{"name": "REPLICATION_FACTOR", "value": 3}]},
    "nodeCaSecretName": {"storageNodes": {"enabled": True, "invitationSecretName": "invitation"}},
    "relay.host": {"relay": {"enabled": True}, "tls": {"enabled": True, "nodeCaSecretName": "node-ca"}},
    "tls.enabled": {"relay": {"enabled": True, "host": "relay.example"}},
    "host": {"relay": {"host": "relay.example:9400"}},
    "maxNodes": {"relay": {"maxNodes": -1}},
    "grpc": {"config": {"grpc": {"port": 9000}}},
    "http": {"config": {"http": {"port": 9000}}},
    "metrics_port": {"config": {"health": {"metrics_port": 9000}}},
    "peer_port": {"config": {"cluster": {"peer_port": 9000}}},
}


def check(root: Path, facts: Facts) -> Iterator[str]:
    """Yields the problems."""
    for key, invalid in INVALID.items():
        if key not in (rendered(root, invalid)[1] or ""):
            yield f"the chart does not refuse {invalid}"
    config = (root / "config/config.yaml").read_text(encoding="utf-8")
    values = STORES | MONITORING | {"tls": {"enabled": True, "certManager": True}}
    labels = {"team": "a", "app.kubernetes.io/name": "other"}
    text = yaml.safe_dump(values | {"labels": labels, "podLabels": labels}) + "config:\n"
    documents, error = rendered(root, text + textwrap.indent(config, "  "))
    if error:
        yield error
        return
    found = {(document["kind"], document["metadata"]["name"]): document for document in documents}
    result = found["ConfigMap", "coordinator-config"]["data"]["config.yaml"]
    yield from changed_settings(settings(config), settings(result))
    certificates = {item["spec"]["secretName"]: item["spec"] for item in documents if item["kind"] == "Certificate"}
    readme = (root / README).read_text(encoding="utf-8")
    for name in RELEASED:
        own = [item for item in documents if item["metadata"]["labels"]["app.kubernetes.io/name"] == name]
        objects = Objects(own)
        for rule in RULES:
            yield from rule(objects, facts)
        yield from immutable_fields_are_kept(objects.workload)
        served = list(served_certificates(objects, certificates))
        yield from metrics_are_scraped(objects, served, certificates)
        if objects.are_storage_nodes():
            yield from nodes_have_certificates(objects, served)
        if not re.search(rf"delete statefulset .*\b{name} --cascade=orphan", readme):
            yield f"{README} has no steps to enlarge the volumes of {name}"


def settings(text: str) -> dict[str, Any]:
    """Parses YAML with all scalars as text, so that `off` differs from `false`."""
    return dict(yaml.load(text, yaml.BaseLoader))


def changed_settings(original: dict[str, Any], result: dict[str, Any]) -> Iterator[str]:
    for key, value in original.items():
        if isinstance(value, dict):
            yield from changed_settings(value, result[key])
        elif value and result.get(key) != value:
            yield f"`{key}: {value}` of the default configuration is rendered as {result.get(key)}"


def immutable_fields_are_kept(workload: dict[str, Any]) -> Iterator[str]:
    name = workload["metadata"]["name"]
    service, size = RELEASED[name]
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "labels": PART_OF},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}},
    }
    released = {
        "selector": {"matchLabels": {"app.kubernetes.io/name": name}},
        "serviceName": service,
        "podManagementPolicy": "Parallel",
        "volumeClaimTemplates": [claim],
    }
    for field, value in released.items():
        if workload["spec"].get(field) != value:
            yield f"StatefulSet {name}: {field} has changed, so Kubernetes refuses an upgrade"


def served_certificates(objects: Objects, certificates: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yields the certificate of each pod, or an empty one if it is not mounted or not issued."""
    volume = {item["name"]: item for item in objects.pod.get("volumes", [])}.get(objects.volume_at("/tls"), {})
    secrets = {
        f"/tls/{item['path']}": source["secret"]["name"]
        for source in volume.get("projected", {}).get("sources", [])
        for item in source["secret"]["items"]
    }
    secrets["/tls/tls.crt"] = volume.get("secret", {}).get("secretName")
    path = objects.environment().get("COORDINATOR_CERT_FILE") or ""
    for number in range(objects.workload["spec"]["replicas"]):
        yield certificates.get(secrets.get(path.replace("$(STORE_ID)", f"store-{number}"), ""), {})


def nodes_have_certificates(objects: Objects, served: list[dict[str, Any]]) -> Iterator[str]:
    for number, certificate in enumerate(served):
        node = f"store-{number}"
        is_own = certificate.get("commonName") == node and has_role(certificate, "node")
        if not is_own or f"{node}.store.{NAMESPACE}.svc" not in certificate["dnsNames"]:
            yield f"{node} has no certificate for its id and address"
    if not str(objects.environment()["STORE_COORDINATOR"]).startswith("https://"):
        yield "storage nodes connect to the coordinators without TLS"


def metrics_are_scraped(objects: Objects, served: list[dict[str, Any]], certificates: dict[str, Any]) -> Iterator[str]:
    name = objects.workload["metadata"]["name"]
    endpoints = [item for monitor in objects.of_kind("ServiceMonitor") for item in monitor["spec"]["endpoints"]]
    if not endpoints:
        yield f"no ServiceMonitor selects {name}"
    for endpoint in endpoints:
        tls = endpoint.get("tlsConfig", {})
        if endpoint.get("scheme") != "https" or endpoint["port"] not in objects.tls_ports():
            yield f"the metrics of {name} are not scraped with TLS"
        if not has_role(certificates.get(tls.get("keySecret", {}).get("name"), {}), "monitor"):
            yield f"ServiceMonitor {name} has no certificate of a monitor"
        if any(tls.get("serverName") not in certificate.get("dnsNames", []) for certificate in served):
            yield f"ServiceMonitor {name} expects a name that a pod's certificate lacks"
    sources = [source for rule in objects.ingress() for source in rule.get("from", [])]
    if not any("namespaceSelector" in source for source in sources):
        yield f"Prometheus cannot reach {name} from another namespace"


def has_role(certificate: dict[str, Any], role: str) -> bool:
    return bool(certificate.get("subject") == {"organizations": [f"zephyrfs:{role}"]})
