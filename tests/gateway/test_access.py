import pytest
import requests
from support import BINARIES, MIB, create_upload, put_part, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, is_secure=True) as network:
        yield network


def session(token):
    opened = requests.Session()
    opened.headers["Authorization"] = f"Bearer {token}"
    return opened


def test_gateway_has_no_rights_of_its_own(network, gateway):
    url = f"{gateway.http}/files/roles/a"
    assert session(network.token("client")).put(url, b"secret").ok
    assert requests.get(url).status_code == 401
    assert requests.get(f"{gateway.http}/api/folder").status_code == 401
    assert session(network.token("node")).get(url).status_code == 403
    viewer = session(network.token("viewer"))
    assert [viewer.request(method, url).status_code for method in ("PUT", "DELETE", "GET")] == [403, 403, 200]
    with refused("InvalidAccessKeyId"):
        s3_client(gateway).list_buckets()
    own = tuple(str(network.root / f"certs/gateway.{kind}") for kind in ("crt", "key"))
    assert requests.get(f"{network.endpoint}/api/v1/files", cert=own, verify=network.ca).status_code in (401, 403)
    assert requests.get(f"{gateway.metrics}/ready").ok


def test_token_for_a_folder_uploads_there_under_any_host_name(network, gateway):
    limited = session(network.token("client", "--prefix=homes/ann/"))
    limited.headers["Host"] = "proxy.example"
    names = ("ann/new/a", "ann/new/a/b", "bob/a")
    assert [limited.put(f"{gateway.http}/files/homes/{name}", b"x").status_code for name in names] == [201, 409, 403]
    assert limited.get(gateway.http).ok


def test_example_key_ends_as_soon_as_authentication_is_logged():
    with deployed(BINARIES, "auth.mode=log", nodes=0, is_secure=True) as network, refused("InvalidAccessKeyId"):
        s3_client(network.add_gateway()).list_buckets()


def test_keys_and_links_have_the_prefix_of_their_token_and_end_with_it(network, gateway):
    assert session(network.token("client")).put(f"{gateway.http}/files/teams/b/x", b"secret").ok
    token = network.token("client", "--prefix=teams/a/")
    key = network.access_key(token)
    s3 = s3_client(gateway, key)
    upload = create_upload(s3, "teams", "a/x")
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [put_part(s3, upload, 1, bytes(9 * MIB))]})
    assert [item["Key"] for item in s3.list_objects_v2(Bucket="teams")["Contents"]] == ["a/x"]
    with refused("AccessDenied"):
        s3.copy_object(Bucket="teams", Key="a/y", CopySource="teams/b/x")
    path = session(token).post(f"{gateway.http}/api/links", json={"id": "teams/a/x"}).json()["path"]
    link = network.add_gateway("--log-level=debug").http + path
    assert requests.get(link).content == bytes(9 * MIB)
    assert [requests.delete(link).status_code, requests.get(link.replace("a/x?", "a/y?")).status_code] == [403, 403]
    s3.put_object(Bucket="teams", Key="a/x", Body=b"new")
    assert any(
        token.split("_")[1] in str(line) and "teams/a/x" in str(line) for line in network.logged("coordinator", "Audit")
    )
    network.command("token", "revoke", token.split("_")[1])
    wait_for(lambda: requests.get(link).status_code == 401, "the end of the link")
    with refused("InvalidAccessKeyId"):
        s3.list_buckets()
    assert not any(secret in network.log("gateway") for secret in (token, path.split("=")[1], *key))
