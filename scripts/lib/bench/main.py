"""Runs a benchmark on this machine. docs/reference/performance.md has the results.

It builds the release profile first, unless BIN names a directory with coordinator, store, gateway and fleet.
The data is in TMPDIR. All programs share the disk and the cores, so compare figures only within one run.
"""

import argparse
import signal
import sys

from lib.bench import (
    coding,
    etcd,
    files,
    growth,
    loss,
    memory,
    postgres,
    replica,
    request_cost,
    s3,
    shares,
    slow_transfers,
)
from lib.bench.common import Benchmarks


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="scripts/bench", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    benchmarks = Benchmarks(parser)
    for module in (
        replica,
        request_cost,
        shares,
        etcd,
        postgres,
        files,
        coding,
        s3,
        slow_transfers,
        growth,
        memory,
        loss,
    ):
        module.register(benchmarks)
    options = parser.parse_args()
    # By default, this signal would leave the servers and their data behind.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    options.run(options)


if __name__ == "__main__":
    main()
