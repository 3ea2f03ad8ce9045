"""Current S3 clients with only the endpoint and the key set, behind nginx with the settings of the manual."""

import json
import os
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

import boto3
import pytest
import requests
from support import BINARIES, MIB

from lib.deployment import deployed
from lib.launcher import free_ports, wait_for

HERE = Path(__file__).parent
FILES = {"a b+c.txt": b"small", "ü/large.bin": os.urandom(17 * MIB), "ü/empty": b""}


@pytest.fixture(scope="module")
def network():
    with deployed(BINARIES, is_secure=True) as network:
        yield network


@pytest.fixture(scope="module")
def key(network):
    return network.access_key(network.token("client"))


@pytest.fixture(scope="module")
def endpoint(gateway, tmp_path_factory):
    folder = tmp_path_factory.mktemp("nginx")
    [port] = free_ports(1)
    page = (HERE / "../../docs/operations/production.md").read_text()
    section = page.split("### nginx in front of a gateway")[1].split("\n#")[0]
    server = "\n".join(line for line in section.splitlines() if line.startswith("    "))
    server = server.replace("listen 8443", f"listen 127.0.0.1:{port}").replace("http://127.0.0.1:8071", gateway.s3)
    paths = "".join(
        f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    (folder / "nginx.conf").write_text(
        f"user root; daemon off; master_process off; pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off; {paths}\n{server}\n}}"
    )

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(["nginx", "-e", "stderr", "-c", folder / "nginx.conf"]) as nginx:
        try:
            wait_for(listens, "nginx", 60)
            yield f"http://127.0.0.1:{port}"
        finally:
            nginx.kill()


@pytest.fixture(scope="module")
def s3(endpoint, key):
    return boto3.client("s3", endpoint_url=endpoint, aws_access_key_id=key[0], aws_secret_access_key=key[1])


@pytest.fixture
def run(endpoint, key, tmp_path):
    for name, content in FILES.items():
        (tmp_path / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "files" / name).write_bytes(content)
    environment = {
        **{name: os.environ[name] for name in ("PATH", "NODE_PATH", "AWS_EC2_METADATA_DISABLED")},
        "HOME": str(tmp_path),
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": key[0],
        "AWS_SECRET_ACCESS_KEY": key[1],
        "MC_HOST_net": endpoint.replace("//", f"//{key[0]}:{key[1]}@"),
    }

    def run(*command):
        done = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    return run


def objects(s3, bucket, prefix):
    keys = [item["Key"] for item in s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])]
    return {key.removeprefix(prefix): s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def test_aws_cli(run, s3, bucket):
    # Version 1 has the same name, and often comes first.
    installed = filter(None, (shutil.which("aws", path=folder) for folder in os.get_exec_path()))
    aws = next(program for program in installed if run(program, "--version").startswith("aws-cli/2."))
    top = f"s3://{bucket}"
    run(aws, "s3", "sync", "files", f"{top}/first")
    run(aws, "s3", "cp", "--recursive", f"{top}/first", f"{top}/second")
    run(aws, "s3", "mv", "--recursive", f"{top}/second", f"{top}/third")
    run(aws, "s3", "sync", f"{top}/third", f"{top}/mirror")
    assert [objects(s3, bucket, prefix) for prefix in ("second/", "mirror/")] == [{}, FILES]
    assert requests.get(run(aws, "s3", "presign", f"{top}/mirror/a b+c.txt")).content == b"small"


def test_mc(run, s3, bucket):
    top = f"net/{bucket}"
    run("mc", "mirror", "files", f"{top}/first")
    run("mc", "cp", "--recursive", f"{top}/first/", f"{top}/second/")
    run("mc", "mv", "--recursive", f"{top}/second/", f"{top}/third/")
    run("mc", "mirror", f"{top}/third", f"{top}/mirror")
    assert [objects(s3, bucket, prefix) for prefix in ("second/", "mirror/")] == [{}, FILES]
    link = json.loads(run("mc", "--json", "share", "download", f"{top}/mirror/a b+c.txt"))["share"]
    assert requests.get(link).content == b"small"
    command = json.loads(run("mc", "--json", "share", "upload", f"{top}/form/new"))["share"]
    run(*shlex.split(command.replace("<FILE>", "files/ü/large.bin")), "--fail-with-body")
    assert objects(s3, bucket, "form/") == {"new": FILES["ü/large.bin"]}


def test_javascript_sdk(run, s3, bucket):
    run("node", HERE / "application.cjs", bucket)
    assert objects(s3, bucket, "mirror/") == {"form": b"form", "linked": b"linked", "moved": b"text"}


@pytest.mark.usefixtures("run")
def test_boto3(s3, bucket, tmp_path):
    for name in FILES:
        s3.upload_file(str(tmp_path / "files" / name), bucket, f"a//../{name}", {"Metadata": {"my_name.x": "1"}})
        s3.copy({"Bucket": bucket, "Key": f"a//../{name}"}, bucket, f"mirror/{name}")
        s3.delete_object(Bucket=bucket, Key=f"a//../{name}")
    assert [objects(s3, bucket, prefix) for prefix in ("a/", "mirror/")] == [{}, FILES]
    shared = requests.get(s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "mirror/a b+c.txt"}))
    assert (shared.content, shared.headers["x-amz-meta-my_name.x"]) == (b"small", "1")
    metadata = {f"m{number}": "x" * 50 for number in range(55)}
    s3.put_object(Bucket=bucket, Key="described", Metadata=metadata)
    assert s3.head_object(Bucket=bucket, Key="described")["Metadata"] == metadata
    form = s3.generate_presigned_post(bucket, "form/${filename}")
    assert requests.post(form["url"], form["fields"], files={"file": ("new", b"form")}).status_code == 204
    assert objects(s3, bucket, "form/") == {"new": b"form"}
