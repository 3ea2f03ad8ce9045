"""What the status page says about nodes and policies."""

import re

import pytest
from support import BINARIES, User

from lib.deployment import deployed

FAST = [
    f"coordinator.{setting}"
    for setting in ("heartbeat_interval=1s", "heartbeat_flush=200ms", "node_inactive_after=10s")
]


@pytest.fixture
def failing():
    """A cluster that soon notices a dead node."""
    with deployed(BINARIES, *FAST, is_secure=True) as network:
        yield network


def sign_in(page, network):
    page.get(network.run("coordinator", "token", "sign-in", *network.operator).strip())
    page.shows("Storage nodes")


def preview(page, folder, fill):
    page.press("Add a policy…")
    page.fill("Folder", folder)
    fill()
    page.press("Show the effect")
    page.shows("Afterwards:")
    text = page.text()
    page.picture("policy-effect")
    page.press("Cancel")
    return text


def test_empty_secure_cluster_says_how_to_invite_a_node(page):
    with deployed(BINARIES, is_secure=True, nodes=0) as network:
        sign_in(page, network)
        page.shows("run coordinator node invite NAME. Then run sudo store join INVITATION /mnt/disk")
        assert "store --coordinator" not in page.text()
        page.picture("no-nodes")


def test_preview_of_a_policy_warns_of_what_will_not_hold(page, network, user, tmp_path):
    user.put("a.txt", bytes(1000))
    (tmp_path / "secret.txt").write_text("secret")
    network.run("coordinator", "key", "create", "own.key")
    network.command("file", "put", str(tmp_path / "secret.txt"), f"--to={user.folder}", "--encryption-key=own.key")
    sign_in(page, network)
    page.press("Policies")

    five = preview(page, user.folder, lambda: page.fill("Copies", "5"))
    assert "5 copies need 5 nodes, but the network has 3." in five
    assert "Repair will copy" not in five
    assert "the loss of one node or disk destroys" in preview(page, user.folder, lambda: page.fill("Copies", "1"))
    public = preview(page, user.folder, lambda: page.choose("Public", "Yes, except files with an own key"))
    assert "Files that stay private, because they are encrypted with an own key: 1." in public


def test_drain_that_waits_is_not_called_impossible(page, failing):
    failing.command("repair", "pause")
    failing.command("node", "drain", "store-0", "--force")
    sign_in(page, failing)
    page.shows("Not finished yet: repair is paused")
    page.press("store-0")
    page.shows("its drain has not finished yet")


def test_answers_stay_true_while_nodes_die(page, failing):
    user = User.new(failing, failing.add_gateway())
    user.put("photos/", b"")
    user.put("photos/a.jpg", bytes(5000))
    sign_in(page, failing)
    page.shows("any 2 nodes")

    def is_settled():
        text = page.text()
        assert "only one copy" not in text
        return "degraded" in text and "any 1 node" in text and "Storage nodes are inactive" in text

    failing.nodes[0].kill()
    page.until(is_settled, "the new answers")
    page.shows("A node whose access was revoked cannot return without a new invitation.")
    page.press("store-0")
    page.shows("is inactive and stores 1 copy")
    assert not re.search(r"\d bytes|incarnation|Uptime", page.text())
    page.picture("dead-node")
    page.press("Close")

    for node in failing.nodes[1:]:
        node.kill()
    page.shows("0 of 3 active")
    page.shows("file is unavailable")
    page.until(lambda: "at most" not in page.text(), "no hope for healthy files")
    page.picture("all-dead")
