"""Transfers of real files with the command line and three storage nodes."""

import collections
import functools
import os
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from statistics import median

from lib.bench.common import (
    KIB,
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
    write_random_folder,
)
from lib.bench.seaweedfs import SeaweedFs
from lib.deployment import Deployment, deployed
from lib.launcher import Launcher, tree_cpu_seconds

NODES = 3
SMALL_BYTES = 1000


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("files", measure_alone)
    add_count(parser, "--rounds", 5, "rounds with the large file")
    add_count(parser, "--mib", 1024, "size of the large file")
    add_count(parser, "--files", 100_000, f"files of {SMALL_BYTES:,} bytes")
    parser = benchmarks.add("seaweedfs", compare_with_seaweedfs)
    add_count(parser, "--rounds", 5, "alternating rounds")
    add_count(parser, "--mib", 512, "size of the large file")
    add_count(parser, "--files", 5000, "files of 4 KiB")
    parser = benchmarks.add("encryption", measure_encryption)
    add_count(parser, "--rounds", 5, "alternating rounds")
    add_count(parser, "--mib", 512, "size of the large file")
    add_count(parser, "--files", 5000, "files of 4 KiB")
    parser = benchmarks.add("folders", measure_folders)
    add_count(parser, "--rounds", 5, "rounds")
    add_count(parser, "--files", 10_000, f"files of {SMALL_BYTES:,} bytes")
    parser = benchmarks.add("mirror", measure_mirror)
    add_count(parser, "--files", 30_000, f"files of {SMALL_BYTES:,} bytes")


def seconds(action: Callable[[], object]) -> float:
    """Returns the duration of an action and a final sync."""
    os.sync()
    began = time.monotonic()
    action()
    os.sync()
    return time.monotonic() - began


def timed_command(network: Deployment, *arguments: str) -> float:
    return seconds(lambda: network.run("coordinator", "file", *arguments))


def timed_copies(original: Path, count: int) -> float:
    copies = [original.with_name(f"plain-{number}") for number in range(count)]

    def copy() -> None:
        for path in copies:
            subprocess.run(["dd", f"if={original}", f"of={path}", "bs=4M", "conv=fsync", "status=none"], check=True)

    duration = seconds(copy)
    for path in copies:
        path.unlink()
    return duration


def measure_alone(options: Options) -> None:
    """A large file beside plain copies and hashing of the same bytes, and many small files."""
    with deployed(binaries(), nodes=NODES) as network:
        large = network.root / "large"
        back = network.root / "back"
        write_random_file(large, options.mib * MIB)
        print_header(f"{options.mib} MiB, seconds", "hashing", f"{NODES} copies", "put", "1 copy", "get")
        for number in range(options.rounds):
            name = f"large-{number}"
            durations = [
                timed_command(network, "add", "large", "--dry-run"),
                timed_copies(large, NODES),
                timed_command(network, "put", "large", f"--id={name}"),
                timed_copies(large, 1),
                timed_command(network, "get", name, "--to=back"),
            ]
            require_equal(large, back)
            back.unlink()
            print_row(f"round {number + 1}", *(f"{duration:.2f}" for duration in durations))
            # The next round stores it again.
            network.command("file", "delete", name)
            for chunk in network.chunk_files():
                chunk.unlink(missing_ok=True)
        large.unlink()

        write_random_folder(network.root / "small", options.files, SMALL_BYTES)
        put = timed_command(network, "put", "small")
        get = timed_command(network, "get", "small", "--to=back")
        require_equal(network.root / "small", back)
        print(f"\n{options.files:,} files of {SMALL_BYTES:,} bytes: put {put:.2f} s, get {get:.2f} s")
        for role, processes in [("coordinator", list(network.replicas.values())), ("nodes", network.nodes)]:
            print(f"peak MiB of the {role}:", *(process.memory_mib("VmHWM") for process in processes))


def time_ours(network: Deployment, folder: str) -> dict[str, float]:
    return {"put": timed_command(network, "put", folder), "get": timed_command(network, "get", folder, "--to=back")}


def time_seaweedfs(weed: SeaweedFs, folder: str) -> dict[str, float]:
    put = seconds(lambda: weed.put(folder))
    # `filer.copy` sometimes skips a few files without failing. Sending them is not timed.
    weed.put(folder, "-check.size")
    return {"put": put, "get": seconds(lambda: weed.get(folder, "back"))}


