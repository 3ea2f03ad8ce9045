"""The requests to the S3 servers. Links are signed beforehand, so the client takes little CPU time."""

import http.client
import os
import random
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from lib.bench.common import KIB, MIB
from lib.bench.s3_systems import BUCKET, System

METHODS = {"put_object": "PUT", "get_object": "GET", "list_objects_v2": "GET", "delete_object": "DELETE"}
LISTED_KEY = re.compile(rb"<Key>([^<]*)</Key>")


class WrongAnswerError(Exception):
    """A server has refused a request, or has sent the wrong content."""


@dataclass
class Call:
    """An operation of boto3 with its parameters, and the answer that it must get."""

    operation: str
    parameters: dict[str, str]
    body: bytes | None = None
    headers: dict[str, str] = field(default_factory=dict)
    status: int = 200
    # The whole content, or the keys of a listing.
    expected: bytes | list[bytes] = b""

    def check(self, status: int, content: bytes) -> None:
        # Some servers encode the slashes in a listing.
        found = content if isinstance(self.expected, bytes) else LISTED_KEY.findall(content.replace(b"%2F", b"/"))
        if status != self.status or found != self.expected:
            raise WrongAnswerError(
                f"{self.operation} {self.parameters} got status {status} and {len(content)} bytes: {content[:500]!r}"
            )


@dataclass
class Load:
    name: str
    calls: list[Call]
    connections: int
    # How many operations one call counts as. For large objects, an operation is one MiB.
    weight: int = 1
    # An untimed call that shows whether the others have had their effect.
    proof: Call | None = None


@dataclass
class Result:
    per_second: float
    # The CPU time of the servers for one operation, by role.
    microseconds: dict[str, float]


def random_objects(folder: str, count: int, size: int) -> dict[str, bytes]:
    return {f"{folder}/{number:04}": os.urandom(size) for number in range(count)}


def puts(objects: dict[str, bytes]) -> list[Call]:
    return [Call("put_object", {"Key": key}, body=content) for key, content in objects.items()]


def gets(objects: dict[str, bytes]) -> list[Call]:
    return [Call("get_object", {"Key": key}, expected=content) for key, content in objects.items()]


def ranges(objects: dict[str, bytes], count: int, size: int) -> Iterator[Call]:
    for key in random.choices(list(objects), k=count):
        start = random.randrange(len(objects[key]) - size)
        headers = {"Range": f"bytes={start}-{start + size - 1}"}
        yield Call("get_object", {"Key": key}, headers=headers, status=206, expected=objects[key][start : start + size])


def loads_of_round(number: int) -> list[Load]:
    """Each round has new keys and content, so that no system can skip a write. Every object is read back."""
    single = random_objects(f"{number}-single", 100, 4 * KIB)
    small = random_objects(f"{number}-small", 1000, 4 * KIB)
    medium = random_objects(f"{number}-medium", 64, MIB)
    large = random_objects(f"{number}-large", 2, 64 * MIB)
    folder = {"Prefix": f"{number}-small/"}
    listing = Call("list_objects_v2", folder, expected=[key.encode() for key in small])
    deletes = [Call("delete_object", {"Key": key}, status=204) for key in small]
    return [
        Load("put 4 KiB, 1 connection", puts(single), 1),
        Load("get 4 KiB, 1 connection", gets(single), 1),
        Load("put 4 KiB, 32 connections", puts(small), 32),
        Load("get 4 KiB, 32 connections", gets(small), 32),
        Load("list 1,000 keys", [listing] * 10, 1),
        Load("delete, 32 connections", deletes, 32, proof=Call("list_objects_v2", folder, expected=[])),
        Load("put 1 MiB, 8 connections", puts(medium), 8),
        Load("get 1 MiB, 8 connections", gets(medium), 8),
        Load("put 64 MiB, 2 connections, in MiB", puts(large), 2, weight=64),
        Load("get 64 MiB, 2 connections, in MiB", gets(large) * 2, 2, weight=64),
        Load("range of 16 KiB, 4 connections", list(ranges(large, 120, 16 * KIB)), 4),
    ]


def signed(system: System, call: Call) -> tuple[Call, str]:
    url = urlsplit(system.s3.generate_presigned_url(call.operation, {"Bucket": BUCKET} | call.parameters))
    return call, f"{url.path}?{url.query}"


def send(system: System, requests: list[tuple[Call, str]]) -> None:
    """Sends the requests one after the other on one connection, and checks the answers."""
    with closing(http.client.HTTPConnection(urlsplit(system.s3.meta.endpoint_url).netloc, timeout=120)) as connection:
        for call, link in requests:
            connection.request(METHODS[call.operation], link, call.body, call.headers)
            response = connection.getresponse()
            call.check(response.status, response.read())


def measure(system: System, load: Load) -> Result:
    requests = [signed(system, call) for call in load.calls]
    shares = [requests[first :: load.connections] for first in range(load.connections)]
    # Otherwise, this load would wait for what an earlier one has left unwritten.
    os.sync()
    before = system.cpu_seconds()
    began = time.monotonic()
    with ThreadPoolExecutor(load.connections) as pool:
        list(pool.map(lambda share: send(system, share), shares))
    seconds = time.monotonic() - began
    after = system.cpu_seconds()
    if load.proof:
        send(system, [signed(system, load.proof)])
    operations = len(load.calls) * load.weight
    return Result(operations / seconds, {role: (after[role] - before[role]) * 1e6 / operations for role in after})
