"""Folders that everybody may read."""

import contextlib
import os
import socket

import pytest
import requests
from support import BINARIES, MIB, begin, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, nodes=4, is_secure=True) as network:
        yield network


@pytest.fixture(scope="module")
def key(network):
    return network.access_key(network.token("client"))


@pytest.fixture(scope="module")
def s3(gateway, key):
    return s3_client(gateway, key)


def statuses(gateway, file_id):
    return [requests.get(url).status_code for url in (f"{gateway.s3}/{file_id}", f"{gateway.http}/files/{file_id}")]


def publish(network, prefix, value="on"):
    network.command("policy", "set", prefix, f"--public={value}")


def test_only_current_files_of_a_public_folder_can_be_read(network, gateway, s3, bucket):
    for name in ("site/a", "site/inner/a", "site-private/a"):
        s3.put_object(Bucket=bucket, Key=name, Body=b"old", Tagging="secret=1")
    old = network.command("file", "show", f"{bucket}/site/a")["file_info"]["chunks"][0]["chunk_id"]
    s3.put_object(Bucket=bucket, Key="site/a", Body=b"new", Tagging="secret=1")
    assert statuses(gateway, f"{bucket}/site/a") == [403, 401]
    for prefix in (f"{bucket}/site*", "/"):
        with pytest.raises(SystemExit, match="only a folder can be public"):
            publish(network, prefix)
    publish(network, f"{bucket}/site/")
    publish(network, f"{bucket}/site/inner/", "off")
    assert "on" in network.run("coordinator", "policy", "list", *network.operator, "--output=table").split()

    assert requests.get(f"{gateway.s3}/{bucket}/site/a").content == b"new"
    assert requests.get(f"{gateway.http}/files/{bucket}/site/a", headers={"Range": "bytes=1-"}).content == b"ew"
    assert statuses(gateway, f"{bucket}/site/missing") == [404, 404]
    for name in ("site/inner/a", "site/inner/missing", "site-private/a", "site/a?tagging", "site/a?at=0s"):
        assert statuses(gateway, f"{bucket}/{name}") != [200, 200], name
    assert statuses(gateway, f"{bucket}/site-private/a") == statuses(gateway, f"{bucket}/missing") == [403, 401]
    assert requests.get(f"{gateway.s3}/{bucket}?prefix=site/").status_code == 403
    assert requests.get(f"{gateway.http}/api/folder?prefix={bucket}/site/").status_code == 401
    assert requests.get(f"{gateway.http}/files/{bucket}/site/a?at=0s").status_code == 401
    for method in ("PUT", "DELETE"):
        assert requests.request(method, f"{gateway.s3}/{bucket}/site/a").status_code == 403

    direct = f"{network.endpoint}/api/v1/public-files/{bucket}%2Fsite%2Fa"
    found = requests.get(direct, verify=network.ca)
    assert found.ok and "secret" not in found.text
    assert requests.get(direct, {"chunk_id": old}, verify=network.ca).status_code == 404
    network.command("policy", "remove", f"{bucket}/site/")
    assert statuses(gateway, f"{bucket}/site/a") == [403, 401]


def test_acl_must_agree_with_the_policy(network, s3, bucket):
    publish(network, f"{bucket}/site/")
    s3.put_object(Bucket=bucket, Key="site/a", ACL="public-read")
    assert [grant["Permission"] for grant in s3.get_object_acl(Bucket=bucket, Key="site/a")["Grants"]] == [
        "FULL_CONTROL",
        "READ",
    ]
    for name, acl in [("other", "public-read"), ("site/b", "private")]:
        with refused("AccessDenied"):
            s3.put_object(Bucket=bucket, Key=name, ACL=acl)
    with refused("AccessDenied"):
        s3.put_object_acl(Bucket=bucket, Key="site/a", ACL="private")
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 1

    assert f"arn:aws:s3:::{bucket}/site/*" in s3.get_bucket_policy(Bucket=bucket)["Policy"]
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    with refused("AccessDenied"):
        s3.delete_bucket_policy(Bucket=bucket)
    with refused("AccessDenied"):
        s3.put_bucket_acl(Bucket=bucket, ACL="private")


def test_new_bucket_cannot_be_private_under_a_public_name(network, s3, bucket):
    publish(network, f"{bucket}/")
    s3.create_bucket(Bucket=bucket, ACL="private")
    s3.delete_bucket(Bucket=bucket)
    with refused("AccessDenied"):
        s3.create_bucket(Bucket=bucket, ACL="private")


def test_key_for_a_folder_does_not_take_hidden_settings_for_unset(network, gateway, s3, bucket):
    publish(network, f"{bucket}/site/")
    rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    limited = s3_client(gateway, network.access_key(network.token("client", f"--prefix={bucket}/own/")))
    for name in ("get_bucket_policy", "delete_bucket_policy", "get_bucket_cors", "delete_bucket_cors"):
        with refused("AccessDenied"):
            getattr(limited, name)(Bucket=bucket)
    limited.create_bucket(Bucket=bucket, ACL="private")
    limited.put_object(Bucket=bucket, Key="own/a", ACL="private")


