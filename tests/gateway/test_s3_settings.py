"""What applications ask of S3 besides storing objects: settings, tags, expiry, encryption, and limits."""

import os
from concurrent.futures import ThreadPoolExecutor

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.exceptions import ClientError
from support import BINARIES, MIB, begin, create_upload, put_part, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, is_secure=True, encrypts=False) as network:
        yield network


@pytest.fixture(scope="module")
def key(network):
    return network.access_key(network.token("operator"))


@pytest.fixture(scope="module")
def s3(gateway, key):
    return s3_client(gateway, key)


def tags_of(s3, **place):
    return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**place)["TagSet"]}


def expiries(network, bucket):
    policies = network.command("policy", "list")["items"]
    return {
        policy["prefix"].removeprefix(bucket): policy["expire_after"]
        for policy in policies
        if policy["prefix"].startswith(bucket) and policy["expire_after"]
    }


def rule(prefix, days, **more):
    return {"ID": prefix, "Filter": {"Prefix": prefix}, "Status": "Enabled", "Expiration": {"Days": days}, **more}


def set_rules(s3, bucket, *rules):
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": list(rules)})


def test_settings_that_do_not_exist_read_as_unset(s3, bucket):
    s3.put_object(Bucket=bucket, Key="k", ACL="private")
    for call, code in [
        (s3.get_bucket_policy, "NoSuchBucketPolicy"),
        (s3.get_bucket_cors, "NoSuchCORSConfiguration"),
        (s3.get_bucket_lifecycle_configuration, "NoSuchLifecycleConfiguration"),
        (s3.get_bucket_tagging, "NoSuchTagSet"),
        (s3.get_bucket_encryption, "ServerSideEncryptionConfigurationNotFoundError"),
        (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
    ]:
        with refused(code):
            call(Bucket=bucket)
        with refused("NoSuchBucket"):
            call(Bucket="missing")
    acl = s3.get_object_acl(Bucket=bucket, Key="k")
    assert [(grant["Grantee"]["Type"], grant["Permission"]) for grant in acl["Grants"]] == [
        ("CanonicalUser", "FULL_CONTROL")
    ]
    s3.put_object_acl(Bucket=bucket, Key="k", AccessControlPolicy={name: acl[name] for name in ("Owner", "Grants")})
    assert s3.head_bucket(Bucket=bucket)["BucketRegion"] == "us-east-1"
    with refused("NotImplemented"):
        s3.put_bucket_policy(Bucket=bucket, Policy="{}")


def test_tags_change_nothing_else_and_follow_copies(s3, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    etag = s3.put_object(**place, Body=b"x", Tagging="a=1&b=%C3%BC", Metadata={"m": "1"}, ContentType="a/b")["ETag"]
    assert tags_of(s3, **place) == {"a": "1", "b": "ü"}
    s3.put_object_tagging(**place, Tagging={"TagSet": [{"Key": "c", "Value": ""}]})
    read = s3.get_object(**place)
    assert [read[name] for name in ("ETag", "Metadata", "ContentType", "TagCount")] == [etag, {"m": "1"}, "a/b", 1]
    for options, tags, metadata in [
        ({}, {"c": ""}, {"m": "1"}),
        ({"MetadataDirective": "REPLACE"}, {"c": ""}, {}),
        ({"TaggingDirective": "REPLACE", "Tagging": "d=4"}, {"d": "4"}, {"m": "1"}),
    ]:
        s3.copy_object(Bucket=bucket, Key="copy", CopySource=place, **options)
        copy = s3.head_object(Bucket=bucket, Key="copy")
        assert (tags_of(s3, Bucket=bucket, Key="copy"), copy["Metadata"], copy["ETag"]) == (tags, metadata, etag)
    s3.delete_object_tagging(**place)
    assert tags_of(s3, **place) == {}
    with refused("InvalidTag"):
        s3.put_object(**place, Tagging="a=1&a=2")


def test_parts_have_attributes_and_a_copy_can_get_another_checksum(s3, bucket):
    content = os.urandom(5 * MIB + 1)
    upload = create_upload(s3, bucket, "a b", Tagging="a=1")
    parts = [put_part(s3, upload, 1, content[:-1]), put_part(s3, upload, 2, content[-1:])]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    found = s3.get_object_attributes(Bucket=bucket, Key="a b", ObjectAttributes=["ObjectParts", "ObjectSize"])
    assert [part["Size"] for part in found["ObjectParts"]["Parts"]] == [5 * MIB, 1]
    assert found["ObjectSize"] == len(content) and "ETag" not in found

    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/a b", ChecksumAlgorithm="SHA256")
    copy = s3.get_object(Bucket=bucket, Key="copy", ChecksumMode="ENABLED")
    assert copy["ChecksumSHA256"] and copy["Body"].read() == content
    assert tags_of(s3, Bucket=bucket, Key="copy") == {"a": "1"}


def test_rules_set_only_their_own_expiry_and_need_an_operator(network, gateway, s3, bucket):
    network.command("policy", "set", f"{bucket}/own/", "--expire-after=20d")
    network.command("policy", "set", f"{bucket}/logs/", "--copies=2")
    rules = [rule("logs/", 7), rule("logs/old/", 30), rule("tmp/", 1, Status="Disabled")]
    client = s3_client(gateway, network.access_key(network.token("client")))
    with refused("AccessDenied"):
        set_rules(client, bucket, rules[2])
    set_rules(s3, bucket, *rules)
    expected = {"/logs/": "8days", "/logs/old/": "8days", "/own/": "20days"}
    assert expiries(network, bucket) == expected
    assert client.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == rules

    for code, wrong in [
        ("OperationAborted", rule("own/", 1)),
        ("OperationAborted", rule("own/longer/", 200)),
        ("OperationAborted", rule("own/shorter/", 1)),
        ("NotImplemented", rule("a", 1, Filter={"Tag": {"Key": "a", "Value": "b"}})),
        ("NotImplemented", rule("a", 1, Filter={"And": {"Prefix": "a", "ObjectSizeGreaterThan": 1}})),
        ("InvalidArgument", rule("a", 0)),
    ]:
        with refused(code):
            set_rules(s3, bucket, wrong)
    with refused("AccessDenied"):
        client.delete_bucket(Bucket=bucket)
    assert expiries(network, bucket) == expected

    network.command("policy", "set", f"{bucket}/logs/old/", "--expire-after=15d")
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"][1]["Status"] == "Disabled"
    s3.delete_bucket(Bucket=bucket)
    assert expiries(network, bucket) == {"/logs/old/": "15days", "/own/": "20days"}
    policies = {policy["prefix"]: policy for policy in network.command("policy", "list")["items"]}
    assert policies[f"{bucket}/logs/"]["copies"] == 2


def test_rule_of_many_days_reads_back_and_can_be_removed(network, s3, bucket):
    set_rules(s3, bucket, rule("a", 400))
    assert s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"] == [rule("a", 400)]
    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert expiries(network, bucket) == {}
    with refused("NoSuchLifecycleConfiguration"):
        s3.get_bucket_lifecycle_configuration(Bucket=bucket)


def test_concurrent_rules_do_not_both_succeed_and_both_stay(network, s3, bucket):
    def succeeds(name):
        try:
            set_rules(s3, bucket, *(rule(f"{name}{number}/", 1) for number in range(3)))
        except ClientError as error:
            return error.response["Error"]["Code"] != "OperationAborted"
        return True

    with ThreadPoolExecutor(2) as pool:
        results = list(pool.map(succeeds, "ab"))
    assert not all(results) or len(expiries(network, bucket)) == 3
    assert succeeds("c") and set(expiries(network, bucket)) == {"/c0/", "/c1/", "/c2/"}


def test_only_an_encrypting_gateway_accepts_aes256(network, key, s3, bucket):
    network.run("coordinator", "key", "create", "content.key")
    encrypting = s3_client(network.add_gateway("--encryption-key=content.key", "--allow-unencrypted"), key)
    wish = {"Bucket": bucket, "ServerSideEncryption": "AES256"}
    s3.put_object(Bucket=bucket, Key="plain", Body=b"text")
    with refused("NotImplemented"):
        s3.put_object(**wish, Key="new")
    with refused("NotImplemented"):
        encrypting.put_object(Bucket=bucket, Key="new", ServerSideEncryption="aws:kms")
    answers = [
        encrypting.put_object(**wish, Key="new", Body=b"text"),
        encrypting.copy_object(**wish, Key="copy", CopySource=f"{bucket}/plain"),
        encrypting.head_object(Bucket=bucket, Key="copy"),
        encrypting.head_object(Bucket=bucket, Key="plain"),
    ]
    assert [answer.get("ServerSideEncryption") for answer in answers] == ["AES256", "AES256", "AES256", None]
    with refused("InvalidObjectState"):
        s3.get_object(Bucket=bucket, Key="copy")


def test_open_uploads_hold_no_more_than_the_quota(network, s3, bucket):
    network.command("policy", "set", f"{bucket}/", "--quota=6MiB")
    first, second = create_upload(s3, bucket, "first"), create_upload(s3, bucket, "second")
    put_part(s3, first, 1, os.urandom(5 * MIB))
    part = put_part(s3, first, 1, os.urandom(5 * MIB))
    with refused("InsufficientStorage"):
        put_part(s3, second, 1, os.urandom(5 * MIB))
    s3.complete_multipart_upload(**first, MultipartUpload={"Parts": [part]})

    # The file fills its quota, and can still be replaced.
    again = create_upload(s3, bucket, "first")
    part = put_part(s3, again, 1, os.urandom(6 * MIB))
    s3.complete_multipart_upload(**again, MultipartUpload={"Parts": [part]})


def test_bucket_may_be_in_the_host_name(network, gateway, key, s3, bucket):
    def send(target, domain, operation, version, **options):
        port = target.s3.rsplit(":", 1)[1]
        config = Config(signature_version=version, s3={"addressing_style": "virtual"})
        client = boto3.client("s3", "eu-west-1", None, False, None, f"http://{domain}:{port}", *key, config=config)
        link = client.generate_presigned_url(operation, {"Bucket": bucket, **options})
        host, path = link.removeprefix("http://").split("/", 1)
        method = "PUT" if operation == "put_object" else "GET"
        return requests.request(method, f"{target.s3}/{path}", headers={"Host": host})

    hosted = network.add_gateway("--s3-domain=s3.example", "--allow-host=files.example")
    for version in ("s3v4", "s3"):
        assert send(hosted, "s3.example", "put_object", version, Key=f"other/{version}").ok
    assert "other/s3v4" in send(hosted, "s3.example", "list_objects_v2", "s3v4").text
    for target, domain in [(gateway, "localhost"), (hosted, "files.example"), (gateway, "unknown.example")]:
        assert send(target, domain, "put_object", "s3v4", Key=f"{bucket}/wrong").status_code == 400
    assert send(gateway, "unknown.example", "list_objects_v2", "s3v4").status_code == 400
    assert [item["Key"] for item in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["other/s3", "other/s3v4"]


@pytest.mark.parametrize(("timeout", "is_finished"), [("5m", True), ("0s", False)])
def test_stopping_gateway_lets_transfers_finish(network, key, s3, bucket, timeout, is_finished):
    stopping = network.add_gateway(f"--shutdown-timeout={timeout}")
    link = s3_client(stopping, key).generate_presigned_url("put_object", {"Bucket": bucket, "Key": "k"})
    with begin("PUT", link, "Content-Length: 2", "Expect: 100-continue") as connection:
        assert b" 100 " in connection.recv(100)
        connection.sendall(b"a")
        signals = len(network.logged("gateway", "Gateway stopping"))
        stopping.process.terminate()
        wait_for(lambda: len(network.logged("gateway", "Gateway stopping")) > signals, "the signal")
        if is_finished:
            connection.sendall(b"b")
            assert b" 200 " in connection.recv(1000)
        assert stopping.process.wait(60) == 0
    assert ("Contents" in s3.list_objects_v2(Bucket=bucket)) == is_finished
