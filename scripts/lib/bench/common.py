"""Options, programs, loads and tables that the benchmarks share."""

import argparse
import functools
import inspect
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from lib.deployment import Deployment

REPOSITORY = Path(__file__).resolve().parents[3]
KIB, MIB = 1 << 10, 1 << 20

Options = argparse.Namespace
Item = TypeVar("Item")


class Benchmarks:
    """The subcommands."""

    def __init__(self, parser: argparse.ArgumentParser) -> None:
        self.commands = parser.add_subparsers(required=True, metavar="BENCHMARK")

    def add(self, name: str, run: Callable[[Options], None]) -> argparse.ArgumentParser:
        """Adds a benchmark. The docstring of its function is the help."""
        text = inspect.getdoc(run) or ""
        parser = self.commands.add_parser(
            name, help=text.partition("\n")[0], description=text, formatter_class=argparse.RawDescriptionHelpFormatter
        )
        parser.set_defaults(run=run)
        return parser


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_count(parser: argparse.ArgumentParser, flag: str, default: int, meaning: str) -> None:
    parser.add_argument(flag, type=positive, default=default, metavar="N", help=f"{meaning} (default: {default})")


def build_release(*targets: str) -> Path:
    """Returns the directory of the build."""
    subprocess.run(["cargo", "build", "--release", "--locked", *targets], cwd=REPOSITORY, check=True)
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=REPOSITORY)
    return Path(json.loads(metadata)["target_directory"]) / "release"


@functools.cache
def binaries() -> Path:
    """Returns the directory of the programs to measure."""
    if not os.environ.get("BIN"):
        return build_release(*(f"--package=zephyrfs-{name}" for name in ("coordinator", "store", "gateway", "fleet")))
    return checked_directory(Path(os.environ["BIN"]))


def checked_directory(directory: Path) -> Path:
    if not os.access(directory / "coordinator", os.X_OK):
        sys.exit(f"{directory} does not contain the program coordinator")
    return directory.resolve()


def fleet_load(network: Deployment, load: str, *options: str) -> Any:
    """Runs `fleet bench`, and returns its report."""
    connection = [f"--endpoint={network.grpc}", *network.operator]
    return json.loads(network.run(binaries() / "fleet", "bench", load, *connection, *options, "--output=json"))


def write_random_file(path: Path, size: int) -> None:
    with path.open("wb") as file:
        for start in range(0, size, MIB):
            file.write(os.urandom(min(MIB, size - start)))


def write_random_folder(folder: Path, count: int, size: int) -> None:
    folder.mkdir()
    for number in range(count):
        write_random_file(folder / f"{number:08}", size)


def require_equal(original: Path, copy: Path) -> None:
    """Compares two files or folders."""
    if subprocess.run(["diff", "--recursive", "--brief", original, copy], check=False).returncode:
        sys.exit(f"{original.name} has come back with other bytes")


def in_turn(items: Sequence[Item], round_number: int) -> Sequence[Item]:
    """Reverses the order in every other round, so that no system always runs beside another's background work."""
    return items[::-1] if round_number % 2 else items


def report_progress(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr)


def print_row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def print_header(*titles: object) -> None:
    print_row(*titles)
    print_row(*["---"] * len(titles))
