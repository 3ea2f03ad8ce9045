"""Whole folders change with a few calls to the coordinator, and a few statements on PostgreSQL."""

import contextlib
import io
import re
import zipfile
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from support import BINARIES, User, create_upload, put_part, s3_client

from lib.deployment import deployed
from lib.launcher import free_ports, wait_for
from lib.postgres import Postgres

SUBFOLDERS = 625
FILES = 16 * SUBFOLDERS
LEADER = 0
FOLLOWER = 1


def add_follower(network, postgres):
    """Lets clients use a second instance with its own database user. The leader's jobs read all files at any time."""
    postgres.sql("CREATE ROLE follower SUPERUSER LOGIN")
    grpc, rest = free_ports(2)
    url = postgres.url().replace("bench@", "follower@")
    own = [f"grpc.port={grpc}", f"http.port={rest}", f"database.url={url}"]
    network.replica_settings["follower"] = [*network.replica_settings["replica-0"], *own]
    network.start_replica("follower", ready="")
    wait_for(lambda: len(network.logged("coordinator", "Coordinator ready")) == 2, "the follower")
    network.endpoint = f"https://127.0.0.1:{rest}"
    network.environment["COORDINATOR_ENDPOINT"] = network.endpoint


class Site:
    """A secure cluster on PostgreSQL, and a user whose folder `a/` has 10,000 files."""

    def __init__(self, network, postgres):
        self.network = network
        self.log = postgres.root / "log"
        self.gateway = network.add_gateway()
        self.user = User.new(network, self.gateway)
        self.folder = self.user.folder
        self.viewer = {"Authorization": f"Bearer {network.token('viewer')}"}
        self.s3 = s3_client(self.gateway, network.access_key(network.token("client")))
        (network.root / "user").write_text(self.user.token)
        for number in range(SUBFOLDERS):
            path = network.root / f"seed/{number:03}/file"
            path.parent.mkdir(parents=True)
            path.write_text(str(number))
        self.run("put", "seed", f"--id={self.folder}seed")
        # Copies are much cheaper than uploads.
        for copy in range(FILES // SUBFOLDERS):
            pairs = [(f"seed/{number:03}/file", f"a/{number:03}/{copy}") for number in range(SUBFOLDERS)]
            assert self.change(self.placements("copy", pairs)) == [204] * SUBFOLDERS

    def run(self, *arguments):
        self.network.run("coordinator", "file", *arguments, f"--ca-file={self.network.ca}", "--token-file=user")

    def placements(self, action, pairs, **fields):
        return [{"action": action, "id": self.folder + old, "to": self.folder + new, **fields} for old, new in pairs]

    def change(self, changes):
        """Sends changes as the file manager does, and returns their statuses."""
        statuses = []
        for start in range(0, len(changes), 1000):
            response = self.user.call("POST", "/api/changes", json={"changes": changes[start : start + 1000]})
            statuses += [result["status"] for result in response.json()["results"]]
        return statuses

    def names(self, folder):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.folder[:-1], Prefix=folder)
        return [item["Key"].removeprefix(folder) for page in pages for item in page.get("Contents", [])]

    def calls(self, instance):
        port = self.network.logged("coordinator", "Coordinator ready")[instance]["metricsPort"]
        lines = requests.get(f"http://127.0.0.1:{port}/metrics", headers=self.viewer).text.splitlines()
        own = [line for line in lines if line.startswith('coordinator_api_requests_total{api="rest"')]
        # Gateways ask for the directory all the time.
        return sum(int(line.split()[-1]) for line in own if "/directory" not in line)

    @contextlib.contextmanager
    def costs(self, limit):
        """Limits the calls of a block, and its statements about files. The others are those of background jobs."""
        at_leader = self.calls(LEADER)
        calls = self.calls(FOLLOWER)
        start = self.log.stat().st_size
        yield
        calls = self.calls(FOLLOWER) - calls
        assert self.calls(LEADER) == at_leader, "these calls would not be counted"
        with self.log.open() as log:
            log.seek(start)
            entries = re.findall(r"^follower:LOG:  (.*?)(?=^\w*:LOG:  |\Z)", log.read(), re.MULTILINE | re.DOTALL)
        statements = sum(1 for entry in entries if re.search(r"(FROM|INTO|UPDATE) files\b", entry))
        print(f"{calls} calls, {statements} statements")
        assert 0 < calls <= limit
        assert 0 < statements <= limit


