"""The log entries and syncs of small requests in a secure cluster, while each sync takes a fixed time."""

import os
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from support import BINARIES

from lib.deployment import deployed
from lib.launcher import wait_for

SYNCS = "fsync,fdatasync,syncfs"
SYNC_MICROSECONDS = 50_000
CONNECTIONS = 32


@pytest.fixture(scope="module")
def traced(tmp_path_factory):
    """A directory of programs whose syncs are delayed, and listed in PROGRAM.syncs."""
    directory = tmp_path_factory.mktemp("traced")
    (directory / "gateway").symlink_to(BINARIES.resolve() / "gateway")
    for program in ("coordinator", "store"):
        command = ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--quiet=all", "--signal=none"]
        command += [f"--trace={SYNCS}", f"--inject={SYNCS}:delay_enter={SYNC_MICROSECONDS}"]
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
    with deployed(traced, replicas=3, is_secure=True) as network:
        cluster = Cluster(network, traced)
        # The first requests create the keys for tickets.
        cluster.send("PUT", new_files(4), 4)
        yield cluster


def new_files(count):
    return {f"shared/{os.urandom(8).hex()}": os.urandom(4096) for _ in range(count)}


def test_lone_put_takes_at_most_three_log_entries(cluster):
    files = new_files(20)
    entries, _ = cluster.send("PUT", files, 1)
    print(f"{entries} entries for each put")
    assert entries <= 3
    cluster.send("GET", files, 1)


def test_concurrent_requests_of_several_callers_share_entries_and_syncs(cluster):
    files = {}

    def put_together():
        # Nodes share no syncs while other programs have much unwritten data, so a round may have to be repeated.
        os.sync()
        files.clear()
        files.update(new_files(6 * CONNECTIONS))
        entries, syncs = cluster.send("PUT", files, CONNECTIONS)
        print(f"{entries:.2f} entries and {syncs:.2f} syncs for each put")
        assert entries <= 1
        return syncs <= 2

    wait_for(put_together, "a round with at most two syncs for each put")
    assert cluster.send("GET", files, CONNECTIONS)[0] <= 0.1
    assert cluster.send("DELETE", files, CONNECTIONS)[0] <= 0.5
