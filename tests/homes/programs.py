"""The programs around a cluster: storage nodes, relays, gateways and the users' command line."""

import re
import ssl
import tempfile
import time
from collections import Counter
from pathlib import Path

from network import at_home
from support import BINARIES, wait_for

NODE_PORT = 9000
RELAY_PORT = 9400
METRICS = "127.0.0.1:8072"
REACHED_DIRECTLY = "The coordinator can reach this node"
REACHED_BY_RELAY = "Others reach this node through a relay"


def sum_of_series(response, prefix):
    status, body = response
    assert status == 200, body
    return sum(float(line.split()[-1]) for line in body.decode().splitlines() if line.startswith(prefix))


class NamingContext(ssl.SSLContext):
    """Sends `server_name` in each handshake, whatever the host of the URL."""

    server_name = None

    def wrap_socket(self, sock, **options):
        return super().wrap_socket(sock, **options | {"server_hostname": self.server_name})


class Node:
    """A storage node that has joined with an invitation. Its id and zone are its host's name."""

    def __init__(self, cluster, host, *options, binaries=BINARIES):
        self.program = binaries / "store"
        self.cluster = cluster
        self.host = host
        self.id = host.name
        self.disk = host.directory / "disk"
        replicas = [f"--coordinator={name}:8080" for name in cluster.names]
        self.invitation = cluster.run("node", "invite", "--node", self.id, "--zone", self.id, *replicas).strip()
        self.options = options
        self.start()

    def start(self):
        command = [self.program, "--data", self.disk, *self.options]
        self.process = self.host.start("store", command, {"STORE_JOIN": self.invitation})

    def record(self):
        return self.cluster.query("node", "show", self.id)

    def addresses(self, kind):
        return [route["address"] for route in self.record().get("routes", []) if route["kind"] == kind]

    def metric(self, prefix):
        """Returns the sum of the series that start with a prefix. The request does not cross the home's line."""
        tls = ssl.create_default_context(cafile=self.cluster.directory / "ca/node-ca.crt")
        tls.check_hostname = False
        operator = self.cluster.directory / "operator"
        tls.load_cert_chain(operator / "operator.crt", operator / "operator.key")
        return sum_of_series(self.host.request("GET", f"https://localhost:{NODE_PORT}/metrics", tls=tls), prefix)

    def tls(self):
        """Returns the TLS settings of a client. A relay finds the node by the name in its certificate."""
        pem = (self.disk / "join/node.crt").read_text()
        certificate = ssl.PEM_cert_to_DER_cert(pem[: pem.index(ssl.PEM_FOOTER)] + ssl.PEM_FOOTER)
        tls = NamingContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(self.cluster.directory / "ca/node-ca.crt")
        tls.server_name = re.search(rb"[0-9a-f]{60}\.node\.invalid", certificate)[0].decode()
        return tls

    def chunks(self):
        return {path.name for path in (self.disk / "chunks").rglob("*") if path.is_file()}


def join(cluster, hosts):
    """Starts a node on each host, and waits until all have registered."""
    nodes = [Node(cluster, host) for host in hosts]
    for node in nodes:
        node.process.wait_for_log("Registered")
    return nodes


def open_volunteers(cluster, *names, **router):
    """Returns nodes in new homes that forward their port."""
    hosts = [at_home(cluster.internet, name, **router) for name in names]
    for host in hosts:
        host.site.forward(host, NODE_PORT)
    nodes = join(cluster, hosts)
    for node in nodes:
        node.process.wait_for_log(REACHED_DIRECTLY)
    return nodes


def relayed_volunteers(cluster, *names, relays=1):
    """Returns nodes in new homes that accept no connections."""
    nodes = join(cluster, [at_home(cluster.internet, name) for name in names])
    for node in nodes:
        node.process.wait_for_log(REACHED_BY_RELAY)
    wait_for_relays(nodes, relays)
    return nodes


def sent_by(nodes):
    return sum(node.host.site.line.sent_bytes for node in nodes)


def wait_for_relays(nodes, count):
    wait_for(lambda: {len(node.addresses("relay")) for node in nodes}, lambda counts: counts == {count}, pause=1)


def wait_for_three_copies(nodes, chunks):
    """Waits until the disks of these nodes have three copies of each chunk."""

    def lacking():
        copies = Counter(chunk for node in nodes for chunk in node.chunks())
        return {chunk: copies[chunk] for chunk in chunks if copies[chunk] < 3}

    assert chunks
    wait_for(lacking, lambda found: not found)


class Gateway:
    """The program `gateway`. Depending on its arguments, it serves files, is a relay, or both."""

    def __init__(self, cluster, host, *arguments, binaries=BINARIES):
        self.program = binaries / "gateway"
        self.cluster = cluster
        self.host = host
        self.arguments = arguments
        self.start()

    def start(self):
        command = [self.program, *self.arguments, "--metrics-listen", METRICS]
        self.process = self.host.start("gateway", command, self.cluster.client_env)
        wait_for(self._is_ready)

    def _is_ready(self):
        self.process.require_running()
        try:
            status, _ = self.host.request("GET", f"http://{METRICS}/ready")
        except ConnectionError:
            return False
        return status == 200

    def metric(self, prefix):
        """Returns the sum of the series that start with a prefix."""
        return sum_of_series(self.host.request("GET", f"http://{METRICS}/metrics"), prefix)

    def request(self, method, file, content=None):
        status, body = self.host.request(method, f"http://127.0.0.1:8070/files/{file}", content, self.cluster.token)
        assert status in (200, 201), f"{method} {file}: {status} {body}"
        return body


class User:
    """The command line on a host, with a client's token and default flags. A failed command fails the test."""

    def __init__(self, cluster, host, binaries=BINARIES):
        self.host = host
        self.program = binaries / "coordinator"
        self.env = cluster.client_env | {"COORDINATOR_TOKEN": cluster.token}

    def run(self, *arguments, check=True):
        began = time.monotonic()
        output = self.host.run([self.program, *arguments, "--output=table"], self.env, check)
        print(f"{self.host.name}, after {time.monotonic() - began:.1f} s: {output.strip()}")
        return output

    def put(self, folder, files, *options):
        with tempfile.TemporaryDirectory(dir=self.host.directory) as source:
            for name, content in files.items():
                Path(source, name).write_bytes(content)
            self.run("file", "put", source, "--id", folder, *options)

    def assert_reads(self, folder, files):
        with tempfile.TemporaryDirectory(dir=self.host.directory) as directory:
            target = Path(directory, folder)
            self.run("file", "get", folder, "--to", target)
            wrong = [name for name, content in files.items() if (target / name).read_bytes() != content]
            assert not wrong, f"wrong content in {wrong}"
