import base64
import hashlib
import os
import time
import zlib

import pytest
import requests
from support import BINARIES, MIB, create_upload, put_part, refused, s3_client, uploads

from lib.deployment import deployed
from lib.launcher import wait_for

KEYS = [" a ", "a", "a/", "a//b", "a/../b", "b&<c>", "d+e %2F", "line\nend", "ü/x"]


@pytest.mark.parametrize("operation", ["list_objects", "list_objects_v2"])
def test_keys_are_listed_and_deleted_as_they_are(s3, bucket, operation):
    def listed(**options):
        pages = s3.get_paginator(operation).paginate(Bucket=bucket, PaginationConfig={"PageSize": 1}, **options)
        return [name for name in pages.search("Contents[].Key || CommonPrefixes[].Prefix") if name]

    for key in KEYS:
        s3.put_object(Bucket=bucket, Key=key)
    assert listed() == sorted(KEYS)
    assert listed(Prefix="a/", Delimiter="/") == ["a/", "a/../", "a//"]
    s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in KEYS if key != "a"]})
    assert listed() == ["a"]
    with refused("BucketNotEmpty"):
        s3.delete_bucket(Bucket=bucket)
    s3.delete_object(Bucket=bucket, Key="a")
    s3.delete_bucket(Bucket=bucket)
    with refused("NoSuchBucket"):
        s3.put_object(Bucket=bucket, Key="a")


def test_unsupported_features_change_nothing(s3, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place, Body=b"old", Metadata={"a": "b"})
    for call, options in [
        (s3.put_object, {"ServerSideEncryption": "AES256"}),
        (s3.put_object, {"ACL": "public-read-write"}),
        (s3.put_object_acl, {"GrantRead": "id=other"}),
        (s3.put_object, {"WriteOffsetBytes": 3}),
        (s3.rename_object, {"RenameSource": "other"}),
        (s3.delete_object, {"IfMatchSize": 1}),
        (s3.put_object_acl, {"ACL": "private", "VersionId": "1"}),
    ]:
        with refused("NotImplemented"):
            call(**place, **options)
    with refused("BadDigest"):
        s3.put_object(**place, Body=b"new", ChecksumCRC32="AAAAAA==")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=place)
    copy = s3.get_object(Bucket=bucket, Key="copy")
    assert (copy["Body"].read(), copy["Metadata"]) == (b"old", {"a": "b"})


def test_signature_covers_the_whole_request(gateway, s3, bucket):
    place = {"Bucket": bucket, "Key": "a b"}
    url = s3.generate_presigned_url("put_object", place)
    assert requests.put(url, b"old").ok
    for response in (
        requests.get(url),
        requests.put(url.replace("a%20b", "c")),
        requests.put(url, headers={"x-amz-copy-source": f"{bucket}/other"}),
        requests.put(url.split("?")[0]),
        *(requests.put(s3.generate_presigned_url("put_object", place, seconds)) for seconds in (-1, 8 * 86400)),
    ):
        assert response.status_code == 403
    with refused("SignatureDoesNotMatch"):
        s3_client(gateway, ("zephyrfs", "wrong")).list_buckets()
    changing = s3_client(gateway)
    changing.meta.events.register("before-send", lambda request, **_: setattr(request, "body", b"bad"))
    with refused("XAmzContentSHA256Mismatch"):
        changing.put_object(**place, Body=b"new")
    response = requests.get(s3.generate_presigned_url("get_object", place))
    assert (response.content, response.headers["Content-Security-Policy"]) == (b"old", "sandbox")


