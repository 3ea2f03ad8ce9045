"""The memory of one replica during floods of large requests."""

import contextlib
import hashlib
import http.client
import json
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from lib.bench import grpc_call
from lib.bench.common import MIB, Benchmarks, Options, add_count, binaries, print_header, print_row
from lib.bench.growth import LARGE_SETTINGS, add_engine_options, new_network
from lib.deployment import FIRST_REPLICA, Deployment, deployed
from lib.launcher import Process, wait_for

# Settings under which nodes stay active without heartbeats.
SILENT_NODES = ["coordinator.node_timeout=1d", "coordinator.node_inactive_after=2d"]
LIMIT_MIB = 512
BATCH_BYTES = 4_000_000
DISTINCT_BATCHES = 2000
PERIODS = 10
# Placeholders in a batch. Building each body from scratch would slow the clients down.
BATCH_ID = "@" * 8
VERSION = "#" * 8
RPC = "/zephyrfs.coordinator.CoordinatorService/RegisterFiles"
HEADERS = {"content-type": "application/json"}
FILE_FIELDS = {"file_id": 1, "file_name": 2, "file_size": 3, "file_hash": 4, "chunks": 5}
FIELD_NUMBERS = {"files": 1, **FILE_FIELDS, "chunk_id": 1, "hash": 2, "size": 3, "index": 4}


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("floods", measure_floods)
    add_count(parser, "--uploads", 400, "uploads of 30,000 chunks")
    add_count(parser, "--batches", 2000, "batches of 256 files with long names")
    add_engine_options(parser)
    parser = benchmarks.add("memory", check_limit)
    add_count(parser, "--seconds", 600, "duration")
    add_count(parser, "--clients", 64, "concurrent clients")
    parser.add_argument("--api", choices=["rest", "grpc"], help="API of all clients (default: half use each)")
    add_count(parser, "--name-bytes", 3900, "length of a file name")
    parser.add_argument("--chunks", type=int, default=0, help="chunks per file, with ids of 256 bytes (default: 0)")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def protobuf(message: dict[str, Any]) -> bytes:
    parts = []
    for name, values in message.items():
        tag = FIELD_NUMBERS[name] << 3
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                parts += [varint(tag), varint(value)]
            else:
                content = value.encode() if isinstance(value, str) else protobuf(value)
                parts += [varint(tag | 2), varint(len(content)), content]
    return b"".join(parts)


