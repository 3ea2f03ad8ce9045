"""The cost of requests to one replica."""

import collections
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from lib.bench.common import (
    KIB,
    MIB,
    Benchmarks,
    Options,
    add_count,
    binaries,
    checked_directory,
    fleet_load,
    in_turn,
    print_header,
    print_row,
    write_random_folder,
)
from lib.deployment import FIRST_REPLICA, Deployment, deployed

CALLS = ["register-file", "find-chunk", "heartbeat"]
CALLGRIND = ["valgrind", "--tool=callgrind", "--fair-sched=yes"]


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("security", compare_security)
    add_count(parser, "--rounds", 5, "alternating rounds")
    add_count(parser, "--seconds", 3, "duration of each load")
    add_count(parser, "--files", 2000, "files of 4 KiB")
    add_count(parser, "--mib", 256, "size of the large file")
    parser = benchmarks.add("instructions", count_instructions)
    parser.add_argument("others", type=Path, nargs="*", metavar="DIR", help="programs of other versions to compare")


def file_rates(network: Deployment, files: int, mib: int) -> Iterator[tuple[str, float]]:
    write_random_folder(network.root / "small", files, 4 * KIB)
    write_random_folder(network.root / "large", 1, mib * MIB)
    for folder, amount, unit in [("small", files, "files"), ("large", mib, "MiB")]:
        for verb, options in [("put", []), ("get", ["--to", "copy"])]:
            os.sync()
            began = time.monotonic()
            network.run("coordinator", "file", verb, folder, *options, *network.operator)
            yield f"{verb} {folder}, {unit}", amount / (time.monotonic() - began)
        shutil.rmtree(network.root / "copy")


def compare_security(options: Options) -> None:
    """Rates of a secure cluster beside those of a plain one."""
    rates: dict[str, dict[bool, list[float]]] = collections.defaultdict(lambda: {False: [], True: []})
    for number in range(options.rounds):
        order = in_turn([True, False], number)
        for call in CALLS:
            for is_secure in order:
                with deployed(binaries(), nodes=0, is_secure=is_secure, encrypts=False) as network:
                    report = fleet_load(network, call, f"--duration={options.seconds}s")
                rates[call][is_secure].append(report["operations_per_second"])
        for is_secure in order:
            with deployed(binaries(), is_secure=is_secure, encrypts=False) as network:
                for name, rate in file_rates(network, options.files, options.mib):
                    rates[name][is_secure].append(rate)
    print_header("per second", "plain", "secure", "ratio")
    for name, measured in rates.items():
        plain = median(measured[False])
        secure = median(measured[True])
        print_row(name, f"{plain:,.0f}", f"{secure:,.0f}", f"{secure / plain:.2f}")


def new_instructions(network: Deployment) -> int:
    """Returns the number of instructions since the last call."""
    pid = network.replicas[FIRST_REPLICA].pid
    subprocess.run(["callgrind_control", "--dump", str(pid)], capture_output=True, check=True)
    newest = max(network.root.glob("callgrind.out.*.*"), key=lambda path: int(path.suffix[1:]))
    return int(re.findall(r"^totals: (\d+)", newest.read_text(), re.MULTILINE)[0])


def run_counted(directory: Path, call: str, seconds: int) -> tuple[int, int]:
    """Returns the instructions and the requests of a load."""
    # With many nodes, each of the few heartbeats that valgrind manages would be written by itself.
    options = ["--warm-up=0s", "--nodes=12", *(["--prepare=50"] if call == "find-chunk" else [])]
    # On a used replica, the nodes would count as restarted, which causes more work.
    with deployed(directory, nodes=0, wrapper=CALLGRIND) as network:
        new_instructions(network)
        report = fleet_load(network, call, f"--duration={seconds}s", *options)
        return new_instructions(network), report["operations"]


def count_instructions(options: Options) -> None:
    """Instructions per request. Needs valgrind and an idle machine."""
    if not shutil.which("valgrind"):
        raise SystemExit("install valgrind")
    print_header("instructions per request", *CALLS)
    for directory in [binaries(), *map(checked_directory, options.others)]:
        counts = []
        for call in CALLS:
            # The difference of two runs lacks their preparation. Valgrind's first response can take seconds.
            short_instructions, short_requests = run_counted(directory, call, 6)
            long_instructions, long_requests = run_counted(directory, call, 20)
            counts.append((long_instructions - short_instructions) / (long_requests - short_requests))
        print_row(directory, *(f"{count:,.0f}" for count in counts))
