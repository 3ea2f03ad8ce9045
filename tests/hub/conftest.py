"""The world of a test: an internet with a clock, an ACME server and Debian systems. A failure shows their journals."""

import subprocess
from datetime import timedelta
from pathlib import Path

import pytest
from acme import AcmeServer
from clock import Clock
from network import Internet, Server, at_home
from support import BINARIES
from system import PACKAGES, System

LOG_LINES = 40
WORLD = pytest.StashKey()


class World:
    def __init__(self, directory, clock):
        self.clock = clock
        self.internet = Internet(directory)
        self.acme = AcmeServer(self.internet)
        self.acme_options = f"--agree-terms --acme-directory {self.acme.directory_url} --acme-ca-file /etc/acme-api.crt"
        self.systems = []

    def _add(self, machine):
        system = System(machine, self.acme)
        self.systems.append(system)
        return system

    def rent_server(self, name):
        """Returns a system whose provider lets only connections to port 443 through."""
        server = Server(self.internet, name)
        closed = f"ip daddr {server.ip} tcp dport != 443 tcp flags & (syn | ack) == syn drop;"
        chain = f"chain inbound {{ type filter hook forward priority filter; {closed} }}"
        self.internet.backbone.run(["nft", f"table ip provider{server.site.number} {{ {chain}; }}"])
        return self._add(server)

    def add_home(self, name):
        """Returns a system behind a router that forwards no port."""
        return self._add(at_home(self.internet, name))

    def close(self):
        for system in self.systems:
            system.cut_power()
        self.internet.close()


@pytest.fixture(scope="session")
def packages():
    script = Path(__file__).parents[2] / "scripts/package"
    subprocess.run([script, "--quick", "--binaries", BINARIES, "--output", PACKAGES], check=True)


@pytest.fixture(scope="session")
def clock():
    return Clock()


@pytest.fixture
def age():
    """Time by which the world starts in the past."""
    return timedelta(0)


@pytest.fixture
def world(request, tmp_path, packages, clock, age):
    clock.set_to_real_time()
    clock.advance(-age)
    world = World(tmp_path, clock)
    request.node.stash[WORLD] = world
    yield world
    world.close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    world = item.stash.get(WORLD, None)
    if report.failed and call.when == "call" and world:
        logs = {"pebble": world.acme.process.log()}
        for system in world.systems:
            # The test's own logins fill the journal.
            lines = system.journal("--output=short-monotonic").splitlines()
            logs[system.name] = "\n".join(line for line in lines if is_about_product(line))
        for name, log in logs.items():
            report.sections.append((name, "\n".join(log.splitlines()[-LOG_LINES:])))
    return report


def is_about_product(line):
    is_own = any(word in line.lower() for word in ("zephyrfs", " coordinator[", " store[", "/mnt/disk"))
    return is_own and "caller=operator" not in line
