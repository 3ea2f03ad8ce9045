"""A secure cluster of the last release begins to encrypt, and an operator encrypts its files and versions."""

import datetime
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from initialized import initialized, marked
from support import BINARIES, MIB, RELEASED, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for

QUICK_GARBAGE = ("coordinator.gc_grace=2s", "coordinator.keep_deleted=30d", "backup.node_interval=5s")


def now():
    time.sleep(0.05)
    moment = datetime.datetime.now(datetime.timezone.utc).isoformat()
    time.sleep(0.05)
    return moment


def test_upgraded_cluster_begins_to_encrypt_and_then_encrypts_everything():
    with initialized(RELEASED, "backup.recovery_key_file=") as cluster:
        old_gateway = cluster.add_gateway()
        user = cluster.new_user(old_gateway)
        cluster.command("policy", "set", user.folder, "--keep-deleted=1d")

        def run(binaries, *arguments, content=b""):
            return cluster.as_user(user, "file", *arguments, binaries=binaries, content=content)

        def put(binaries, name, content):
            return run(binaries, "put", "-", f"--id={user.folder}{name}", content=content)

        def get(binaries, name, *options):
            return run(binaries, "get", user.folder + name, "--to=-", *options)

        def is_encrypted(name):
            return cluster.command("file", "show", user.folder + name)["file_info"]["file_hash"].startswith("enc1-k")

        marks, (first, second, third, later) = zip(*(marked(5_000) for _ in range(4)), strict=True)
        assert put(RELEASED, "old", first).returncode == 0
        moment = now()
        user.put("old", second)
        link = user.share("old", unlisted=True)["path"]

        assert put(BINARIES, "plain", third).returncode == 0
        assert not is_encrypted("plain")
        with pytest.raises(SystemExit, match="does not encrypt"):
            cluster.command("key", "rotate")

        # With its recovery key, the release begins to wait for a week.
        for binaries in (RELEASED, BINARIES):
            cluster.coordinator.terminate()
            cluster.coordinator.wait()
            cluster.binaries = binaries
            cluster.start_coordinator(*QUICK_GARBAGE)
            if binaries == RELEASED:
                wait_for(lambda: "encryption_waits" in cluster.problems(), "the wait of the release", 60)

        wait_for(lambda: put(RELEASED, "new", later).returncode == 0, "the nodes")
        assert is_encrypted("new")
        assert get(BINARIES, "new").stdout == user.content("new") == later
        assert get(RELEASED, "old").stdout == second

        wait_for(lambda: "2 files" in cluster.problems().get("plain_content", ""), "the plain content", 60)
        assert "1 earlier version" in cluster.problems()["plain_content"]
        assert cluster.files_with(*marks[:3])
        result = cluster.command("key", "rotate")
        assert (result["files"], result["versions"], result["unchanged"]) == (2, 1, 1)
        wait_for(lambda: "plain_content" not in cluster.problems(), "the end of the warning", 60)
        wait_for(lambda: not cluster.files_with(*marks), "the deletion of the plain chunks", pause=1)
        assert get(BINARIES, "old", f"--at={moment}").stdout == first
        assert requests.get(cluster.add_gateway().http + link).content == second


class Site:
    """A secure cluster that stores plain content, until it gets a recovery key."""

    def __init__(self, network):
        self.network = network
        self.gateway = network.add_gateway()
        self.token = network.token("client")
        self.s3 = s3_client(self.gateway, network.access_key(self.token))

    def begin(self):
        network = self.network
        network.replicas["replica-0"].terminate()
        network.replicas["replica-0"].wait()
        network.replica_settings["replica-0"].append("backup.recovery_key_file=recovery.key")
        network.start_replica("replica-0")
        network.command("key", "begin")
        wait_for(lambda: self.http("PUT", "/files/probe", data=b"x").ok, "the nodes")

    def http(self, method, path, **options):
        headers = {"Authorization": f"Bearer {self.token}"}
        return requests.request(method, self.gateway.http + path, headers=headers, **options)

    def put(self, file_id, content, *options):
        (self.network.root / "local").write_bytes(content)
        return self.network.command("file", "put", "local", f"--id={file_id}", *options)

    def get(self, file_id, **query):
        response = self.http("GET", f"/files/{file_id}", params=query)
        assert response.ok, response.text
        return response.content

    def rotate(self, *options):
        result = self.network.command("key", "rotate", *options)
        return result["files"], result["versions"]

    def key_uses(self, *path):
        rows = self.network.command("key", "files", *path)["keys"]
        return {row["key_id"]: (row["files"], row["versions"]) for row in rows}


@pytest.fixture
def site():
    with deployed(BINARIES, is_secure=True, encrypts=False) as network:
        yield Site(network)


