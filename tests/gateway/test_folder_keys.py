"""The command line with the keys that a secure cluster keeps."""

import json
import os
import shutil
import signal
import subprocess
import time
import uuid
from datetime import UTC, datetime

import pytest
import requests
from support import BINARIES

from lib.deployment import deployed
from lib.launcher import wait_for

pytestmark = pytest.mark.secure

MIB = 1 << 20


class Shell:
    """A user with only a token, and a directory. `a`, `b` and `c` are unused top-level names."""

    def __init__(self, network, directory, *token_options, names=None):
        self.network, self.directory = network, directory
        self.a, self.b, self.c = names or (f"{letter}-{uuid.uuid4().hex[:6]}" for letter in "abc")
        self.token_file = directory / f"token-{uuid.uuid4().hex}"
        self.token_file.write_text(network.token("client", *token_options))

    def limited_to(self, *prefixes):
        options = (f"--prefix={prefix}" for prefix in prefixes)
        return Shell(self.network, self.directory, *options, names=(self.a, self.b, self.c))

    def command(self, arguments):
        access = [f"--ca-file={self.network.ca}", f"--token-file={self.token_file}"]
        environment = {**self.network.environment, "XDG_CACHE_HOME": str(self.directory / "cache")}
        program = self.network.binaries / "coordinator"
        return {"args": [program, *arguments.split(), *access], "cwd": self.directory, "env": environment}

    def attempt(self, arguments, stdin=b""):
        return subprocess.run(**self.command(arguments), input=stdin, capture_output=True, check=False)

    def output(self, arguments, stdin=b""):
        done = self.attempt(arguments, stdin)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout

    def file(self, arguments, stdin=b""):
        return json.loads(self.output(f"file {arguments} --output=json", stdin))

    def refusal(self, arguments):
        done = self.attempt(arguments)
        assert done.returncode != 0, done.stdout
        return done.stderr.decode()

    def read(self, arguments):
        return self.output(f"file get {arguments} --to -")

    def info(self, file_id):
        return self.file(f"show {file_id}")["file_info"]

    def key_id(self, file_id):
        """Returns None for a plain file."""
        parts = self.info(file_id)["file_hash"].split("-")
        return parts[1] if parts[0] == "enc1" else None

    def ids(self, prefix):
        return [item["file_id"] for item in self.file(f"list {prefix} -r --limit=5000")["items"]]

    def write(self, name, content):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        return content

    def tree(self, name):
        """Writes a folder with an empty file, small ones and one of several chunks."""
        sizes = {"empty": 0, "small": 1000, "sub/other": 2000, "large": 5 * MIB + 7}
        return {path: self.write(f"{name}/{path}", os.urandom(size)) for path, size in sizes.items()}

    def fetch(self, arguments):
        target = self.directory / uuid.uuid4().hex
        self.output(f"file get {arguments} --to {target}")
        return {str(path.relative_to(target)): path.read_bytes() for path in target.rglob("*") if path.is_file()}


@pytest.fixture
def shell(network, tmp_path):
    return Shell(network, tmp_path)


def is_on_a_node(network, content):
    return any(content[:64] in path.read_bytes() for path in network.chunk_files())


def test_files_pipes_and_nameless_files_are_encrypted_and_read_with_a_token(shell):
    small, large = (shell.write("small", os.urandom(1000)), shell.write("large", os.urandom(5 * MIB)))
    piped, nameless = os.urandom(17 * MIB), shell.write("nameless", os.urandom(100))
    shell.file(f"put small --to {shell.a}/")
    shell.file(f"put large --id {shell.b}")
    shell.file(f"put - --id {shell.a}/piped", piped)
    nameless_id = shell.file("put nameless")["id"]
    assert nameless_id.startswith("enc1-k")
    stored = {f"{shell.a}/small": small, shell.b: large, f"{shell.a}/piped": piped, nameless_id: nameless}
    for file_id, content in stored.items():
        assert shell.read(file_id) == content
        assert not is_on_a_node(shell.network, content)
    assert len({shell.key_id(file_id) for file_id in stored}) == 3
    assert shell.limited_to(shell.a).read(f"{shell.a}/small") == small
    assert shell.file(f"put large --id {shell.b}")["sent"] == 0


