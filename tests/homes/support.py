"""Paths, waiting and test data."""

import os
import time
from pathlib import Path

if "HOMES_SCRATCH" not in os.environ:
    raise RuntimeError("these tests need their own namespaces; start them with the script `run` beside them")

SCRATCH = Path(os.environ["HOMES_SCRATCH"])
BINARIES = Path(os.environ["BIN"])
RELEASED = Path(os.environ["RELEASED_DIR"]) / "576ce602"

# Seconds for any one step. Only a failing test waits this long.
TIMEOUT = 240


def wait_for(observe, is_expected=bool, pause=0.5):
    """Returns the first result of `observe` that is expected."""
    deadline = time.monotonic() + TIMEOUT
    while not is_expected(seen := observe()):
        assert time.monotonic() < deadline, f"after {TIMEOUT} s, the result is still {seen}"
        time.sleep(pause)
    return seen


def random_files(count=6, size=20_000):
    """Returns contents by file name."""
    return {f"file-{number}": os.urandom(size) for number in range(count)}
