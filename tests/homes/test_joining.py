"""Named invitations, and credentials that outlast slips and disks."""

import json
import shutil
import subprocess
from contextlib import contextmanager

import pytest
from cluster import TIMERS, Cluster
from network import Server, at_home
from programs import REACHED_BY_RELAY, REACHED_DIRECTLY, Gateway, User
from support import BINARIES, random_files, wait_for

RENEWED = "Renewed the certificate"


@pytest.fixture
def hasty_cluster(internet):
    """Its nodes renew their certificates every few seconds."""
    timers = TIMERS | {"coordinator.node_inactive_after": "12s"}
    return Cluster(Server(internet, "server"), timers=timers, settings={"tls.node_cert_validity": "10s"})


def invite(cluster, *arguments):
    return cluster.run("node", "invite", f"--coordinator={cluster.names[0]}:8080", *arguments).strip()


def join(host, invitation):
    return host.start("store", [BINARIES / "store", "join", invitation, host.directory, "--foreground"])


def refusal(host, invitation):
    process = join(host, invitation)
    assert process.wait(60) != 0
    return process.log()


def start(host, invitation, *options):
    command = [BINARIES / "store", "--data", host.directory / "disk", *options]
    return host.start("store", command, {"STORE_JOIN": invitation})


def token_on(host):
    return json.loads((host.directory / "zephyrfs/join/node.json").read_text())["token"]


def revoke(cluster, token_id):
    cluster.run("token", "revoke", token_id)


def test_name_is_the_id_and_the_zone_and_no_other_machine_can_take_it(internet, cluster):
    ben = Server(internet, "one")
    first = invite(cluster, "ben")
    repeated = invite(cluster, "ben")
    node = join(ben, first)
    node.wait_for_log("Registered")
    release = ben.run([BINARIES / "store", "--version"]).split()[1]
    _, row = cluster.run("node", "list").splitlines()
    assert row.split()[:3] == ["ben", "active", "ben"]
    assert row.split()[-1] == release

    # The slip is refused even while the node is off.
    node.kill()
    token = token_on(ben)
    cat = Server(internet, "two")
    for invitation in (repeated, invite(cluster, "ben")):
        assert "its id is taken" in refusal(cat, invitation)
    join(ben, repeated).wait_for_log(REACHED_DIRECTLY)
    assert token_on(ben) == token
    assert "Reachable   directly" in ben.run([BINARIES / "store", "status", "--data", ben.directory])


def test_withdrawn_invitation_leaves_the_credentials_and_a_revoked_node_returns_by_name(internet, cluster):
    ben = Server(internet, "one")
    node = join(ben, invite(cluster, "ben", "--zone=attic"))
    node.wait_for_log("Registered")
    node.kill()
    token = token_on(ben)

    withdrawn = invite(cluster, "--node=ben")
    (listed,) = [row for row in cluster.query("token", "list")["items"] if row.get("uses_left")]
    revoke(cluster, listed["id"])
    node = join(ben, withdrawn)
    node.wait_for_log("Registered")
    node.kill()
    assert token_on(ben) == token

    revoke(cluster, token.split("_")[1])
    join(ben, invite(cluster, "ben")).wait_for_log("Registered")
    assert token_on(ben) != token
    assert cluster.query("node", "show", "ben")["capabilities"]["zone"] == "attic"


def test_disk_that_is_replaced_while_the_node_runs_gets_the_credentials(internet, cluster):
    ben = Server(internet, "one")
    invitation = invite(cluster, "ben")
    node = start(ben, invitation)
    node.wait_for_log(RENEWED)
    node.wait_for_log("Registered")
    disk = ben.directory / "disk"
    disk.rename(ben.directory / "broken")
    disk.mkdir()
    (disk / "new-disk").touch()
    wait_for((disk / "join/node.json").exists)
    node.kill()
    start(ben, invitation).wait_for_log("Registered")


def test_state_directory_keeps_the_credentials_while_the_node_is_off(internet, cluster):
    ben = Server(internet, "one")
    invitation = invite(cluster, "ben")
    node = start(ben, invitation, "--state-dir", ben.directory / "state")
    node.wait_for_log("Registered")
    node.kill()
    shutil.rmtree(ben.directory / "disk")
    start(ben, invitation, "--state-dir", ben.directory / "state").wait_for_log("Registered")
    wait_for((ben.directory / "disk/join/node.json").exists)


@contextmanager
def small_disk(path):
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "disk", path], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


def fill(path, resource):
    """Leaves no bytes or no inodes, whatever the node frees later."""
    limit = {"bytes": "size=2m", "inodes": "nr_inodes=400"}[resource]
    subprocess.run(["mount", "-o", f"remount,{limit}", path], check=True)
    with pytest.raises(OSError, match="No space left"):
        for number in range(1000):
            (path / f"filler-{number}").write_bytes(bytes(4096 if resource == "bytes" else 0))


@pytest.mark.parametrize("resource", ["bytes", "inodes"])
def test_node_with_a_full_disk_serves_beyond_the_end_of_its_certificate(internet, hasty_cluster, resource):
    ben = Server(internet, "one")
    invitation = invite(hasty_cluster, "ben")
    ana = User(hasty_cluster, Server(internet, "ana"))
    files = random_files(count=1)
    with small_disk(ben.directory / "disk"):
        node = start(ben, invitation)
        node.wait_for_log(REACHED_DIRECTLY)
        node.wait_for_log("Registered")
        ana.put("files", files, "--durability=1")
        fill(ben.directory / "disk", resource)
        node.wait_for_log("Cannot update a copy of the credentials")
        # Three renewals take the lifetime of a certificate.
        renewals = node.log().count(RENEWED)
        wait_for(lambda: node.log().count(RENEWED) > renewals + 3)
        ana.assert_reads("files", files)

        node.kill()
        node = start(ben, invitation)
        node.wait_for_log(REACHED_DIRECTLY)
        node.wait_for_log("Registered")
        ana.assert_reads("files", files)


def test_relayed_node_returns_after_its_certificate_and_its_registration_have_ended(internet, hasty_cluster):
    Gateway(hasty_cluster, hasty_cluster.host, "relay")
    ben = at_home(internet, "one")
    invitation = invite(hasty_cluster, "ben")
    node = join(ben, invitation)
    node.wait_for_log("Registered")
    node.kill()
    # This takes longer than its certificate lasts.
    wait_for(lambda: hasty_cluster.query("node", "show", "ben")["status"] == "inactive")
    hasty_cluster.run("node", "unregister", "ben", "--force")

    join(ben, invitation).wait_for_log(REACHED_BY_RELAY)
    wait_for(lambda: hasty_cluster.query("node", "show", "ben")["status"] == "active")
