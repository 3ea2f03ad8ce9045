//! Routes for receivers of messages, scheduled mirrors, and mass changes of folders.

use std::time::Duration;

use zephyrfs_operations as op;

use crate::rest::api_error::ApiError;
use crate::rest::dto::{List, MassChangeRecord, MirrorRecord, ReceiverRecord, Success, whole_list};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};
use crate::rest::span::parse_span;

fn span(field: &str, text: &str) -> Result<Duration, ApiError> {
    let invalid = || {
        ApiError::invalid(format!(
            "{field}: must be a duration of up to a year, such as 10m"
        ))
    };
    parse_span(text).ok_or_else(invalid)
}

impl Handler for op::AddReceiver {
    async fn handle(mut call: Call) -> ApiResult<ReceiverRecord> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let interval = body.interval.as_deref().map(|text| span("interval", text));
        let monitoring = &call.service().monitoring;
        let added = monitoring.add_receiver(body, interval.transpose()?, context);
        respond(added.await, |receiver| receiver)
    }
}

impl Handler for op::ListReceivers {
    async fn handle(call: Call) -> ApiResult<List<ReceiverRecord>> {
        let context = call.read_context()?;
        let result = call.service().monitoring.list_receivers(context).await;
        respond(result, whole_list)
    }
}

impl Handler for op::RemoveReceiver {
    async fn handle(call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let removed = call.service().monitoring.remove_receiver(&id, context).await;
        respond(removed, |()| Success::new("Receiver removed"))
    }
}

impl Handler for op::TestReceiver {
    async fn handle(call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let sent = call.service().monitoring.test_receiver(&id, context).await;
        respond(sent, |()| Success::new("Test message sent"))
    }
}

impl Handler for op::AnnounceMirror {
    async fn handle(mut call: Call) -> ApiResult<MirrorRecord> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let period = span("period", &body.period)?;
        let announced = call.service().monitoring.announce_mirror(body, period, context);
        respond(announced.await, |mirror| mirror)
    }
}

impl Handler for op::ListMirrors {
    async fn handle(call: Call) -> ApiResult<List<MirrorRecord>> {
        let context = call.read_context()?;
        let result = call.service().monitoring.list_mirrors(context).await;
        respond(result, whole_list)
    }
}

impl Handler for op::ForgetMirror {
    async fn handle(call: Call) -> ApiResult<Success> {
        let folder = call.query().one("folder")?.unwrap_or_default();
        let context = call.write_context()?;
        let forgotten = call.service().monitoring.forget_mirror(folder, context).await;
        respond(forgotten, |()| Success::new("Mirror forgotten"))
    }
}

impl Handler for op::ListMassChanges {
    async fn handle(call: Call) -> ApiResult<List<MassChangeRecord>> {
        let folder = call.query().one("folder")?.unwrap_or_default();
        let context = call.read_context()?;
        let result = call.service().health.mass_changes(folder, context).await;
        respond(result, whole_list)
    }
}
