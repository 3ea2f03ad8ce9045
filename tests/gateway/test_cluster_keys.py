"""A secure cluster encrypts with its own keys, through every interface of the gateway."""

import base64
import hashlib
import io
import json
import os
import uuid
import zipfile
import zlib

import pytest
import requests
from support import BINARIES, MIB, User, create_upload, put_part, refused, s3_client

from lib.deployment import deployed

pytestmark = pytest.mark.secure
AES256 = {"ServerSideEncryption": "AES256"}


@pytest.fixture(scope="module")
def token(network):
    return network.token("client")


@pytest.fixture(scope="module")
def s3(network, gateway, token):
    return s3_client(gateway, network.access_key(token))


@pytest.fixture(scope="module")
def web(gateway, token):
    """A user of the HTTP API with all folders."""
    return User(gateway.http, "", token)


@pytest.fixture
def other(s3):
    name = uuid.uuid4().hex
    s3.create_bucket(Bucket=name)
    return name


def stored(network, file_id):
    return network.command("file", "show", file_id)["file_info"]


def key_id(network, file_id):
    kind, key, _ = stored(network, file_id)["file_hash"].split("-")
    assert kind == "enc1"
    return key


def is_on_a_disk(network, content):
    return any(content[:32] in path.read_bytes() for path in network.chunk_files())


def read(s3, bucket, key, **options):
    return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()


def etag_of(content):
    return f'"{hashlib.md5(content).hexdigest()}"'


def complete(s3, upload, parts):
    return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def change(web, *changes):
    results = web.call("POST", "/api/changes", json={"changes": changes}).json()["results"]
    return [result["status"] for result in results]


def upload_in_parts(user, name, content, **link):
    begun = user.call("POST", "/api/uploads", params=link, json={"id": name, "size": len(content)}).json()
    upload = {"upload": begun["upload"], **link}
    checksum = zlib.crc32(content)
    user.call("PUT", "/api/uploads", params=upload | {"part": 1, "crc32": checksum}, data=content).raise_for_status()
    assert user.call("GET", "/api/uploads", params=upload).json()["parts"] == [checksum]
    user.call("POST", "/api/uploads/finish", params=upload, json={}).raise_for_status()


def test_every_upload_is_encrypted_and_every_interface_reads_it(network, s3, web, bucket):
    sizes = {"put": 1000, "large": 20 * MIB + 5, "form": 2000, "http": 3000, "parts": 4000, "command": 5000}
    contents = {name: os.urandom(size) for name, size in sizes.items()} | {"empty": b""}
    for name in ("put", "large", "empty"):
        assert s3.put_object(Bucket=bucket, Key=name, Body=contents[name])["ServerSideEncryption"] == "AES256"
    fields = {"x-amz-server-side-encryption": "AES256"}
    form = s3.generate_presigned_post(bucket, "form", fields, [fields])
    response = requests.post(form["url"], form["fields"], files={"file": contents["form"]})
    assert response.headers["x-amz-server-side-encryption"] == "AES256"
    web.put(f"{bucket}/http", contents["http"])
    upload_in_parts(web, f"{bucket}/parts", contents["parts"])
    (network.root / "command").write_bytes(contents["command"])
    network.command("file", "put", "command", f"--id={bucket}/command")

    [key] = {key_id(network, f"{bucket}/{name}") for name in sizes}
    assert key.startswith("k")
    archive = zipfile.ZipFile(io.BytesIO(web.call("GET", "/api/archive", params={"folder": f"{bucket}/"}).content))
    for name, content in contents.items():
        assert read(s3, bucket, name) == web.content(f"{bucket}/{name}") == archive.read(name) == content
        network.command("file", "get", f"{bucket}/{name}", f"--to=read-{name}")
        assert (network.root / f"read-{name}").read_bytes() == content
        assert not content or not is_on_a_disk(network, content)
    assert read(s3, bucket, "large", Range=f"bytes={MIB - 3}-{9 * MIB}") == contents["large"][MIB - 3 : 9 * MIB + 1]
    assert s3.head_object(Bucket=bucket, Key="command")["ServerSideEncryption"] == "AES256"
    assert "AES256" in json.dumps(s3.get_bucket_encryption(Bucket=bucket))


