//! A data version that exists only in tests. It contains each kind of change, so that upgrades to a later version are
//! tested before there is one: a new field of a command and of a row, a new command, and a row that changed incompatibly.

use serde::{Deserialize, Serialize};

use crate::effects::{Effects, Mutation};
use crate::response::Response;
use crate::row::{Fingerprint, RequestRow};
use crate::units::Timestamp;
use crate::view::{ReadSet, View};

/// Time that stands for "never" in this version.
pub(crate) const NEVER: Timestamp = Timestamp::from_millis(u64::MAX);

/// Stored forms of a remembered request. Earlier versions had no requests that are remembered forever.
#[derive(Serialize, Deserialize)]
#[serde(rename = "RequestForms@19")]
pub(crate) enum RequestForms {
    Expiring {
        fingerprint: Fingerprint,
        response: Response,
        expires_at: Timestamp,
        #[serde(default, rename = "note@19")]
        note: Option<String>,
    },
    #[serde(rename = "Permanent@19")]
    Permanent(Option<String>, Response, Fingerprint),
}

impl From<RequestRow> for RequestForms {
    fn from(row: RequestRow) -> Self {
        let RequestRow {
            fingerprint,
            response,
            expires_at,
            note,
        } = row;
        if expires_at == NEVER {
            return Self::Permanent(note, response, fingerprint);
        }
        Self::Expiring {
            fingerprint,
            response,
            expires_at,
            note,
        }
    }
}

impl From<RequestForms> for RequestRow {
    fn from(form: RequestForms) -> Self {
        let (fingerprint, response, expires_at, note) = match form {
            RequestForms::Expiring {
                fingerprint,
                response,
                expires_at,
                note,
            } => (fingerprint, response, expires_at, note),
            RequestForms::Permanent(note, response, fingerprint) => (fingerprint, response, NEVER, note),
        };
        Self {
            fingerprint,
            response,
            expires_at,
            note,
        }
    }
}

/// Deletes a remembered request, even if it has not expired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetRequest {
    /// Idempotency key of the request.
    pub key: String,
}

impl ForgetRequest {
    pub(crate) fn reads(&self) -> ReadSet {
        ReadSet {
            requests: vec![self.key.clone()],
            ..ReadSet::default()
        }
    }

    pub(crate) fn decide(&self, view: &View) -> Effects {
        let is_known = view.requests.contains_key(&self.key);
        let mutations = is_known.then(|| Mutation::DeleteRequest(self.key.clone()));
        Effects {
            mutations: mutations.into_iter().collect(),
            response: Response::Forgotten {
                requests: u64::from(is_known),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::command::Command;
    use crate::encoding::{Version, decode, encode};
    use crate::next_version::{ForgetRequest, NEVER};
    use crate::response::Response;
    use crate::row::{Fingerprint, RequestRow};
    use crate::units::Timestamp;

    #[test]
    fn rows_and_commands_need_the_next_version_only_for_what_is_new_in_it() {
        let row = |expires_at, note: Option<&str>| RequestRow {
            note: note.map(str::to_owned),
            ..RequestRow::new(
                Fingerprint::from_bytes([1; 32]),
                Response::FileDeleted,
                expires_at,
            )
        };
        let soon = Timestamp::from_millis(5);
        for (row, version) in [
            (row(soon, None), Version::FIRST),
            (row(soon, Some("note")), Version::NEXT_IN_TESTS),
            (row(NEVER, None), Version::NEXT_IN_TESTS),
            (row(NEVER, Some("note")), Version::NEXT_IN_TESTS),
        ] {
            let encoded = encode(&row).unwrap();
            assert_eq!(encoded.version, version, "{row:?}");
            assert_eq!(decode::<RequestRow>(&encoded.bytes, version).unwrap(), row);
        }
        let forget = Command::ForgetRequest(ForgetRequest { key: "k".to_owned() });
        assert_eq!(encode(&forget).unwrap().version, Version::NEXT_IN_TESTS);
    }
}