def largest_batch(name_bytes: int, chunks: int) -> dict[str, Any]:
    def file(number: int) -> dict[str, Any]:
        file_id = f"{BATCH_ID}{number:04}"
        ids = (f"{file_id}-{index}".ljust(256, "x") for index in range(chunks))
        return {
            "file_id": file_id,
            "file_name": VERSION.ljust(name_bytes, "n"),
            "file_size": chunks,
            "file_hash": "h",
            "chunks": [{"chunk_id": chunk, "hash": "h", "size": 1, "index": index} for index, chunk in enumerate(ids)],
        }

    count = min(1000, BATCH_BYTES // len(json.dumps(file(0))))
    return {"files": [file(number) for number in range(count)]}


class Flood:
    def __init__(self, network: Deployment, clients: int, batch: dict[str, Any]) -> None:
        self.grpc_port = network.grpc_ports[0]
        self.rest_port = network.rest_ports[0]
        self.bodies = {"rest": json.dumps(batch).encode(), "grpc": protobuf(batch)}
        self.accepted = [0] * clients
        self.refused = [0] * clients
        self.stop = threading.Event()

    def send(self, api: str, body: bytes) -> bool:
        """Returns false if the replica refuses the batch."""
        try:
            if api == "grpc":
                return grpc_call.succeeds(self.grpc_port, RPC, body)
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.rest_port, timeout=60)) as connection:
                connection.request("POST", "/api/v1/files", body, HEADERS)
                response = connection.getresponse()
                answer = response.read()
        except ConnectionError:
            # The server may refuse a request before its body has arrived.
            return False
        if response.status not in (http.client.OK, http.client.SERVICE_UNAVAILABLE, http.client.GATEWAY_TIMEOUT):
            raise SystemExit(f"a batch failed: {response.status} {answer[:500]!r}")
        return response.status == http.client.OK

    def run_client(self, client: int, api: str) -> None:
        own_batches = max(1, DISTINCT_BATCHES // len(self.accepted))
        while not self.stop.is_set():
            version, number = divmod(self.accepted[client], own_batches)
            batch_id = hashlib.sha256(f"{client}/{number}".encode()).hexdigest()[: len(BATCH_ID)]
            body = self.bodies[api].replace(BATCH_ID.encode(), batch_id.encode())
            body = body.replace(VERSION.encode(), b"%08x" % version)
            while not self.send(api, body):
                self.refused[client] += 1
                if self.stop.wait(1):
                    return
            self.accepted[client] += 1


def peak_mib(server: Process, seconds: float) -> int:
    """Returns the peak of anonymous memory in the next seconds. The kernel can reclaim the rest."""
    end = time.monotonic() + seconds
    peak = 0
    while time.monotonic() < end:
        peak = max(peak, server.memory_mib("RssAnon"))
        time.sleep(0.02)
    return peak


def check_limit(options: Options) -> None:
    """A long flood with batches of 4 MB. It fails if the replica reaches its limit of 512 MiB.

    Needs 20 GB in TMPDIR. After 2,000 batches, the clients rename their files instead of adding more, so that a fast
    machine does not fill its disk.
    """
    with deployed(binaries(), f"health.memory_limit={LIMIT_MIB * MIB}", *SILENT_NODES, nodes=0) as network:
        run_long_flood(network, options)


def run_long_flood(network: Deployment, options: Options) -> None:
    flood = Flood(network, options.clients, largest_batch(options.name_bytes, options.chunks))
    server = network.replicas[FIRST_REPLICA]
    for name in "abc":
        node = {"node_id": name, "addresses": [f"{name}.invalid:1"], "storage_capacity": 1 << 50}
        network.ask("nodes/register", node)
    pool = network.stack.enter_context(ThreadPoolExecutor(options.clients))
    network.stack.callback(flood.stop.set)
    apis = [options.api] if options.api else list(flood.bodies)
    clients = [pool.submit(flood.run_client, client, apis[client % len(apis)]) for client in range(options.clients)]
    print_header("until second", "peak MiB", "accepted batches so far", "refused")
    seconds = options.seconds / PERIODS
    peaks = []
    for period in range(1, PERIODS + 1):
        peaks.append(peak_mib(server, seconds))
        print_row(f"{period * seconds:g}", peaks[-1], sum(flood.accepted), sum(flood.refused))
    flood.stop.set()
    for client in clients:
        client.result()
    files = network.ask("network/stats")["total_files"]
    print(f"\nThe peak was {max(peaks)} of {LIMIT_MIB} MiB. The replica has {files:,} files.")
    for position, api in enumerate(apis):
        if not any(flood.accepted[position :: len(apis)]):
            raise SystemExit(f"the replica accepted no batch over {api}")
    if not files:
        raise SystemExit("the replica rejected all files")
    if max(peaks) >= LIMIT_MIB:
        raise SystemExit("the replica reached its memory limit")


def large_upload(marker: str) -> object:
    chunks = [{"hash": os.urandom(28).hex() + marker, "size": 1} for _ in range(30_000)]
    file = {"file_id": marker, "file_name": "f", "file_size": len(chunks), "file_hash": "h", "chunks": chunks}
    return {"uploads": [file]}


def long_names(marker: str) -> object:
    file = {"file_name": "n" * 4000, "file_size": 0, "file_hash": "h", "chunks": []}
    return {"files": [file | {"file_id": os.urandom(8).hex() + marker} for _ in range(256)]}


def measure_flood(network: Deployment, route: str, body: Callable[[str], object], count: int) -> list[int]:
    """Returns the peak of the allocated MiB in each quarter of the requests."""

    def post(path: str, text: bytes) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", network.rest_ports[0])) as connection:
            try:
                connection.request("POST", f"/api/v1/{path}", text, {"content-type": "application/json"})
                response = connection.getresponse()
            except ConnectionError:
                # The server may refuse a request before its body has arrived.
                server.require_running()
                return False
            answer = response.read()
        if response.status == http.client.SERVICE_UNAVAILABLE:
            return False
        if response.status != http.client.OK or b'"details"' in answer:
            raise SystemExit(f"POST {path}: {response.status} {answer[:500]!r}")
        return True

    def repeat(number: int) -> None:
        # Building each body from scratch would slow the clients down.
        text = template.replace(b"ZZZZZZZZ", b"%08x" % number)
        wait_for(lambda: post(route, text), "an accepted request", 3600, pause=2)

    server = network.replicas[FIRST_REPLICA]
    template = json.dumps(body("ZZZZZZZZ")).encode()
    for name in range(10):
        node = {"node_id": f"{name:032x}", "addresses": [f"n{name}.invalid:1"], "storage_capacity": 1 << 40}
        post("nodes/register", json.dumps(node | {"capabilities": {"chunks-http": "1"}}).encode())
    peaks = [0] * 4
    with ThreadPoolExecutor(200) as pool:
        requests = [pool.submit(repeat, number) for number in range(count)]
        while (done := sum(request.done() for request in requests)) < count:
            quarter = done * 4 // count
            peaks[quarter] = max(peaks[quarter], server.memory_mib("RssAnon"))
            time.sleep(0.05)
        for request in requests:
            request.result()
    return peaks


def measure_floods(options: Options) -> None:
    """200 clients send large requests as fast as they can. The memory must level off."""
    for route, body, count in [("uploads", large_upload, options.uploads), ("files", long_names, options.batches)]:
        with new_network(options, *LARGE_SETTINGS, *SILENT_NODES) as network:
            peaks = measure_flood(network, route, body, count)
        print(f"{count} times POST {route}, peak MiB in each quarter: {peaks}", flush=True)