def test_each_top_level_target_of_one_call_gets_its_own_key(shell):
    content = shell.tree(shell.a)
    shutil.copytree(shell.directory / shell.a, shell.directory / shell.b)
    shell.write(shell.c, content["small"])
    assert shell.file(f"put {shell.a} {shell.b} {shell.c} --to / --dry-run")["new"] == 9
    shell.file(f"put {shell.a} {shell.b} {shell.c} --to /")
    assert len({shell.key_id(name) for name in (f"{shell.a}/small", f"{shell.b}/small", shell.c)}) == 3
    assert shell.fetch(shell.a) == shell.fetch(shell.b) == content
    # Equal content within a folder shares its chunks.
    assert shell.file(f"put {shell.a}/large --id {shell.a}/twin")["sent"] == 0


def test_mirror_stays_unchanged_after_a_new_key_and_a_rename(shell):
    content = shell.tree("tree")
    shell.file(f"put tree --id {shell.a}")
    first_key = shell.key_id(f"{shell.a}/small")
    shell.output(f"key replace {shell.a}/")
    renamed = shell.file(f"move -r {shell.a} {shell.b}")
    assert (renamed["new"], renamed["sent"]) == (4, 0)
    for options in ("--dry-run", "", ""):
        again = shell.file(f"put tree --id {shell.b} --delete {options}")
        assert (again["unchanged"], again["sent"]) == (4, 0)

    content["small"] = shell.write("tree/small", os.urandom(1000))
    assert shell.file(f"put tree --id {shell.b} --delete")["replaced"] == 1
    assert shell.key_id(f"{shell.b}/large") == first_key != shell.key_id(f"{shell.b}/small")
    assert shell.limited_to(shell.b).fetch(shell.b) == content
    shell.file(f"put tree/small --to {shell.a}/")
    assert shell.key_id(f"{shell.a}/small") not in (first_key, shell.key_id(f"{shell.b}/small"))


def test_mirror_leaves_files_from_before_encryption_alone_and_keeps_them_private(tmp_path):
    with deployed(BINARIES, is_secure=True, encrypts=False) as network:
        shell = Shell(network, tmp_path)
        content = shell.tree("tree")
        shell.file("put tree")
        assert "not encrypted" in shell.refusal("key export tree/small")
        network.replicas["replica-0"].kill()
        network.replica_settings["replica-0"].append("backup.recovery_key_file=recovery.key")
        network.start_replica("replica-0")
        assert shell.attempt("key begin").returncode != 0
        network.command("key", "begin")

        shutil.rmtree(tmp_path / "cache", ignore_errors=True)
        content["new"] = shell.write("tree/new", os.urandom(1000))
        wait_for(lambda: shell.attempt("file put tree/new --id other/new").returncode == 0, "the nodes")
        again = shell.file("put tree --delete")
        assert (again["new"], again["unchanged"]) == (1, 4)
        assert shell.key_id("tree/large") is None
        assert shell.key_id("tree/new").startswith("k")
        assert shell.fetch("tree") == content
        assert shell.file("copy tree/large other/large")["sent"] == 0

        network.command("policy", "set", "tree/", "--public=on", "--yes")
        network.command("policy", "set", "tree/sub/", "--public=off")
        (tmp_path / "tree/sub").rename(tmp_path / "tree/renamed")
        assert "content of the private file tree/sub/other" in shell.refusal("file put tree --delete")


def test_copies_and_moves_to_another_top_level_folder_encrypt_again(shell):
    content = shell.tree("tree")
    (shell.directory / "tree/small").chmod(0o640)
    shell.file(f"put tree --id {shell.a}/tree --metadata colour=red --content-type text/plain")
    original = shell.info(f"{shell.a}/tree/small")
    assert shell.file(f"copy -r {shell.a}/tree {shell.a}/near")["sent"] == 0
    assert shell.file(f"copy -r {shell.a}/tree {shell.b}/tree --dry-run")["new"] == 4
    assert shell.file(f"copy -r {shell.a}/tree {shell.b}/tree")["sent"] > 5 * MIB
    assert shell.file(f"copy -r {shell.a}/tree {shell.b}/tree")["unchanged"] == 4
    shell.file(f"move -r {shell.a}/tree {shell.c}/tree")
    assert shell.ids(f"{shell.a}/tree/") == []
    for name in (shell.b, shell.c):
        copy = shell.info(f"{name}/tree/small")
        for field in ("attributes", "metadata", "content_type", "file_name"):
            assert copy[field] == original[field]
        assert shell.key_id(f"{name}/tree/small") != shell.key_id(f"{shell.a}/near/small")
        assert shell.limited_to(name).fetch(f"{name}/tree") == content
        assert shell.file(f"put tree --id {name}/tree")["unchanged"] == 4


