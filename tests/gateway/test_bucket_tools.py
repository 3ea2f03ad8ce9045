"""What Terraform and similar tools set on a bucket and read back, in a cluster that encrypts."""

import base64
import hashlib
import os
from datetime import timedelta
from email.utils import parsedate_to_datetime

import pytest
import requests
from support import MIB, create_upload, put_part, refused, s3_client

from lib.launcher import wait_for

pytestmark = pytest.mark.secure


@pytest.fixture(scope="module")
def s3(network, gateway):
    return s3_client(gateway, network.access_key(network.token("operator")))


def expiring(name, days, **scope):
    return {"ID": name, "Status": "Enabled", "Expiration": {"Days": days}, **scope}


def tag_set(pairs):
    return {"TagSet": [{"Key": key, "Value": value} for key, value in pairs]}


@pytest.mark.parametrize("minimum", ["all_storage_classes_128K", "varies_by_storage_class"])
def test_rules_read_back_as_they_were_written(s3, bucket, minimum):
    filters = [{}, {"Prefix": ""}, {"Prefix": "a"}, {"And": {"Prefix": "b"}}]
    rules = [expiring(str(number), 30, Filter=scope) for number, scope in enumerate(filters)]
    rules.append(expiring("old form", 30, Prefix=""))
    written = s3.put_bucket_lifecycle_configuration(
        Bucket=bucket, LifecycleConfiguration={"Rules": rules}, TransitionDefaultMinimumObjectSize=minimum
    )
    read = s3.get_bucket_lifecycle_configuration(Bucket=bucket)
    assert read["Rules"] == rules
    assert [answer["TransitionDefaultMinimumObjectSize"] for answer in (written, read)] == [minimum] * 2


def test_invalid_rule_is_told_from_an_unsupported_one(s3, bucket):
    for code, expiration in [
        ("InvalidArgument", {"Date": "2030-01-31T12:00:00Z"}),
        ("NotImplemented", {"Date": "2030-01-31T00:00:00Z"}),
        ("MalformedXML", {}),
    ]:
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": expiration}
        with refused(code):
            s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def test_responses_say_when_and_why_an_object_expires(network, s3, bucket):
    network.command("policy", "set", f"{bucket}/logs/own/", "--expire-after=36h")
    assert "Expiration" not in s3.put_object(Bucket=bucket, Key="logs/old/a")
    rules = [expiring('a "week"', 7, Prefix="logs/"), expiring("month", 30, Prefix="logs/old/")]
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})

    def expiry_of(answer):
        _, date, _, rule, _ = answer["Expiration"].split('"')
        return parsedate_to_datetime(date), rule

    for read in (s3.head_object(Bucket=bucket, Key="logs/old/a"), s3.get_object(Bucket=bucket, Key="logs/old/a")):
        midnight = (read["LastModified"] + timedelta(days=8)).replace(hour=0, minute=0, second=0)
        assert expiry_of(read) == (midnight, "a%20%22week%22")
    upload = create_upload(s3, bucket, "logs/parts")
    for written in [
        s3.put_object(Bucket=bucket, Key="logs/put"),
        s3.copy_object(Bucket=bucket, Key="logs/copy", CopySource=f"{bucket}/logs/put"),
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [put_part(s3, upload, 1, b"x")]}),
    ]:
        assert expiry_of(written)[0] - midnight in (timedelta(0), timedelta(days=1))
    s3.put_object(Bucket=bucket, Key="logs/own/a")
    read = s3.head_object(Bucket=bucket, Key="logs/own/a")
    assert expiry_of(read) == (read["LastModified"] + timedelta(hours=36), "policy")
    for key in ("other", "logs/folder/"):
        assert "Expiration" not in s3.put_object(Bucket=bucket, Key=key)

    s3.delete_bucket_lifecycle(Bucket=bucket)
    assert "Expiration" not in s3.head_object(Bucket=bucket, Key="logs/put")


def test_key_for_a_folder_learns_the_expiry_but_not_the_rule(network, gateway, s3, bucket):
    rules = [expiring("secret", 7, Filter={})]
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
    assert "secret" in s3.put_object(Bucket=bucket, Key="ana/a")["Expiration"]
    limited = s3_client(gateway, network.access_key(network.token("client", f"--prefix={bucket}/ana/")))
    assert 'rule-id="policy%20of' in limited.head_object(Bucket=bucket, Key="ana/a")["Expiration"]
    with refused("AccessDenied"):
        limited.put_bucket_tagging(Bucket=bucket, Tagging=tag_set([("a", "b")]))

    network.command("policy", "set", f"{bucket}/", "--expire-after=1d")
    wait_for(lambda: '"policy"' in s3.head_object(Bucket=bucket, Key="ana/a")["Expiration"], "the new expiry")


