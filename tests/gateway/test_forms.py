"""Uploads from browsers: signed forms, links of Signature Version 2, and CORS."""

import base64
import hashlib
import hmac
import os
import textwrap
from urllib.parse import urlencode

import boto3
import pytest
import requests
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from support import MIB, refused

ORIGIN = {"Origin": "https://shop.example"}
RULE = {"AllowedOrigins": ["https://*.example"], "AllowedMethods": ["POST", "PUT"], "AllowedHeaders": ["x-amz-*"]}


@pytest.fixture(scope="module")
def plain(gateway):
    """A client with the defaults of boto3, which signs links and forms with version 2."""
    key = {"aws_access_key_id": "zephyrfs", "aws_secret_access_key": "zephyrfs"}
    return boto3.client("s3", "us-east-1", endpoint_url=gateway.s3, **key)


def submit(form, content=b"image", name="cat.png", headers=None, **fields):
    data = {**form["fields"], **fields}
    return requests.post(form["url"], data, files={"file": (name, content)}, headers=headers, allow_redirects=False)


@pytest.mark.parametrize("signer", ["s3", "plain"])
def test_conditions_of_a_form_are_enforced(request, signer, s3, bucket):
    conditions = [["content-length-range", 2, 9 * MIB], ["starts-with", "$Content-Type", "image/"]]
    client = request.getfixturevalue(signer)
    form = client.generate_presigned_post(bucket, "photos/${filename}", {"Content-Type": "image/png"}, conditions)
    for status, change in [
        (400, {"content": b"1"}),
        (400, {"content": bytes(9 * MIB + 1)}),
        (403, {"key": "other"}),
        (403, {"Content-Type": "text/html"}),
        (403, {"Content-Type": "image/png, text/html"}),
        (403, {"x-amz-meta-extra": "1"}),
        (403, {"policy": client.generate_presigned_post(bucket, "photos/cat.png")["fields"]["policy"]}),
    ]:
        assert submit(form, **change).status_code == status, change.keys()
    assert submit(client.generate_presigned_post(bucket, "k", ExpiresIn=-5)).status_code == 403
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0

    content = os.urandom(9 * MIB)
    assert submit(form, content, "C:\\my cat; ü.png", {"x-amz-meta-unsigned": "1"}).status_code == 204
    stored = s3.get_object(Bucket=bucket, Key="photos/my cat; ü.png")
    assert (stored["Body"].read(), stored["ContentType"], stored["Metadata"]) == (content, "image/png", {})


def test_form_chooses_its_response(s3, bucket):
    def form_with(fields):
        return s3.generate_presigned_post(bucket, "k", dict(fields), [{name: value} for name, value in fields.items()])

    created = submit(form_with({"success_action_status": "201"}))
    assert created.status_code == 201 and "<Key>k</Key>" in created.text
    redirected = submit(form_with({"success_action_redirect": "https://shop.example/done?a=1"}))
    assert redirected.headers["Location"].startswith(f"https://shop.example/done?a=1&bucket={bucket}&key=k&etag=")
    assert submit(form_with({"acl": "public-read"})).status_code == 403
    assert submit(form_with({"x-amz-server-side-encryption": "AES256"})).status_code == 501


def test_file_name_replaces_its_variable_in_every_field(s3, bucket):
    fields = {
        "x-amz-meta-name": "${filename}",
        "Content-Disposition": 'attachment; filename="${filename}"',
        "success_action_redirect": "https://shop.example/?name=${filename}",
    }
    conditions = [["starts-with", f"${name}", ""] for name in fields] + [["starts-with", "$x-amz-meta-name", "a"]]
    form = s3.generate_presigned_post(bucket, "k", fields, conditions)
    assert submit(form, name="b.pdf").status_code == 403, "conditions apply to the name, not to the variable"
    assert submit(form, **{"x-amz-algorithm": "other"}).status_code == 400
    assert submit(form, name="a&b.pdf").headers["Location"].startswith("https://shop.example/?name=a%26b.pdf&")
    stored = s3.head_object(Bucket=bucket, Key="k")
    assert (stored["Metadata"], stored["ContentDisposition"]) == ({"name": "a&b.pdf"}, 'attachment; filename="a&b.pdf"')


