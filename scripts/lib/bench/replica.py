"""The rates, the memory and the start-up time of one replica."""

from datetime import datetime

from lib.bench.common import Benchmarks, Options, add_count, binaries, fleet_load, print_header, print_row
from lib.deployment import FIRST_REPLICA, Deployment, deployed

# Each load with its number of clients.
LOADS = [
    ("register-file", 1),
    ("register-file", 64),
    ("register-file", 256),
    ("find-chunk", 64),
    ("heartbeat", 64),
    ("heartbeat-stream", 4),
]


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("replica", measure)
    add_count(parser, "--seconds", 10, "duration of each load")
    add_count(parser, "--chunks", 1_000_000, "chunks for memory, disk usage and start-up time")


def measure(options: Options) -> None:
    """Rates of one replica, and its memory, disk usage and start-up time.

    The rates are measured on an empty database. RegisterFile has 8 chunks with 3 copies each.
    """
    with deployed(binaries(), nodes=0) as network:
        print_header("load", "clients", "per second", "p50 ms", "p99 ms", "CPU µs for each heartbeat")
        for load, clients in LOADS:
            measure_load(network, load, clients, options.seconds)
    with deployed(binaries(), nodes=0) as network:
        measure_size(network, options.chunks)


def measure_load(network: Deployment, load: str, clients: int, seconds: int) -> None:
    def heartbeats() -> float:
        return network.metric("coordinator_heartbeats_received_total")

    server = network.replicas[FIRST_REPLICA]
    is_heartbeat = load.startswith("heartbeat")
    cpu_before = server.cpu_seconds()
    heartbeats_before = heartbeats()
    nodes = ["--nodes=1000"] if is_heartbeat else []
    report = fleet_load(network, load, f"--clients={clients}", f"--duration={seconds}s", *nodes)
    cost = ""
    if is_heartbeat:
        cost = f"{(server.cpu_seconds() - cpu_before) * 1e6 / (heartbeats() - heartbeats_before):.1f}"
    rate = report.get("beats_per_second") or report["operations_per_second"]
    latency = report["latency"]
    print_row(load, clients, f"{rate:,.0f}", f"{latency['p50_ms']:.2f}", f"{latency['p99_ms']:.2f}", cost)


def measure_size(network: Deployment, chunks: int) -> None:
    fill = fleet_load(network, "fill", f"--chunks-total={chunks}", "--clients=64")
    server = network.replicas[FIRST_REPLICA]
    size = sum(file.stat().st_size for file in (network.root / FIRST_REPLICA).glob("*.db"))
    print(f"\nWith {chunks:,} chunks, registered in {fill['seconds']:.1f} s:")
    print(f"memory: {server.memory_mib('VmRSS')} MiB, peak {server.memory_mib('VmHWM')} MiB")
    print(f"disk: {size / chunks:.0f} bytes per chunk while running")
    server.terminate()
    server.wait()
    server = network.start_replica(FIRST_REPLICA)
    print(f"start after a clean stop: {startup_ms(network):.0f} ms, with {server.memory_mib('VmRSS')} MiB")
    server.kill()
    network.start_replica(FIRST_REPLICA)
    print(f"start after kill -9: {startup_ms(network):.0f} ms")


def startup_ms(network: Deployment) -> float:
    def time_of(message: str) -> datetime:
        return datetime.strptime(network.logged("coordinator", message)[-1]["time"], "%Y-%m-%dT%H:%M:%S.%f%z")

    return (time_of("Coordinator ready") - time_of("Coordinator starting")).total_seconds() * 1000
