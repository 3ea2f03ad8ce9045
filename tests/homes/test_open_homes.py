"""Nodes with several addresses, of which each caller reaches only some."""

import pytest
from cluster import Cluster
from network import Home, Host, Server, at_home
from programs import NODE_PORT, Gateway, User, join, open_volunteers, wait_for_three_copies
from support import RELEASED, random_files, wait_for


def test_laptop_without_hairpin_nat_reads_from_its_lan(cluster):
    ana, _, _ = open_volunteers(cluster, "ana", "ben", "cat", subnet=1)
    laptop = User(cluster, Host(ana.host.site, "laptop"))
    photos = random_files(count=16, size=250_000)
    size = sum(map(len, photos.values()))
    laptop.put("photos", photos, "--durability=3")
    line = ana.host.site.line
    assert line.sent_bytes > size
    cluster.wait_until_two_nodes_may_fail()

    def bytes_for_a_download():
        before = line.received_bytes
        laptop.assert_reads("photos", photos)
        return line.received_bytes - before

    # Audits use the line too, and a client turns to other nodes if the nearest one stalls.
    downloads = sorted(bytes_for_a_download() for _ in range(5))
    assert downloads[1] < size / 4, downloads


def test_drain_works_among_homes_with_equal_lan_addresses_and_no_hairpin_nat(cluster):
    ana, ben, cat = open_volunteers(cluster, "ana", "ben", "cat", subnet=1)
    assert ana.host.ip == ben.host.ip == cat.host.ip
    laptop = User(cluster, Host(ana.host.site, "laptop"))
    photos = random_files()
    laptop.put("photos", photos, "--durability=3")
    cluster.wait_until_two_nodes_may_fail()
    assert "shared_address" not in cluster.problems()

    (dan,) = open_volunteers(cluster, "dan", subnet=1)
    chunks = ana.chunks()
    cluster.run("node", "drain", ana.id, "--wait")
    wait_for_three_copies([ben, cat, dan], chunks)
    # The LAN address of each remaining node leads the laptop to the drained one.
    laptop.assert_reads("photos", photos)


def test_client_without_ipv6_reads_from_dual_stack_nodes(internet):
    cluster = Cluster(Server(internet, "server"), addresses_of=lambda host: [host.ipv6, host.ip], encrypts=False)
    hosts = [at_home(internet, name, ipv6=True) for name in ("ben", "cat", "dan")]
    for host in hosts:
        host.site.forward(host, NODE_PORT)
    # The third volunteer does not know that IPv6 has its own firewall.
    for host in hosts[:2]:
        host.site.open_ipv6(host, NODE_PORT)
    nodes = join(cluster, hosts)
    public_ipv4 = [f"https://{host.site.public_ip}:{NODE_PORT}" for host in hosts]
    wait_for(lambda: [node.record()["addresses"][0] for node in nodes], lambda first: first == public_ipv4)
    wait_for(nodes[0].record, lambda record: f"https://[{hosts[0].ipv6}]:{NODE_PORT}" in record["addresses"])

    photos = random_files()
    User(cluster, at_home(internet, "ana", ipv6=True)).put("photos", photos, "--durability=3")
    cluster.wait_until_two_nodes_may_fail()
    office = at_home(internet, "office")
    User(cluster, office).assert_reads("photos", photos)
    User(cluster, office, RELEASED).assert_reads("photos", photos)


@pytest.mark.parametrize("silently", [False, True], ids=["reset", "silent"])
def test_no_request_fails_after_a_home_gets_a_new_address(internet, cluster, silently):
    # With only two nodes, each upload needs both.
    ben, cat = open_volunteers(cluster, "ben", "cat")
    gateway = Gateway(cluster, at_home(internet, "ana"))
    files = random_files(count=3)

    def store_and_read(folder):
        for name, content in files.items():
            # New content, so that it travels to the nodes.
            unique = folder.encode() + content
            gateway.request("PUT", f"{folder}/{name}", unique)
            assert gateway.request("GET", f"{folder}/{name}") == unique

    store_and_read("before")
    gateway.host.site.renumber(silently)
    store_and_read("gateway-renumbered")

    home = ben.host.site
    home.renumber(silently)
    new_address = f"https://{home.public_ip}:{NODE_PORT}"
    wait_for(lambda: ben.addresses("direct"), lambda addresses: addresses == [new_address])
    store_and_read("node-renumbered")
    assert ben.chunks() == cat.chunks()


def test_network_within_one_lan_is_healthy(internet):
    home = Home(internet, "ana")
    cluster = Cluster(Host(home, "server"), addresses_of=lambda host: [host.ip])
    nodes = join(cluster, [Host(home, name) for name in ("attic", "cellar", "study")])
    laptop = User(cluster, Host(home, "laptop"))
    photos = random_files()
    laptop.put("photos", photos, "--durability=3")
    laptop.assert_reads("photos", photos)

    cluster.wait_until_two_nodes_may_fail()
    cluster.wait_for_status(lambda status: status.can_store.startswith("yes"))
    assert "nodes_local" not in cluster.problems()
    for node in nodes:
        assert "advice" not in node.record()


def test_old_connections_do_not_hide_that_a_forwarding_was_removed(internet, cluster):
    ben, _, _ = open_volunteers(cluster, "ben", "cat", "dan")
    User(cluster, at_home(internet, "ana")).put("photos", random_files(), "--durability=3")
    cluster.wait_until_two_nodes_may_fail()
    wait_for(lambda: {"cat", "dan"} & set(ben.record()["routes"][0]["reached_by"]), pause=1)

    ben.host.site.stop_forwarding()
    wait_for(cluster.problems, lambda found: ben.id in found.get("nodes_unreachable", ""), pause=1)
    assert "any 2 nodes" not in cluster.status().may_fail
    assert "forward" in ben.record()["advice"]