def test_policy_may_use_the_syntax_that_amazon_documents(gateway, s3, bucket):
    conditions = rf'[{{"bucket": "{bucket}"}}, {{"key": "\$5"}}, {{"x-amz-meta-tag": "a,b"}}, ]'
    document = f'{{"expiration": "2999-01-01T00:00:00.000Z", "conditions": {conditions}}}'
    policy = textwrap.fill(base64.b64encode(document.encode()).decode(), 60)
    signature = base64.b64encode(hmac.digest(b"zephyrfs", policy.encode(), "sha1"))
    fields = [("key", "$5"), ("x-amz-meta-tag", "a"), ("x-amz-meta-tag", "b")]
    fields += [("AWSAccessKeyId", "zephyrfs"), ("policy", policy), ("signature", signature)]
    assert requests.post(f"{gateway.s3}/{bucket}", fields, files={"file": b"x"}).status_code == 204
    assert s3.head_object(Bucket=bucket, Key="$5")["Metadata"] == {"tag": "a,b"}


@pytest.mark.parametrize("version", [2, 4])
def test_link_may_repeat_headers_as_parameters(gateway, plain, s3, bucket, version):
    """Version 2 of the SDK for JavaScript makes such links."""
    md5 = base64.b64encode(hashlib.md5(b"image").digest()).decode()
    stated = {"Content-Type": "image/png", "Content-MD5": md5, "Cache-Control": "no-cache"}
    if version == 2:
        place = {"Bucket": bucket, "Key": "k", "ContentType": "image/png", "ContentMD5": md5}
        link = plain.generate_presigned_url("put_object", place) + "&Cache-Control=no-cache"
        link = link.replace("content-type=", "Content-Type=").replace("content-md5=", "Content-MD5=")
    else:
        signed = {"Cache-Control": "no-cache", "x-amz-acl": "private"}
        request = AWSRequest("PUT", f"{gateway.s3}/{bucket}/k?{urlencode(stated | signed)}", signed)
        S3SigV4QueryAuth(Credentials("zephyrfs", "zephyrfs"), "s3", "us-east-1").add_auth(request)
        link = request.url
    assert requests.put(link.replace("png", "svg"), b"image").status_code == 403
    assert "BadDigest" in requests.put(link, b"other").text
    for headers in (stated, {}):
        assert requests.put(link, b"image", headers=headers).status_code == 200
        stored = s3.head_object(Bucket=bucket, Key="k")
        assert (stored["ContentType"], stored["CacheControl"]) == ("image/png", "no-cache")
    requests.put(link, b"image", headers={"Content-Type": "text/html"})
    assert s3.head_object(Bucket=bucket, Key="k")["ContentType"] == "image/png"


def test_old_links_permit_only_what_was_signed(plain, s3, bucket):
    place = {"Bucket": bucket, "Key": "a b+ü"}
    s3.put_object(Bucket=bucket, Key="secret", Body=b"secret")
    upload = plain.generate_presigned_url("put_object", {**place, "ContentType": "a/b", "Metadata": {"m": "1"}})
    assert "AWSAccessKeyId" in upload
    for suffix in (f"&x-amz-copy-source={bucket}/secret", "&tagging", "&uploadId=1&partNumber=1"):
        assert requests.put(upload + suffix).status_code == 403, suffix
    assert requests.put(upload, headers={"x-amz-copy-source": f"{bucket}/secret"}).status_code == 403
    assert requests.put(upload, b"new", headers={"Content-Type": "text/html"}).status_code == 403
    assert requests.put(upload, b"new", headers={"Content-Type": "a/b"}).ok

    download = plain.generate_presigned_url("get_object", {**place, "ResponseContentDisposition": "attachment; a=b"})
    read = requests.get(download)
    assert (read.content, read.headers["x-amz-meta-m"]) == (b"new", "1")
    assert requests.delete(download).status_code == 403
    for seconds in (-5, 8 * 86_400):
        assert requests.get(plain.generate_presigned_url("get_object", place, seconds)).status_code == 403


