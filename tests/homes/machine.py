"""Machines as network namespaces, and the processes on them."""

import ctypes
import fcntl
import os
import struct
import subprocess
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

from support import TIMEOUT

from lib.launcher import Process

TUNSETIFF = 0x400454CA
IFF_TUN = 0x1
IFF_NO_PI = 0x1000
LIBC = ctypes.CDLL(None, use_errno=True)


def enter(namespace):
    if LIBC.setns(namespace.fileno(), 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


class Machine:
    """A network namespace with a host name and a directory. It starts with only a loopback device."""

    def __init__(self, internet, name):
        self.name = name
        self.directory = internet.directory / name
        self.directory.mkdir()
        self.processes = []
        self.environment = {"PATH": os.environ["PATH"], "TMPDIR": self.directory, "LOG_FORMAT": "text", "NO_COLOR": "1"}

        # The namespaces last as long as this process. Its output shows that they exist.
        command = ["unshare", "--net", "--uts", "sh", "-c", "echo; exec sleep infinity"]
        self.holder = subprocess.Popen(command, stdout=subprocess.PIPE)
        with self.holder.stdout as output:
            assert output.readline(), "cannot create namespaces"
        internet.machines.append(self)
        self.shell(f"""
            echo {name} >/proc/sys/kernel/hostname
            echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
            echo 0 >/proc/sys/net/ipv6/conf/default/router_solicitations
            ip link set lo up
        """)

    def _inside(self, command):
        return ["nsenter", f"--target={self.holder.pid}", "--net", "--uts", *map(str, command)]

    def run(self, command, env=None, check=True):
        """Returns the standard output of a command."""
        result = subprocess.run(
            self._inside(command),
            env=self.environment | (env or {}),
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        if check:
            assert result.returncode == 0, f"{command} failed on {self.name}:\n{result.stdout}{result.stderr}"
        return result.stdout

    def shell(self, script):
        self.run(["sh", "-ec", script])

    def start(self, name, command, env=None, **options):
        log_file = self.directory / f"{name}-{len(self.processes)}.log"
        process = Process(self._inside(command), log_file, env=self.environment | (env or {}), **options)
        self.processes.append(process)
        return process

    @contextmanager
    def network(self):
        """Moves this thread to the machine for a while. Sockets that it opens stay there."""
        with Path("/proc/thread-self/ns/net").open() as own, Path(f"/proc/{self.holder.pid}/ns/net").open() as other:
            enter(other)
            try:
                yield
            finally:
                enter(own)

    def request(self, method, url, body=None, token=None, tls=None):
        """Sends one HTTP request without retries, and returns the status and the body."""
        parts = urlsplit(url)
        if tls:
            connection = HTTPSConnection(parts.netloc, timeout=TIMEOUT, context=tls)
        else:
            connection = HTTPConnection(parts.netloc, timeout=TIMEOUT)
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        with self.network(), closing(connection):
            connection.request(method, parts.path, body, headers)
            response = connection.getresponse()
            return response.status, response.read()

    def open_tun(self, device):
        """Creates a device, and returns the file descriptor for its IP packets."""
        with self.network():
            descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", device.encode(), IFF_TUN | IFF_NO_PI))
        self.shell(f"ip link set {device} txqueuelen 4000 up")
        return descriptor

    def add_default_route(self, version, next_hop):
        # Most machines use CUBIC. Unlike BBR, it fills a modem's queue.
        self.shell(f"ip -{version} route add default {next_hop} congctl cubic")

    def enable_forwarding(self):
        self.shell("echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding")

    def close(self):
        for process in self.processes:
            process.kill()
        self.holder.kill()
        self.holder.wait()
