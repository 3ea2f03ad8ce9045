"""Compares S3 servers that keep three copies. Links are signed beforehand, so the client takes little CPU time."""

import collections
import http.client
import json
import os
import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3
from botocore.config import Config

from lib.deployment import Deployment, deployed
from lib.launcher import free_ports

ROUNDS, KEY, SECRET = 5, "GK" + "1" * 24, "2" * 64
# Name, number of objects, their size, and connections.
LOADS = [("4 KiB", 1000, 4096, 16), ("64 MiB", 2, 64 << 20, 2)]


def installed(network: Deployment, program: str) -> Deployment:
    path = shutil.which(program) or sys.exit(f"install {program}")
    return Deployment(Path(path).parent, network.root, network.stack)


def start_seaweedfs(weed: Deployment) -> str:
    def start(kind: str, *options: str) -> str:
        port, grpc = free_ports(2)
        weed.stack.callback(Path(f"/tmp/seaweedfs-{kind}-grpc-{grpc}.sock").unlink, missing_ok=True)
        weed.start(
            "weed", "-logtostderr=true", kind, *options, "-ip.bind=127.0.0.1", f"-port={port}", f"-port.grpc={grpc}"
        )
        return f"127.0.0.1:{port}.{grpc}"

    for folder in ("master", "filer", "volume-0", "volume-1", "volume-2"):
        (weed.root / folder).mkdir()
    master = start(
        "master",
        "-ip=127.0.0.1",
        "-mdir=master",
        "-peers=none",
        "-telemetry=false",
        "-defaultReplication=002",
        "-volumeSizeLimitMB=1024",
    )
    for number in range(3):
        start("volume", "-ip=127.0.0.1", f"-dir=volume-{number}", f"-master={master}", "-max=100")
    filer = start("filer", "-ip=127.0.0.1", "-defaultStoreDir=filer", f"-master={master}", "-localSocket=filer/socket")
    user = {"name": "bench", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
    (weed.root / "s3.json").write_text(json.dumps({"identities": [user]}))
    return (
        "http://"
        + start("s3", f"-filer={filer}", "-config=s3.json", "-port.iceberg=0", "-localSocket=filer/s3").rsplit(".", 1)[
            0
        ]
    )


def start_garage(garage: Deployment, sync: str) -> str:
    def run(*arguments: str) -> None:
        garage.run("garage", f"--config=garage-{sync}-0.toml", *arguments)

    for number in range(3):
        name, (rpc, port) = f"garage-{sync}-{number}", free_ports(2)
        (garage.root / f"{name}.toml").write_text(f"""
            metadata_dir = "{name}/meta"
            data_dir = "{name}/data"
            metadata_fsync = {sync}
            data_fsync = {sync}
            replication_factor = 3
            compression_level = "none"
            rpc_bind_addr = "127.0.0.1:{rpc}"
            rpc_public_addr = "127.0.0.1:{rpc}"
            rpc_secret = "{SECRET}"
            s3_api = {{ s3_region = "us-east-1", api_bind_addr = "127.0.0.1:{port}" }}
        """)
        garage.start("garage", f"--config={name}.toml", "server", ready="S3 API server listening")
        node = garage.run("garage", f"--config={name}.toml", "node", "id", "--quiet").strip()
        if number:
            run("node", "connect", node)
        run("layout", "assign", f"--zone={number}", "--capacity=10G", node.split("@")[0])
    run("layout", "apply", "--version=1")
    run("key", "import", "--yes", KEY, SECRET)
    run("key", "allow", "--create-bucket", KEY)
    return f"http://127.0.0.1:{port}"


def client(url: str, key: str = KEY, secret: str = SECRET) -> Any:
    config = Config(signature_version="s3v4", retries={"total_max_attempts": 12}, proxies={})
    s3 = boto3.client(
        "s3", "us-east-1", endpoint_url=url, aws_access_key_id=key, aws_secret_access_key=secret, config=config
    )
    s3.create_bucket(Bucket="bench")
    s3.put_object(Bucket="bench", Key="first", Body=os.urandom(1 << 20))
    return s3


def rate(s3: Any, operation: str, calls: list[tuple[dict[str, str], bytes]], connections: int) -> float:
    """Returns calls per second. Each has its parameters, and the content to send or to find in its response."""
    links = [
        (urlsplit(s3.generate_presigned_url(operation, {"Bucket": "bench"} | given)), content)
        for given, content in calls
    ]
    is_put = operation == "put_object"

    def work(first: int) -> None:
        with closing(http.client.HTTPConnection(links[0][0].netloc, timeout=120)) as connection:
            for url, content in links[first::connections]:
                connection.request("PUT" if is_put else "GET", f"{url.path}?{url.query}", content if is_put else None)
                response = connection.getresponse()
                answer = response.read()
                assert response.status == 200 and (is_put or answer == content or content in answer), answer[:500]

    os.sync()
    began = time.monotonic()
    with ThreadPoolExecutor(connections) as pool:
        list(pool.map(work, range(connections)))
    return len(calls) / (time.monotonic() - began)


def main() -> None:
    rates: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    with deployed(Path(sys.argv[1])) as network:
        systems = {
            "ZephyrFS, sync": client(network.add_gateway().s3, "zephyrfs", "zephyrfs"),
            "Garage, sync": client(start_garage(installed(network, "garage"), "true")),
            "Garage, no sync": client(start_garage(installed(network, "garage"), "false")),
            "SeaweedFS, no sync": client(start_seaweedfs(installed(network, "weed"))),
        }
        for turn in range(ROUNDS):
            for name, s3 in list(systems.items())[:: -1 if turn % 2 else 1]:
                print(f"{time.strftime('%T')} round {turn + 1}: {name}", file=sys.stderr)
                for label, count, size, connections in LOADS:
                    calls = [({"Key": f"{turn}-{size}/{number:04}"}, os.urandom(size)) for number in range(count)]
                    unit, factor = ("MiB/s", size >> 20) if size >> 20 else ("per s", 1)
                    for verb in ("put", "get"):
                        rates[f"{verb} {label}, {unit}"][name].append(
                            factor * rate(s3, f"{verb}_object", calls, connections)
                        )
                lists = [({"Prefix": f"{turn}-4096/"}, b"<KeyCount>1000<")] * 10
                rates["list 1,000 keys, per s"][name].append(rate(s3, "list_objects_v2", lists, 1))
    print(f"| | {' | '.join(systems)} |\n{'| --- ' * (len(systems) + 1)}|")
    for load, measured in rates.items():
        print(f"| {load} |", *(f"{statistics.median(measured[name]):,.0f} |" for name in systems))


main()
