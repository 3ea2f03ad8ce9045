"""A laptop that sleeps at night."""

import signal
import time

from cluster import Cluster
from network import Server, at_home
from programs import NODE_PORT, REACHED_DIRECTLY, Node, User, open_volunteers, sent_by
from support import random_files, wait_for

FILE_SIZE = 1_000_000
# Seconds. Several times the delays below, so that repair would have copied everything.
NIGHT = 5
TIMERS = {
    "coordinator.repair_delay": "1s",
    "coordinator.repair_delay_few": "1s",
    "coordinator.repair_delay_last": "1s",
}


def test_night_costs_less_than_a_quarter_of_the_bytes_on_the_laptop(internet):
    cluster = Cluster(Server(internet, "server"), settings=TIMERS)
    host = at_home(internet, "laptop")
    host.site.forward(host, NODE_PORT)
    laptop = Node(cluster, host, "--away-for=1h")
    nodes = [laptop, *open_volunteers(cluster, "ben", "cat", "dan")]
    laptop.process.wait_for_log(REACHED_DIRECTLY)
    files = random_files(count=12, size=FILE_SIZE)
    User(cluster, Server(internet, "ana")).put("photos", files, "--durability=3")
    cluster.wait_until_two_nodes_may_fail()

    held, before = len(laptop.chunks()) * FILE_SIZE, sent_by(nodes)
    laptop.process.send_signal(signal.SIGSTOP)
    wait_for(cluster.problems, lambda found: laptop.id in found.get("nodes_asleep", ""), pause=1)
    time.sleep(NIGHT)
    cluster.wait_for_status(lambda status: status.can_read == "yes" and "any 1 node" in status.may_fail)
    assert "nodes_dead" not in cluster.problems()
    laptop.process.send_signal(signal.SIGCONT)
    cluster.wait_until_two_nodes_may_fail()

    cost = sent_by(nodes) - before
    print(f"on the laptop: {held}, sent: {cost}")
    assert cost < held / 4
