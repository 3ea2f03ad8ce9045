"""Replicas, storage nodes and gateways on this machine, for tests and benchmarks."""

import contextlib
import json
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lib.launcher import Launcher, free_ports, wait_for


@dataclass
class Gateway:
    process: subprocess.Popen[bytes]
    http: str
    s3: str
    metrics: str


class Deployment(Launcher):
    """If it is secure, it has TLS and authentication, and its nodes have joined with an invitation."""

    def begin(self, replicas: int, is_secure: bool, *settings: str) -> None:
        self.is_secure, self.ca = is_secure, str(self.root / "certs/ca.crt")
        self.replicas: dict[str, subprocess.Popen[bytes]] = {}
        self.nodes: list[subprocess.Popen[bytes]] = []
        self.run("coordinator", "key", "create", "gateway.key")
        self.operator: list[str] = []
        if is_secure:
            for command in ("ca", "node-ca", "client operator --role operator", "gateway gateway --host 127.0.0.1"):
                self.run("coordinator", "cert", *command.split())
            self.operator = [f"--ca-file={self.ca}", "--cert-file=certs/operator.crt", "--key-file=certs/operator.key"]
        peers = free_ports(replicas)
        for number, port in enumerate(peers):
            name, own = f"replica-{number}", []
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
            self.environment |= {"DATA_PATH": name, "REPLICA_NAME": name}
            self.replicas[name] = self.serve(*own, *settings, ready="")
        wait_for(lambda: len(self.logged("coordinator", "Coordinator ready")) == replicas, "the replicas")
        ready, host = self.logged("coordinator", "Coordinator ready"), f"http{'s' * is_secure}://127.0.0.1"
        self.endpoint, self.grpc = (
            ",".join(f"{host}:{line[port]}" for line in ready) for port in ("httpPort", "grpcPort")
        )
        self.environment["COORDINATOR_ENDPOINT"] = self.endpoint
        wait_for(lambda: self.command("cluster", "status")["data_version"] >= 15, "the data version")

    def logged(self, program: str, message: str) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.log(program).split("\n")[:-1] if f'"{message}"' in line]

    def command(self, *arguments: str) -> Any:
        """Runs a command of the operator, and returns its JSON."""
        return json.loads(self.run("coordinator", *arguments, *self.operator, "--output=json"))

    def token(self, role: str, *options: str) -> str:
        return str(self.command("token", "create", role, "--role", role, *options)["token"])

    def access_key(self, token: str) -> list[str]:
        (self.root / "token").write_text(token)
        lines = self.run("gateway", "access-key", "--gateway-key=gateway.key", "--token-file=token").split()
        return [line.split("=")[1] for line in lines]

    def add_node(self, *options: str) -> None:
        name, place = f"store-{len(self.nodes)}", f"--coordinator={self.grpc}"
        if self.is_secure:
            addresses = (f"--coordinator={url.split('//')[1]}" for url in self.grpc.split(","))
            place = "--join=" + self.run("coordinator", "node", "invite", *addresses, *self.operator).strip()
        names = (f"--{option}={name}" for option in ("data", "id", "host"))
        self.nodes.append(self.start("store", place, "--listen=127.0.0.1:0", *names, *options, ready="Inventory sent"))

    def add_gateway(self, *options: str, s3: str = "127.0.0.1:0") -> Gateway:
        listeners = ["--listen=127.0.0.1:0", "--metrics-listen=127.0.0.1:0", f"--s3-listen={s3}"]
        process = self.start(
            "gateway", *listeners, "--gateway-key=gateway.key", *self.operator[:1], *options, ready="Gateway ready"
        )
        line = self.logged("gateway", "Gateway ready")[-1]
        return Gateway(process, line["http"], line["s3"], line["metrics"])


@contextlib.contextmanager
def deployed(
    binaries: Path, *settings: str, replicas: int = 1, nodes: int = 3, is_secure: bool = False
) -> Iterator[Deployment]:
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        deployment = Deployment(binaries.resolve(), Path(root), stack)
        deployment.begin(replicas, is_secure, *settings)
        for _ in range(nodes):
            deployment.add_node()
        yield deployment
