"""Volunteers whose routers accept no connections, with and without relays."""

import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest
from cluster import Cluster
from network import Home, Host, Server, at_home
from programs import (
    NODE_PORT,
    REACHED_DIRECTLY,
    RELAY_PORT,
    Gateway,
    User,
    join,
    open_volunteers,
    relayed_volunteers,
    wait_for_relays,
    wait_for_three_copies,
)
from support import RELEASED, TIMEOUT, random_files, wait_for

BYTES_FROM_NODES = 'relay_bytes_total{direction="from_node"}'


def test_closed_homes_store_repair_drain_and_read_while_a_relay_is_down(internet):
    servers = [Server(internet, "relay"), Server(internet, "gateway")]
    addresses = ",".join(f"{server.ip}:{RELAY_PORT}" for server in servers)
    cluster = Cluster(Server(internet, "server"), env={"GRPC_RELAYS": addresses})
    gateway = Gateway(cluster, servers[1], "--relay")
    relays = [Gateway(cluster, servers[0], "relay"), gateway]
    nodes = relayed_volunteers(cluster, "ben", "cat", "dan", "eve", "fay", relays=2)
    ana = User(cluster, at_home(internet, "ana"))
    photos = random_files(size=300_000)
    ana.put("photos", photos, "--durability=3")
    cluster.wait_for_status(lambda status: "any 2 nodes" in status.may_fail and "; the relay" not in status.may_fail)
    assert gateway.request("GET", "photos/file-0") == photos["file-0"]

    # The busier relay dies in the middle of a download.
    line = ana.host.site.line
    line.down_mbits = 2
    line.received_bytes = 0
    before = {relay: relay.metric(BYTES_FROM_NODES) for relay in relays}
    with ThreadPoolExecutor() as background:
        download = background.submit(ana.assert_reads, "photos", photos)
        wait_for(lambda: line.received_bytes > 200_000 or download.done(), pause=0.05)
        survivor, victim = sorted(relays, key=lambda relay: relay.metric(BYTES_FROM_NODES) - before[relay])
        # Otherwise its kernel would still send the data in its buffers.
        victim.host.site.line.is_cut = True
        victim.process.kill()
        line.down_mbits = 100
        download.result()
    notes = random_files()
    ana.put("notes", notes)

    chunks = {chunk for node in nodes for chunk in node.chunks()}
    *others, drained, lost = sorted(nodes, key=lambda node: len(node.chunks()))
    lost.process.kill()
    wait_for_three_copies([*others, drained], chunks)
    cluster.run("node", "drain", drained.id, "--wait")
    drained.process.kill()
    wait_for_three_copies(others, chunks)

    # The relay returns, and takes over from the other one.
    wait_for_relays(others, 1)
    victim.host.site.line.is_cut = False
    victim.start()
    wait_for_relays(others, 2)
    survivor.process.kill()
    ana.assert_reads("photos", photos)
    ana.assert_reads("notes", notes)


def test_released_client_uses_a_sole_relay_and_status_depends_on_it(internet, cluster):
    relay = Gateway(cluster, cluster.host, "relay")
    relayed_volunteers(cluster, "ben", "cat", "dan")
    ana = User(cluster, at_home(internet, "ana"), RELEASED)
    photos = random_files()
    ana.put("photos", photos, "--durability=3")
    ana.assert_reads("photos", photos)
    warning = f"; the relay {cluster.names[0]}:{RELAY_PORT} must keep running"
    cluster.wait_for_status(lambda status: status.can_read == "yes" and status.may_fail.endswith(warning))

    relay.process.kill()
    cluster.wait_for_status(lambda status: status.can_read.startswith(("no", "unknown")))

    relay.start()
    cluster.wait_until_two_nodes_may_fail()
    ana.assert_reads("photos", photos)


def test_tunnel_ends_when_the_node_is_revoked_or_its_port_is_forwarded(internet, cluster):
    relay = Gateway(cluster, cluster.host, "relay")
    ben, cat = relayed_volunteers(cluster, "ben", "cat")
    ana = User(cluster, at_home(internet, "ana"))
    photos = random_files()
    ana.put("photos", photos)
    wait_for(lambda: relay.metric("relay_nodes") == 2)

    # The node must not learn of its revocation, or it would close the tunnel itself.
    cat.host.site.block_outbound(8080)
    listed = cluster.query("token", "list")["items"]
    tokens = {token["name"]: token["id"] for token in listed if token["role"] == "joined node"}
    cluster.run("token", "revoke", tokens[cat.id])
    wait_for(lambda: relay.metric("relay_nodes") == 1)

    home = ben.host.site
    home.forward(ben.host, NODE_PORT)
    ben.process.wait_for_log(REACHED_DIRECTLY)
    wait_for_relays([ben], 0)
    assert ben.record()["addresses"][0] == f"https://{home.public_ip}:{NODE_PORT}"
    relay.process.kill()
    ana.assert_reads("photos", photos)


