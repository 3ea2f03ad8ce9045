"""Versions and locks over S3, with boto3, mc and rclone, in a cluster that encrypts."""

import contextlib
import json
import os
import random
import subprocess
import time
import uuid
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

import pytest
import requests
from support import BINARIES, MIB, create_upload, present_moment, put_part, refused, s3_client

from lib.deployment import deployed
from lib.launcher import wait_for
from lib.postgres import Postgres

pytestmark = pytest.mark.secure


@pytest.fixture(scope="module")
def operator_key(network):
    return network.access_key(network.token("operator"))


@pytest.fixture(scope="module")
def s3(gateway, operator_key):
    return s3_client(gateway, operator_key)


@pytest.fixture
def versioned(s3, bucket):
    set_versioning(s3, bucket, "Enabled")
    return bucket


@pytest.fixture
def lockable(s3):
    name = uuid.uuid4().hex
    s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    return name


def key_of_user(network, bucket):
    return network.access_key(network.token("client", f"--prefix={bucket}/"))


def set_versioning(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def put(s3, bucket, key, content, **options):
    return s3.put_object(Bucket=bucket, Key=key, Body=content, **options).get("VersionId", "null")


def read(s3, bucket, key, **options):
    return s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read()


def in_days(days):
    return datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=days)


def listed(s3, bucket, **options):
    """Returns the key, the id, the size and the flag `IsLatest` of each version. A marker has no size."""
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket, **options)
    items = [item for page in pages for kind in ("Versions", "DeleteMarkers") for item in page.get(kind, [])]
    return [(item["Key"], item["VersionId"], item.get("Size"), item["IsLatest"]) for item in items]


def one_by_one(s3, bucket):
    """boto3 separates versions from markers, so only pages of one show their order."""
    return listed(s3, bucket, PaginationConfig={"PageSize": 1})


def put_with_command(network, file_id, content):
    (network.root / "local").write_bytes(content)
    network.run("coordinator", "file", "put", "local", f"--id={file_id}", *network.operator)


class Programs:
    """Runs mc and rclone with one key. Both know the gateway as `net`."""

    def __init__(self, gateway, key, folder):
        self.folder = folder
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "TZ": "UTC",
            "MC_HOST_net": gateway.s3.replace("//", f"//{key[0]}:{key[1]}@"),
            "RCLONE_CONFIG_NET_TYPE": "s3",
            "RCLONE_CONFIG_NET_PROVIDER": "Other",
            "RCLONE_CONFIG_NET_ENDPOINT": gateway.s3,
            "RCLONE_CONFIG_NET_ACCESS_KEY_ID": key[0],
            "RCLONE_CONFIG_NET_SECRET_ACCESS_KEY": key[1],
        }

    def attempt(self, *command):
        return subprocess.run(
            command, env=self.environment, cwd=self.folder, capture_output=True, text=True, timeout=300
        )

    def run(self, *command):
        done = self.attempt(*command)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()


def test_every_kind_of_write_makes_a_version_that_can_be_read_and_copied(network, gateway, s3, versioned):
    user = s3_client(gateway, key_of_user(network, versioned))
    place = {"Bucket": versioned, "Key": "k"}
    written = [(put(user, versioned, "k", b"same", Tagging="a=1"), b"same") for _ in range(2)]
    form = user.generate_presigned_post(**place)
    posted = requests.post(form["url"], data=form["fields"], files={"file": b"form"})
    written.append((posted.headers["x-amz-version-id"], b"form"))
    upload = create_upload(user, versioned, "k")
    parts = {"Parts": [put_part(user, upload, 1, b"part")]}
    completions = {user.complete_multipart_upload(**upload, MultipartUpload=parts)["VersionId"] for _ in range(2)}
    [completed] = completions
    written.append((completed, b"part"))
    first = written[0][0]
    copy = user.copy_object(**place, CopySource={**place, "VersionId": first})
    assert copy["CopySourceVersionId"] == first
    written.append((copy["VersionId"], b"same"))
    put_with_command(network, f"{versioned}/k", b"command")
    written.append((user.head_object(**place)["VersionId"], b"command"))

    user.put_object_tagging(**place, Tagging={"TagSet": [{"Key": "b", "Value": "2"}]})
    assert [version for _, version, _, _ in listed(user, versioned)] == [version for version, _ in reversed(written)]
    for version, content in written:
        assert read(user, versioned, "k", VersionId=version) == content
    assert user.get_object_tagging(**place, VersionId=first)["TagSet"] == [{"Key": "a", "Value": "1"}]
    with refused("NotImplemented"):
        user.delete_object_tagging(**place, VersionId=first)

    # Another bucket has another key, so this content passes through the gateway.
    other = uuid.uuid4().hex
    s3.create_bucket(Bucket=other)
    s3.copy_object(Bucket=other, Key="k", CopySource={**place, "VersionId": completed})
    assert read(s3, other, "k") == b"part"


