//! Rejects messages with too many fields before they are decoded. Two bytes on the wire can become a chunk description
//! of dozens of bytes, or a string with its own allocation, before any limit on chunks or strings is checked.
//!
//! Also rejects messages that do not arrive completely in time, because they use memory that all requests share.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::Uri;
use http_body::{Frame, SizeHint};
use pin_project_lite::pin_project;
use prost::{DecodeError, Message as _};
use prost_types::field_descriptor_proto::Label;
use prost_types::{FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::field_counter::{FieldCounter, TooManyFields};
use super::memory::{StreamMemory, TrackedBody};

/// Request schemas of all RPCs, by path.
#[derive(Debug, Clone)]
pub(in crate::grpc) struct RpcSchemas(Arc<HashMap<String, RpcSchema>>);

/// Request schema of an RPC.
#[derive(Debug)]
struct RpcSchema {
    /// Field names by number.
    fields: HashMap<u64, String>,
    /// Numbers of the fields whose messages have repeated fields of their own.
    nested: Vec<u64>,
    /// The client sends a stream of messages.
    is_stream: bool,
}

impl RpcSchemas {
    /// Reads the schemas of the public API.
    ///
    /// # Errors
    /// If the compiled-in descriptors cannot be read: a defect of the build.
    pub(in crate::grpc) fn load() -> Result<Self, DecodeError> {
        let FileDescriptorSet { file } = FileDescriptorSet::decode(zephyrfs_proto::FILE_DESCRIPTOR_SET)?;
        Ok(Self(Arc::new(file.iter().flat_map(schemas_by_path).collect())))
    }

    /// Returns true if clients send a stream of messages to this path.
    pub(in crate::grpc) fn is_stream(&self, path: &str) -> bool {
        self.0.get(path).is_some_and(|rpc| rpc.is_stream)
    }

    fn field_name(&self, path: &str, number: u64) -> String {
        let name = self.0.get(path).and_then(|rpc| rpc.fields.get(&number));
        name.cloned().unwrap_or_else(|| format!("field {number}"))
    }
}

fn schemas_by_path(file: &FileDescriptorProto) -> Vec<(String, RpcSchema)> {
    let package = format!(".{}.", file.package());
    let fields_of = |type_name: &str| {
        let name = type_name.strip_prefix(&package);
        let message = file
            .message_type
            .iter()
            .find(|message| name == Some(message.name()));
        let fields = message.map(|message| message.field.as_slice());
        fields.unwrap_or_default().iter()
    };
    let number = |field: &FieldDescriptorProto| u64::try_from(field.number()).ok();
    let has_repeated_fields = |field: &&FieldDescriptorProto| {
        fields_of(field.type_name()).any(|field| field.label() == Label::Repeated)
    };
    let rpcs = file
        .service
        .iter()
        .flat_map(|service| service.method.iter().map(move |method| (service, method)));
    rpcs.map(|(service, method)| {
        let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
        let rpc = RpcSchema {
            fields: fields_of(method.input_type())
                .filter_map(|field| Some((number(field)?, field.name().to_owned())))
                .collect(),
            nested: fields_of(method.input_type())
                .filter(has_repeated_fields)
                .filter_map(number)
                .collect(),
            is_stream: method.client_streaming(),
        };
        (path, rpc)
    })
    .collect()
}

pin_project! {
    /// A request body that ends with an error if a message has too many fields or does not arrive in time.
    pub(in crate::grpc) struct CheckedBody {
        #[pin]
        body: TrackedBody,
        counter: FieldCounter,
        schemas: RpcSchemas,
        uri: Uri,
        timeout: Duration,
        // Deadline of a message that has arrived partly.
        deadline: Option<Pin<Box<Sleep>>>,
        messages: Option<StreamMemory>,
    }
}

impl RpcSchemas {
    /// Checks the body of a request to `uri`. Each message may take `timeout` from its first to its last byte. For a
    /// stream, `messages` records the length of each message.
    pub(in crate::grpc) fn check(
        self,
        uri: Uri,
        body: TrackedBody,
        timeout: Duration,
        messages: Option<StreamMemory>,
    ) -> CheckedBody {
        let nested = self.0.get(uri.path()).map(|rpc| rpc.nested.clone());
        CheckedBody {
            body,
            counter: FieldCounter::with_nested(nested.unwrap_or_default()),
            schemas: self,
            uri,
            timeout,
            deadline: None,
            messages,
        }
    }
}

impl http_body::Body for CheckedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.project();
        let Poll::Ready(frame) = this.body.poll_frame(context) else {
            if !this.counter.is_in_message() {
                return Poll::Pending;
            }
            // The time runs only while the handler waits for the rest: bytes that are not read cannot arrive.
            let timeout = *this.timeout;
            let deadline = this.deadline.get_or_insert_with(|| Box::pin(sleep(timeout)));
            return deadline
                .as_mut()
                .poll(context)
                .map(|()| Some(Err(unfinished(timeout))));
        };
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(TooManyFields { field, allowed }) = this.counter.push(data, |bytes| {
                *this.deadline = None;
                if let Some(messages) = this.messages {
                    // At most the number of received bytes, so it fits.
                    messages.record(bytes as usize);
                }
            })
        {
            let name = this.schemas.field_name(this.uri.path(), field);
            return Poll::Ready(Some(Err(Status::resource_exhausted(format!(
                "{name}: too many fields; a message of this length may have {allowed}"
            )))));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(super) fn unfinished(timeout: Duration) -> Status {
    Status::unavailable(format!(
        "a message did not arrive completely within {} s; it changed nothing, send it again",
        timeout.as_secs()
    ))
}
