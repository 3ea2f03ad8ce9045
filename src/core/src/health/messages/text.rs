//! The text of a message. Its sentences about problems are those of `status`.

use super::Notifier;
use crate::health::text::{first_names, utc};
use crate::health::{Answers, Severity};
use crate::row::{News, Phase};
use crate::units::Timestamp;

/// ntfy turns more than 4,096 bytes into an attachment. This leaves room for the answers.
const MAX_NEWS_BYTES: usize = 3_000;

/// Limit of a summary, which contains names that users have chosen.
const MAX_LINE_BYTES: usize = 2_000;

/// A message, in plain text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// One line.
    pub title: String,
    /// The news, and what is at risk now.
    pub text: String,
    /// That of the most urgent news.
    pub severity: Severity,
    /// The news, for programs.
    pub news: Vec<News>,
}

impl Message {
    /// Returns the message with which an operator tries a receiver.
    pub fn test(answers: &Answers) -> Self {
        let text = "This is a test. Problems of the storage network will arrive here.";
        Self {
            title: "ZephyrFS: Test message".to_owned(),
            text: format!("{text}\n\n{}", describe_answers(answers)),
            severity: Severity::Notice,
            news: Vec::new(),
        }
    }
}

impl Notifier {
    /// Returns the message with the oldest undelivered news, if there are any.
    pub fn next_message(&self, answers: &Answers) -> Option<Message> {
        let mut paragraphs = Vec::new();
        let mut news = Vec::new();
        let mut size = 0;
        for item in &self.ledger.outbox {
            let paragraph = describe(item);
            size += paragraph.len();
            if size > MAX_NEWS_BYTES && !news.is_empty() {
                break;
            }
            paragraphs.push(paragraph);
            news.push(item.clone());
        }
        let first = news.iter().min_by_key(|item| item.severity)?;
        if self.ledger.dropped > 0 {
            paragraphs.push(format!(
                "{} older items are left out, because this receiver could not be reached for a long time.",
                self.ledger.dropped
            ));
        }
        paragraphs.push(describe_answers(answers));
        let phase = match first.phase {
            Phase::Began => "",
            Phase::Lasts => "Still: ",
            Phase::Ended => "Resolved: ",
        };
        let others = match news.len() - 1 {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some(Message {
            title: format!("ZephyrFS: {phase}{}{others}", first.title),
            text: paragraphs.join("\n\n"),
            severity: first.severity,
            news,
        })
    }
}

fn describe(news: &News) -> String {
    let severity = news.severity.as_str().to_uppercase();
    let time = utc(news.at);
    match news.phase {
        Phase::Began => format!("{severity} at {time}\n{}\n{}", news.summary, news.advice),
        Phase::Lasts => format!("Still {severity} at {time}\n{}\n{}", news.summary, news.advice),
        Phase::Ended => format!("RESOLVED at {time}\n{}", news.summary),
    }
}

fn describe_answers(answers: &Answers) -> String {
    let lines = [
        format!("Can read: {}", answers.read),
        format!("Can store: {}", answers.store),
        format!("May fail: {}", answers.may_fail),
    ];
    lines.map(|line| one_line(&line)).join("\n")
}

/// Returns the news that a problem is over for these subjects.
pub(super) fn ending(kind: String, title: String, subjects: &[String], at: Timestamp) -> News {
    let names = first_names(subjects);
    let summary = if names.is_empty() {
        title.clone()
    } else {
        format!("{title}: {names}")
    };
    News {
        at,
        phase: Phase::Ended,
        kind,
        severity: Severity::Notice,
        title,
        summary: one_line(&summary),
        advice: String::new(),
    }
}

/// Keeps a name from adding lines to a message, or from filling it.
pub(super) fn one_line(text: &str) -> String {
    let is_break = |character: char| character.is_control() || matches!(character, '\u{2028}' | '\u{2029}');
    let mut line = text.replace(is_break, " ");
    if line.len() > MAX_LINE_BYTES {
        line.truncate(line.floor_char_boundary(MAX_LINE_BYTES));
        line.push('…');
    }
    line
}
