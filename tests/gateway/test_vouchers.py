"""Vouchers, as a client of the REST API and of the nodes uses them."""

import base64

import pytest
import requests
from support import BINARIES

from lib.deployment import deployed
from lib.launcher import wait_for

CONTENT = b"hello"
CHUNK = "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f"


class Upload:
    def __init__(self, network):
        self.api = f"{network.endpoint}/api/v1"
        self.session = requests.Session()
        if network.is_secure:
            self.session.headers["Authorization"] = f"Bearer {network.token('client')}"
            self.session.verify = network.ca
            self.session.trust_env = False
        self.begin()

    def post(self, path, body):
        response = self.session.post(self.api + path, json=body)
        assert response.ok, response.text
        return response.json()

    def begin(self):
        """Returns the nodes that are known to have the chunk."""
        upload = {"file_id": "f", "file_name": "f", "file_size": len(CONTENT), "file_hash": CHUNK}
        begun = self.post("/uploads", {"uploads": [upload | {"chunks": [{"hash": CHUNK, "size": len(CONTENT)}]}]})
        self.id = begun["results"][0]["upload_id"]
        self.nodes = begun["nodes"]
        return begun["results"][0]["chunks"][0]["stored"]

    def send(self):
        puts = [
            requests.put(f"{node['address']}/chunks/{CHUNK}", CONTENT, headers={"Voucher": "wanted"})
            for node in self.nodes
        ]
        return [put.headers["Voucher"] for put in puts]

    def commit(self, vouchers):
        """Returns the refusal, if there is one."""
        commit = {"file_id": "f", "upload_id": self.id, "vouchers": vouchers}
        return self.post("/uploads/commit", {"uploads": [commit]})["results"][0]["refusal"]


def test_nodes_report_the_chunks_of_an_upload_that_is_never_committed():
    with deployed(BINARIES) as network:
        upload = Upload(network)
        assert len(upload.send()) == 3
        wait_for(lambda: len(upload.begin()) == 3, "the reports of the nodes")


def test_voucher_ends_when_its_node_finds_the_chunk_missing():
    with deployed(BINARIES) as network:
        upload = Upload(network)
        vouchers = upload.send()
        copies = list(network.root.glob(f"**/chunks/*/{CHUNK}"))
        assert len(copies) == 3
        for copy in copies:
            copy.unlink()
        for node in upload.nodes:
            assert requests.get(f"{node['address']}/chunks/{CHUNK}").status_code == 404

        def has_noticed(node):
            return "store_damaged_chunks_total 1" in requests.get(f"{node['address']}/metrics").text

        wait_for(lambda: all(map(has_noticed, upload.nodes)) and not upload.begin(), "the reports of the losses")
        assert "0 confirmed" in upload.commit(vouchers)["details"]


@pytest.mark.parametrize("is_secure", [False, True])
def test_made_up_vouchers_count_only_for_a_caller_that_could_report_for_the_nodes(is_secure):
    with deployed(BINARIES, is_secure=is_secure, encrypts=False) as network:

        def made_up(node):
            known = network.command("node", "show", node["node_id"])["capabilities"]
            name = base64.urlsafe_b64encode(node["node_id"].encode()).decode().rstrip("=")
            return f"{CHUNK}.{len(CONTENT)}.{known['incarnation']}.{known['registration']}.1000.0.{name}.{'A' * 86}"

        upload = Upload(network)
        refusal = upload.commit(["no voucher", *map(made_up, upload.nodes)])
        assert (refusal is not None) == is_secure
        assert not is_secure or "0 confirmed" in refusal["details"]
