"""The entries that an upload costs in the coordinator's log, including those of the storage nodes."""

import contextlib
import os
import re

import pytest
import requests
from support import BINARIES, MIB, s3_client

from lib.deployment import deployed
from lib.launcher import cpu_priority, wait_for

# The other commands are the coordinator's own periodic work.
CAUSED_BY_UPLOADS = {"begin_upload", "promote_file", "compose_file", "discard_files", "record_inventory"}


@pytest.fixture(scope="module", params=["open", "secure", "prefix"])
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def network(kind):
    # Nodes report chunks whose commit takes more than six seconds, and those reports cost further entries.
    with cpu_priority(), deployed(BINARIES, is_secure=kind != "open") as network:
        yield network


@pytest.fixture(scope="module")
def ways(network, kind):
    """Functions that store content under a name, by their interface."""
    gateway = network.add_gateway()
    headers, access, s3 = {}, [], s3_client(gateway)
    if network.is_secure:
        token = network.token("client", *(["--prefix=bucket/"] if kind == "prefix" else []))
        (network.root / "user").write_text(token)
        headers = {"Authorization": f"Bearer {token}"}
        access = [f"--ca-file={network.ca}", "--token-file=user"]
        s3 = s3_client(gateway, network.access_key(token))
    s3.create_bucket(Bucket="bucket")

    def command(name, content):
        (network.root / "local").write_bytes(content)
        target = [f"--to=bucket/{name}", f"--endpoint={network.endpoint}"]
        network.run("coordinator", "file", "put", "local", *target, *access)

    def http(name, content):
        requests.put(f"{gateway.http}/files/bucket/{name}", content, headers=headers).raise_for_status()

    def file_manager(name, content):
        url = f"{gateway.http}/files/bucket/{name}?modified=1000"
        requests.put(url, content, headers=headers | {"If-None-Match": "*"}).raise_for_status()

    return {
        "s3": lambda name, content: s3.put_object(Bucket="bucket", Key=name, Body=content),
        "http": http,
        "file manager": file_manager,
        "command": command,
    }


@pytest.fixture(scope="module")
def entries(network):
    """Collects the commands of a block, once the nodes have reported its chunks."""
    url = f"http://127.0.0.1:{network.logged('coordinator', 'Coordinator ready')[0]['metricsPort']}/metrics"
    headers = {"Authorization": f"Bearer {network.token('viewer')}"} if network.is_secure else {}

    def counts(pattern):
        found = {}
        for name, count in re.findall(pattern + r".* (\d+)$", requests.get(url, headers=headers).text, re.M):
            found[name] = found.get(name, 0) + int(count)
        return found

    def commands():
        return counts(r'^coordinator_commands_total{command="(\w+)"')

    def reports():
        return sum(counts(r'^coordinator_api_requests_total{.*method="[^"]*(ReportChunks)"').values())

    @contextlib.contextmanager
    def collect():
        before, reports_before, made = commands(), reports(), {}
        yield made
        wait_for(lambda: reports() >= reports_before + 3, "the reports of the nodes")
        for name, count in commands().items():
            if name in CAUSED_BY_UPLOADS and count > before.get(name, 0):
                made[name] = count - before.get(name, 0)

    return collect


def test_small_put_takes_one_entry(ways, entries):
    with entries() as made:
        for name, put in ways.items():
            content = os.urandom(4096)
            put(f"{name} new", content)
            put(f"{name} with known content", content)
        ways["s3"]("s3 new", os.urandom(MIB))
    assert made == {"compose_file": 2 * len(ways) + 1}


@pytest.mark.parametrize("way", ["s3", "http", "command"])
def test_large_put_takes_at_most_six_entries(ways, entries, way):
    content = os.urandom(64 * MIB)
    with entries() as made:
        ways[way](f"large by {way}", content)
    assert sum(made.values()) <= 6, made
