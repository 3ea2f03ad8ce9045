"""Starts the programs for tests and benchmarks, watches them, and ends them."""

import contextlib
import ctypes
import functools
import itertools
import os
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

LOOPBACK = [f"{part}.listen_address=127.0.0.1" for part in ("grpc", "http", "health")]

# The examples of the manual use lower ports. The Rust tests and the kernel choose higher ones.
PORT_BLOCKS = range(13_800, 25_000, 1_600)
# A replica from `cluster init` also uses some of the ports that follow its first one.
PORT_DISTANCE = 16


def wait_for(condition: Callable[[], object], what: str, seconds: float = 180, pause: float = 0.1) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(pause)


def is_free(port: int) -> bool:
    try:
        socket.create_server(("", port)).close()
    except OSError:
        return False
    return True


@functools.cache
def own_ports() -> Iterator[int]:
    """Locks a block of ports until this process ends, and returns an endless cycle through it."""
    for first in PORT_BLOCKS:
        with socket.socket(socket.AF_UNIX) as lock, contextlib.suppress(OSError):
            lock.bind(f"\0zephyrfs-test-ports-{first}")
            lock.detach()
            return itertools.cycle(range(first, first + PORT_BLOCKS.step, PORT_DISTANCE))
    raise RuntimeError("other tests use all blocks of ports; run fewer of them at a time")


def free_ports(count: int) -> list[int]:
    """Returns ports that no other test or connection takes, even before their server starts or while it is down."""
    ports = []
    for port in itertools.islice(own_ports(), PORT_BLOCKS.step // PORT_DISTANCE):
        if all(map(is_free, range(port, port + PORT_DISTANCE))):
            ports.append(port)
        if len(ports) == count:
            return ports
    raise RuntimeError(f"only {len(ports)} of {count} ports are free")


@contextlib.contextmanager
def cpu_priority() -> Iterator[None]:
    """Lets this thread, and the programs that it starts meanwhile, run before other tests. Only root has that right."""
    before = os.getpriority(os.PRIO_PROCESS, 0)
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, before - 7)
    try:
        yield
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, before)


def tree_cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its children, running or ended, in steps of 10 ms."""
    try:
        ticks = Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split()[11:15]
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(tree_cpu_seconds(int(child)) for child in children)


class Process(subprocess.Popen[bytes]):
    """A program in the background. It appends its output to a log, which it may share with others."""

    def __init__(self, command: Sequence[str], log_file: Path, **options: Any) -> None:
        self.log_file = log_file
        with log_file.open("ab") as log:
            self.log_start = log.tell()
            super().__init__(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)

    def log(self) -> str:
        """Returns the log since the start of this process."""
        with self.log_file.open("rb") as log:
            log.seek(self.log_start)
            return log.read().decode(errors="replace")

    def require_running(self) -> None:
        if self.poll() is not None:
            raise RuntimeError(f"{self.log_file.stem} has exited with {self.returncode}: {self.log()[-2000:]}")

    def wait_for_log(self, message: str, seconds: float = 240) -> None:
        what = f"{self.log_file.stem} to log {message!r}"
        wait_for(lambda: message in self.log() or self.poll() is not None, what, seconds)
        if message not in self.log():
            self.require_running()

    def kill(self) -> None:
        """Also waits for the end."""
        super().kill()
        self.wait()

    def cpu_seconds(self) -> float:
        """Reads the CPU clock, which is exact enough for short loads."""
        self.require_running()
        clock = ctypes.c_int()
        if error := ctypes.CDLL(None).clock_getcpuclockid(self.pid, ctypes.byref(clock)):
            raise OSError(error, os.strerror(error))
        return time.clock_gettime(clock.value)

    def memory_mib(self, field: str) -> int:
        """Returns a field of /proc/PID/status, such as VmHWM."""
        self.require_running()
        size = re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())
        if not size:
            raise RuntimeError(f"{self.log_file.stem} has exited with {self.wait()}")
        return int(size[1]) >> 10


class Launcher:
    """Runs programs in a directory until the stack is closed."""

    def __init__(self, binaries: Path, root: Path, stack: contextlib.ExitStack) -> None:
        self.binaries, self.root, self.stack = binaries, root, stack
        self.environment = {"PATH": os.environ["PATH"], "DATA_PATH": "coordinator", "LOG_FORMAT": "json"}
        self.environment |= dict.fromkeys(["GRPC_PORT", "HTTP_PORT", "METRICS_PORT"], "0")
        # A scheduled backup would disturb measurements, and could become the latest one.
        self.environment["BACKUP_INTERVAL"] = "0s"
        if workers := os.environ.get("TOKIO_WORKER_THREADS"):
            self.environment["TOKIO_WORKER_THREADS"] = workers
        self.cgroup: Path | None = None

    def log(self, program: str) -> str:
        path = self.root / f"{program}.log"
        return path.read_text() if path.exists() else ""

    def start(self, program: str, *arguments: str, ready: str = "", wrapper: Sequence[str] = ()) -> Process:
        """Waits until the program has logged `ready`, if that is given."""
        command = [*wrapper, str(self.binaries / program), *arguments]
        process = Process(command, self.root / f"{program}.log", cwd=self.root, env=self.environment)
        self.stack.enter_context(process)
        self.stack.callback(process.terminate if os.environ.get("BENCH_LETS_PROGRAMS_EXIT") else process.kill)
        if self.cgroup and program == "coordinator":
            (self.cgroup / "cgroup.procs").write_text(str(process.pid))
        if ready:
            # A large database may have to be repaired first.
            process.wait_for_log(ready, 1800)
        return process

    def serve(self, *settings: str, ready: str = "Coordinator ready", wrapper: Sequence[str] = ()) -> Process:
        options = (f"--set={setting}" for setting in [*settings, *LOOPBACK])
        return self.start("coordinator", *options, ready=ready, wrapper=wrapper)

    def run(self, program: str | Path, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        command = [str(self.binaries / program), *arguments]
        done = subprocess.run(command, cwd=self.root, env=self.environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"{program} {' '.join(arguments)} failed: {done.stdout}{done.stderr}")
        return done.stdout
