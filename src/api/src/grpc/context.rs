//! Request metadata: idempotency key, freshness and deadline.

use std::fmt::Debug;
use std::net::IpAddr;
use std::time::Instant;

use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use zephyrfs_core::command::ReportOrder;
use zephyrfs_proto::following::{
    BACKUP_DUE_METADATA, DIRECTORY_METADATA, FOLLOW_CHANGES_METADATA, SEEN_IP_METADATA,
};
use zephyrfs_service::{InvalidField, News, NodeProcess, RequestContext, Scope, ServiceError};

use super::middleware::{ClientDeadline, Deadline};
use super::status::status;
use crate::freshness::{Parameter, parse_freshness};

/// Splits a request into its context and its message.
pub(super) fn accept<M: Debug>(request: Request<M>) -> Result<(RequestContext, M), Status> {
    let (metadata, extensions, message) = request.into_parts();
    let mut context = context(&metadata).map_err(|field| status(ServiceError::Invalid(field)))?;
    context.deadline = extensions.get::<Deadline>().map(|deadline| deadline.0);
    context.scope = extensions.get::<Scope>().cloned().unwrap_or_default();
    context.scope.describe(format_args!("{message:?}"));
    Ok((context, message))
}

/// Splits a request for a response stream into the client's deadline, if any, its scope and the message.
pub(super) fn accept_stream<M>(request: Request<M>) -> (Option<Instant>, Scope, M) {
    let (_, extensions, message) = request.into_parts();
    let deadline = extensions.get::<ClientDeadline>();
    let scope = extensions.get::<Scope>().cloned().unwrap_or_default();
    (deadline.and_then(|deadline| deadline.0), scope, message)
}

fn context(metadata: &MetadataMap) -> Result<RequestContext, InvalidField> {
    let parameter = |name| text(metadata, name).map(|value| Parameter { name, value });
    Ok(RequestContext {
        idempotency_key: text(metadata, "idempotency-key")?.map(str::to_owned),
        freshness: parse_freshness(
            parameter("consistency")?,
            parameter("at-least")?,
            parameter("max-staleness")?,
        )?,
        deadline: None,
        scope: Scope::default(),
        process: process(metadata)?,
    })
}

fn text<'a>(metadata: &'a MetadataMap, name: &str) -> Result<Option<&'a str>, InvalidField> {
    // Requests have few headers, so comparing all is faster than parsing and hashing the name.
    let mut values = metadata
        .as_ref()
        .iter()
        .filter_map(|(key, value)| (key.as_str() == name).then_some(value));
    let value = values.next();
    if values.next().is_some() {
        return Err(InvalidField::new(name, "must be given once"));
    }
    value
        .map(|value| {
            value
                .to_str()
                .map_err(|_| InvalidField::new(name, "must be printable ASCII"))
        })
        .transpose()
}

/// Reads what the process of a storage node says about itself.
pub(super) fn process(metadata: &MetadataMap) -> Result<Option<Box<NodeProcess>>, InvalidField> {
    let Some(incarnation) = text(metadata, "incarnation")? else {
        return Ok(None);
    };
    let number = |name| {
        text(metadata, name)?
            .map_or(Ok(0), str::parse::<u64>)
            .map_err(|_| InvalidField::new(name, "must be a whole number"))
    };
    Ok(Some(Box::new(NodeProcess {
        order: ReportOrder {
            incarnation: incarnation.to_owned(),
            sequence: number("sequence")?,
            last_removal: number("last-removal")?,
        },
        resumes: number("resumes")? > 0,
        is_stopping: number("stopping")? > 0,
        seen_index: number("seen-index")?,
        seen_time: number("seen-time")?,
    })))
}

/// Returns true if an inventory is complete only with a last page without chunks.
pub(super) fn has_end_marker(metadata: &MetadataMap) -> Result<bool, InvalidField> {
    match text(metadata, "end-marker")? {
        None | Some("0") => Ok(false),
        Some("1") => Ok(true),
        Some(_) => Err(InvalidField::new("end-marker", "must be 0 or 1")),
    }
}

/// Adds the mark of the state, for a node that remembers it.
pub(super) fn with_state_time<M>(mut response: tonic::Response<M>, time: Option<u64>) -> tonic::Response<M> {
    if let Some(time) = time {
        response.metadata_mut().insert("state-time", time.into());
    }
    response
}

/// Tells a node whether it has anything to learn or to fetch.
pub(super) fn with_news<M>(
    mut response: tonic::Response<M>,
    news: Option<News>,
    seen_ip: Option<IpAddr>,
) -> tonic::Response<M> {
    if let Some(News {
        version,
        is_backup_due,
        must_follow,
    }) = news
        && let Ok(version) = version.try_into()
    {
        response.metadata_mut().insert(DIRECTORY_METADATA, version);
        if let Some(Ok(ip)) = seen_ip.map(|ip| ip.to_canonical().to_string().try_into()) {
            response.metadata_mut().insert(SEEN_IP_METADATA, ip);
        }
        if is_backup_due {
            response.metadata_mut().insert(BACKUP_DUE_METADATA, 1.into());
        }
        if must_follow {
            response.metadata_mut().insert(FOLLOW_CHANGES_METADATA, 1.into());
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tonic::metadata::{AsciiMetadataValue, MetadataMap};
    use tonic::{Code, Request};
    use zephyrfs_core::units::AppliedIndex;

    use super::{Deadline, accept, context};
    use zephyrfs_service::Consistency;

    #[test]
    fn metadata_sets_the_context() {
        let mut request = Request::new(5);
        request
            .metadata_mut()
            .insert("idempotency-key", "k-1".parse().unwrap());
        request
            .metadata_mut()
            .insert("consistency", "local".parse().unwrap());
        request.metadata_mut().insert("at-least", "7".parse().unwrap());
        let deadline = Instant::now();
        request.extensions_mut().insert(Deadline(deadline));

        let (context, message) = accept(request).unwrap();
        assert_eq!(message, 5);
        assert_eq!(context.idempotency_key.as_deref(), Some("k-1"));
        assert_eq!(context.freshness.consistency, Consistency::Local);
        assert_eq!(context.freshness.at_least, Some(AppliedIndex::new(7)));
        assert_eq!(context.deadline, Some(deadline));
    }

    #[test]
    fn invalid_metadata_is_rejected_by_name() {
        let mut request = Request::new(());
        request
            .metadata_mut()
            .insert("consistency", "strong".parse().unwrap());
        let status = accept(request).unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(
            status.message(),
            "consistency: must be linearizable, leader or local"
        );

        let mut metadata = MetadataMap::new();
        metadata.append("at-least", "7".parse().unwrap());
        metadata.append("at-least", "8".parse().unwrap());
        assert_eq!(
            context(&metadata).unwrap_err().to_string(),
            "at-least: must be given once"
        );

        let mut metadata = MetadataMap::new();
        let bytes = AsciiMetadataValue::try_from(&b"\xff"[..]).unwrap();
        metadata.insert("idempotency-key", bytes);
        assert_eq!(
            context(&metadata).unwrap_err().to_string(),
            "idempotency-key: must be printable ASCII"
        );
    }
}
