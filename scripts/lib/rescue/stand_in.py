"""A stand-in for Kubernetes, to which the real kubectl talks. It runs pods and jobs as processes, on directories.

It knows one StatefulSet, its claims, and jobs. Images, scheduling and security contexts are not simulated.
"""

from __future__ import annotations

import copy
import json
import os
import re
import socket
import subprocess
import threading
import urllib.request
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qs, urlsplit

BINARIES = Path(os.environ["BIN"]).resolve()
PORTS = ["GRPC_PORT", "HTTP_PORT", "METRICS_PORT", "PEER_PORT"]
# Group and version -> resource -> kind.
RESOURCES = {
    "v1": {"pods": "Pod", "persistentvolumeclaims": "PersistentVolumeClaim"},
    "apps/v1": {"statefulsets": "StatefulSet"},
    "batch/v1": {"jobs": "Job"},
}
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Json = dict[str, Any]


class Pod(NamedTuple):
    labels: dict[str, str]
    # None if the pod cannot be scheduled.
    process: subprocess.Popen[bytes] | None


def reserve_port(reservations: ExitStack) -> str:
    """Returns a port that a server can bind, but that the system gives to no other socket while that server is down."""
    holder = reservations.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return str(holder.getsockname()[1])


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces `$(NAME)` and `$$`, as the kubelet does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