@pytest.mark.parametrize(
    ("path", "moved"), [("", ""), ("/file", "/file"), ("/dir/file", "/dir")], ids=["loose", "file", "folder"]
)
def test_history_follows_a_move_that_encrypts_again(shell, path, moved):
    source, target = shell.a + path, shell.b + path
    old = shell.write("file", os.urandom(1000))
    shell.file(f"put file --id {source}")
    time.sleep(0.1)
    moment = datetime.now(UTC).isoformat().replace("+00:00", "Z")
    time.sleep(0.1)
    new = shell.write("file", os.urandom(1000))
    shell.file(f"put file --id {source}")
    assert shell.file(f"move -r {shell.a}{moved} {shell.b}{moved}")["sent"] > 0
    assert shell.ids(shell.a) == []

    [version] = shell.file(f"list --deleted {target}")["items"]
    assert version["earlier_id"] == source
    assert shell.read(f"{target} --at {moment}") == old
    if moved != path:
        assert shell.fetch(f"{shell.b}{moved} --at {moment}") == {"file": old}
    newcomer = shell.limited_to(shell.b)
    assert newcomer.read(target) == new
    assert newcomer.file(f"list --deleted {target}")["items"] == []
    newcomer.refusal(f"file get {target} --at {moment} --to -")

    shell.file(f"restore {target} --version {version['version']}")
    assert newcomer.read(target) == old
    shell.network.command("file", "purge", target, "--yes")
    assert shell.file(f"list --deleted {source}")["items"] == []


def test_move_that_encrypts_again_keeps_its_guards(shell):
    content = shell.write("file", os.urandom(1000))
    shell.write("other", os.urandom(1000))
    shell.file(f"put file --id {shell.a}/dir/file")
    shell.file(f"put other --id {shell.b}/dir/file")
    assert "--overwrite" in shell.refusal(f"file move -r {shell.a}/dir {shell.b}/dir")
    shell.refusal(f"file move {shell.a}/dir/file {shell.b}/dir/file/below")
    shell.network.command("policy", "set", f"{shell.c}/", "--public=on", "--yes")
    assert "public" in shell.refusal(f"file copy {shell.a}/dir/file {shell.c}/file")
    shell.network.command("policy", "set", f"{shell.b}/full/", "--quota=10B")
    assert "quota" in shell.refusal(f"file move {shell.a}/dir/file {shell.b}/full/file")
    assert shell.read(f"{shell.a}/dir/file") == content

    shell.file(f"move {shell.a}/dir/file {shell.b}/dir/file --overwrite")
    assert shell.read(f"{shell.b}/dir/file") == content
    assert shell.ids(f"{shell.a}/") == []


def test_repeated_move_deletes_the_sources_that_have_arrived(shell):
    content = shell.tree("tree")
    shell.file(f"put tree --id {shell.a}/tree")
    shell.file(f"copy {shell.a}/tree/large {shell.b}/tree/large")
    assert shell.file(f"move -r {shell.a}/tree {shell.b}/tree")["sent"] < MIB
    assert shell.ids(f"{shell.a}/") == []
    assert shell.fetch(f"{shell.b}/tree") == content


def test_rename_that_exceeds_a_quota_leaves_the_keys_with_the_folder(shell):
    # Each file fits by itself.
    content = shell.write("tree/one", os.urandom(700_000))
    shell.write("tree/two", content)
    shell.file(f"put tree --id {shell.a}")
    shell.network.command("policy", "set", f"{shell.b}/", "--quota=1MiB")
    assert "quota" in shell.refusal(f"file move -r {shell.a} {shell.b}")
    assert list(shell.limited_to(shell.a).fetch(shell.a).values()) == [content]


