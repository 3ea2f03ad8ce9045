"""A hub in the foreground, on loopback. The group `hub` tests its service and its public certificate."""

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
import requests
from botocore.exceptions import BotoCoreError, ClientError
from support import BINARIES, MIB, RELEASED, s3_client

from lib.launcher import Process, free_ports, wait_for

KIT = re.compile(r"zephyrfs-kit(-[A-Z2-7]{7}){8}")
# The last node to answer may be the only one with the newest backup.
ALL_NODES = ("--nodes=3", "--wait=1s")


class Hub:
    def __init__(self, root, stack):
        self.root = root
        self.stack = stack
        self.binaries = BINARIES
        [self.port] = free_ports(1)
        self.url = f"https://localhost:{self.port}"
        self.directory = root / "hub"
        self.replica = self.directory / "localhost"
        self.certificate = str(self.replica / "public.crt")
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(root), "LOG_FORMAT": "text"}
        self.setup = ["hub", "localhost", f"--port={self.port}", f"--dir={self.directory}", "--foreground"]

    def attempt(self, *arguments, program="coordinator", environment=None, **options):
        command = [self.binaries / program, *arguments]
        environment = self.environment | (environment or {})
        return subprocess.run(
            command, cwd=self.root, env=environment, capture_output=True, text=True, timeout=180, **options
        )

    def run(self, *arguments, **options):
        done = self.attempt(*arguments, **options)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def refusal(self, *arguments, **options):
        done = self.attempt(*arguments, **options)
        assert done.returncode != 0, done.stdout
        return done.stderr

    def spawn(self, name, program, *arguments, cwd=None):
        command = [self.binaries / program, *arguments]
        process = Process(command, self.root / f"{name}.log", cwd=cwd or self.root, env=self.environment)
        self.stack.callback(process.kill)
        return process

    def start(self, *options):
        self.process = self.spawn("hub", "coordinator", *self.setup, *options)
        self.process.wait_for_log("Coordinator ready")

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0

    def kit(self):
        return KIT.search(self.run("hub", "--show-kit", f"--dir={self.directory}"))[0]

    def add_nodes(self):
        nodes = []
        for number, port in enumerate(free_ports(3)):
            invitation = self.run("node", "invite", f"--node=node-{number}", f"--zone={number}").strip()
            options = [f"--join={invitation}", f"--data=disk-{number}", f"--listen=127.0.0.1:{port}", "--heartbeat=1s"]
            nodes.append(self.spawn(f"node-{number}", "store", *options))
        for node in nodes:
            node.wait_for_log("Registered")
        return nodes

    def request(self, method, path, token=None, **options):
        headers = options.pop("headers", {}) | ({"Authorization": f"Bearer {token}"} if token else {})
        return requests.request(method, self.url + path, headers=headers, verify=self.certificate, **options)

    def new_token(self, folder):
        return json.loads(self.run("token", "create", folder, "--role=client", f"--prefix={folder}/"))["token"]

    def s3(self, token):
        (self.root / "token").write_text(token)
        options = [f"--gateway-key={self.replica}/shared.key", "--token-file=token"]
        key = re.findall(r"=(.*)", self.run("access-key", *options, program="gateway"))
        return s3_client(SimpleNamespace(s3=self.url), key, self.certificate)

    def can_read(self, name, content):
        return self.attempt("file", "get", name, "--to=-", "--timeout=5s").stdout == content


@pytest.fixture
def hub(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hub(tmp_path, stack)


def test_one_port_serves_all_apis(hub):
    hub.start()
    hub.add_nodes()
    listening = subprocess.run(["ss", "-Hltnp"], capture_output=True, text=True, check=True).stdout.splitlines()
    assert [line.split()[3].rsplit(":")[-1] for line in listening if f"pid={hub.process.pid}," in line] == [
        str(hub.port)
    ]

    # The bucket has the name of the gateway's own route.
    token = hub.new_token("files")
    content = os.urandom(5 * MIB)
    s3 = hub.s3(token)
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="a.html", Body=content, ContentType="text/html")
    assert hub.request("GET", "/files/files/a.html", token).content == content
    link = s3.generate_presigned_url("get_object", {"Bucket": "files", "Key": "a.html"})
    linked = requests.get(link, verify=hub.certificate)
    assert linked.content == content
    # The pages keep tokens in this origin.
    assert linked.headers["content-security-policy"] == "sandbox"
    hub.run("file", "get", "files/a.html", "--to=copy")
    assert (hub.root / "copy").read_bytes() == content

    assert 'src="page/main.js"' in hub.request("GET", "/").text
    status_page = hub.request("GET", "/status", headers={"Accept": "text/html"})
    assert status_page.url == f"{hub.url}/status/"
    assert "coordinator status" in status_page.text
    assert hub.request("GET", "/status/page/polling.js").ok
    assert hub.request("GET", "/ready").ok
    for path in ["/api/v1/nodes", "/status/api/v1/nodes", "/metrics", "/files/files/a.html"]:
        assert hub.request("GET", path).status_code == 401, path
    assert hub.request("GET", "/api/v1/nodes", token).ok
    assert "use https://" in requests.get(f"http://localhost:{hub.port}").text


