"""Prepares the comparison with etcd. tests/fleet/examples/compare-etcd has its loads."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from lib.bench.common import Benchmarks, Options, binaries, build_release

PACKAGE = "etcd-server"
# The options of the example, which has their defaults.
PASSED_ON = {
    "rounds": "repetitions of all loads; 0 skips them",
    "duration": "length of each load, such as 5s",
    "warm-up": "time before each measurement",
    "outages": "repetitions of each kind of leader failure; 0 skips them",
    "only": "run only the rows whose names contain this text",
}


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("etcd", compare)
    parser.add_argument("--etcd", type=Path, metavar="FILE", help=f"default: from the Debian package {PACKAGE}")
    for name, meaning in PASSED_ON.items():
        parser.add_argument(f"--{name}", dest=name, help=meaning)


def compare(options: Options) -> None:
    """Three replicas beside three members of etcd, in about 15 minutes.

    It measures writes, reads, heartbeats, their CPU time, and how long writes fail after the leader is lost. It prints
    medians as coordinator / etcd, their ratio and, in brackets, the target ratio. etcd 3.4 is much slower than 3.5.

    | coordinator                          | etcd                                                        |
    | ------------------------------------ | ----------------------------------------------------------- |
    | RegisterFile (8 chunks, 3 replicas)  | transaction of one comparison and nine puts, the same bytes |
    | RegisterFiles (100 files), per file  | the same transaction                                        |
    | FindChunkLocations                   | range request for one key                                   |
    | FindChunks (100 chunks)              | transaction of 100 range requests                           |
    | NodeHeartbeat                        | lease keep-alive, one message to the leader                 |
    """
    etcd = options.etcd or etcd_from_debian()
    coordinator = binaries() / "coordinator"
    comparison = binaries() / "examples/compare-etcd"
    if not (os.environ.get("BIN") and comparison.exists()):
        comparison = build_release("--package=zephyrfs-fleet", "--example=compare-etcd") / "examples/compare-etcd"
    data = tempfile.gettempdir()
    disk = output("df", "--output=source,fstype", data)[-1]
    print(f"{output(etcd, '--version')[0]} compared with three replicas of {output(coordinator, '--version')[0]}")
    print(f"{os.cpu_count()} CPUs; data on {disk}", flush=True)
    given = [f"--{name}={value}" for name in PASSED_ON if (value := getattr(options, name)) is not None]
    os.execv(comparison, [str(comparison), f"--coordinator={coordinator}", f"--etcd={etcd}", f"--dir={data}", *given])


def output(*command: str | Path) -> list[str]:
    return subprocess.check_output(command, text=True).splitlines()


def etcd_from_debian() -> Path:
    """Unpacks the package instead of installing it, which would start a service."""
    program = Path(os.environ["BENCH_CACHE"]) / "etcd-debian/usr/bin/etcd"
    if not program.exists():
        with tempfile.TemporaryDirectory() as scratch:
            script = f"apt-get download {PACKAGE} && dpkg-deb --extract {PACKAGE}_*.deb ."
            if subprocess.run(["sh", "-c", script], cwd=scratch, stdout=sys.stderr, check=False).returncode:
                sys.exit(f"cannot download the package {PACKAGE}; name a program with --etcd")
            program.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(Path(scratch, "usr/bin/etcd"), program)
    return program
