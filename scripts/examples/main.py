"""Runs the code blocks of Markdown pages. scripts/check-examples calls it.

The first line of a fenced block selects its use. Any other block, also an indented one, is an error.

  sh            commands. Those of a page share one shell on a terminal, in an empty directory. They must succeed,
                unless the line ends with a comment such as `# exit code 2`
  sh repeat     commands that wait for a state: they are repeated until they succeed with the expected output
  sh manual     commands that need other machines or root, and are not run
  text          output of the preceding commands. `…` stands for any text within a line, and alone for any lines.
                The width of columns and empty lines do not count
  python NAME   a file that is saved under this name
  rust PATH     a copy of this file of the repository

Only one thing in the commands changes: each port from 8070 to 9199 becomes a free one. A page that names
`scripts/start` gets that network, with a heartbeat every second so that tasks start sooner.
"""

from __future__ import annotations

import os
import pty
import random
import re
import select
import shlex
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
PORT = re.compile(r"(?<=[:= -])(80[7-9]\d|8[1-9]\d\d|9[01]\d\d)\b")
EXIT_CODE = re.compile(r"^(.*\S) +# exit code (\d+)$", re.MULTILINE)
ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
END_OF_BLOCK = re.compile(rb"\x1e(\d+)\x1e")
# These keep the ports below those of other tests, and below those that the kernel gives to any connection.
OFFSETS = range(2_000, 4_000)
TIMEOUT_SECONDS = 90
LOG_LINES = 15


class ExampleError(Exception):
    pass


@dataclass
class Commands:
    line: int
    script: str
    repeats: bool = False
    expected: str | None = None


class Ports:
    """Moves the ports of a page to free ones. All move by one offset, because `cluster init` derives some."""

    def __init__(self, text: str, cleanup: ExitStack) -> None:
        named = {8070, 8071, 8080, *map(int, PORT.findall(text))}
        self.ports = named | {port + step for port in named if port % 100 == 80 for step in (10, 11, 12)}
        for _ in range(1000):
            with ExitStack() as attempt, suppress(OSError):
                self.offset = random.SystemRandom().choice(OFFSETS)
                for port in self.ports:
                    reserve(port + self.offset, attempt)
                cleanup.push(attempt.pop_all())
                return
        raise ExampleError("no free ports")

    def get(self, port: str) -> str:
        return str(int(port) + self.offset)

    def replace(self, text: str) -> str:
        return PORT.sub(lambda found: self.get(found.group()), text)

    def restore(self, text: str) -> str:
        moved = "|".join(str(port + self.offset) for port in self.ports)
        return re.sub(rf"\b({moved})\b", lambda found: str(int(found.group()) - self.offset), text)


