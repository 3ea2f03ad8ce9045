"""The calls to the coordinator that small requests need, in a secure cluster."""

import contextlib
import os
import time

import pytest
import requests
from support import BINARIES, refused, s3_client, uploads

from lib.deployment import deployed
from lib.launcher import wait_for

BEGIN = "POST /api/v1/uploads/checked"
LOOKUP = "GET /api/v1/files/{id}/access"
KEYS = "POST /api/v1/file-keys"
POLICIES = "GET /api/v1/policies"


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, is_secure=True) as network:
        yield network


@pytest.fixture(scope="module")
def calls(network):
    """Asserts that a block makes these calls, each once, and no others."""
    url = f"http://127.0.0.1:{network.logged('coordinator', 'Coordinator ready')[0]['metricsPort']}/metrics"
    headers = {"Authorization": f"Bearer {network.token('viewer')}"}

    def counts():
        found = {}
        for line in requests.get(url, headers=headers).text.splitlines():
            # Gateways ask for the directory all the time.
            if line.startswith('coordinator_api_requests_total{api="rest"') and "/directory" not in line:
                method = line.split('method="')[1].split('"')[0]
                found[method] = found.get(method, 0) + int(line.split()[-1])
        return found

    @contextlib.contextmanager
    def expect(*expected, is_s3=False):
        before = counts()
        start = time.monotonic()
        yield
        made = {method: count - before.get(method, 0) for method, count in counts().items()}
        if is_s3:
            # The gateway keeps the policies for ten seconds, for the header x-amz-expiration.
            assert made.pop(POLICIES, 0) <= 1 + (time.monotonic() - start) // 10
        assert {method: count for method, count in made.items() if count} == dict.fromkeys(expected, 1)

    return expect


@pytest.mark.parametrize("limits", [[], ["--prefix=homes/ann/"]])
def test_command_stores_with_three_calls_and_reads_with_two(network, calls, limits):
    (network.root / "user").write_text(network.token("client", *limits))
    access = [f"--ca-file={network.ca}", "--token-file=user"]
    for target in ("--to=homes/ann/notes/", "--id=homes/ann/notes/note"):
        content = os.urandom(1000)
        (network.root / "note").write_bytes(content)
        with calls(KEYS, BEGIN, "POST /api/v1/uploads/commit"):
            network.run("coordinator", "file", "put", "note", target, *access)
        with calls(LOOKUP, KEYS):
            network.run("coordinator", "file", "get", "homes/ann/notes/note", "--to=copy", *access)
        assert (network.root / "copy").read_bytes() == content


@pytest.mark.parametrize("limits", [[], ["--prefix=teams/a/"]])
def test_gateway_stores_with_two_calls_and_reads_with_one(network, gateway, calls, limits):
    token = network.token("client", *limits)
    headers = {"Authorization": f"Bearer {token}"}
    s3 = s3_client(gateway, network.access_key(token))
    key, content = f"a/{os.urandom(8).hex()}", os.urandom(1000)
    url = f"{gateway.http}/files/teams/{key}"
    # Only the first request to a top-level folder fetches its key, for all callers.
    requests.put(f"{url}-first", b"x", headers={"Authorization": f"Bearer {network.token('client')}"})
    with calls(BEGIN, "POST /api/v1/compositions"):
        assert requests.put(url, b"first", headers=headers | {"If-None-Match": "*"}).status_code == 201
    with calls(BEGIN, "POST /api/v1/compositions", LOOKUP, is_s3=True):
        s3.put_object(Bucket="teams", Key=key, Body=content)
        assert s3.get_object(Bucket="teams", Key=key)["Body"].read() == content
    with calls(LOOKUP):
        assert requests.get(url, headers=headers).content == content
    with calls(LOOKUP, is_s3=True):
        assert s3.get_object(Bucket="teams", Key=key)["Body"].read() == content
    assert requests.put(url, b"second", headers=headers | {"If-None-Match": "*"}).status_code == 412

    # The gateway's connections to the coordinator and the nodes stay open.
    network.command("token", "revoke", token.split("_")[1])
    wait_for(lambda: requests.get(url, headers=headers).status_code == 401, "the end of the token")
    assert requests.put(url, b"late", headers=headers).status_code == 401


def test_refused_body_begins_no_upload():
    with deployed(BINARIES, nodes=2) as network:
        gateway = network.add_gateway()
        assert requests.put(f"{gateway.http}/files/a/b", b"x").ok
        assert [requests.put(f"{gateway.http}/files/{name}", b"x").status_code for name in ("a", "a/b/c")] == [409, 409]
        # The bucket is checked before the content.
        for options in ({}, {"ContentMD5": "A" * 22 + "=="}):
            with refused("NoSuchBucket"):
                s3_client(gateway).put_object(Bucket="missing", Key="k", Body=b"x", **options)
        assert uploads(network, "") == []