@pytest.fixture(scope="module")
def site():
    with contextlib.ExitStack() as stack:
        logging = ["log_statement=all", "log_parameter_max_length=0", "log_line_prefix=%u:"]
        postgres = Postgres(stack, "fsync=off", *logging)
        # With the default lease, a stall of five seconds would make the follower the leader.
        settings = ["database.type=postgres", f"database.url={postgres.url()}", "database.lease=1m"]
        network = stack.enter_context(deployed(BINARIES, *settings, is_secure=True))
        add_follower(network, postgres)
        yield Site(network, postgres)


def test_commands_change_a_folder_in_batches(site):
    names = site.names("a/")
    assert len(names) == FILES
    for command in ("copy -r {0}a {0}b", "move -r {0}b {0}c", "delete -r {0}c", "restore {0}c"):
        with site.costs(100):
            site.run(*command.format(site.folder).split())
    assert site.names("b/") == []
    assert site.names("c/") == names


def test_file_manager_renames_a_folder_in_batches(site):
    names = site.names("a/")[:2000]
    assert site.change(site.placements("copy", [(f"a/{name}", f"d/{name}") for name in names])) == [204] * 2000
    moves = site.placements("move", [(f"d/{name}", f"e/{name}") for name in names], renames_folder=f"{site.folder}d/")
    with site.costs(25):
        assert site.change(moves) == [204] * 2000
    with site.costs(10):
        keys = [{"Key": f"e/{name}"} for name in names[:1000]]
        assert len(site.s3.delete_objects(Bucket=site.folder[:-1], Delete={"Objects": keys})["Deleted"]) == 1000
    assert site.names("e/") == names[1000:]


def test_archive_looks_its_files_up_in_batches(site):
    with site.costs(100):
        response = site.user.call("GET", "/api/archive", params={"folder": f"{site.folder}a/"})
    with zipfile.ZipFile(io.BytesIO(response.content)) as archive:
        assert len(archive.namelist()) == FILES
        assert all(int(archive.read(name)) == int(name[:3]) for name in archive.namelist())

    selected = [f"{number:03}/7" for number in [*range(100), *range(600, SUBFOLDERS)]]
    with site.costs(20):
        form = {"name": [*selected, "300/", "gone"]}
        response = site.user.call("POST", "/api/archive", params={"folder": f"{site.folder}a/"}, data=form)
    with zipfile.ZipFile(io.BytesIO(response.content)) as archive:
        assert set(archive.namelist()) == {*selected, *(f"300/{copy}" for copy in range(16)), "NOT INCLUDED.txt"}
        assert archive.read("NOT INCLUDED.txt").startswith(b"gone: ")


def test_subfolders_and_buckets_are_listed_at_once(site):
    with site.costs(3):
        listed = site.user.call("GET", "/api/entries", params={"folder": f"{site.folder}a/"}).json()["entries"]
    assert [entry["id"] for entry in listed] == [f"{site.folder}a/{number:03}/" for number in range(SUBFOLDERS)]
    for number in range(20):
        site.s3.create_bucket(Bucket=f"bucket-{number}")
    with site.costs(5):
        buckets = site.s3.list_buckets()["Buckets"]
    assert len(buckets) > 20
    assert all(bucket["CreationDate"].year > 2020 for bucket in buckets)


def test_page_of_open_uploads_skips_earlier_ones_and_parts(site):
    site.s3.create_bucket(Bucket="videos")
    with ThreadPoolExecutor(8) as pool:
        uploads = list(pool.map(lambda number: create_upload(site.s3, "videos", f"{number:02}"), range(30)))
    put_part(site.s3, uploads[21], 1, b"x")
    with site.costs(5):
        page = site.s3.list_multipart_uploads(Bucket="videos", KeyMarker="19", MaxUploads=5)
    assert [upload["Key"] for upload in page["Uploads"]] == ["20", "21", "22", "23", "24"]
    query = {"prefix": "videos/", "start_at": "videos/20", "without_s3_parts": "true", "limit": 3}
    url = f"{site.network.endpoint}/api/v1/uploads"
    items = requests.get(url, query, headers=site.viewer, verify=site.network.ca).json()["items"]
    assert [item["file"]["file_id"] for item in items] == ["videos/20", "videos/21", "videos/22"]


