"""The growth of costs with the size of the database. Simulated nodes hold the unrelated chunks."""

import argparse
import contextlib
import functools
import http.client
import itertools
import json
import os
import re
import resource
import shutil
import statistics
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lib.bench.common import Benchmarks, Options, add_count, binaries, fleet_load, print_header, print_row
from lib.deployment import FIRST_REPLICA, Deployment
from lib.launcher import Process, free_ports, tree_cpu_seconds, wait_for
from lib.postgres import Postgres

CHUNKS, COPIES, DELAY_SECONDS = 1000, 3, 2
SETTINGS = {
    "heartbeat_interval": "1s",
    "heartbeat_flush": "200ms",
    "node_timeout": "5s",
    "node_inactive_after": "6s",
    "rebalance": "false",
    "brake_ratio": "1",
    **dict.fromkeys(["repair_delay", "repair_delay_few", "repair_delay_last"], f"{DELAY_SECONDS}s"),
}
LARGE_SETTINGS = ["health.memory_limit=536870912", "coordinator.rebalance=false", "limits.request_timeout=1d"]
# A watch does not end, and an admission needs the certificates of a joined node.
UNMEASURED_ROUTES = ["/api/v1/watch", "/api/v1/relay-admission"]
STEP_COLUMNS = ["", "seconds", "CPU seconds of the server", "its peak MiB since its start"]


def register(benchmarks: Benchmarks) -> None:
    for name, run in [("events", compare_events), ("requests", compare_requests)]:
        parser = benchmarks.add(name, run)
        add_count(parser, "--chunks", 50_000, "unrelated chunks in the small database")
        add_engine_options(parser)
    parser = benchmarks.add("restore", compare_restores)
    add_count(parser, "--chunks", 50_000, "chunks in the small database")
    add_count(parser, "--nodes", 10_000, "simulated nodes")
    add_cgroup_option(parser)
    parser.set_defaults(postgres=False)
    parser = benchmarks.add("scale", measure_scale)
    add_count(parser, "--chunks", 50_000, "chunks")
    add_count(parser, "--nodes", 10_000, "simulated nodes")
    add_engine_options(parser)
    parser.add_argument("--second-cgroup", type=Path, help="control group for the added replica")


def add_cgroup_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cgroup", type=Path, help="control group for the coordinator and its commands")


def add_engine_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--postgres", action="store_true", help="use a temporary PostgreSQL server")
    add_cgroup_option(parser)


