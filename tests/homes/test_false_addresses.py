"""A volunteer names another machine as the address of their node."""

import socket
import ssl
import threading
from dataclasses import dataclass
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
from network import Server, at_home
from programs import NODE_PORT, Node, User
from support import TIMEOUT, wait_for

TLS_HANDSHAKE_RECORD = b"\x16"


@dataclass
class Visit:
    ip: str
    first_byte: bytes
    has_completed_handshake: bool


class Recorder(BaseRequestHandler):
    def handle(self):
        visit = Visit(self.client_address[0], first_byte=b"", has_completed_handshake=False)
        self.request.settimeout(TIMEOUT)
        try:
            visit.first_byte = self.request.recv(1, socket.MSG_PEEK)
            with self.server.tls.wrap_socket(self.request, server_side=True):
                visit.has_completed_handshake = True
        except OSError:
            pass
        if visit.first_byte:
            self.server.visits.append(visit)


@pytest.fixture
def bystander(cluster):
    """A server that records its visits. Its certificate is valid for its address, but is not that of a node."""
    name = cluster.names[0]
    with cluster.host.network():
        server = ThreadingTCPServer((cluster.host.ip, NODE_PORT), Recorder)
    server.daemon_threads = True
    server.address = f"{name}:{NODE_PORT}"
    server.visits = []
    server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.tls.load_cert_chain(cluster.directory / name / f"{name}.crt", cluster.directory / name / f"{name}.key")
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_false_address_gets_only_the_start_of_a_tls_handshake(internet, cluster, bystander):
    ben = Node(cluster, at_home(internet, "ben"), f"--advertise={bystander.address}")
    ben.process.wait_for_log("Registered")
    ana = User(cluster, Server(internet, "ana"))
    (ana.host.directory / "note").write_text("secret")

    def visitors_after_an_upload():
        ana.run("file", "put", "note", "--durability=1", check=False)
        return {visit.ip for visit in bystander.visits}

    wait_for(visitors_after_an_upload, lambda visitors: ana.host.ip in visitors)
    for visit in bystander.visits:
        assert visit.first_byte == TLS_HANDSHAKE_RECORD
        assert not visit.has_completed_handshake


def test_address_without_tls_is_refused(internet, cluster, bystander):
    ben = Node(cluster, at_home(internet, "ben"), f"--advertise=http://{bystander.address}")
    ben.process.wait_for_log("must serve HTTPS")
    assert cluster.query("node", "list")["items"] == []
    for visit in bystander.visits:
        assert visit.first_byte == TLS_HANDSHAKE_RECORD
