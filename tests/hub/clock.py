"""The wall clock that all machines and the ACME server share. clock.c applies it."""

import ctypes
import mmap
import subprocess
from datetime import datetime, timedelta, timezone
from pathlib import Path

DIRECTORY = Path("/run/clock")
LIBRARY = DIRECTORY / "clock.so"


class Clock:
    """Starts at the real time. The test's own process always has the real time."""

    def __init__(self):
        DIRECTORY.mkdir()
        source = Path(__file__).with_suffix(".c")
        options = ["-O2", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC"]
        subprocess.run(["cc", *options, "-o", LIBRARY, source], check=True)
        with (DIRECTORY / "offset").open("w+b") as file:
            file.truncate(ctypes.sizeof(ctypes.c_int64))
            self._offset_seconds = ctypes.c_int64.from_buffer(mmap.mmap(file.fileno(), 0))

    def now(self):
        return datetime.now(timezone.utc) + timedelta(seconds=self._offset_seconds.value)

    def advance(self, duration):
        self._offset_seconds.value += int(duration.total_seconds())

    def set_to_real_time(self):
        self._offset_seconds.value = 0