def test_digests_are_hidden_from_the_coordinator_but_right_for_clients(network, s3, token, bucket):
    contents = {name: os.urandom(100) for name in "abcd"}
    for name, content in contents.items():
        if name == "c":
            network.command("key", "replace", bucket)
        s3.put_object(Bucket=bucket, Key=name, Body=content, ChecksumAlgorithm="SHA256")
    assert key_id(network, f"{bucket}/a") != key_id(network, f"{bucket}/c")
    checksum = base64.b64encode(hashlib.sha256(contents["a"]).digest()).decode()
    record = stored(network, f"{bucket}/a")
    known = json.dumps(record) + base64.b64decode(record["metadata"]["digests"]).decode("latin-1")
    assert etag_of(contents["a"]).strip('"') not in known and checksum not in known

    # Each of these gateways has to fetch the keys first.
    def fresh():
        return s3_client(network.add_gateway(), network.access_key(token))

    listed = fresh().list_objects_v2(Bucket=bucket)["Contents"]
    assert {item["Key"]: item["ETag"] for item in listed} == {name: etag_of(body) for name, body in contents.items()}
    assert s3.head_object(Bucket=bucket, Key="a", ChecksumMode="ENABLED")["ChecksumSHA256"] == checksum
    with refused("PreconditionFailed"):
        s3.put_object(Bucket=bucket, Key="a", Body=b"x", IfMatch=etag_of(b"other"))
    client = fresh()
    client.put_object(Bucket=bucket, Key="c", Body=b"x", IfMatch=etag_of(contents["c"]))
    objects = [{"Key": "b", "ETag": etag_of(contents["b"])}, {"Key": "d", "ETag": etag_of(b"other")}]
    assert client.delete_objects(Bucket=bucket, Delete={"Objects": objects})["Deleted"] == [{"Key": "b"}]


def test_multipart_upload_keeps_its_key_when_the_folder_gets_a_new_one(network, s3, token, bucket):
    first, last = os.urandom(5 * MIB), os.urandom(100)
    s3.put_object(Bucket=bucket, Key="before", Body=b"x")
    upload = create_upload(s3, bucket, "k", **AES256)
    parts = [put_part(s3, upload, 1, first)]
    network.command("key", "replace", bucket)
    elsewhere = s3_client(network.add_gateway(), network.access_key(token))
    parts.append(put_part(elsewhere, upload, 2, last))
    assert [part["ETag"] for part in elsewhere.list_parts(**upload)["Parts"]] == [etag_of(first), etag_of(last)]
    assert complete(s3, upload, parts)["ServerSideEncryption"] == "AES256"
    assert read(elsewhere, bucket, "k") == first + last
    assert key_id(network, f"{bucket}/k") == key_id(network, f"{bucket}/before")

    # This gateway still has the old key in its cache.
    large = os.urandom(20 * MIB)
    s3.put_object(Bucket=bucket, Key="after", Body=large)
    assert key_id(network, f"{bucket}/after") != key_id(network, f"{bucket}/before")
    assert elsewhere.head_object(Bucket=bucket, Key="after")["ETag"] == etag_of(large)


