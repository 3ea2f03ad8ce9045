"""Relays that choose a node by the TLS server name."""

from network import Server, at_home
from programs import (
    REACHED_BY_RELAY,
    RELAY_PORT,
    Gateway,
    Node,
    User,
    relayed_volunteers,
    wait_for_relays,
    wait_for_three_copies,
)
from support import RELEASED, random_files, wait_for


def test_nodes_behind_one_port_are_separate_machines_that_store_repair_and_drain(internet, cluster):
    cluster.host.close_ports(RELAY_PORT + 1, RELAY_PORT + 50)
    gateway = Gateway(cluster, cluster.host, "--relay", "--relay-ports=9401-9450")
    nodes = relayed_volunteers(cluster, "ben", "cat", "dan", "eve", "fay")
    assert {node.record()["addresses"][0] for node in nodes} == {f"https://{cluster.names[0]}:{RELAY_PORT}"}
    ana = User(cluster, at_home(internet, "ana"))
    photos = random_files()
    ana.put("photos", photos, "--durability=3")
    cluster.wait_until_two_nodes_may_fail()
    assert "shared_address" not in cluster.problems()
    assert gateway.request("GET", "photos/file-0") == photos["file-0"]

    chunks = {chunk for node in nodes for chunk in node.chunks()}
    *others, drained, lost = sorted(nodes, key=lambda node: len(node.chunks()))
    lost.process.kill()
    wait_for_three_copies([*others, drained], chunks)
    cluster.run("node", "drain", drained.id, "--wait")
    drained.process.kill()
    wait_for_three_copies(others, chunks)
    ana.assert_reads("photos", photos)


def test_released_programs_keep_working_when_their_relay_is_upgraded(internet, cluster):
    relay = Gateway(cluster, cluster.host, "relay", binaries=RELEASED)
    old = [Node(cluster, at_home(internet, name), binaries=RELEASED) for name in ("ben", "cat")]
    nodes = [*old, *relayed_volunteers(cluster, "dan")]
    for node in old:
        node.process.wait_for_log(REACHED_BY_RELAY)
    wait_for_relays(nodes, 1)
    users = [User(cluster, at_home(internet, "old"), RELEASED), User(cluster, at_home(internet, "new"))]
    gateway = Gateway(cluster, Server(internet, "gateway"), binaries=RELEASED)
    photos = random_files()
    # The released relay gives each node its own port.
    assert len({address for node in nodes for address in node.addresses("relay")}) == len(nodes)
    users[1].put("before", photos, "--durability=3")

    relay.process.kill()
    wait_for_relays(nodes, 0)
    Gateway(cluster, cluster.host, "relay")
    shared = [[f"https://{cluster.names[0]}:{RELAY_PORT}"]] * len(nodes)
    wait_for(lambda: [node.addresses("relay") for node in nodes], lambda current: current == shared, pause=1)
    cluster.wait_until_two_nodes_may_fail()
    for user in users:
        user.assert_reads("before", photos)
        user.put(user.host.name, random_files(), "--durability=3")
    gateway.request("PUT", "note", b"hello")
    assert gateway.request("GET", "note") == b"hello"
    assert gateway.request("GET", "before/file-0") == photos["file-0"]
