"""Starts the S3 servers that `compare` measures. They expect the private network namespace of scripts/bench-gateway."""

import ctypes
import json
import os
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from lib.deployment import Deployment
from lib.launcher import Launcher, free_ports, wait_for

# Garage accepts only credentials of this form.
KEY, SECRET = "GK" + "1" * 24, "2" * 64
BUCKET = "bench"
OUR_ROLES = ("gateway", "coordinators", "nodes")
LIBC = ctypes.CDLL(None)

Process = subprocess.Popen[bytes]


@dataclass
class System:
    """A running system with the bucket: its boto3 client, and its processes by role."""

    s3: Any
    processes: dict[str, Sequence[Process]]

    def cpu_seconds(self) -> dict[str, float]:
        return {role: sum(map(cpu_seconds, processes)) for role, processes in self.processes.items()}


def cpu_seconds(process: Process) -> float:
    """Reads the CPU clock of a process, because the 10 ms steps of /proc are too coarse for short loads."""
    if process.poll() is not None:
        raise SystemExit(f"{process.args!r} has exited with status {process.returncode}")
    clock = ctypes.c_int()
    if error := LIBC.clock_getcpuclockid(process.pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def connect(url: str, key: str = KEY, secret: str = SECRET) -> Any:
    """Creates the bucket and a first object. The retries give the servers time to start."""
    config = Config(signature_version="s3v4", retries={"total_max_attempts": 12}, proxies={})
    s3 = boto3.client(
        "s3", "us-east-1", endpoint_url=url, aws_access_key_id=key, aws_secret_access_key=secret, config=config
    )
    s3.create_bucket(Bucket=BUCKET)
    s3.put_object(Bucket=BUCKET, Key="first", Body=os.urandom(1 << 20))
    return s3


def our_system(s3: Any, gateway: Process, replicas: Sequence[Process], nodes: Sequence[Process]) -> System:
    return System(s3, dict(zip(OUR_ROLES, [[gateway], replicas, nodes], strict=True)))


def start_plain(launcher: Launcher) -> System:
    network = Deployment(launcher.binaries, launcher.root, launcher.stack)
    network.begin(replicas=3, is_secure=False)
    for _ in range(3):
        network.add_node()
    gateway = network.add_gateway()
    s3 = connect(gateway.s3, "zephyrfs", "zephyrfs")
    return our_system(s3, gateway.process, list(network.replicas.values()), network.nodes)


def start_secure(launcher: Launcher) -> System:
    """Follows docs/guides/secure-cluster.md, except that the gateway has no certificate."""
    # The usual variables of a launcher would override the ports in the generated configuration.
    launcher.environment = {name: launcher.environment[name] for name in ("PATH", "LOG_FORMAT")}
    grpc_ports = (8180, 8280, 8380)
    launcher.run("coordinator", "cluster", "init", *(f"127.0.0.1:{port}" for port in grpc_ports))
    folders = [
        Launcher(launcher.binaries, launcher.root / f"cluster/127.0.0.1-{port}", launcher.stack) for port in grpc_ports
    ]
    replicas = []
    for folder in folders:
        folder.environment = launcher.environment
        replicas.append(folder.start("coordinator"))

    def are_replicas_ready() -> bool:
        for folder, replica in zip(folders, replicas, strict=True):
            if replica.poll() is not None:
                raise SystemExit(f"a replica did not start: {folder.log('coordinator')[-2000:]}")
        return all("Coordinator ready" in folder.log("coordinator") for folder in folders)

    wait_for(are_replicas_ready, "the replicas")
    endpoints = ",".join(f"https://127.0.0.1:{port + 10}" for port in grpc_ports)
    cluster = [f"--endpoint={endpoints}", "--ca-file=cluster/operator/ca.crt"]
    operator = [*cluster, "--cert-file=cluster/operator/operator.crt", "--key-file=cluster/operator/operator.key"]

    def operate(*arguments: str) -> str:
        return launcher.run("coordinator", *arguments, *operator)

    # Invitations and gateways need this data version, which a new cluster reaches shortly after it has formed.
    wait_for(lambda: json.loads(operate("cluster", "status"))["data_version"] >= 15, "the data version")
    nodes = []
    for name in ("store-0", "store-1", "store-2"):
        options = [f"--join={operate('node', 'invite').strip()}", f"--data={name}", f"--host={name}"]
        nodes.append(launcher.start("store", *options, "--listen=127.0.0.1:0", ready="Inventory sent"))

    launcher.run("coordinator", "key", "create", "gateway.key")
    (launcher.root / "token").write_text(operate("token", "create", "bench", "--role=client"))
    lines = launcher.run("gateway", "access-key", "--gateway-key=gateway.key", "--token-file=token").split()
    variables = dict(line.split("=", 1) for line in lines)
    address = "127.0.0.1:8171"
    options = ["--gateway-key=gateway.key", "--listen=127.0.0.1:0", f"--s3-listen={address}"]
    gateway = launcher.start("gateway", *cluster, *options, ready="Gateway ready")
    s3 = connect(f"http://{address}", variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    return our_system(s3, gateway, replicas, nodes)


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
    urls = [f"http://{os.environ['BENCH_ADDRESS']}:{port}{drive}" for port, drive in drives.items()]
    servers = [minio.start("minio", "server", f"--address=:{port}", *urls) for port in drives]

    def are_servers_ready() -> bool:
        if any(server.poll() is not None for server in servers):
            raise SystemExit(f"minio did not start: {minio.log('minio')[-2000:]}")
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


def start_seaweedfs(weed: Launcher) -> System:
    servers = []

    def start(kind: str, *options: str) -> str:
        """Returns the address in the notation of SeaweedFS, which appends the gRPC port after a dot."""
        port, grpc = free_ports(2)
        weed.stack.callback(Path(f"/tmp/seaweedfs-{kind}-grpc-{grpc}.sock").unlink, missing_ok=True)
        listeners = ["-ip.bind=127.0.0.1", f"-port={port}", f"-port.grpc={grpc}"]
        servers.append(weed.start("weed", "-logtostderr=true", kind, *options, *listeners))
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
    address = start("s3", f"-filer={filer}", "-config=s3.json", "-port.iceberg=0", "-localSocket=filer/s3")
    return System(connect(f"http://{address.rpartition('.')[0]}"), {"servers": servers})
