//! Reasons why a request fails. Both APIs use the names of S3.

use std::fmt::Display;

use axum::http::StatusCode;
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::{Extension, Json};
use zephyrfs_client::{Cause, ClientError, SpoolError};
use zephyrfs_runtime::Throttle;
use zephyrfs_server::http::ForeignHost;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    AccessDenied,
    BadDigest,
    BucketNotEmpty,
    EntityTooLarge,
    EntityTooSmall,
    IncompleteBody,
    InsufficientStorage,
    InternalError,
    InvalidAccessKeyId,
    InvalidArgument,
    InvalidBucketName,
    InvalidBucketState,
    InvalidDigest,
    InvalidObjectState,
    InvalidPart,
    InvalidPartOrder,
    InvalidPolicyDocument,
    InvalidRange,
    InvalidRequest,
    InvalidRetentionPeriod,
    InvalidTag,
    KeyTooLongError,
    MalformedPOSTRequest,
    MalformedXML,
    MetadataTooLarge,
    MethodNotAllowed,
    NoSuchBucket,
    NoSuchBucketPolicy,
    NoSuchCORSConfiguration,
    NoSuchKey,
    NoSuchLifecycleConfiguration,
    NoSuchObjectLockConfiguration,
    NoSuchPublicAccessBlockConfiguration,
    NoSuchTagSet,
    NoSuchUpload,
    NoSuchVersion,
    NoSuchWebsiteConfiguration,
    NotImplemented,
    ObjectLockConfigurationNotFoundError,
    OperationAborted,
    OwnershipControlsNotFoundError,
    PreconditionFailed,
    ReplicationConfigurationNotFoundError,
    RequestTimeTooSkewed,
    RequestTimeout,
    ServerSideEncryptionConfigurationNotFoundError,
    ServiceUnavailable,
    SignatureDoesNotMatch,
    SlowDown,
    Unauthenticated,
    VisitorTrafficExceeded,
    XAmzContentSHA256Mismatch,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    pub(crate) code: Code,
    pub(crate) message: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    /// The message is made of sentences that a page can show as they are.
    is_for_people: bool,
    /// The coordinator's reason for a refusal.
    pub(crate) cause: Option<Cause>,
}

impl Code {
    pub(crate) fn with(self, message: impl Display) -> Failure {
        Failure {
            code: self,
            message: message.to_string(),
            headers: Vec::new(),
            is_for_people: false,
            cause: None,
        }
    }

    /// Like [`Self::with`], for sentences that a page can show as they are.
    pub(crate) fn tell(self, sentences: impl Display) -> Failure {
        Failure {
            is_for_people: true,
            ..self.with(sentences)
        }
    }

    pub(crate) fn fail<T>(self, message: impl Display) -> Result<T> {
        Err(self.with(message))
    }

    pub(crate) const fn status(self) -> StatusCode {
        match self {
            Self::Unauthenticated => StatusCode::UNAUTHORIZED,
            Self::AccessDenied
            | Self::InvalidAccessKeyId
            | Self::InvalidObjectState
            | Self::RequestTimeTooSkewed
            | Self::SignatureDoesNotMatch => StatusCode::FORBIDDEN,
            Self::NoSuchBucket
            | Self::NoSuchBucketPolicy
            | Self::NoSuchCORSConfiguration
            | Self::NoSuchKey
            | Self::NoSuchLifecycleConfiguration
            | Self::NoSuchObjectLockConfiguration
            | Self::NoSuchPublicAccessBlockConfiguration
            | Self::NoSuchTagSet
            | Self::NoSuchUpload
            | Self::NoSuchVersion
            | Self::NoSuchWebsiteConfiguration
            | Self::ObjectLockConfigurationNotFoundError
            | Self::OwnershipControlsNotFoundError
            | Self::ReplicationConfigurationNotFoundError
            | Self::ServerSideEncryptionConfigurationNotFoundError => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::BucketNotEmpty | Self::InvalidBucketState | Self::OperationAborted => StatusCode::CONFLICT,
            Self::PreconditionFailed => StatusCode::PRECONDITION_FAILED,
            Self::InvalidRange => StatusCode::RANGE_NOT_SATISFIABLE,
            Self::VisitorTrafficExceeded => StatusCode::TOO_MANY_REQUESTS,
            Self::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotImplemented => StatusCode::NOT_IMPLEMENTED,
            Self::ServiceUnavailable | Self::SlowDown => StatusCode::SERVICE_UNAVAILABLE,
            Self::InsufficientStorage => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::BAD_REQUEST,
        }
    }
}

