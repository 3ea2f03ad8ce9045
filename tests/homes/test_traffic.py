"""The bytes that cross a volunteer's line."""

import pytest
from network import Server, at_home
from programs import Gateway, User, open_volunteers, sent_by
from support import random_files, wait_for

MIB = 1 << 20


def test_audits_move_no_whole_chunks(internet, cluster):
    nodes = open_volunteers(cluster, "ben", "cat", "dan", "eve")
    User(cluster, Server(internet, "ana")).put("films", random_files(count=2, size=4 * MIB), "--durability=3")
    cluster.wait_until_two_nodes_may_fail()

    def audits():
        return sum(node.metric('store_tasks_total{result="done",type="verify"}') for node in nodes)

    audits_before = audits()
    sent_before = sent_by(nodes)
    wait_for(audits, lambda count: count >= audits_before + 4, pause=1)
    # One download of a chunk would exceed this.
    assert sent_by(nodes) - sent_before < 3 * MIB


@pytest.mark.needs_cpu
def test_slow_node_sends_little_of_a_download(internet, cluster):
    *_, slow = open_volunteers(cluster, "ben", "cat", "dan")
    film = random_files(count=1, size=24 * MIB)
    photos = random_files(count=12, size=1_000_000)
    uploader = User(cluster, Server(internet, "uploader"))
    uploader.put("film", film, "--durability=3")
    uploader.put("photos", photos, "--durability=3")
    slow.host.site.line.up_mbits = 1
    ana = User(cluster, at_home(internet, "ana"))
    gateway = Gateway(cluster, ana.host)

    # A node that is chosen at random would send a third of each.
    before = sent_by([slow])
    ana.assert_reads("film", film)
    assert sent_by([slow]) - before < 3 * MIB

    before = sent_by([slow])
    for name, content in photos.items():
        assert gateway.request("GET", f"photos/{name}") == content
    assert sent_by([slow]) - before < 2_000_000