def test_bucket_keeps_tags_beside_its_rules(s3, bucket):
    cors = [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": cors})
    tags = tag_set((f"key {number:02}", "ü") for number in range(50))
    s3.put_bucket_tagging(Bucket=bucket, Tagging=tags)
    with refused("InvalidTag"):
        s3.put_bucket_tagging(Bucket=bucket, Tagging=tag_set((str(number), "") for number in range(51)))
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags["TagSet"]
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0

    s3.delete_bucket_tagging(Bucket=bucket)
    with refused("NoSuchTagSet"):
        s3.get_bucket_tagging(Bucket=bucket)
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == cors
    with refused("NoSuchBucket"):
        s3.put_bucket_tagging(Bucket="missing", Tagging=tags)


def test_tags_have_the_limits_of_s3(s3, bucket):
    place = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**place)
    s3.put_object_tagging(**place, Tagging=tag_set([("𐐀" * 64, "𐐀" * 128)]))
    for pair in [("𐐀" * 65, ""), ("a", "𐐀" * 129), ("aws:name", "")]:
        with refused("InvalidTag"):
            s3.put_object_tagging(**place, Tagging=tag_set([pair]))
    with refused("InvalidArgument"):
        s3.put_object(**place, Tagging="a=%FF")


def test_default_encryption_is_accepted_only_as_it_is(s3, bucket, plain_network):
    def set_default(client, algorithm="AES256", key=None, **more):
        default = {"SSEAlgorithm": algorithm} | ({"KMSMasterKeyID": key} if key else {})
        rules = [{"ApplyServerSideEncryptionByDefault": default, **more}]
        client.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": rules})

    set_default(s3, BucketKeyEnabled=False)
    for code, options in [
        ("NotImplemented", {"algorithm": "aws:kms", "key": "k"}),
        ("NotImplemented", {"BucketKeyEnabled": True}),
        ("InvalidArgument", {"algorithm": "AES128"}),
        ("InvalidArgument", {"key": "k"}),
    ]:
        with refused(code):
            set_default(s3, **options)
    s3.delete_bucket_encryption(Bucket=bucket)
    [rule] = s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"]
    assert rule["ApplyServerSideEncryptionByDefault"] == {"SSEAlgorithm": "AES256"}
    assert s3.put_object(Bucket=bucket, Key="k", Body=b"x")["ServerSideEncryption"] == "AES256"
    for options in [{"ServerSideEncryption": "aes"}, {"SSEKMSKeyId": "k"}, {"ACL": "privat"}]:
        with refused("InvalidArgument"):
            s3.put_object(Bucket=bucket, Key="k", **options)

    plain = s3_client(plain_network.add_gateway(), plain_network.access_key(plain_network.token("operator")))
    plain.create_bucket(Bucket=bucket)
    with refused("NotImplemented"):
        set_default(plain)


def test_parts_keep_their_checksums_in_secret_and_in_copies(network, s3, bucket):
    contents = [os.urandom(5 * MIB), b"end"]
    sums = [base64.b64encode(hashlib.sha256(content).digest()).decode() for content in contents]
    upload = create_upload(s3, bucket, "k", ChecksumAlgorithm="SHA256")
    parts = []
    for number, content in enumerate(contents, 1):
        stored = s3.upload_part(**upload, PartNumber=number, Body=content, ChecksumAlgorithm="SHA256")
        parts.append({"PartNumber": number, "ETag": stored["ETag"]})
    assert s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["ChecksumType"] == "COMPOSITE"
    other = f"{bucket}-other"
    s3.create_bucket(Bucket=other)
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/k", MetadataDirective="REPLACE")
    s3.copy_object(Bucket=other, Key="copy", CopySource=f"{bucket}/k")

    for place in [{"Bucket": bucket, "Key": "k"}, {"Bucket": bucket, "Key": "copy"}, {"Bucket": other, "Key": "copy"}]:
        listed = s3.get_object_attributes(**place, ObjectAttributes=["ObjectParts"])["ObjectParts"]["Parts"]
        assert [part["ChecksumSHA256"] for part in listed] == sums
        last = s3.get_object(**place, PartNumber=2, ChecksumMode="ENABLED")
        assert (last["ChecksumSHA256"], last["Body"].read()) == (sums[1], b"end")

    headers = {"Authorization": f"Bearer {network.token('client')}"}
    record = requests.get(f"{network.endpoint}/api/v1/files/{bucket}%2Fk", headers=headers, verify=network.ca)
    assert '"digests"' in record.text and sums[0][:40] not in record.text


def test_upload_without_room_for_the_checksums_of_its_parts_still_completes(s3, bucket):
    upload = create_upload(s3, bucket, "k", ChecksumAlgorithm="SHA256", Metadata={"a": "a" * 2_999})
    stored = s3.upload_part(**upload, PartNumber=1, Body=b"x", ChecksumAlgorithm="SHA256")
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": stored["ETag"]}]})
    found = s3.get_object_attributes(Bucket=bucket, Key="k", ObjectAttributes=["ObjectParts", "Checksum"])
    assert found["ObjectParts"]["Parts"] == [{"PartNumber": 1, "Size": 1}]
    assert found["Checksum"]["ChecksumSHA256"]