def reserve(port: int, cleanup: ExitStack) -> None:
    """Keeps a port bound, so that no other page takes it. A server can still use it."""
    reservation = cleanup.enter_context(socket.socket())
    reservation.bind(("127.0.0.1", port))
    # Set after the bind, which must fail on the reservation of another page.
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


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
            case ["sh", "repeat"]:
                steps.append(Commands(line, body, repeats=True))
            case ["sh", "manual"]:
                pass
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
def spawn(command: list[str], directory: Path, env: dict[str, str], output: int) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a program in its own process group, and kills that group afterwards."""
    process = subprocess.Popen(
        command, cwd=directory, env=env, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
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
    env = env | {
        "BIN": os.environ["BIN"],
        "STORE_PORT": "0",
        "S3_PORT": ports.get("8071"),
        "GATEWAY_PORT": ports.get("8070"),
    }
    env |= {"GRPC_PORT": ports.get("8080"), "HTTP_PORT": ports.get("8090"), "METRICS_PORT": ports.get("8091")}
    (scratch / "network").mkdir()
    (scratch / "network/config.yaml").write_text("coordinator: {heartbeat_interval: 1s}\n", "utf-8")
    with log.open("wb") as output:
        network = cleanup.enter_context(spawn([str(ROOT / "scripts/start"), "network"], scratch, env, output.fileno()))
    ended = wait_until(lambda: b"until Ctrl-C" in log.read_bytes() or network.poll() is not None)
    if not ended or network.poll() is not None:
        raise ExampleError("scripts/start did not become ready")


class Shell:
    """Bash with its output on a terminal, where the commands print tables instead of JSON."""

    def __init__(self, scratch: Path, env: dict[str, str], cleanup: ExitStack) -> None:
        self.block = scratch / "block.sh"
        self.screen, terminal = pty.openpty()
        cleanup.callback(os.close, self.screen)
        cleanup.callback(os.close, terminal)
        bash = ["bash", "-euo", "pipefail", "-O", "inherit_errexit"]
        self.process = cleanup.enter_context(spawn(bash, scratch / "work", env, terminal))

    def run(self, script: str, may_fail: bool, deadline: float) -> tuple[str | None, str]:
        """Returns the failure, if any, and the output."""
        self.block.write_text(EXIT_CODE.sub(r"code=0; \1 || code=$?; test $code = \2", script), "utf-8")
        command = f"source {shlex.quote(str(self.block))} </dev/null"
        if may_fail:
            command = f"set +e; (set -e; {command})"
        assert self.process.stdin
        os.write(self.process.stdin.fileno(), f"{command}; printf '\\36%s\\36' $?; set -e\n".encode())
        output = b""
        while not (end := END_OF_BLOCK.search(output)):
            if time.monotonic() > deadline:
                return f"no end after {TIMEOUT_SECONDS} s", visible(output)
            if select.select([self.screen], [], [], 0.1)[0]:
                output += os.read(self.screen, 65536)
            elif self.process.poll() is not None:
                return f"exit code {self.process.returncode}", visible(output)
        return f"exit code {int(end[1])}" if int(end[1]) else None, visible(output[: end.start()])


def visible(output: bytes) -> str:
    """Removes colours, and progress lines that were overwritten."""
    lines = ESCAPE.sub("", output.decode("utf-8", "replace")).split("\r\n")
    return "\n".join(line.rpartition("\r")[2].rstrip() for line in lines)


def matches(expected: str, output: str) -> bool:
    def lines(text: str) -> list[str]:
        return [" ".join(line.split()) + "\n" for line in text.splitlines() if line.strip()]

    parts = (r"(?:.*\n)*" if line == "…\n" else ".*".join(map(re.escape, line.split("…"))) for line in lines(expected))
    return re.fullmatch("".join(parts), "".join(lines(output))) is not None


def run_commands(step: Commands, shell: Shell, ports: Ports) -> None:
    began = time.monotonic()
    while True:
        failure, output = shell.run(ports.replace(step.script), step.repeats, time.monotonic() + TIMEOUT_SECONDS)
        output = ports.restore(output)
        if failure is None and step.expected is not None and not matches(step.expected, output):
            failure = f"expected\n{step.expected}from"
        if failure is None:
            break
        if not step.repeats or time.monotonic() > began + TIMEOUT_SECONDS:
            raise ExampleError(f"line {step.line}: {failure}\n{step.script}The output is:\n{output}")
        time.sleep(0.5)
    if os.environ.get("SHOW"):
        print(f"---- line {step.line}, {time.monotonic() - began:.1f} s\n{output}", end="", flush=True)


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
        ports = Ports(text, cleanup)
        # The caller's variables may refer to another deployment or a proxy, and so may the default endpoint.
        env = {"PATH": os.environ["PATH"], "HOME": str(scratch), "REPOSITORY": str(ROOT), "LC_ALL": "C.UTF-8"}
        env["COORDINATOR_ENDPOINT"] = f"http://127.0.0.1:{ports.get('8090')}"
        try:
            if "`scripts/start`" in text:
                start_network(scratch, env, ports, cleanup)
            shell = Shell(scratch, env, cleanup)
            for step in steps:
                run_commands(step, shell, ports)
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
            print(
                f"{page.parent.name}/{page.name}: {check(page)} blocks passed in {time.monotonic() - began:.1f} s",
                flush=True,
            )
        except ExampleError as error:
            print(f"{error}\n{page.parent.name}/{page.name}: FAILED", file=sys.stderr)
            code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
