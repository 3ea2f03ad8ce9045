"""Problems become messages: real programs on both engines deliver to an HTTP receiver and an SMTP server."""

import contextlib
import email
import email.policy
import json
import shlex
import ssl
import subprocess
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
import requests
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from support import BINARIES

from lib.deployment import STABLE_LEADER, deployed
from lib.launcher import free_ports, wait_for
from lib.postgres import Postgres

SECRET = "s3cret-of-the-receiver"
DELAY = "--delay=2s"
QUICK = [
    "coordinator.heartbeat_interval=500ms",
    "coordinator.heartbeat_flush=200ms",
    # A stall of the machine must not cause messages about live nodes.
    "coordinator.node_inactive_after=15s",
]
FILES = 25


@dataclass
class Call:
    method: str
    path: str
    query: dict
    body: str


class Hook:
    """An HTTP receiver. It keeps the calls that it has answered with 200."""

    def __init__(self, stack):
        self.calls = []
        self.status = 200
        hook = self

        class Handler(BaseHTTPRequestHandler):
            def answer(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
                url = urlsplit(self.path)
                status = hook.status
                if status == 200:
                    hook.calls.append(Call(self.command, url.path, parse_qs(url.query), body))
                self.send_error(status, explain=self.path)

            do_GET = do_POST = answer  # noqa: N815

            def log_message(self, *_):
                pass

        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}/{SECRET}"

    def news(self, kind, subject=""):
        news = [item for call in self.calls for item in json.loads(call.body)["problems"]]
        return [item for item in news if item["kind"] == kind and subject in item["summary"]]

    def states(self, kind, subject=""):
        return [item["state"] for item in self.news(kind, subject)]


class Mailbox:
    """An SMTP server that demands STARTTLS and a password."""

    def __init__(self, stack, certificates):
        self.mails = []
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificates / "gateway.crt", certificates / "gateway.key")
        port = free_ports(1)[0]
        server = Controller(
            self,
            hostname="127.0.0.1",
            port=port,
            server_hostname="mail.example",
            ready_timeout=60,
            tls_context=tls,
            require_starttls=True,
            auth_required=True,
            authenticator=lambda *call: AuthResult(success=call[-1].password == SECRET.encode(), handled=False),
        )
        server.start()
        stack.callback(server.stop)
        self.url = f"smtp://hub%40example.org:{SECRET}@127.0.0.1:{port}?to=ana+nas@example.org&tls=required"

    async def handle_DATA(self, _server, _session, envelope):  # noqa: N802
        assert (envelope.mail_from, envelope.rcpt_tos) == ("hub@example.org", ["ana+nas@example.org"])
        self.mails.append(email.message_from_bytes(envelope.content, policy=email.policy.default))
        return "250 OK"


class Site:
    """A secure cluster that tells a hook and a mailbox about its problems."""

    def __init__(self, stack, engine):
        settings = [*QUICK, "backup.location=backups", "backup.interval=2s"]
        if engine == "postgres":
            settings += ["database.type=postgres", f"database.url={Postgres(stack, 'fsync=off').url()}"]
        trust = ["env", "SSL_CERT_FILE=certs/ca.crt"]
        self.network = stack.enter_context(deployed(BINARIES, *settings, is_secure=True, wrapper=trust))
        self.network.command("backup", "confirm", "recovery.key")
        self.hook = Hook(stack)
        self.mailbox = Mailbox(stack, self.network.root / "certs")
        self.hook_id = self.add(self.hook.url, DELAY)
        self.add(self.mailbox.url, DELAY)

    def add(self, *arguments):
        return self.network.command("notify", "add", *arguments)["id"]

    def attempt(self, *arguments, token=None):
        """Runs a command that may fail."""
        network = self.network
        credentials = network.operator
        if token:
            (network.root / "token").write_text(token)
            credentials = [f"--ca-file={network.ca}", "--token-file=token"]
        command = [BINARIES / "coordinator", *arguments, *credentials]
        return subprocess.run(
            command, cwd=network.root, env=network.environment, capture_output=True, text=True, check=False
        )

    def call(self, method, route, token, **options):
        headers = {"Authorization": f"Bearer {token}"}
        url = f"{self.network.endpoint}/api/v1/{route}"
        return requests.request(method, url, headers=headers, verify=self.network.ca, **options)

    def put(self, folder, content, count=FILES):
        local = self.network.root / "local" / str(count)
        local.mkdir(parents=True, exist_ok=True)
        for number in range(count):
            (local / f"{number}.txt").write_text(f"{content} {number}")
        self.network.run("coordinator", "file", "put", str(local), f"--id={folder}", *self.network.operator)

    def problems(self):
        return {problem["kind"]: problem["summary"] for problem in self.network.command("status")["problems"]}

    def restart_node(self, number, *options):
        self.network.nodes[number].kill()
        self.network.nodes[number] = self.network.start_node(f"store-{number}", *options)

    def expect(self, kind, states, subject=""):
        """Waits until both receivers have these news, and checks that they have no others of the kind."""
        wait_for(lambda: len(self.hook.states(kind, subject)) >= len(states), f"{states} of {kind}", 90)
        assert self.hook.states(kind, subject) == states
        summary = self.hook.news(kind, subject)[-1]["summary"]
        heading = "RESOLVED" if states[-1] == "ended" else "WARNING"

        def mails():
            paragraphs = [part for mail in self.mailbox.mails for part in mail.get_content().split("\r\n\r\n")]
            return [part for part in paragraphs if part.startswith(heading) and summary in part]

        wait_for(mails, f"the mail about {kind}", 90)
        assert len(mails()) == 1


