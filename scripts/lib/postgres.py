"""A temporary PostgreSQL server."""

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from lib.launcher import free_ports


class Postgres:
    """Runs with these settings until the stack is closed."""

    def __init__(self, stack: contextlib.ExitStack, *settings: str) -> None:
        installed = list(Path("/usr/lib/postgresql").glob("*/bin"))
        if not installed:
            raise SystemExit("install the PostgreSQL server (Debian package postgresql)")
        self.programs = max(installed, key=lambda path: float(path.parent.name))
        self.root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # PostgreSQL refuses to run as root.
        self.user = "postgres" if os.getuid() == 0 else None
        if self.user:
            shutil.chown(self.root, self.user)
        self.port = free_ports(1)[0]
        own = [f"port={self.port}", "listen_addresses=127.0.0.1", "unix_socket_directories="]
        options = " ".join(f"-c {setting}" for setting in [*own, *settings])
        self.run("initdb", "-D", "data", "-U", "bench", "--auth=trust", "-E", "UTF8", "--no-locale")
        self.run("pg_ctl", "-D", "data", "-l", "log", "-o", options, "-w", "start")
        stack.callback(self.run, "pg_ctl", "-D", "data", "-m", "immediate", "stop")
        self.pid = int((self.root / "data/postmaster.pid").read_text().split()[0])

    def run(self, program: str, *arguments: str, stdin: str = "") -> str:
        """Returns the output of one of its programs."""
        command = [str(self.programs / program), *arguments]
        done = subprocess.run(
            command, user=self.user, cwd=self.root, input=stdin, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise SystemExit(f"{program} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def url(self, database: str = "postgres") -> str:
        return f"postgres://bench@127.0.0.1:{self.port}/{database}"

    def sql(self, statement: str, database: str = "postgres") -> None:
        self.run("psql", "--command", statement, self.url(database))
