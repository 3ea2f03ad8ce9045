"""Attributes in the history of files, with writers on the command line, HTTP and S3."""

import os
import random
import stat
import subprocess
from dataclasses import dataclass, field, replace

import pytest
import requests
from support import BINARIES, MIB, create_upload, present_moment, put_part

from lib.launcher import wait_for

NAMES = ["a", "b", "sub/c"]
CONTENTS = [b"", b"one", b"three"]
TYPES = ["text/html", "image/png"]
SECOND = 10**9


@dataclass(frozen=True)
class File:
    """What users expect of a file. The time is in nanoseconds."""

    content: bytes
    mode: int | None = None
    time: int | None = None
    type: str = ""
    values: dict[str, str] = field(default_factory=dict)


@pytest.fixture(autouse=True)
def history(gateway):
    """A new cluster begins its history up to a second after it is ready."""
    wait_for(lambda: requests.get(f"{gateway.http}/api/folder?at=1ms", timeout=60).ok, "the history")


def write(path, content, mode, time):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)
    os.utime(path, ns=(time, time))


class Story:
    """Makes random changes in one folder, and in a model of it."""

    def __init__(self, network, gateway, s3, bucket, local, seed):
        self.network, self.gateway, self.s3, self.bucket, self.local = network, gateway, s3, bucket, local
        self.dice = random.Random(seed)
        self.model = {}
        self.past = []

    def step(self):
        writers = [self.put_file, self.put_pipe, self.put_http, self.put_s3]
        others = [self.replace_metadata, self.move, self.delete, self.roll_back]
        name = self.dice.choice(NAMES)
        self.dice.choice(writers * 2 + others if name in self.model else writers)(name)
        self.past.append((present_moment(), dict(self.model)))

    def draw(self, name):
        """Returns what a write starts from, which is mostly the stored file, and the type and values that it states."""
        content = self.dice.choice(CONTENTS + [self.model[name].content] * 6 if name in self.model else CONTENTS)
        file = self.model[name] if name in self.model and self.model[name].content == content else File(content)
        kind = self.dice.choice(["", "", *TYPES])
        values = self.dice.choice([{}, {}, {"owner": "ana"}, {"owner": "bo", "team": "x"}])
        return file, kind, values

    def put(self, name, source, file, kind, values):
        options = [f"--content-type={kind}"] * bool(kind) + [f"--metadata={k}={v}" for k, v in values.items()]
        command = [BINARIES / "coordinator", "file", "put", source, "--to", f"{self.bucket}/{name}", *options]
        subprocess.run(command, input=file.content, env=self.network.environment, check=True, capture_output=True)
        self.model[name] = replace(file, type=kind or file.type, values=values or file.values)

    def put_file(self, name):
        file, kind, values = self.draw(name)
        mode, time = self.dice.choice([0o600, 0o755]), self.dice.choice([5 * SECOND, 7 * SECOND + 1])
        write(self.local / "source", file.content, mode, time)
        self.put(name, self.local / "source", replace(file, mode=mode, time=time), kind, values)

    def put_pipe(self, name):
        self.put(name, "-", *self.draw(name))

    def put_http(self, name):
        file, kind, values = self.draw(name)
        headers = {f"x-amz-meta-{key}": value for key, value in values.items()}
        if kind:
            headers["content-type"] = kind
        url = f"{self.gateway.http}/files/{self.bucket}/{name}"
        requests.put(url, file.content, headers=headers).raise_for_status()
        self.model[name] = replace(file, type=kind or file.type, values=values or file.values)

    def write_s3(self, name, file, call, **arguments):
        """S3 states all of the metadata. It can also set the time of a file that has one."""
        _, kind, values = self.draw(name)
        stated = dict(values)
        if file.time is not None and self.dice.random() < 0.5:
            stated["mtime"] = "9.5"
            file = replace(file, time=9 * SECOND + SECOND // 2)
        call(Bucket=self.bucket, Key=name, Metadata=stated, **({"ContentType": kind} if kind else {}), **arguments)
        self.model[name] = replace(file, type=kind, values=values)

    def put_s3(self, name):
        file, _, _ = self.draw(name)
        self.write_s3(name, file, self.s3.put_object, Body=file.content)

    def replace_metadata(self, name):
        source = {"Bucket": self.bucket, "Key": name}
        self.write_s3(name, self.model[name], self.s3.copy_object, CopySource=source, MetadataDirective="REPLACE")

    def move(self, name):
        free = [other for other in NAMES if other not in self.model]
        if free:
            self.network.command("file", "move", f"{self.bucket}/{name}", f"{self.bucket}/{free[0]}")
            self.model[free[0]] = self.model.pop(name)

    def delete(self, name):
        self.s3.delete_object(Bucket=self.bucket, Key=name)
        del self.model[name]

    def roll_back(self, _):
        moment, then = self.dice.choice(self.past)
        self.network.command("file", "restore", self.bucket, "--at", moment, "--delete", "--yes")
        self.model = dict(then)

    def stored(self, name, moment):
        query = {"id": f"{self.bucket}/{name}", "at": moment}
        response = requests.get(f"{self.network.endpoint}/api/v1/file-version", query)
        if response.status_code == 404:
            return None
        record = response.json()["file_info"]
        attributes = record["attributes"]
        return (
            record["file_size"],
            attributes and attributes["mode"],
            attributes and attributes["modified_at"] * SECOND + attributes["modified_nanos"],
            record["content_type"],
            {key: value for key, value in record["metadata"].items() if key not in ("digests", "mtime")},
        )


@pytest.mark.parametrize("seed", range(int(os.environ.get("HISTORIES", "2"))))
def test_every_earlier_moment_matches_a_model(network, gateway, s3, bucket, tmp_path, seed):
    story = Story(network, gateway, s3, bucket, tmp_path, seed)
    for _ in range(60):
        story.step()
    for step, (moment, then) in enumerate(story.past):
        for name in NAMES:
            file = then.get(name)
            expected = file and (len(file.content), file.mode, file.time, file.type, file.values)
            assert story.stored(name, moment) == expected, (step, name)
        if step % 5 == 0:
            network.command("file", "get", bucket, "--at", moment, "--to", str(tmp_path / str(step)))
            for name, file in then.items():
                path = tmp_path / str(step) / name
                assert path.read_bytes() == file.content, (step, name)
                if file.mode is not None:
                    assert (stat.S_IMODE(path.stat().st_mode), path.stat().st_mtime_ns) == (file.mode, file.time)


def test_slip_with_modes_is_undone_and_a_plain_restore_returns_the_previous_content(network, gateway, bucket, tmp_path):
    home, stored = tmp_path / "home", f"{bucket}/home"

    def mirror():
        return network.command("file", "put", str(home), "--id", stored, "--delete")

    def modes():
        records = [network.command("file", "show", f"{stored}/{name}")["file_info"] for name in ("ssh/", "ssh/key")]
        return [record["attributes"]["mode"] for record in records]

    for content in (b"old", b"new"):
        write(home / "ssh/key", content, 0o600, SECOND)
        (home / "ssh").chmod(0o700)
        mirror()
    before = present_moment()
    subprocess.run(["chmod", "-R", "777", home], check=True)
    assert mirror()["updated"] == 1
    versions = network.command("file", "list", stored, "--deleted")["items"]
    assert [version["is_updated"] for version in versions] == [False, True]
    # Older clients restore the last version in this list.
    assert len(requests.get(f"{network.endpoint}/api/v1/deleted-files", {"prefix": stored}).json()["items"]) == 1

    for options, updated in [(["--dry-run"], 1), ([], 1), ([], 0)]:
        assert network.command("file", "restore", stored, "--at", before, *options)["updated"] == updated
    requests.put(f"{gateway.http}/files/{stored}/ssh/").raise_for_status()
    assert modes() == [0o700, 0o600]
    network.command("file", "restore", f"{stored}/ssh/key")
    assert requests.get(f"{gateway.http}/files/{stored}/ssh/key").content == b"old"


def test_multipart_upload_of_equal_content_keeps_the_mode(network, s3, bucket, tmp_path):
    content = os.urandom(9 * MIB)
    write(tmp_path / "large", content, 0o640, SECOND)
    network.command("file", "put", str(tmp_path / "large"), "--to", f"{bucket}/")
    upload = create_upload(s3, bucket, "large")
    parts = [put_part(s3, upload, 1, content[: 8 * MIB]), put_part(s3, upload, 2, content[8 * MIB :])]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
    assert network.command("file", "show", f"{bucket}/large")["file_info"]["attributes"]["mode"] == 0o640


def test_rclone_does_not_send_a_folder_from_the_command_line_again(network, gateway, s3, bucket, tmp_path):
    times = {"whole": 1_433_116_800 * SECOND, "fine": 1_433_116_800 * SECOND + 1_234, "early": -SECOND - SECOND // 4}
    for name, time in times.items():
        write(tmp_path / "photos" / name, name.encode(), 0o644, time)
    network.command("file", "put", str(tmp_path / "photos"), "--to", f"{bucket}/")
    head = s3.head_object(Bucket=bucket, Key="photos/fine")
    assert head["Metadata"] == {"mtime": "1433116800.000001234"}
    assert head["LastModified"].year > 2015

    access = [f"--s3-endpoint={gateway.s3}", "--s3-access-key-id=zephyrfs", "--s3-secret-access-key=zephyrfs"]
    command = ["rclone", "sync", "photos", f":s3:{bucket}/photos", "--s3-provider=Other", "--error-on-no-transfer"]
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
    nothing_transferred = 9
    assert subprocess.run([*command, *access], env=environment, cwd=tmp_path).returncode == nothing_transferred
    assert network.command("file", "list", bucket, "--deleted")["items"] == []
