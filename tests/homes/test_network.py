"""The simulated routers really obstruct connections. Otherwise the other tests would prove nothing."""

import socket

import pytest
from network import Host, Server, at_home
from support import TIMEOUT

PORT = 7000
# For packets that must never arrive, so a slow machine cannot fail a test.
SHORT_TIMEOUT = 0.5


def listen(machine):
    with machine.network():
        return socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True)


def connect(machine, ip, timeout=TIMEOUT):
    with machine.network():
        return socket.create_connection((ip, PORT), timeout)


def assert_dropped(machine, ip):
    with pytest.raises(TimeoutError):
        connect(machine, ip, SHORT_TIMEOUT)


@pytest.mark.parametrize("hairpin", [False, True])
def test_router_admits_only_opened_ports(internet, hairpin):
    outsider = Server(internet, "outsider")
    host = at_home(internet, "ana", hairpin=hairpin, ipv6=True)
    home = host.site
    laptop = Host(home, "laptop")
    with listen(host):
        connect(laptop, host.ip).close()
        assert_dropped(outsider, host.ip)
        assert_dropped(outsider, home.public_ip)

        home.forward(host, PORT)
        connect(outsider, home.public_ip).close()
        if hairpin:
            connect(laptop, home.public_ip).close()
        else:
            assert_dropped(laptop, home.public_ip)

        assert_dropped(outsider, host.ipv6)
        home.open_ipv6(host, PORT)
        connect(outsider, host.ipv6).close()


@pytest.mark.parametrize("silently", [False, True])
def test_new_address_breaks_old_connections(internet, silently):
    server = Server(internet, "server")
    host = at_home(internet, "ana")
    with listen(server), connect(host, server.ip) as connection:
        host.site.renumber(silently)
        connection.sendall(b"hello")
        connection.settimeout(SHORT_TIMEOUT if silently else TIMEOUT)
        with pytest.raises(TimeoutError if silently else ConnectionResetError):
            connection.recv(1)
        connect(host, server.ip).close()
