import contextlib
import hashlib
import http.client
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from support import BINARIES, MIB, begin, metric, uploads

from lib.deployment import deployed
from lib.launcher import wait_for


@pytest.fixture
def url(gateway, bucket):
    return f"{gateway.http}/files/{bucket}/ü +%25.pdf".replace(" ", "%20").replace("ü", "%C3%BC")


@pytest.mark.parametrize("size", [0, 1, 8 * MIB, 17 * MIB + 1])
def test_all_interfaces_see_the_same_file(network, s3, bucket, url, size):
    content = os.urandom(size)
    assert requests.put(url, iter([content])).status_code == 201
    assert s3.get_object(Bucket=bucket, Key="ü +%.pdf")["Body"].read() == content
    network.command("file", "get", bucket, "--to", bucket)
    assert (network.root / bucket / "ü +%.pdf").read_bytes() == content
    head = requests.head(url).headers
    assert (head["ETag"], head["Content-Length"], head["Content-Type"]) == (
        f'"{hashlib.md5(content).hexdigest()}"',
        str(size),
        "application/pdf",
    )
    (network.root / bucket / "ü +%.pdf").write_bytes(b"changed")
    network.command("file", "put", bucket)
    assert requests.get(url, headers={"If-None-Match": head["ETag"]}).content == b"changed"
    assert [requests.delete(url).status_code for _ in range(2)] == [204, 404]


def test_ranges_and_conditions(url):
    content = os.urandom(4 * MIB + 10)
    etag = requests.put(url, content).headers["ETag"]
    for headers, status, expected in [
        ({"Range": "bytes=4194300-4194305", "If-Range": etag}, 206, content[4194300:4194306]),
        ({"Range": "bytes=-3"}, 206, content[-3:]),
        ({"Range": "bytes=5-18446744073709551615"}, 206, content[5:]),
        ({"Range": "bytes=5-", "If-Range": '"old"'}, 200, content),
        ({"If-None-Match": f'"old", W/{etag}'}, 304, b""),
    ]:
        response = requests.get(url, headers=headers)
        assert (response.status_code, response.content == expected) == (status, True), headers
    assert (
        requests.get(url, headers={"Range": f"bytes={len(content)}-"}).headers["Content-Range"]
        == f"bytes */{len(content)}"
    )
    for method in ("GET", "PUT", "DELETE"):
        assert requests.request(method, url, headers={"If-Match": '"old"'}).status_code == 412
    assert requests.delete(url, headers={"If-Match": etag}).status_code == 204


def test_one_of_many_conditional_writes_wins(url):
    condition = {"If-None-Match": "*"}
    for _ in range(2):
        with ThreadPoolExecutor(8) as pool:
            responses = list(
                pool.map(lambda headers: requests.put(url, os.urandom(9), headers=headers), [condition] * 8)
            )
        [winner] = [response for response in responses if response.status_code != 412]
        assert requests.get(url).content == winner.request.body
        condition = {"If-Match": winner.headers["ETag"]}


def test_body_that_is_cut_or_wrong_stores_nothing(network, bucket, url):
    requests.put(url, b"old")
    with begin("PUT", url, f"Content-Length: {20 * MIB}") as connection:
        connection.sendall(os.urandom(9 * MIB))
        wait_for(lambda: uploads(network, bucket), "the first segment")
    wait_for(lambda: not uploads(network, bucket), "its release")
    for headers in ({"Content-MD5": "A" * 22 + "=="}, {"Content-Range": "bytes 3-5/6"}):
        assert requests.put(url, b"new", headers=headers).status_code == 400
    assert requests.get(url).content == b"old"


def test_quota_refuses_a_file_before_its_body(network, bucket, url):
    network.command("policy", "set", f"{bucket}/", "--quota=1MiB")
    with begin("PUT", url, f"Content-Length: {2 * MIB}", "Expect: 100-continue") as connection:
        assert connection.recv(12) == b"HTTP/1.1 413"
    assert requests.put(url, iter([bytes(2 * MIB)])).status_code == 413


def test_quota_refuses_a_small_body_as_too_large(network, bucket, url):
    network.command("policy", "set", f"{bucket}/", "--quota=1000B")
    refused = requests.put(url, bytes(1001))
    assert refused.status_code == 413
    assert "allow only 1000 bytes" in refused.text
    assert requests.put(url, bytes(1000)).ok


def test_damage_breaks_the_connection(network, gateway, url):
    requests.put(url, os.urandom(4 * MIB + 777))
    for path in network.root.glob("store-*/chunks/*/*"):
        if path.stat().st_size == 777:
            path.write_bytes(bytes(777))
    with pytest.raises(requests.exceptions.ChunkedEncodingError):
        requests.get(url)
    assert requests.get(url, headers={"Range": "bytes=-1"}).status_code == 503
    assert metric(gateway, "gateway_broken_reads_total") == 1


def test_other_sites_get_nothing_unless_allowed(gateway, url):
    for origin, allowed in [("https://app.example", "https://app.example"), ("https://other.example", None)]:
        response = requests.options(url, headers={"Origin": origin, "Access-Control-Request-Method": "PUT"})
        assert response.headers.get("Access-Control-Allow-Origin") == allowed
    assert requests.put(url, b"x", headers={"Host": "other.example"}).status_code == 403
    assert requests.post(f"{gateway.http}/api/move", '{"id": "a", "to": "b"}').status_code == 400


