"""Slow and busy lines, and replicas at home."""

import time

from cluster import REPLICA_PORTS, Cluster
from network import at_home
from programs import NODE_PORT, User, join, open_volunteers
from support import TIMEOUT, random_files, wait_for

SLOW_RAFT = {"raft.heartbeat_interval": "500ms", "raft.election_timeout_min": "5s", "raft.election_timeout_max": "8s"}


def replica_hosts(internet, hairpin):
    hosts = [at_home(internet, name, hairpin=hairpin) for name in ("ana", "ben", "cat")]
    for host in hosts:
        host.site.forward(host, NODE_PORT, *REPLICA_PORTS)
        host.site.line.delay_ms = 10
    return hosts


def wait_for_three_voters(cluster):
    """Returns the status of the cluster."""

    def has_three_voters(status):
        return sum(member["role"] == "voter" for member in status["members"]) == 3

    return wait_for(lambda: cluster.query("cluster", "status"), has_three_voters)


def repeat_after_stall(line, action):
    """Repeats a failed action only if the test machine has stalled meanwhile, which lengthens the round trip."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        stalls = line.stalls
        try:
            return action()
        except AssertionError:
            if line.count_stalls() == stalls or time.monotonic() > deadline:
                raise


def test_default_flags_work_at_a_round_trip_of_1200_ms(internet, cluster):
    open_volunteers(cluster, "ben", "cat", "dan")
    ana = User(cluster, at_home(internet, "ana"))
    line = ana.host.site.line
    line.delay_ms = 600
    note = random_files(count=1, size=2_000)
    repeat_after_stall(line, lambda: ana.put("note", note))
    assert "note" in repeat_after_stall(line, lambda: ana.run("file", "list"))
    repeat_after_stall(line, lambda: ana.assert_reads("note", note))


def test_replicas_form_a_cluster_without_hairpin_nat(internet):
    hosts = replica_hosts(internet, hairpin=False)
    cluster = Cluster(*hosts, settings=SLOW_RAFT)
    wait_for_three_voters(cluster)
    join(cluster, hosts)
    dan = User(cluster, at_home(internet, "dan"))
    photos = random_files()
    dan.put("photos", photos, "--durability=3")
    dan.assert_reads("photos", photos)


def test_download_through_long_queues_causes_at_most_one_election(internet):
    hosts = replica_hosts(internet, hairpin=True)
    cluster = Cluster(*hosts)
    wait_for_three_voters(cluster)
    join(cluster, hosts)
    dan = User(cluster, at_home(internet, "dan"))
    film = random_files(count=1, size=15 << 20)
    dan.put("film", film, "--durability=3", "--chunk-size=1MiB")

    lines = [host.site.line for host in hosts]
    for line in lines:
        line.up_mbits = 3
        line.queue_ms = 500
        line.stalls = 0
    first_term = wait_for_three_voters(cluster)["term"]
    dan.assert_reads("film", film)
    elections = wait_for_three_voters(cluster)["term"] - first_term
    # A stall of the test machine looks like a failed leader, so it rightly causes an election.
    stalls = max(line.count_stalls() for line in lines)
    print(f"{elections} elections, {stalls:.0f} stalls")
    assert elections <= 1 + stalls


def test_idle_leader_sends_less_than_600_mb_a_day(internet):
    hosts = replica_hosts(internet, hairpin=True)
    wait_for_three_voters(Cluster(*hosts))

    def busiest_line_per_day():
        began = time.monotonic()
        before = [host.site.line.sent_bytes for host in hosts]
        time.sleep(5)
        sent = max(host.site.line.sent_bytes - earlier for host, earlier in zip(hosts, before, strict=True))
        return sent * 86_400 / (time.monotonic() - began)

    # The pace of a LAN needs over 1,000 MB. It slows down once all replicas have measured their lines.
    sent = wait_for(busiest_line_per_day, lambda sent: sent < 600_000_000)
    print(f"the leader sends {sent / 1e6:.0f} MB a day")