def test_files_keep_their_history_times_links_and_etags_whatever_their_quota(site):
    network = site.network
    contents = [os.urandom(size) for size in (3_000, 21 * MIB, 4_000)]
    moments = []
    for content in contents:
        site.put("box/history", content)
        moments.append(now())
    network.command("file", "restore", "box/history", f"--at={moments[0]}")
    site.s3.put_object(Bucket="box", Key="s3", Body=contents[0], Metadata={"a": "b"}, ChecksumAlgorithm="SHA256")
    site.put("box/local", contents[2])
    site.put("old-name/moved", contents[2])
    network.command("file", "move", "-r", "old-name", "new-name")
    site.put("legacy/file", contents[2])
    network.command("policy", "set", "legacy/", "--encryption=optional")
    network.run("coordinator", "key", "create", "own.key")
    site.put("private/file", contents[2], "--encryption-key=own.key")
    links = [
        site.http("POST", "/api/links", json={"id": "box/local", "unlisted": is_unlisted}).json()["path"]
        for is_unlisted in (False, True)
    ]
    network.command("policy", "set", "box/", "--quota=1", "--history-budget=1", "--encryption=required")

    def appearance():
        names = ("history", "s3", "local")
        heads = [site.s3.head_object(Bucket="box", Key=name, ChecksumMode="ENABLED") for name in names]
        fields = ("ETag", "LastModified", "Metadata", "ChecksumSHA256", "ContentType", "ContentLength")
        listed = [item["ETag"] for item in site.s3.list_objects_v2(Bucket="box")["Contents"]]
        versions = network.command("file", "list", "--deleted", "box/")["items"]
        ends = [(version["version"], version["deleted_at"]) for version in versions]
        return [[head.get(field) for field in fields] for head in heads], listed, ends

    before = appearance()
    site.begin()
    assert site.rotate("--dry-run") == (4, 4)
    assert site.rotate() == (4, 4)
    assert site.rotate() == (0, 0)

    assert appearance() == before
    assert [site.get("box/history", at=moment) for moment in moments] == contents
    assert site.get("box/history") == contents[0]
    assert [requests.get(site.gateway.http + link).content for link in links] == [contents[2]] * 2
    assert site.key_uses("box") == {"cluster": (3, 2)}
    assert site.key_uses()[None] == (1, 0)
    assert site.rotate("legacy", "--include-plain") == (1, 0)
    assert None not in site.key_uses()
    assert site.put("new-name/moved", contents[2])["sent"] == 0

    network.command("key", "replace", "box")
    assert site.rotate() == (3, 3)
    assert appearance() == before
    assert site.get("box/history", at=moments[1]) == contents[1]
    assert requests.get(site.gateway.http + links[1]).content == contents[2]


def test_interrupted_run_is_completed_and_concurrent_writes_are_kept(site):
    network = site.network
    folder = network.root / "many"
    folder.mkdir()
    contents = {str(number): os.urandom(50_000) for number in range(300)}
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    network.command("file", "put", "many", "--id=many")
    site.begin()

    interrupted = network.start("coordinator", "key", "rotate", *network.operator)
    wait_for(lambda: "cluster" in site.key_uses("many"), "the first file", pause=0)
    interrupted.kill()
    with ThreadPoolExecutor() as pool:
        rotation = pool.submit(site.rotate)
        for name in reversed(contents):
            if rotation.done():
                break
            contents[name] = os.urandom(100)
            site.http("PUT", f"/files/many/{name}", data=contents[name]).raise_for_status()
        rotation.result()
    assert list(site.key_uses("many")) == ["cluster"]
    network.command("file", "get", "many", "--to=copy")
    assert {path.name: path.read_bytes() for path in (network.root / "copy").iterdir()} == contents


def test_only_operators_encrypt_in_place(site):
    network = site.network
    site.put("box/file", b"content")
    site.begin()
    (network.root / "client").write_text(site.token)
    command = [BINARIES / "coordinator", "key", "rotate", f"--ca-file={network.ca}", "--token-file=client"]
    refused = subprocess.run(command, cwd=network.root, env=network.environment, capture_output=True, text=True)
    assert refused.returncode == 2
    assert "forbidden" in refused.stderr
    upload = {"file_id": "box/other", "file_name": "other", "file_hash": "none", "in_place": True}
    begun = requests.post(
        f"{network.endpoint}/api/v1/uploads",
        json={"uploads": [upload]},
        headers={"Authorization": f"Bearer {site.token}"},
        verify=network.ca,
    )
    assert "only operators" in begun.json()["results"][0]["refusal"]["details"]


def test_versions_from_before_a_rename_stay_with_its_keys_and_an_own_key_can_take_over(site):
    network = site.network
    site.begin()
    site.put("drafts/file", b"first")
    moment = now()
    site.put("drafts/file", b"second")
    network.command("file", "move", "-r", "drafts", "papers")
    assert site.rotate() == (0, 0)

    network.command("key", "replace", "papers")
    assert site.rotate("papers") == (1, 2)
    assert site.rotate() == (0, 0)
    key_id = network.command("key", "export", "papers/file")["key_id"]
    assert len(network.command("key", "files", "drafts", f"--key-id={key_id}")["items"]) == 2
    assert site.get("papers/file", at=moment) == b"first"

    network.run("coordinator", "key", "create", "own.key")
    assert network.command("key", "rotate", "papers", "--encryption-key=own.key")["skipped"] == 1
    assert network.command("key", "rotate", "papers", "--encryption-key=own.key", "--include-plain")["files"] == 1
    read = ("file", "get", "papers/file", "--to=-", "--encryption-key=own.key")
    assert network.run("coordinator", *read, *network.operator) == "second"


def test_rotation_returns_the_files_that_an_interrupted_rename_has_left(site):
    network = site.network
    site.begin()
    site.put("drafts/file", b"left behind")

    def post(role, route, body):
        headers = {"Authorization": f"Bearer {network.token(*role.split())}"}
        return requests.post(f"{network.endpoint}/api/v1/{route}", json=body, headers=headers, verify=network.ca)

    def answer_to_user():
        key_id = network.command("key", "export", "drafts/file")["key_id"]
        sought = {"files": [{"file_id": "drafts/file", "key_id": key_id}]}
        return post("client --prefix=drafts/", "file-keys", sought).json()["results"][0]

    assert post("operator", "key-renames", {"from": "drafts", "to": "papers"}).ok
    assert "finish that rename" in answer_to_user()["message"]
    assert site.rotate("drafts") == (1, 0)
    assert answer_to_user()["status"] == 200
    assert site.get("drafts/file") == b"left behind"
