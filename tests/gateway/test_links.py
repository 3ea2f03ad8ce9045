"""What links and archives permit and contain, whatever their holder sends."""

import io
import os
import zipfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest
import requests
from support import MIB, User

from lib.launcher import wait_for

pytestmark = pytest.mark.secure


def secret_of(link):
    return link["page"].split("#")[1]


def coordinator(network, user, path, body):
    headers = {"Authorization": f"Bearer {user.token}"}
    requests.post(f"{network.endpoint}/api/v1/{path}", json=body, headers=headers, verify=network.ca).raise_for_status()


def drop(user, link, name, content):
    """Returns the status of the first step that fails, or else that of the last one."""
    url, query = f"{user.url}/api/uploads", {"link": secret_of(link)}
    begun = requests.post(url, params=query, json={"id": name, "size": len(content)})
    if not begun.ok:
        return begun.status_code
    query["upload"] = begun.json()["upload"]
    requests.put(url, content, params={**query, "part": 1, "crc32": zlib.crc32(content)}).raise_for_status()
    return requests.post(f"{url}/finish", params=query, json={"replace": True}).status_code


def test_link_follows_a_replacement_but_ends_with_a_deletion_or_a_move(user):
    user.put("scan.pdf", b"a recipe")
    listed, unlisted = (user.url + user.share("scan.pdf", unlisted=value)["path"] for value in (False, True))
    assert requests.get(unlisted).content == b"a recipe"
    assert requests.get(unlisted.split("&content")[0]).status_code == 403
    user.put("scan.pdf", b"a better recipe")
    assert requests.get(listed).content == b"a better recipe"
    user.file("DELETE", "scan.pdf").raise_for_status()
    user.put("scan.pdf", b"a tax return")
    assert [requests.get(url).status_code for url in (listed, unlisted)] == [404, 404]
    assert requests.get(listed, headers={"Accept": "text/html"}).text.startswith("This link has ended")
    assert user.call("GET", "/api/links").json()["items"] == []

    moved = user.url + user.share("scan.pdf")["path"]
    for source, target in [("scan.pdf", "other.pdf"), ("other.pdf", "scan.pdf")]:
        user.call("POST", "/api/move", json={"id": user.folder + source, "to": user.folder + target}).raise_for_status()
    assert requests.get(moved).status_code == 404


def test_archive_breaks_off_when_its_link_is_withdrawn(user):
    for name in ("a", "b"):
        user.put(f"album/{name}", bytes(64 * MIB))
    link = user.share("album/")
    with requests.get(user.url + link["path"], stream=True) as response:
        user.call("DELETE", f"/api/links/{link['link_id']}").raise_for_status()
        with pytest.raises(requests.exceptions.ChunkedEncodingError):
            b"".join(response.iter_content(MIB))


