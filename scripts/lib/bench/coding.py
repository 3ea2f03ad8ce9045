"""The life of a large file as shards."""

import itertools
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from lib.bench.common import (
    MIB,
    Benchmarks,
    Options,
    add_count,
    binaries,
    in_turn,
    positive,
    print_header,
    print_row,
    require_equal,
    write_random_file,
)
from lib.bench.slow_line import slow_line
from lib.deployment import Deployment, deployed
from lib.launcher import free_ports, wait_for

NODES = 7
ZONES = 3
CHUNK_MIB = 4
CONVERSION_SECONDS = 900
SETTINGS = {
    "heartbeat_interval": "1s",
    "heartbeat_flush": "500ms",
    "node_inactive_after": "5s",
    "gc_grace": "0s",
    "brake_ratio": "1",
    **dict.fromkeys(["repair_delay", "repair_delay_few", "repair_delay_last"], "0s"),
}
# A read with a slow node may take this many times as long as one with that node off.
SLOW_NODE_TARGET = 1.5
SLOW_NODE_DIVISOR = 100
# GNU time, because the peak memory that Python gets for a child includes that of Python.
TIME = Path("/usr/bin/time")


class Read(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_mib: float


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("coding", measure)
    add_count(parser, "--chunks", 256, f"chunks of {CHUNK_MIB} MiB in each of the two files")
    add_count(parser, "--rounds", 9, "alternating rounds of reads")
    parser.add_argument("--all-pairs", action="store_true", help="also read the file with each pair of nodes off")

    parser = benchmarks.add("coding-slow-node", measure_slow_node)
    add_count(parser, "--rate", 10_000, "upload rate of the quick nodes in kB/s, at least 3200")
    add_count(parser, "--data-shards", 4, "data shards; there are two more nodes")
    add_count(parser, "--rounds", 5, "reads for each figure")
    parser.add_argument(
        "--kib", type=positive, nargs="+", default=[256, 4096, 65536], metavar="N", help="sizes of the files"
    )


def measure(options: Options) -> None:
    """A large file as 4+2 shards on seven nodes, beside one with three copies.

    It prints the space, the time of conversions and repair, the rates of `file get`, and the peak memory. It compares
    the bytes at each step. Needs GNU time.
    """
    if not TIME.exists():
        raise SystemExit("install GNU time")
    whole = (3 * options.chunks, 0)
    coded = (0, 6 * options.chunks)
    settings = (f"coordinator.{key}={value}" for key, value in SETTINGS.items())
    with deployed(binaries(), *settings, nodes=0) as network:
        for number in range(NODES):
            network.add_node(f"--zone=zone-{number % ZONES}")
        put(network, "coded", options.chunks)
        wait_for_layout(network, whole, "three copies")
        network.command("policy", "set", "coded", "--copies=3", "--data-shards=4")
        wait_for_layout(network, coded, "conversion to 4+2")

        put(network, "whole", options.chunks, "--durability=3")
        network.command("repair", "pause")
        compare_reads(network, options.chunks * CHUNK_MIB, options.rounds)
        if options.all_pairs:
            for pair in itertools.combinations(range(NODES), 2):
                with nodes_off(network, *pair):
                    check_bytes(network, "coded")
        network.command("file", "delete", "whole")
        network.command("repair", "resume")
        wait_for_layout(network, coded, "deletion of the other file")

        network.nodes.pop().kill()
        shutil.rmtree(network.root / f"store-{NODES - 1}")
        wait_for_layout(network, coded, "repair of a destroyed node")
        check_bytes(network, "coded")
        network.command("policy", "remove", "coded")
        wait_for_layout(network, whole, "conversion back")
        check_bytes(network, "coded")


def put(network: Deployment, name: str, chunks: int, *options: str) -> None:
    write_random_file(network.root / name, chunks * CHUNK_MIB * MIB)
    network.command("file", "put", name, f"--id={name}", f"--chunk-size={CHUNK_MIB}MiB", *options)


def wait_for_layout(network: Deployment, expected: tuple[int, int], step: str) -> None:
    """Waits until the disks have the expected numbers of whole copies and shards."""

    def layout() -> tuple[int, int]:
        files = network.chunk_files()
        shards = sum(1 for file in files if file.suffix)
        return len(files) - shards, shards

    began = time.monotonic()
    wait_for(lambda: layout() == expected, step, CONVERSION_SECONDS, pause=1)
    seconds = time.monotonic() - began
    space = sum(file.stat().st_blocks * 512 for file in network.chunk_files()) // MIB
    peak = max(node.memory_mib("VmHWM") for node in network.nodes)
    print(f"{step}: {seconds:.0f} s, {space:,} MiB on the disks, peak memory of a node {peak} MiB", flush=True)


def check_bytes(network: Deployment, name: str) -> None:
    network.command("file", "get", name, "--to=back")
    require_equal(network.root / name, network.root / "back")
    (network.root / "back").unlink()


@contextmanager
def nodes_off(network: Deployment, *numbers: int) -> Iterator[None]:
    for number in numbers:
        network.nodes[number].kill()
    yield
    for number in numbers:
        network.nodes[number] = network.start_node(f"store-{number}", f"--zone=zone-{number % ZONES}")


def timed_read(network: Deployment, name: str) -> Read:
    """Discards the bytes, because the time to write them varies more than the read."""
    usage = network.root / "usage"
    get = [str(network.binaries / "coordinator"), "file", "get", name, "--to=-"]
    command = [str(TIME), f"--output={usage}", "--format=%U %S %M", *get]
    began = time.monotonic()
    subprocess.run(command, env=network.environment, stdout=subprocess.DEVNULL, check=True)
    seconds = time.monotonic() - began
    user, system, peak_kib = map(float, usage.read_text().split())
    return Read(seconds, user + system, peak_kib / 1024)


def compare_reads(network: Deployment, mib: int, rounds: int) -> None:
    reads: dict[str, list[Read]] = {"whole": [], "coded": []}
    for name in reads:
        check_bytes(network, name)
    for number in range(rounds):
        for name in in_turn(list(reads), number):
            reads[name].append(timed_read(network, name))
    with nodes_off(network, 0, 1):
        check_bytes(network, "coded")
        reads["coded, two nodes off"] = [timed_read(network, "coded") for _ in range(rounds)]
    whole_seconds = median(read.seconds for read in reads["whole"])
    print()
    print_header("file get", "MiB/s", "ratio", "CPU seconds", "peak MiB")
    for name, measured in reads.items():
        seconds = median(read.seconds for read in measured)
        cpu = median(read.cpu_seconds for read in measured)
        peak = median(read.peak_mib for read in measured)
        print_row(name, f"{mib / seconds:,.0f}", f"{whole_seconds / seconds:.2f}", f"{cpu:.2f}", f"{peak:.0f}")
    print()


def measure_slow_node(options: Options) -> None:
    """Coded reads while one node sends at a hundredth of the others' rate.

    For each size, the slow node is the one with the first data shard. It is off, or declares its rate, or is behind a
    slow line that it does not declare. Fails if a read takes more than 1.5 times as long as with that node off.
    """
    nodes = options.data_shards + 2
    settings = (f"coordinator.{key}={value}" for key, value in SETTINGS.items())
    with deployed(binaries(), *settings, nodes=0) as network:
        for _ in range(nodes):
            network.add_node(f"--upload-rate={options.rate}kB/s")
        network.command("policy", "set", "/", "--copies=3", f"--data-shards={options.data_shards}")
        chunks = {}
        for kib in options.kib:
            write_random_file(network.root / str(kib), kib << 10)
            network.command("file", "put", str(kib), f"--id={kib}", f"--chunk-size={CHUNK_MIB}MiB")
            chunks[kib] = network.ask(f"files/{kib}")["file_info"]["chunks"]
        wait_for_layout(network, (0, nodes * sum(map(len, chunks.values()))), "conversion")
        network.command("repair", "pause")

        print()
        print_header("file", "node off", "slow, declared", "ratio", "slow, undeclared", "ratio")
        ratios = []
        for kib in options.kib:
            first_shard = f"{chunks[kib][0]['chunk_id']}.{options.data_shards}-0"
            holder = next(file for file in network.chunk_files() if file.name == first_shard).parents[2].name
            off, *with_slow = reads_with_slow_node(network, str(kib), holder, options)
            cells = [f"{kib:,} KiB", f"{off * 1000:,.0f} ms"]
            for seconds in with_slow:
                cells += [f"{seconds * 1000:,.0f} ms", f"{seconds / off:.2f}"]
                ratios.append(seconds / off)
            print_row(*cells)
    if max(ratios) > SLOW_NODE_TARGET:
        raise SystemExit(f"a ratio is above the target of {SLOW_NODE_TARGET}")


def reads_with_slow_node(network: Deployment, name: str, node: str, options: Options) -> tuple[float, float, float]:
    """Returns the median seconds of a read with the node off, with its rate declared, and with it undeclared."""
    number = int(node.removeprefix("store-"))
    slow_rate = options.rate * 1000 // SLOW_NODE_DIVISOR

    def restart(*arguments: str, port: int = 0) -> None:
        network.nodes[number].kill()
        network.nodes[number] = network.start_node(node, *arguments, port=port)

    def read_seconds() -> float:
        check_bytes(network, name)
        times = []
        for _ in range(options.rounds):
            # Otherwise the nodes are still paying for the previous read.
            time.sleep(0.2)
            began = time.monotonic()
            get = [str(network.binaries / "coordinator"), "file", "get", name, "--to=-"]
            subprocess.run(get, env=network.environment, stdout=subprocess.DEVNULL, check=True)
            times.append(time.monotonic() - began)
        return median(times)

    def is_inactive() -> bool:
        return any(item["node_id"] == node for item in network.ask("nodes?status=inactive")["items"])

    network.nodes[number].kill()
    wait_for(is_inactive, "the node to become inactive")
    off = read_seconds()
    restart(f"--upload-rate={slow_rate}B/s")
    declared = read_seconds()
    [port] = free_ports(1)
    with slow_line(port, slow_rate) as outer_port:
        restart(f"--advertise=127.0.0.1:{outer_port}", port=port)
        undeclared = read_seconds()
    restart(f"--upload-rate={options.rate}kB/s")
    return off, declared, undeclared
