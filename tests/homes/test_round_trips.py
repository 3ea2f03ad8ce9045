"""The round trips that small requests take on a client's line."""

import itertools
import os
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from idle_clock import TICK, idle_clock, run_first
from network import Server, at_home
from programs import Gateway, User, open_volunteers
from support import TIMEOUT, random_files

# Longer than the delays of the other lines add up to, but far below the programs' timeouts, which run in real time.
ROUND_TRIP = 0.2


@contextmanager
def long_line(internet, line):
    # The emulators wake often, and would stop the clock each time that they wait for a core.
    for emulator in internet.backbone.processes:
        run_first(emulator.pid)
    # A packet arrives at the next tick, which adds half a tick in each direction.
    line.delay_ms = (ROUND_TRIP - TICK) * 1000 / 2
    with idle_clock(line):
        yield


def assert_round_trips(line, what, request, limit):
    began = line.clock
    request()
    round_trips = (line.clock - began) / ROUND_TRIP
    print(f"{what}: {round_trips:.2f} round trips")
    assert int(round_trips) <= limit, what


def skip_slow_start(host):
    """Lets new connections carry one encrypted frame of 1 MiB at once. No timeout shrinks their window."""
    host.site.line.queue_ms = 1000
    host.shell("""
        echo 4096 4000000 6000000 | tee /proc/sys/net/ipv4/tcp_rmem /proc/sys/net/ipv4/tcp_wmem
        ip route change $(ip route show default) initcwnd 800 initrwnd 800 rto_min 60s
    """)


def read_first_byte(gateway, file):
    connection = HTTPConnection("127.0.0.1:8070", timeout=TIMEOUT)
    with gateway.host.network(), closing(connection):
        connection.request("GET", f"/files/{file}", headers={"Authorization": f"Bearer {gateway.cluster.token}"})
        response = connection.getresponse()
        assert response.status == 200
        return response.read(1)


@pytest.mark.needs_cpu
def test_small_requests_take_few_round_trips(internet, cluster):
    nodes = open_volunteers(cluster, "ben", "cat", "dan")
    films = random_files(count=1, size=5 << 20)
    User(cluster, Server(internet, "uploader")).put("films", films, "--durability=3")
    ana = User(cluster, at_home(internet, "ana"))
    # The first byte needs its whole encrypted frame. With slow start, that alone takes more round trips than the limit.
    for party in (ana, *nodes):
        skip_slow_start(party.host)
    gateway = Gateway(cluster, ana.host)
    line = ana.host.site.line
    note, numbers = ana.host.directory / "note", itertools.count()

    def put():
        note.write_bytes(os.urandom(1000))
        ana.run("file", "put", note, "--to", "notes/")

    def get():
        copy = ana.host.directory / f"copy-{next(numbers)}"
        ana.run("file", "get", "notes/note", "--to", copy)
        assert copy.read_bytes() == note.read_bytes()

    def put_through_gateway():
        gateway.request("PUT", f"notes/{next(numbers)}", os.urandom(1000))

    def get_through_gateway():
        assert gateway.request("GET", "notes/note") == note.read_bytes()

    def begin_large_file():
        assert read_first_byte(gateway, "films/file-0") == films["file-0"][:1]

    with long_line(internet, line):
        assert_round_trips(line, "put", put, 10)
        assert_round_trips(line, "get", get, 7)
        # This opens the gateway's connections.
        put_through_gateway()
        assert_round_trips(line, "put through a gateway", put_through_gateway, 3)
        assert_round_trips(line, "get through a gateway", get_through_gateway, 2)
        assert_round_trips(line, "first byte of a large file", begin_large_file, 4)


@pytest.mark.needs_cpu
def test_plain_file_begins_during_slow_start(internet, plain_cluster):
    open_volunteers(plain_cluster, "ben", "cat", "dan")
    films = random_files(count=1, size=5 << 20)
    User(plain_cluster, Server(internet, "uploader")).put("films", films, "--durability=3")
    gateway = Gateway(plain_cluster, at_home(internet, "ana"))
    line = gateway.host.site.line

    def begin_large_file():
        assert read_first_byte(gateway, "films/file-0") == films["file-0"][:1]

    with long_line(internet, line):
        # This opens the gateway's connections.
        gateway.request("PUT", "note", os.urandom(1000))
        assert_round_trips(line, "first byte of a plain file", begin_large_file, 4)
