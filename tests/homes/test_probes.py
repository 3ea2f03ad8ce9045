"""What the probes of relays and storage nodes tell a load balancer or a rollout."""

import socket
import time
from pathlib import Path
from urllib.parse import urlsplit

from network import Home, Host, Server
from programs import METRICS, NODE_PORT, Gateway, relayed_volunteers
from support import BINARIES, wait_for

DNS_TTL = 5


def probe(host, url):
    """Returns the status and the body, or status 0 without an answer."""
    try:
        status, body = host.request("GET", url)
    except ConnectionError:
        return 0, ""
    return status, body.decode()


def test_relay_stays_ready_without_coordinators_but_does_not_become_ready(internet, cluster):
    relay = Gateway(cluster, cluster.host, "relay")
    (ben,) = relayed_volunteers(cluster, "ben")
    address = urlsplit(ben.addresses("relay")[0])
    cluster.host.processes[0].kill()
    relay.process.wait_for_log("No coordinator checks nodes for the relay")
    assert probe(relay.host, f"http://{METRICS}/ready")[0] == 200

    other = Server(internet, "other")
    assert other.request("GET", f"https://{address.netloc}/live", tls=ben.tls())[0] == 200

    other.start("relay", [BINARIES / "gateway", "relay", "--metrics-listen", METRICS], cluster.client_env)
    assert wait_for(lambda: probe(other, f"http://{METRICS}/ready")[0]) == 503


def test_relay_answers_probes_over_ipv6_and_starts_without_it(internet, cluster):
    command = [BINARIES / "gateway", "relay", "--metrics-listen=[::]:8073", "--relay-listen=[::]:9400"]
    both = Server(internet, "both")
    both.start("relay", command, cluster.client_env).wait_for_log("Relay ready")
    for host in (both.ip, f"[{both.ipv6}]"):
        wait_for(lambda host=host: probe(both, f"http://{host}:8073/ready")[0] == 200)

    old = Server(internet, "old")
    library = old.directory / "no_ipv6.so"
    old.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("no_ipv6.c")])
    old.start("relay", command, cluster.client_env | {"LD_PRELOAD": library}).wait_for_log("Relay ready")
    wait_for(lambda: probe(old, f"http://{old.ip}:8073/ready")[0] == 200)
    assert probe(old, f"http://[{old.ipv6}]:8073/ready")[0] == 0
    with old.network():
        socket.create_connection((old.ip, 9400)).close()


def test_node_is_ready_once_it_has_registered_and_its_name_has_led_to_it_for_the_dns_ttl(internet):
    # The router's forwarding stands for a DNS record, which changes some time after a pod is replaced.
    home = Home(internet, "cluster", hairpin=True)
    server, other, pod = (Host(home, name) for name in ("server", "other", "pod"))
    name = internet.register_name("store", [home.public_ip])
    store = [BINARIES / "store", "--data=disk", f"--coordinator=http://{server.ip}:8080", "--heartbeat=1s"]
    ready = f"http://127.0.0.1:{NODE_PORT}/ready"

    def wait_for_reason(text):
        def reason():
            status, body = probe(pod, ready)
            assert status != 200
            return body

        wait_for(reason, lambda body: text in body, pause=0.1)

    other.start("store", store, cwd=other.directory)
    pod.start("store", [*store, f"--advertise={name}:{NODE_PORT}", f"--dns-ttl={DNS_TTL}s"], cwd=pod.directory)
    wait_for_reason("no coordinator")
    # Without any configuration, it would listen only on loopback.
    (server.directory / "config.yaml").touch()
    coordinator = server.start("coordinator", [BINARIES / "coordinator"], cwd=server.directory)
    wait_for_reason("does not lead to this node")
    wait_for(lambda: probe(other, ready)[0] == 200)

    # Another pod has the old address now.
    home.forward(other, NODE_PORT)
    wait_for_reason("another server answers there")

    home.stop_forwarding()
    changed = time.monotonic()
    home.forward(pod, NODE_PORT)
    wait_for(lambda: probe(pod, ready)[0] == 200, pause=0.1)
    assert time.monotonic() - changed >= DNS_TTL

    coordinator.kill()
    pod.processes[0].wait_for_log("No coordinator accepts heartbeats")
    assert probe(pod, ready)[0] == 200
