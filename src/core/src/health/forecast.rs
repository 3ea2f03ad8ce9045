//! Warnings that look ahead: uploads work now, but will not at night, or once traffic or space has run out.

use std::collections::BTreeSet;

use super::uploads::Targets;
use super::{Details, Facts, Problem, ProblemKind};
use crate::copies::NodeLookup as _;
use crate::id::NodeId;
use crate::placement::{Exclusion, usable_capacity};
use crate::row::capability::MonthlyTraffic;
use crate::units::{ByteSize, Millis, Timestamp};

const DAY: Millis = Millis::from_seconds(24 * 3_600);

/// An owner can raise a limit within days.
const TRAFFIC_HORIZON: Millis = DAY.times(7);

/// A disk has to be bought first.
const SPACE_HORIZON_DAYS: u64 = 21;

/// Number of daily samples of the used space that are kept.
const MAX_SAMPLES: usize = 8;

/// The position in the calendar month, in UTC, by which nodes count their traffic.
#[derive(Debug, Clone, Copy, Default)]
pub struct Month {
    /// Time since its start.
    pub elapsed: Millis,
    /// Time until its end.
    pub left: Millis,
}

/// Adds a sample of the used space if the last one is a day old. Returns true if it did.
pub fn add_space_sample(samples: &mut Vec<(Timestamp, ByteSize)>, now: Timestamp, used: ByteSize) -> bool {
    if samples.last().is_some_and(|(at, _)| now.since(*at) < DAY) {
        return false;
    }
    samples.push((now, used));
    samples.drain(..samples.len().saturating_sub(MAX_SAMPLES));
    true
}

/// Returns the typical growth of a day. That is the lower median, so one large upload is no trend.
pub fn daily_growth(samples: &[(Timestamp, ByteSize)]) -> ByteSize {
    let rate = |((from, before), (until, after)): (&(Timestamp, ByteSize), &(Timestamp, ByteSize))| {
        let growth = u128::from(after.minus(*before).get());
        let span = until.since(*from).max(DAY);
        (growth * u128::from(DAY.get()) / u128::from(span.get())) as u64
    };
    let mut rates: Vec<u64> = samples.iter().zip(samples.iter().skip(1)).map(rate).collect();
    if rates.len() < 2 {
        return ByteSize::ZERO;
    }
    rates.sort_unstable();
    ByteSize::new(rates[(rates.len() - 1) / 2])
}

/// Returns the problems that are to come. `present` is the problem that uploads have already.
pub(super) fn problems(facts: &Facts<'_>, targets: &Targets<'_>, present: Option<&Problem>) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(uploads_during_sleep(facts, targets));
    problems.extend(traffic(facts, targets));
    if !present.is_some_and(|problem| problem.kind.is_lack_of_space()) {
        problems.extend(space(facts));
    }
    problems
}

fn uploads_during_sleep(facts: &Facts<'_>, targets: &Targets<'_>) -> Option<Problem> {
    let in_service = facts.nodes.candidates.iter().filter(|node| node.unfit.is_none());
    let sleepers = in_service.filter(|node| node.terms.may_sleep());
    let sleepers = sleepers.map(|node| &node.id).collect();
    let needed = targets.needed(facts.settings.replication_factor);
    shortage_without(ProblemKind::UploadsFailDuringSleep, &sleepers, needed, targets)
}

fn traffic(facts: &Facts<'_>, targets: &Targets<'_>) -> Option<Problem> {
    let nodes = facts.nodes.nodes();
    let running_out = nodes.filter(|node| {
        let traffic = node.row.monthly_traffic();
        node.row.accepts_copies() && traffic.is_some_and(|traffic| runs_out(traffic, facts.month))
    });
    let running_out = running_out.map(|node| node.id).collect();
    let wanted = facts.settings.replication_factor as usize;
    shortage_without(ProblemKind::TrafficRunsOut, &running_out, wanted, targets)
}

/// Returns true if a node will soon have only its reserve, at this month's rate.
fn runs_out(traffic: MonthlyTraffic, month: Month) -> bool {
    let left = traffic.left_before_reserve();
    // One busy day at the start of a month is no trend.
    if left == 0 || traffic.used < traffic.limit / 2 {
        return false;
    }
    let ahead = month.left.min(TRAFFIC_HORIZON);
    let expected = u128::from(traffic.used) * u128::from(ahead.get());
    expected > u128::from(left) * u128::from(month.elapsed.get())
}

/// Returns a problem if a new chunk gets fewer than `copies` nodes once those in `away` are missing, and fewer than now.
fn shortage_without(
    kind: ProblemKind,
    away: &BTreeSet<&NodeId>,
    copies: usize,
    targets: &Targets<'_>,
) -> Option<Problem> {
    if away.is_empty() {
        return None;
    }
    let now = targets.count_up_to(copies, |_| true);
    let then = targets.count_up_to(copies, |id| !away.contains(id));
    let works_now = now >= copies.min(2);
    (works_now && then < now).then(|| Problem {
        kind,
        count: away.len() as u64,
        details: Details::Nodes(away.iter().copied().cloned().collect()),
    })
}

fn space(facts: &Facts<'_>) -> Option<Problem> {
    let growth = facts.watched.daily_growth.get();
    if growth == 0 {
        return None;
    }
    // The space of nodes that will be back counts.
    let mut nodes = facts.nodes.candidates.clone();
    for node in &mut nodes {
        let row = facts.nodes.node(&node.id);
        let is_asleep = row.is_some_and(|row| facts.nodes.is_asleep(row) && row.drain().is_none());
        let is_pausing = matches!(
            node.unfit,
            Some(Exclusion::ShortOfTraffic | Exclusion::Maintenance)
        );
        if is_asleep || is_pausing {
            node.unfit = None;
        }
    }
    let in_service = nodes.iter().filter(|node| node.unfit.is_none()).count();
    let copies = in_service.min(facts.settings.replication_factor as usize);
    if copies == 0 {
        return None;
    }
    let room = usable_capacity(&nodes, copies).get();
    let days = room.saturating_mul(copies as u64) / growth;
    (days < SPACE_HORIZON_DAYS).then(|| Problem::single(ProblemKind::SpaceRunsOut, Details::DaysLeft(days)))
}
