"""Rules for all rendered manifests, beyond their schemas."""

from __future__ import annotations

import re
from collections.abc import Iterator

from lib.manifests.facts import Facts
from lib.manifests.objects import Objects, Rule, selects


def variables_are_known(objects: Objects, facts: Facts) -> Iterator[str]:
    defined: list[str] = []
    used: set[str] = set()
    for variable in objects.container["env"]:
        for other in re.findall(r"\$\((\w+)\)", variable.get("value", "")):
            used.add(other)
            if other not in defined:
                yield f"{variable['name']} uses $({other}), which is not defined before it"
        defined.append(variable["name"])
    for name in defined:
        if name not in facts.variables | used:
            yield f"{name} is not a setting of the program"
    own_name = "STORE_ID" if objects.are_storage_nodes() else "REPLICA_NAME"
    if objects.value_from(own_name) != {"fieldRef": {"fieldPath": "metadata.name"}}:
        yield f"{own_name} is not the name of the pod"


def services_select_the_pods(objects: Objects, _facts: Facts) -> Iterator[str]:
    labels = objects.template["metadata"]["labels"]
    for service in objects.of_kind("Service"):
        name = service["metadata"]["name"]
        if not selects(service["spec"].get("selector"), labels):
            yield f"Service {name} selects no replica"
        for port in service["spec"]["ports"]:
            if objects.port(port.get("targetPort")) != port["port"]:
                yield f"Service {name}: targetPort {port.get('targetPort')} is not port {port['port']} of the container"


def tls_ports_are_declared(objects: Objects, _facts: Facts) -> Iterator[str]:
    encrypted = objects.tls_ports()
    for service in objects.of_kind("Service"):
        for port in service["spec"]["ports"]:
            if "appProtocol" in port and (port["appProtocol"] == "https") != (port["name"] in encrypted):
                yield f"Service {service['metadata']['name']}: port {port['name']} does not speak {port['appProtocol']}"
    for probe in ("livenessProbe", "readinessProbe"):
        request = objects.container.get(probe, {}).get("httpGet", {})
        if (request.get("scheme") == "HTTPS") != (request.get("port") in encrypted):
            yield f"{probe} has the wrong scheme"


def policies_select_the_pods(objects: Objects, _facts: Facts) -> Iterator[str]:
    labels = objects.template["metadata"]["labels"]
    selectors = {"PodDisruptionBudget": "selector", "NetworkPolicy": "podSelector"}
    for kind, field in selectors.items():
        policies = objects.of_kind(kind)
        if not policies:
            yield f"there is no {kind}"
        for policy in policies:
            if not selects(policy["spec"][field].get("matchLabels"), labels):
                yield f"{kind} {policy['metadata']['name']} selects no replica"
    for budget in objects.of_kind("PodDisruptionBudget"):
        if budget["spec"].get("maxUnavailable") != 1:
            yield f"PodDisruptionBudget {budget['metadata']['name']}: maxUnavailable is not 1"
    for port in sorted(objects.container_ports()):
        if not any("ports" not in rule or {"port": port} in rule["ports"] for rule in objects.ingress()):
            yield f"no NetworkPolicy allows connections to port {port}"


def open_apis_stay_in_the_namespace(objects: Objects, _facts: Facts) -> Iterator[str]:
    if objects.are_storage_nodes():
        return
    is_enforced = objects.environment().get("AUTH_MODE") == "enforce"
    for port in (8080, 8090):
        rules = [rule for rule in objects.ingress() if "ports" not in rule or {"port": port} in rule["ports"]]
        is_open = any(set(source) != {"podSelector"} for rule in rules for source in rule.get("from", [{}]))
        if is_open and not is_enforced:
            yield f"port {port} is open to other namespaces without authentication"
        if is_enforced and not is_open:
            yield f"nodes outside the namespace cannot reach port {port}"