impl Failure {
    pub(crate) fn internal(error: impl Display) -> Self {
        Code::InternalError.with(error)
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: impl Display) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Converts the error of a transfer, in whose course the SDK makes requests of its own.
    pub(crate) fn of_transfer(error: ClientError) -> Self {
        match error.status() {
            // The key has changed in the middle of the body. A new attempt gets the new one.
            _ if matches!(error.cause(), Some(Cause::StaleKey | Cause::PlainRefused)) => Self {
                cause: error.cause(),
                ..Code::ServiceUnavailable.with(error)
            },
            _ if error.cause().is_some_and(Cause::is_rule) => error.into(),
            _ if error.cause() == Some(Cause::NotLockable) => error.into(),
            // These are not about the client's file: an upload has ended or lacks copies. Clients must try again.
            Some(StatusCode::NOT_FOUND | StatusCode::CONFLICT) => Code::ServiceUnavailable.with(error),
            _ => error.into(),
        }
    }

    /// Says what has happened to a person who knows neither the API nor the parts of the network.
    pub(crate) fn for_people(&self) -> String {
        let sentences = match self.code {
            _ if self.is_for_people => &self.message,
            _ if self.cause == Some(Cause::HistoryFull) => {
                "Deleted files and earlier versions have used up their space, so deleting files does not help. Wait until they expire, or ask the operator of the network to purge them or to give them more space."
            }
            Code::Unauthenticated => {
                "This sign-in or link is not valid any more. Ask the person who gave it to you for a new one."
            }
            Code::AccessDenied => "You are not allowed to do this here.",
            Code::NoSuchKey => "This file does not exist any more.",
            Code::PreconditionFailed => "Another file has this name now.",
            Code::EntityTooLarge => {
                "The file is larger than the space that is left for it. Delete other files, or ask for more space."
            }
            Code::InsufficientStorage => {
                "There is not enough space. Delete some files, or ask the operator of the network for more."
            }
            Code::InvalidObjectState => {
                "This file cannot be opened or replaced here. It is probably encrypted with a key that this site does not have."
            }
            Code::ServiceUnavailable | Code::SlowDown | Code::InternalError => {
                "The storage network cannot do this at the moment. Try again in a few minutes."
            }
            Code::BadDigest | Code::IncompleteBody | Code::RequestTimeout => {
                "The file did not arrive intact, so it was not stored."
            }
            _ => return format!("That did not work: {}.", self.message),
        };
        sentences.to_owned()
    }

    pub(crate) const fn concerns_operator(&self) -> bool {
        matches!(
            self.code,
            Code::InternalError | Code::ServiceUnavailable | Code::InsufficientStorage | Code::SlowDown
        )
    }

    pub(crate) fn respond(mut self, status: StatusCode, body: impl IntoResponse) -> Response {
        let headers = std::mem::take(&mut self.headers);
        (status, AppendHeaders(headers), Extension(self), body).into_response()
    }
}

/// Turns the lack of a file into `None`.
pub(crate) fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Failure {
            code: Code::NoSuchKey,
            ..
        }) => Ok(None),
        result => result.map(Some),
    }
}

/// Tells the operator about a refused host name, because S3 clients often show only the status.
pub(crate) fn log_refused_host(remedy: &str) {
    static THROTTLE: Throttle = Throttle::new(std::time::Duration::from_secs(60));
    if THROTTLE.allows(zephyrfs_runtime::clock::now()) {
        tracing::warn!(remedy, "Host name refused");
    }
}

impl From<ForeignHost> for Failure {
    fn from(ForeignHost(name): ForeignHost) -> Self {
        let remedy = format!(
            "without authentication, the gateway does not answer under the name {name:.253}; \
             to allow it, start the gateway with --allow-host {name:.253} (GATEWAY_ALLOW_HOSTS)"
        );
        log_refused_host(&remedy);
        Code::AccessDenied.tell(remedy)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::FileRefused {
                status: StatusCode::PAYLOAD_TOO_LARGE,
                reason,
                ..
            } => Code::EntityTooLarge.with(reason),
            ClientError::Rejected {
                status,
                reason,
                cause,
                ..
            }
            | ClientError::FileRefused {
                status,
                reason,
                cause,
            } => Self {
                cause,
                ..code_of_rejection(status, cause).with(reason)
            },
            ClientError::Spool(SpoolError::Full) => {
                Code::SlowDown.with("slow transfers fill the gateway's --spool-size; retry later")
            }
            ClientError::Spool(SpoolError::Io(error)) => {
                Code::SlowDown.with(format!("the gateway cannot use its TMPDIR: {error}"))
            }
            ClientError::NoTrafficForVisitors => Code::VisitorTrafficExceeded.tell(
                "This month's traffic for public files and links is used up. Try again next month, or ask the \
                 file's owner for another way to get it.",
            ),
            error @ ClientError::IdMismatch(_) => Code::BadDigest.with(error),
            error @ ClientError::TooFewCopies { .. } => Code::ServiceUnavailable.with(format!(
                "{error} (a network with one node needs a policy with --copies 1)"
            )),
            ClientError::Unsupported(reason) => {
                Code::InvalidObjectState.with(format!("the gateway cannot read this: {reason}"))
            }
            error @ ClientError::CoordinatorTooOld { .. } => Self {
                cause: error.cause(),
                ..Code::ServiceUnavailable.with(error)
            },
            error => Code::ServiceUnavailable.with(error),
        }
    }
}