def test_hub_of_the_release_is_upgraded_and_rolled_back_under_writes(hub):
    hub.binaries = RELEASED
    hub.start()
    nodes = hub.add_nodes()
    token, kit = hub.new_token("ana"), hub.kit()
    s3 = hub.s3(token)
    s3.create_bucket(Bucket="ana")
    stored = {}
    stops = threading.Event()

    def write():
        while not stops.wait(0.05):
            name, content = os.urandom(8).hex(), os.urandom(5_000)
            # Writes fail while the hub is down.
            with contextlib.suppress(BotoCoreError, ClientError):
                s3.put_object(Bucket="ana", Key=name, Body=content)
                stored[name] = content

    def wait_for_more_files():
        before = len(stored)
        wait_for(lambda: len(stored) >= before + 3 or writer.done(), "more files")

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as ending:
        ending.callback(stops.set)
        writer = pool.submit(write)
        wait_for_more_files()
        for binaries, is_killed in [(BINARIES, True), (RELEASED, True), (BINARIES, False), (RELEASED, False)]:
            if is_killed:
                hub.process.kill()
            else:
                hub.stop()
            hub.binaries = binaries
            hub.start()
            wait_for_more_files()
            assert hub.kit() == kit
            for name, content in stored.copy().items():
                assert s3.get_object(Bucket="ana", Key=name)["Body"].read() == content
    writer.result()
    for node in nodes:
        node.require_running()


def test_repeating_is_harmless_and_the_kit_stays_out_of_the_log(hub):
    hub.start()
    token = hub.new_token("ana")
    kit = hub.kit()
    assert "names the program that uses it" in hub.refusal(*hub.setup)
    hub.stop()
    assert "Nothing was changed" in hub.refusal("hub", "127.0.0.1", f"--dir={hub.directory}", "--foreground")

    # A hub whose keys were moved away is not replaced by an empty one.
    shutil.move(hub.directory / "ca", hub.root / "safe")
    assert "Put `ca` back" in hub.refusal(*hub.setup)
    shutil.move(hub.root / "safe", hub.directory / "ca")

    hub.setup = ["hub", f"--dir={hub.directory}", "--foreground"]
    hub.start()
    assert hub.request("GET", "/api/v1/nodes", token).ok
    assert hub.kit() == kit
    assert not KIT.search((hub.root / "hub.log").read_text())


def test_refusals_say_what_to_change_and_create_nothing(hub):
    options = [f"--dir={hub.directory}", "--foreground"]
    assert "--agree-terms" in hub.refusal(*hub.setup, "--acme-directory=https://localhost:1/dir")
    assert "hub.example" in hub.refusal("hub", *options)
    (hub.root / "kit.txt").write_text("zephyrfs-kit-" + "A" * 56)
    assert "mistyped" in hub.refusal(*hub.setup, "--recover=kit.txt")
    assert "A" * 56 not in hub.refusal(*hub.setup, "--recover=zephyrfs-kit-" + "A" * 56)
    assert not hub.directory.exists()

    hub.directory.mkdir()
    (hub.directory / "photo.jpg").touch()
    assert "is not empty" in hub.refusal(*hub.setup)


def test_failing_ca_is_a_problem_of_the_status(hub):
    [closed] = free_ports(1)
    hub.start("--agree-terms", f"--acme-directory=https://localhost:{closed}/dir")
    wait_for(lambda: "no public certificate" in hub.attempt("status").stdout, "the warning")


