"""Runs 100 slow uploads and 100 slow downloads, and times small requests beside them."""

import http.client
import os
import socket
import statistics
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from lib.deployment import deployed

CONTENT, STEP, PAUSE = os.urandom(12 << 20), 64 << 10, 0.25


def connect(url: str) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(url.split("//")[1], timeout=120)
    connection.connect()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 * STEP)
    return connection


def timed(url: str, method: str, name: str, body: bytes | Iterator[bytes] | None = None) -> float:
    began = time.monotonic()
    with closing(connect(url)) as connection:
        connection.request(method, f"/files/{name}", body)
        response = connection.getresponse()
        answer = response.read()
        assert response.status < 300, answer
    return time.monotonic() - began


def pieces() -> Iterator[bytes]:
    for start in range(0, len(CONTENT), STEP):
        time.sleep(PAUSE)
        yield CONTENT[start : start + STEP]


def transfer(url: str, number: int) -> None:
    if number % 2:
        timed(url, "PUT", str(number), (os.urandom(8) + piece[8:] for piece in pieces()))
        return
    with closing(connect(url)) as connection:
        connection.request("GET", "/files/large")
        response = connection.getresponse()
        assert all(response.read(STEP) == piece for piece in pieces())


def measure(*options: str) -> None:
    with ThreadPoolExecutor(200) as pool, deployed(Path(sys.argv[1])) as network:
        network.run("coordinator", "key", "create", "content.key")
        gateway = network.add_gateway(*options)
        timed(gateway.http, "PUT", "large", CONTENT)
        began, jobs = time.monotonic(), [pool.submit(transfer, gateway.http, number) for number in range(200)]
        puts, gets = [], []
        while not all(job.done() for job in jobs):
            puts.append(timed(gateway.http, "PUT", "small", os.urandom(4096)))
            gets.append(timed(gateway.http, "GET", "small"))
            time.sleep(PAUSE)
        for job in jobs:
            job.result()
        peak = int(Path(f"/proc/{gateway.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10
        print(f"{'encrypted' if options else 'plain'}: all done in {time.monotonic() - began:.0f} s, peak {peak} MiB")
        for name, times in [("put", puts), ("get", gets)]:
            print(
                f"  small {name}: median {statistics.median(times) * 1000:.0f} ms, longest {max(times) * 1000:.0f} ms"
            )


measure()
measure("--encryption-key=content.key")
