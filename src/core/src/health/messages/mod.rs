//! Decides when a receiver is told about the problems of `status`. It has no rules about what is wrong, only about what is news.
//!
//! A problem is news once it has lasted for the receiver's delay, and over once it has been absent for as long. The [`Ledger`] is
//! stored, so a new leader repeats and forgets nothing. The time that unannounced problems have lasted is not: a new leader counts
//! again, because nodes look silent after an election.

mod finding;
mod relations;
mod text;

use std::collections::BTreeMap;

use super::Severity;
use crate::row::{Incident, Ledger, News, Phase};
use crate::units::{Millis, Timestamp};

pub use finding::Finding;
pub use text::Message;

const HOUR: Millis = Millis::from_seconds(3_600);
const DAY: Millis = HOUR.times(24);

/// A longer time between two observations is a pause of the process, or a jump of the clock.
const MAX_STEP: Millis = Millis::from_seconds(60);

/// Time for which a problem must last if another one explains it.
const EXPLAINED_DELAY: Millis = DAY;

/// A problem that returns within this time is flapping.
const FLAPPING_TIME: Millis = DAY.times(2);

/// Limits of the size of a ledger.
const MAX_SUBJECTS: usize = 100;
const MAX_OUTBOX: usize = 100;

/// A kind of problem, and one of its subjects.
type Key = (&'static str, String);

/// A problem that is not announced yet.
struct Candidate {
    lasted: Millis,
    seen_at: Timestamp,
    is_explained: bool,
}

/// The leader's state for one receiver.
pub struct Notifier {
    ledger: Ledger,
    delay: Millis,
    candidates: BTreeMap<Key, Candidate>,
    /// Last time at which each kind of problem existed.
    kinds_seen: BTreeMap<&'static str, Timestamp>,
    observed_at: Option<Timestamp>,
    observed_for: Millis,
    queued_at: Option<Timestamp>,
}

impl Notifier {
    /// Continues with a stored ledger. Problems must last for `delay`.
    pub const fn new(ledger: Ledger, delay: Millis) -> Self {
        Self {
            ledger,
            delay,
            candidates: BTreeMap::new(),
            kinds_seen: BTreeMap::new(),
            observed_at: None,
            observed_for: Millis::new(0),
            queued_at: None,
        }
    }

    /// Returns the state to store.
    pub const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Records the current problems, and puts any news into the outbox.
    pub fn observe(&mut self, findings: &[Finding], now: Timestamp) {
        let previous = self.observed_at.replace(now).unwrap_or(now);
        let step = now.since(previous).min(MAX_STEP);
        self.observed_for = self.observed_for.plus(step);
        self.kinds_seen
            .extend(findings.iter().map(|finding| (finding.kind, now)));
        self.track_incidents(findings, now);
        self.track_candidates(findings, previous, now);

        let is_due = |finding: &&Finding| !self.new_subjects(finding, self.delay).is_empty();
        let most_urgent = findings.iter().filter(is_due).map(|due| due.severity).min();
        // News waits for the next message, unless data is at stake.
        let is_too_soon = self.queued_at.is_some_and(|at| now.since(at) < self.delay);
        if is_too_soon && most_urgent != Some(Severity::Critical) {
            return;
        }
        let has_end = self.has_end(findings, now);
        let has_reminder = self.has_reminder(findings, now);
        let mut news = Vec::new();
        if most_urgent.is_some() || has_end || has_reminder {
            news.extend(self.announce(findings, now));
        }
        if has_reminder {
            news.extend(self.remind(findings, now));
        }
        if has_end {
            news.extend(self.close(findings, now));
        }
        self.queue(news, now);
    }

    /// Records that the receiver has taken a message.
    pub fn delivered(&mut self, message: &Message) {
        let count = message.news.len().min(self.ledger.outbox.len());
        self.ledger.outbox.drain(..count);
        if count > 0 {
            self.ledger.dropped = 0;
        }
        self.ledger.failure = None;
    }

    /// Records the result of a call of a monitor, or the failure of a delivery.
    pub fn set_failure(&mut self, reason: Option<String>) {
        self.ledger.failure = reason;
    }

    fn track_incidents(&mut self, findings: &[Finding], now: Timestamp) {
        let incidents = &mut self.ledger.incidents;
        incidents.retain(|incident| !incident.is_over || now.since(incident.told_at) < FLAPPING_TIME);
        for incident in incidents.iter_mut().filter(|incident| !incident.is_over) {
            if findings.iter().any(|finding| finding.includes(incident)) {
                incident.absent_since = None;
            } else if !relations::is_hidden(incident, findings) {
                incident.absent_since.get_or_insert(now);
            }
        }
    }

    /// Adds up the time that each problem has existed, so that short interruptions do not conceal it.
    fn track_candidates(&mut self, findings: &[Finding], previous: Timestamp, now: Timestamp) {
        let delay = self.delay;
        self.candidates
            .retain(|_, candidate| previous.since(candidate.seen_at) < delay);
        for finding in findings.iter().filter(|finding| finding.is_sent()) {
            // Repair needs time after its cause has ended.
            let is_recent = |cause| self.kinds_seen.get(cause).is_some_and(|at| now.since(*at) < HOUR);
            let is_explained = relations::causes_of(finding.kind).any(is_recent);
            let open = self.ledger.incidents.iter();
            let open = open.filter(|incident| !incident.is_over && incident.kind == finding.kind);
            let told: Vec<&String> = open.map(|incident| &incident.subject).collect();
            let untold = finding.subjects.iter().filter(|subject| !told.contains(subject));
            for subject in untold.take(MAX_SUBJECTS.saturating_sub(told.len())) {
                let key = (finding.kind, subject.clone());
                let candidate = self.candidates.entry(key).or_insert(Candidate {
                    lasted: Millis::new(0),
                    seen_at: now,
                    is_explained,
                });
                if candidate.seen_at == previous {
                    candidate.lasted = candidate.lasted.plus(now.since(previous).min(MAX_STEP));
                }
                candidate.seen_at = now;
                candidate.is_explained |= is_explained;
            }
        }
    }

    /// Returns the unannounced subjects of a problem that have lasted for this time.
    fn new_subjects(&self, finding: &Finding, time: Millis) -> Vec<String> {
        let is_due = |((kind, subject), candidate): &(&Key, &Candidate)| {
            let needed = if candidate.is_explained {
                time.max(EXPLAINED_DELAY)
            } else {
                time
            };
            *kind == finding.kind && candidate.lasted >= needed && finding.subjects.contains(subject)
        };
        let due = self.candidates.iter().filter(is_due);
        due.map(|((_, subject), _)| subject.clone()).collect()
    }

    /// Announces the problems that are due, and those that would follow in a message of their own soon.
    fn announce(&mut self, findings: &[Finding], now: Timestamp) -> Vec<News> {
        let mut news = Vec::new();
        for finding in findings {
            let subjects = self.new_subjects(finding, half(self.delay));
            if !subjects.is_empty() {
                news.push(finding.news(Phase::Began, now));
            }
            for subject in subjects {
                self.open_incident(finding, subject, now);
            }
        }
        news
    }

    fn open_incident(&mut self, finding: &Finding, subject: String, now: Timestamp) {
        self.candidates.remove(&(finding.kind, subject.clone()));
        let incidents = &mut self.ledger.incidents;
        let is_same = |incident: &Incident| incident.kind == finding.kind && incident.subject == subject;
        let earlier = incidents.iter().position(is_same).map(|at| incidents.remove(at));
        // A problem that has returned is only over once it stays away for much longer than last time.
        let last_absence = earlier.and_then(|incident| incident.absent_since);
        let longer = last_absence.map(|since| now.since(since).times(2).min(FLAPPING_TIME));
        incidents.push(Incident {
            kind: finding.kind.to_owned(),
            subject,
            title: finding.title.clone(),
            told_at: now,
            quiet_time: longer.unwrap_or_default().max(self.delay),
            absent_since: None,
            is_over: false,
        });
    }

    fn has_reminder(&self, findings: &[Finding], now: Timestamp) -> bool {
        findings.iter().any(|finding| {
            let interval = match finding.severity {
                Severity::Critical => DAY,
                Severity::Warning => DAY.times(7),
                Severity::Notice => return false,
            };
            let mut incidents = self.ledger.incidents.iter();
            incidents.any(|incident| finding.includes(incident) && now.since(incident.told_at) >= interval)
        })
    }

    /// Repeats all lasting problems together, so that each does not get a rhythm of its own.
    fn remind(&mut self, findings: &[Finding], now: Timestamp) -> Vec<News> {
        let mut news = Vec::new();
        for finding in findings
            .iter()
            .filter(|finding| finding.severity < Severity::Notice)
        {
            let mut is_old = false;
            let incidents = self.ledger.incidents.iter_mut();
            for incident in incidents.filter(|incident| finding.includes(incident)) {
                is_old |= incident.told_at < now;
                incident.told_at = now;
            }
            if is_old {
                news.push(finding.news(Phase::Lasts, now));
            }
        }
        news
    }

    fn has_end(&self, findings: &[Finding], now: Timestamp) -> bool {
        // A new leader does not know all problems at once.
        let mut incidents = self.ledger.incidents.iter();
        self.observed_for >= self.delay
            && incidents.any(|incident| is_absent_for(incident, incident.quiet_time, findings, now))
    }

    /// Ends the incidents that are over, and those that would follow in a message of their own soon.
    fn close(&mut self, findings: &[Finding], now: Timestamp) -> Vec<News> {
        let mut ended = BTreeMap::<(String, String), Vec<String>>::new();
        for incident in &mut self.ledger.incidents {
            let time = incident.quiet_time.minus(half(self.delay));
            if is_absent_for(incident, time, findings, now) {
                incident.is_over = true;
                incident.told_at = now;
                let subjects = ended.entry((incident.kind.clone(), incident.title.clone()));
                subjects.or_default().push(incident.subject.clone());
            }
        }
        // The same event can happen again at once, and its end is no news.
        let incidents = &mut self.ledger.incidents;
        incidents.retain(|incident| !(incident.is_over && relations::is_event(&incident.kind)));
        ended.retain(|(kind, _), _| !relations::is_event(kind));
        let to_news = |((kind, title), subjects): (_, Vec<_>)| text::ending(kind, title, &subjects, now);
        ended.into_iter().map(to_news).collect()
    }

    fn queue(&mut self, news: Vec<News>, now: Timestamp) {
        if news.is_empty() {
            return;
        }
        self.queued_at = Some(now);
        let outbox = &mut self.ledger.outbox;
        for item in news {
            let is_waiting = |waiting: &News| waiting.kind == item.kind && waiting.phase != Phase::Ended;
            if item.phase != Phase::Lasts || !outbox.iter().any(is_waiting) {
                outbox.push(item);
            }
        }
        let surplus = outbox.len().saturating_sub(MAX_OUTBOX);
        outbox.drain(..surplus);
        self.ledger.dropped += surplus as u64;
    }
}

fn is_absent_for(incident: &Incident, time: Millis, findings: &[Finding], now: Timestamp) -> bool {
    let is_absent = incident
        .absent_since
        .is_some_and(|since| now.since(since) >= time);
    is_absent && !incident.is_over && !relations::is_hidden(incident, findings)
}

const fn half(time: Millis) -> Millis {
    Millis::new(time.get() / 2)
}