def test_completion_of_many_parts_can_fail_and_be_repeated(network, s3, bucket):
    contents = [os.urandom(5 * MIB)] * 32 + [b"end"]
    s3.put_object(Bucket=bucket, Key="k")
    upload = create_upload(s3, bucket, "k", ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
    put_part(s3, upload, 99, b"unused")
    parts = {"Parts": [put_part(s3, upload, number, content) for number, content in enumerate(contents, 1)]}
    with refused("PreconditionFailed"):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts, IfNoneMatch="*")
    assert len(s3.list_parts(**upload)["Parts"]) == 34
    checksum = base64.b64encode(zlib.crc32(b"".join(contents)).to_bytes(4, "big")).decode()
    for _ in range(2):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts, ChecksumCRC32=checksum)
    with refused("NoSuchUpload"):
        s3.abort_multipart_upload(**upload)
    wait_for(lambda: not uploads(network, bucket), "the release of the parts")
    # The client compares the checksum.
    assert len(s3.get_object(Bucket=bucket, Key="k")["Body"].read()) == 160 * MIB + 3
    assert s3.get_object(Bucket=bucket, Key="k", PartNumber=33)["Body"].read() == b"end"


def test_only_abandoned_uploads_expire():
    with deployed(BINARIES, "coordinator.upload_timeout=15s", "coordinator.cleanup_interval=1s") as network:
        s3 = s3_client(network.add_gateway())
        s3.create_bucket(Bucket="bucket")
        used = create_upload(s3, "bucket", "used")
        first = put_part(s3, used, 1, b"first")
        put_part(s3, create_upload(s3, "bucket", "abandoned"), 1, b"other")
        wait_for(
            lambda: put_part(s3, used, 2, str(time.time())) and not uploads(network, "bucket/abandoned"),
            "the expiry",
            pause=1,
        )
        assert [upload["Key"] for upload in s3.list_multipart_uploads(Bucket="bucket")["Uploads"]] == ["used"]
        s3.complete_multipart_upload(**used, MultipartUpload={"Parts": [first]})


def test_encrypting_gateway_leaves_no_content_or_hash_on_servers(network, s3, bucket):
    network.run("coordinator", "key", "create", "content.key")
    network.command("policy", "set", f"{bucket}/", "--encryption=required")
    encrypting, contents = (
        s3_client(network.add_gateway("--encryption-key=content.key")),
        [b"confidential" * MIB, b"end"],
    )
    upload = create_upload(encrypting, bucket, "k")
    with refused("InvalidObjectState"):
        put_part(s3, upload, 1, b"confidential")
    parts = [put_part(encrypting, upload, number, content) for number, content in enumerate(contents, 1)]
    etag = encrypting.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["ETag"]
    assert encrypting.list_objects_v2(Bucket=bucket)["Contents"][0]["ETag"] == etag
    assert encrypting.get_object(Bucket=bucket, Key="k", Range="bytes=-7")["Body"].read() == b"tialend"
    network.command("file", "get", f"{bucket}/k", "--to=decrypted", "--encryption-key=content.key")
    assert (network.root / "decrypted").read_bytes() == b"".join(contents)
    with refused("InvalidObjectState"):
        s3.get_object(Bucket=bucket, Key="k")
    with refused("InvalidObjectState"):
        s3.put_object(Bucket=bucket, Key="k")
    secrets = [b"confidential", hashlib.md5(contents[0]).hexdigest().encode(), etag[1:33].encode()]
    for path in [*network.root.glob("replica-*/**/*.*"), *network.root.glob("store-*/chunks/*/*")]:
        stored = path.read_bytes() if path.is_file() else b""
        assert not any(secret in stored for secret in secrets), path


def test_connection_ends_if_it_got_no_100_continue(s3, bucket):
    url = s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "k"})
    responses = [requests.put(url, body, headers={"Expect": "100-continue"}) for body in (b"", b"x")]
    assert [(response.status_code, response.headers.get("Connection")) for response in responses] == [
        (200, "close"),
        (200, None),
    ]


def test_bucket_outlasts_its_last_object(gateway, s3):
    requests.put(f"{gateway.http}/files/inbox/a", b"a")
    s3.delete_object(Bucket="inbox", Key="a")
    assert s3.list_objects_v2(Bucket="inbox")["KeyCount"] == 0
