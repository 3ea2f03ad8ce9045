"""Checks that the Helm chart creates a recovery key once, and never a second one."""

from __future__ import annotations

import base64
import contextlib
import hmac
import json
import tempfile
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from lib.manifests.chart import NAMESPACE, POSTGRES, TLS, helm, rendered
from lib.manifests.kustomization import parse

TEMPLATE = "k8s/chart/templates/recovery-key.yaml"
# The path of each API, and the kinds that the chart looks up or renders there.
APIS = {
    "/api/v1": ["Secret", "ConfigMap", "PersistentVolumeClaim", "Service", "ServiceAccount"],
    "/apis/apps/v1": ["StatefulSet", "Deployment"],
    "/apis/policy/v1": ["PodDisruptionBudget"],
    "/apis/networking.k8s.io/v1": ["NetworkPolicy"],
}
SECRET = {"secrets/coordinator-recovery": {"kind": "Secret"}}
CLAIM = {"persistentvolumeclaims/data-coordinator-0": {"kind": "PersistentVolumeClaim"}}


def workload(kind: str, volume: str) -> dict[str, Any]:
    pod = {"volumes": [{"name": volume}]}
    return {f"{plural(kind)}/coordinator": {"kind": kind, "spec": {"template": {"spec": pod}}}}


def plural(kind: str) -> str:
    return f"{kind.lower()}s".replace("policys", "policies")


def answer_to(path: str, objects: dict[str, Any]) -> dict[str, Any] | None:
    versions = {api: api.split("/", 2)[2] for api in APIS}
    if path == "/version":
        return {"major": "1", "minor": "30", "gitVersion": "v1.30.0"}
    if path == "/api":
        return {"versions": ["v1"]}
    if path == "/apis":
        groups = [version for version in versions.values() if "/" in version]
        return {"groups": [{"name": g[:-3], "versions": [{"groupVersion": g, "version": "v1"}]} for g in groups]}
    if path in APIS:
        resources = [{"name": plural(kind), "kind": kind, "namespaced": True} for kind in APIS[path]]
        return {"groupVersion": versions[path], "resources": resources}
    api, _, name = path.partition(f"/namespaces/{NAMESPACE}/")
    if name == "secrets":
        return {"apiVersion": "v1", "kind": "SecretList", "items": []}
    return {"apiVersion": versions[api], **objects[name]} if name in objects else None


@contextlib.contextmanager
def kubernetes_with(objects: dict[str, Any]) -> Iterator[str]:
    """Runs a read-only stand-in for the API of Kubernetes. Yields the path of a kubeconfig for it."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answer_to(urlsplit(self.path).path, objects)
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer or {}).encode())

        def log_message(self, *_arguments: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, tempfile.NamedTemporaryFile("w") as file:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        config = {
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        json.dump(config, file)
        file.flush()
        try:
            yield file.name
        finally:
            server.shutdown()


def is_valid(secret: dict[str, Any]) -> bool:
    prefix, key_id, key = base64.b64decode(secret["data"]["recovery.key"]).decode().strip().split("_")
    expected = hmac.new(bytes.fromhex(key), b"zephyrfs enc1 id\x01", "sha256").hexdigest()[:16]
    is_kept = secret["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"
    return prefix == "zfk1" and len(key) == 64 and key_id == expected and is_kept


def outcome(root: Path, values: dict[str, Any], objects: dict[str, Any]) -> str:
    with kubernetes_with(objects) as config:
        options = ["--dry-run=server", "--disable-openapi-validation", "--take-ownership", f"--kubeconfig={config}"]
        output, error = helm(root, ["template", "release", *options], values)
    if error:
        return "a refusal" if "Put your copy back" in error else error
    secrets = [document for document in parse(output) if document["kind"] == "Secret"]
    if not secrets:
        return "no key"
    return "a new key" if is_valid(secrets[0]) else "an invalid key"


def check(root: Path) -> Iterator[str]:
    """Yields the problems."""
    if any(document["kind"] == "Secret" for document in rendered(root, TLS)[0]):
        yield "a tool that only renders templates gets a new recovery key each time"
    own_file = {"config": {"backup": {"recovery_key_file": "/tls/own.key"}}}
    cases: list[tuple[str, dict[str, Any], dict[str, Any], str]] = [
        ("a new cluster", TLS, {}, "a new key"),
        ("a cluster without a key so far", TLS, workload("StatefulSet", "tls") | CLAIM, "a new key"),
        ("an upgrade", TLS, SECRET | workload("StatefulSet", "recovery"), "no key"),
        ("a named Secret", TLS | {"recoveryKeySecretName": "own"}, {}, "no key"),
        ("a configured file", TLS | own_file, {}, "no key"),
        ("a lost Secret", TLS, workload("StatefulSet", "recovery"), "a refusal"),
        ("a lost Secret on PostgreSQL", TLS | POSTGRES, workload("Deployment", "recovery"), "a refusal"),
        ("an installation on old volumes", TLS, CLAIM, "a refusal"),
    ]
    for name, values, objects, expected in cases:
        if (found := outcome(root, values, objects)) != expected:
            yield f"{name} gets {found}, expected {expected}"