@pytest.fixture(scope="module", params=["raft", "postgres"])
def site(request):
    with contextlib.ExitStack() as stack:
        site = Site(stack, request.param)
        yield site
        assert SECRET not in site.network.log("coordinator")
        assert not any(SECRET in call.body for call in site.hook.calls)
        assert not any(SECRET in mail.as_string() for mail in site.mailbox.mails)


@contextlib.contextmanager
def receiver(site, *options):
    with contextlib.ExitStack() as stack:
        hook = Hook(stack)
        hook.id = site.add(hook.url, *options)
        yield hook
        site.network.command("notify", "remove", hook.id)


def test_one_command_sends_a_test_message_in_each_format(site):
    with receiver(site, "--kind=ntfy") as ntfy, receiver(site, "--kind=slack") as slack:
        assert len(site.network.command("notify", "test")["tested"]) == 4
        assert ntfy.calls[0].query["title"] == ["ZephyrFS: Test message"]
        assert ntfy.calls[0].body.startswith("This is a test.")
        assert "Can read: " in json.loads(slack.calls[0].body)["text"]
    assert "ZephyrFS: Test message" in [json.loads(call.body)["title"] for call in site.hook.calls]
    assert "ZephyrFS: Test message" in [mail["Subject"] for mail in site.mailbox.mails]


def test_only_operators_choose_receivers_and_no_one_reads_their_urls(site):
    listed = site.network.command("notify", "list")
    assert {item["kind"] for item in listed["items"]} == {"webhook", "mail"}
    assert SECRET not in json.dumps(listed) + json.dumps(site.network.command("token", "list"))
    assert site.add(f" {site.hook.url}\r\n", DELAY) == site.hook_id
    for role in ("viewer", "client", "monitor"):
        token = site.network.token(role)
        assert site.call("GET", "receivers", token).status_code == 403
        assert site.call("POST", "receivers", token, json={"url": site.hook.url}).status_code == 403

    wrong = site.add(site.mailbox.url.replace(SECRET, f"{SECRET}-old"))
    refused = site.attempt("notify", "test", wrong)
    site.network.command("notify", "remove", wrong)
    assert refused.returncode == 2
    assert "refuses the user or password" in refused.stderr
    assert SECRET not in refused.stderr


def test_dead_node_sends_one_message_and_fails_the_check(site):
    site.network.nodes[2].kill()
    site.expect("nodes_dead", ["began"], "store-2")
    assert "coordinator node decommission" in site.hook.news("nodes_dead")[-1]["advice"]
    checked = site.attempt("status", "--check")
    assert checked.returncode == 2
    assert "Storage nodes are inactive: store-2" in checked.stderr
    assert site.attempt("status").returncode == 0

    site.restart_node(2)
    site.expect("nodes_dead", ["began", "ended"], "store-2")
    wait_for(lambda: site.attempt("status", "--check").returncode == 0, "a healthy status", 60, 0.5)


def test_full_disk_sends_one_message(site):
    site.put("large", "x" * 2_000_000, count=1)
    site.restart_node(1, "--max-size=1MB")
    site.expect("nodes_full", ["began"])
    site.restart_node(1)
    site.expect("nodes_full", ["began", "ended"])


def test_failing_backup_sends_one_message(site):
    location = site.network.root / "replica-0/backups"
    wait_for(location.exists, "a backup")
    location.rename(location.with_name("unmounted"))
    location.write_text("not a directory")
    site.expect("backups_failing", ["began"])
    location.unlink()
    site.expect("backups_failing", ["began", "ended"])


def test_missed_mirror_sends_one_message(site):
    ben = site.network.token("client", "--prefix=ben/")
    mirror = {"folder": "ben/Pictures/", "period": "1s"}
    assert site.call("POST", "mirrors", ben, json=mirror | {"folder": "ana/"}).status_code == 403
    site.call("POST", "mirrors", ben, json=mirror).raise_for_status()
    site.expect("mirrors_missed", ["began"], "ben/Pictures/")
    # A run that only begins changes nothing.
    assert site.call("POST", "mirrors", ben, json=mirror).json()["is_missed"]

    ana = site.network.token("client", "--prefix=ana/")
    assert site.call("GET", "mirrors", ana).json()["items"] == []
    assert site.call("DELETE", "mirrors", ana, params={"folder": "ben/Pictures"}).status_code == 404

    site.call("POST", "mirrors", ben, json=mirror | {"period": "1d", "has_succeeded": True}).raise_for_status()
    site.expect("mirrors_missed", ["began", "ended"], "ben/Pictures/")
    site.network.command("notify", "forget", "ben/Pictures")
    assert site.network.command("notify", "mirrors")["items"] == []


