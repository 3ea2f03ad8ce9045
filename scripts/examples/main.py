"""Runs the code blocks of Markdown pages. scripts/check-examples calls it.

The first line of a fenced block selects its use. Any other block, also an indented one, is an error.

  sh            commands. Those of a page share one shell in an empty directory, and must all succeed
  text          standard output of the preceding commands; `…` stands for any text within a line
  python NAME   a file that is saved under this name
  rust PATH     a copy of this file of the repository

Only one thing in the commands changes: each port from 8070 to 9199 becomes a free one. A page that names
`scripts/start` gets that network.
"""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCED = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
UNSUPPORTED = re.compile(r"\n\n {4}.*|^\s*(```|~~~).*", re.MULTILINE)
PORT = re.compile(r"(?<=[:= ])(80[7-9]\d|8[1-9]\d\d|9[01]\d\d)\b")
TIMEOUT_SECONDS = 90
LOG_LINES = 15


class ExampleError(Exception):
    pass


@dataclass
class Commands:
    line: int
    script: str
    expected: str | None = None


class Ports:
    """Replaces the ports of a page with free ones."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.free: dict[str, str] = {}

    def get(self, port: str) -> str:
        if port not in self.free:
            # The socket stays bound, so that the kernel gives the port to no other program. A server can still use it.
            reservation = self.cleanup.enter_context(socket.socket())
            reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reservation.bind(("127.0.0.1", 0))
            self.free[port] = str(reservation.getsockname()[1])
        return self.free[port]

    def replace(self, text: str) -> str:
        return PORT.sub(lambda found: self.get(found.group()), text)


def parse(text: str) -> tuple[list[Commands], dict[str, str]]:
    """Returns the commands and the files of a page, and compares its copies of source files."""
    if found := UNSUPPORTED.search(FENCED.sub("", text)):
        raise ExampleError(f"this block would not be checked: {found.group().strip()}")
    steps: list[Commands] = []
    files = {}
    for block in FENCED.finditer(text):
        line, body = text.count("\n", 0, block.start()) + 1, block[2]
        match block[1].split():
            case ["sh"]:
                steps.append(Commands(line, body))
            case ["text"] if steps and steps[-1].expected is None:
                steps[-1].expected = body
            case ["python", name]:
                files[name] = body
            case ["rust", path]:
                if not (ROOT / path).is_file() or (ROOT / path).read_text(encoding="utf-8") != body:
                    raise ExampleError(f"line {line}: the block differs from {path}")
            case _:
                raise ExampleError(f"line {line}: this block would not be checked")
    if not steps:
        raise ExampleError("the page has no commands")
    if unused := [name for name in files if not any(name in step.script for step in steps)]:
        raise ExampleError(f"no command uses {', '.join(unused)}")
    return steps, files


@contextmanager
def spawn(command: list[str], directory: Path, env: dict[str, str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a program in its own process group, and kills that group afterwards."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            command,
            cwd=directory,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def wait_until(condition: Callable[[], bool]) -> bool:
    """Returns false after the timeout."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def start_network(scratch: Path, env: dict[str, str], ports: Ports, cleanup: ExitStack) -> None:
    log = scratch / "start.log"
    env = env | {"BIN": os.environ["BIN"], "STORE_PORT": "0", "S3_PORT": "0", "GATEWAY_PORT": ports.get("8070")}
    env |= {"GRPC_PORT": ports.get("8080"), "HTTP_PORT": ports.get("8090"), "METRICS_PORT": ports.get("8091")}
    network = cleanup.enter_context(spawn([str(ROOT / "scripts/start"), "network"], scratch, env, log))
    ended = wait_until(lambda: b"until Ctrl-C" in log.read_bytes() or network.poll() is not None)
    if not ended or network.poll() is not None:
        raise ExampleError("scripts/start did not become ready")


def run_commands(steps: list[Commands], scratch: Path, env: dict[str, str], ports: Ports) -> None:
    outputs = [scratch / f"{step.line}.out" for step in steps]
    script = scratch / "page.sh"
    blocks = (f'{{\n{ports.replace(step.script)}}} >"../{step.line}.out"\n' for step in steps)
    script.write_text("set -euo pipefail\nshopt -s inherit_errexit\n" + "".join(blocks) + ": >../done\n", "utf-8")
    with spawn(["bash", str(script)], scratch / "work", env, scratch / "stderr.log") as shell:
        ended = wait_until(lambda: shell.poll() is not None)
    started = [(step, path.read_text("utf-8")) for step, path in zip(steps, outputs, strict=True) if path.exists()]
    is_done = (scratch / "done").exists()
    for step, output in started if is_done else started[:-1]:
        if step.expected is None:
            continue
        pattern = ".*".join(map(re.escape, ports.replace(step.expected).rstrip().split("…")))
        if not re.fullmatch(pattern, output.rstrip()):
            raise ExampleError(f"line {step.line}: expected\n{step.expected}but the output is\n{output}")
    if not is_done:
        step, output = started[-1] if started else (steps[0], "")
        reason = f"exit code {shell.returncode}" if ended else f"no end after {TIMEOUT_SECONDS} s"
        raise ExampleError(f"line {step.line}: {reason}\n{step.script}{output}")


def last_log_lines(scratch: Path) -> Iterator[str]:
    for log in sorted(scratch.rglob("*.log")):
        if lines := log.read_text("utf-8", "replace").splitlines()[-LOG_LINES:]:
            yield f"---- {log.relative_to(scratch)}"
            yield from lines


def check(page: Path) -> int:
    """Returns the number of blocks that ran."""
    text = page.read_text(encoding="utf-8")
    steps, files = parse(text)
    with ExitStack() as cleanup:
        scratch = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="examples.")))
        (scratch / "work").mkdir()
        for name, content in files.items():
            (scratch / "work" / name).write_text(content, "utf-8")
        ports = Ports(cleanup)
        # The caller's variables may refer to another deployment or a proxy, and so may the default endpoint.
        env = {"PATH": os.environ["PATH"], "HOME": str(scratch), "REPOSITORY": str(ROOT), "LC_ALL": "C.UTF-8"}
        env["COORDINATOR_ENDPOINT"] = f"http://127.0.0.1:{ports.get('8090')}"
        try:
            if "`scripts/start`" in text:
                start_network(scratch, env, ports, cleanup)
            run_commands(steps, scratch, env, ports)
        except ExampleError as error:
            raise ExampleError("\n".join([*last_log_lines(scratch), "----", str(error)])) from None
    return len(steps)


def main(pages: list[str]) -> int:
    for number in signal.SIGTERM, signal.SIGHUP, signal.SIGINT:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    code = 0
    for page in map(Path, pages):
        began = time.monotonic()
        try:
            print(f"{page.name}: {check(page)} blocks passed in {time.monotonic() - began:.1f} s", flush=True)
        except ExampleError as error:
            print(f"{error}\n{page.name}: FAILED", file=sys.stderr)
            code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