def test_rules_of_a_bucket_let_pages_use_it(gateway, s3, bucket):
    def ask(origin, method, header="x-amz-date"):
        wishes = {"Access-Control-Request-Method": method, "Access-Control-Request-Headers": header}
        answer = requests.options(f"{gateway.s3}/{bucket}/k", headers={"Origin": origin, **wishes})
        return answer.headers.get("Access-Control-Allow-Origin")

    form = s3.generate_presigned_post(bucket, "k")
    assert ask(ORIGIN["Origin"], "PUT") is None
    assert ask("https://app.example", "DELETE") == "https://app.example", "--cors-origin applies to all buckets"
    # Every page knows the key of a network without authentication.
    assert submit(form, headers=ORIGIN).status_code == 403

    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [RULE]})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [RULE]
    assert ask(ORIGIN["Origin"], "PUT") == ORIGIN["Origin"]
    others = [("https://example.org", "PUT"), (ORIGIN["Origin"], "DELETE"), (ORIGIN["Origin"], "PUT", "other")]
    assert [ask(*other) for other in others] == [None] * 3
    for key, status in [("k", 204), ("other", 403)]:
        answer = submit(form, headers=ORIGIN, key=key)
        assert (answer.status_code, answer.headers["Access-Control-Allow-Origin"]) == (status, ORIGIN["Origin"])

    s3.delete_bucket_cors(Bucket=bucket)
    assert ask(ORIGIN["Origin"], "PUT") is None
    with refused("NoSuchCORSConfiguration"):
        s3.get_bucket_cors(Bucket=bucket)


def test_cors_has_the_limits_and_headers_of_s3(gateway, s3, bucket):
    def set_rules(*rules):
        s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": list(rules)})

    for_all = {"AllowedOrigins": ["*"], "AllowedMethods": ["PUT"]}
    for code, rules in [
        ("InvalidRequest", [for_all] * 101),
        ("InvalidArgument", [RULE | {"ID": "a" * 256}]),
        ("MalformedXML", [RULE | {"AllowedOrigins": []}]),
    ]:
        with refused(code):
            set_rules(*rules)
    set_rules(RULE | {"ID": "a" * 255}, for_all)
    for origin, credentials in [(ORIGIN["Origin"], "true"), ("https://example.org", None)]:
        headers = {"Origin": origin, "Access-Control-Request-Method": "PUT"}
        answer = requests.options(f"{gateway.s3}/{bucket}/k", headers=headers)
        assert (answer.status_code, answer.headers.get("Access-Control-Allow-Credentials")) == (200, credentials)


@pytest.mark.parametrize("origin", ["null", "https://other.example"])
def test_foreign_page_can_use_neither_port(gateway, s3, plain, bucket, origin):
    s3.put_object(Bucket=bucket, Key="a", Body=b"kept")
    page = {"Origin": origin, "Content-Type": "text/plain"}
    file = f"{gateway.http}/files/{bucket}/a"
    calls = ["move", "copy", "restore", "access-key", "links", "uploads", "uploads/finish"]
    attempts = [("POST", f"{gateway.http}/api/{call}") for call in calls]
    attempts += [(method, file) for method in ("GET", "POST", "PUT", "DELETE")]
    for client in (s3, plain):
        for method, operation in [("POST", "create_multipart_upload"), ("DELETE", "delete_object")]:
            link = client.generate_presigned_url(operation, {"Bucket": bucket, "Key": "a"})
            attempts.append((method, link))
    for method, url in attempts:
        answer = requests.request(method, url, headers=page if url.startswith(gateway.http) else {"Origin": origin})
        assert answer.status_code == 403 and "cors" in answer.text.lower(), (method, url)
    assert submit(s3.generate_presigned_post(bucket, "a"), headers={"Origin": origin}).status_code == 403

    sandboxed_preview = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"}
    for headers in (sandboxed_preview, {"Origin": gateway.http}, {"Origin": "https://app.example"}):
        assert requests.get(file, headers=headers).content == b"kept", headers
