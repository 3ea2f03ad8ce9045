"""Renamed files and names that look equal over HTTP, for users who are limited to their folders."""

import datetime

import pytest
from support import User

pytestmark = pytest.mark.secure


def versions(user, name):
    page = user.call("GET", "/api/deleted-files", params={"prefix": user.folder + name})
    page.raise_for_status()
    return page.json()["items"]


def test_version_is_read_and_restored_under_the_new_name(user):
    for content in (b"first", b"second"):
        user.put("a", content)
    user.call("POST", "/api/move", json={"id": f"{user.folder}a", "to": f"{user.folder}b"}).raise_for_status()
    [version] = versions(user, "b")
    assert (version["file"]["file_id"], version["earlier_id"]) == (f"{user.folder}b", f"{user.folder}a")
    assert user.file("GET", "b", params={"version": version["version"]}).content == b"first"
    user.call("POST", "/api/restore", json={"id": f"{user.folder}b", "version": version["version"]}).raise_for_status()
    assert (user.ids(), user.content("b")) == (["b"], b"first")


def test_history_ends_at_a_name_that_the_caller_may_not_read(network, gateway, user):
    for content in (b"secret", b"cleaned"):
        user.put("given/a", content)
    [secret] = versions(user, "given/a")
    other = User.new(network, gateway)
    network.command("file", "move", "-r", f"{user.folder}given", f"{other.folder}given")
    [followed] = network.command("file", "list", "--deleted", f"{other.folder}given/a")["items"]
    assert followed["version"] == secret["version"]

    assert versions(other, "given/a") == versions(other, "given/") == []
    before = datetime.datetime.fromtimestamp((secret["deleted_at_millis"] - 1) / 1000, datetime.timezone.utc)
    for query in ({"version": secret["version"]}, {"at": before.isoformat()}):
        assert other.file("GET", "given/a", params=query).status_code == 404
    restore = {"id": f"{other.folder}given/a", "version": secret["version"]}
    assert other.call("POST", "/api/restore", json=restore).status_code == 404


def test_typed_name_reads_its_look_alike_and_cannot_add_a_second_one(user):
    user.put("Bu\u0308ro/a", b"from a Mac")
    assert user.content("B\xfcro/a") == b"from a Mac"
    for name in ("B\xfcro/a", "B\xfcro/b"):
        refused = user.file("PUT", name, data=b"x")
        assert refused.status_code == 409
        assert "Bu%CC%88ro/" in refused.json()["details"]
    assert user.ids() == ["Bu\u0308ro/a"]
