"""The log entries and syncs of small requests in a secure cluster, while each sync takes a fixed time."""

import os
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests
from support import BINARIES

from lib.deployment import STABLE_LEADER, deployed

SYNCS = "fsync,fdatasync,syncfs"
CONNECTIONS = 32


@pytest.fixture(scope="module")
def traced(tmp_path_factory):
    """A directory of programs whose syncs never reach the disk, and are listed in PROGRAM.syncs."""
    directory = tmp_path_factory.mktemp("traced")
    library = directory / "slow_disk.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_disk.c")], check=True)
    # Nodes share no syncs while other programs have much unwritten data.
    memory = re.sub(r"^(Dirty|Writeback):.*", r"\1: 0 kB", Path("/proc/meminfo").read_text(), flags=re.MULTILINE)
    (directory / "meminfo").write_text(memory)
    (directory / "gateway").symlink_to(BINARIES.resolve() / "gateway")
    for program in ("coordinator", "store"):
        command = ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--quiet=all", "--signal=none"]
        command += [f"--trace={SYNCS}", f"--inject={SYNCS}:retval=0"]
        command += [f"--env=LD_PRELOAD={library}", f"--env=DISK_CONTROL={directory}"]
        command += ["--output-append-mode", f"--output={directory / program}.syncs", str(BINARIES.resolve() / program)]
        (directory / program).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (directory / program).chmod(0o755)
    return directory


class Cluster:
    def __init__(self, network, traced):
        self.api = network.endpoint.split(",")[0] + "/api/v1"
        self.ca = network.ca
        self.syncs = traced / "store.syncs"
        self.gateway = network.add_gateway()
        self.callers = [{"Authorization": f"Bearer {network.token('client')}"} for _ in range(4)]

    def applied_index(self):
        response = requests.get(f"{self.api}/files", headers=self.callers[0], verify=self.ca, params={"limit": 1})
        return int(response.headers["X-Applied-Index"])

    def node_syncs(self):
        return sum("resumed>" not in line for line in self.syncs.read_text().splitlines())

    def send(self, method, files, connections):
        """Sends a request for each file. Returns the log entries and the syncs of all nodes for each request."""

        def work(number):
            with requests.Session() as session:
                session.headers.update(self.callers[number % len(self.callers)])
                for name in list(files)[number::connections]:
                    body = files[name] if method == "PUT" else None
                    response = session.request(method, f"{self.gateway.http}/files/{name}", data=body)
                    assert response.ok, response.text
                    assert method != "GET" or response.content == files[name]

        index = self.applied_index()
        syncs = self.node_syncs()
        with ThreadPoolExecutor(connections) as pool:
            list(pool.map(work, range(connections)))
        return (self.applied_index() - index) / len(files), (self.node_syncs() - syncs) / len(files)


@pytest.fixture(scope="module")
def cluster(traced):
    with deployed(traced, *STABLE_LEADER, replicas=3, is_secure=True) as network:
        cluster = Cluster(network, traced)
        # The first requests create the keys for tickets.
        cluster.send("PUT", new_files(4), 4)
        yield cluster


@pytest.fixture
def slow_syncs(cluster, traced):
    """Makes a sync take longer than the work for all concurrent requests, even on a busy machine."""
    (traced / "slow").touch()
    yield
    (traced / "slow").unlink()


def new_files(count):
    return {f"shared/{os.urandom(8).hex()}": os.urandom(4096) for _ in range(count)}


def test_lone_put_takes_at_most_three_log_entries(cluster):
    files = new_files(20)
    entries, _ = cluster.send("PUT", files, 1)
    print(f"{entries} entries for each put")
    assert entries <= 3
    cluster.send("GET", files, 1)


@pytest.mark.usefixtures("slow_syncs")
def test_concurrent_requests_of_several_callers_share_entries_and_syncs(cluster):
    files = new_files(4 * CONNECTIONS)
    entries, syncs = cluster.send("PUT", files, CONNECTIONS)
    print(f"{entries:.2f} entries and {syncs:.2f} syncs for each put")
    assert entries <= 1
    assert 0 < syncs <= 2
    assert cluster.send("GET", files, CONNECTIONS)[0] <= 0.1
    assert cluster.send("DELETE", files, CONNECTIONS)[0] <= 0.5
