"""Access to the rendered objects of a kustomization."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from lib.manifests.facts import Facts


class Objects:
    """Rendered objects, and the pod of the coordinators or storage nodes. On PostgreSQL, it is in a Deployment."""

    def __init__(self, documents: list[dict[str, Any]]) -> None:
        self.all = documents
        workloads = self.of_kind("StatefulSet") + self.of_kind("Deployment") + self.of_kind("Job")
        if len(workloads) != 1:
            raise SystemExit(f"check-manifests: {len(workloads)} workloads rendered, expected one")
        self.workload = workloads[0]
        self.template: dict[str, Any] = self.workload["spec"]["template"]
        self.pod: dict[str, Any] = self.template["spec"]
        self.container: dict[str, Any] = self.pod["containers"][0]

    def use_postgres(self) -> bool:
        return bool(self.workload["kind"] == "Deployment")

    def are_storage_nodes(self) -> bool:
        return bool(self.container.get("command") == ["store"])

    def of_kind(self, kind: str) -> list[dict[str, Any]]:
        return [document for document in self.all if document["kind"] == kind]

    def service(self, name: str) -> dict[str, Any] | None:
        return next((service for service in self.of_kind("Service") if service["metadata"]["name"] == name), None)

    def containers(self) -> list[dict[str, Any]]:
        return [*self.pod["containers"], *self.pod.get("initContainers", [])]

    def environment(self) -> dict[str, str | None]:
        """Returns the environment variables of the container. A variable with `valueFrom` has the value None."""
        return {variable["name"]: variable.get("value") for variable in self.container["env"]}

    def value_from(self, name: str) -> dict[str, Any]:
        """Returns `valueFrom` of an environment variable, or an empty dictionary."""
        for variable in self.container["env"]:
            if variable["name"] == name:
                return dict(variable.get("valueFrom", {}))
        return {}

    def volume_at(self, path: str) -> str | None:
        """Returns the name of the volume that the container mounts at `path`."""
        return next((mount["name"] for mount in self.container["volumeMounts"] if mount["mountPath"] == path), None)

    def container_ports(self) -> set[int]:
        return {port["containerPort"] for port in self.container["ports"]}

    def tls_ports(self) -> set[str]:
        """Returns the names of the ports that use TLS."""
        if self.are_storage_nodes():
            return {"chunks"} if "COORDINATOR_CERT_FILE" in self.environment() else set()
        metrics = {"metrics"} if "health.tls=true" in self.container.get("args", []) else set()
        return metrics | ({"grpc", "http", "peers"} if "TLS_MODE" in self.environment() else set())

    def ingress(self) -> list[dict[str, Any]]:
        """Returns the ingress rules of all network policies."""
        return [rule for policy in self.of_kind("NetworkPolicy") for rule in policy["spec"].get("ingress", [])]

    def port(self, name: str | None) -> int | None:
        """Returns the number of a named port of the container."""
        return next((port["containerPort"] for port in self.container["ports"] if port.get("name") == name), None)


# Yields the problems that a rule finds.
Rule = Callable[[Objects, Facts], Iterator[str]]


def selects(selector: dict[str, str] | None, labels: dict[str, str]) -> bool:
    """Returns true if `matchLabels` of a selector match an object with these labels."""
    return bool(selector) and all(labels.get(key) == value for key, value in (selector or {}).items())
