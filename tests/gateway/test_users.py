"""Users with several credentials, on a secure cluster."""

import contextlib
import subprocess
import uuid
from urllib.parse import parse_qs, urlsplit

import pytest
import requests
from support import BINARIES, MIB, User, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for
from lib.postgres import Postgres


@pytest.fixture(scope="module", params=["raft", "postgres"])
def network(request):
    with contextlib.ExitStack() as stack:
        settings = []
        if request.param == "postgres":
            settings = ["database.type=postgres", f"database.url={Postgres(stack, 'fsync=off').url()}"]
        yield stack.enter_context(deployed(BINARIES, *settings, is_secure=True))


def attempt(network, *arguments):
    command = [BINARIES / "coordinator", *arguments, *network.operator]
    return subprocess.run(
        command, cwd=network.root, env=network.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )


def api(network, token, method, route, body=None):
    headers = {"Authorization": f"Bearer {token}"}
    return requests.request(method, f"{network.endpoint}/api/v1/{route}", json=body, headers=headers, verify=network.ca)


def credential(network, user, **fields):
    created = api(network, user.token, "POST", "credentials", {"name": "laptop", "kind": "device", **fields})
    assert created.status_code == 201, created.text
    return User(user.url, user.folder, created.json()["token"])


def is_signed_in(user):
    return user.call("GET", "/api/account").ok


@pytest.fixture
def name():
    return f"anna-{uuid.uuid4().hex[:6]}"


@pytest.fixture
def anna(network, gateway, name):
    return User.added(network, gateway, name, "--quota=2MiB")


def test_link_opens_one_folder_with_its_quota(network, gateway, name):
    link = network.run("coordinator", "user", "add", name, "--quota=2MiB", *network.operator).strip()
    fields = parse_qs(urlsplit(link).fragment)
    anna = User(gateway.http, f"{name}/", fields["token"][0])
    caller = api(network, anna.token, "GET", "caller").json()
    assert caller["user"] == {"name": name, "folder": anna.folder, "manages_credentials": True}
    assert len(caller["ca_key_id"]) == 16
    assert fields["ca"] == [caller["ca_key_id"]]

    anna.put("a.txt", b"12345")
    assert anna.file("PUT", "large", data=bytes(3 * MIB)).status_code >= 400
    assert anna.call("PUT", f"/files/{name}x/a", data=b"x").status_code == 403
    assert api(network, anna.token, "GET", "users").status_code == 403
    [listed] = [user for user in network.command("user", "list")["items"] if user["name"] == name]
    assert (listed["quota"], listed["used_bytes"]) == (2 * MIB, 5)
    assert listed == network.command("user", "show", name.upper())


def test_refused_user_leaves_nothing(network, anna, name):
    def state():
        return [network.command(topic, "list")["items"] for topic in ("policy", "user")]

    before = state()
    for arguments in ([name.upper(), "--folder=other"], ["a/b"], ["ben*"], ["b" * 65], ["ben", "--keep-deleted=soon"]):
        result = attempt(network, "user", "add", *arguments, "--quota=1GB")
        assert (result.returncode != 0, result.stdout) == (True, ""), arguments
    assert state() == before


def test_each_credential_is_revoked_alone_and_links_outlast_it(network, gateway, anna, name):
    anna.put("album/a.txt", b"photo")
    laptop = credential(network, anna)
    key = network.command("user", "s3-key", name, "--name=backup", f"--file-manager={gateway.http}")
    s3 = s3_client(gateway, (key["access_key_id"], key["secret_access_key"]))
    links = [anna.share("album/a.txt"), anna.share("album/"), anna.share("album/", method="DROP", max_size=MIB)]
    links.append(anna.share("new.txt", method="PUT"))
    shown = network.command("user", "show", name)["credentials"]
    assert [(one["kind"], one["name"]) for one in shown] == [
        ("browser", "first link"),
        ("device", "laptop"),
        ("s3_key", "backup"),
    ]

    network.command("user", "revoke", name, "first link")
    wait_for(lambda: not is_signed_in(anna), "the revocation")
    assert s3.get_object(Bucket=name, Key="album/a.txt")["Body"].read() == b"photo"
    listed = laptop.call("GET", "/api/links").json()["items"]
    assert sorted(link["path"] for link in listed) == sorted(link["path"] for link in links)
    file, folder, drop, put = (gateway.http + link["path"] for link in links)
    assert requests.get(file).content == b"photo"
    assert b"photo" in requests.get(folder).content
    requests.put(put, b"new").raise_for_status()
    assert laptop.content("new.txt") == b"new"
    requests.post(drop, json={"id": "dropped.txt", "size": 1}).raise_for_status()

    laptop.call("DELETE", f"/api/links/{links[0]['link_id']}").raise_for_status()
    assert "This link has ended" in requests.get(file).text
    laptop.call("DELETE", f"/api/credentials/{shown[2]['id']}").raise_for_status()
    with refused("InvalidAccessKeyId"):
        s3.get_object(Bucket=name, Key="album/a.txt")
    assert is_signed_in(laptop)


