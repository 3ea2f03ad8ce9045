"""The backups on storage nodes, and a recovery from them."""

import shutil
import subprocess
import time
from collections.abc import Callable

from lib.bench.common import Benchmarks, Options, add_count, binaries, print_header, print_row, report_progress
from lib.deployment import FIRST_REPLICA, Deployment, deployed
from lib.launcher import LOOPBACK, wait_for

# Changes for which no write waits follow within a second.
SETTLING_SECONDS = 3
IDLE_SECONDS = 30
NODES = 3


def register(benchmarks: Benchmarks) -> None:
    add_count(benchmarks.add("loss", run), "--files", 1_000_000, "number of files, with one chunk each")


def run(options: Options) -> None:
    """Bytes that a node gets for each change, and the time of a recovery.

    A secure cluster has one replica. Simulated nodes hold its files, and three real ones its backups.
    """
    timers = ["coordinator.heartbeat_interval=2s", "coordinator.node_timeout=6s", "coordinator.node_inactive_after=12s"]
    with deployed(binaries(), *timers, nodes=0, is_secure=True) as network:
        fill(network, options.files)
        print_header("measure", "result")
        print_row("first backup on each node", f"{backup_bytes(network) / 1e6:.1f} MB")
        measure_changes(network)
        measure_recovery(network, options.files)


def backup_bytes(network: Deployment) -> int:
    return sum(file.stat().st_size for file in network.root.glob("store-0/backups/*.backup"))


def fill(network: Deployment, files: int) -> None:
    report_progress(f"registering {files:,} files")
    network.command("repair", "pause")
    # The simulated clients do not encrypt.
    network.command("policy", "set", "/", "--encryption=optional")
    shape = [f"--chunks={files}", "--chunks-per-file=1", "--batches", "--nodes=10", "--files-per-second=0"]
    timing = ["--heartbeat=2s", "--duration=1s", "--timeout=1m", "--capacity=100TB"]
    network.run("fleet", "run", f"--endpoint={network.grpc}", *network.operator, *shape, *timing)

    report_progress("sending the first backups")
    for _ in range(NODES):
        network.add_node()

    def have_backups() -> bool:
        active = [node for node in network.command("node", "list")["items"] if node["status"] == "active"]
        return len(active) == NODES and all("kept-backup" in node["capabilities"] for node in active)

    wait_for(have_backups, "the backups", seconds=1800, pause=1)


def measure_changes(network: Deployment) -> None:
    def added_by(change: Callable[[], object]) -> str:
        time.sleep(SETTLING_SECONDS)
        before = backup_bytes(network)
        change()
        time.sleep(SETTLING_SECONDS)
        return f"{backup_bytes(network) - before:,} bytes"

    (network.root / "note").write_text("hello")
    # The first file also creates keys.
    network.command("file", "put", "note", "--id=notes/first")
    token = network.command("token", "create", "phone", "--role=client")["id"]
    print_row("a small file", added_by(lambda: network.command("file", "put", "note", "--id=notes/second")))
    print_row("a deletion", added_by(lambda: network.command("file", "delete", "notes/first")))
    print_row("a revocation", added_by(lambda: network.command("token", "revoke", token)))
    print_row(f"{IDLE_SECONDS} idle seconds", added_by(lambda: time.sleep(IDLE_SECONDS)))


def measure_recovery(network: Deployment, files: int) -> None:
    network.replicas[FIRST_REPLICA].kill()
    shutil.rmtree(network.root / FIRST_REPLICA)
    began = time.monotonic()
    settings = [f"--set={setting}" for setting in [*network.replica_settings[FIRST_REPLICA], *LOOPBACK]]
    report = network.run("coordinator", "backup", "recover", f"--nodes={NODES}", "--wait=0s", *settings)
    if "The recovery is complete" not in report or f" {files + 1}\n" not in report:
        raise SystemExit(report)
    network.start_replica(FIRST_REPLICA)

    def can_read() -> bool:
        command = [str(binaries() / "coordinator"), "file", "get", "notes/second", "--to=-", *network.operator]
        done = subprocess.run(command, cwd=network.root, env=network.environment, capture_output=True, check=False)
        return done.stdout == b"hello"

    wait_for(can_read, "the last file", seconds=1800, pause=0.5)
    print_row("from the loss until a file is read", f"{time.monotonic() - began:.0f} s")
