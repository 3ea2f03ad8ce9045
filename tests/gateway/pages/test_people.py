"""Users on the status page, and their devices and keys in the file manager."""

import subprocess
import uuid

import pytest
import requests
from browser import browser
from support import BINARIES, MIB, User, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for


@pytest.fixture
def name():
    return f"ben-{uuid.uuid4().hex[:6]}"


def open_people(page, network):
    page.get(network.run("coordinator", "token", "sign-in", *network.operator).strip())
    page.press("People")


def fill_in_user(page, gateway, name):
    page.press("Add a user…")
    page.fill("Name", name)
    page.fill("Address of the file manager", gateway.http)


def test_name_of_a_removed_user_needs_an_answer_about_the_files(page, network, gateway, name):
    ben = User.added(network, gateway, name)
    # Without files, a page of these is empty.
    for number in range(101):
        ben.put(f"left/{number}/", b"")
    ben.put("left/secret.txt")
    open_people(page, network)
    page.press(f"Remove… {name}", "Remove the user")
    page.shows("Choose what happens to the files.")
    page.choose("The files", "Keep them")
    page.picture("remove-user")
    page.press("Remove the user")
    page.until(lambda: name not in page.text(), "the removal")
    assert ben.content("left/secret.txt") is None

    fill_in_user(page, gateway, name)
    page.press("Add the user")
    page.shows(f"The folder {name}/ has files, which the new user would see.")
    assert name not in [user["name"] for user in network.command("user", "list")["items"]]
    page.press("Add the user")
    page.value("Sign-in link")
    page.press("Close", f"Remove… {name}")
    page.choose("The files", "Delete them")
    page.press("Remove the user")
    page.until(lambda: name not in page.text(), "the removal")
    assert network.command("file", "list", f"{name}/")["items"] == []


def test_new_link_shows_the_links_of_the_old_one(page, network, gateway, name, tmp_path):
    ben = User.added(network, gateway, name, "--quota=1GB")
    ben.put("plan.txt", b"plan")
    shared = gateway.http + ben.share("plan.txt")["path"]
    open_people(page, network)
    page.press(f"New link… {name}")
    page.fill("Address of the file manager", gateway.http)
    page.press("Create the link")
    link = page.value("Sign-in link")
    assert link.endswith("&api=" + page.execute_script("return location.origin"))
    page.press("Close")
    page.shows("Sign-in link: new link")
    page.picture("users")
    page.press(f"Revoke… first link of {name}", "Revoke")
    wait_for(lambda: ben.content("plan.txt") is None, "the revocation")

    with browser(tmp_path / "ben") as other:
        other.get(link)
        other.press("Your links")
        other.shows(f"{name}/plan.txt")
    assert requests.get(shared).content == b"plan"


def test_signing_out_of_the_status_page_also_ends_the_file_manager(page, network, gateway):
    link = network.run("coordinator", "token", "sign-in", *network.operator).strip()
    page.get(f"{gateway.http}/#{link.split('#')[1]}")
    page.shows("Upload files")
    page.get(link)
    page.shows("People")
    page.press("Sign out")
    page.shows("This cluster needs a token")
    page.get(gateway.http)
    page.shows("Choose the token file")


def test_signing_out_of_the_file_manager_ends_the_operators_link(page, network, gateway):
    token = network.run("coordinator", "token", "sign-in", *network.operator).strip().split("#token=")[1]
    operator = User(gateway.http, "", token)
    assert "add yourself as a user" in operator.call("POST", "/api/access-key", json={}).text
    page.get(operator.link)
    page.press("Sign out")
    page.shows("Choose the token file")
    page.until(lambda: operator.call("GET", "/api/account").status_code == 401, "the end of the link")


def test_operator_leaves_the_file_manager_although_the_sign_in_cannot_be_ended(page, network, gateway):
    token = network.run("coordinator", "token", "sign-in", *network.operator).strip().split("#token=")[1]
    page.get(User(gateway.http, "", token).link)
    page.shows("Upload files")
    page.execute_script("window.fetch = () => Promise.reject(new TypeError('offline'))")
    page.press("Sign out")
    page.shows("Its link works until it expires.")
    page.press("Sign out of this browser")
    page.shows("Choose the token file")


def test_lasting_token_with_the_name_of_a_sign_in_outlasts_signing_out(page, network, gateway):
    token = network.command("token", "create", "ana in a browser", "--role=operator")["token"]
    operator = User(gateway.http, "", token)
    assert not operator.call("GET", "/api/account").json()["is_operators_sign_in"]

    page.get(f"{network.endpoint}/#token={token}")
    page.shows("People")
    page.press("Sign out")
    page.shows("This cluster needs a token")
    assert "ana in a browser" in [listed["name"] for listed in network.command("token", "list")["items"]]