def test_copy_into_another_bucket_gets_its_key_and_keeps_all_else(network, s3, bucket, other):
    first, last = os.urandom(5 * MIB), os.urandom(100)
    described = {"ContentType": "a/b", "Metadata": {"note": "kept"}, "Tagging": "t=1"}
    upload = create_upload(s3, bucket, "parts", **described)
    complete(s3, upload, [put_part(s3, upload, 1, first), put_part(s3, upload, 2, last)])
    s3.put_object(Bucket=bucket, Key="whole", Body=last, **described)
    s3.put_object(Bucket=bucket, Key="empty", Body=b"", **described)

    def head(bucket, key):
        found = s3.head_object(Bucket=bucket, Key=key, ChecksumMode="ENABLED", PartNumber=1)
        return {name: value for name, value in found.items() if name not in ("ResponseMetadata", "LastModified")}

    for name, content in {"parts": first + last, "whole": last, "empty": b""}.items():
        result = s3.copy_object(Bucket=other, Key=name, CopySource=f"{bucket}/{name}")
        assert result["CopyObjectResult"]["ETag"] == head(bucket, name)["ETag"]
        assert head(other, name) == head(bucket, name)
        assert read(s3, other, name) == content
    assert key_id(network, f"{other}/parts") == key_id(network, f"{other}/whole") != key_id(network, f"{bucket}/whole")

    source = f"{bucket}/whole"
    s3.copy_object(Bucket=other, Key="new", CopySource=source, MetadataDirective="REPLACE", Metadata={"a": "b"})
    assert head(other, "new")["Metadata"] == {"a": "b"}
    with refused("PreconditionFailed"):
        s3.copy_object(Bucket=other, Key="parts", CopySource=source, IfNoneMatch="*")
    s3.copy_object(Bucket=bucket, Key="shared", CopySource=source)
    assert stored(network, f"{bucket}/shared")["file_hash"] == stored(network, source)["file_hash"]

    upload = create_upload(s3, other, "range")
    part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=source, CopySourceRange="bytes=10-19")
    complete(s3, upload, [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}])
    assert read(s3, other, "range") == last[10:20]
    assert key_id(network, f"{other}/range") == key_id(network, f"{other}/whole")


def test_moves_and_copies_between_top_level_folders_encrypt_again(network, s3, web, bucket, other):
    network.command("policy", "set", f"{other}/site/", "--public=on")
    old, new = os.urandom(100), os.urandom(9 * MIB)
    web.put(f"{bucket}/a", old)
    web.put(f"{bucket}/a", new, params={"modified": 1_700_000_000_000}, headers={"Content-Type": "a/b"})
    web.put(f"{other}/taken")
    original = stored(network, f"{bucket}/a")
    deleted = web.call("GET", "/api/deleted-files", params={"prefix": f"{bucket}/", "with_updates": "true"}).json()
    version = deleted["items"][0]["version"]

    def to(name, action="move", **more):
        return {"action": action, "id": f"{bucket}/a", "to": f"{other}/{name}", **more}

    assert change(web, to("taken"), to("site/a"), to("taken/a")) == [412, 409, 409]
    with refused("AccessDenied"):
        s3.copy_object(Bucket=other, Key="site/a", CopySource=f"{bucket}/a")
    assert change(web, to("old", "copy", version=version)) == change(web, to("a")) == [204]
    assert [web.content(name) for name in (f"{bucket}/a", f"{other}/a", f"{other}/old")] == [None, new, old]
    moved = stored(network, f"{other}/a")
    assert (moved["attributes"], moved["content_type"]) == (original["attributes"], "a/b")
    assert s3.head_object(Bucket=other, Key="a")["ETag"] == etag_of(new)
    assert key_id(network, f"{other}/a") == key_id(network, f"{other}/old") == key_id(network, f"{other}/taken")


