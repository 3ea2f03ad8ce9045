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
    print_header,
    print_row,
    require_equal,
    write_random_file,
)
from lib.deployment import Deployment, deployed
from lib.launcher import wait_for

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