def test_key_for_another_folder_reads_what_a_stranger_can(network, gateway, s3, bucket):
    publish(network, f"{bucket}/site/")
    for name in ("site/a", "private"):
        s3.put_object(Bucket=bucket, Key=name, Body=b"text")
    token = network.token("client", "--prefix=elsewhere/")
    limited = s3_client(gateway, network.access_key(token))
    assert limited.get_object(Bucket=bucket, Key="site/a")["Body"].read() == b"text"
    with refused("AccessDenied"):
        limited.get_object(Bucket=bucket, Key="private")
    headers = {"Authorization": f"Bearer {token}"}
    answers = [requests.get(f"{gateway.http}/files/{bucket}/{name}", headers=headers) for name in ("site/a", "private")]
    assert [answer.status_code for answer in answers] == [200, 403]


def test_encrypted_files_need_their_own_consent(network, key, s3, bucket):
    network.run("coordinator", "key", "create", "content.key")
    encrypting = network.add_gateway("--encryption-key=content.key", "--allow-unencrypted")
    s3_client(encrypting, key).put_object(Bucket=bucket, Key="a", Body=b"secret")
    with refused("InvalidArgument"):
        s3.put_object(Bucket=bucket, Key="plain", Body=b"text")
    publish(network, f"{bucket}/")
    assert statuses(encrypting, f"{bucket}/a") == [403, 401]
    s3.put_object(Bucket=bucket, Key="plain")
    copy = {"Bucket": bucket, "Key": "copy", "CopySource": f"{bucket}/plain", "ACL": "private"}
    with refused("AccessDenied"):
        s3_client(encrypting, key).copy_object(**copy)
    s3_client(encrypting, key).copy_object(**copy, ServerSideEncryption="AES256")
    assert statuses(encrypting, f"{bucket}/copy") == [403, 401]
    publish(network, f"{bucket}/", "including-encrypted")
    assert requests.get(f"{encrypting.s3}/{bucket}/a").content == b"secret"


def test_copy_of_a_private_object_becomes_public_only_with_the_acl(network, gateway, s3, bucket):
    s3.put_object(Bucket=bucket, Key="private", Body=b"secret")
    publish(network, f"{bucket}/site/")
    target = {"Bucket": bucket, "Key": "site/a"}
    copy = {**target, "CopySource": f"{bucket}/private"}
    for options in ({}, {"ChecksumAlgorithm": "SHA256"}):
        with refused("AccessDenied"):
            s3.copy_object(**copy, **options)
    with refused("AccessDenied"):
        s3.upload_part_copy(**copy, UploadId=s3.create_multipart_upload(**target)["UploadId"], PartNumber=1)
    assert statuses(gateway, f"{bucket}/site/a") == [404, 404]

    s3.copy_object(**copy, ACL="public-read")
    s3.copy_object(Bucket=bucket, Key="site/b", CopySource=f"{bucket}/site/a")
    upload = s3.create_multipart_upload(**target, ACL="public-read")["UploadId"]
    etag = s3.upload_part_copy(**copy, UploadId=upload, PartNumber=1)["CopyPartResult"]["ETag"]
    s3.complete_multipart_upload(
        **target, UploadId=upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}
    )
    assert requests.get(f"{gateway.s3}/{bucket}/site/a").content == b"secret"


def test_named_chunks_of_others_do_not_become_public(network, gateway, s3, bucket):
    s3.put_object(Bucket=bucket, Key="private", Body=b"secret")
    private = network.command("file", "show", f"{bucket}/private")["file_info"]
    publish(network, f"{bucket}/site/")
    chunk = {name: private["chunks"][0][name] for name in ("chunk_id", "hash", "size")}
    file = {"file_id": f"{bucket}/site/a", "file_name": "a", "file_size": 6, "file_hash": private["file_hash"]}
    token = network.token("client", f"--prefix={bucket}/site/")
    registered = requests.post(
        f"{network.endpoint}/api/v1/files/register",
        json={**file, "chunks": [chunk]},
        headers={"Authorization": f"Bearer {token}"},
        verify=network.ca,
    )
    assert registered.ok
    assert statuses(gateway, f"{bucket}/site/a") == [403, 401]


def test_slow_strangers_do_not_starve_users_and_reads_outlast_a_node(network, gateway, s3, bucket):
    content = os.urandom(20 * MIB)
    s3.put_object(Bucket=bucket, Key="large", Body=content)
    s3.put_object(Bucket=bucket, Key="small", Body=b"x")
    publish(network, f"{bucket}/")
    url = f"{gateway.s3}/{bucket}"
    with contextlib.ExitStack() as strangers:
        # They arrive until one is refused, for lack of a turn or of space in the spool. The port has room for more.
        connections = (strangers.enter_context(begin("GET", f"{url}/large")) for _ in range(400))
        statuses_of_strangers = (connection.recv(12, socket.MSG_WAITALL)[-3:] for connection in connections)
        assert next(statuses_of_strangers) == b"200"
        assert b"503" in statuses_of_strangers
        assert s3.get_object(Bucket=bucket, Key="large")["Body"].read() == content
        s3.put_object(Bucket=bucket, Key="new", Body=content[:MIB])
    wait_for(lambda: requests.get(f"{url}/small").ok, "the end of their transfers")
    network.nodes[0].kill()
    assert requests.get(f"{url}/large").content == content