fn code_of_rejection(status: StatusCode, cause: Option<Cause>) -> Code {
    match status.as_u16() {
        _ if cause == Some(Cause::FileEncrypted) => Code::InvalidObjectState,
        _ if cause == Some(Cause::NoFolder) => Code::NoSuchBucket,
        _ if cause == Some(Cause::NotLockable) => Code::InvalidRequest,
        401 => Code::Unauthenticated,
        403 => Code::AccessDenied,
        404 => Code::NoSuchKey,
        409 => Code::OperationAborted,
        412 => Code::PreconditionFailed,
        429 => Code::SlowDown,
        // The coordinator has one status for full and for absent nodes. Clients must retry after an outage.
        507 if cause == Some(Cause::NoActiveNodes) => Code::ServiceUnavailable,
        507 => Code::InsufficientStorage,
        400..500 => Code::InvalidArgument,
        _ => Code::InternalError,
    }
}

impl Failure {
    /// Returns the body of an error of the HTTP API.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "error": format!("{:?}", self.code),
            "details": self.message,
            "for_people": self.for_people(),
        })
    }
}

impl IntoResponse for Failure {
    fn into_response(mut self) -> Response {
        let body = Json(self.to_json());
        if self.code == Code::Unauthenticated {
            self = self.with_header("www-authenticate", "Bearer");
        }
        let status = if self.code == Code::EntityTooLarge {
            StatusCode::PAYLOAD_TOO_LARGE
        } else {
            self.code.status()
        };
        self.respond(status, body)
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_client::{ClientError, StatusCode};
    use zephyrfs_proto::coordinator::Refusal;

    use super::{Code, Failure, SpoolError};

    const RESOURCE_EXHAUSTED: i32 = 8;

    #[test]
    fn rejections_get_the_codes_of_s3() {
        for (status, reason, code) in [
            (400, "id: must not be empty", Code::InvalidArgument),
            (401, "no token", Code::Unauthenticated),
            (403, "outside of the prefix", Code::AccessDenied),
            (404, "file a not found", Code::NoSuchKey),
            (409, "too few copies", Code::OperationAborted),
            (412, "file changed", Code::PreconditionFailed),
            (429, "too many requests", Code::SlowDown),
            (500, "the request failed", Code::InternalError),
            (507, "the quota is exceeded", Code::InsufficientStorage),
        ] {
            let error = ClientError::Rejected {
                status: StatusCode::from_u16(status).unwrap(),
                reason: reason.to_owned(),
                url: "http://coordinator".to_owned(),
                cause: None,
            };
            assert_eq!(Failure::from(error).code, code, "{status} {reason}");
        }
    }

    #[test]
    fn upload_that_has_ended_or_lacks_space_is_worth_a_retry() {
        let refused = |status| ClientError::Rejected {
            status,
            reason: "the reason".to_owned(),
            url: "http://coordinator".to_owned(),
            cause: None,
        };
        for (error, code) in [
            (refused(StatusCode::NOT_FOUND), Code::ServiceUnavailable),
            (refused(StatusCode::CONFLICT), Code::ServiceUnavailable),
            (refused(StatusCode::PRECONDITION_FAILED), Code::PreconditionFailed),
            (refused(StatusCode::FORBIDDEN), Code::AccessDenied),
            (ClientError::Spool(SpoolError::Full), Code::SlowDown),
            (
                ClientError::CoordinatorTooOld {
                    problem: String::new(),
                },
                Code::ServiceUnavailable,
            ),
        ] {
            let description = format!("{error:?}");
            assert_eq!(Failure::of_transfer(error).code, code, "{description}");
        }
    }

    #[test]
    fn absent_nodes_are_an_outage_and_full_nodes_are_not() {
        for (cause, code) in [
            ("no active nodes", Code::ServiceUnavailable),
            ("nodes full", Code::InsufficientStorage),
        ] {
            let refusal = Refusal {
                code: RESOURCE_EXHAUSTED,
                error: "no node has room".to_owned(),
                cause: cause.to_owned(),
                ..Refusal::default()
            };
            assert_eq!(
                Failure::from(ClientError::of_refusal(refusal)).code,
                code,
                "{cause}"
            );
        }
    }

    #[test]
    fn page_under_a_foreign_name_shows_the_remedy() {
        let failure = Failure::from(super::ForeignHost("nas.fritz.box".to_owned()));
        assert!(failure.for_people().contains("--allow-host nas.fritz.box"));
    }

    #[test]
    fn full_history_does_not_advise_deleting_files() {
        let error = ClientError::Rejected {
            status: StatusCode::INSUFFICIENT_STORAGE,
            reason: String::new(),
            url: String::new(),
            cause: Some(super::Cause::HistoryFull),
        };
        let advice = Failure::from(error).for_people();
        assert!(advice.contains("deleting files does not help"), "{advice}");
    }
}