class Network(Deployment):
    """A coordinator, its database and its nodes."""

    def __init__(self, root: Path, stack: contextlib.ExitStack, options: Options) -> None:
        super().__init__(binaries(), root, stack)
        self.cgroup = options.cgroup
        self.stores: dict[str, Process] = {}
        self.store_ports: dict[str, int] = {}
        # The replica that `scale` adds.
        self.second: Process | None = None
        self.postgres = Postgres(stack) if options.postgres else None
        if self.postgres:
            self.environment["DATABASE_URL"] = self.postgres.url()

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the running coordinators and of PostgreSQL."""
        servers = [self.replicas[FIRST_REPLICA], self.second, self.postgres]
        return sum(tree_cpu_seconds(server.pid) for server in servers if server)

    def fill(self, chunks: int) -> None:
        options = f"--nodes 9 --capacity 1PiB --heartbeat 1s --files-per-second 0 --chunks {chunks}"
        self.start("fleet", "run", "--endpoint", self.grpc, *options.split())
        wait_for(lambda: self.healthy_chunks() >= chunks, "the unrelated chunks", 7200)
        if self.postgres:
            # Otherwise the work that the inserts left would count for the first event.
            self.postgres.sql("VACUUM ANALYZE")
            self.postgres.sql("CHECKPOINT")

    def operate(self, *arguments: str) -> resource.struct_rusage:
        """Runs a command in the control group, and returns the resources that it used."""
        process = self.start("coordinator", *arguments)
        _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise SystemExit(f"coordinator {' '.join(arguments)} failed: {process.log()[-2000:]}")
        return usage

    def healthy_chunks(self) -> int:
        counts = (self.ask("repair")["report"] or {}).get("last_pass")
        return int(counts["by_copies"].get(str(COPIES), 0)) if counts else 0

    def start_store(self, name: str) -> None:
        port = self.store_ports.setdefault(name, free_ports(1)[0])
        self.stores[name] = self.start_node(name, f"--zone={name}", port=port)

    def kill_store(self, name: str) -> None:
        self.stores.pop(name).kill()

    def wait_for_copies(self) -> None:
        def copies() -> int:
            return sum(1 for name in self.stores for _ in (self.root / name).glob("chunks/*/*"))

        wait_for(lambda: copies() >= CHUNKS * COPIES, "all copies")


def measure_events(network: Network) -> dict[str, float]:
    results: dict[str, float] = {}

    @contextlib.contextmanager
    def event(name: str) -> Iterator[None]:
        cpu, began = network.cpu_seconds(), time.monotonic()
        yield
        network.wait_for_copies()
        results[f"{name}, CPU"] = network.cpu_seconds() - cpu
        results[f"{name}, duration"] = time.monotonic() - began

    for name in "abc":
        network.start_store(name)
    (network.root / "file").write_bytes(os.urandom(CHUNKS * 1024))
    network.operate("file", "put", "file", "--chunk-size", "1KiB", "--durability", str(COPIES))
    with event("10 s without an event"):
        time.sleep(10)
    with event("10 restarts with inventories"):
        for _ in range(10):
            network.kill_store("a")
            network.start_store("a")
    network.start_store("d")
    with event("drain"):
        network.operate("node", "decommission", "a", "--wait")
        network.kill_store("a")
    with event("replaced disk"):
        network.kill_store("b")
        shutil.rmtree(network.root / "b")
        network.start_store("b")
    network.start_store("e")
    with event("dead node"):
        network.kill_store("b")
    for name in "fg":
        network.start_store(name)
    with event("two dead nodes"):
        network.kill_store("c")
        network.kill_store("d")
        wait_for(lambda: network.ask("nodes/c")["status"] == "inactive", "an inactive node")
        due = time.monotonic() + DELAY_SECONDS
        wait_for(lambda: any(task["class"] == "last_copy" for task in network.ask("tasks")["items"]), "a task")
        results["first task for a last copy, after its delay"] = time.monotonic() - due
    return results


def send(connection: http.client.HTTPConnection, method: str, path: str, body: object = None) -> float:
    """Returns the duration of a request in milliseconds."""
    began = time.monotonic()
    connection.request(method, path, None if body is None else json.dumps(body), {"content-type": "application/json"})
    response = connection.getresponse()
    text = response.read()
    if response.status >= http.client.INTERNAL_SERVER_ERROR or response.status == http.client.BAD_REQUEST:
        raise SystemExit(f"{method} {path}: {response.status} {text!r}")
    return (time.monotonic() - began) * 1000


def file_ids(network: Network) -> Iterator[str]:
    query = "limit=1000"
    while query:
        page = network.ask(f"files?{query}")
        yield from (file["file_id"] for file in page["items"])
        token = page.get("next_page_token")
        query = urllib.parse.urlencode({"limit": 1000, "page_token": token}) if token else ""


def writes(network: Network, node: str, chunks: list[str]) -> Iterator[tuple[str, str, object]]:
    """Yields the writes with their bodies, in an order that can be repeated. They concern one node and one file."""
    spare = {"node_id": "spare", "addresses": ["spare.invalid:1"], "storage_capacity": 1}
    file = {"file_id": "new", "file_name": "new", "file_size": 1, "file_hash": "h"}
    yield "POST", "chunk-locations", {"chunk_ids": chunks}
    yield "POST", "nodes/register", spare
    for state in ["heartbeat", "maintenance", "activate", "drain", "cancel-drain", "unregister"]:
        yield "POST", f"nodes/spare/{state}", {"for": "1m"} if state == "maintenance" else {}
    yield "POST", "nodes/register", spare
    yield "POST", "files/register", file | {"chunks": [{"chunk_id": "new", "hash": "h", "size": 1}]}
    yield "PUT", "chunks/new/locations", {"operation": "add", "node_ids": [node]}
    yield "DELETE", "files/new", None
    version = network.ask("deleted-files?prefix=new")["items"][0]["version"]
    yield "POST", "deleted-files/restore", {"file_id": "new", "version": version}
    yield "POST", "uploads", {"uploads": [file | {"file_id": "upload", "file_size": 0, "chunks": []}]}
    yield "POST", "policies", {"prefix": "new*", "copies": 2}
    yield "DELETE", "policies?prefix=new*", None
    for path in ["repair/pause", "repair/resume", "admin/database/cleanup"]:
        yield "POST", path, {}


def measure_rpcs(network: Network) -> dict[str, float]:
    """The other RPCs share their code with a route."""
    results = {}
    options = ["--clients=1", "--duration=500ms", "--warm-up=100ms"]
    for load in ["heartbeat", "heartbeat-stream", "find-chunk", "register-file", "register-files"]:
        own = [f"--name-prefix={load}", *(["--prepare=100"] if load == "find-chunk" else [])]
        report = fleet_load(network, load, *own, *options)
        results[f"gRPC {load}"] = report["latency"]["p50_ms"]
    return results


def measure_requests(network: Network) -> dict[str, float]:
    def connect() -> "contextlib.closing[http.client.HTTPConnection]":
        return contextlib.closing(http.client.HTTPConnection("127.0.0.1", network.rest_ports[0]))

    def delete(ids: list[str]) -> None:
        with connect() as connection:
            for file in ids:
                send(connection, "DELETE", f"/api/v1/files/{urllib.parse.quote(file, safe='')}")

    files, node = list(file_ids(network)), network.ask("nodes")["items"][0]["node_id"]
    file = urllib.parse.quote(files[-1], safe="")
    chunks = [chunk["chunk_id"] for chunk in network.ask(f"files/{file}")["file_info"]["chunks"]]
    ids = {"file": file, "chunk": chunks[0], "node": node, "task": "0" * 32}
    with urllib.request.urlopen(f"{network.endpoint}/api/openapi.json") as response:
        paths = json.load(response)["paths"]
    routes = [path for path, item in paths.items() if "get" in item and path not in UNMEASURED_ROUTES]
    requests: list[tuple[str, str, object]] = [("GET", route.removeprefix("/api/v1/"), None) for route in routes]
    results = {}
    for suffix in ["", ", after deletions"]:
        cpu = network.cpu_seconds()
        time.sleep(5)
        results[f"jobs, CPU in 5 s{suffix}"] = (network.cpu_seconds() - cpu) * 1000
        durations: dict[str, list[float]] = {}
        with connect() as connection:
            rounds = (itertools.chain(writes(network, node, chunks), requests) for _ in range(9))
            for method, route, body in itertools.chain.from_iterable(rounds):
                path = re.sub(r"(file|chunk|node|task)(s?)/\{id}", lambda id: f"{id[1]}{id[2]}/{ids[id[1]]}", route)
                # The other nodes have more chunks in the larger database.
                path += "?node_ids=spare" if route.endswith("ok-to-stop") else ""
                path += f"?id={file}&at=0s" if route == "file-version" else ""
                duration = send(connection, method, urllib.parse.urljoin("/api/v1/", path), body)
                durations.setdefault(f"{method} {route}{suffix}", []).append(duration)
        results |= {name: statistics.median(values) for name, values in durations.items()}
        if not suffix:
            with ThreadPoolExecutor(32) as pool:
                list(pool.map(delete, (files[start : len(files) // 2 : 32] for start in range(32))))
    return results | measure_rpcs(network)


@contextlib.contextmanager
def timed_step(network: Network, name: str) -> Iterator[None]:
    cpu, began = network.cpu_seconds(), time.monotonic()
    yield
    cpu, seconds = network.cpu_seconds() - cpu, time.monotonic() - began
    peak = (network.second or network.replicas[FIRST_REPLICA]).memory_mib("VmHWM")
    print_row(name, f"{seconds:.1f}", f"{cpu:.1f}", peak)


def restore_backup(network: Network) -> None:
    """Deletes the data of the stopped coordinator, and restores its backup."""
    data, backups = network.root / FIRST_REPLICA, network.root / "backups"
    size = sum(file.stat().st_blocks for file in data.glob("*.db")) >> 11
    (data / "backups").rename(backups)
    shutil.rmtree(data)
    network.environment["BACKUP_LOCATION"] = str(backups)
    began = time.monotonic()
    usage = network.operate("backup", "restore", "latest")
    seconds, cpu = time.monotonic() - began, usage.ru_utime + usage.ru_stime
    print_row("restore", f"{seconds:.1f}", f"{cpu:.1f}", usage.ru_maxrss >> 10)
    backup = sum(file.stat().st_size for file in backups.iterdir()) >> 20
    print(f"\nThe state had {size:,} MiB, and its backup {backup:,} MiB.\n", flush=True)


def compare_restores(options: Options) -> None:
    """Filling, backup and restore of a small database and one ten times as large.

    No node confirms the chunks, so this fills much faster than `scale`.
    """
    for chunks in (options.chunks, options.chunks * 10):
        with new_network(options, *LARGE_SETTINGS) as network:
            print_header(*STEP_COLUMNS)
            with timed_step(network, f"register {chunks:,} chunks on {options.nodes:,} nodes"):
                shape = [f"--chunks-total={chunks}", f"--nodes={options.nodes}"]
                fleet_load(network, "fill", *shape, "--streams=4", "--clients=256", "--timeout=1m")
            with timed_step(network, "backup"):
                network.operate("backup", "create", "--timeout=1h")
            network.replicas[FIRST_REPLICA].kill()
            restore_backup(network)


def measure_scale(options: Options) -> None:
    """One large database: filling, a node's failure, an inventory, fsck, a restart, a snapshot, backup and restore.

    To enforce a memory limit, name a control group with --cgroup, and another with --second-cgroup. The programs
    inherit TOKIO_WORKER_THREADS.
    """
    delays = [f"coordinator.repair_delay{suffix}={DELAY_SECONDS}s" for suffix in ["", "_few", "_last"]]
    settings = [*LARGE_SETTINGS, *delays]
    if options.postgres:
        with new_network(options, *settings) as network:
            run_scale_steps(network, options.chunks, options.nodes)
        return
    first_port, second_port = free_ports(2)
    settings += ["cluster.listen_address=127.0.0.1", f"cluster.peers=127.0.0.1:{first_port}"]
    with new_network(options, *settings, *peer_settings(first_port)) as network:
        fleet = run_scale_steps(network, options.chunks, options.nodes)
        network.cgroup = options.second_cgroup
        with timed_step(network, "snapshot for a new replica, until it is ready"):
            own = ["cluster.name=second", "data_path=second", "cluster.replicas=2", *peer_settings(second_port)]
            network.second = network.serve(*settings, *own)
        network.cgroup = options.cgroup
        for process in (fleet, network.second, network.replicas[FIRST_REPLICA]):
            process.kill()
        shutil.rmtree(network.root / "second")
        restore_backup(network)


def peer_settings(port: int) -> list[str]:
    return [f"cluster.advertise=127.0.0.1:{port}", f"cluster.peer_port={port}"]


def run_scale_steps(network: Network, chunks: int, nodes: int) -> Process:
    """Runs the steps that both engines have. Returns the process of the simulated nodes."""
    step = functools.partial(timed_step, network)

    def wait(condition: Callable[[], object], what: str) -> None:
        # Each request reads all nodes, so frequent ones would distort the CPU time.
        wait_for(condition, what, 86_400, pause=1)

    def lacks_copies() -> bool:
        return any(0 < int(copies) < COPIES for copies in network.ask("repair")["report"]["last_pass"]["by_copies"])

    def is_whole() -> bool:
        return all(problem["kind"] == "nodes_dead" for problem in network.ask("repair")["problems"])

    print_header(*STEP_COLUMNS)
    # A wave of confirmations takes longer than the short delays of this run.
    wait(lambda: network.ask("repair")["report"], "the first round of repair")
    network.operate("repair", "pause")
    with step(f"register and confirm {chunks:,} chunks on {nodes:,} nodes"):
        options = f"--nodes {nodes} --streams 4 --capacity 1PiB --copy-rate instant --clients 64 --files-per-second 0"
        options += f" --endpoint={network.grpc} --chunks={chunks} --fail 1 --fail-after 60s"
        # PostgreSQL cannot keep up with these waves, so there one call confirms all copies of a chunk.
        options += "" if network.postgres else " --batches"
        fleet = network.start("fleet", "run", *options.split())
        wait(lambda: network.ask("network/stats")["total_chunks"] >= chunks, "the chunks")
    time.sleep(20)
    network.operate("repair", "resume")
    with step("20 s with only heartbeats"):
        time.sleep(20)
    wait(lambda: network.ask("network/stats")["active_nodes"] < nodes, "the failure")
    with step("repair of a dead node"):
        wait(lacks_copies, "the missing copies")
        wait(lambda: not lacks_copies(), "the repair")
    # The counts fall behind during a long fill.
    with step("until the counts are exact"):
        wait(is_whole, "exact counts")
    for name in "abc":
        network.start_store(name)
    (network.root / "file").write_bytes(os.urandom(CHUNKS * 1024))
    network.operate("file", "put", "file", "--chunk-size", "1KiB", "--durability", str(COPIES))
    network.kill_store("a")
    with step(f"restart of a node with an inventory of {CHUNKS:,} chunks"):
        network.start_store("a")
    with step("fsck"):
        network.operate("fsck", "--unhealthy")
    with step("backup"):
        network.operate("backup", "create", "--timeout=1h")
    network.replicas[FIRST_REPLICA].kill()
    with step("start after kill -9"):
        network.start_replica(FIRST_REPLICA)
    with step("count all chunks after it"):
        wait(lambda: network.healthy_chunks() >= chunks, "the counts")
    return fleet


@contextlib.contextmanager
def new_network(options: Options, *settings: str) -> Iterator[Network]:
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        network = Network(Path(root), stack, options)
        network.begin(1, False, *settings)
        yield network


def compare_sizes(
    options: Options, measure: Callable[[Network], dict[str, float]], unit: str, settings: dict[str, str]
) -> None:
    sizes = (options.chunks, options.chunks * 10)
    results = []
    for size in sizes:
        with new_network(options, *(f"coordinator.{key}={value}" for key, value in settings.items())) as network:
            network.fill(size)
            results.append(measure(network))
    print_header(f"{unit}, with this many unrelated chunks", *(f"{size:,}" for size in sizes))
    for name in results[0]:
        print_row(name, *(f"{result[name]:.2f}" for result in results))


def compare_events(options: Options) -> None:
    """The cost of restarts, drains and lost nodes, in a small database and one ten times as large.

    Real storage nodes hold one file of 1,000 chunks, and suffer the events. The CPU time is that of the coordinator and
    of PostgreSQL, until the disks have all copies again.
    """
    compare_sizes(options, measure_events, "seconds", SETTINGS)


def compare_requests(options: Options) -> None:
    """The duration of each route, in a small database and one ten times as large.

    It also measures the frequent RPCs and the CPU time of the background jobs, and repeats the routes after half of the
    files were deleted.
    """
    # The nodes of `fleet bench` send a heartbeat every 10 s.
    settings = SETTINGS | {"node_timeout": "30s", "node_inactive_after": "1m"}
    compare_sizes(options, measure_requests, "milliseconds", settings)