class Kubernetes:
    def __init__(self, directory: Path, stateful_set: Json) -> None:
        self.directory = directory
        self.stateful_set = stateful_set
        self.pods: dict[str, Pod] = {}
        self.jobs: dict[str, Json] = {}
        self.created_jobs: list[Json] = []
        # Replicas whose volumes are on a machine that is off.
        self.unschedulable: set[int] = set()
        self.reservations = ExitStack()
        replicas = range(stateful_set["spec"]["replicas"])
        self.ports = [{name: reserve_port(self.reservations) for name in PORTS} for _ in replicas]
        sections = ("grpc", "http", "health", "cluster")
        (directory / "config.yaml").write_text("".join(f"{name}: {{listen_address: 127.0.0.1}}\n" for name in sections))

        self.lock = threading.Lock()
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), handler_for(self))
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.kubeconfig = directory / "kubeconfig"
        config = {
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{self.server.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))
        self.reconcile()

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
        for name in list(self.pods):
            self.kill(name)
        self.reservations.close()

    def volume(self, replica: int) -> Path:
        return self.directory / f"data-coordinator-{replica}"

    def log(self, pod: str) -> Path:
        return self.directory / f"{pod}.log"

    def start(self, name: str, template: Json, replica: int) -> None:
        (container,) = template["spec"]["containers"]
        variables: dict[str, str] = {}
        fields = {"metadata.name": name, "metadata.namespace": "zephyrfs"}
        for item in container["env"]:
            value = item["value"] if "value" in item else fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[item["name"]] = expand(value, variables)
        command = [*container.get("command", ["coordinator"]), *container.get("args", [])]
        # Ports on the loopback address take the place of the pods' names.
        variables |= self.ports[replica] | {
            "PATH": f"{BINARIES}:{os.environ['PATH']}",
            "DATA_PATH": str(self.volume(replica)),
            "CLUSTER_PEERS": ",".join(f"127.0.0.1:{ports['PEER_PORT']}" for ports in self.ports),
            "PEER_ADVERTISE": f"127.0.0.1:{self.ports[replica]['PEER_PORT']}",
            "SHUTDOWN_DELAY": "0s",
        }
        process = None
        if replica not in self.unschedulable:
            with self.log(name).open("wb") as log:
                words = [expand(word, variables) for word in command]
                process = subprocess.Popen(
                    words, env=variables, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
        self.pods[name] = Pod(template["metadata"]["labels"], process)

    def kill(self, name: str) -> None:
        """Ends a pod at once. It returns with the next `reconcile`."""
        if process := self.pods.pop(name).process:
            process.kill()
            process.wait()

    def reconcile(self) -> None:
        spec = self.stateful_set["spec"]
        first = spec.get("ordinals", {}).get("start", 0)
        stopping = []
        for replica in range(len(self.ports)):
            name = f"coordinator-{replica}"
            is_wanted = first <= replica < first + spec["replicas"]
            if is_wanted and name not in self.pods:
                self.volume(replica).mkdir(exist_ok=True)
                self.start(name, spec["template"], replica)
            elif not is_wanted and name in self.pods and (process := self.pods.pop(name).process):
                process.terminate()
                stopping.append(process)
        for process in stopping:
            process.wait()

    def is_ready(self, replica: int) -> bool:
        try:
            with HTTP.open(f"http://127.0.0.1:{self.ports[replica]['METRICS_PORT']}/ready", timeout=10):
                return True
        except OSError:
            return False

    def describe(self, name: str) -> Json:
        labels, process = self.pods[name]
        if process is None:
            state: Json = {"waiting": {}}
        elif process.poll() is None:
            state = {"running": {}}
        else:
            state = {"terminated": {"exitCode": process.returncode}}
        is_ready = "job-name" not in labels and self.is_ready(int(name.rpartition("-")[2]))
        status = {
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "containerStatuses": [{"name": "coordinator", "state": state}],
        }
        metadata = {"name": name, "namespace": "zephyrfs", "labels": labels}
        spec = {"containers": [{"name": "coordinator"}]}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec, "status": status}

    def create_job(self, job: Json) -> Json:
        name = job["metadata"]["name"]
        assert name not in self.jobs
        self.created_jobs.append(copy.deepcopy(job))
        job["metadata"]["namespace"] = "zephyrfs"
        job["spec"]["selector"] = {"matchLabels": {"job-name": name}}
        template = job["spec"]["template"]
        template["metadata"]["labels"]["job-name"] = name
        mounts = {mount["mountPath"]: mount["name"] for mount in template["spec"]["containers"][0]["volumeMounts"]}
        (volume,) = (volume for volume in template["spec"]["volumes"] if volume["name"] == mounts["/data"])
        replica = int(volume["persistentVolumeClaim"]["claimName"].removeprefix("data-coordinator-"))
        self.jobs[name] = job
        self.start(f"{name}-pod", template, replica)
        return job

    def answer(self, method: str, url: str, body: bytes) -> Json | str | None:
        """Returns the response to a request, or None if there is no such object. Claims cannot be deleted."""
        parts = urlsplit(url)
        _, is_namespaced, path = parts.path.partition("/namespaces/zephyrfs/")
        if not is_namespaced:
            return discovery(parts.path)
        match method, path.split("/"):
            case "GET", ["statefulsets", "coordinator"]:
                return self.stateful_set
            case "PATCH", ["statefulsets", "coordinator"]:
                spec = self.stateful_set["spec"] | json.loads(body)["spec"]
                self.stateful_set["spec"] = {key: value for key, value in spec.items() if value is not None}
                self.reconcile()
                return self.stateful_set
            case "GET", ["persistentvolumeclaims"]:
                claims = [{"metadata": {"name": volume.name}} for volume in self.directory.glob("data-*")]
                return {"apiVersion": "v1", "kind": "PersistentVolumeClaimList", "items": claims}
            case "GET", ["pods"]:
                key, value = parse_qs(parts.query)["labelSelector"][0].split("=")
                pods = [self.describe(name) for name, pod in self.pods.items() if pod.labels.get(key) == value]
                return {"apiVersion": "v1", "kind": "PodList", "items": pods}
            case "GET", ["pods", name, "log"]:
                return self.log(name).read_text()
            case "POST", ["jobs"]:
                return self.create_job(json.loads(body))
            case "GET", ["jobs", name]:
                return self.jobs.get(name)
            case "DELETE", ["jobs", name]:
                self.kill(f"{name}-pod")
                return self.jobs.pop(name)
        return None


def discovery(path: str) -> Json | None:
    if path == "/api":
        return {"kind": "APIVersions", "versions": ["v1"]}
    if path == "/apis":
        groups = [
            {"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]} for name in ("apps", "batch")
        ]
        return {"kind": "APIGroupList", "groups": groups}
    version = path.split("/", 2)[-1]
    if version not in RESOURCES:
        return None
    resources = [
        {"name": name, "singularName": kind.lower(), "kind": kind, "namespaced": True, "verbs": ["get"]}
        for name, kind in RESOURCES[version].items()
    ]
    return {"kind": "APIResourceList", "groupVersion": version, "resources": resources}


def handler_for(kubernetes: Kubernetes) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def respond(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with kubernetes.lock:
                answer = kubernetes.answer(self.command, self.path, body)
            missing = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}
            content = (answer if isinstance(answer, str) else json.dumps(answer or missing)).encode()
            self.send_response(404 if answer is None else 200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_arguments: Any) -> None:
            pass

        do_GET = do_POST = do_PATCH = do_DELETE = respond  # noqa: N815

    return Handler
