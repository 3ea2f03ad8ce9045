"""Lists that the gateway and the command line read from the coordinator, across several pages and empty ones."""

import io
import subprocess
import zipfile

import requests
from support import BINARIES


def register(network, ids):
    for start in range(0, len(ids), 1_000):
        files = [
            {"file_id": name, "file_name": "f", "file_size": 0, "file_hash": "empty", "chunks": []}
            for name in ids[start : start + 1_000]
        ]
        network.ask("files", {"files": files})


def test_archive_and_entries_cross_several_pages(network, gateway):
    names = [f"{number:04}" for number in range(2_001)]
    register(network, [f"many/{name}" for name in names])
    listed, token = [], ""
    while token is not None:
        page = requests.get(f"{gateway.http}/api/entries", {"folder": "many/", "page_token": token}).json()
        listed += [entry["id"].removeprefix("many/") for entry in page["entries"]]
        token = page["next_page_token"]
    assert listed == names

    register(network, [f"some/{name}" for name in names[:401]])
    archive = requests.get(f"{gateway.http}/api/archive", {"folder": "some/"})
    assert zipfile.ZipFile(io.BytesIO(archive.content)).namelist() == names[:401]


def test_s3_fills_its_pages_behind_entries_that_are_no_objects(network, s3, bucket):
    folder = network.root / "links"
    folder.mkdir()
    for name in ("a", "m", "z"):
        (folder / name).write_text(name)
        for number in range(30):
            (folder / f"{name}-link{number}").symlink_to(name)
    network.command("file", "put", "links", f"--id={bucket}")
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, PaginationConfig={"PageSize": 2})
    assert [[entry["Key"] for entry in page["Contents"]] for page in pages] == [["a", "m"], ["z"]]


def test_encrypted_file_is_noticed_behind_pages_of_folders(network):
    for number in range(70):
        (network.root / "vault" / str(number)).mkdir(parents=True)
    for name in ("vault/secret", "plain"):
        (network.root / name).write_text(name)
    network.run("coordinator", "key", "create", "vault.key")
    network.command("file", "put", "vault", "--encryption-key=vault.key")
    command = [BINARIES / "coordinator", "file", "put", "plain", "--to=vault/", *network.operator]
    refused = subprocess.run(command, cwd=network.root, env=network.environment, capture_output=True, check=False)
    assert b"not encrypted with a key of your own, unlike vault/secret" in refused.stderr
