"""A gateway with many slow clients."""

import http.client
import os
import socket
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from lib.bench.common import KIB, MIB, Benchmarks, Options, add_count, binaries
from lib.deployment import deployed

STEP = 64 * KIB
PAUSE = 0.25


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("slow-transfers", measure)
    add_count(parser, "--transfers", 200, "concurrent transfers, of which half are uploads")
    add_count(parser, "--mib", 12, "size of each")


def measure(options: Options) -> None:
    """A gateway's memory and latency beside many transfers of 256 KiB/s, with and without encryption."""
    content = os.urandom(options.mib * MIB)
    measure_gateway(content, options.transfers)
    measure_gateway(content, options.transfers, "--encryption-key=content.key")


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


def pieces(content: bytes) -> Iterator[bytes]:
    for start in range(0, len(content), STEP):
        time.sleep(PAUSE)
        yield content[start : start + STEP]


def transfer(url: str, number: int, content: bytes) -> None:
    if number % 2:
        timed(url, "PUT", str(number), (os.urandom(8) + piece[8:] for piece in pieces(content)))
        return
    with closing(connect(url)) as connection:
        connection.request("GET", "/files/large")
        response = connection.getresponse()
        assert all(response.read(STEP) == piece for piece in pieces(content))


def measure_gateway(content: bytes, transfers: int, *options: str) -> None:
    with ThreadPoolExecutor(transfers) as pool, deployed(binaries()) as network:
        network.run("coordinator", "key", "create", "content.key")
        gateway = network.add_gateway(*options)
        timed(gateway.http, "PUT", "large", content)
        began = time.monotonic()
        jobs = [pool.submit(transfer, gateway.http, number, content) for number in range(transfers)]
        puts, gets = [], []
        while not all(job.done() for job in jobs):
            puts.append(timed(gateway.http, "PUT", "small", os.urandom(4096)))
            gets.append(timed(gateway.http, "GET", "small"))
            time.sleep(PAUSE)
        for job in jobs:
            job.result()
        peak = gateway.process.memory_mib("VmHWM")
        print(f"{'encrypted' if options else 'plain'}: all done in {time.monotonic() - began:.0f} s, peak {peak} MiB")
        for name, times in [("put", puts), ("get", gets)]:
            print(
                f"  small {name}: median {statistics.median(times) * 1000:.0f} ms, longest {max(times) * 1000:.0f} ms"
            )
