"""Fair shares of a replica."""

import http.client
import json
import multiprocessing
import os
import ssl
import statistics
import time
from collections.abc import Iterator
from itertools import islice

from lib.bench.common import Benchmarks, Options, add_count, binaries, print_header, print_row
from lib.deployment import Deployment, deployed

# Connections of the busy team, files in each request, and chunks of each file.
LOADS = [(0, 0, 0), (32, 1, 1), (16, 500, 1), (16, 20, 100)]


def register(benchmarks: Benchmarks) -> None:
    add_count(benchmarks.add("shares", measure), "--writes", 60, "writes of the quiet team beside each flood")


def measure(options: Options) -> None:
    """The delay that a busy team causes for the writes of another, on one secure replica."""
    print_header("connections x files x chunks", "first write, ms", "median", "90 %", "busy files/s, alone", "shared")
    for load in LOADS:
        measure_load(*load, options.writes)


def register_files(network: Deployment, token: str, files: int, chunks: int) -> Iterator[float]:
    """Yields the seconds of one request after another."""
    connection = http.client.HTTPSConnection(
        network.endpoint.split("//")[1], context=ssl.create_default_context(cafile=network.ca)
    )
    batch = [
        {
            "file_id": f"@{file}",
            "file_name": "f",
            "file_size": chunks,
            "file_hash": "h",
            "chunks": [{"chunk_id": f"@{file}-{at}", "hash": "h", "size": 1, "index": at} for at in range(chunks)],
        }
        for file in range(files)
    ]
    body, headers = (
        json.dumps({"files": batch}),
        {"Authorization": f"Bearer {token}", "Content-Type": "application/json"},
    )
    while True:
        began = time.monotonic()
        connection.request("POST", "/api/v1/files", body.replace("@", os.urandom(8).hex()).encode(), headers)
        answer = connection.getresponse().read()
        assert answer.count(b'"status":201') == files, answer[:500]
        yield time.monotonic() - began


def measure_load(connections: int, files: int, chunks: int, writes: int) -> None:
    with deployed(binaries(), is_secure=True, encrypts=False) as network:
        forks, token, quiet = multiprocessing.get_context("fork"), network.token("client"), network.token("client")
        done = forks.Value("q")

        def flood() -> None:
            os.nice(10)
            for _ in register_files(network, token, files, chunks):
                with done.get_lock():
                    done.value += files

        for _ in range(connections):
            process = forks.Process(target=flood)
            process.start()
            network.stack.callback(process.kill)
        time.sleep(3)
        alone, began, times = done.value, time.monotonic(), []
        for seconds in islice(register_files(network, quiet, 1, 1), writes):
            times.append(seconds * 1000)
            time.sleep(0.1)
        shared = (done.value - alone) / (time.monotonic() - began)
        print_row(
            f"{connections} x {files} x {chunks}",
            f"{times[0]:.0f}",
            f"{statistics.median(times):.1f}",
            f"{sorted(times)[(writes - 1) * 9 // 10]:.1f}",
            f"{alone / 3:,.0f}",
            f"{shared:,.0f}",
        )