def test_stalled_transfers_wait_on_disk_and_hold_up_nobody(gateway, url):
    content = os.urandom(7 * MIB)
    with contextlib.ExitStack() as stack:
        stalled = [
            stack.enter_context(begin("PUT", f"{url}{number}", f"Content-Length: {len(content)}"))
            for number in range(10)
        ]
        for connection in stalled:
            connection.sendall(content[:-1])
        wait_for(lambda: metric(gateway, "gateway_spool_bytes") > 20 * MIB, "the spool")
        assert requests.put(url, content).ok
        assert requests.get(url).content == content
        for connection in stalled:
            connection.sendall(content[-1:])
            response = http.client.HTTPResponse(connection)
            response.begin()
            assert response.status == 201
    assert requests.get(f"{url}9").content == content
    wait_for(lambda: metric(gateway, "gateway_spool_bytes") == 0, "the end of the spool")


def test_file_with_many_chunks_is_never_stale(network, gateway, bucket):
    url = f"{gateway.http}/files/{bucket}/many"
    for content in (os.urandom(70 << 10), os.urandom(70 << 10)):
        (network.root / "many").write_bytes(content)
        network.command("file", "put", "many", f"--id={bucket}/many", "--chunk-size=1KiB")
        assert requests.get(url).content == content
        dates = set()
        wait_for(
            lambda dates=dates: dates.add(requests.head(url).headers["Date"]) or len(dates) > 4,
            "its description to be kept",
        )
        assert requests.get(url).content == content
    requests.delete(url)
    assert requests.get(url).status_code == 404


def test_ids_that_could_not_be_read_back_are_refused(gateway, bucket):
    assert requests.put(f"{gateway.http}/files/{bucket}/a", b"x").ok
    assert requests.put(f"{gateway.http}/files/{bucket}", b"x").status_code == 409
    assert requests.post(f"{gateway.http}/api/move", json={"id": f"{bucket}/a", "to": "a/../b"}).status_code == 400


def test_no_route_gives_a_file_and_a_folder_one_name(gateway, s3, bucket):
    def put(name, content=b"x"):
        return requests.put(f"{gateway.http}/files/{bucket}/{name}", content).status_code

    def move(old, new):
        return requests.post(f"{gateway.http}/api/move", json={"id": f"{bucket}/{old}", "to": f"{bucket}/{new}"})

    def restore(name):
        prefix = f"{bucket}/{name}"
        version = requests.get(f"{gateway.http}/api/deleted-files", {"prefix": prefix}).json()["items"][0]["version"]
        return requests.post(f"{gateway.http}/api/restore", json={"id": prefix, "version": version}).status_code

    for name in ("was-file", "was-folder/a"):
        assert put(name) == 201
        assert requests.delete(f"{gateway.http}/files/{bucket}/{name}").ok
    assert [put(name) for name in ("file", "file.txt", "folder/a", "was-file/a", "was-folder")] == [201] * 5
    assert [put("file/a"), put("file/a/b/c"), put("file/", b""), put("folder")] == [409] * 4
    assert [restore("was-file"), restore("was-folder/a")] == [409, 409]
    assert [move("file.txt", name).status_code for name in ("file/a", "folder")] == [409, 409]
    assert f"{bucket}/file is a stored file" in move("file.txt", "file/a").json()["details"]
    assert move("file.txt", "file.txt/a").ok

    # A clash that S3 has made blocks neither side, and can be resolved.
    s3.put_object(Bucket=bucket, Key="file/a", Body=b"x")
    assert [put("file", b"new"), put("file/b"), put("file/c/d")] == [204, 201, 201]
    assert move("file", "renamed").ok


def test_earlier_content_is_read_by_moment_but_not_through_a_link(gateway, bucket):
    url = f"{gateway.http}/files/{bucket}/report"
    requests.put(url, b"good")
    moment = requests.get(f"{gateway.http}/api/folder", {"prefix": bucket, "at": "0s"}).json()["at"]
    requests.put(url, b"garbage")
    assert requests.get(url, {"at": moment}).content == b"good"
    assert requests.get(url, {"at": "0s", "_": "1"}).content == b"garbage"
    for query in ({"at": ""}, {"at": "soon"}, {"at": moment, "version": "1"}):
        assert requests.get(url, query).status_code == 400
    link = gateway.http + requests.post(f"{gateway.http}/api/links", json={"id": f"{bucket}/report"}).json()["path"]
    assert requests.get(link, {"at": moment}).status_code == 403
    assert requests.delete(url, params={"dry_run": "true"}).status_code == 400
    assert requests.get(link).content == b"garbage"
    assert requests.post(f"{gateway.http}/api/access-key", json={"prefix": "a/"}).status_code == 400


def test_content_must_match_an_id_that_is_a_hash(network, gateway):
    content = os.urandom(5 * MIB)
    name = hashlib.sha256(content).hexdigest()
    url = f"{gateway.http}/files/{name}"
    assert [requests.put(url, body).status_code for body in (content, b"other")] == [201, 400]
    assert requests.get(url).content == content
    (network.root / "other").write_bytes(content[::-1])
    network.command("file", "put", "other", f"--id={name}")
    with pytest.raises(requests.exceptions.ChunkedEncodingError):
        requests.get(url)


def test_absent_nodes_are_worth_a_retry_but_full_ones_are_not():
    with deployed(BINARIES, nodes=0) as network:
        url = f"{network.add_gateway().http}/files/a"
        assert requests.put(url, bytes(2 * MIB)).status_code == 503
        network.add_node("--max-size=1MiB")
        assert requests.put(url, bytes(2 * MIB)).status_code == 507
