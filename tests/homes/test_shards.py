"""Erasure coding on home lines."""

from cluster import Cluster
from network import Server, at_home
from programs import RELAY_PORT, Gateway, User, open_volunteers, relayed_volunteers, sent_by
from support import RELEASED, random_files, wait_for

FILES = 4
FILE_SIZE = 1_000_000


def test_conversion_costs_what_its_dry_run_says_and_all_clients_read_through_a_relay(internet):
    relay = Server(internet, "relay")
    # A slow upload can leave a surplus copy, and a conversion waits until that is gone.
    settings = {"coordinator.gc_grace": "1s", "coordinator.trim_after": "0s"}
    env = {"GRPC_RELAYS": f"{relay.ip}:{RELAY_PORT}"}
    cluster = Cluster(Server(internet, "server"), env=env, settings=settings, encrypts=False)
    Gateway(cluster, relay, "relay")
    nodes = [*open_volunteers(cluster, "ben", "cat"), *relayed_volunteers(cluster, "dan", "eve")]
    files, size = random_files(FILES, FILE_SIZE), FILES * FILE_SIZE
    ana = User(cluster, at_home(internet, "ana"))
    ana.put("videos", files, "--durability=3")
    cluster.wait_until_two_nodes_may_fail()
    wait_for(lambda: sum(len(node.chunks()) for node in nodes), lambda copies: copies == 3 * FILES)

    def cost_of(action):
        before = sent_by(nodes)
        action()
        return (sent_by(nodes) - before) / size

    def convert():
        cluster.run(*policy)
        wait_for(lambda: ["." in name for node in nodes for name in node.chunks()], lambda found: found == [True] * 16)

    policy = ["policy", "set", "videos/", "--data-shards=2"]
    foreseen = cluster.query(*policy, "--dry-run")["effect"]["conversion_traffic"] / size
    conversion = cost_of(convert)
    cluster.wait_until_two_nodes_may_fail()
    current = cost_of(lambda: ana.assert_reads("videos", files))
    released = cost_of(lambda: User(cluster, ana.host, RELEASED).assert_reads("videos", files))
    print(f"sent per byte: conversion {conversion:.2f} of {foreseen:.2f}, read {current:.2f}, released {released:.2f}")
    assert conversion < foreseen * 1.3
    assert current < 1.5
    assert released < 1.5

    # Only the closed homes are left.
    for node in nodes[:2]:
        node.process.kill()
    ana.assert_reads("videos", files)