def test_links_permit_nothing_else(network, gateway, user):
    for name in ("shared/a", "shared-private/a", "private"):
        user.put(name, b"old")
        user.put(name, b"new")
    version = user.call("GET", "/api/deleted-files", params={"prefix": f"{user.folder}shared/a"}).json()["items"][0][
        "version"
    ]
    folder, own = user.folder + "shared/", f"/files/{user.folder}"
    attempts = {
        "read": ("GET", f"{own}shared/a", {}, None),
        "list": ("GET", "/api/entries", {"folder": folder}, None),
        "archive": ("GET", "/api/archive", {"folder": folder}, None),
        "drop": ("POST", "/api/uploads", {}, {"id": "b", "size": 1}),
        "neighbour": ("GET", f"{own}shared-private/a", {}, None),
        "dots": ("GET", "/files/" + quote(f"{folder}../private", safe=""), {}, None),
        "version": ("GET", f"{own}shared/a", {"version": version}, None),
        "moment": ("GET", f"{own}shared/a", {"at": "1s"}, None),
        "list above": ("GET", "/api/entries", {"folder": user.folder}, None),
        "list of the past": ("GET", "/api/entries", {"folder": folder, "at": "0s"}, None),
        "archive above": ("GET", "/api/archive", {"folder": user.folder}, None),
        "archive of the past": ("GET", "/api/archive", {"folder": folder, "at": "0s"}, None),
        "write": ("PUT", f"{own}shared/a", {}, {}),
        "delete": ("DELETE", f"{own}shared/a", {}, None),
        "drop above": ("POST", "/api/uploads", {}, {"id": "../b", "size": 1}),
        "other list": ("GET", "/api/folder", {"prefix": folder}, None),
        "history": ("GET", "/api/deleted-files", {"prefix": folder}, None),
        "account": ("GET", "/api/account", {}, None),
        "links": ("GET", "/api/links", {}, None),
        "new link": ("POST", "/api/links", {}, {"id": f"{folder}a"}),
        "new address": ("POST", "/api/archive-links", {}, {"folder": folder}),
        "key": ("POST", "/api/access-key", {}, {}),
        "copy": ("POST", "/api/copy", {}, {"id": f"{user.folder}private", "to": f"{folder}b"}),
    }
    links = [
        (user.share("shared/a"), ["read"]),
        (user.share("shared/"), ["read", "list", "archive"]),
        (user.share("shared/", method="DROP", max_size=9), ["drop"]),
    ]
    for link, expected in links:
        secret = secret_of(link)
        permitted = [
            name
            for name, (method, path, query, body) in attempts.items()
            if requests.request(method, user.url + path, params={**query, "link": secret}, json=body).ok
        ]
        assert permitted == expected
        assert requests.get(f"{user.url}/api/account", headers={"Authorization": f"Bearer {secret}"}).status_code == 401

    stranger = User.new(network, gateway)
    assert stranger.call("GET", "/api/links").json()["items"] == []
    assert stranger.call("DELETE", f"/api/links/{links[0][0]['link_id']}").status_code == 404
    assert stranger.call("POST", "/api/links", json={"id": folder}).status_code == 403
    viewer = User(user.url, user.folder, network.token("viewer"))
    assert viewer.call("POST", "/api/links", json={"id": folder, "method": "DROP", "max_size": 9}).status_code == 403
    assert "link" not in str(network.command("token", "list"))

    assert user.call("PUT", f"/files/{user.folder}photo", data=b"a photo").ok
    preview = user.url + user.share("photo", unlisted=True, own_use=True, expires_in="12h")["path"]
    assert requests.get(preview).content == b"a photo"

    network.command("token", "revoke", user.token.split("_")[1])
    wait_for(lambda: requests.get(preview).status_code == 401, "the end of the preview")
    for link, _ in links:
        url = f"{user.url}/api/link?link={secret_of(link)}"
        wait_for(lambda url=url: requests.get(url).status_code == 401, "the end of the link")


def test_concurrent_drops_keep_to_the_size_and_replace_nothing(network, user):
    user.put("inbox/a.txt", b"the owner's")
    link = user.share("inbox/", method="DROP", max_size=50)
    others = [User(network.add_gateway().http, user.folder, ""), user]

    def insist(number):
        # A sender who has lost the race for a name begins again, as the page does.
        statuses = (drop(others[number % 2], link, "a.txt", b"%010d" % number) for _ in range(20))
        return next(status for status in statuses if status != 404)

    with ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(insist, range(8)))
    stored = [b"%010d" % number for number, status in enumerate(statuses) if status == 204]
    assert set(statuses) == {204, 413}
    assert len(stored) <= 5
    assert sorted(user.content(name) for name in user.ids()[1:]) == [*stored, b"the owner's"]
    assert user.call("GET", "/api/links").json()["items"][0]["used_size"] == 10 * len(stored)