def pod_is_restricted(objects: Objects, facts: Facts) -> Iterator[str]:
    pod = objects.pod
    if pod.get("automountServiceAccountToken") is not False:
        yield "the pod gets a token for the Kubernetes API"
    if pod.get("enableServiceLinks") is not False:
        yield "enableServiceLinks is not false: a Service named grpc or http would change the configuration"
    context = pod.get("securityContext", {})
    if context.get("runAsNonRoot") is not True:
        yield "the pod may run as root"
    if f"{context.get('runAsUser')}:{context.get('runAsGroup')}" != facts.user:
        yield f"the pod runs as {context.get('runAsUser')}:{context.get('runAsGroup')}, but the image as {facts.user}"
    if context.get("fsGroup") != context.get("runAsGroup"):
        yield "fsGroup differs from runAsGroup, so the pod could not write to its volume"
    if context.get("seccompProfile") != {"type": "RuntimeDefault"}:
        yield "the pod's seccompProfile is not RuntimeDefault"
    if pod.get("terminationGracePeriodSeconds", 0) < 30:
        yield "the pod has less than 30 seconds to stop"


def containers_are_restricted(objects: Objects, _facts: Facts) -> Iterator[str]:
    for container in objects.containers():
        name = container["name"]
        context = container.get("securityContext")
        if context is None:
            yield f"container {name} has no securityContext"
            continue
        if context.get("allowPrivilegeEscalation") is not False:
            yield f"container {name} allows privilege escalation"
        if context.get("readOnlyRootFilesystem") is not True:
            yield f"container {name} can write outside its volumes"
        if context.get("capabilities") != {"drop": ["ALL"]}:
            yield f"container {name} keeps capabilities"


def resources_are_set(objects: Objects, _facts: Facts) -> Iterator[str]:
    resources = objects.container.get("resources", {})
    for resource in ("cpu", "memory"):
        if resource not in resources.get("requests", {}):
            yield f"no {resource} request"
    if "memory" not in resources.get("limits", {}):
        yield "no memory limit"


def probes_use_their_paths(objects: Objects, _facts: Facts) -> Iterator[str]:
    paths = {"livenessProbe": "/live", "readinessProbe": "/ready"}
    port = "chunks" if objects.are_storage_nodes() else "metrics"
    for probe, path in paths.items():
        request = objects.container.get(probe, {}).get("httpGet", {})
        if (request.get("path"), request.get("port")) != (path, port):
            yield f"{probe} does not request {path} on port {port}"
    if "lifecycle" in objects.container:
        yield "the container has a lifecycle hook, but SIGTERM is enough"


def storage_nodes_wait_for_dns(objects: Objects, _facts: Facts) -> Iterator[str]:
    if objects.are_storage_nodes() and objects.environment().get("STORE_DNS_TTL") != "30s":
        yield "a storage node is ready while CoreDNS may still answer with its old address"


def image_has_this_version(objects: Objects, facts: Facts) -> Iterator[str]:
    if objects.container["image"] != facts.image:
        yield f"the image is {objects.container['image']}, but the version in Cargo.toml requires {facts.image}"


def monitors_select_one_service(objects: Objects, _facts: Facts) -> Iterator[str]:
    for monitor in objects.of_kind("ServiceMonitor"):
        selector = monitor["spec"]["selector"].get("matchLabels")
        for endpoint in monitor["spec"]["endpoints"]:
            found = [
                service
                for service in objects.of_kind("Service")
                if selects(selector, service["metadata"].get("labels", {}))
                and endpoint["port"] in [port.get("name") for port in service["spec"]["ports"]]
            ]
            if len(found) != 1:
                name = monitor["metadata"]["name"]
                yield f"ServiceMonitor {name} selects {len(found)} Services with port {endpoint['port']}, expected one"


RULES: list[Rule] = [
    variables_are_known,
    services_select_the_pods,
    tls_ports_are_declared,
    policies_select_the_pods,
    open_apis_stay_in_the_namespace,
    pod_is_restricted,
    containers_are_restricted,
    resources_are_set,
    probes_use_their_paths,
    storage_nodes_wait_for_dns,
    image_has_this_version,
    monitors_select_one_service,
]
