"""A user's machines: `coordinator login`, and scheduled mirrors.

They have no session of systemd, so they get a line for cron. The group `hub` tests the timer.
"""

import json
import os
import subprocess
import time
import uuid
from types import SimpleNamespace

import pytest
import requests
from initialized import initialized
from support import BINARIES

from lib.deployment import deployed
from lib.launcher import Process, wait_for


@pytest.fixture(scope="module")
def cluster():
    with initialized(BINARIES) as cluster:
        yield cluster


class Account:
    def __init__(self, cluster):
        self.cluster = cluster
        self.name = f"anna{uuid.uuid4().hex[:6]}"
        self.folder = f"{self.name}/"
        self.operator = cluster.command("token", "create", "test", "--role=operator")["token"]
        self.token = cluster.call(self.operator, "POST", "users", json={"name": self.name}).json()["token"]
        key_id = cluster.call(self.token, "GET", "caller").json()["ca_key_id"]
        self.link = f"{cluster.endpoint}/#token={self.token}&ca={key_id}"

    def devices(self):
        """Returns the folders of the credentials for devices, relative to the user's."""
        credentials = self.cluster.call(self.operator, "GET", f"users/{self.name}").json()["credentials"]
        return sorted(one["folder"].removeprefix(self.folder) for one in credentials if one["kind"] == "device")


class Machine:
    def __init__(self, home, account):
        self.home = home
        self.environment = {"PATH": f"{BINARIES.resolve()}:{os.environ['PATH']}", "HOME": str(home)}
        self.environment["LINK"] = account.link
        # It is noon there, so no night begins during a test.
        self.environment["TZ"] = f"NOON{time.gmtime().tm_hour - 12}"
        (home / "Pictures").mkdir(parents=True)
        for number in range(12):
            (home / f"Pictures/{number}.jpg").write_text(str(number))
        self.run('coordinator login "$LINK"')

    def attempt(self, script):
        options = {"cwd": self.home, "env": self.environment, "stdin": subprocess.DEVNULL}
        return subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=180, **options)

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def refusal(self, script):
        done = self.attempt(script)
        assert done.returncode != 0, done.stdout + done.stderr
        return done.stderr

    def schedule(self, options=""):
        """Returns the command that cron would run."""
        said = self.run(f"coordinator file put Pictures --delete --every night {options}")
        assert "NOT scheduled" in said
        [line] = [line for line in said.splitlines() if " * * * * " in line]
        return line.split(" * * * * ")[1].replace("\\%", "%")

    def let_a_night_pass(self):
        [history] = self.home.glob(".config/zephyrfs/mirrors/*/history.json")
        last_success = json.loads(history.read_text())["last_success"]
        history.write_text(json.dumps({"last_success": last_success - 25 * 3600}))


@pytest.fixture
def anna(cluster):
    return Account(cluster)


@pytest.fixture
def laptop(tmp_path, anna):
    return Machine(tmp_path / "Anna's 100% laptop", anna)


def test_link_is_exchanged_for_a_private_credential_of_the_machine(laptop, anna, tmp_path):
    laptop.run('printf "%s\\r\\n" "$LINK" | coordinator login')
    assert anna.devices() == [""]
    for path in (laptop.home / ".config/zephyrfs").rglob("*"):
        assert path.stat().st_mode & 0o077 == 0
        assert path.is_dir() or anna.token not in path.read_text()

    desktop = Machine(tmp_path / "desktop", anna)
    laptop.run("coordinator logout")
    assert list((laptop.home / ".config/zephyrfs").iterdir()) == []
    assert anna.devices() == [""]
    desktop.run("coordinator file list")


def test_wrong_link_leaves_the_login_as_it_is(laptop):
    assert "does not have the CA" in laptop.refusal('coordinator login "${LINK%=*}=0123456789abcdef"')
    assert "no longer valid" in laptop.refusal('coordinator login "${LINK%%&*}0&${LINK#*&}"')
    assert "put it in quotes" in laptop.refusal('coordinator login "${LINK%%&*}"')
    laptop.run("coordinator file list")


def test_login_outlasts_the_replica_that_its_link_names(tmp_path):
    with deployed(BINARIES, replicas=3, is_secure=True) as network:
        first = network.endpoint.split(",")[0]

        def lists_all_replicas():
            return (
                len(requests.get(f"{first}/directory", verify=network.ca, timeout=30).json().get("replicas", [])) == 3
            )

        wait_for(lists_all_replicas, "the directory")
        link = network.run("coordinator", "user", "add", "anna", f"--endpoint={first}", *network.operator).strip()
        laptop = Machine(tmp_path / "laptop", SimpleNamespace(link=link))

        # This one signed in before the other replicas were added.
        desktop = Machine(tmp_path / "desktop", SimpleNamespace(link=link))
        [learned] = desktop.home.glob(".config/zephyrfs/*/replicas.json")
        learned.write_text("{}")
        os.utime(learned, (0, 0))
        job = desktop.schedule()
        assert desktop.schedule() == job

        damaged = Machine(tmp_path / "damaged", SimpleNamespace(link=link))
        [learned] = damaged.home.glob(".config/zephyrfs/*/replicas.json")
        learned.write_text("")
        damaged.run("coordinator file list")

        network.replicas["replica-0"].kill()
        for machine in (laptop, desktop, damaged):
            machine.run("coordinator file get Pictures --to back; diff -r back Pictures")