def test_renamed_top_level_folder_transfers_nothing(network, s3, web, bucket):
    name, content = uuid.uuid4().hex, os.urandom(1000)
    web.put(f"{bucket}/a", b"earlier")
    web.put(f"{bucket}/a", content)
    deleted = web.call("GET", "/api/deleted-files", params={"prefix": f"{bucket}/", "with_updates": "true"}).json()
    upload = create_upload(s3, bucket, "late")
    before = stored(network, f"{bucket}/a")["file_hash"]
    moves = [{"id": f"{bucket}/{path}", "to": f"{name}/{path}"} for path in ("", "a")]
    assert change(web, *({"action": "move", "renames_folder": f"{bucket}/", **move} for move in moves)) == [204, 204]
    assert stored(network, f"{name}/a")["file_hash"] == before
    assert web.content(f"{name}/a") == content
    with refused("NoSuchUpload"):
        put_part(s3, upload, 1, b"under a key that has moved")

    assert change(web, {"action": "restore", "id": f"{bucket}/a", "version": deleted["items"][0]["version"]}) == [204]
    web.put(f"{bucket}/b")
    assert web.content(f"{bucket}/a") == b"earlier"
    assert key_id(network, f"{bucket}/a") == key_id(network, f"{bucket}/b") != key_id(network, f"{name}/a")


def test_rename_whose_later_batch_exceeds_a_quota_leaves_the_keys_with_the_folder(network, web, user):
    name, content = uuid.uuid4().hex, os.urandom(700_000)
    for path in ("a", "b"):
        user.put(path, content)
    network.command("policy", "set", f"{name}/", "--quota=1MiB")
    first, second = ({"action": "move", "id": user.folder + path, "to": f"{name}/{path}"} for path in ("a", "b"))
    assert change(web, {**first, "renames_folder": user.folder}) == [204]
    assert change(web, second) != [204]
    assert key_id(network, f"{name}/a") != key_id(network, f"{user.folder}b")
    assert user.content("b") == content


def test_links_use_the_keys_of_their_author(network, user):
    content = os.urandom(1000)
    user.put("", b"")
    # No user has called this gateway, so it has no key in its cache.
    url = network.add_gateway().http
    assert requests.put(url + user.share("put", method="PUT")["path"], content).ok
    drop = user.share("", method="DROP", max_size=MIB)
    upload_in_parts(User(url, "", "unused"), "dropped", content, link=drop["page"].split("#")[1])
    assert not is_on_a_disk(network, content)

    url = network.add_gateway().http
    for link in (user.share("put"), user.share("dropped", unlisted=True)):
        assert requests.get(url + link["path"]).content == content
    archive = zipfile.ZipFile(io.BytesIO(requests.get(url + user.share("")["path"]).content))
    assert archive.read("put") == archive.read("dropped") == content
    assert requests.delete(url + user.share("put", method="DELETE")["path"]).ok
    assert "zfk1_" not in network.log("gateway")


def test_public_files_need_the_credential_of_the_gateway(network, s3, bucket):
    for name in ("site/a", "private"):
        s3.put_object(Bucket=bucket, Key=name, Body=b"stored earlier")
    network.command("policy", "set", f"{bucket}/site/", "--public=on")
    (network.root / "gateway.token").write_text(network.token("gateway"))
    for options in ([], ["--credential=gateway.token"]):
        gateway = network.add_gateway(*options)
        for url in (f"{gateway.s3}/{bucket}", f"{gateway.http}/files/{bucket}"):
            response = requests.get(f"{url}/site/a")
            assert response.content == b"stored earlier", network.logged("gateway", "A public file cannot be decrypted")
            assert response.headers["ETag"] == etag_of(b"stored earlier")
            assert requests.get(f"{url}/private").status_code in (401, 403)

    credential = network.root / "certs/gateway-credential.crt"
    hidden = credential.rename(network.root / "hidden")
    gateway = network.add_gateway()
    hidden.rename(credential)
    assert "--credential" in requests.get(f"{gateway.http}/files/{bucket}/site/a").text
    assert network.logged("gateway", "A public file cannot be decrypted")


def test_gateway_lends_its_credential_to_no_caller(network, s3, bucket):
    s3.put_object(Bucket=bucket, Key="private", Body=b"x")
    gateway = network.add_gateway("--credential=certs/operator.crt")
    for path in (f"/files/{bucket}/private", "/api/entries", f"/api/archive?folder={bucket}/"):
        assert requests.get(gateway.http + path).status_code == 401
    assert requests.get(f"{gateway.s3}/{bucket}/private").status_code == 403
    assert requests.put(f"{gateway.http}/files/{bucket}/new", b"x").status_code == 401


