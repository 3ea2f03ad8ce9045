//! Report of a run.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::fleet::NodeCounts;
use crate::losses::LossSummary;
use crate::measure::counters::Counts;
use crate::measure::errors::ErrorLine;
use crate::measure::latency::LatencySummary;
use crate::measure::recorder::{Phase, Recorder};
use crate::operation::Operation;
use crate::report::table;
use crate::verify::{Verification, WrongAnswer};

/// Operations whose latencies are reported.
const REPORTED: [Operation; 4] = [
    Operation::RegisterFile,
    Operation::NodeHeartbeat,
    Operation::HeartbeatStream,
    Operation::UpdateChunkLocations,
];

/// Results of a run.
#[derive(Clone, Debug, Serialize)]
pub struct RunReport {
    /// True if no operation failed permanently, at least one node was registered or failed on purpose, and all
    /// requested checks passed.
    pub ok: bool,
    /// Random seed, to repeat the run.
    pub seed: u64,
    /// Duration of the load, without the verification.
    pub elapsed_seconds: f64,
    /// Number of nodes by status at the end.
    pub nodes: NodeCounts,
    /// Counters of the run.
    pub counts: Counts,
    /// Average rates.
    pub rates: Rates,
    /// Latencies of calls that got a response.
    pub latencies: Vec<OperationLatency>,
    /// Latencies of RegisterFile by phase; empty if the run had only one phase.
    pub phases: Vec<PhaseLatency>,
    /// Copies lost with failed nodes, and the time of their repair.
    pub losses: Option<LossSummary>,
    /// Errors, including those of calls that were retried.
    pub errors: Vec<ErrorLine>,
    /// Result of the verification, if requested.
    pub verification: Option<Verification>,
}

/// Average rates per second over the whole run.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Rates {
    /// Successful heartbeats.
    pub heartbeats_per_second: f64,
    /// Registered files.
    pub files_per_second: f64,
    /// Completed tasks.
    pub tasks_per_second: f64,
}

/// Latencies of one operation.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct OperationLatency {
    /// Name of the operation.
    pub operation: &'static str,
    /// Percentiles.
    #[serde(flatten)]
    pub latency: LatencySummary,
}

/// Latencies of RegisterFile in one phase.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct PhaseLatency {
    /// Name of the phase.
    pub phase: &'static str,
    /// Duration of the phase.
    pub seconds: f64,
    /// Percentiles.
    #[serde(flatten)]
    pub latency: LatencySummary,
}

impl RunReport {
    /// Creates a report from the measurements.
    #[must_use]
    pub fn new(
        seed: u64,
        elapsed: Duration,
        nodes: NodeCounts,
        counts: Counts,
        recorder: &Recorder,
        verification: Option<Verification>,
    ) -> Self {
        let elapsed_seconds = elapsed.as_secs_f64();
        let rate = |count: u64| count as f64 / elapsed_seconds.max(0.001);
        let latency = |operation: Operation| OperationLatency {
            operation: operation.name(),
            latency: recorder.latency(operation),
        };
        let mut phases: Vec<_> = recorder
            .by_phase(Operation::RegisterFile)
            .into_iter()
            .map(|(Phase { name, duration }, latency)| PhaseLatency {
                phase: name,
                seconds: duration.as_secs_f64(),
                latency,
            })
            .collect();
        if phases.len() == 1 {
            phases.clear();
        }
        let verified = verification.as_ref().is_none_or(Verification::passed);
        RunReport {
            ok: verified && counts.definite_failures == 0 && nodes.starting < nodes.total,
            seed,
            elapsed_seconds,
            nodes,
            counts,
            rates: Rates {
                heartbeats_per_second: rate(counts.heartbeats),
                files_per_second: rate(counts.files_registered),
                tasks_per_second: rate(counts.tasks_replicated + counts.tasks_deleted),
            },
            latencies: REPORTED.into_iter().map(latency).collect(),
            phases,
            losses: None,
            errors: recorder.errors(),
            verification,
        }
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let NodeCounts {
            total,
            starting,
            active,
            failed,
            rejected,
        } = self.nodes;
        let Counts {
            heartbeats,
            registered_again,
            files_registered,
            files_confirmed,
            files_incomplete,
            files_failed,
            chunks_uploaded,
            tasks_replicated,
            tasks_deleted,
            tasks_without_source,
            tasks_without_room,
            tasks_unreadable,
            tasks_overtaken,
            definite_failures,
        } = self.counts;
        let Rates {
            heartbeats_per_second,
            files_per_second,
            tasks_per_second,
        } = self.rates;
        vec![
            (
                "Result",
                if self.ok {
                    "ok".to_owned()
                } else {
                    "FAILED".to_owned()
                },
            ),
            (
                "Run",
                format!("{:.1} s, seed {}", self.elapsed_seconds, self.seed),
            ),
            (
                "Nodes",
                format!(
                    "{total}: {active} active, {failed} failed, {starting} not registered, {rejected} rejected"
                ),
            ),
            ("Registered again", registered_again.to_string()),
            (
                "Heartbeats",
                format!("{heartbeats} ({heartbeats_per_second:.1}/s)"),
            ),
            (
                "Files",
                format!(
                    "{files_registered} registered ({files_per_second:.1}/s), {files_confirmed} confirmed, \
                     {files_incomplete} incomplete, {files_failed} failed"
                ),
            ),
            ("Copies uploaded", chunks_uploaded.to_string()),
            (
                "Tasks completed",
                format!("{tasks_replicated} replicate, {tasks_deleted} delete ({tasks_per_second:.1}/s)"),
            ),
            (
                "Tasks not completed",
                format!(
                    "{tasks_without_source} without a usable source, {tasks_without_room} without free space, \
                     {tasks_overtaken} obsolete, {tasks_unreadable} invalid"
                ),
            ),
            ("Permanent failures", definite_failures.to_string()),
        ]
    }
}

