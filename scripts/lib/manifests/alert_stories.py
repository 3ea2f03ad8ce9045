"""Planned work and faults, as Prometheus sees them, with the alerts that each must cause. Times are in seconds."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

INTERVAL = 15
# The cluster has been quiet for long when a story begins.
BEGIN = 900
END = 1_800
# Time for which PostgreSQL lists an instance that was killed.
LISTED = 300

DOWN = "CoordinatorReplicaDown"
NO_TOLERANCE = "CoordinatorNoFailureTolerance"
LEADER_CHANGES = "CoordinatorLeaderChanges"


class Process(NamedTuple):
    """One life of a pod. Each has its own address."""

    name: str
    start: int = 0
    stop: int = END + 1
    # It has left the list of members by then.
    leaves: int = END + 1
    # It is a learner until then.
    votes: int = 0

    def runs_at(self, time: int) -> bool:
        return self.start <= time < self.stop


class Story(NamedTuple):
    name: str
    processes: list[Process]
    # The times at which a replica becomes the leader.
    leaders: dict[int, str]
    alerts: tuple[str, ...] = ()
    uses_postgres: bool = False

    def series(self) -> list[dict[str, str]]:
        """Returns the input of promtool."""
        times = range(0, END + 1, INTERVAL)
        values: dict[str, dict[int, int]] = defaultdict(dict)
        for number, process in enumerate(self.processes):
            for time in filter(process.runs_at, times):
                for metric, value in self.scrape(process, time).items():
                    name, _, labels = metric.partition(" ")
                    values[f'{name}{{namespace="a",job="b",instance="{number}",{labels}}}'][time] = value
        return [
            {"series": series, "values": " ".join(str(samples.get(time, "stale")) for time in times)}
            for series, samples in values.items()
        ]

    def scrape(self, own: Process, time: int) -> dict[str, int]:
        """Returns the metrics of a process. A space separates the name from the label."""
        latest = {process.name: process for process in self.processes if process.start <= time}
        members = [process for process in latest.values() if time < process.leaves]
        voters = [process for process in members if process.votes <= time]
        needed = 1 if self.uses_postgres else len(voters) // 2 + 1
        leads = self.leaders[max(since for since in self.leaders if since <= time)] == own.name
        metrics = {
            "process_start_time_seconds": own.start,
            "coordinator_has_leader": 1,
            "coordinator_is_leader": int(leads),
            "coordinator_leader_changes_total": sum(own.start < since <= time for since in self.leaders),
            'coordinator_members role="voter"': len(voters),
            'coordinator_members role="learner"': len(members) - len(voters),
            "coordinator_healthy_members": sum(process.runs_at(time) for process in members),
            "coordinator_failure_tolerance": max(sum(process.runs_at(time) for process in voters) - needed, 0),
        }
        if self.uses_postgres:
            metrics['coordinator_database_connections state="idle"'] = 1
        for member in members if leads else []:
            metrics[f'coordinator_member_healthy member="{member.name}"'] = int(member.runs_at(time))
        return metrics


def restarted(names: str, first: int, pause: int) -> list[Process]:
    """Returns a rolling update, in which each replica is down for `pause`."""
    stops = {name: first + position * pause for position, name in enumerate(names)}
    return [life for name, stop in stops.items() for life in (Process(name, stop=stop), Process(name, stop + pause))]


def killed(name: str, start: int, stop: int) -> Process:
    return Process(name, start, stop, leaves=stop + LISTED)


STORIES = [
    # A new number of replicas also restarts the others, because it is in their environment.
    Story(
        "three replicas become five",
        [*restarted("cba", BEGIN, 90), Process("d", BEGIN), Process("e", BEGIN)],
        {0: "c", BEGIN: "a", BEGIN + 180: "d"},
    ),
    Story(
        "five replicas become three",
        [*restarted("cba", BEGIN + 30, 90), *(Process(name, stop=BEGIN + 30, leaves=BEGIN) for name in "de")],
        {0: "e", BEGIN: "a", BEGIN + 210: "c"},
    ),
    Story(
        "one replica becomes three, which take long to catch up",
        [Process("a"), *(Process(name, BEGIN, votes=BEGIN + 600) for name in "bc")],
        {0: "a"},
    ),
    Story(
        "five replicas are updated, and each is the leader when it stops",
        restarted("edcba", BEGIN, 45),
        {0: "e", BEGIN: "d", BEGIN + 45: "c", BEGIN + 90: "b", BEGIN + 135: "a", BEGIN + 180: "e"},
    ),
    Story(
        "an instance on PostgreSQL is killed and replaced",
        [Process("a"), killed("b", 0, BEGIN), Process("c", BEGIN + 60)],
        {0: "b", BEGIN: "a"},
        uses_postgres=True,
    ),
    Story(
        "the only instance on PostgreSQL is replaced twice",
        [killed("a", 0, BEGIN), killed("b", BEGIN, BEGIN + 60), Process("c", BEGIN + 60)],
        {0: "a", BEGIN: "b", BEGIN + 60: "c"},
        uses_postgres=True,
    ),
    Story(
        "four instances on PostgreSQL become two",
        [Process("a"), Process("b"), *(Process(name, stop=BEGIN, leaves=BEGIN) for name in "cd")],
        {0: "d", BEGIN: "a"},
        uses_postgres=True,
    ),
    Story(
        "an instance on PostgreSQL is not replaced",
        [Process("a"), killed("b", 0, BEGIN)],
        {0: "a"},
        (DOWN,),
        uses_postgres=True,
    ),
    Story(
        "two of three instances on PostgreSQL are not replaced",
        [Process("a"), killed("b", 0, BEGIN), killed("c", 0, BEGIN)],
        {0: "a"},
        (DOWN, NO_TOLERANCE),
        uses_postgres=True,
    ),
    Story(
        "a replica does not return from an update",
        [*restarted("c", BEGIN, 60), Process("b", stop=BEGIN + 60), Process("a")],
        {0: "a"},
        (DOWN, NO_TOLERANCE),
    ),
    Story(
        "a replica fails while three become five",
        [Process("a"), Process("b"), Process("c", stop=BEGIN), Process("d", BEGIN), Process("e", BEGIN)],
        {0: "a"},
        (DOWN,),
    ),
    Story(
        "a leader keeps crashing",
        [Process("a"), Process("b"), Process("c", stop=BEGIN)]
        + [Process("c", start, start + 60) for start in range(BEGIN + 30, END, 90)],
        {0: "c"} | {BEGIN + 45 * number: "ac"[number % 2] for number in range(20)},
        (LEADER_CHANGES,),
    ),
]