def test_interrupted_rename_is_completed_without_a_transfer(shell):
    content = shell.tree("tree")
    shell.file(f"put tree --id {shell.a}")
    # The state after the first batch: the keys are handed over, and one file has moved.
    rename = json.dumps({"from": shell.a, "to": shell.b}).encode()
    headers = {"Authorization": f"Bearer {shell.token_file.read_text()}", "Content-Type": "application/json"}
    url = f"{shell.network.endpoint}/api/v1/key-renames"
    requests.post(url, data=rename, headers=headers, verify=shell.network.ca).raise_for_status()
    assert shell.file(f"move {shell.a}/small {shell.b}/small")["sent"] == 0
    content["late"] = shell.write("late", os.urandom(100))
    shell.file(f"put late --to {shell.a}/")

    assert 0 < shell.file(f"move -r {shell.a} {shell.b}")["sent"] < 1000
    assert shell.limited_to(shell.b).fetch(shell.b) == content


def test_versions_are_read_and_restored_across_a_rename(shell):
    old = shell.write("file", os.urandom(1000))
    shell.file(f"put file --to {shell.a}/")
    time.sleep(0.1)
    moment = datetime.now(UTC).isoformat().replace("+00:00", "Z")
    time.sleep(0.1)
    shell.output(f"key replace {shell.a}")
    new = shell.write("file", os.urandom(1000))
    shell.file(f"put file --to {shell.a}/")
    assert shell.read(f"{shell.a}/file --at {moment}") == old
    assert shell.file(f"restore {shell.a}/file")["sent"] == 0
    assert shell.file(f"restore {shell.a}/file")["sent"] == 0
    assert shell.read(f"{shell.a}/file") == new

    shell.file(f"move -r {shell.a} {shell.b}")
    assert shell.fetch(f"{shell.b} --at {moment}") == {"file": old}
    assert shell.file(f"restore {shell.b} --at {moment}")["sent"] == 0
    assert shell.read(f"{shell.b}/file") == old
    assert shell.file(f"restore {shell.a}/file")["sent"] > 0
    assert shell.limited_to(shell.a).read(f"{shell.a}/file") == new
    assert shell.key_id(f"{shell.a}/file") != shell.key_id(f"{shell.b}/file")


def test_pipe_gets_the_key_that_replaces_its_own_before_the_first_segment(shell):
    shell.file(f"put - --id {shell.a}/first", b"first")
    content = os.urandom(17 * MIB)
    with subprocess.Popen(**shell.command(f"file put - --id {shell.a}/pipe"), stdin=subprocess.PIPE) as put:
        # It reads only once it has its key, and this is more than a pipe holds.
        put.stdin.write(content[: 2 * MIB])
        shell.output(f"key replace {shell.a}")
        put.stdin.write(content[2 * MIB :])
    assert put.returncode == 0
    assert shell.read(f"{shell.a}/pipe") == content
    assert shell.key_id(f"{shell.a}/pipe") != shell.key_id(f"{shell.a}/first")


def test_folder_is_completed_with_the_key_that_replaces_its_own_meanwhile(shell):
    content = {f"{number:03}": shell.write(f"tree/{number:03}", os.urandom(3000)) for number in range(700)}
    content["first"] = shell.write("tree/first", b"first")
    shell.file(f"put tree/first --to {shell.a}/")
    first_key = shell.key_id(f"{shell.a}/first")
    before = len(shell.network.chunk_files())
    command = shell.command(f"file put tree --id {shell.a} --limit-rate=1MB/s")
    with subprocess.Popen(**command, stdout=subprocess.DEVNULL) as put:
        wait_for(lambda: len(shell.network.chunk_files()) > before + 3, "the first chunk")
        put.send_signal(signal.SIGSTOP)
        replaced = shell.attempt(f"key replace {shell.a}")
        put.send_signal(signal.SIGCONT)
    assert (replaced.returncode, put.returncode) == (0, 0)
    assert shell.fetch(shell.a) == content
    assert shell.key_id(f"{shell.a}/699") != first_key


