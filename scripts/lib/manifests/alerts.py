"""Checks the alerts: their syntax, that each fires when it should and only then, and that each is explained."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from lib.manifests.alert_stories import END, INTERVAL, STORIES, Story

RULES = "k8s/overlays/monitoring/prometheusrule.yaml"
DASHBOARD = "k8s/overlays/monitoring/dashboard.json"
RUNBOOK = "docs/operations/alerts.md"
# The code that names all metrics.
METRICS = ["src/api/src/metrics", "src/service/src/backups/metrics.rs", "src/store/src/metrics.rs"]
METRIC = re.compile(r"\b(?:coordinator|store)_[a-z_]+")


class Case(NamedTuple):
    """Metrics with one value a minute, such as `1x5 0x5`. The alert fires at the end, but not at the beginning."""

    series: dict[str, str]
    quiet_at: str = "1m"
    fires_at: str = "30m"


# The leader of a cluster of three, which loses a follower.
LEADER = {
    "coordinator_is_leader": "1x100",
    'coordinator_member_healthy{member="b"}': "1x5 0x100",
    'coordinator_members{role="voter"}': "3x100",
    'coordinator_members{role="learner"}': "0x100",
}
CASES = {
    "CoordinatorMissing": Case({"coordinator_has_leader": "1x5"}),
    "CoordinatorWithoutLeader": Case({"coordinator_has_leader": "1x5 0x100"}),
    "CoordinatorReplicaDown": Case(LEADER),
    "CoordinatorNoFailureTolerance": Case(LEADER | {"coordinator_failure_tolerance": "1x5 0x100"}),
    "CoordinatorLeaderChanges": Case({"coordinator_leader_changes_total": "0x20 1+1x20"}),
    "CoordinatorLeaderStalls": Case({"coordinator_leader_stalls_total": "0x20 1x20"}),
    "CoordinatorDiskFillsUp": Case({"coordinator_disk_available_bytes": "3000000000x5 1000000000x100"}),
    "CoordinatorBackupOld": Case(
        {
            "coordinator_backup_last_success_timestamp_seconds": "0x200",
            "coordinator_backup_interval_seconds": "1800x200",
        },
        quiet_at="50m",
        fires_at="80m",
    ),
    "CoordinatorCertificateExpires": Case(
        {'coordinator_tls_expires_timestamp_seconds{file="cert_file"}': "607800x200"}, fires_at="2h40m"
    ),
    "CoordinatorCertificateUnusable": Case({"coordinator_tls_files_unusable": "0x5 1x100"}),
    "CoordinatorRepairStopped": Case({"coordinator_repair_braked": "0x5 1x100"}),
    "CoordinatorReplicasDiffer": Case({'coordinator_problems{kind="replicas_differ"}': "0x5 1x100"}),
    "CoordinatorFilesUnreadable": Case({"coordinator_chunks_without_source": "0x5 7x100"}),
    "CoordinatorNodeDead": Case({'coordinator_problems{kind="nodes_dead"}': "0x5 1x100"}),
    "CoordinatorUnderReplicated": Case(
        {'coordinator_problems{kind="under_replicated"}': "0x5 7x100"}, quiet_at="30m", fires_at="40m"
    ),
    "CoordinatorNeedsOperator": Case(
        {
            'coordinator_problems{kind="disk_fault",severity="warning"}': "0x5 1x100",
            # Every cluster with the default settings has this one.
            'coordinator_problems{kind="no_surviving_backup",severity="warning"}': "1x105",
        }
    ),
    "StoreDiskFailed": Case({'store_disk_up{disk="/data"}': "1x5 0x100"}),
    "StoreChunksDamaged": Case({"store_damaged_chunks_total": "0x20 1x20"}),
    "StoreFillsUp": Case({"store_available_bytes": "50x5 5x100", "store_used_bytes": "50x5 95x100"}),
}


def check(root: Path) -> Iterator[str]:
    """Yields the problems."""
    spec = yaml.safe_load((root / RULES).read_text(encoding="utf-8"))["spec"]
    rules = [rule for group in spec["groups"] for rule in group["rules"]]
    runbook = (root / RUNBOOK).read_text(encoding="utf-8")
    for rule in rules:
        if f"\n## {rule['alert']}\n" not in runbook:
            yield f"{rule['alert']} is not explained in {RUNBOOK}"
        if rule["annotations"].get("runbook") != f"{RUNBOOK}#{rule['alert'].lower()}":
            yield f"{rule['alert']} does not name its section of {RUNBOOK}"
    sources = [file for path in METRICS for file in [root / path, *(root / path).rglob("*.rs")] if file.is_file()]
    known = {name for file in sources for name in re.findall(r'"([a-z_]+)"', file.read_text(encoding="utf-8"))}
    used = [(RULES, rule["expr"]) for rule in rules]
    panels = json.loads((root / DASHBOARD).read_text(encoding="utf-8"))["panels"]
    used += [(DASHBOARD, target["expr"]) for panel in panels for target in panel["targets"]]
    for file, expression in used:
        for name in METRIC.findall(expression):
            if name.removesuffix("_bucket") not in known:
                yield f"{name} is no metric, but {file} uses it"
    yield from wrong_rules(spec)


def wrong_rules(spec: dict[str, Any]) -> Iterator[str]:
    """Yields the findings of promtool."""
    promtool = shutil.which("promtool")
    if promtool is None:
        raise SystemExit("check-manifests: promtool is required: install prometheus")
    with tempfile.TemporaryDirectory() as directory:
        rules = Path(directory) / "rules.yaml"
        rules.write_text(yaml.safe_dump(spec), encoding="utf-8")
        checked = run(promtool, "check", "rules", str(rules))
        if checked.returncode != 0:
            yield " ".join((checked.stdout + checked.stderr).split())
            return
        tests = {}
        for rule in (rule for group in spec["groups"] for rule in group["rules"]):
            name = rule["alert"]
            if name not in CASES:
                yield f"{name} has no test"
                continue
            for time, count, problem in (
                (CASES[name].quiet_at, 0, "fires too early"),
                (CASES[name].fires_at, 1, "does not fire"),
            ):
                test = Path(directory) / f"{name}-{count}.yaml"
                test.write_text(json.dumps(unit_test(name, time, count)), encoding="utf-8")
                tests[str(test)] = f"{name} {problem}"
        yield from failures(promtool, tests)

        tests = {}
        for number, story in enumerate(STORIES):
            test = Path(directory) / f"story-{number}.yaml"
            test.write_text(json.dumps(story_test(story)), encoding="utf-8")
            tests[str(test)] = f"{story.name}: expected {' and '.join(story.alerts) or 'no alert'}"
        yield from failures(promtool, tests)


def failures(promtool: str, tests: dict[str, str]) -> list[str]:
    """Runs files with tests, and returns the descriptions of those that fail."""
    # Starting promtool takes longer than a test.
    if run(promtool, "test", "rules", *tests).returncode == 0:
        return []
    failed = [problem for file, problem in tests.items() if run(promtool, "test", "rules", file).returncode]
    return failed or ["promtool cannot run the tests"]


def unit_test(name: str, time: str, count: int) -> dict[str, Any]:
    """Returns a test which expects that `count` alerts fire."""
    series = [{"series": series, "values": values} for series, values in CASES[name].series.items()]
    alerts = f'count(ALERTS{{alertname="{name}", alertstate="firing"}}) or vector(0)'
    expected = {"expr": alerts, "eval_time": time, "exp_samples": [{"labels": "{}", "value": count}]}
    return {
        "rule_files": ["rules.yaml"],
        "evaluation_interval": "1m",
        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [expected]}],
    }


def story_test(story: Story) -> dict[str, Any]:
    """Returns a test which expects that only the story's alerts ever fire."""
    fired = 'group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1d]))'
    samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in story.alerts]
    expected = {"expr": fired, "eval_time": f"{END}s", "exp_samples": samples}
    return {
        "rule_files": ["rules.yaml"],
        "evaluation_interval": f"{INTERVAL}s",
        "tests": [{"interval": f"{INTERVAL}s", "input_series": story.series(), "promql_expr_test": [expected]}],
    }


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True)
