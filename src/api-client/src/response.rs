//! Interpretation of HTTP responses: a result, or an error with the reason given by the coordinator.

use reqwest::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::ClientError;
use crate::cause::Cause;

/// Maximum length of the quote from a response that is not JSON, in characters.
const MAX_QUOTED: usize = 200;

/// Successful response of the REST API.
#[derive(Debug)]
pub struct ApiResponse {
    /// The endpoint that sent it.
    pub(crate) url: String,
    /// An earlier attempt may have taken effect, whatever this response says about single files.
    pub(crate) follows_unknown_outcome: bool,
    /// The unmodified JSON.
    pub body: Value,
    /// Stands in for `body` if the request is for a list.
    pub(crate) text: Option<Vec<u8>>,
}

/// Fields that describe a failure. Responses of operations have a `message`, all other errors have `error` and
/// `details`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FailureBody {
    success: Option<bool>,
    message: Option<String>,
    error: Option<String>,
    details: Option<String>,
}

impl ApiResponse {
    /// Decodes a response of `url`.
    ///
    /// # Errors
    /// `Rejected` or `InvalidResponse`. The caller must handle retryable statuses first.
    pub(crate) fn new(url: String, status: StatusCode, body: &[u8]) -> Result<Self, ClientError> {
        let json = serde_json::from_slice::<Value>(body);
        let failure = json
            .as_ref()
            .ok()
            .and_then(|value| FailureBody::deserialize(value).ok());
        let failed = failure.as_ref().and_then(|failure| failure.success) == Some(false);
        if !status.is_success() || failed {
            let reason = explanation(failure.as_ref(), status, body);
            let name = failure.and_then(|failure| failure.error);
            return Err(ClientError::Rejected {
                status,
                reason,
                url,
                cause: name.as_deref().and_then(Cause::named),
            });
        }
        match json {
            Ok(body) => Ok(Self {
                url,
                follows_unknown_outcome: false,
                text: None,
                body,
            }),
            Err(error) => Err(ClientError::InvalidResponse {
                url,
                problem: format!("not JSON: {error}"),
            }),
        }
    }

    pub(crate) const fn undecoded(url: String, text: Vec<u8>) -> Self {
        Self {
            url,
            follows_unknown_outcome: false,
            body: Value::Null,
            text: Some(text),
        }
    }

    /// Returns the endpoint that sent it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Replaces the body, for example with one that combines several responses.
    pub fn with_body(self, body: Value) -> Self {
        Self { body, ..self }
    }

    /// Decodes the body as `T`.
    ///
    /// # Errors
    /// `InvalidResponse` if that fails.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        T::deserialize(&self.body).map_err(|error| self.invalid(&error))
    }

    /// Like [`Self::read`], if the request may have been for a list. It is separate because it compiles a second decoder for `T`.
    pub(crate) fn read_list<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        match &self.text {
            Some(text) => serde_json::from_slice(text).map_err(|error| self.invalid(&error)),
            None => self.read(),
        }
    }

    fn invalid(&self, error: &serde_json::Error) -> ClientError {
        ClientError::InvalidResponse {
            url: self.url.clone(),
            problem: error.to_string(),
        }
    }
}

/// Returns the cause that the body of a failure names.
pub(crate) fn cause_of(body: &[u8]) -> Option<Cause> {
    let failure: FailureBody = serde_json::from_slice(body).ok()?;
    Cause::named(&failure.error?)
}

/// Returns the reason of a failure: the coordinator's message, or else the status with a quote from the body.
pub(crate) fn explain(status: StatusCode, body: &[u8]) -> String {
    let failure = serde_json::from_slice(body).ok();
    explanation(failure.as_ref(), status, body)
}

fn explanation(failure: Option<&FailureBody>, status: StatusCode, body: &[u8]) -> String {
    let text = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let reason = failure.and_then(|failure| {
        text(&failure.message).or_else(|| match (text(&failure.error), text(&failure.details)) {
            (Some(error), Some(details)) => Some(format!("{error}: {details}")),
            (error, details) => error.or(details),
        })
    });
    reason.unwrap_or_else(|| {
        let quoted: String = String::from_utf8_lossy(body)
            .trim()
            .chars()
            .take(MAX_QUOTED)
            .collect();
        let name = status.canonical_reason().unwrap_or("unknown status");
        if quoted.is_empty() {
            name.to_owned()
        } else {
            format!("{name}: {quoted}")
        }
    })
}

#[cfg(test)]
mod tests {
    use reqwest::StatusCode;

    use super::{ApiResponse, explain};
    use crate::error::ClientError;

    fn response(status: u16, body: &str) -> Result<ApiResponse, ClientError> {
        ApiResponse::new(
            "http://h".to_owned(),
            StatusCode::from_u16(status).unwrap(),
            body.as_bytes(),
        )
    }

    #[test]
    fn rejections_are_recognized_by_status_or_body() {
        for (status, body, expected) in [
            (
                404,
                r#"{"success":false,"message":"no such file"}"#,
                "no such file",
            ),
            (
                404,
                r#"{"error":"node not found","details":"node-1"}"#,
                "node not found: node-1",
            ),
            (200, r#"{"success":false,"message":"no"}"#, "no"),
            (500, "", "Internal Server Error"),
            (307, "", "Temporary Redirect"),
        ] {
            let error = response(status, body).unwrap_err();
            assert!(
                matches!(&error, ClientError::Rejected { status: received, reason, .. }
                    if received.as_u16() == status && reason == expected),
                "{status} {body}: {error:?}"
            );
        }
        assert!(matches!(
            response(200, "<html>"),
            Err(ClientError::InvalidResponse { .. })
        ));
        assert!(response(201, r#"{"success":true,"message":""}"#).is_ok());
        assert!(response(200, r#"{"items":[]}"#).is_ok());
    }

    #[test]
    fn failure_reason_is_the_message_of_the_coordinator() {
        let text = |body: &str| explain(StatusCode::BAD_GATEWAY, body.as_bytes());
        assert_eq!(text(r#"{"message":"m","error":"e"}"#), "m");
        assert_eq!(text(r#"{"message":"","error":"e","details":"d"}"#), "e: d");
        assert_eq!(text(r#"{"error":"e"}"#), "e");
        assert_eq!(text(" a\nb "), "Bad Gateway: a\nb");
        assert_eq!(text(""), "Bad Gateway");
        assert!(text(&"x".repeat(100_000)).len() < 300);
    }

    #[test]
    fn response_with_unexpected_fields_is_invalid() {
        let error = response(200, r#"{"items":3}"#)
            .unwrap()
            .read::<Vec<String>>()
            .unwrap_err();
        assert!(
            error.to_string().starts_with("invalid response from http://h: "),
            "{error}"
        );
    }
}