def test_marker_hides_an_object_until_it_is_deleted(network, s3, versioned):
    place = {"Bucket": versioned, "Key": "k"}
    version = put(s3, versioned, "k", b"one")
    network.run("coordinator", "file", "delete", f"{versioned}/k", *network.operator)
    marker = one_by_one(s3, versioned)[0][1]
    for options, status in [({}, 404), ({"VersionId": marker}, 405)]:
        answer = requests.get(s3.generate_presigned_url("get_object", place | options))
        assert answer.status_code == status
        assert [answer.headers[f"x-amz-{name}"] for name in ("delete-marker", "version-id")] == ["true", marker]
    with refused("BucketNotEmpty"):
        s3.delete_bucket(Bucket=versioned)
    assert s3.delete_object(**place, VersionId=marker)["DeleteMarker"]
    assert s3.get_object(**place)["VersionId"] == version

    s3.delete_object(**place, VersionId=version)
    with refused("NoSuchVersion"):
        s3.get_object(**place, VersionId=version)
    s3.delete_bucket(Bucket=versioned)
    s3.create_bucket(Bucket=versioned)
    assert "Status" not in s3.get_bucket_versioning(Bucket=versioned)


def test_condition_of_a_deletion_applies_to_the_version_that_it_names(s3, versioned):
    place = {"Bucket": versioned, "Key": "k"}
    old, new = (s3.put_object(**place, Body=content) for content in (b"old", b"new"))
    for options in ({"IfMatch": old["ETag"]}, {"IfMatch": new["ETag"], "VersionId": old["VersionId"]}):
        with refused("PreconditionFailed"):
            s3.delete_object(**place, **options)
    s3.delete_object(**place, IfMatch=old["ETag"], VersionId=old["VersionId"])
    marker = s3.delete_object(**place, IfMatch=new["ETag"])["VersionId"]
    assert one_by_one(s3, versioned) == [("k", marker, None, True), ("k", new["VersionId"], 3, False)]


def test_list_continues_after_a_folder_and_after_a_version_that_is_gone(s3, bucket):
    put(s3, bucket, "z", b"before versioning")
    set_versioning(s3, bucket, "Enabled")
    for key in ["a", "a", "dir/x", "dir/y", "gone/x", "z", "z"]:
        put(s3, bucket, key, b"x")
    s3.delete_object(Bucket=bucket, Key="gone/x")
    paginator = s3.get_paginator("list_object_versions")
    names = []
    for page in paginator.paginate(Bucket=bucket, Delimiter="/", PaginationConfig={"PageSize": 1}):
        [item] = page.get("Versions", []) + page.get("CommonPrefixes", [])
        names.append(item.get("Key") or item["Prefix"])
    assert names == ["a", "a", "dir/", "gone/", "z", "z", "z"]

    # Now `null` is the newest version of its key, so its id does not tell its place.
    set_versioning(s3, bucket, "Suspended")
    put(s3, bucket, "a", b"suspended")
    for page in paginator.paginate(Bucket=bucket, PaginationConfig={"PageSize": 1}):
        for item in page.get("Versions", []) + page.get("DeleteMarkers", []):
            s3.delete_object(Bucket=bucket, Key=item["Key"], VersionId=item["VersionId"])
    assert listed(s3, bucket) == []


def test_readers_of_a_public_folder_see_no_versions(network, gateway, s3, lockable):
    network.command("policy", "set", f"{lockable}/", "--public=on")
    old = put(s3, lockable, "k", b"secret")
    put(s3, lockable, "k", b"public", ObjectLockLegalHoldStatus="ON")
    url = f"{gateway.s3}/{lockable}"
    current = requests.get(f"{url}/k")
    assert current.content == b"public"
    assert not [name for name in current.headers if "version" in name or "lock" in name]
    for path in (f"/k?versionId={old}", "?versions", "/k?retention"):
        assert requests.get(url + path).status_code == 403
    with refused("AccessDenied"):
        read(s3_client(gateway, key_of_user(network, "other")), lockable, "k", VersionId=old)