def test_each_change_has_its_own_result_and_a_repetition_the_same(network):
    """This runs on the embedded engine."""

    def change(changes, key):
        url = f"{network.endpoint}/api/v1/file-changes"
        response = requests.post(url, json={"changes": changes, "names": "paths"}, headers={"Idempotency-Key": key})
        return [(result["status"], result["outcome"]) for result in response.json()["results"]]

    (network.root / "file").write_text("content")
    for name in ("old/a", "old/b", "old/c", "doomed", "kept", "new/a"):
        network.command("file", "put", "file", f"--id={name}")
    network.command("policy", "set", "full/", "--quota=1")
    network.command("policy", "set", "site/", "--public=on")
    moves = [
        {"action": "move", "source_id": f"old/{name}", "file_id": f"new/{name}", "replaces": "", "folder": "old/"}
        for name in "abc"
    ]
    others = [
        {"action": "delete", "file_id": "doomed"},
        {"action": "delete", "file_id": "missing"},
        {"action": "delete", "file_id": "kept", "replaces": "another hash"},
        {"action": "delete", "file_id": "kept", "version": "1"},
        {"action": "copy", "source_id": "kept", "file_id": "full/a"},
        {"action": "copy", "source_id": "kept", "file_id": "site/a"},
        {"action": "copy", "source_id": "kept", "file_id": "kept/below"},
    ]
    expected = [(412, ""), (200, "new"), (200, "new"), (200, "deleted")]
    expected += [(status, "") for status in (404, 412, 400, 507, 409, 409)]
    assert change(moves + others, "first") == expected
    assert change(moves + others, "first") == expected
    assert change(moves[1:], "second") == [(404, "")] * 2


def test_batch_gives_nobody_more_rights(site):
    def statuses(token, route, body):
        url = f"{site.network.endpoint}/api/v1/{route}"
        response = requests.post(url, json=body, headers={"Authorization": f"Bearer {token}"}, verify=site.network.ca)
        return [result["status"] for result in response.json()["results"]]

    other = User.new(site.network, site.gateway)
    other.put("own")
    own = f"{other.folder}own"
    foreign = f"{site.folder}a/000/0"
    changes = [
        {"action": "delete", "file_id": foreign},
        {"action": "restore", "file_id": foreign, "version": "0"},
        {"action": "copy", "source_id": foreign, "file_id": f"{own}-1"},
        {"action": "move", "source_id": foreign, "file_id": f"{own}-2"},
        {"action": "copy", "source_id": own, "file_id": foreign},
        {"action": "copy", "source_id": own, "file_id": f"{own}-3"},
    ]
    assert statuses(other.token, "file-changes", {"changes": changes}) == [403] * 5 + [200]
    assert statuses(other.token, "file-lookups", {"files": [{"file_id": foreign}, {"file_id": own}]}) == [403, 200]


def test_files_with_many_chunks_are_read_a_few_at_a_time(network):
    for name in "abc":
        chunks = [{"chunk_id": f"{name}-{index}", "hash": "h", "size": 1, "index": index} for index in range(4000)]
        large = {"file_id": f"large/{name}", "file_name": name, "file_size": 4000, "file_hash": name, "chunks": chunks}
        network.ask("files/register", large)
    # The embedded engine reads four rows at a time.
    files = [{"file_id": f"large/{name}"} for name in "abc" * 4]
    assert len(network.ask("file-lookups", {"files": files})["results"]) <= 4
    deletions = [{"action": "delete", "file_id": f"large/{name}"} for name in "xyabc"]
    results = network.ask("file-changes", {"changes": deletions})["results"]
    assert [result["status"] for result in results] == [404, 404, 200, 200, 200]
