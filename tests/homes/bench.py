"""Measurements that take too long for a test, or need an idle machine. Run them with optimized binaries."""

import os
import statistics
import time

import pytest
from cluster import Cluster
from network import Server, at_home
from programs import Gateway, User, open_volunteers, sent_by
from support import random_files

MIB = 1 << 20
IDLE_CHUNKS = 250_000
FILES_PER_FOLDER = 100
CHUNKS_PER_FILE = 100
SAMPLE_SECONDS = 300
DOWNLINK_MBITS = 50
DOWNLOAD_SIZE = 96 * MIB
SINGLE_PUTS = 21
MIRRORED_FILES = 10_000


def restart(nodes):
    for node in nodes:
        node.process.kill()
        node.start()
        node.process.wait_for_log("Inventory sent")


def mean_bytes_sent(nodes, action):
    before = sent_by(nodes)
    action()
    return (sent_by(nodes) - before) / len(nodes)


@pytest.mark.timeout(3600)
def measure_idle_nodes(internet):
    cluster = Cluster(Server(internet, "server"), timers={})
    nodes = open_volunteers(cluster, "ben", "cat", "dan")
    uploader = User(cluster, Server(internet, "uploader"))
    for number in range(IDLE_CHUNKS // (FILES_PER_FOLDER * CHUNKS_PER_FILE)):
        files = random_files(count=FILES_PER_FOLDER, size=CHUNKS_PER_FILE * 1024)
        uploader.put(f"folder-{number}", files, "--durability=3", "--chunk-size=1KiB")
    cluster.wait_until_two_nodes_may_fail()
    assert [len(node.chunks()) for node in nodes] == [IDLE_CHUNKS] * len(nodes)

    sample = mean_bytes_sent(nodes, lambda: time.sleep(SAMPLE_SECONDS))
    print(f"An idle node with {IDLE_CHUNKS:,} chunks sends {sample * 86_400 / SAMPLE_SECONDS / 1e6:.1f} MB a day")
    print(f"A restart with an inventory sends {mean_bytes_sent(nodes, lambda: restart(nodes)) / 1e3:.0f} kB")


def percent_of_downlink(download):
    """Returns how much of the downlink the content uses, as the median of three downloads."""
    durations = []
    for _ in range(3):
        began = time.monotonic()
        download()
        durations.append(time.monotonic() - began)
    mbits = DOWNLOAD_SIZE * 8 / 1e6 / statistics.median(durations)
    return round(100 * mbits / DOWNLINK_MBITS)


def measure_downloads(internet):
    cluster = Cluster(Server(internet, "server"), timers={})
    nodes = open_volunteers(cluster, "ben", "cat", "dan")
    film = random_files(count=1, size=DOWNLOAD_SIZE)
    User(cluster, Server(internet, "uploader")).put("film", film, "--durability=3")
    ana = User(cluster, at_home(internet, "ana"))
    gateway = Gateway(cluster, ana.host)
    ana.host.site.line.down_mbits = DOWNLINK_MBITS
    # A round trip between two homes passes both lines twice, so it takes 40 ms.
    for party in (ana, *nodes):
        party.host.site.line.delay_ms = 10

    def read_through_gateway():
        for name, content in film.items():
            assert gateway.request("GET", f"film/{name}") == content

    print(f"The command line uses {percent_of_downlink(lambda: ana.assert_reads('film', film))} % of the line")
    print(f"The gateway uses {percent_of_downlink(read_through_gateway)} % of the line")


def seconds_of(action):
    began = time.monotonic()
    action()
    return time.monotonic() - began


@pytest.mark.timeout(3600)
def measure_waiting_for_backups(internet):
    """Run it with the binaries of 0.20 too, whose writes did not wait for the nodes."""
    cluster = Cluster(Server(internet, "server"), timers={})
    nodes = open_volunteers(cluster, "ben", "cat", "dan")
    ana = User(cluster, at_home(internet, "ana"))
    gateway = Gateway(cluster, ana.host)
    # A round trip between a home and the server takes 40 ms.
    for party in (ana, *nodes):
        party.host.site.line.delay_ms = 20

    puts = [seconds_of(lambda: gateway.request("PUT", "note", os.urandom(1000))) for _ in range(SINGLE_PUTS)]
    print(f"A small put through a gateway takes {statistics.median(puts) * 1000:.0f} ms")
    folder = ana.host.directory / "folder"
    folder.mkdir()
    for name, content in random_files(count=MIRRORED_FILES, size=1000).items():
        (folder / name).write_bytes(content)
    seconds = seconds_of(lambda: ana.run("file", "put", folder, "--delete"))
    print(f"A mirror of {MIRRORED_FILES:,} files takes {seconds:.1f} s")
