"""Replicas, storage nodes and gateways on this machine, for tests and benchmarks."""

import contextlib
import json
import tempfile
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lib.launcher import Launcher, Process, free_ports, wait_for

FIRST_REPLICA = "replica-0"
# With these settings, a stall of the machine causes no election.
STABLE_LEADER = ("raft.election_timeout_min=8s", "raft.election_timeout_max=10s")


@dataclass
class Gateway:
    process: Process
    http: str
    s3: str
    metrics: str


class Deployment(Launcher):
    """If it is secure, it has TLS and authentication, and its nodes have joined with an invitation.

    Like one from `cluster init`, a secure cluster has a recovery key, and so it encrypts. With `encrypts=False`, its
    replicas do not use the file recovery.key.
    """

    def begin(
        self, replicas: int, is_secure: bool, *settings: str, encrypts: bool = True, wrapper: Sequence[str] = ()
    ) -> None:
        self.is_secure, self.ca = is_secure, str(self.root / "certs/ca.crt")
        self.replicas: dict[str, Process] = {}
        self.replica_settings: dict[str, list[str]] = {}
        self.nodes: list[Process] = []
        self.run("coordinator", "key", "create", "gateway.key")
        self.operator: list[str] = []
        if is_secure:
            for command in ("ca", "node-ca", "client operator --role operator", "gateway gateway --host 127.0.0.1"):
                self.run("coordinator", "cert", *command.split())
            # Gateways find this credential beside the CA's certificate.
            self.run("coordinator", "cert", "client", "gateway-credential", "--role=gateway")
            self.run("coordinator", "key", "create", "recovery.key")
            self.operator = [f"--ca-file={self.ca}", "--cert-file=certs/operator.crt", "--key-file=certs/operator.key"]
        # The ports are fixed, so that callers find a replica again after its restart.
        ports = free_ports(3 * replicas)
        peers = ports[0::3]
        self.grpc_ports = ports[1::3]
        self.rest_ports = ports[2::3]
        for number, port in enumerate(peers):
            name = f"replica-{number}"
            own = [f"grpc.port={self.grpc_ports[number]}", f"http.port={self.rest_ports[number]}"]
            if replicas > 1:
                own += [
                    f"cluster.replicas={replicas}",
                    f"cluster.peer_port={port}",
                    f"cluster.advertise=127.0.0.1:{port}",
                ]
                own += ["cluster.peers=" + ",".join(f"127.0.0.1:{peer}" for peer in peers)]
            if is_secure:
                self.run("coordinator", "cert", "replica", name, "--host=127.0.0.1")
                own += [
                    "tls.mode=required",
                    "auth.mode=enforce",
                    f"tls.ca_file={self.ca}",
                ]
                own += [f"tls.cert_file=certs/{name}.crt", f"tls.key_file=certs/{name}.key"]
                own += ["tls.node_ca_file=certs/node-ca.crt", "tls.node_ca_key_file=certs/node-ca.key"]
                if encrypts:
                    own += ["backup.recovery_key_file=recovery.key"]
            self.replica_settings[name] = [*own, *settings]
            self.start_replica(name, ready="", wrapper=wrapper)

        def are_ready() -> bool:
            for replica in self.replicas.values():
                replica.require_running()
            return len(self.logged("coordinator", "Coordinator ready")) == replicas

        wait_for(are_ready, "the replicas")
        host = "https://127.0.0.1" if is_secure else "http://127.0.0.1"
        self.endpoint = ",".join(f"{host}:{port}" for port in self.rest_ports)
        self.grpc = ",".join(f"{host}:{port}" for port in self.grpc_ports)
        self.environment["COORDINATOR_ENDPOINT"] = self.endpoint

    def start_replica(self, name: str, ready: str = "Coordinator ready", wrapper: Sequence[str] = ()) -> Process:
        """Starts a replica on its data, with the settings that `begin` gave it."""
        self.environment |= {"DATA_PATH": name, "REPLICA_NAME": name}
        self.replicas[name] = self.serve(*self.replica_settings[name], ready=ready, wrapper=wrapper)
        return self.replicas[name]

    def logged(self, program: str, message: str) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.log(program).split("\n")[:-1] if f'"{message}"' in line]

    def command(self, *arguments: str) -> Any:
        """Runs a command of the operator, and returns its JSON."""
        return json.loads(self.run("coordinator", *arguments, *self.operator, "--output=json"))

    def leader(self) -> str:
        """Returns the leader's name. Waits if an election is in progress."""
        name = ""

        def has_leader() -> bool:
            nonlocal name
            name = self.command("cluster", "status").get("leader")
            return name in self.replicas

        wait_for(has_leader, "a leader")
        return name

    def ask(self, route: str, body: object = None) -> Any:
        """Calls a route below /api/v1 of a plain cluster, with POST if there is a body. Returns its JSON."""
        data = None if body is None else json.dumps(body).encode()
        url = f"http://127.0.0.1:{self.rest_ports[0]}/api/v1/{route}"
        with urllib.request.urlopen(urllib.request.Request(url, data, {"Content-Type": "application/json"})) as answer:
            return json.load(answer)

    def metric(self, name: str) -> float:
        """Returns a metric without labels, from the replica of a plain cluster that became ready last."""
        port = self.logged("coordinator", "Coordinator ready")[-1]["metricsPort"]
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
            lines = answer.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def token(self, role: str, *options: str) -> str:
        return str(self.command("token", "create", role, "--role", role, *options)["token"])

    def access_key(self, token: str) -> list[str]:
        (self.root / "token").write_text(token)
        lines = self.run("gateway", "access-key", "--gateway-key=gateway.key", "--token-file=token").split()
        return [line.split("=")[1] for line in lines]

    def add_node(self, *options: str) -> None:
        self.nodes.append(self.start_node(f"store-{len(self.nodes)}", *options))

    def start_node(self, name: str, *options: str, port: int = 0) -> Process:
        """Starts a node, or starts it again. Its name is also its host and its directory."""
        place = f"--coordinator={self.grpc}"
        if self.is_secure:
            addresses = (f"--coordinator={url.split('//')[1]}" for url in self.grpc.split(","))
            place = "--join=" + self.run("coordinator", "node", "invite", *addresses, *self.operator).strip()
        names = (f"--{option}={name}" for option in ("data", "id", "host"))
        return self.start("store", place, f"--listen=127.0.0.1:{port}", *names, *options, ready="Inventory sent")

    def chunk_files(self) -> list[Path]:
        """Returns the copies and shards on the disks of the nodes from `add_node`."""
        return list(self.root.glob("store-*/chunks/*/*"))

    def add_gateway(self, *options: str, s3: str = "127.0.0.1:0") -> Gateway:
        listeners = ["--listen=127.0.0.1:0", "--metrics-listen=127.0.0.1:0", f"--s3-listen={s3}"]
        process = self.start(
            "gateway", *listeners, "--gateway-key=gateway.key", *self.operator[:1], *options, ready="Gateway ready"
        )
        line = self.logged("gateway", "Gateway ready")[-1]
        return Gateway(process, line["http"], line["s3"], line["metrics"])


@contextlib.contextmanager
def deployed(
    binaries: Path,
    *settings: str,
    replicas: int = 1,
    nodes: int = 3,
    is_secure: bool = False,
    encrypts: bool = True,
    wrapper: Sequence[str] = (),
) -> Iterator[Deployment]:
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        deployment = Deployment(binaries.resolve(), Path(root), stack)
        deployment.begin(replicas, is_secure, *settings, encrypts=encrypts, wrapper=wrapper)
        for _ in range(nodes):
            deployment.add_node()
        yield deployment
