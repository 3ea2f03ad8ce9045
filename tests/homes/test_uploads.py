"""The bytes that an upload sends through the client's uplink."""

import os
from pathlib import Path

import pytest
from cluster import Cluster
from network import Server, at_home
from programs import NODE_PORT, REACHED_DIRECTLY, Gateway, Node, User, open_volunteers, relayed_volunteers
from support import random_files, wait_for

MB = 1_000_000


@pytest.fixture
def cluster(internet):
    """Has the default timers. Short ones start repair during an upload, which then sends more bytes."""
    return Cluster(Server(internet, "server"), timers={})


def times_sent(line, size, upload):
    """Returns the bytes on an uplink for each stored byte."""
    before = line.sent_bytes
    upload()
    ratio = (line.sent_bytes - before) / size
    print(f"{ratio:.2f} bytes for each stored byte")
    return ratio


@pytest.mark.needs_cpu
def test_uploads_cross_a_slow_uplink_once(internet, cluster):
    Gateway(cluster, cluster.host, "relay")
    open_volunteers(cluster, "ben", "cat")
    relayed_volunteers(cluster, "dan", "eve")
    # With a prefix, the commit needs receipts.
    cluster.token = cluster.query("token", "create", "ana", "--role=client", "--prefix=ana/")["token"]
    ana = User(cluster, at_home(internet, "ana"))
    gateway = Gateway(cluster, ana.host)
    line = ana.host.site.line
    line.up_mbits = 15
    photos = {f"{size}.jpg": os.urandom(size * MB) for size in (2, 3, 5)}

    # Headers and probes add about 0.1. Sending only the smallest photo directly would add 0.4.
    assert times_sent(line, 10 * MB, lambda: ana.put("ana/photos", photos, "--durability=3")) < 1.2
    ana.assert_reads("ana/photos", photos)
    assert times_sent(line, 4 * MB, lambda: gateway.request("PUT", "ana/film", os.urandom(4 * MB))) < 1.2


@pytest.mark.needs_cpu
def test_small_files_cross_a_slow_uplink_once(internet, cluster):
    open_volunteers(cluster, "ben", "cat", "dan")
    ana = User(cluster, at_home(internet, "ana"))
    line = ana.host.site.line
    line.up_mbits = 8
    notes = random_files(count=800, size=50_000)
    # The first files go directly until the queue shows. Without forwarding, it is 3.2.
    assert times_sent(line, 40 * MB, lambda: ana.put("notes", notes, "--durability=3")) < 1.3
    ana.assert_reads("notes", notes)


def test_unchanged_mirror_downloads_little(internet, cluster):
    open_volunteers(cluster, "ben", "cat", "dan")
    ana = User(cluster, Server(internet, "ana"))
    folder = Path(ana.host.directory, "notes")
    folder.mkdir()
    for name, content in random_files(count=5_000, size=100).items():
        (folder / name).write_bytes(content)
    ana.run("file", "put", folder, "--durability=3")
    line = ana.host.site.line
    before = line.received_bytes
    ana.run("file", "put", folder, "--delete")
    per_file = (line.received_bytes - before) / 5_000
    print(f"{per_file:.0f} bytes for each file")
    # Without compression, it is more than 800.
    assert per_file < 100


@pytest.mark.needs_cpu
def test_nodes_with_slower_uplinks_forward_little(internet, cluster):
    nodes = open_volunteers(cluster, "ben", "cat")
    for node in nodes:
        node.host.site.line.up_mbits = 2
    host = at_home(internet, "dan")
    host.site.forward(host, NODE_PORT)
    nodes.append(Node(cluster, host, "--upload-rate=250kB/s"))
    nodes[-1].process.wait_for_log(REACHED_DIRECTLY)
    ana = User(cluster, at_home(internet, "ana"))

    ana.put("film", random_files(count=1, size=20 * MB), "--durability=3")
    sent = [node.host.site.line.sent_bytes for node in nodes]
    print(f"the nodes have sent {sent} bytes")
    # Forwarding all chunks would take 40 MB. One attempt of each node and the acknowledgements take about 7 MB.
    assert sum(sent) < 20 * MB


@pytest.mark.needs_cpu
def test_limits_of_nodes_are_not_taken_for_a_slow_uplink(internet, cluster):
    nodes = []
    for name in ("ben", "cat", "dan"):
        host = at_home(internet, name)
        host.site.forward(host, NODE_PORT)
        nodes.append(Node(cluster, host, "--upload-rate=500kB/s", "--download-rate=500kB/s"))
    for node in nodes:
        node.process.wait_for_log(REACHED_DIRECTLY)

    User(cluster, Server(internet, "ana")).put("film", random_files(count=1, size=4 * MB), "--durability=3")
    sent = [node.host.site.line.sent_bytes for node in nodes]
    print(f"the nodes have sent {sent} bytes")
    # Forwarding all chunks would take 8 MB.
    assert sum(sent) < 3 * MB


def test_client_sends_the_copy_that_no_node_can_forward(internet):
    delays = {f"coordinator.repair_delay{suffix}": "1h" for suffix in ("", "_few", "_last")}
    cluster = Cluster(Server(internet, "server"), settings=delays)
    ben, cat, dan = open_volunteers(cluster, "ben", "cat", "dan")
    for node in (ben, cat):
        node.host.site.edge.run(["nft", f"insert rule inet home firewall ip daddr {dan.host.site.public_ip} drop"])
    ana = User(cluster, at_home(internet, "ana"))
    ana.host.site.line.up_mbits = 15
    ana.put("photos", random_files(count=2, size=MB))
    wait_for(dan.chunks, lambda chunks: len(chunks) == 2)
