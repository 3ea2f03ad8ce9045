"""Additional rules for Raft replicas. They store data themselves and form a cluster."""

from __future__ import annotations

from collections.abc import Iterator

from lib.manifests.facts import PEER_PORT, Facts
from lib.manifests.objects import Objects, Rule, selects


def replica_count_is_consistent(objects: Objects, _facts: Facts) -> Iterator[str]:
    replicas = objects.workload["spec"]["replicas"]
    expected = objects.environment().get("CLUSTER_REPLICAS")
    if expected != str(replicas):
        yield f"the StatefulSet has {replicas} replicas, but CLUSTER_REPLICAS is {expected}"
    if replicas % 2 == 0:
        yield f"{replicas} replicas tolerate no more failures than {replicas - 1}"
    if objects.workload["spec"].get("podManagementPolicy") != "Parallel":
        yield "podManagementPolicy is not Parallel: the first replica would wait for replicas that are not started"


def replicas_find_each_other(objects: Objects, _facts: Facts) -> Iterator[str]:
    name = objects.workload["spec"]["serviceName"]
    service = objects.service(name)
    if service is None:
        yield f"there is no Service {name}, the StatefulSet's serviceName"
        return
    if service["spec"].get("clusterIP") != "None":
        yield f"Service {name} is not headless"
    if service["spec"].get("publishNotReadyAddresses") is not True:
        yield f"Service {name} does not publish replicas that are not ready, so no cluster can form"
    if PEER_PORT not in [port["port"] for port in service["spec"]["ports"]]:
        yield f"Service {name} has no port {PEER_PORT}"
    environment = objects.environment()
    if environment.get("CLUSTER_PEERS") != f"{name}:{PEER_PORT}":
        yield f"CLUSTER_PEERS is {environment.get('CLUSTER_PEERS')}, expected {name}:{PEER_PORT}"
    advertised = f"$(REPLICA_NAME).{name}.$(POD_NAMESPACE).svc:{PEER_PORT}"
    if environment.get("PEER_ADVERTISE") != advertised:
        yield f"PEER_ADVERTISE is {environment.get('PEER_ADVERTISE')}, expected {advertised}"


def only_replicas_reach_the_peer_port(objects: Objects, _facts: Facts) -> Iterator[str]:
    labels = objects.template["metadata"]["labels"]
    for rule in objects.ingress():
        ports = [port.get("port") for port in rule.get("ports", [])]
        if ports and PEER_PORT not in ports:
            continue
        sources = rule.get("from", [{}])
        only_replicas = all(
            set(source) == {"podSelector"} and selects(source["podSelector"].get("matchLabels"), labels)
            for source in sources
        )
        if not only_replicas:
            yield f"a NetworkPolicy opens port {PEER_PORT} to others than replicas"


def ports_match_the_image(objects: Objects, facts: Facts) -> Iterator[str]:
    if objects.container_ports() != facts.ports:
        yield f"the container has the ports {sorted(objects.container_ports())}, but the image {sorted(facts.ports)}"


def data_is_persistent(objects: Objects, facts: Facts) -> Iterator[str]:
    claims = {claim["metadata"]["name"] for claim in objects.workload["spec"]["volumeClaimTemplates"]}
    if objects.volume_at(facts.data_path) not in claims:
        yield f"{facts.data_path} is not a persistent volume"


def replicas_are_not_throttled(objects: Objects, _facts: Facts) -> Iterator[str]:
    limit = objects.container.get("resources", {}).get("limits", {}).get("cpu")
    if limit is not None and cpus(limit) < 2:
        yield f"with a limit of {limit} CPUs, throttling can exceed the election timeout"


def cpus(quantity: str | int | float) -> float:
    """Parses a CPU quantity of Kubernetes, such as 2 or 500m."""
    text = str(quantity)
    return float(text[:-1]) / 1000 if text.endswith("m") else float(text)


RAFT_RULES: list[Rule] = [
    replica_count_is_consistent,
    replicas_find_each_other,
    only_replicas_reach_the_peer_port,
    ports_match_the_image,
    data_is_persistent,
    replicas_are_not_throttled,
]