def test_own_certificate_is_served_and_renewed(hub):
    hub.run("cert", "ca")
    hub.run("cert", "gateway", "other", "--host=other.example")
    assert "is not for localhost" in hub.refusal(*hub.setup, "--tls-cert=certs/other.crt", "--tls-key=certs/other.key")

    hub.run("cert", "gateway", "web", "--host=localhost")
    hub.start("--tls-cert=certs/web.crt", "--tls-key=certs/web.key")
    hub.certificate = str(hub.root / "certs/ca.crt")
    assert hub.request("GET", "/").ok
    hub.run("cert", "gateway", "web", "--replace")
    renewed = (hub.root / "certs/web.crt").read_text()
    wait_for(lambda: ssl.get_server_certificate(("localhost", hub.port)) in renewed, "the new certificate")


def test_hub_starts_without_its_own_certificate_and_uses_it_once_it_is_back(hub):
    hub.run("cert", "ca")
    hub.run("cert", "gateway", "web", "--host=localhost")
    hub.start("--tls-cert=certs/web.crt", "--tls-key=certs/web.key")
    hub.stop()
    shutil.move(hub.root / "certs", hub.root / "unmounted")

    hub.start()
    hub.run("file", "list")
    wait_for(lambda: "no public certificate" in hub.attempt("status").stdout, "the warning")
    shutil.move(hub.root / "unmounted", hub.root / "certs")
    own = (hub.root / "certs/web.crt").read_text()
    wait_for(lambda: ssl.get_server_certificate(("localhost", hub.port)) in own, "the certificate")


def test_kit_is_checked_and_stays_valid_when_the_recovery_key_is_replaced(hub):
    hub.start()
    hub.add_nodes()
    hub.run("file", "put", "-", "--id=a.txt", input="hello")
    (hub.root / "kit.txt").write_text(hub.kit())
    wait_for(lambda: "kit_unconfirmed" in hub.attempt("status").stdout, "the warning")
    assert "server's own file" in hub.refusal("backup", "confirm", hub.directory / "ca/kit.key")
    hub.run("backup", "confirm", "kit.txt")
    assert "kit_unconfirmed" not in hub.attempt("status").stdout

    # The service starts the hub in this way, and cannot read the kit.
    hub.stop()
    hub.run("key", "create", "new.key")
    for place in hub.directory.glob("*/recovery.key"):
        shutil.copy(hub.root / "new.key", place)
    hub.process = hub.spawn("service", "coordinator", "hub", "--serve", f"--dir={hub.directory}")
    wait_for(lambda: hub.attempt("file", "put", "-", "--id=b.txt", input="b").returncode == 0, "an upload")
    dry_run = ["hub", f"--dir={hub.directory}", "--recover=kit.txt", "--dry-run", *ALL_NODES]
    assert "need another recovery key" in hub.refusal(*dry_run)
    assert "is not the key of the kit" in hub.refusal("hub", "--show-kit", f"--dir={hub.directory}")
    assert "kit_unconfirmed" in hub.attempt("status").stdout

    hub.stop()
    hub.start()
    assert "It is that key again" in hub.process.log()
    wait_for(lambda: re.search(r"Files +2", hub.attempt(*dry_run).stdout), "a backup for the kit")
    assert hub.can_read("b.txt", "b")


