"""Compares S3 servers in alternating rounds. scripts/bench-gateway describes the options."""

import argparse
import collections
import http.client
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from lib.gateway.loads import Result, WrongAnswerError, loads_of_round, measure
from lib.gateway.systems import OUR_ROLES, System, start_garage, start_minio, start_plain, start_seaweedfs, start_secure
from lib.launcher import Launcher


@dataclass
class Column:
    title: str
    start: Callable[[Launcher], System]
    # For a peer, its program and the package of conda-forge that contains it.
    program: str = ""
    package: str = ""


COLUMNS = {
    "ours": Column("ZephyrFS", start_plain),
    "secure": Column("ZephyrFS, secure", start_secure),
    "minio": Column("MinIO", start_minio, "minio", "minio-server"),
    "garage": Column("Garage", partial(start_garage, syncs=True), "garage", "garage"),
    "garage-nosync": Column("Garage, no sync", partial(start_garage, syncs=False), "garage", "garage"),
    "seaweedfs": Column("SeaweedFS, no sync", start_seaweedfs, "weed", "seaweedfs"),
}
OLD = Column("ZephyrFS, old", start_plain)

# The results of all rounds, by the name of the load and the title of the column.
Results = dict[str, dict[str, list[Result]]]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="bench-gateway", usage="%(prog)s DIR compare [--systems LIST] [--old DIR] [--rounds COUNT]"
    )
    parser.add_argument("binaries", type=Path, metavar="DIR", help="directory with our programs")
    parser.add_argument("--systems", default=",".join(COLUMNS), metavar="LIST", help="default: %(default)s")
    parser.add_argument("--old", type=Path, metavar="DIR", help="directory with the programs of another version")
    parser.add_argument("--rounds", type=int, default=5, metavar="COUNT", help="default: %(default)s")
    options = parser.parse_args()
    options.systems = list(dict.fromkeys(options.systems.split(",")))
    for name in options.systems:
        if name not in COLUMNS:
            parser.error(f"unknown system {name!r}; choose from {', '.join(COLUMNS)}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    return options


def our_directory(binaries: Path) -> Path:
    for program in ("coordinator", "store", "gateway"):
        if not os.access(binaries / program, os.X_OK):
            sys.exit(f"bench-gateway: {binaries} does not contain the program {program}")
    return binaries.resolve()


def peer_directory(name: str) -> Path:
    column = COLUMNS[name]
    path = shutil.which(column.program) or sys.exit(
        f"bench-gateway: {column.program} is not on PATH. Install it, for example with `micromamba create --prefix DIR "
        f"--channel conda-forge {column.package}`, and add DIR/bin to PATH. Or give --systems a list without {name}."
    )
    return Path(path).absolute().parent


def selected_columns(options: argparse.Namespace) -> list[tuple[Column, Path]]:
    """Returns each column with the directory of its programs, so that a missing one is reported before any start."""
    selected = [
        (COLUMNS[name], peer_directory(name) if COLUMNS[name].program else our_directory(options.binaries))
        for name in options.systems
    ]
    if options.old:
        selected.append((OLD, our_directory(options.old)))
    return selected


def report_progress(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr)


def run_rounds(systems: dict[str, System], rounds: int) -> Results:
    results: Results = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(1, rounds + 1):
        loads = loads_of_round(number)
        # The order alternates, so that the background work of one system does not always slow down the same other one.
        for title in list(systems)[:: 1 if number % 2 else -1]:
            report_progress(f"round {number}: {title}")
            for load in loads:
                try:
                    results[load.name][title].append(measure(systems[title], load))
                except (WrongAnswerError, http.client.HTTPException, OSError) as error:
                    sys.exit(f"bench-gateway: {title} failed at '{load.name}': {type(error).__name__}: {error}")
    return results


def rate_and_cpu(rounds: list[Result]) -> str:
    cpu = median(sum(result.microseconds.values()) for result in rounds)
    return f"{median(result.per_second for result in rounds):,.0f} ({cpu:,.0f})"


def cpu_by_role(rounds: list[Result]) -> str:
    return " / ".join(f"{median(result.microseconds[role] for result in rounds):,.0f}" for role in OUR_ROLES)


def print_table(heading: str, titles: list[str], results: Results, cell: Callable[[list[Result]], str]) -> None:
    rows = [[heading, *titles], ["---"] * (len(titles) + 1)]
    rows += [[load, *(cell(measured[title]) for title in titles)] for load, measured in results.items()]
    for row in rows:
        print(f"| {' | '.join(row)} |")


def main() -> None:
    options = parse_options()
    columns = selected_columns(options)
    # By default, this signal would leave the servers and their data behind.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        systems = {}
        for column, binaries in columns:
            report_progress(f"starting {column.title}")
            root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            systems[column.title] = column.start(Launcher(binaries, root, stack))
        results = run_rounds(systems, options.rounds)
        report_progress("stopping")
    print_table("per second (server CPU time for each, in µs)", list(systems), results, rate_and_cpu)
    if ours := [column.title for column, _ in columns if not column.program]:
        print()
        print_table(f"CPU time in µs: {' / '.join(OUR_ROLES)}", ours, results, cpu_by_role)


main()