def test_interrupted_transfers_resume(shell):
    content = shell.write("file", os.urandom(4 * MIB))
    put = f"put file --to {shell.a}/ --chunk-size=32KiB --durability=3"
    before = len(shell.network.chunk_files())
    with subprocess.Popen(**shell.command(f"file {put} --limit-rate=2MB/s")) as process:
        wait_for(lambda: len(shell.network.chunk_files()) >= before + 200, "half of the copies")
        process.kill()
    assert shell.file(put)["sent"] < 3 * len(content)

    target = shell.directory / "target"
    target.mkdir()
    get = f"file get {shell.a}/file --to target/file"
    with subprocess.Popen(**shell.command(f"{get} --limit-rate=1MB/s")) as process:
        wait_for(lambda: any(path.stat().st_blocks > 1000 for path in target.iterdir()), "a partial file")
        process.kill()
    shell.output(get)
    assert {path.name: path.read_bytes() for path in target.iterdir()} == {"file": content}


def test_coded_file_is_read_and_encrypted_again(tmp_path):
    settings = [
        "coordinator.gc_grace=0s",
        "coordinator.trim_after=0s",
        "coordinator.heartbeat_interval=300ms",
        "coordinator.heartbeat_flush=100ms",
        "limits.min_coded_chunk_size=256",
    ]
    with deployed(BINARIES, *settings, is_secure=True, nodes=4) as network:
        shell = Shell(network, tmp_path)
        network.command("policy", "set", "videos/", "--copies=2", "--data-shards=2")
        content = shell.write("film", os.urandom(3 * MIB))
        shell.file("put film --to videos/")

        def has_only_shards():
            shards = shell.info("videos/film")["chunks"][0].get("shards")
            return bool(shards) and all(shards)

        wait_for(has_only_shards, "the conversion", 60)
        assert shell.read("videos/film") == content
        shell.file("copy videos/film other/film")
        assert shell.read("other/film") == content


def test_own_key_takes_the_place_of_the_clusters(shell):
    content = shell.write("file", os.urandom(1000))
    subprocess.run([BINARIES / "coordinator", "key", "create", shell.directory / "own.key"], check=True)
    own = "--encryption-key=own.key"
    shell.file(f"put file --id {shell.a}/cluster")
    assert "--allow-unencrypted" in shell.refusal(f"file get {shell.a}/cluster --to - {own}")
    assert shell.read(f"{shell.a}/cluster {own} --allow-unencrypted") == content

    shell.file(f"put file --id {shell.a}/own {own}")
    assert not shell.key_id(f"{shell.a}/own").startswith("k")
    assert "--encryption-key" in shell.refusal(f"file get {shell.a}/own --to -")
    assert "--encryption-key" in shell.refusal(f"file put file --id {shell.a}/own")
    assert shell.file(f"move {shell.a}/own {shell.b}/own")["sent"] == 0
    assert shell.read(f"{shell.b}/own {own}") == content

    shell.network.command("policy", "set", f"{shell.c}/", "--encryption=required")
    for options in ("--dry-run", ""):
        assert "encrypt" in shell.refusal(f"file put file --to {shell.c}/ {options}")


def test_exported_key_reads_the_files_of_its_folder(shell):
    content = shell.write("file", os.urandom(1000))
    shell.file(f"put file --to {shell.a}/sub/")
    file_id = f"{shell.a}/sub/file"
    key = shell.write("exported.key", shell.output(f"key export {file_id}"))
    assert key.startswith(f"zfk1_{shell.key_id(file_id)}_".encode())
    assert shell.read(f"{file_id} --encryption-key=exported.key") == content
    shell.limited_to(shell.b).refusal(f"key export {file_id}")
    shell.limited_to(f"{shell.a}/sub").refusal(f"key replace {shell.a}")
    assert f"key replace {shell.a}`" in shell.refusal(f"key replace {shell.a}/sub")
    assert "there is no file or folder" in shell.refusal(f"key replace {shell.b}")


def test_token_for_part_of_a_folder_comes_with_a_warning(network):
    def notes(prefix):
        command = [BINARIES / "coordinator", "token", "create", "x", "--role=client", f"--prefix={prefix}"]
        options = {"cwd": network.root, "env": network.environment, "capture_output": True, "text": True}
        return subprocess.run([*command, "--output=table", *network.operator], check=True, **options).stderr

    assert "the key of all of family" in notes("family/ben")
    assert notes("family/") == ""
