"""A secure cluster, set up and inspected as its operator would."""

import json
import re
from dataclasses import dataclass

from support import BINARIES, wait_for

REPLICA_PORTS = (8080, 8090, 8092)
# Frequent heartbeats speed up the checks that count them. Nodes still survive a stall of many seconds.
TIMERS = {
    "coordinator.heartbeat_interval": "1s",
    "coordinator.heartbeat_flush": "200ms",
    "coordinator.node_inactive_after": "20s",
    "coordinator.repair_delay": "5s",
    "coordinator.repair_delay_few": "5s",
    "coordinator.repair_delay_last": "5s",
}


@dataclass
class Status:
    """The output of `coordinator status`."""

    text: str

    def _answer(self, question):
        found = re.search(rf"^\s*{question}\s+(.*\S)", self.text, re.MULTILINE)
        return found[1] if found else ""

    @property
    def can_read(self):
        return self._answer("Can read")

    @property
    def can_store(self):
        return self._answer("Can store")

    @property
    def may_fail(self):
        return self._answer("May fail")


def forget_recovery_key(replica_directory):
    config = replica_directory / "config.yaml"
    text, setting = config.read_text(), "backup:\n  recovery_key_file: recovery.key\n"
    assert setting in text, text
    config.write_text(text.replace(setting, ""))


class Cluster:
    """One replica on each host. `addresses_of` gives the addresses that a replica's name resolves to.

    With `encrypts=False`, the replicas do not use their recovery key.
    """

    def __init__(
        self,
        *hosts,
        addresses_of=lambda host: [host.site.public_ip],
        env=None,
        timers=TIMERS,
        settings=None,
        encrypts=True,
    ):
        self.host = hosts[0]
        self.internet = self.host.site.internet
        self.names = [self.internet.register_name(host.name, addresses_of(host)) for host in hosts]
        self.host.run([BINARIES / "coordinator", "cluster", "init", *self.names])
        self.directory = self.host.directory / "cluster"
        self.client_env = {
            "COORDINATOR_ENDPOINT": ",".join(f"https://{name}:8090" for name in self.names),
            "COORDINATOR_CA_FILE": self.directory / "operator/ca.crt",
        }
        self.operator_env = self.client_env | {
            "COORDINATOR_ENDPOINT": "https://localhost:8090",
            "COORDINATOR_CERT_FILE": self.directory / "operator/operator.crt",
            "COORDINATOR_KEY_FILE": self.directory / "operator/operator.key",
        }

        options = [f"--set={key}={value}" for key, value in (timers | (settings or {})).items()]
        command = [BINARIES / "coordinator", *options]
        for host, name in zip(hosts, self.names, strict=True):
            if not encrypts:
                forget_recovery_key(self.directory / name)
            host.start("coordinator", command, env, cwd=self.directory / name)
        wait_for(lambda: self.run("node", "list", output="json", check=False), lambda text: "items" in text)
        # A new cluster of several replicas refuses this until it has raised its data version.
        created = wait_for(
            lambda: self.run("token", "create", "user", "--role=client", output="json", check=False),
            lambda text: "zfs_" in text,
        )
        self.token = json.loads(created)["token"]

    def run(self, *arguments, output="table", check=True):
        """Runs a command as the operator, on the first replica's host."""
        command = [BINARIES / "coordinator", *arguments, f"--output={output}", "--timeout=200s"]
        return self.host.run(command, self.operator_env, check)

    def query(self, *arguments):
        return json.loads(self.run(*arguments, output="json"))

    def status(self):
        return Status(self.run("status"))

    def wait_for_status(self, is_expected):
        return wait_for(self.status, is_expected, pause=1)

    def wait_until_two_nodes_may_fail(self):
        return self.wait_for_status(lambda status: status.can_read == "yes" and "any 2 nodes" in status.may_fail)

    def problems(self):
        """Returns the summaries of the problems by their kind."""
        problems = self.query("repair", "status")["problems"]
        return {problem["kind"]: problem["summary"] for problem in problems}
