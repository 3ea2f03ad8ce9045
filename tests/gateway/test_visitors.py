"""Visitors get only a share of the nodes' monthly traffic."""

import os
import ssl
from http.client import HTTPSConnection
from urllib.parse import quote, urlsplit

import pytest
import requests
from support import BINARIES, MIB, User, s3_client

from lib.deployment import deployed

LIMIT = 40_000_000


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, nodes=0, is_secure=True) as network:
        for _ in range(2):
            network.add_node(f"--monthly-traffic={LIMIT}")
        yield network


def read_from_node(network, file):
    """Reads the first chunk of a public file as a stranger could without a gateway, and returns the status."""
    access = requests.get(f"{network.endpoint}/api/v1/public-files/{quote(file, safe='')}", verify=network.ca).json()
    place, ticket = access["tickets"]["chunks"][0], access["tickets"]["issued"]["tickets"][0]
    address = network.command("node", "show", place["node_id"])["addresses"][0]
    tls = ssl.create_default_context(cafile=network.root / "certs/node-ca.crt")
    tls.check_hostname = False
    connection = HTTPSConnection(urlsplit(address).netloc, context=tls)
    connection.request("GET", f"/chunks/{place['chunk_id']}", headers={"Authorization": f"Bearer {ticket}"})
    status = connection.getresponse().status
    connection.close()
    return status


def test_popular_file_leaves_the_month_to_the_users(network, gateway):
    user, film = User.new(network, gateway), os.urandom(2 * MIB)
    user.put("site/film", film)
    user.put("letter", b"private")
    network.command("policy", "set", f"{user.folder}site/", "--public=on")
    link = gateway.http + user.share("letter")["path"]
    s3 = s3_client(gateway, network.access_key(user.token))
    presigned = s3.generate_presigned_url("get_object", {"Bucket": user.folder[:-1], "Key": "letter"})
    assert requests.get(link).content == requests.get(presigned).content == b"private"
    assert read_from_node(network, f"{user.folder}site/film") == 200

    served = 0
    while (response := requests.get(f"{gateway.http}/files/{user.folder}site/film")).ok:
        assert response.content == film
        served += len(film)
        assert served <= 2 * LIMIT / 4
    assert served >= LIMIT / 4
    for refusal in (response, requests.get(link), requests.get(presigned)):
        assert refusal.status_code == 429 and "traffic for public files and links is used up" in refusal.text
    assert read_from_node(network, f"{user.folder}site/film") == 509

    assert user.content("site/film") == film
    # The file manager loads files through such links.
    own = gateway.http + user.share("letter", unlisted=True, own_use=True)["path"]
    assert requests.get(own).content == b"private"
    assert requests.get(own, headers={"X-Forwarded-For": "192.168.1.2"}).status_code == 429
    assert requests.get(gateway.http + user.share("letter", unlisted=True)["path"]).status_code == 429
    user.put("another", film)
