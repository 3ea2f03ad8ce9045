"""Compares S3 servers in alternating rounds."""

import argparse
import collections
import http.client
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from lib.bench.common import (
    Benchmarks,
    Options,
    add_count,
    binaries,
    checked_directory,
    in_turn,
    print_header,
    print_row,
    report_progress,
)
from lib.bench.s3_loads import Result, WrongAnswerError, loads_of_round, measure
from lib.bench.s3_systems import (
    OTHER_ADDRESS,
    OUR_ROLES,
    System,
    start_garage,
    start_minio,
    start_ours,
    start_seaweedfs,
)
from lib.launcher import Launcher


@dataclass
class Column:
    title: str
    start: Callable[[Launcher], System]
    # For a peer, its program and the package of conda-forge that contains it.
    program: str = ""
    package: str = ""


COLUMNS = {
    "ours": Column("ZephyrFS", partial(start_ours, is_secure=False)),
    "secure": Column("ZephyrFS, secure", partial(start_ours, is_secure=True)),
    "encrypted": Column("ZephyrFS, encrypted", partial(start_ours, is_secure=True, encrypts=True)),
    "minio": Column("MinIO", start_minio, "minio", "minio-server"),
    "garage": Column("Garage", partial(start_garage, syncs=True), "garage", "garage"),
    "garage-nosync": Column("Garage, no sync", partial(start_garage, syncs=False), "garage", "garage"),
    "seaweedfs": Column("SeaweedFS, no sync", start_seaweedfs, "weed", "seaweedfs"),
}
OLD = Column("ZephyrFS, old", partial(start_ours, is_secure=False))

# The results of all rounds, by the name of the load and the title of the column.
Results = dict[str, dict[str, list[Result]]]


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("s3", compare)
    parser.add_argument("--systems", type=system_names, default=list(COLUMNS), metavar="LIST", help="default: all")
    parser.add_argument("--old", type=Path, metavar="DIR", help="one more column like `ours`, with these programs")
    add_count(parser, "--rounds", 5, "alternating rounds")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)


def system_names(text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(",")))
    for name in names:
        if name not in COLUMNS:
            raise argparse.ArgumentTypeError(f"unknown system {name!r}; choose from {', '.join(COLUMNS)}")
    return names


def restart_in_namespace() -> None:
    """A private network namespace has all ports free, and keeps the servers from reaching the internet."""
    unshare = ["unshare", "--map-root-user", "--net"]
    if not shutil.which("unshare") or not shutil.which("ip"):
        sys.exit("install util-linux and iproute2")
    if subprocess.run([*unshare, "true"], check=False).returncode:
        sys.exit("cannot create a network namespace; allow user namespaces, or run this as root")
    # A build may need the internet.
    os.environ["BIN"] = str(binaries())
    script = f'ip link set lo up && ip address add {OTHER_ADDRESS}/32 dev lo && exec "$@"'
    os.execvp("unshare", [*unshare, "sh", "-c", script, "sh", sys.executable, *sys.orig_argv[1:], "--isolated"])


def peer_directory(name: str) -> Path:
    column = COLUMNS[name]
    path = shutil.which(column.program) or sys.exit(
        f"{column.program} is not on PATH. Install it, for example with `micromamba create --prefix DIR "
        f"--channel conda-forge {column.package}`, and add DIR/bin to PATH. Or give --systems a list without {name}."
    )
    return Path(path).absolute().parent


def selected_columns(options: Options) -> list[tuple[Column, Path]]:
    """Returns each column with the directory of its programs, so that a missing one is reported before any start."""
    selected = [
        (COLUMNS[name], peer_directory(name) if COLUMNS[name].program else binaries()) for name in options.systems
    ]
    if options.old:
        selected.append((OLD, checked_directory(options.old)))
    return selected


def run_rounds(systems: dict[str, System], rounds: int) -> Results:
    results: Results = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(1, rounds + 1):
        loads = loads_of_round(number)
        for title in in_turn(list(systems), number - 1):
            report_progress(f"round {number}: {title}")
            for load in loads:
                try:
                    results[load.name][title].append(measure(systems[title], load))
                except (WrongAnswerError, http.client.HTTPException, OSError) as error:
                    sys.exit(f"{title} failed at '{load.name}': {type(error).__name__}: {error}")
    return results


def rate_and_cpu(rounds: list[Result]) -> str:
    cpu = median(sum(result.microseconds.values()) for result in rounds)
    return f"{median(result.per_second for result in rounds):,.0f} ({cpu:,.0f})"


def cpu_by_role(rounds: list[Result]) -> str:
    return " / ".join(f"{median(result.microseconds[role] for result in rounds):,.0f}" for role in OUR_ROLES)


def print_table(heading: str, titles: list[str], results: Results, cell: Callable[[list[Result]], str]) -> None:
    print_header(heading, *titles)
    for load, measured in results.items():
        print_row(load, *(cell(measured[title]) for title in titles))


def compare(options: Options) -> None:
    """S3 rates and server CPU time, beside other S3 servers.

    It needs unshare, ip, and about 600 MiB in TMPDIR for each system and round. The systems are:

    ours            three replicas, three nodes and a gateway
    secure          the same with TLS, tokens and tickets; S3 itself stays plain HTTP
    encrypted       the same with a recovery key, so that it encrypts with the cluster's keys
    minio           four servers with one drive each, two for data and two for parity; needs minio
    garage          three nodes that sync before they answer; needs garage
    garage-nosync   the same without syncing, which is Garage's default
    seaweedfs       three copies, one master and one filer, without syncing; needs weed
    """
    columns = selected_columns(options)
    if not options.isolated:
        restart_in_namespace()
    with ExitStack() as stack:
        systems = {}
        for column, directory in columns:
            report_progress(f"starting {column.title}")
            root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            systems[column.title] = column.start(Launcher(directory, root, stack))
        results = run_rounds(systems, options.rounds)
        report_progress("stopping")
    print_table("per second (server CPU time for each, in µs)", list(systems), results, rate_and_cpu)
    if ours := [column.title for column, _ in columns if not column.program]:
        print()
        print_table(f"CPU time in µs: {' / '.join(OUR_ROLES)}", ours, results, cpu_by_role)
