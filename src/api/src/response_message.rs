//! Response messages of `coordinator.proto`. The REST API sends some of them as JSON.

/// A response that can report a domain error, in its fields `success` and `message`.
pub trait RejectionMessage {
    /// Builds the response to a request that failed with a domain error.
    fn rejection(message: String) -> Self;
}