def test_narrowed_credential_and_s3_key_cannot_widen_their_rights(network, gateway, anna, user):
    anna.put("diary.txt")
    anna.share("diary.txt")
    first = api(network, anna.token, "GET", "credentials").json()["items"][0]["id"]
    mirror = credential(network, anna, folder=f"{anna.folder}Pictures")
    mirror.put("Pictures/a.jpg")
    assert mirror.content("diary.txt") is None
    for limited in (mirror, credential(network, anna, kind="s3_key")):
        wider = {"name": "wider", "kind": "device"}
        assert api(network, limited.token, "POST", "credentials", wider).status_code == 403
        assert limited.call("POST", "/api/access-key", json={"folder": anna.folder}).status_code == 400
        assert limited.call("GET", "/api/links").json()["items"] == []
        assert api(network, limited.token, "DELETE", f"credentials/{first}").status_code == 404
        [own] = api(network, limited.token, "GET", "credentials").json()["items"]
        assert api(network, limited.token, "DELETE", f"credentials/{own['id']}").ok
        assert not is_signed_in(limited)

    for folder in (user.folder, anna.folder[:-1] + "x", "/"):
        outside = {"name": "outside", "kind": "device", "folder": folder}
        assert api(network, anna.token, "POST", "credentials", outside).status_code == 409
    assert api(network, user.token, "POST", "credentials", wider).status_code == 409
    other = User.added(network, gateway, f"ben-{uuid.uuid4().hex[:6]}")
    assert api(network, other.token, "DELETE", f"credentials/{first}").status_code == 404


def test_removal_asks_about_the_files_and_a_successor_needs_consent(network, gateway, anna, name):
    anna.put("a/b.txt", b"hers")
    laptop = credential(network, anna)
    link = gateway.http + anna.share("a/b.txt")["path"]
    assert "--files keep or --files delete" in attempt(network, "user", "remove", name).stderr
    assert is_signed_in(anna)

    network.command("user", "remove", name, "--files=keep")
    assert [is_signed_in(anna), is_signed_in(laptop), requests.get(link).ok] == [False] * 3
    assert "has files" in attempt(network, "user", "add", name).stderr
    successor = User.added(network, gateway, name, "--use-existing-folder")
    assert successor.content("a/b.txt") == b"hers"
    assert successor.call("GET", "/api/links").json()["items"] == []
    assert not is_signed_in(anna)

    User.added(network, gateway, f"{name}-partner", f"--folder={name}", "--use-existing-folder")
    assert f"{name}-partner uses the folder" in attempt(network, "user", "remove", name, "--files=delete").stderr
    network.command("user", "remove", f"{name}-partner", "--files=keep")
    assert network.command("user", "remove", name, "--files=delete") == {"is_complete": True, "deleted_files": 1}
    refusal = attempt(network, "user", "add", name).stderr
    assert "has deleted files" in refusal
    assert "has files" not in refusal


@pytest.mark.parametrize("mode", ["governance", "compliance"])
def test_lock_of_a_policy_outlasts_the_user_the_retention_and_a_purge(network, anna, name, mode):
    assert "to confirm, add --yes" in attempt(network, "policy", "set", name, "--lock-for=90y").stderr
    network.command("policy", "set", name, "--lock-for=1h", f"--lock-mode={mode}")
    anna.put("backup", b"hers")
    assert "--allow-weaker-policy" in attempt(network, "file", "move", f"{name}/backup", f"{name}-unlocked").stderr
    network.command("user", "remove", name, "--files=delete")
    network.command("policy", "set", name, "--keep-deleted=0s", "--lock-for=default", "--yes")
    for target in (f"{name}/", f"{name}/backup"):
        purge = attempt(network, "file", "purge", target, "--yes")
        assert purge.returncode != 0
        assert "locks keep 1 version" in purge.stderr

    bypass = attempt(network, "file", "purge", f"{name}/", "--yes", "--bypass-governance")
    restore = attempt(network, "file", "restore", f"{name}/backup")
    assert [bypass.returncode == 0, restore.returncode == 0] == [mode == "governance", mode == "compliance"]


def test_shorter_listing_of_versions_needs_a_confirmation(network, anna, name):
    network.command("policy", "set", name, "--versioning=on")
    anna.put("notes", b"one")
    anna.put("notes", b"two")
    assert " never " in attempt(network, "file", "list", f"{name}/", "--deleted", "--output=table").stdout
    assert "1 version (3 B) would be destroyed" in attempt(network, "policy", "set", name, "--keep-versions=1d").stderr
    changed = network.command("policy", "set", name, "--keep-versions=1d", "--yes")
    assert set(changed["policy"]["versions"]) == {"versioning", "keep_versions"}


def test_mirrors_are_watched_until_the_last_user_of_their_folder_is_removed(network, gateway, anna, name):
    def watched():
        mirrors = network.command("notify", "mirrors")["items"]
        return [mirror["folder"] for mirror in mirrors if mirror["folder"].startswith(name)]

    neighbour = User.added(network, gateway, f"{name}x")
    for owner in (anna, neighbour):
        mirror = {"folder": f"{owner.folder}Pictures/", "period": "1d"}
        api(network, owner.token, "POST", "mirrors", mirror).raise_for_status()

    User.added(network, gateway, f"{name}-partner", f"--folder={name}", "--use-existing-folder")
    network.command("user", "remove", f"{name}-partner", "--files=keep")
    assert watched() == [f"{name}/Pictures/", f"{name}x/Pictures/"]
    network.command("user", "remove", name, "--files=keep")
    assert watched() == [f"{name}x/Pictures/"]
