//! Report: medians of both systems, with the goals in parentheses.

use std::fmt;

use zephyrfs_fleet::report::table;

use crate::load::LoadResult;
use crate::outage::Outage;
use crate::plan::{LeaderFailure, Row};

/// All measurements, with one entry per repetition.
#[derive(Clone, Debug)]
pub(crate) struct Results {
    pub(crate) loads: Vec<(Row, Pair<LoadResult>)>,
    pub(crate) leader_failures: Vec<(LeaderFailure, Pair<Outage>)>,
}

/// Measurements of both systems.
#[derive(Clone, Debug)]
pub(crate) struct Pair<T> {
    pub(crate) ours: Vec<T>,
    pub(crate) etcd: Vec<T>,
}

impl<T> Default for Pair<T> {
    fn default() -> Self {
        Pair {
            ours: vec![],
            etcd: vec![],
        }
    }
}

impl<T> Pair<T> {
    fn median(&self, number: impl Fn(&T) -> f64) -> (f64, f64) {
        let of = |all: &[T]| median(all.iter().map(&number).collect());
        (of(&self.ours), of(&self.etcd))
    }

    fn worst(&self, number: impl Fn(&T) -> f64) -> (f64, f64) {
        let of = |all: &[T]| all.iter().map(&number).fold(0.0, f64::max);
        (of(&self.ours), of(&self.etcd))
    }
}

impl fmt::Display for Results {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.loads.iter().any(|(_, pair)| !pair.ours.is_empty()) {
            let header = [
                "Ours / etcd (goal)",
                "per second",
                "",
                "p50 ms",
                "",
                "p99 ms",
                "",
                "server CPU us",
                "",
            ];
            let rows: Vec<_> = self.loads.iter().map(|(row, pair)| load_row(row, pair)).collect();
            writeln!(formatter, "{}", table::numbers(&header, &rows))?;
        }
        if self.leader_failures.iter().any(|(_, pair)| !pair.ours.is_empty()) {
            let header = ["Leader failure", "gap ms", "", "worst ms", "", "failed writes"];
            let rows: Vec<_> = self
                .leader_failures
                .iter()
                .map(|(failure, pair)| failure_row(failure, pair))
                .collect();
            writeln!(formatter, "{}", table::numbers(&header, &rows))?;
        }
        self.remarks()
            .iter()
            .try_for_each(|remark| writeln!(formatter, "{remark}"))
    }
}

impl Results {
    /// Lists errors and unexpected elections, which affect the interpretation of the numbers.
    fn remarks(&self) -> Vec<String> {
        let mut remarks = vec![];
        for (row, pair) in &self.loads {
            for (system, all) in [("ours", &pair.ours), ("etcd", &pair.etcd)] {
                let errors: u64 = all.iter().map(|measured| measured.errors).sum();
                let elections: u64 = all.iter().map(|measured| measured.elections).sum();
                let name = row.name.trim_start();
                if let Some(last) = all.iter().rev().find_map(|measured| measured.last_error.as_ref()) {
                    remarks.push(format!("{name}, {system}: {errors} errors, latest: {last}"));
                }
                if elections > 0 {
                    remarks.push(format!("{name}, {system}: {elections} unexpected elections"));
                }
            }
        }
        for (failure, pair) in &self.leader_failures {
            for (system, all) in [("ours", &pair.ours), ("etcd", &pair.etcd)] {
                if let Some(last) = all.iter().rev().find_map(|outage| outage.last_error.as_ref()) {
                    remarks.push(format!("{}, {system}: a write failed with {last}", failure.name));
                }
            }
        }
        remarks
    }
}

fn load_row(row: &Row, pair: &Pair<LoadResult>) -> Vec<String> {
    let goals = row.goals;
    let rate = pair.median(|measured| measured.per_second);
    let p50 = pair.median(|measured| measured.p50_ms);
    let p99 = pair.median(|measured| measured.p99_ms);
    let cpu = pair.median(|measured| measured.cpu_micros);
    let cpu_goal = goals.cpu_micros.map(|micros| format!(" ({micros:.0} us)"));
    vec![
        row.name.to_owned(),
        beside(rate, 0),
        ratio(rate, goals.rate, 'x'),
        beside(p50, 2),
        ratio(p50, goals.p50, 'x'),
        beside(p99, 1),
        ratio(p99, goals.p99, 'x'),
        beside(cpu, 0),
        ratio(cpu, None, 'x') + &cpu_goal.unwrap_or_default(),
    ]
}

fn failure_row(failure: &LeaderFailure, pair: &Pair<Outage>) -> Vec<String> {
    let millis = |outage: &Outage| outage.gap.as_secs_f64() * 1e3;
    let gap = pair.median(millis);
    let (ours, etcd) = pair.median(|outage| outage.failed as f64);
    let goal = failure
        .failed
        .map(|failed| format!(" ({failed})"))
        .unwrap_or_default();
    vec![
        failure.name.to_owned(),
        beside(gap, 0),
        ratio(gap, failure.gap, 'x'),
        beside(pair.worst(millis), 0),
        String::new(),
        format!("{ours:.0}{goal} / {etcd:.0}"),
    ]
}

fn beside((ours, etcd): (f64, f64), digits: usize) -> String {
    format!("{ours:.digits$} / {etcd:.digits$}")
}

fn ratio((ours, etcd): (f64, f64), goal: Option<f64>, unit: char) -> String {
    let goal = goal.map(|goal| format!(" ({goal}{unit})")).unwrap_or_default();
    if etcd > 0.0 {
        format!("{:.2}{unit}{goal}", ours / etcd)
    } else {
        format!("-{goal}")
    }
}

fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    let middle = numbers.len() / 2;
    match numbers.as_slice() {
        [] => 0.0,
        odd if odd.len() % 2 == 1 => odd[middle],
        even => f64::midpoint(even[middle - 1], even[middle]),
    }
}

#[cfg(test)]
mod tests {
    use super::{median, ratio};

    #[test]
    fn median_is_the_middle_value_or_the_mean_of_the_middle_two() {
        assert_eq!(median(vec![]), 0.0);
        assert_eq!(median(vec![9.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 9.0, 2.0]), 3.0);
    }

    #[test]
    fn ratio_shows_the_goal_and_handles_a_zero_divisor() {
        assert_eq!(ratio((30.0, 10.0), Some(2.5), 'x'), "3.00x (2.5x)");
        assert_eq!(ratio((30.0, 0.0), None, 'x'), "-");
    }
}
