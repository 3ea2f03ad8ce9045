"""Additional rules for instances on PostgreSQL. They store nothing themselves and do not connect to each other."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from lib.manifests.facts import PEER_PORT, Facts
from lib.manifests.objects import Objects, Rule

DATABASE_PORT = 5432


def updates_keep_all_instances(objects: Objects, _facts: Facts) -> Iterator[str]:
    spec = objects.workload["spec"]
    if spec["replicas"] < 2:
        yield f"only {spec['replicas']} instance: the service is down while it restarts"
    update = {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}
    if spec.get("strategy") != update:
        yield "an update does not start a new instance before it stops an old one"
    affinity = objects.pod.get("affinity", {}).get("podAntiAffinity", {})
    constraints = objects.pod.get("topologySpreadConstraints", [])
    if "requiredDuringSchedulingIgnoredDuringExecution" in affinity or any(
        constraint["whenUnsatisfiable"] != "ScheduleAnyway" for constraint in constraints
    ):
        yield "an update hangs if there are no more machines than instances"
    if "kubernetes.io/hostname" not in [constraint["topologyKey"] for constraint in constraints]:
        yield "instances are not spread over machines"


def outage_does_not_keep_machines(objects: Objects, _facts: Facts) -> Iterator[str]:
    for budget in objects.of_kind("PodDisruptionBudget"):
        if budget["spec"].get("unhealthyPodEvictionPolicy") != "AlwaysAllow":
            yield "machines cannot be drained while the database is down, because no instance is ready"


def no_data_is_stored(objects: Objects, facts: Facts) -> Iterator[str]:
    volumes = {volume["name"]: volume for volume in objects.pod.get("volumes", [])}
    if "emptyDir" not in volumes.get(objects.volume_at(facts.data_path), {}):
        yield f"{facts.data_path} is not an emptyDir"
    # A backup for the storage nodes passes through /tmp, and does not stay there.
    if any(not mount.get("readOnly") and mount["mountPath"] != "/tmp" for mount in objects.container["volumeMounts"]):
        yield "a volume is writable, so backups can fill it and get the pod evicted"
    claims = [name for name, volume in volumes.items() if "persistentVolumeClaim" in volume]
    if claims or objects.of_kind("PersistentVolumeClaim"):
        yield "there is a PersistentVolumeClaim, but instances store no data"


def there_are_no_peers(objects: Objects, facts: Facts) -> Iterator[str]:
    expected = facts.ports - {PEER_PORT}
    if objects.container_ports() != expected:
        yield f"the container has the ports {sorted(objects.container_ports())}, expected {sorted(expected)}"
    for name in objects.environment():
        if name.startswith(("CLUSTER_", "PEER_")):
            yield f"{name} is only for Raft replicas"
    for rule in objects.ingress():
        ports = [port.get("port") for port in rule.get("ports", [])]
        if not ports or PEER_PORT in ports:
            yield f"a NetworkPolicy opens port {PEER_PORT}"


def database_is_reachable(objects: Objects, _facts: Facts) -> Iterator[str]:
    for policy in objects.of_kind("NetworkPolicy"):
        spec = policy["spec"]
        if "egress" not in spec and "Egress" not in spec.get("policyTypes", []):
            continue
        rules = spec.get("egress", [])
        if not any(
            "ports" not in rule or DATABASE_PORT in [port.get("port") for port in rule["ports"]] for rule in rules
        ):
            yield f"NetworkPolicy {policy['metadata']['name']} blocks connections to port {DATABASE_PORT}"


def database_url_is_secret(objects: Objects, _facts: Facts) -> Iterator[str]:
    reference = objects.value_from("DATABASE_URL").get("secretKeyRef")
    if reference is None:
        yield "DATABASE_URL does not come from a Secret"
    elif reference.get("optional"):
        yield "the Secret of DATABASE_URL is optional, but instances need it"
    if objects.value_from("DATABASE_PASSWORD") == {} and "DATABASE_PASSWORD" in objects.environment():
        yield "DATABASE_PASSWORD does not come from a Secret"
    if objects.of_kind("Secret"):
        yield "a Secret is rendered, so the repository would have to contain a password"
    if objects.container.get("args") != ["--set", "database.type=postgres"]:
        yield "the arguments do not require PostgreSQL: without DATABASE_URL each instance would store its own data"


def services_match_base(objects: Objects, base: Objects) -> Iterator[str]:
    """Checks that clients find the same Services on Raft and on PostgreSQL."""
    peers = base.workload["spec"]["serviceName"]
    services, expected = (
        {service["metadata"]["name"]: service for service in rendered.of_kind("Service")}
        for rendered in (objects, base)
    )
    expected.pop(peers, None)
    if "TLS_MODE" in objects.environment():
        for port in expected["coordinator"]["spec"]["ports"]:
            port["appProtocol"] = "https"
    for name in sorted(services.keys() | expected.keys()):
        if services.get(name) != expected.get(name):
            yield f"Service {name} differs from the base"


def example_secret_is_safe(objects: Objects, example: dict[str, Any]) -> Iterator[str]:
    """Checks that the example has the name and key that the Deployment expects, but no URL that would be accepted."""
    reference = objects.value_from("DATABASE_URL").get("secretKeyRef", {})
    values = example.get("stringData", {})
    if (example["metadata"]["name"], list(values)) != (reference.get("name"), [reference.get("key")]):
        yield "the example is not the Secret that DATABASE_URL comes from"
    if any(value.startswith(("postgres://", "postgresql://")) for value in values.values()):
        yield "the example contains a URL that the coordinator would accept"


POSTGRES_RULES: list[Rule] = [
    updates_keep_all_instances,
    outage_does_not_keep_machines,
    no_data_is_stored,
    there_are_no_peers,
    database_is_reachable,
    database_url_is_secret,
]