def test_mistyped_receiver_or_mirror_is_not_blamed_on_an_old_coordinator(site):
    for command, name, hint in (
        ("forget", "bob/Doc", "notify mirrors"),
        ("remove", "deadbeef", "notify list"),
        ("test", "deadbeef", "notify list"),
    ):
        result = site.attempt("notify", command, name)
        assert result.returncode != 0
        assert hint in result.stderr
        assert "too old" not in result.stderr


def test_mass_overwrite_sends_the_command_that_undoes_it(site):
    folder = "ana/<!channel> it's $HOME/"
    ana = site.network.token("client", "--prefix=ana/")
    monitor = site.network.token("monitor")
    with receiver(site, "--kind=slack", DELAY) as slack:
        site.put("ana/moved", "letter")
        site.network.run("coordinator", "file", "move", "-r", "ana/moved", "ana/letters", *site.network.operator)
        site.put(folder, "photo")
        site.put(folder, "ransom")
        site.expect("mass_change", ["began"])
        wait_for(lambda: any("ana/&lt;!channel&gt;" in call.body for call in slack.calls), "Slack's message", 60)
        assert not any("<!channel>" in call.body for call in slack.calls)

    (change,) = site.call("GET", "mass-changes", ana, params={"folder": "ana/"}).json()["items"]
    assert (change["folder"], change["changed_files"], change["files"]) == (folder, FILES, FILES)
    assert site.call("GET", "mass-changes", ana).json()["items"] == [change]
    assert change["command"] in site.hook.news("mass_change")[0]["summary"]
    ben = site.network.token("client", "--prefix=ben/")
    assert site.call("GET", "mass-changes", ben, params={"folder": "ana/"}).status_code == 403
    assert site.call("GET", "mass-changes", ben).json()["items"] == []

    monitored = site.attempt("status", "--output=json", token=monitor).stdout
    assert "mass_change" in monitored
    assert "channel" not in monitored

    site.network.run(*shlex.split(change["command"]), *site.network.operator)
    site.network.run("coordinator", "file", "get", f"{folder}7.txt", "--to=restored.txt", *site.network.operator)
    assert (site.network.root / "restored.txt").read_text() == "photo 7"
    assert site.call("GET", "mass-changes", ana).json()["items"] == []
    wait_for(lambda: "mass_change" not in site.problems(), "the end of the notice", 60, 0.5)


def test_monitoring_role_reads_metrics_and_health_but_no_files(site):
    monitor = site.network.token("monitor")
    port = site.network.logged("coordinator", "Coordinator ready")[-1]["metricsPort"]
    metrics = requests.get(f"http://127.0.0.1:{port}/metrics", headers={"Authorization": f"Bearer {monitor}"})
    assert "coordinator_problems" in metrics.text
    assert "Can read" in site.attempt("status", "--output=table", token=monitor).stdout
    for route in ("files", "folder", "fsck", "policies", "watch", "mirrors", "mass-changes", "nodes", "tasks"):
        assert site.call("GET", route, monitor).status_code == 403, route


def test_outside_monitor_is_called_at_intervals(site):
    with receiver(site, "--every=1s") as monitor:
        wait_for(lambda: len(monitor.calls) >= 3, "three calls", 60)
        assert {(call.method, call.path) for call in monitor.calls} == {("GET", f"/{SECRET}")}


@pytest.mark.parametrize("engine", ["raft", "postgres"])
def test_failing_receiver_is_a_problem_and_loses_nothing_when_the_leader_changes(engine):
    with contextlib.ExitStack() as stack:
        if engine == "postgres":
            url = Postgres(stack, "fsync=off").url()
            network = stack.enter_context(deployed(BINARIES, "database.type=postgres", f"database.url={url}", nodes=0))
        else:
            network = stack.enter_context(deployed(BINARIES, *STABLE_LEADER, replicas=3, nodes=0))
        working = Hook(stack)
        failing = Hook(stack)
        failing.status = 500
        working_id = network.command("notify", "add", working.url, DELAY)["id"]
        failing_id = network.command("notify", "add", failing.url, DELAY)["id"]

        network.command("repair", "pause")
        wait_for(lambda: working.news("receivers_failing"), "the news of the failing receiver", 60)
        assert working.news("receivers_failing")[0]["summary"].endswith(f"{failing_id} (it answers with status 500)")
        network.command("repair", "resume")
        wait_for(lambda: "ended" in working.states("repair_paused"), "the end of the pause", 60)

        def are_ledgers_stored():
            waiting = {item["id"]: item["waiting"] for item in network.command("notify", "list")["items"]}
            return waiting[working_id] == 0 and waiting[failing_id] >= 2

        wait_for(are_ledgers_stored, "the stored ledgers", 60, 0.5)
        leader = network.leader()
        network.replicas[leader].kill()
        network.start_replica(leader)
        failing.status = 200
        wait_for(lambda: "ended" in working.states("receivers_failing"), "the end of the failure", 90)
        assert failing.states("repair_paused") == ["began", "ended"]
        assert working.states("repair_paused") == ["began", "ended"]
        assert SECRET not in network.log("coordinator")
