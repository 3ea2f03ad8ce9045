"""A volunteer limits their node, pauses it, and leaves."""

import itertools
import json
import time

from network import Host, Server, at_home
from programs import NODE_PORT, REACHED_DIRECTLY, Node, User, open_volunteers
from support import BINARIES, RELEASED, random_files, wait_for


def volunteer_with(cluster, name, *options):
    host = at_home(cluster.internet, name)
    host.site.forward(host, NODE_PORT)
    node = Node(cluster, host, *options)
    node.process.wait_for_log(REACHED_DIRECTLY)
    return node


def store(node, *arguments):
    return node.host.run([BINARIES / "store", *arguments, "--data", node.disk])


def status(node):
    return json.loads(store(node, "status", "--json"))


def state(node):
    """Returns the coordinator's answer. A node reports "unknown" if that takes more than four seconds."""
    return wait_for(lambda: status(node)["state"], lambda found: found != "unknown")


def test_limits_apply_to_the_line_but_not_to_the_lan(internet, cluster):
    rate = 500_000
    ben = volunteer_with(cluster, "ben", "--upload-rate=4Mbit/s", "--download-rate=500kB/s")
    line = ben.host.site.line
    ana = User(cluster, Server(internet, "ana"))
    files = random_files(count=2, size=1_000_000)

    began = time.monotonic()
    ana.put("files", files, "--durability=1")
    assert time.monotonic() - began > 2_000_000 / rate

    began = time.monotonic()
    on_line = line.sent_bytes
    counted = status(ben)["month"]["sent"]
    ana.assert_reads("files", files)
    on_line, counted = line.sent_bytes - on_line, status(ben)["month"]["sent"] - counted
    print(f"on the line: {on_line}, counted: {counted}")
    assert on_line / (time.monotonic() - began) < rate * 1.05
    assert 0.95 < counted / on_line < 1.1

    # A reader would also try the public address, but this router has no hairpinning.
    counted = status(ben)["month"]["sent"]
    User(cluster, Host(ben.host.site, "laptop")).assert_reads("files", files)
    assert status(ben)["month"]["sent"] - counted < 500_000


def test_released_client_leaves_a_node_that_is_short_of_traffic(internet, cluster):
    open_volunteers(cluster, "cat", "dan")
    ben = volunteer_with(cluster, "ben", "--monthly-traffic=10MB")
    files = random_files(count=8, size=300_000)
    ana = User(cluster, Server(internet, "ana"), RELEASED)
    ana.put("files", files, "--durability=3")
    ana.put("large", random_files(count=1, size=7_000_000))
    wait_for(lambda: status(ben)["allowance"], lambda allowance: allowance != "available")

    before = ben.host.site.line.sent_bytes
    ana.assert_reads("files", files)
    assert ben.host.site.line.sent_bytes - before < 300_000
    assert ben.metric("store_damaged_chunks_total") == 0


def test_count_of_traffic_is_saved_without_a_limit(internet, cluster):
    (ben,) = open_volunteers(cluster, "ben")
    ana = User(cluster, Server(internet, "ana"))
    file = ben.disk / "traffic"
    numbers = itertools.count()

    def saved_after_a_put():
        """Returns the received bytes that the file names."""
        ana.put(f"film-{next(numbers)}", random_files(count=1, size=5_000_000), "--durability=1")
        fields = file.read_text().split() if file.exists() else []
        return int(fields[4]) if fields else 0

    # A node also saves when its first month begins, so only a count that keeps growing shows the regular saves.
    first = wait_for(saved_after_a_put, lambda received: received > 0, pause=1)
    wait_for(saved_after_a_put, lambda received: received >= first + 10_000_000, pause=1)


def test_volunteer_pauses_and_leaves(internet, cluster):
    ben, *others = open_volunteers(cluster, "ben", "cat", "dan")
    files = random_files()
    ana = User(cluster, Server(internet, "ana"))
    ana.put("files", files, "--durability=3")
    others += open_volunteers(cluster, "eve")

    store(ben, "pause", "--for=2h")
    assert state(ben) == "paused"
    store(ben, "resume")
    assert state(ben) == "active"

    cluster.run("repair", "pause")
    assert "safe" not in store(ben, "leave", "--no-wait")
    assert state(ben) == "leaving"
    store(ben, "leave", "--cancel")
    assert state(ben) == "active"
    cluster.run("repair", "resume")

    chunks = ben.chunks()
    assert "safe to switch off" in store(ben, "leave")
    assert all(chunks <= node.chunks() for node in others)
    ben.process.kill()
    ana.assert_reads("files", files)


def test_last_node_that_stays_on_is_warned_when_it_leaves(internet, cluster):
    (ben,) = open_volunteers(cluster, "ben")
    for name in ("cat", "dan"):
        volunteer_with(cluster, name, "--away-for=1d")
    User(cluster, Server(internet, "ana")).put("files", random_files(), "--durability=3")
    volunteer_with(cluster, "eve", "--away-for=1d")
    assert "all_nodes_sleep" not in json.dumps(cluster.query("repair", "status"))

    assert "all remaining nodes may sleep" in store(ben, "leave", "--no-wait")
    wait_for(lambda: json.dumps(cluster.query("repair", "status")), lambda text: "all_nodes_sleep" in text)