impl fmt::Display for RunReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut facts = self.facts();
        facts.extend(
            self.losses
                .iter()
                .map(|losses| ("Lost copies", losses.to_string())),
        );
        formatter.write_str(&table::facts(&facts))?;
        let row = |entry: &OperationLatency| {
            let mut cells = vec![entry.operation.to_owned(), entry.latency.count.to_string()];
            cells.extend(table::latency_cells(&entry.latency));
            cells
        };
        let rows: Vec<_> = self.latencies.iter().map(row).collect();
        let header = ["Latency", "Calls", "p50", "p90", "p95", "p99", "max"];
        write!(formatter, "\n{}", table::numbers(&header, &rows))?;
        if !self.phases.is_empty() {
            let row = |phase: &PhaseLatency| {
                let mut cells = vec![
                    phase.phase.to_owned(),
                    format!("{:.1} s", phase.seconds),
                    phase.latency.count.to_string(),
                ];
                cells.extend(table::latency_cells(&phase.latency));
                cells
            };
            let rows: Vec<_> = self.phases.iter().map(row).collect();
            let header = [
                "RegisterFile by phase",
                "",
                "Calls",
                "p50",
                "p90",
                "p95",
                "p99",
                "max",
            ];
            write!(formatter, "\n{}", table::numbers(&header, &rows))?;
        }
        if !self.errors.is_empty() {
            write!(formatter, "\n{}", table::errors(&self.errors))?;
        }
        match &self.verification {
            Some(verification) => write_verification(formatter, verification),
            None => Ok(()),
        }
    }
}

fn write_verification(formatter: &mut fmt::Formatter<'_>, verification: &Verification) -> fmt::Result {
    let Verification {
        asked,
        right,
        unfinished,
        unreachable,
        wrong,
    } = verification;
    let verdict = if verification.passed() { "passed" } else { "FAILED" };
    writeln!(
        formatter,
        "\nVerification {verdict}: {asked} chunks, {right} correct, {} wrong, \
         {unfinished} not yet on all listed nodes, {unreachable} only on failed nodes",
        wrong.len()
    )?;
    for WrongAnswer { chunk_id, problem } in wrong {
        writeln!(formatter, "  {chunk_id}: {problem}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::RunReport;
    use crate::fleet::NodeCounts;
    use crate::measure::counters::{Counters, Counts};
    use crate::measure::errors::ErrorKind;
    use crate::measure::recorder::Recorder;
    use crate::operation::Operation;
    use crate::verify::{Verification, WrongAnswer};

    const NODES: NodeCounts = NodeCounts {
        total: 3,
        starting: 0,
        active: 3,
        failed: 0,
        rejected: 0,
    };

    fn report(nodes: NodeCounts, counts: Counts, verification: Option<Verification>) -> RunReport {
        let recorder = Recorder::new("all");
        recorder.record_latency(Operation::RegisterFile, Duration::from_millis(5));
        recorder.record_error(Operation::NodeHeartbeat, ErrorKind::REFUSED, "unknown node");
        RunReport::new(7, Duration::from_secs(10), nodes, counts, &recorder, verification)
    }

    #[test]
    fn run_fails_on_permanent_failures_unregistered_nodes_or_failed_verification() {
        let counts = Counters::default().counts();
        let passed = Verification {
            asked: 1,
            right: 1,
            ..Verification::default()
        };
        assert!(report(NODES, counts, None).ok);
        assert!(report(NODES, counts, Some(passed)).ok);
        assert!(!report(NODES, counts, Some(Verification::default())).ok);
        assert!(
            !report(
                NODES,
                Counts {
                    definite_failures: 1,
                    ..counts
                },
                None
            )
            .ok
        );
        assert!(
            !report(
                NodeCounts {
                    starting: 3,
                    active: 0,
                    ..NODES
                },
                counts,
                None
            )
            .ok
        );
    }

    #[test]
    fn text_report_shows_results_errors_and_wrong_locations() {
        let wrong = WrongAnswer {
            chunk_id: "c1".to_owned(),
            problem: "n2 is listed but does not store the chunk".to_owned(),
        };
        let verification = Verification {
            asked: 1,
            wrong: vec![wrong],
            ..Verification::default()
        };
        let counts = Counts {
            heartbeats: 50,
            ..Counts::default()
        };
        let text = report(NODES, counts, Some(verification)).to_string();
        for expected in [
            "FAILED",
            "50 (5.0/s)",
            "unknown node",
            "c1: n2 is listed",
            "5.00 ms",
            "REFUSED",
        ] {
            assert!(text.contains(expected), "{expected:?} is missing in\n{text}");
        }
    }

    #[test]
    fn json_report_uses_names_of_operations_and_codes() {
        let json = serde_json::to_value(report(NODES, Counts::default(), None)).unwrap();
        assert_eq!(json["ok"], true);
        assert_eq!(json["nodes"]["active"], 3);
        assert_eq!(json["latencies"][0]["operation"], "RegisterFile");
        assert_eq!(json["latencies"][0]["count"], 1);
        assert_eq!(json["errors"][0]["code"], "REFUSED");
        assert_eq!(json["errors"][0]["operation"], "NodeHeartbeat");
        assert!(json["verification"].is_null());
    }
}
