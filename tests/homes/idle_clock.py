"""A clock for a line. It stands still while a program works or waits for a core, so only round trips take time."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

# In seconds. Shorter ticks slow the line so much on a busy machine that the programs' timeouts expire.
TICK = 0.05


def run_first(thread):
    """Lets a thread with little work run before all programs, if the machine permits that."""
    with suppress(PermissionError):
        os.sched_setscheduler(thread, os.SCHED_FIFO, os.sched_param(1))


def read(path):
    # This runs for each thread at each tick, so it avoids the further system calls of `open`.
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, 1 << 16)
    finally:
        os.close(descriptor)


def is_busy(pid):
    """Returns true if another thread of a process or of its descendants runs, or waits for a core or the disk."""
    try:
        for task in Path(f"/proc/{pid}/task").iterdir():
            if int(task.name) == threading.get_native_id():
                continue
            state = read(f"{task}/stat").rpartition(b") ")[2][:1]
            if state in (b"R", b"D") or any(is_busy(int(child)) for child in read(f"{task}/children").split()):
                return True
    except (FileNotFoundError, ProcessLookupError):
        # It has just ended, and may have woken another one.
        return True
    return False


@contextmanager
def idle_clock(line):
    """Advances `line.clock` only while this test and all its programs wait for packets or timers."""
    assert Path("/proc/thread-self/children").exists(), "the kernel lacks CONFIG_PROC_CHILDREN"
    has_ended = threading.Event()

    def run():
        run_first(threading.get_native_id())
        # It never catches up, because the programs may have worked meanwhile.
        while not has_ended.wait(TICK):
            if not is_busy(os.getpid()):
                line.clock += TICK

    line.clock = time.monotonic()
    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            has_ended.set()
            running.result()
            line.clock = 0