def test_relay_serves_a_node_after_its_first_certificate_has_expired(internet):
    validity_seconds = 60
    cluster = Cluster(Server(internet, "server"), settings={"tls.node_cert_validity": f"{validity_seconds}s"})
    Gateway(cluster, cluster.host, "relay")
    (ben,) = relayed_volunteers(cluster, "ben")
    addresses = ben.addresses("relay")
    ana = User(cluster, at_home(internet, "ana"))
    note = random_files(count=1)
    ana.put("note", note, "--durability=1")

    # The extra time covers two of the relay's checks.
    until = time.monotonic() + validity_seconds + 10
    while time.monotonic() < until:
        time.sleep(4)
        ana.assert_reads("note", note)
    wait_for(lambda: ben.addresses("relay"), lambda current: current == addresses)


def test_stranger_does_not_lock_others_out_of_a_relayed_node(internet, cluster):
    connection_limit = 32
    relay = Gateway(cluster, cluster.host, "relay", f"--relay-connections={connection_limit}")
    (ben,) = relayed_volunteers(cluster, "ben")
    ana = User(cluster, at_home(internet, "ana"))
    stranger = Server(internet, "stranger")
    note = random_files(count=1)
    ana.put("note", note, "--durability=1")
    (address,) = ben.addresses("relay")
    (chunk,) = ben.chunks()
    tls = ben.tls()

    def status_for_bad_ticket(machine):
        forged = "zfc_00_anonymous_read_9999999999.invalid"
        status, _ = machine.request("GET", f"{address}/chunks/{chunk}", token=forged, tls=tls)
        return status

    # Single requests come first, because the command line would retry until a lockout ends.
    wait_for(lambda: status_for_bad_ticket(stranger), lambda status: status == 429, pause=0)
    assert status_for_bad_ticket(ana.host) == 401
    ana.assert_reads("note", note)

    refusals = relay.metric("relay_refusals_total")
    target = urlsplit(address)
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        tls.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=tls.server_name).do_handshake()
    hello = outgoing.read()
    with ExitStack() as idle:

        def fill_the_relay():
            with stranger.network():
                for _ in range(connection_limit + 1):
                    idle.enter_context(socket.create_connection((target.hostname, target.port), TIMEOUT)).sendall(hello)
            return relay.metric("relay_refusals_total")

        wait_for(fill_the_relay, lambda count: count > refusals)
        assert status_for_bad_ticket(ana.host) == 401
        ana.assert_reads("note", note)


def test_copies_in_a_closed_home_without_a_relay_do_not_count(internet, cluster):
    (ben,) = open_volunteers(cluster, "ben")
    home = Home(internet, "ana")
    closed = join(cluster, [Host(home, "attic"), Host(home, "cellar")])
    ana = User(cluster, Host(home, "laptop"))
    photos = random_files()
    ana.put("photos", photos, "--durability=3")

    # Reads by the neighbour must not pass for evidence that others reach a node.
    def is_read_in_the_lan():
        routes = [route for node in closed for route in node.record()["routes"]]
        return any(route["kind"] == "local" and route["reached_by"] for route in routes)

    wait_for(is_read_in_the_lan, pause=1)
    wait_for(cluster.problems, lambda found: all(node.id in found.get("nodes_local", "") for node in closed))
    cluster.wait_for_status(lambda status: status.can_read == "yes" and status.may_fail.startswith("nothing"))
    for node in closed:
        record = node.record()
        assert "forward its port" in record["advice"]
        table = cluster.run("node", "show", node.id)
        for expected in ["Advice", *record["addresses"]]:
            assert expected in table

    ben.process.kill()
    wait_for(cluster.problems, lambda found: ben.id in found.get("nodes_dead", ""), pause=1)
    cluster.wait_for_status(lambda status: status.can_read.startswith(("no", "unknown")))
    ana.assert_reads("photos", photos)


@pytest.mark.needs_cpu
def test_upload_outlasts_a_restart_of_the_only_relay(internet, cluster):
    relay = Gateway(cluster, cluster.host, "relay")
    nodes = relayed_volunteers(cluster, "ben", "cat")
    ana = User(cluster, at_home(internet, "ana"))
    ana.host.site.line.up_mbits = 10
    photos = random_files(count=20, size=300_000)
    with ThreadPoolExecutor() as background:
        upload = background.submit(ana.put, "photos", photos)
        wait_for(lambda: all(len(node.chunks()) > 4 for node in nodes) or upload.done(), pause=0.05)
        relay.process.kill()
        wait_for_relays(nodes, 0)
        relay.start()
        upload.result()
    ana.assert_reads("photos", photos)


@pytest.mark.needs_cpu
def test_reader_prefers_direct_copies_to_relayed_ones(internet, cluster):
    Gateway(cluster, cluster.host, "relay")
    open_volunteers(cluster, "ben")
    relayed_volunteers(cluster, "cat", "dan")
    ana = User(cluster, Server(internet, "ana"))
    photos = random_files(count=16, size=500_000)
    ana.put("photos", photos, "--durability=3")
    line = cluster.host.site.line
    before = line.sent_bytes
    ana.assert_reads("photos", photos)
    # Equal shares would be more than 5 MB.
    assert line.sent_bytes - before < 1_600_000
