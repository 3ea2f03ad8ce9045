"""Debian with a real systemd, booted on a machine of the simulated internet."""

import os
import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clock
from support import SCRATCH, TIMEOUT, wait_for

IMAGE = Path(os.environ["HUB_IMAGE"])
PACKAGES = SCRATCH / "packages"
CGROUPS = Path("/sys/fs/cgroup")
USER = "admin"
# These timers would fire at each step of the clock.
MASKED_UNITS = ("apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "console-getty.service")


def side_by_side(action, items):
    with ThreadPoolExecutor(len(items)) as threads:
        return list(threads.map(action, items))


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


class System:
    """A container with the network of `machine`. It keeps its files, and trusts the ACME server as a public CA.

    It has the user `admin`, who may use sudo, and the Debian packages in /srv/packages.
    """

    def __init__(self, machine, acme):
        self.machine = machine
        self.name = machine.name
        self.root = machine.directory / "root"
        self.disk = None
        self.container = None
        changes = machine.directory / "changes"
        work = machine.directory / "work"
        for directory in (self.root, changes, work):
            directory.mkdir()
        mount("-t", "overlay", "-o", f"lowerdir={IMAGE},upperdir={changes},workdir={work}", "overlay", self.root)

        subprocess.run(["chroot", self.root, "useradd", "--create-home", "--shell=/bin/bash", USER], check=True)
        self.home = self.root / "home" / USER
        self.write("/etc/sudoers.d/admin", f"{USER} ALL=(ALL) NOPASSWD: ALL\n")
        self.write("/etc/hostname", f"{self.name}\n")
        self.write("/etc/machine-id", f"{os.urandom(16).hex()}\n")
        self.write("/etc/ld.so.preload", f"{clock.LIBRARY}\n")
        self.write("/etc/ssl/certs/ca-certificates.crt", acme.root)
        self.write("/etc/acme-api.crt", acme.api_ca_file.read_text())
        self.write("/etc/systemd/journald.conf.d/test.conf", "[Journal]\nStorage=persistent\nRateLimitBurst=0\n")
        for unit in MASKED_UNITS:
            (self.root / "etc/systemd/system" / unit).symlink_to("/dev/null")
        # sudo looks up the host name.
        with (SCRATCH / "hosts").open("a") as hosts:
            hosts.write(f"127.0.1.1 {self.name}\n")

    def write(self, path, text):
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def insert_empty_disk(self):
        """From the next boot on, the system has this disk at /mnt/disk."""
        self.disk = self.machine.directory / f"disk-{os.urandom(4).hex()}"
        self.disk.mkdir()
        mount("-t", "tmpfs", "-o", "size=20g,mode=755", "disk", self.disk)
        (self.root / "mnt/disk").mkdir(exist_ok=True)
        self.write("/etc/fstab", "/srv/spare-disk /mnt/disk none bind 0 0\n")

    def boot(self):
        # Each systemd needs a cgroup to itself.
        cgroup = CGROUPS / f"{self.name}-{os.urandom(4).hex()}"
        cgroup.mkdir()
        options = [
            f"--directory={self.root}",
            f"--machine={self.name}",
            f"--network-namespace-path=/proc/{self.machine.holder.pid}/ns/net",
            "--register=no",
            "--keep-unit",
            "--console=pipe",
            "--link-journal=no",
            "--timezone=off",
            "--resolv-conf=bind-host",
            "--bind-ro=/etc/hosts",
            f"--bind-ro={clock.DIRECTORY}",
            f"--bind-ro={PACKAGES}:/srv/packages",
        ]
        if self.disk:
            options.append(f"--bind={self.disk}:/srv/spare-disk")
        command = in_cgroup(cgroup, ["systemd-nspawn", "--boot", *options])
        self.container = self.machine.start("boot", command)
        self.init_cgroup = cgroup / "payload/init.scope"
        self.init_pid = wait_for(self._find_init, pause=0.1)
        wait_for(self._accepts_logins, pause=0.2)

    def _find_init(self):
        self.container.require_running()
        processes = self.init_cgroup / "cgroup.procs"
        return processes.exists() and min(map(int, processes.read_text().split()), default=None)

    def _accepts_logins(self):
        self.container.require_running()
        units = ["systemd-logind", "systemd-user-sessions"]
        return self._enter(["systemctl", "is-active", *units]).stdout.split() == ["active", "active"]

    def shut_down(self):
        self.container.send_signal(signal.SIGTERM)
        self.container.wait(TIMEOUT)

    def cut_power(self):
        if self.is_running():
            os.kill(self.init_pid, signal.SIGKILL)
            self.container.wait(TIMEOUT)

    def is_running(self):
        return self.container is not None and self.container.poll() is None

    def _enter(self, command):
        return subprocess.run(
            in_cgroup(self.init_cgroup, ["nsenter", f"--target={self.init_pid}", "--all", *command]),
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )

    def attempt(self, script):
        """Runs shell commands in a login session of the user, and returns the result."""
        return self._enter(["su", "--login", USER, "--command", f"set -e\n{script}"])

    def run(self, script, is_quiet=False):
        """Like `attempt`, but the commands must succeed. Returns their standard output."""
        result = self.attempt(script)
        if not is_quiet:
            print(f"{self.name}$ {script}\n{result.stderr}{result.stdout}")
        assert result.returncode == 0, f"`{script}` failed on {self.name}:\n{result.stderr}{result.stdout}"
        return result.stdout

    def install(self, *programs):
        files = [f"/srv/packages/zephyrfs-{program}_*.deb" for program in programs]
        self.run(f"sudo apt-get install --quiet=2 {' '.join(files)} >/dev/null")

    def journal(self, *options):
        """Returns the journal of all boots. The system need not be running."""
        command = ["journalctl", f"--directory={self.root}/var/log/journal", "--no-pager", "--all", *options]
        return subprocess.run(command, capture_output=True, text=True, errors="replace", check=True).stdout


def in_cgroup(cgroup, command):
    return ["sh", "-c", f'echo $$ >{shlex.quote(str(cgroup))}/cgroup.procs && exec "$@"', "sh", *command]
