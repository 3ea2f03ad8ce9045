"""Runs k8s/rescue on the rendered chart, with real replicas and data directories."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lib.manifests import kustomization, rules
from lib.manifests.chart import rendered
from lib.manifests.facts import Facts
from lib.manifests.objects import Objects, selects
from lib.rescue.stand_in import BINARIES, Kubernetes

REPOSITORY = Path(__file__).resolve().parents[3]
# Seconds for any one step. Only a failing test waits this long.
TIMEOUT = 300
REPLICAS = range(3)


def wait_for(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "timeout"
        time.sleep(0.2)


def damage(file: Path, text: bytes) -> None:
    """Changes a byte wherever a file has this text."""
    content = file.read_bytes()
    assert text in content
    times = file.stat()
    file.write_bytes(content.replace(text, text[:-1] + b"?"))
    # Like a failing disk, this leaves no other trace.
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))


class Procedures(unittest.TestCase):
    def install(self, backups: str | None = None) -> None:
        """Starts three replicas. `backups` names a location that they share."""
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory)
        variables = [{"name": "BACKUP_LOCATION", "value": str(directory / backups)}] if backups else []
        self.objects, error = rendered(REPOSITORY, {"env": variables})
        self.assertIsNone(error)
        self.kubernetes = Kubernetes(directory, Objects(self.objects).workload)
        self.addCleanup(self.kubernetes.close)
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        wait_for(lambda: all(map(self.kubernetes.is_ready, REPLICAS)))

    def coordinator(self, replica: int, *arguments: str) -> Any:
        endpoint = f"http://127.0.0.1:{self.kubernetes.ports[replica]['HTTP_PORT']}"
        command = [str(BINARIES / "coordinator"), *arguments, "--endpoint", endpoint, "--timeout=1m"]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    def write(self, name: str, replica: int = 0) -> None:
        self.coordinator(replica, "policy", "set", f"{name}/", "--copies=2")

    def assert_one_cluster_with(self, *names: str) -> None:
        self.wait_until_ready()
        statuses = [self.coordinator(replica, "cluster", "status") for replica in REPLICAS]
        self.assertEqual(len({status["cluster_id"] for status in statuses}), 1)
        self.assertEqual([len(status["members"]) for status in statuses], [3, 3, 3])
        for replica in REPLICAS:
            policies = self.coordinator(replica, "policy", "list")["items"]
            self.assertEqual({policy["prefix"] for policy in policies}, {f"{name}/" for name in names})
        self.assertNotIn("ordinals", self.kubernetes.stateful_set["spec"])
        self.assertEqual(self.kubernetes.jobs, {})

    def rescue(self, *arguments: str, answer: str = "yes", fails_with: str | None = None) -> str:
        result = subprocess.run(
            [REPOSITORY / "k8s/rescue", *arguments, f"--kubeconfig={self.kubernetes.kubeconfig}"],
            env={"PATH": os.environ["PATH"], "HOME": str(self.kubernetes.directory)},
            input=answer,
            capture_output=True,
            text=True,
        )
        output = result.stdout + result.stderr
        print(f"$ k8s/rescue {' '.join(arguments)}\n{output}")
        self.assertEqual(result.returncode, 1 if fails_with else 0)
        self.assertIn(fails_with or "All replicas are ready", output)
        return output

    def interrupt_question(self, ending: signal.Signals, *arguments: str) -> None:
        with subprocess.Popen(
            [REPOSITORY / "k8s/rescue", *arguments, f"--kubeconfig={self.kubernetes.kubeconfig}"],
            env={"PATH": os.environ["PATH"], "HOME": str(self.kubernetes.directory)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as process:
            assert process.stdout
            output = b""
            while b"Type yes" not in output:
                part = os.read(process.stdout.fileno(), 4096)
                self.assertTrue(part, output)
                output += part
            process.send_signal(ending)
            process.wait(TIMEOUT)

    def volumes_with(self, pattern: str) -> list[int]:
        return [replica for replica in REPLICAS if any(self.kubernetes.volume(replica).glob(pattern))]

    def test_restore_finds_the_volume_with_the_backup_and_deletes_nothing(self) -> None:
        self.install()
        self.coordinator(0, "backup", "create")
        self.write("early")
        backup = self.coordinator(2, "backup", "create")
        self.write("late")

        self.rescue("restore", "latest", fails_with="the volumes have different backups")
        self.rescue("restore", backup["path"])
        self.assert_one_cluster_with("early")
        self.assertEqual(self.volumes_with("backups/*.dump"), [0, 2])
        self.assertEqual(self.volumes_with("before-*/coordinator.db"), [0, 1, 2])

        job = self.kubernetes.created_jobs[-1]
        self.assertEqual(list(kustomization.schema_problems(job)), [])
        for rule in (rules.pod_is_restricted, rules.containers_are_restricted, rules.image_has_this_version):
            self.assertEqual(list(rule(Objects([job]), Facts(REPOSITORY))), [])
        for service in Objects(self.objects).of_kind("Service"):
            self.assertFalse(selects(service["spec"]["selector"], job["spec"]["template"]["metadata"]["labels"]))
        self.assertEqual(backup["replica"], "coordinator-2")

    def test_missing_damaged_or_unconfirmed_backup_changes_nothing(self) -> None:
        self.install()
        self.write("early")
        self.rescue("restore", "latest", fails_with="no replica finds the backup")
        self.wait_until_ready()
        backup = Path(self.coordinator(0, "backup", "create")["path"])
        self.write("late")
        cluster_id = self.coordinator(0, "cluster", "status")["cluster_id"]

        self.rescue("restore", "misspelled", fails_with="no replica finds the backup")
        self.rescue("restore", backup.name, answer="no", fails_with="not confirmed")
        self.assertEqual(self.volumes_with("restoring"), [])
        damage(backup, b"early/")
        self.rescue("restore", backup.name, fails_with="the job `stage` has failed")

        self.assert_one_cluster_with("early", "late")
        self.assertEqual(self.coordinator(0, "cluster", "status")["cluster_id"], cluster_id)
        self.assertEqual(self.volumes_with("before-*") + self.volumes_with("restoring"), [])
        self.assertTrue(backup.exists())

    def test_lost_terminal_does_not_leave_the_replicas_stopped_unnoticed(self) -> None:
        self.install()
        self.write("early")
        backup = self.coordinator(0, "backup", "create")["path"]

        self.interrupt_question(signal.SIGHUP, "restore", backup)
        self.wait_until_ready()
        self.interrupt_question(signal.SIGKILL, "restore", backup)
        self.rescue("restore", backup, answer="no", fails_with="the others stay stopped")

    def test_restore_from_a_shared_location_replaces_unreadable_data_and_can_be_finished_later(self) -> None:
        self.install(backups="shared")
        self.write("early")
        self.coordinator(1, "backup", "create")
        for replica in REPLICAS:
            self.kubernetes.kill(f"coordinator-{replica}")
        shutil.rmtree(self.kubernetes.volume(1))
        (self.kubernetes.volume(0) / "coordinator.db").write_bytes(b"unreadable" * 1_000)

        self.kubernetes.unschedulable.add(2)
        self.rescue("restore", "latest", "--replica=0", "--timeout=20", fails_with="rejoin --replica 0")
        self.assertNotIn("coordinator-2", self.kubernetes.pods)
        self.kubernetes.unschedulable.clear()
        self.rescue("rejoin", "--replica=0")
        self.assert_one_cluster_with("early")

    def test_recovery_continues_with_the_newest_intact_data(self) -> None:
        self.install()
        self.write("early")
        self.kubernetes.kill("coordinator-0")
        self.write("late", replica=1)
        for replica in (1, 2):
            self.kubernetes.kill(f"coordinator-{replica}")
        shutil.rmtree(self.kubernetes.volume(1))

        output = self.rescue("recover")
        self.assertIn("coordinator-2 is now the only member", output)
        self.assert_one_cluster_with("early", "late")
        self.assertEqual(self.volumes_with("before-*/coordinator.db"), [0])

    def test_recovery_refuses_a_working_cluster_and_damaged_data(self) -> None:
        self.install()
        self.write("damaged-later")
        self.rescue("recover", fails_with="so it has a quorum")
        self.rescue("rejoin", "--replica=1", "--timeout=10", fails_with="does not become ready alone")
        self.assert_one_cluster_with("damaged-later")

        # After a clean stop, the row is in the database, and not only in the log.
        self.kubernetes.stateful_set["spec"]["replicas"] = 0
        self.kubernetes.reconcile()
        for replica in (1, 2):
            shutil.rmtree(self.kubernetes.volume(replica))
        state = self.kubernetes.volume(0) / "coordinator.db"
        damage(state, b"damaged-later/")
        before = state.read_bytes()
        self.rescue("recover", fails_with="no replica has intact data")
        self.assertEqual(state.read_bytes(), before)

    def test_job_leaves_the_data_of_a_running_replica(self) -> None:
        self.install()
        result = subprocess.run(
            [REPOSITORY / "k8s/rescue-job", "set-aside", "before-now"],
            env={"PATH": f"{BINARIES}:{os.environ['PATH']}", "DATA_PATH": str(self.kubernetes.volume(0))},
            cwd=self.kubernetes.directory,
            capture_output=True,
            text=True,
        )
        self.assertEqual(result.returncode, 1)
        self.assertIn("a coordinator is running on this volume", result.stdout)
        self.assertEqual(self.volumes_with("before-*"), [])


if __name__ == "__main__":
    unittest.main()