def test_drop_stores_only_what_was_counted(user):
    link, other = (user.share("inbox/", method="DROP", max_size=10) for _ in range(2))
    url, query = f"{user.url}/api/uploads", {"link": secret_of(link)}
    query["upload"] = requests.post(url, params=query, json={"id": "a", "size": 10}).json()["upload"]

    def put(content, part=1, checked=None, **changes):
        parameters = {**query, "part": part, "crc32": zlib.crc32(checked or content), **changes}
        return requests.put(url, content, params=parameters).status_code

    assert [put(bytes(11)), put(bytes(10), 2), put(bytes(10), checked=b"other")] == [400, 400, 400]
    assert put(bytes(10), link=secret_of(other)) == 404
    assert requests.post(f"{url}/finish", params=query, json={}).status_code == 400
    assert drop(user, link, "b", b"x") == 413
    assert [requests.delete(url, params=query).status_code for _ in range(2)] == [204, 404]
    assert [drop(user, link, "b", bytes(10)), drop(user, link, "c", b"x")] == [204, 413]
    assert user.ids() == ["inbox/", "inbox/b"]


def test_link_beyond_the_limit_of_the_list_is_refused_unless_it_is_unlisted(network, user):
    user.put("a", b"a")
    body = {"file_id": f"{user.folder}a", "operation": "read", "valid_for": "1h"}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: coordinator(network, user, "links", body), range(999)))
    assert user.share("a")["link_id"]
    assert user.call("POST", "/api/links", json={"id": f"{user.folder}a"}).status_code == 409
    link = user.share("a", unlisted=True)
    assert (link["link_id"], requests.get(user.url + link["path"]).content) == (None, b"a")
    assert len(user.call("GET", "/api/links").json()["items"]) == 1_000


def test_archive_has_no_path_that_leaves_its_folder(network, user, tmp_path):
    user.put("plain", b"content")
    for name in ("../up", "/root", "a/../../b", "..\\windows", "C:drive"):
        coordinator(
            network,
            user,
            "compositions",
            {"file_id": user.folder + name, "sources": [{"file_id": f"{user.folder}plain"}]},
        )
    (tmp_path / "source").mkdir()
    (tmp_path / "source/out").symlink_to("/etc")
    network.command("file", "put", str(tmp_path / "source"), f"--to={user.folder}")
    network.run("coordinator", "key", "create", "other.key")
    network.command("file", "put", "other.key", f"--id={user.folder}encrypted", "--encryption-key=other.key")

    response = user.call("GET", "/api/archive", params={"folder": user.folder})
    with zipfile.ZipFile(io.BytesIO(response.content)) as archive:
        assert archive.namelist() == [
            "%2E%2E/up",
            "..%5Cwindows",
            "%2F/root",
            "C%3Adrive",
            "a/%2E%2E/%2E%2E/b",
            "plain",
            "source/",
            "source/out.symlink",
            "NOT INCLUDED.txt",
        ]
        assert archive.read("NOT INCLUDED.txt").startswith(b"encrypted: This file cannot be opened")


def test_archive_may_exceed_4_gib(plain_network, tmp_path):
    # Joined copies share their chunks, so the nodes need no room for them. Encrypted ones would need a seal.
    network = plain_network
    user = User.new(network, network.add_gateway())
    user.put("seed", bytes(4 * MIB))
    for target, source, count in [("medium", "seed", 32), ("big/a", "medium", 32)]:
        sources = [{"file_id": user.folder + source}] * count
        coordinator(network, user, "compositions", {"file_id": user.folder + target, "sources": sources})
    last = os.urandom(1000)
    user.put("big/z", last)
    with (
        user.call("GET", "/api/archive", params={"folder": f"{user.folder}big/"}, stream=True) as response,
        (tmp_path / "big.zip").open("wb") as file,
    ):
        zeros = bytes(4096)
        for block in response.iter_content(MIB):
            for start in range(0, len(block), len(zeros)):
                piece = block[start : start + len(zeros)]
                if piece == zeros:
                    file.seek(len(piece), os.SEEK_CUR)
                else:
                    file.write(piece)
    with zipfile.ZipFile(tmp_path / "big.zip") as archive:
        assert [(entry.filename, entry.file_size) for entry in archive.infolist()] == [("a", 4 << 30), ("z", 1000)]
        assert archive.read("z") == last
        assert archive.testzip() is None
