import contextlib
import os
import socket
import uuid
from dataclasses import dataclass
from datetime import datetime, timezone
from pathlib import Path
from urllib.parse import parse_qs, quote, urlsplit

import boto3
import pytest
import requests
from botocore.config import Config
from botocore.exceptions import ClientError

BINARIES = Path(os.environ["BIN"])
RELEASED = Path(os.environ["RELEASED_DIR"]) / "576ce602"
MIB = 1 << 20
TLS = ["--tls-cert=certs/gateway.crt", "--tls-key=certs/gateway.key"]


def s3_client(gateway, key=("zephyrfs", "zephyrfs"), ca=None, attempts=1):
    config = Config(signature_version="s3v4", retries={"total_max_attempts": attempts}, read_timeout=300)
    return boto3.client(
        "s3",
        "us-east-1",
        endpoint_url=gateway.s3,
        aws_access_key_id=key[0],
        aws_secret_access_key=key[1],
        verify=ca,
        config=config,
    )


@contextlib.contextmanager
def refused(code):
    with pytest.raises(ClientError) as caught:
        yield
    assert caught.value.response["Error"]["Code"] == code


def begin(method, url, *headers):
    """Sends the head of a request, and returns the socket, which buffers little of the response."""
    parts, connection = urlsplit(url), socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    connection.connect((parts.hostname, parts.port))
    connection.sendall(
        "\r\n".join(
            [f"{method} {parts.path}?{parts.query} HTTP/1.1", f"Host: {parts.netloc}", *headers, "", ""]
        ).encode()
    )
    return connection


def present_moment():
    """Returns a time after all earlier requests, and before all later ones."""

    def now():
        return datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")

    moment = now()
    while now() == moment:
        pass
    return moment


def metric(gateway, name):
    return next(
        float(line.split()[1])
        for line in requests.get(f"{gateway.metrics}/metrics").text.splitlines()
        if line.startswith(f"{name} ")
    )


def uploads(network, prefix):
    return requests.get(f"{network.endpoint}/api/v1/uploads", {"prefix": prefix}).json()["items"]


def put_part(s3, upload, number, content):
    return {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=content)["ETag"]}


def create_upload(s3, bucket, key, **options):
    return {
        "Bucket": bucket,
        "Key": key,
        "UploadId": s3.create_multipart_upload(Bucket=bucket, Key=key, **options)["UploadId"],
    }


@dataclass
class User:
    """A user who is limited to a folder, and uses the HTTP API."""

    url: str
    folder: str
    token: str

    @classmethod
    def new(cls, network, gateway):
        name = f"ana-{uuid.uuid4().hex[:4]}"
        created = network.command("token", "create", name, "--role=client", f"--prefix={name}/")
        return cls(gateway.http, f"{name}/", created["token"])

    @classmethod
    def added(cls, network, gateway, name, *options):
        """Returns a stored user, where `new` returns only a token with a prefix."""
        link = network.run("coordinator", "user", "add", name, *options, *network.operator).strip()
        return cls(gateway.http, f"{name}/", parse_qs(urlsplit(link).fragment)["token"][0])

    @property
    def link(self):
        return f"{self.url}/#token={self.token}"

    def call(self, method, path, **options):
        headers = {"Authorization": f"Bearer {self.token}", **options.pop("headers", {})}
        return requests.request(method, self.url + path, headers=headers, **options)

    def file(self, method, name, **options):
        return self.call(method, "/files/" + quote(self.folder + name, safe=""), **options)

    def put(self, name, content=b"x", **options):
        self.file("PUT", name, data=content, **options).raise_for_status()

    def content(self, name):
        response = self.file("GET", name)
        return response.content if response.ok else None

    def ids(self):
        page = self.call("GET", "/api/entries", params={"folder": self.folder, "deep": "true"}).json()
        return [entry["id"].removeprefix(self.folder) for entry in page["entries"]]

    def share(self, name, **fields):
        response = self.call("POST", "/api/links", json={"id": self.folder + name, **fields})
        response.raise_for_status()
        return response.json()