def test_kit_brings_back_a_hub_whose_cas_were_replaced(hub):
    hub.start()
    nodes = hub.add_nodes()
    old_kit = hub.kit()
    laptop = {"HOME": str(hub.root / "laptop")}
    invitation = hub.run("user", "add", "ben", "--quota=1GB").strip()
    hub.run("login", invitation, environment=laptop)
    kit = KIT.search(hub.run("cluster", "replace-ca", f"--dir={hub.directory}"))[0]
    assert kit == hub.kit() != old_kit
    wait_for(
        lambda: hub.attempt("cluster", "retire-ca", f"--dir={hub.directory}").returncode == 0, "the nodes", pause=1
    )

    trusted = [hub.root / f"disk-{number}/join/ca.crt" for number in range(len(nodes))]
    wait_for(lambda: all(file.read_text().count("BEGIN") == 1 for file in trusted), "the nodes to drop the old CA")
    assert "CAs were replaced" in hub.refusal("backup", "confirm", input=old_kit)
    token = hub.new_token("ana")
    old_key = hub.s3(token)._request_signer._credentials
    hub.run("file", "put", "-", "--id=ana/a.txt", input="hello")
    link = hub.request("POST", "/api/links", token, json={"id": "ana/a.txt"}).json()
    hub.run("file", "put", "-", "--id=ana/b.txt", input="world")
    hub.process.kill()

    shutil.rmtree(hub.replica / "data")
    assert "--recover" in hub.refusal(*hub.setup)
    shutil.rmtree(hub.directory)
    (hub.root / "old.txt").write_text(old_kit)
    assert "no node has offered a backup" in hub.refusal(*hub.setup, "--recover=old.txt", "--timeout=2s")
    assert "but not its data" in hub.refusal(*hub.setup)
    waiting = hub.spawn("waiting", "coordinator", *hub.setup, "--recover=old.txt")
    waiting.wait_for_log("waiting for storage nodes")
    probe = ["curl", "--silent", "--insecure", "--http2", "--write-out", "%{http_code}", f"{hub.url}/ready"]
    assert subprocess.run(probe, capture_output=True, text=True).stdout == "503"
    waiting.kill()

    (hub.root / "kit.txt").write_text(f"My kit:\r\n{kit.lower()}\r\n", encoding="utf-16")
    hub.start("--recover=kit.txt", *ALL_NODES)
    assert "S3 clients fail until" in hub.process.log()
    assert "The recovery is complete" in hub.process.log()
    assert "only member" not in hub.process.log()
    assert "kit_unconfirmed" not in hub.attempt("status").stdout
    # This laptop has not called since before the CAs were replaced.
    hub.run("file", "list", environment=laptop)
    wait_for(lambda: hub.can_read("ana/a.txt", "hello"), "the file")
    assert hub.request("GET", "/" + link["path"].lstrip("/")).text == "hello"
    s3 = s3_client(SimpleNamespace(s3=hub.url), (old_key.access_key, old_key.secret_key), hub.certificate)
    assert s3.get_object(Bucket="ana", Key="b.txt")["Body"].read() == b"world"
    for node in nodes:
        node.require_running()


def test_hub_grows_to_three_replicas_and_rejoins_them_after_its_loss(hub):
    hub.start()
    hub.add_nodes()
    hub.run("file", "put", "-", "--id=a.txt", input="hello")
    (hub.root / "kit.txt").write_text(hub.kit())
    others = [f"127.0.0.1:{port}" for port in free_ports(2)]
    hub.run("cluster", "add", *others, f"--dir={hub.directory}")
    for other in others:
        name = other.replace(":", "-")
        hub.spawn(name, "coordinator", cwd=shutil.move(hub.directory / name, hub.root))

    def tolerates_a_failure():
        return "Failure tolerance  1" in hub.attempt("cluster", "status", "--output=table").stdout

    wait_for(tolerates_a_failure, "three voters", pause=0.5)
    hub.process.kill()
    shutil.rmtree(hub.directory)
    hub.start("--recover=kit.txt", f"--join={','.join(others)}")
    wait_for(tolerates_a_failure, "the hub to vote again", pause=0.5)
    assert hub.run("file", "get", "a.txt", "--to=-") == "hello"


def test_very_first_link_signs_a_laptop_in_and_the_operator_stays_signed_in(hub):
    hub.start()
    link = hub.run("user", "add", "ana", "--quota=1GB").strip()
    assert "earlier links still work" in hub.attempt("user", "link", "ana").stderr
    assert "with a unit" in hub.refusal("user", "add", "ben", "--quota=200")
    assert "another account" in hub.refusal("login", link)
    assert hub.run("token", "sign-in").startswith(f"{hub.url}/status/#token=")

    hub.environment["HOME"] = str(hub.root / "laptop")
    assert "use sudo" in hub.refusal("node", "invite", "ben")
    assert "Signed in as ana" in hub.run("login", link)


def test_hub_starts_and_leaves_another_login_alone(hub, tmp_path):
    hub.start()
    link = hub.run("user", "add", "ana", "--quota=1GB").strip()
    (tmp_path / "laptop").mkdir()
    second = Hub(tmp_path / "laptop", hub.stack)
    second.run("login", link)
    login = second.root / ".config/zephyrfs/login.json"
    saved = login.read_text()

    second.start()
    assert login.read_text() == saved
    second.run("file", "list")
    options = re.search(r"--endpoint .*", second.process.log())[0].split()
    assert "ana" not in second.run("user", "list", *options)
    second.run("cluster", "replace-ca", f"--dir={second.directory}")
    assert login.read_text() == saved


def test_user_is_not_added_to_a_cluster_without_authentication(network):
    command = [BINARIES / "coordinator", "user", "add", "ana"]
    refusal = subprocess.run(command, env=network.environment, capture_output=True, text=True)
    assert refusal.returncode == 2
    assert "coordinator hub NAME" in refusal.stderr
    assert network.command("user", "list")["items"] == []
