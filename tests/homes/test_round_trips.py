"""The round trips that small requests take on a client's line."""

import itertools
import os
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest
from network import Server, at_home
from programs import Gateway, User, open_volunteers
from support import TIMEOUT, random_files, wait_for

# Long enough that the programs' own work takes less than one of them.
ROUND_TRIP = 0.4


def assert_round_trips(what, request, limit):
    """A busy machine only adds time, so one attempt within the limit proves it."""

    def count():
        began = time.monotonic()
        request()
        round_trips = (time.monotonic() - began) / ROUND_TRIP
        print(f"{what}: {round_trips:.1f} round trips")
        return int(round_trips)

    wait_for(count, lambda round_trips: round_trips <= limit, pause=0)


def read_first_byte(gateway, file):
    connection = HTTPConnection("127.0.0.1:8070", timeout=TIMEOUT)
    with gateway.host.network(), closing(connection):
        connection.request("GET", f"/files/{file}", headers={"Authorization": f"Bearer {gateway.cluster.token}"})
        response = connection.getresponse()
        assert response.status == 200
        return response.read(1)


@pytest.mark.needs_cpu
def test_small_requests_take_few_round_trips(internet, cluster):
    open_volunteers(cluster, "ben", "cat", "dan")
    films = random_files(count=1, size=5 << 20)
    User(cluster, Server(internet, "uploader")).put("films", films, "--durability=3")
    ana = User(cluster, at_home(internet, "ana"))
    gateway = Gateway(cluster, ana.host)
    ana.host.site.line.delay_ms = ROUND_TRIP * 1000 / 2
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

    assert_round_trips("put", put, 10)
    assert_round_trips("get", get, 7)
    # This opens the gateway's connections.
    put_through_gateway()
    assert_round_trips("put through a gateway", put_through_gateway, 3)
    assert_round_trips("get through a gateway", get_through_gateway, 2)
    assert_round_trips("first byte of a large file", begin_large_file, 4)