def test_own_key_of_a_gateway_takes_the_place_of_the_clusters(network, s3, token, bucket, other):
    network.run("coordinator", "key", "create", "own.key")
    key = network.access_key(token)
    strict = s3_client(network.add_gateway("--encryption-key=own.key"), key)
    lenient = s3_client(network.add_gateway("--encryption-key=own.key", "--allow-unencrypted"), key)
    s3.put_object(Bucket=bucket, Key="cluster", Body=b"cluster")
    strict.put_object(Bucket=bucket, Key="own", Body=b"own")
    assert not key_id(network, f"{bucket}/own").startswith("k")
    for client, name in ((strict, "cluster"), (s3, "own")):
        with refused("InvalidObjectState"):
            read(client, bucket, name)
    with refused("InvalidObjectState"):
        s3.put_object(Bucket=bucket, Key="own", Body=b"replaced")
    assert [read(lenient, bucket, name) for name in ("cluster", "own")] == [b"cluster", b"own"]
    with refused("InvalidRequest"):
        put_part(lenient, create_upload(s3, bucket, "parts"), 1, b"x")

    strict.copy_object(Bucket=other, Key="own", CopySource=f"{bucket}/own")
    assert stored(network, f"{other}/own")["file_hash"] == stored(network, f"{bucket}/own")["file_hash"]
    lenient.copy_object(Bucket=bucket, Key="cluster", CopySource=f"{bucket}/cluster", **AES256)
    assert read(strict, bucket, "cluster") == b"cluster"


def test_running_gateway_follows_when_a_cluster_begins_to_encrypt():
    with deployed(BINARIES, is_secure=True, encrypts=False) as network:
        s3 = s3_client(network.add_gateway(), network.access_key(network.token("client")))
        s3.create_bucket(Bucket="old")
        assert "ServerSideEncryption" not in s3.put_object(Bucket="old", Key="plain", Body=b"plain")
        with refused("NotImplemented"):
            s3.put_object(Bucket="old", Key="asked", Body=b"x", **AES256)
        with refused("ServerSideEncryptionConfigurationNotFoundError"):
            s3.get_bucket_encryption(Bucket="old")
        upload = create_upload(s3, "old", "parts")

        network.replicas["replica-0"].kill()
        network.replica_settings["replica-0"].append("backup.recovery_key_file=recovery.key")
        network.start_replica("replica-0")
        network.command("key", "begin")
        content = os.urandom(20 * MIB)
        with refused("NoSuchUpload"):
            put_part(s3, upload, 1, content[:100])
        assert s3.put_object(Bucket="old", Key="new", Body=content)["ServerSideEncryption"] == "AES256"
        assert not is_on_a_disk(network, content)
        assert [read(s3, "old", name) for name in ("plain", "new")] == [b"plain", content]
        s3.copy_object(Bucket="old", Key="plain", CopySource="old/plain", **AES256)
        assert key_id(network, "old/plain") == key_id(network, "old/new")


def test_join_without_a_seal_is_refused_and_keeps_its_sources(network, token, s3, other):
    for key in "ab":
        s3.put_object(Bucket=other, Key=key, Body=key.encode())
    sources = [{"file_id": f"{other}/{key}"} for key in "ab"]
    response = requests.post(
        f"{network.endpoint}/api/v1/compositions",
        json={"file_id": f"{other}/joined", "sources": sources, "remove_sources": True},
        headers={"Authorization": f"Bearer {token}"},
        verify=network.ca,
    )
    assert (response.status_code, "file_hash" in response.text) == (400, True)
    assert [read(s3, other, key) for key in "ab"] == [b"a", b"b"]
