"""Starts the S3 servers for the comparison. They expect its private network namespace."""

import json
import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from lib.bench.seaweedfs import SeaweedFs, http_url
from lib.deployment import Deployment
from lib.launcher import Launcher, Process, free_ports, wait_for

# In a container, MinIO refuses peers with a loopback address. So the namespace also has this one.
OTHER_ADDRESS = "192.0.2.1"
# Garage accepts only credentials of this form.
KEY, SECRET = "GK" + "1" * 24, "2" * 64
BUCKET = "bench"
OUR_ROLES = ("gateway", "coordinators", "nodes")


@dataclass
class System:
    """A running system with the bucket: its boto3 client, and its processes by role."""

    s3: Any
    processes: dict[str, Sequence[Process]]

    def cpu_seconds(self) -> dict[str, float]:
        return {role: sum(map(Process.cpu_seconds, processes)) for role, processes in self.processes.items()}


def connect(url: str, key: str = KEY, secret: str = SECRET) -> Any:
    """Creates the bucket and a first object. The retries give the servers time to start."""
    # The other benchmarks must run without these packages.
    import boto3
    from botocore.config import Config

    config = Config(signature_version="s3v4", retries={"total_max_attempts": 12}, proxies={})
    s3 = boto3.client(
        "s3", "us-east-1", endpoint_url=url, aws_access_key_id=key, aws_secret_access_key=secret, config=config
    )
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="first", Body=os.urandom(1 << 20))
    return s3


def start_ours(launcher: Launcher, is_secure: bool, encrypts: bool = False) -> System:
    network = Deployment(launcher.binaries, launcher.root, launcher.stack)
    network.begin(replicas=3, is_secure=is_secure, encrypts=encrypts)
    for _ in range(3):
        network.add_node()
    gateway = network.add_gateway()
    credentials = network.access_key(network.token("client")) if is_secure else ["zephyrfs", "zephyrfs"]
    processes = [[gateway.process], list(network.replicas.values()), network.nodes]
    return System(connect(gateway.s3, *credentials), dict(zip(OUR_ROLES, processes, strict=True)))


def start_minio(minio: Launcher) -> System:
    """MinIO syncs what it writes by default."""
    minio.environment |= {
        "HOME": str(minio.root),
        "MINIO_ROOT_USER": KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_STORAGE_CLASS_STANDARD": "EC:2",
        # Otherwise, it refuses drives on the root file system.
        "MINIO_CI_CD": "1",
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
        "MINIO_CALLHOME_ENABLE": "off",
    }
    drives = {port: minio.root / f"drive-{port}" for port in free_ports(4)}
    urls = [f"http://{OTHER_ADDRESS}:{port}{drive}" for port, drive in drives.items()]
    servers = [minio.start("minio", "server", f"--address=:{port}", *urls) for port in drives]

    def are_servers_ready() -> bool:
        for server in servers:
            server.require_running()
        return minio.log("minio").count("MinIO Object Storage Server") >= len(servers)

    wait_for(are_servers_ready, "the servers of MinIO")
    s3 = connect(f"http://127.0.0.1:{next(iter(drives))}")

    def writes_to_all_drives() -> bool:
        s3.put_object(Bucket=BUCKET, Key="probe", Body=b"probe")
        return all((drive / BUCKET / "probe").exists() for drive in drives.values())

    # It already accepts writes with three drives, which would be less work.
    wait_for(writes_to_all_drives, "the drives of MinIO", pause=0.5)
    return System(s3, {"servers": servers})


def start_garage(garage: Launcher, syncs: bool) -> System:
    def run(*arguments: str) -> None:
        garage.run("garage", "--config=garage-0.toml", *arguments)

    servers = []
    for number in range(3):
        name, (rpc, port) = f"garage-{number}", free_ports(2)
        (garage.root / f"{name}.toml").write_text(f"""
            metadata_dir = "{name}/meta"
            data_dir = "{name}/data"
            metadata_fsync = {json.dumps(syncs)}
            data_fsync = {json.dumps(syncs)}
            replication_factor = 3
            compression_level = "none"
            rpc_bind_addr = "127.0.0.1:{rpc}"
            rpc_public_addr = "127.0.0.1:{rpc}"
            rpc_secret = "{SECRET}"
            s3_api = {{ s3_region = "us-east-1", api_bind_addr = "127.0.0.1:{port}" }}
        """)
        servers.append(garage.start("garage", f"--config={name}.toml", "server", ready="S3 API server listening"))
        node = garage.run("garage", f"--config={name}.toml", "node", "id", "--quiet").strip()
        if number:
            run("node", "connect", node)
        run("layout", "assign", f"--zone={number}", "--capacity=10G", node.split("@")[0])
    run("layout", "apply", "--version=1")
    run("key", "import", "--yes", KEY, SECRET)
    run("key", "allow", "--create-bucket", KEY)
    return System(connect(f"http://127.0.0.1:{port}"), {"servers": servers})


def start_seaweedfs(launcher: Launcher) -> System:
    weed = SeaweedFs(launcher)
    user = {"name": "bench", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
    (launcher.root / "s3.json").write_text(json.dumps({"identities": [user]}))
    address = weed.start("s3", f"-filer={weed.filer}", "-config=s3.json", "-port.iceberg=0", "-localSocket=filer/s3")
    return System(connect(http_url(address)), {"servers": weed.servers})