def test_retention_of_one_user_does_not_change_the_suggestion_for_others(page):
    with deployed(BINARIES, "coordinator.keep_deleted=1h", is_secure=True) as network:
        network.run("coordinator", "user", "add", "anna", "--keep-deleted=7d", *network.operator)
        open_people(page, network)
        page.press("Add a user…")
        assert page.value("Keep deleted files for") == "30d"


def test_refused_name_leaves_no_policy(page, network, gateway, name):
    before = network.command("policy", "list")["items"]
    open_people(page, network)
    fill_in_user(page, gateway, "b" * 300)
    page.fill("Folder", name)
    page.fill("Quota", "1 GB")
    page.press("Add the user")
    page.shows("must be at most 64 bytes long")
    assert network.command("policy", "list")["items"] == before


def test_next_account_sees_nothing_of_an_unfinished_upload(page, network, gateway, name, user):
    ben = User.added(network, gateway, name)
    upload = {"id": f"{user.folder}diary.pdf", "size": 20 * MIB}
    user.call("POST", "/api/uploads", json=upload).raise_for_status()
    page.get(user.link)
    page.shows("diary.pdf")
    page.get(ben.link)
    page.press("Switch")
    page.shows(name)
    page.shows("This folder is empty")
    assert "diary" not in page.text()
    assert "diary" not in page.execute_script("return JSON.stringify(localStorage)")


def test_user_revokes_a_device_and_a_key(page, network, gateway, name):
    ben = User.added(network, gateway, name)
    ben.put("a.txt", b"a")
    device = {"name": "photos at night", "kind": "device", "folder": f"{name}/Pictures"}
    headers = {"Authorization": f"Bearer {ben.token}"}
    created = requests.post(f"{network.endpoint}/api/v1/credentials", json=device, headers=headers, verify=network.ca)
    mirror = User(gateway.http, ben.folder, created.json()["token"])
    page.get(ben.link)
    page.press("Devices and keys", "New S3 key")
    page.fill("Name", "restic")
    page.press("Create the key")
    s3 = s3_client(gateway, (page.value("Access key id"), page.value("Secret")))
    assert s3.get_object(Bucket=name, Key="a.txt")["Body"].read() == b"a"
    page.press("Close")
    page.shows("restic S3 key")
    page.shows(f"only {name}/Pictures/")
    page.picture("devices")

    page.press("Revoke restic", "Revoke")
    page.until(lambda: "restic" not in page.text(), "the revocation")
    with refused("InvalidAccessKeyId"):
        s3.get_object(Bucket=name, Key="a.txt")
    mirror.put("Pictures/a.jpg")
    page.press("Revoke photos at night", "Revoke")
    wait_for(lambda: mirror.content("Pictures/a.jpg") is None, "the revocation")
    page.press("Revoke first link", "Revoke")
    page.shows("Choose the token file")


def test_invitation_has_the_name_of_its_node(page, network):
    open_people(page, network)
    for volunteer in ("carla", "dmitri"):
        page.press("Invite a volunteer…")
        page.fill("Name of the node", volunteer)
        page.press("Create the invitation")
        command = page.value("Command").split()
        assert command[:3] + command[4:] == ["sudo", "store", "join", "/mnt/disk"]
        page.press("Close")
        page.shows(f"Invitation for {volunteer}")
    network.start("store", f"--join={command[3]}", "--data=dmitri", "--listen=127.0.0.1:0", ready="Inventory sent")
    network.run("coordinator", "node", "invite", "emil", *network.operator)
    page.refresh()
    page.until(lambda: page.find("dmitri"), "the node")
    page.shows("Invitation for emil")


def test_invitation_cannot_take_the_place_of_a_node_that_got_its_name_first(page, network):
    open_people(page, network)
    page.press("Invite a volunteer…")
    page.fill("Name of the node", "fatima")
    page.press("Create the invitation")
    late = page.value("Command").split()[3]
    first = network.run("coordinator", "node", "invite", "fatima", *network.operator).strip()
    network.start("store", f"--join={first}", "--data=fatima", "--listen=127.0.0.1:0", ready="Inventory sent")

    command = [BINARIES / "store", f"--join={late}", "--data=second-fatima", "--listen=127.0.0.1:0"]
    refused = subprocess.run(command, cwd=network.root, capture_output=True, text=True, timeout=60, check=False)
    assert refused.returncode != 0
    assert "its id is taken" in refused.stdout + refused.stderr