def compare_with_seaweedfs(options: Options) -> None:
    """Small files and a large one, beside SeaweedFS. Needs weed and curl."""
    program = shutil.which("weed")
    if not program or not shutil.which("curl"):
        raise SystemExit("install SeaweedFS (weed) and curl")
    kinds = {"small": (options.files, 4 * KIB), "large": (1, options.mib * MIB)}
    # The durations of all rounds, by transfer and system.
    durations: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    with deployed(binaries(), nodes=NODES) as network:
        weed = SeaweedFs(Launcher(Path(program).parent, network.root, network.stack))
        weed.wait_until_ready()
        systems = {"ours": functools.partial(time_ours, network), "theirs": functools.partial(time_seaweedfs, weed)}
        for number in range(options.rounds):
            for kind, (count, size) in kinds.items():
                folder = network.root / f"{kind}-{number}"
                write_random_folder(folder, count, size)
                for system in in_turn(list(systems), number):
                    for verb, duration in systems[system](folder.name).items():
                        durations[f"{verb} {kind}"][system].append(duration)
                    require_equal(folder, network.root / "back")
                    shutil.rmtree(network.root / "back")
                shutil.rmtree(folder)
    print_header("median seconds", "ours", "SeaweedFS", "speed")
    for transfer, measured in durations.items():
        ours = median(measured["ours"])
        theirs = median(measured["theirs"])
        print_row(transfer, f"{ours:.2f}", f"{theirs:.2f}", f"{theirs / ours:.2f}")


def measure_encryption(options: Options) -> None:
    """A large file and small ones, in secure clusters that store plain content, with an own key or the cluster's."""
    sizes = {"large": (1, options.mib * MIB), "small": (options.files, 4 * KIB)}
    # The durations of all rounds, by transfer and kind of encryption.
    durations: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    with (
        deployed(binaries(), nodes=NODES, is_secure=True, encrypts=False) as plain,
        deployed(binaries(), nodes=NODES, is_secure=True) as encrypting,
    ):
        plain.run("coordinator", "key", "create", "files.key")
        kinds = {"plain": (plain, []), "own": (plain, ["--encryption-key=files.key"]), "cluster": (encrypting, [])}
        for number in range(options.rounds):
            for kind in in_turn(list(kinds), number):
                network, key = kinds[kind]
                for name, (count, size) in sizes.items():
                    folder = network.root / f"{kind}-{name}-{number}"
                    write_random_folder(folder, count, size)
                    arguments = [folder.name, *key, *network.operator]
                    durations[f"put {name}"][kind].append(timed_command(network, "put", *arguments))
                    durations[f"get {name}"][kind].append(timed_command(network, "get", *arguments, "--to=back"))
                    require_equal(folder, network.root / "back")
                    shutil.rmtree(network.root / "back")
                    shutil.rmtree(folder)
    print_header("median seconds (ratio to the plain rate)", "plain", "own key", "the cluster's keys")
    for transfer, measured in durations.items():
        medians = [median(measured[kind]) for kind in kinds]
        print_row(transfer, *(f"{duration:.2f} ({medians[0] / duration:.2f})" for duration in medians))


def measure_folders(options: Options) -> None:
    """Copying, moving, deleting, restoring and archiving a folder of many small files."""
    # The seconds and the CPU seconds of the coordinator in each round, by operation.
    measured: dict[str, list[tuple[float, float]]] = collections.defaultdict(list)
    with deployed(binaries(), nodes=NODES) as network:
        gateway = network.add_gateway()
        [replica] = network.replicas.values()
        write_random_folder(network.root / "small", options.files, SMALL_BYTES)
        network.run("coordinator", "file", "put", "small")

        def archive() -> None:
            with urllib.request.urlopen(f"{gateway.http}/api/archive?folder=small/") as response:
                response.read()

        def command(*arguments: str) -> Callable[[], object]:
            return functools.partial(network.run, "coordinator", "file", *arguments)

        for number in range(options.rounds):
            operations = {
                "copy": command("copy", "-r", "small", f"copied-{number}"),
                "move": command("move", "-r", f"copied-{number}", f"moved-{number}"),
                "delete": command("delete", "-r", f"moved-{number}"),
                "restore": command("restore", f"moved-{number}"),
                "ZIP archive": archive,
            }
            for name, operation in operations.items():
                before = tree_cpu_seconds(replica.pid)
                duration = seconds(operation)
                measured[name].append((duration, tree_cpu_seconds(replica.pid) - before))
    print_header(f"{options.files:,} files, medians", "seconds", "CPU seconds of the coordinator")
    for name, rounds in measured.items():
        print_row(name, *(f"{median(values):.2f}" for values in zip(*rounds, strict=True)))


def measure_mirror(options: Options) -> None:
    """CPU time of a first and an unchanged mirror of many small files."""
    with deployed(binaries(), nodes=NODES) as network:
        write_random_folder(network.root / "small", options.files, SMALL_BYTES)
        print_header("run", "CPU seconds of all processes")
        for name in ("first", "unchanged", "unchanged", "unchanged"):
            # All programs are children of this one.
            before = tree_cpu_seconds(os.getpid()) - time.process_time()
            network.run("coordinator", "file", "put", "small", "--delete", f"--durability={NODES}")
            after = tree_cpu_seconds(os.getpid()) - time.process_time()
            print_row(name, f"{after - before:.2f}")