def test_saved_credential_does_not_go_to_a_named_endpoint(laptop, cluster):
    assert "HTTP 401" in laptop.refusal(f"coordinator file list --endpoint {cluster.endpoint} --ca-file {cluster.ca}")


def test_paths_begin_in_the_users_own_folder(laptop, anna):
    laptop.run("coordinator file put ~/Pictures; echo note >note.txt; coordinator file put note.txt")
    laptop.run("coordinator file copy note.txt Documents/")
    assert f"{anna.folder}Pictures/" in laptop.run("coordinator file list")
    assert f"{anna.folder}Documents/note.txt" in laptop.run("coordinator file list Documents")
    laptop.run("mkdir back; cd back; coordinator file get Pictures; diff -r Pictures ../Pictures")
    laptop.run(f"cd back; coordinator file get {anna.folder}note.txt; cmp note.txt ../note.txt")
    assert "--overwrite" in laptop.refusal("echo changed >note.txt; coordinator file get note.txt")


def test_scheduled_mirror_has_its_own_credential_and_runs_when_it_is_due(laptop, anna, cluster):
    options = "--exclude '*.tmp' --limit-rate 10MB/s"
    job = laptop.schedule(options)
    [watched] = cluster.call(anna.token, "GET", "mirrors").json()["items"]
    assert (watched["folder"], watched["period_seconds"]) == (f"{anna.folder}Pictures/", 24 * 3600)
    assert watched["succeeded_at"] is not None
    assert laptop.schedule(options) == job
    assert anna.devices() == ["", "Pictures/"]

    laptop.run("rm Pictures/1.jpg; echo new | tee Pictures/new.jpg Pictures/new.tmp")
    laptop.let_a_night_pass()
    laptop.run(f"cd /; unset HOME; {job}")
    laptop.run("coordinator file get Pictures --to back; rm Pictures/new.tmp; diff -r back Pictures")

    laptop.run(f"rm Pictures/2.jpg; {job}")
    [mirror] = json.loads(laptop.run("coordinator mirror list"))["items"]
    assert mirror["error"] is None

    laptop.run("coordinator mirror stop ~/Pictures; coordinator file show Pictures/2.jpg")
    assert anna.devices() == [""]
    assert cluster.call(anna.token, "GET", "mirrors").json()["items"] == []
    assert "no mirror" in laptop.refusal(job)


def test_confirmation_of_the_first_run_does_not_apply_to_scheduled_ones(laptop):
    job = laptop.schedule("--max-delete 1000")
    laptop.let_a_night_pass()
    laptop.run("rm Pictures/[0-9].jpg Pictures/10.jpg")
    for _ in range(2):
        assert "--max-delete" in laptop.refusal(job)
    laptop.run("coordinator file show Pictures/2.jpg")
    assert "--max-delete" in laptop.run("coordinator mirror list -o table")


def test_two_mirrors_never_share_a_folder_and_a_refused_one_is_not_scheduled(laptop, anna, tmp_path):
    desktop = Machine(tmp_path / "desktop", anna)
    laptop.schedule()
    other = "mkdir -p b/Pictures; echo 1 >b/Pictures/1.jpg; coordinator file put b/Pictures --delete --every night"
    for machine in (laptop, desktop):
        assert f"coordinator mirror stop {anna.folder}Pictures/" in machine.refusal(other)

    desktop.run(f"coordinator mirror stop {anna.folder}Pictures/")
    assert "HTTP 401" in laptop.refusal("coordinator mirror run Pictures")
    assert "not scheduled after all" in desktop.refusal(other)
    assert anna.devices() == ["", ""]

    laptop.schedule()
    laptop.run("coordinator logout; coordinator mirror run Pictures")


def test_mirror_that_is_due_waits_for_the_network(laptop, cluster):
    job = laptop.schedule()
    laptop.let_a_night_pass()
    laptop.run("echo new >Pictures/new.jpg")
    cluster.coordinator.terminate()
    cluster.coordinator.wait()
    waiting = Process(["sh", "-c", f"exec {job}"], laptop.home / "job.log", env=laptop.environment)
    try:
        waiting.wait_for_log("waiting for the cluster")
        cluster.start_coordinator()
        assert waiting.wait(180) == 0, waiting.log()
    finally:
        waiting.kill()
    laptop.run("coordinator file show Pictures/new.jpg")


def test_login_follows_the_replacement_of_the_ca(laptop, cluster):
    def trusted(path):
        return path.read_text().split()

    def has_current_cas():
        laptop.attempt("coordinator file list")
        [saved] = laptop.home.glob(".config/zephyrfs/*/ca.crt")
        return trusted(saved) == trusted(cluster.root / "cluster/ca/ca.crt")

    cluster.run("coordinator", "cluster", "replace-ca")
    wait_for(has_current_cas, "the login to learn the new CA")
    retire = [cluster.binaries / "coordinator", "cluster", "retire-ca", *cluster.operator]
    options = {"cwd": cluster.root, "env": cluster.environment, "capture_output": True}
    wait_for(lambda: subprocess.run(retire, **options).returncode == 0, "the nodes to learn the new CA")
    wait_for(has_current_cas, "the login to drop the old CA")
    laptop.run("coordinator file put Pictures")