def test_key_of_a_user_can_tighten_locks_but_loosen_nothing(network, gateway, s3, lockable):
    user = s3_client(gateway, key_of_user(network, lockable))
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 2}}
    configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3.put_object_lock_configuration(Bucket=lockable, ObjectLockConfiguration=configuration)
    set_versioning(user, lockable, "Enabled")
    assert user.get_object_lock_configuration(Bucket=lockable)["ObjectLockConfiguration"] == configuration
    with refused("AccessDenied"):
        user.put_object_lock_configuration(Bucket=lockable, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})

    version = {"Bucket": lockable, "Key": "k", "VersionId": put(user, lockable, "k", b"backup")}
    assert in_days(1) < user.head_object(**version)["ObjectLockRetainUntilDate"] < in_days(3)
    longer = {"Mode": "GOVERNANCE", "RetainUntilDate": in_days(9)}
    user.put_object_retention(**version, Retention=longer)
    user.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    put(user, lockable, "k", b"ransom note")
    bypass = {"BypassGovernanceRetention": True}
    for call, options in [
        (user.delete_object, bypass),
        (user.put_object_retention, {"Retention": {}, **bypass}),
        (user.put_object_retention, {"Retention": longer | {"RetainUntilDate": in_days(1)}, **bypass}),
        (user.put_object_retention, {"Retention": longer | {"RetainUntilDate": in_days(400)}}),
        (user.put_object_legal_hold, {"LegalHold": {"Status": "OFF"}}),
        (s3.delete_object, bypass),
    ]:
        with refused("AccessDenied"):
            call(**version, **options)
    with refused("AccessDenied"):
        put(user, lockable, "k", b"x", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=in_days(400))
    assert user.get_object_retention(**version)["Retention"] == longer
    assert user.get_object(**version)["Body"].read() == b"backup"

    s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    s3.delete_object(**version, **bypass)
    assert len(listed(s3, lockable)) == 1


def test_forms_copies_and_multipart_uploads_get_the_lock_of_their_request(s3, lockable, bucket):
    until = in_days(1)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
    upload = create_upload(s3, lockable, "parts", **lock)
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [put_part(s3, upload, 1, b"x")]})
    put(s3, lockable, "large", os.urandom(2 * MIB), **lock)
    s3.copy_object(Bucket=lockable, Key="copy", CopySource=f"{lockable}/parts", **lock)
    fields = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": until.isoformat()}
    form = s3.generate_presigned_post(lockable, "form", dict(fields), [{name: fields[name]} for name in fields])
    requests.post(form["url"], data=form["fields"], files={"file": b"x"}).raise_for_status()
    for key in ("parts", "large", "copy", "form"):
        head = s3.head_object(Bucket=lockable, Key=key)
        assert {name: head[name] for name in lock} == lock
        with refused("AccessDenied"):
            s3.delete_object(Bucket=lockable, Key=key, VersionId=head["VersionId"], BypassGovernanceRetention=True)

    s3.copy_object(Bucket=lockable, Key="free", CopySource=f"{lockable}/parts")
    assert "ObjectLockMode" not in s3.head_object(Bucket=lockable, Key="free")
    with refused("InvalidRequest"):
        put(s3, bucket, "k", b"x", **lock)
    assert listed(s3, bucket) == []


def test_cached_large_object_shows_its_new_lock(network, s3, lockable):
    place = {"Bucket": lockable, "Key": "large"}
    (network.root / "large").write_bytes(os.urandom(65 * 4096))
    network.run("coordinator", "file", "put", "large", f"--to={lockable}/", "--chunk-size=4KiB", *network.operator)
    # The gateway caches only what is older than two seconds.
    written_at = s3.head_object(**place)["LastModified"].timestamp()
    wait_for(lambda: time.time() > written_at + 3, "the object to settle")
    assert "ObjectLockLegalHoldStatus" not in s3.head_object(**place)
    s3.put_object_legal_hold(**place, LegalHold={"Status": "ON"})
    assert s3.head_object(**place)["ObjectLockLegalHoldStatus"] == "ON"


