import os

import requests
from support import BINARIES

from lib.deployment import deployed


def sent(address):
    lines = requests.get(f"{address}/metrics").text.splitlines()
    return sum(float(line.split()[1]) for line in lines if 'direction="sent"' in line)


def test_readers_prefer_their_zone_and_then_its_region():
    with deployed(BINARIES, nodes=0) as network:
        for region, zone in [("east", "a"), ("east", "b"), ("west", "c")]:
            network.add_node(f"--region={region}", f"--zone={zone}")
        content = os.urandom(400_000)
        (network.root / "file").write_bytes(content)
        network.command("file", "put", "file", "--id=file", "--chunk-size=4KiB", "--durability=3")
        addresses = [node["addresses"][0] for node in requests.get(f"{network.endpoint}/api/v1/nodes").json()["items"]]

        before = sent(addresses[2])
        assert requests.get(f"{network.add_gateway('--zone=c').http}/files/file").content == content
        assert sent(addresses[2]) - before >= len(content)
        for nearest in (0, 1):
            before = sent(addresses[nearest])
            network.command("file", "get", "file", f"--to=copy-{nearest}", "--zone=a")
            assert (network.root / f"copy-{nearest}").read_bytes() == content
            assert sent(addresses[nearest]) - before >= len(content)
            network.nodes[nearest].kill()
            network.nodes[nearest].wait()
