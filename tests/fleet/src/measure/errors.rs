//! Errors by operation and code, each with its count and latest message.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use crate::operation::Operation;

/// Maximum number of characters kept of a message.
const MESSAGE_LIMIT: usize = 300;

/// Kind of an error: the name of a gRPC code, or one of the constants below.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct ErrorKind(&'static str);

impl ErrorKind {
    /// A response with `success = false`.
    pub const REFUSED: ErrorKind = ErrorKind("REFUSED");
    /// No response: the connection could not be opened, or broke.
    pub const CONNECTION: ErrorKind = ErrorKind("CONNECTION");
    /// A response that violates the API contract.
    pub const BAD_REPLY: ErrorKind = ErrorKind("BAD_REPLY");

    /// Returns the kind for a gRPC code.
    #[must_use]
    pub fn of_code(code: tonic::Code) -> Self {
        use tonic::Code;
        ErrorKind(match code {
            Code::Ok => "OK",
            Code::Cancelled => "CANCELLED",
            Code::Unknown => "UNKNOWN",
            Code::InvalidArgument => "INVALID_ARGUMENT",
            Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
            Code::NotFound => "NOT_FOUND",
            Code::AlreadyExists => "ALREADY_EXISTS",
            Code::PermissionDenied => "PERMISSION_DENIED",
            Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
            Code::FailedPrecondition => "FAILED_PRECONDITION",
            Code::Aborted => "ABORTED",
            Code::OutOfRange => "OUT_OF_RANGE",
            Code::Unimplemented => "UNIMPLEMENTED",
            Code::Internal => "INTERNAL",
            Code::Unavailable => "UNAVAILABLE",
            Code::DataLoss => "DATA_LOSS",
            Code::Unauthenticated => "UNAUTHENTICATED",
        })
    }

    /// Returns the name used in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.0
    }
}

/// Error counts by operation and kind. The size is bounded by the number of combinations.
#[derive(Clone, Debug, Default)]
pub struct ErrorTable(BTreeMap<(Operation, ErrorKind), (u64, String)>);

/// One row of the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ErrorLine {
    /// Operation that failed.
    #[serde(serialize_with = "operation_name")]
    pub operation: Operation,
    /// gRPC code or other kind of error.
    pub code: ErrorKind,
    /// Number of errors.
    pub count: u64,
    /// Latest message.
    pub last_message: String,
}

fn operation_name<S: Serializer>(operation: &Operation, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(operation.name())
}

impl ErrorTable {
    /// Adds an error.
    pub fn record(&mut self, operation: Operation, kind: ErrorKind, message: &str) {
        let (count, last) = self.0.entry((operation, kind)).or_default();
        *count += 1;
        last.clear();
        last.extend(message.chars().take(MESSAGE_LIMIT));
    }

    /// Adds the errors of another table.
    pub fn merge(&mut self, other: &ErrorTable) {
        for (key, (count, message)) in &other.0 {
            let (total, last) = self.0.entry(*key).or_default();
            *total += count;
            last.clone_from(message);
        }
    }

    /// Returns the total number of errors.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.values().map(|(count, _)| count).sum()
    }

    /// Returns the rows, ordered by operation and code.
    #[must_use]
    pub fn lines(&self) -> Vec<ErrorLine> {
        let line = |(key, value): (&(Operation, ErrorKind), &(u64, String))| ErrorLine {
            operation: key.0,
            code: key.1,
            count: value.0,
            last_message: value.1.clone(),
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{ErrorKind, ErrorTable};
    use crate::operation::Operation;

    #[test]
    fn errors_are_counted_with_their_latest_message() {
        let mut table = ErrorTable::default();
        let unavailable = ErrorKind::of_code(tonic::Code::Unavailable);
        table.record(Operation::RegisterFile, unavailable, "first");
        table.record(Operation::RegisterFile, unavailable, &"x".repeat(1000));
        let mut other = ErrorTable::default();
        other.record(Operation::RegisterFile, unavailable, "third");
        other.record(Operation::NodeHeartbeat, ErrorKind::REFUSED, "unknown node");
        table.merge(&other);
        assert_eq!(table.total(), 4);
        let lines = table.lines();
        assert_eq!(lines.len(), 2);
        assert_eq!((lines[1].code.name(), lines[1].count), ("UNAVAILABLE", 3));
        assert_eq!(lines[1].last_message, "third");
    }
}
