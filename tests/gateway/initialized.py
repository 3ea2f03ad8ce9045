"""A secure cluster as `cluster init` prepares it, and the places in which its secrets must not be."""

import contextlib
import json
import os
import subprocess
import tempfile
import uuid
from pathlib import Path

import requests
from support import User

from lib.deployment import Deployment
from lib.launcher import free_ports

# The REST port of a replica follows its first port at this distance.
REST = 10


class InitializedCluster(Deployment):
    """One replica with the settings from `cluster init`. `binaries` can be changed between the starts of programs."""

    def initialize(self):
        [port] = free_ports(1)
        self.environment = {"PATH": os.environ["PATH"], "LOG_FORMAT": "json"}
        self.run("coordinator", "cluster", "init", f"127.0.0.1:{port}")
        self.run("coordinator", "key", "create", "gateway.key")
        self.folder = self.root / f"cluster/127.0.0.1-{port}"
        self.is_secure, self.nodes = True, []
        self.ca = str(self.root / "cluster/operator/ca.crt")
        self.operator = [f"--ca-file={self.ca}"]
        self.operator += ["--cert-file=cluster/operator/operator.crt", "--key-file=cluster/operator/operator.key"]
        self.grpc, self.endpoint = f"https://127.0.0.1:{port}", f"https://127.0.0.1:{port + REST}"
        self.environment["COORDINATOR_ENDPOINT"] = self.endpoint

    def start_coordinator(self, *settings):
        self.coordinator = self.serve(
            "cluster.listen_address=127.0.0.1", *settings, wrapper=("env", "-C", str(self.folder))
        )

    def token_file(self, user):
        path = self.root / f"{user.folder[:-1]}.token"
        path.write_text(user.token)
        return str(path)

    def as_user(self, user, *arguments, binaries=None, content=b"", program="coordinator"):
        """Runs a command with a user's token, whether it succeeds or not."""
        command = [(binaries or self.binaries) / program, *arguments]
        command += [f"--endpoint={self.endpoint}", f"--ca-file={self.ca}", f"--token-file={self.token_file(user)}"]
        return subprocess.run(command, cwd=self.root, env=self.environment, input=content, capture_output=True)

    def new_user(self, gateway, *prefixes):
        """Returns a user with a top-level folder, and with these further prefixes."""
        name = f"user-{uuid.uuid4().hex[:6]}"
        options = (f"--prefix={prefix}" for prefix in (f"{name}/", *prefixes))
        return User(gateway.http, f"{name}/", self.command("token", "create", name, "--role=client", *options)["token"])

    def call(self, token, method, route, **options):
        headers = {"Authorization": f"Bearer {token}"}
        return requests.request(method, f"{self.endpoint}/api/v1/{route}", headers=headers, verify=self.ca, **options)

    def problems(self):
        """Returns the problems in `status` by their kinds."""
        command = [self.binaries / "coordinator", "status", *self.operator, "--output=json"]
        shown = subprocess.run(command, cwd=self.root, env=self.environment, capture_output=True, text=True).stdout
        return {problem["kind"]: json.dumps(problem) for problem in json.loads(shown)["problems"]}

    def files_with(self, *needles):
        """Returns the files of the nodes and the coordinator, and the logs, that contain one of the texts."""
        found = []
        for path in [*self.root.glob("store-*/**/*"), *self.folder.rglob("*"), *self.root.glob("*.log")]:
            # Nodes delete files meanwhile.
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                if path.is_file() and any(needle in path.read_bytes() for needle in needles):
                    found.append(path)
        return found


@contextlib.contextmanager
def initialized(binaries, *settings):
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        cluster = InitializedCluster(binaries.resolve(), Path(root), stack)
        cluster.initialize()
        cluster.start_coordinator(*settings)
        for _ in range(3):
            cluster.add_node()
        yield cluster


def marked(size):
    """Returns a mark, and content of this size in which every chunk has that mark."""
    mark = f"<{uuid.uuid4().hex}>".encode()
    return mark, b"".join(mark + os.urandom(1000 - len(mark)) for _ in range(size // 1000 + 1))[:size]
