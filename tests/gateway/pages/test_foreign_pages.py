"""A foreign web page attacks servers without authentication on its visitor's machine."""

import http.server
import threading
from dataclasses import dataclass

import pytest
import requests
from support import BINARIES, s3_client

from lib.deployment import deployed

FETCH = """
const [url, options, done] = arguments;
fetch(url, options).then(async (response) => done([response.status, await response.text()]), () => done(null));
"""


class EmptyPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()


@dataclass
class Servers:
    site_port: int
    rest: str
    gateway: str
    s3: str
    link: str
    node: str


@pytest.fixture(scope="module")
def servers():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        with deployed(BINARIES, f"http.cors_origins=http://listed.test:{site.server_port}", nodes=2) as network:
            # On loopback alone, a gateway would refuse unknown names for all callers.
            gateway = network.add_gateway(s3="0.0.0.0:0")
            gateway.s3 = gateway.s3.replace("0.0.0.0", "127.0.0.1")
            s3 = s3_client(gateway)
            s3.create_bucket(Bucket="taxes")
            s3.put_object(Bucket="taxes", Key="2030", Body=b"secret")
            # Every page can sign this, because it knows the example key.
            named = type(gateway)(gateway.process, gateway.http, rebound(gateway.s3), gateway.metrics)
            link = s3_client(named).generate_presigned_url("get_object", {"Bucket": "taxes", "Key": "2030"})
            node = network.ask("nodes")["items"][0]["addresses"][0]
            yield Servers(site.server_port, network.endpoint, gateway.http, gateway.s3, link, node)
        site.shutdown()


def rebound(url):
    return url.replace("127.0.0.1", "rebound.test")


def fetch(page, url, **options):
    """Returns the status and the text of a response; None if the browser hides both."""
    return page.execute_async_script(FETCH, url, options)


def test_foreign_page_can_neither_read_nor_change_anything(servers, page):
    file = f"{servers.rest}/api/v1/files/taxes%2F2030"
    page.get(f"http://foreign.test:{servers.site_port}/")
    for url in (file, f"{servers.gateway}/files/taxes/2030"):
        assert fetch(page, url) is None
        assert fetch(page, url, method="DELETE") is None
    # A browser sends such a request without asking.
    pause = f"{servers.rest}/api/v1/repair/pause"
    assert fetch(page, pause, method="POST", mode="no-cors") == [0, ""]
    assert not requests.get(f"{servers.rest}/api/v1/repair").json()["paused"]
    assert requests.get(f"{servers.gateway}/files/taxes/2030").content == b"secret"

    page.get(f"http://listed.test:{servers.site_port}/")
    assert fetch(page, file)[0] == 200


def test_page_under_a_rebound_name_is_refused_but_programs_are_not(servers, page):
    disguise = {"Accept-Language": "*", "User-Agent": "curl/8"}
    for url, advice in [
        (rebound(f"{servers.rest}/api/v1/files"), "http.allowed_hosts"),
        (rebound(f"{servers.gateway}/files/taxes/2030"), "--allow-host"),
        (servers.link, "--allow-host"),
        (rebound(f"{servers.node}/metrics"), "IP address"),
    ]:
        # The page has the server's origin now, as after its name was pointed at 127.0.0.1.
        page.get(url)
        for headers in ({}, disguise):
            status, text = fetch(page, url, headers=headers, referrerPolicy="no-referrer")
            assert status == 403 and advice in text, url
        host = url.split("/")[2]
        assert requests.get(url.replace("rebound.test", "127.0.0.1"), headers={"Host": host}).ok, url
