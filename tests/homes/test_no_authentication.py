"""Servers without authentication keep the internet out."""

import json
import signal

import pytest
from network import Home, Host, Server, at_home
from support import BINARIES, RELEASED, wait_for

FAST = {"SHUTDOWN_DELAY": "0s"}
REFUSED = "auth.trusted_networks"


def start_coordinator(host, env=None, binaries=BINARIES):
    process = host.start("coordinator", [binaries / "coordinator"], env, cwd=host.directory)
    process.wait_for_log("Coordinator ready")
    return process


def start_store(host, coordinator, *options):
    command = [BINARIES / "store", f"--coordinator={coordinator}:8080", "--data=disk", *options]
    return host.start("store", command, cwd=host.directory)


def stop(process):
    # After SIGTERM, a coordinator would wait for load balancers.
    process.send_signal(signal.SIGINT)
    process.wait()


def heartbeats(host):
    status, body = host.request("GET", "http://127.0.0.1:8090/api/v1/nodes")
    assert status == 200, body
    return {node["node_id"]: node["last_heartbeat"] for node in json.loads(body)["items"]}


def wait_for_new_heartbeats(host, count):
    before = heartbeats(host)
    assert len(before) == count
    wait_for(lambda: all(at != before[node] for node, at in heartbeats(host).items()))


def test_servers_without_configuration_listen_on_loopback(internet):
    home = Home(internet, "home")
    laptop, neighbour = Host(home, "laptop"), Host(home, "neighbour")
    coordinator = start_coordinator(laptop)
    start_store(laptop, "localhost").wait_for_log("Registered")
    for port in (8080, 8090, 8091, 9000):
        with pytest.raises(ConnectionRefusedError):
            neighbour.request("GET", f"http://{laptop.ip}:{port}/health")

    # The image sets nothing else.
    stop(coordinator)
    start_coordinator(laptop, {"DATA_PATH": "data", "COORDINATOR_IN_CONTAINER": "true"})
    name = internet.register_name("coordinator", [laptop.ip])
    assert neighbour.request("GET", f"http://{name}:8090/api/v1/files")[0] == 200


def test_public_addresses_are_refused_unless_they_are_trusted(internet):
    server, stranger, office = (Server(internet, name) for name in ("server", "stranger", "office"))
    start_coordinator(server, {"AUTH_MODE": "off", "AUTH_TRUSTED_NETWORKS": office.ip})
    start_store(server, "localhost", "--listen=0.0.0.0:9000").wait_for_log("Registered")
    server.start("gateway", [BINARIES / "gateway", "--listen=0.0.0.0:8070"]).wait_for_log("Gateway ready")
    for target in ("8090/api/v1/files", "8091/metrics", "8070/api/folder", "9000/metrics"):
        status, body = stranger.request("GET", f"http://{server.ip}:{target}")
        assert status == 403 and REFUSED in body.decode() and stranger.ip in body.decode(), target
        assert office.request("GET", f"http://{server.ip}:{target}")[0] == 200, target
    assert stranger.request("GET", f"http://[{server.ipv6}]:8090/api/v1/files")[0] == 403
    assert stranger.request("GET", f"http://{server.ip}:8091/ready")[0] == 200
    start_store(stranger, server.ip).wait_for_log(REFUSED)
    assert len(heartbeats(server)) == 1


def test_own_subnet_counts_as_private(internet):
    home = Home(internet, "home", ipv6=True)
    server, neighbour = Host(home, "server"), Host(home, "neighbour")
    start_coordinator(server, FAST | {"AUTH_MODE": "off"})
    assert neighbour.request("GET", f"http://[{server.ipv6}]:8090/api/v1/files")[0] == 200


def test_upgrade_keeps_registered_nodes_admitted(internet):
    server, rented, stranger = (Server(internet, name) for name in ("server", "rented", "stranger"))
    behind_nat = at_home(internet, "home")
    # The nodes join while their addresses are trusted. The upgraded coordinator has no settings.
    released = start_coordinator(server, {"AUTH_MODE": "off", "AUTH_TRUSTED_NETWORKS": "0.0.0.0/0"}, RELEASED)
    name = internet.register_name("rented", [rented.ip])
    for store in (
        start_store(rented, server.ip, "--id=store-1", f"--advertise={name}:9000", "--heartbeat=1s"),
        start_store(behind_nat, server.ip, "--heartbeat=1s"),
    ):
        store.wait_for_log("Registered")

    stop(released)
    upgraded = start_coordinator(server)
    assert "with public addresses are refused" in upgraded.log()
    wait_for_new_heartbeats(server, 2)
    # Nodes copy chunks from each other.
    assert behind_nat.request("GET", f"http://{rented.ip}:9000/metrics")[0] == 200
    assert stranger.request("GET", f"http://{rented.ip}:9000/metrics")[0] == 403
    # A short id can be guessed.
    assert stranger.request("POST", f"http://{server.ip}:8090/api/v1/nodes/store-1/heartbeat", "{}")[0] == 403


def test_port_for_replicas_admits_only_replicas(internet):
    one, two, stranger = (Server(internet, name) for name in ("one", "two", "stranger"))
    names = {host: internet.register_name(name, [host.ip]) for host, name in ((one, "one"), (two, "two"))}
    cluster = {"CLUSTER_REPLICAS": "2", "CLUSTER_PEERS": ",".join(f"{name}:8092" for name in names.values())}

    def start(host, name):
        env = {**FAST, **cluster, "REPLICA_NAME": name, "PEER_ADVERTISE": f"{host.ip}:8092"}
        return host.start("coordinator", [BINARIES / "coordinator"], env, cwd=host.directory)

    replicas = [start(one, "one"), start(two, "two")]
    for replica in replicas:
        replica.wait_for_log("Coordinator ready")
    start(stranger, "stranger")
    for replica in replicas:
        replica.wait_for_log("Refused a public address at the port for replicas")
    members = json.loads(one.request("GET", "http://127.0.0.1:8090/api/v1/cluster")[1])["members"]
    assert sorted(member["name"] for member in members) == ["one", "two"]
