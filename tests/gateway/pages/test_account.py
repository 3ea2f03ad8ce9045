"""Signing in, and what the operator does for people."""

import json
import re
import subprocess

import requests
from browser import browser
from support import BINARIES, MIB, User

from lib.deployment import deployed
from lib.launcher import free_ports, wait_for


def test_new_user_pastes_her_token_file_and_uploads_to_her_folder(page, network, gateway, user, tmp_path):
    network.command("policy", "set", user.folder, "--quota=1MiB")
    page.get(gateway.http)
    page.shows("Sign in")
    page.picture("sign-in")
    page.fill("Token, or the text of its file", json.dumps({"success": True, "token": user.token}))
    page.press("Sign in")
    page.shows("0 B of 1.0 MiB used")
    page.shows("This folder is empty")
    assert page.text().count(user.folder[:-1]) == 2, "her name and her folder"
    page.picture("empty")
    (tmp_path / "first.jpg").write_bytes(bytes(1024))
    (tmp_path / "large.bin").write_bytes(bytes(3 * MIB))
    page.drop(tmp_path / "first.jpg", tmp_path / "large.bin")
    page.shows("“large.bin”: The file is larger than the space that is left for it.")
    page.shows("1.0 KiB of 1.0 MiB used")
    assert user.ids() == ["first.jpg"]
    page.picture("upload-failed")

    page.switch_to.new_window("tab")
    page.get(gateway.http)
    page.lists("first.jpg")
    page.press("Sign out")
    page.switch_to.window(page.window_handles[0])
    page.shows("Choose the token file")


def test_page_offers_only_what_is_permitted_and_explains_a_revocation(page, network, gateway, user):
    user.put("a.txt")
    viewer = network.command("token", "create", "vera", "--role=viewer", f"--prefix={user.folder}")
    page.get(f"{gateway.http}/#token={viewer['token']}")
    page.press("Actions for a.txt")
    assert page.text() == "a.txt Download Share Versions and health"
    page.press("Close", "More…")
    assert not re.search("Upload|New folder", page.text())
    page.press("Close")
    assert not page.find("Upload files")
    assert viewer["token"] not in page.current_url

    page.get(user.link)
    page.shows("You are signed in as vera.")
    page.press("Cancel")
    page.shows("vera")
    network.command("token", "revoke", viewer["id"])
    page.shows("This sign-in or link is not valid any more.")
    page.get(user.link)
    page.shows("Upload files")


def test_list_shows_the_health_of_files(page):
    fast = ["heartbeat_interval=1s", "heartbeat_flush=200ms", "node_inactive_after=10s"]
    with deployed(BINARIES, *(f"coordinator.{setting}" for setting in fast), is_secure=True) as network:
        user = User.new(network, network.add_gateway())
        user.put("notes.txt")
        page.get(user.link)
        page.shows("healthy")
        network.nodes[0].kill()
        page.shows("degraded")
        page.picture("degraded")
        page.press("Actions for notes.txt", "Versions and health")
        page.shows("is degraded")


def test_operator_manages_people_without_a_shell(page, tmp_path):
    [port] = free_ports(1)
    with deployed(BINARIES, f"http.file_manager_url=http://127.0.0.1:{port}", is_secure=True) as network:
        network.start("gateway", f"--listen=127.0.0.1:{port}", network.operator[0], ready="Gateway ready")
        page.get(network.run("coordinator", "token", "sign-in", *network.operator).strip())
        page.press("People", "Add a user…")
        assert "token=" not in page.current_url
        page.fill("Name", "Ben")
        page.fill("Quota", "2")
        page.press("Add the user")
        page.shows("Write the size with a unit")
        page.fill("Quota", "2 GiB")
        page.picture("add-user")
        page.press("Add the user")
        link = page.value("Sign-in link")
        page.picture("user-link")
        page.press("Close")
        page.shows("Ben Read and write: Ben/ (0 B of 2.0 GiB)")
        page.picture("people")

        page.press("Close", "Policies", "Edit… Ben/")
        assert page.value("Keep deleted files for") == ""
        page.fill("Keep deleted files for", "7d")
        page.picture("policy")
        page.press("Show the effect")
        page.shows("Afterwards: quota 2.0 GiB, deleted files kept for 7d")
        assert network.command("policy", "list")["items"][0]["keep_deleted"] == ""
        page.press("Apply")
        page.shows("0 B of 2.0 GiB used, deleted files kept for 7d")
        page.picture("policies")

        with browser(tmp_path / "ben") as ben:
            ben.get(link)
            ben.shows("0 B of 2.0 GiB used Ben")
            assert not ben.find("Network status")
            page.press("Close", "People", "New link… Ben", "Create the link")
            page.value("Sign-in link")
            page.press("Close")
            page.shows("2 credentials")
            page.press("Revoke… first link of Ben")
            page.press("Revoke")
            ben.shows("not valid any more")
        page.shows("1 credential")
        page.press("Close", "Policies", "Remove… Ben/", "Show the effect", "Apply")
        wait_for(lambda: not network.command("policy", "list")["items"], "the removal")
        page.press("Close", "File manager")
        page.shows("Upload files")
        page.press("Network status")
        page.shows("Storage nodes")


def test_only_operators_get_a_link_for_signing_in(network, user):
    caller = requests.get(
        f"{network.endpoint}/api/v1/caller", headers={"Authorization": f"Bearer {user.token}"}, verify=network.ca
    ).json()
    assert (caller["readable"], caller["writable"], caller["is_operator"]) == ([user.folder], [user.folder], False)
    command = [BINARIES / "coordinator", "token", "sign-in", network.operator[0]]
    refused = subprocess.run(
        command, env={**network.environment, "COORDINATOR_TOKEN": user.token}, capture_output=True, check=False
    )
    assert (refused.returncode, refused.stdout) == (2, b"")
