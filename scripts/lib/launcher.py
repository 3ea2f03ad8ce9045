"""Starts the programs for benchmarks, and ends them."""

import contextlib
import itertools
import os
import random
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

LOOPBACK = [f"{part}.listen_address=127.0.0.1" for part in ("grpc", "http", "health")]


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


def free_ports(count: int) -> list[int]:
    """Avoids the ports that the kernel hands out, which any connection could take before a server binds them."""
    candidates = random.SystemRandom().sample(range(25_000, 32_000), 1_000)
    return list(itertools.islice(filter(is_free, candidates), count))


class Launcher:
    """Runs programs in a directory until the stack is closed."""

    def __init__(self, binaries: Path, root: Path, stack: contextlib.ExitStack) -> None:
        self.binaries, self.root, self.stack = binaries, root, stack
        self.environment = {"PATH": os.environ["PATH"], "DATA_PATH": "coordinator", "LOG_FORMAT": "json"}
        self.environment |= dict.fromkeys(["GRPC_PORT", "HTTP_PORT", "METRICS_PORT"], "0")
        self.cgroup: Path | None = None

    def log(self, program: str) -> str:
        path = self.root / f"{program}.log"
        return path.read_text() if path.exists() else ""

    def start(
        self, program: str, *arguments: str, ready: str = "", wrapper: Sequence[str] = ()
    ) -> subprocess.Popen[bytes]:
        """Waits until the program has logged `ready`, if that is given."""
        command, logged = [*wrapper, str(self.binaries / program), *arguments], len(self.log(program))
        with (self.root / f"{program}.log").open("ab") as log:
            process = subprocess.Popen(command, cwd=self.root, env=self.environment, stdout=log, stderr=log)
        self.stack.enter_context(process)
        self.stack.callback(process.terminate if os.environ.get("BENCH_LETS_PROGRAMS_EXIT") else process.kill)
        if self.cgroup and program == "coordinator":
            (self.cgroup / "cgroup.procs").write_text(str(process.pid))
        if ready:
            wait_for(lambda: ready in self.log(program)[logged:] or process.poll() is not None, program, 1800)
            if process.returncode is not None:
                raise SystemExit(f"{program} did not start: {self.log(program)[-2000:]}")
        return process

    def serve(
        self, *settings: str, ready: str = "Coordinator ready", wrapper: Sequence[str] = ()
    ) -> subprocess.Popen[bytes]:
        options = (f"--set={setting}" for setting in [*settings, *LOOPBACK])
        return self.start("coordinator", *options, ready=ready, wrapper=wrapper)

    def run(self, program: str | Path, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        command = [str(self.binaries / program), *arguments]
        done = subprocess.run(command, cwd=self.root, env=self.environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"{program} {' '.join(arguments)} failed: {done.stdout}{done.stderr}")
        return done.stdout
