"""The coordinator on PostgreSQL, beside pgbench."""

import contextlib
import re
from statistics import median

from lib.bench import pgbench_script
from lib.bench.common import Benchmarks, Options, add_count, binaries, fleet_load, positive, print_header, print_row
from lib.deployment import Deployment, deployed
from lib.postgres import Postgres


def register(benchmarks: Benchmarks) -> None:
    parser = benchmarks.add("postgres", compare)
    add_count(parser, "--seconds", 8, "duration of each load")
    add_count(parser, "--rounds", 3, "alternating rounds")
    parser.add_argument("--clients", type=positive, nargs="+", default=[1, 16, 64], help="default: 1 16 64")


def compare(options: Options) -> None:
    """The coordinator on PostgreSQL beside plain PostgreSQL.

    RegisterFile (8 chunks, 3 copies) is compared with a pgbench transaction that inserts the same rows and bytes into
    tables without other indexes than their primary keys. It prints medians, and the latency of FindChunkLocations.
    """
    duration = f"--duration={options.seconds}s"
    with contextlib.ExitStack() as stack:
        server = Postgres(stack, "shared_buffers=512MB", "max_connections=200")
        print_header("clients", "RegisterFile/s", "pgbench/s", "ratio", "p99 ms")
        for clients in options.clients:
            plain_rates = []
            reports = []
            for _ in range(options.rounds):
                plain_rates.append(run_pgbench(server, clients, options.seconds))
                with new_instance(server) as network:
                    reports.append(fleet_load(network, "register-file", f"--clients={clients}", duration))
            ours = median(report["operations_per_second"] for report in reports)
            plain = median(plain_rates)
            p99 = median(report["latency"]["p99_ms"] for report in reports)
            print_row(clients, f"{ours:,.0f}", f"{plain:,.0f}", f"{ours / plain:.2f}", f"{p99:.1f}")
        with new_instance(server) as network:
            fleet_load(network, "register-file", "--clients=16", duration)
            report = fleet_load(network, "find-chunk", "--clients=16", duration)
    print(f"\nFindChunkLocations, 16 clients: {report['operations_per_second']:,.0f} per second")
    for name in ("p50", "p90", "p95", "p99", "max"):
        milliseconds = report["latency"][f"{name}_ms"]
        print(f"{name}: {milliseconds:.2f} ms")


def empty_database(server: Postgres, name: str) -> str:
    """Returns the URL of a new database, so that both sides start in the same state."""
    for statement in (f"DROP DATABASE IF EXISTS {name} WITH (FORCE)", f"CREATE DATABASE {name}", "CHECKPOINT"):
        server.sql(statement)
    return server.url(name)


def new_instance(server: Postgres) -> contextlib.AbstractContextManager[Deployment]:
    url = empty_database(server, "coordinator")
    return deployed(binaries(), "database.type=postgres", f"database.url={url}", nodes=0)


def run_pgbench(server: Postgres, clients: int, seconds: int) -> float:
    """Returns the transactions per second."""
    url = empty_database(server, "plain")
    server.sql(pgbench_script.TABLES, "plain")
    options = ["--no-vacuum", "--protocol=prepared", f"--client={clients}", "--jobs=2", f"--time={seconds}", "--file=-"]
    output = server.run("pgbench", *options, url, stdin=pgbench_script.transaction())
    return float(re.findall(r"^tps = ([\d.]+)", output, re.MULTILINE)[0])