def test_rule_for_noncurrent_versions_becomes_a_policy(network, s3, versioned):
    def set_rules(*rules):
        s3.put_bucket_lifecycle_configuration(Bucket=versioned, LifecycleConfiguration={"Rules": list(rules)})

    def kept():
        policies = network.command("policy", "list")["items"]
        times = {policy["prefix"]: (policy.get("versions") or {}).get("keep_versions") for policy in policies}
        return {prefix: span for prefix, span in times.items() if prefix.startswith(versioned) and span}

    rule = {"ID": "logs", "Filter": {"Prefix": "log"}, "Status": "Enabled"}
    markers = {"Expiration": {"ExpiredObjectDeleteMarker": True}}
    counted = {"NoncurrentVersionExpiration": {"NoncurrentDays": 7, "NewerNoncurrentVersions": 3}}
    for action in (markers, counted):
        with refused("NotImplemented"):
            set_rules(rule | action)
    both = rule | markers | {"NoncurrentVersionExpiration": {"NoncurrentDays": 7}}
    set_rules(both)
    assert kept() == {f"{versioned}/log": "8days"}
    assert s3.get_bucket_lifecycle_configuration(Bucket=versioned)["Rules"] == [both]
    s3.delete_bucket(Bucket=versioned)
    assert kept() == {}


def test_mc_undoes_rewinds_and_locks(network, gateway, s3, operator_key, tmp_path):
    bucket = uuid.uuid4().hex
    path = f"net/{bucket}/k"
    operator = Programs(gateway, operator_key, tmp_path)
    user = Programs(gateway, key_of_user(network, bucket), tmp_path)
    operator.run("mc", "mb", "--with-lock", f"net/{bucket}")
    first = put(s3, bucket, "k", b"one")
    moment = present_moment()
    put(s3, bucket, "k", b"two")
    user.run("mc", "rm", path)
    assert user.run("mc", "cat", f"--rewind={moment}", path) == "one"
    user.run("mc", "undo", path)
    assert read(s3, bucket, "k") == b"two"
    user.run("mc", "undo", path)
    assert read(s3, bucket, "k") == b"one"

    user.run("mc", "retention", "set", "governance", "3d", path)
    user.run("mc", "legalhold", "set", path)
    assert json.loads(user.run("mc", "--json", "retention", "info", path))["mode"] == "GOVERNANCE"
    assert json.loads(user.run("mc", "--json", "legalhold", "info", path))["legalhold"] == "ON"
    removal = ["mc", "rm", "--bypass", f"--version-id={first}", path]
    assert operator.attempt(*removal).returncode != 0
    operator.run("mc", "legalhold", "clear", path)
    assert user.attempt(*removal).returncode != 0
    operator.run("mc", "retention", "clear", path)
    user.run(*removal)
    assert listed(s3, bucket) == []

    operator.run("mc", "retention", "set", "--default", "compliance", "1y", f"net/{bucket}")
    rule = s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]["Rule"]
    assert rule == {"DefaultRetention": {"Mode": "COMPLIANCE", "Years": 1}}


def test_rclone_reads_a_bucket_as_it_was(network, gateway, s3, versioned, tmp_path):
    def copied(folder, *options):
        user.run("rclone", "copy", f"net:{versioned}", folder, *options)
        return {path.name: path.read_bytes() for path in (tmp_path / folder).rglob("*") if path.is_file()}

    user = Programs(gateway, key_of_user(network, versioned), tmp_path)
    before = {"changed": b"old", "deleted": b"gone", "kept": b"same"}
    for name, content in before.items():
        put(s3, versioned, f"a b/{name}", content)
    moment = present_moment()
    put_with_command(network, f"{versioned}/a b/changed", b"new")
    s3.delete_object(Bucket=versioned, Key="a b/deleted")
    put(s3, versioned, "added", b"later")
    assert copied("then", f"--s3-version-at={moment}") == before
    assert sorted(copied("all", "--s3-versions").values()) == [b"gone", b"later", b"new", b"old", b"same"]
    user.run("rclone", "backend", "cleanup-hidden", f"net:{versioned}")
    assert sorted(key for key, *_ in listed(s3, versioned)) == ["a b/changed", "a b/kept", "added"]


@dataclass(frozen=True)
class Version:
    id: str
    # Each write has another size. A marker has none.
    size: int | None


