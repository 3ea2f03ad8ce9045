"""Checks the Helm chart: it can render the same objects as each kustomization, and it uses all values."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from lib.manifests.facts import Facts
from lib.manifests.kustomization import parse, render, schema_problems

CHART = "k8s/chart"
NAMESPACE = "zephyrfs"
TLS = {"tls": {"enabled": True}}
POSTGRES = {"postgres": {"enabled": True}}
STORES = {"storageNodes": {"enabled": True}}
MONITORING = {"monitoring": {"enabled": True}}
# Folder in k8s/ -> the values for the same deployment.
EQUIVALENTS: dict[str, dict[str, Any]] = {
    "base": {},
    # Values of earlier releases may have legacyNodeAccess, which changes nothing.
    "overlays/cert-manager": {"tls": {"enabled": True, "certManager": True, "legacyNodeAccess": True}},
    "overlays/five-replicas": {"replicas": 5},
    "overlays/monitoring": MONITORING,
    "overlays/one-node": {"separateMachines": False},
    "overlays/postgres": POSTGRES,
    "overlays/postgres-secure": POSTGRES | TLS,
    "overlays/secure": TLS,
    "overlays/single": {"replicas": 1},
    "overlays/storage-monitoring": STORES | MONITORING,
    "overlays/storage-secure": STORES | TLS,
    "storage": STORES,
}
# Folder with storage nodes -> the folder with their coordinators.
COORDINATORS = {
    "overlays/storage-monitoring": "overlays/monitoring",
    "overlays/storage-secure": "overlays/secure",
    "storage": "base",
}
# Values that differ from all defaults. The rendered objects must contain each of them.
RESOURCES = {"requests": {"cpu": "3141m", "memory": "3142Mi"}}
CHANGED: dict[str, Any] = {
    "replicas": 7,
    "image": {"repository": "registry/image", "tag": "tag", "pullPolicy": "Never", "pullSecrets": [{"name": "pull"}]},
    "config": {"log": {"level": "warn"}},
    "env": [{"name": "LOG_FORMAT", "value": "text"}, {"name": "CLUSTER_PEERS", "value": "other:8092"}],
    "envFrom": [{"secretRef": {"name": "more-variables"}}],
    "serviceAccount": {"annotations": {"role": "backup-writer"}},
    "labels": {"team": "team-a"},
    "podLabels": {"tier": "tier-a"},
    "nodeSelector": {"disk": "disk-a"},
    "tolerations": [{"key": "taint-a"}],
    "monitoring": {"enabled": True, "labels": {"release": "release-a"}, "namespace": "namespace-a"},
    "resources": RESOURCES,
    "gateway": {
        "enabled": True,
        "replicas": 271,
        "shutdownSeconds": 577,
        "env": [{"name": "GATEWAY_SPOOL_SIZE", "value": "9GiB"}],
    },
    "storage": {"size": "31Gi", "className": "fast"},
    "storageNodes": {
        "enabled": True,
        "replicas": 9,
        "env": [{"name": "STORE_ZONE", "value": "zone-a"}],
        "envFrom": [{"configMapRef": {"name": "store-variables"}}],
        "podLabels": {"tier": "tier-b"},
        "nodeSelector": {"disk": "disk-b"},
        "tolerations": [{"key": "taint-b"}],
        "resources": {"requests": {"cpu": "2718m"}},
        "storage": {"size": "27Ti", "className": "large"},
    },
}
CHANGED_SECRETS = {
    "recoveryKeySecretName": "other-recovery",
    "postgres": {"enabled": True, "secretName": "other-database"},
    "tls": {"enabled": True, "certManager": True, "secretName": "other-tls"},
    "gateway": {"enabled": True, "keySecretName": "other-key", "tlsSecretName": "other-https"},
    "serviceAccount": {"name": "other-account"},
    "monitoring": {"enabled": True, "secretName": "other-monitor"},
    "storageNodes": {"enabled": True, "secretName": "other-nodes"},
}
INVITED = {
    "tls": {"enabled": True, "nodeCaSecretName": "other-root"},
    "storageNodes": {"enabled": True, "invitationSecretName": "other-invitation"},
    "monitoring": {"enabled": True},
    "relay": {
        "enabled": True,
        "host": "relay.example",
        "service": {"annotations": {"pool": "pool-c"}, "loadBalancerClass": "example.com/class-c"},
        "env": [{"name": "GATEWAY_RELAY_RATE", "value": "17MB"}],
        "envFrom": [{"configMapRef": {"name": "relay-variables"}}],
        "podLabels": {"tier": "tier-c"},
        "nodeSelector": {"disk": "disk-c"},
        "tolerations": [{"key": "taint-c"}],
        "resources": {"requests": {"cpu": "1414m"}},
    },
}


def check(root: Path, kustomizations: list[Path], facts: Facts) -> Iterator[str]:
    """Yields the problems. `kustomizations` are the folders that need values with the same result."""
    chart = yaml.safe_load((root / CHART / "Chart.yaml").read_text(encoding="utf-8"))
    for field in ("version", "appVersion"):
        if not facts.image.endswith(f":{chart[field]}"):
            yield f"{field} is {chart[field]}, but the version in Cargo.toml requires {facts.image}"
    folders = {str(folder.relative_to(root / "k8s")) for folder in kustomizations}
    for folder in sorted(folders ^ EQUIVALENTS.keys()):
        yield f"k8s/{folder} does not exist, or EQUIVALENTS has no values for it"
    for folder in sorted(folders & EQUIVALENTS.keys()):
        yield from differences(root, folder, EQUIVALENTS[folder])
    for values in (CHANGED, CHANGED_SECRETS, INVITED):
        objects, error = rendered(root, values)
        error = error or helm(root, ["lint", "--strict", "--quiet"], values)[1]
        if error:
            yield error
            continue
        for document in objects:
            yield from schema_problems(document)
        if values.get("gateway"):
            yield from gateway_problems(by_name(objects))
        text = yaml.safe_dump_all(objects)
        yield from (f"the value {value} has no effect" for value in leaves(values) if str(value) not in text)


def gateway_problems(objects: dict[str, Any]) -> Iterator[str]:
    """Yields what would make the gateways unreachable, or break their transfers during maintenance."""
    template = objects["Deployment gateway"]["spec"]["template"]
    pod = template["spec"]
    variables = {variable["name"]: variable.get("value") for variable in pod["containers"][0]["env"]}
    listens_everywhere = all(value.startswith("[::]:") for name, value in variables.items() if name.endswith("_LISTEN"))
    if not listens_everywhere or objects["Service gateway"]["spec"].get("ipFamilyPolicy") != "PreferDualStack":
        yield "the gateways are not dual-stack"
    if pod["terminationGracePeriodSeconds"] <= int(variables["GATEWAY_SHUTDOWN_TIMEOUT"].removesuffix("s")):
        yield "a gateway is killed before its transfers may finish"
    issued = objects.get("Certificate gateway-credential", {}).get("spec", {})
    is_mounted = "gateway-credential.crt" in json.dumps(pod["volumes"])
    has_credential = is_mounted and issued.get("subject") == {"organizations": ["zephyrfs:gateway-credential"]}
    if "Certificate coordinator" in objects and not has_credential:
        yield "the gateways have no credential, so they cannot decrypt public files"
    budget = objects.get("PodDisruptionBudget gateway")
    spreads = [constraint["labelSelector"] for constraint in pod.get("topologySpreadConstraints", [])]
    selectors = [budget["spec"]["selector"], *spreads] if budget and spreads else []
    labels = template["metadata"]["labels"].items()
    if not selectors or any(not selector["matchLabels"].items() <= labels for selector in selectors):
        yield "the gateways lack a disruption budget, or are not spread"


def differences(root: Path, folder: str, values: dict[str, Any]) -> Iterator[str]:
    """Yields the objects of the chart that differ from those of a kustomization."""
    objects, error = rendered(root, values)
    expected: list[dict[str, Any]] = []
    for name in [COORDINATORS[folder], folder] if folder in COORDINATORS else [folder]:
        documents, wrong = render(root / "k8s" / name)
        expected += documents
        error = error or wrong
    if error:
        yield error
        return
    found, wanted = by_name(objects), by_name(expected)
    for key in sorted(found.keys() | wanted.keys()):
        if found.get(key) != wanted.get(key):
            yield f"{key} differs from k8s/{folder} with the values {json.dumps(values)}"


def rendered(root: Path, values: dict[str, Any] | str) -> tuple[list[dict[str, Any]], str | None]:
    """Returns the objects of the chart, or the error."""
    output, error = helm(root, ["template", "release"], values)
    return parse(output), error


def helm(root: Path, command: list[str], values: dict[str, Any] | str) -> tuple[str, str | None]:
    """Runs a command of Helm for the chart, and returns its output and the error."""
    result = subprocess.run(
        ["helm", *command, str(root / CHART), "--namespace", NAMESPACE, "--values", "-"],
        input=values if isinstance(values, str) else json.dumps(values),
        capture_output=True,
        text=True,
    )
    if result.returncode == 0:
        return result.stdout, None
    return "", " ".join((result.stdout + result.stderr).split())


def by_name(objects: list[dict[str, Any]]) -> dict[str, Any]:
    return {f"{item['kind']} {item['metadata']['name']}": without_order(item) for item in objects}


def without_order(value: Any) -> Any:
    """Sorts lists of named items, such as environment variables. kustomize puts those of overlays first."""
    if isinstance(value, dict):
        return {key: without_order(item) for key, item in value.items()}
    if isinstance(value, list):
        items = [without_order(item) for item in value]
        is_named = all(isinstance(item, dict) and "name" in item for item in items)
        return sorted(items, key=lambda item: str(item["name"])) if is_named else items
    return value


def leaves(value: Any) -> Iterator[Any]:
    """Yields the texts and numbers in nested values."""
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from leaves(item)
    elif not isinstance(value, bool):
        yield value