class Story:
    """Makes random changes in a bucket, and in a model of S3: a stack of versions for each key."""

    def __init__(self, network, s3, seed):
        self.network = network
        self.s3 = s3
        self.dice = random.Random(seed)
        self.bucket = f"story-{seed}"
        self.status = None
        self.stacks = {"a": [], "sub/b": []}
        self.last_size = 0
        s3.create_bucket(Bucket=self.bucket)

    def step(self):
        changes = [self.put, self.put, self.put_by_command, self.delete, self.withdraw, self.withdraw, self.switch]
        change = self.dice.choice(changes)
        key = self.dice.choice(list(self.stacks))
        print(change.__name__, key, self.status, self.stacks)
        change(key)

    def push(self, key, version):
        assert (version.id != "null") == (self.status == "Enabled")
        older = [other for other in self.stacks[key] if other.id != "null" or version.id != "null"]
        self.stacks[key] = [version, *older]

    def new_content(self):
        self.last_size += 1
        return b"x" * self.last_size

    def put(self, key):
        content = self.new_content()
        self.push(key, Version(put(self.s3, self.bucket, key, content), len(content)))

    def put_by_command(self, key):
        content = self.new_content()
        put_with_command(self.network, f"{self.bucket}/{key}", content)
        version = self.s3.head_object(Bucket=self.bucket, Key=key).get("VersionId", "null")
        self.push(key, Version(version, len(content)))

    def delete(self, key):
        answer = self.s3.delete_object(Bucket=self.bucket, Key=key)
        assert answer.get("DeleteMarker", False) == (self.status is not None)
        if self.status:
            self.push(key, Version(answer["VersionId"], None))
        else:
            self.stacks[key] = []

    def withdraw(self, key):
        if stack := self.stacks[key]:
            version = stack.pop(self.dice.choice([0, self.dice.randrange(len(stack))]))
            answer = self.s3.delete_object(Bucket=self.bucket, Key=key, VersionId=version.id)
            assert answer.get("DeleteMarker", False) == (version.size is None)

    def switch(self, _key):
        self.status = "Suspended" if self.status == "Enabled" else "Enabled"
        set_versioning(self.s3, self.bucket, self.status)

    def versions(self):
        stacks = self.stacks.items()
        return [(key, item.id, item.size, at == 0) for key, stack in stacks for at, item in enumerate(stack)]

    def current(self):
        return {key: stack[0].size for key, stack in self.stacks.items() if stack and stack[0].size}

    def sizes_at(self, moment):
        items = self.network.command("file", "list", f"{self.bucket}/", "--recursive", f"--at={moment}")["items"]
        files = [item for item in items if not item["file_id"].endswith("/")]
        return {file["file_id"].removeprefix(f"{self.bucket}/"): file["file_size"] for file in files}


@pytest.fixture(params=["raft", "postgres"])
def site(request, network, s3):
    """A network with this engine, and an operator's client for it."""
    if request.param == "raft":
        yield network, s3
        return
    with contextlib.ExitStack() as stack:
        settings = ["database.type=postgres", f"database.url={Postgres(stack, 'fsync=off').url()}"]
        own = stack.enter_context(deployed(BINARIES, *settings))
        gateway = own.add_gateway()
        wait_for(lambda: requests.get(f"{gateway.http}/api/folder?at=1ms", timeout=60).ok, "the history")
        yield own, s3_client(gateway)


def test_random_changes_match_the_model_of_s3_and_keep_the_past_true(site):
    network, s3 = site
    for seed in map(int, os.environ.get("SEEDS", "1 2").split()):
        story = Story(network, s3, seed)
        past = []
        for _ in range(25):
            story.step()
            past.append((present_moment(), story.current()))
            assert one_by_one(s3, story.bucket) == story.versions()
        for key, version, size, _ in story.versions():
            if size:
                assert read(s3, story.bucket, key, VersionId=version) == b"x" * size
        for moment, sizes in past:
            assert story.sizes_at(moment) == sizes


def test_renamed_bucket_keeps_its_locked_versions_and_their_markers_through_a_purge(network, s3, lockable):
    network.command("policy", "set", lockable, "--lock-for=1d", "--lock-mode=compliance")
    for key in ("d/a", "d/b", "d/c"):
        put(s3, lockable, key, key.encode())
    renamed = f"{lockable}-new"
    network.run("coordinator", "file", "move", "-r", lockable, renamed, "--with-policies", *network.operator)
    before = listed(s3, lockable)
    assert sorted(key for key, _, size, is_latest in before if is_latest and size is None) == ["d/a", "d/b", "d/c"]

    purge = [BINARIES / "coordinator", "file", "purge", f"{renamed}/", "--yes", *network.operator]
    result = subprocess.run(purge, cwd=network.root, env=network.environment, capture_output=True, text=True)
    assert "locks keep" in result.stderr
    assert listed(s3, lockable) == before
    s3.head_bucket(Bucket=lockable)
