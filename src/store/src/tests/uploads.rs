//! Uploads from slow clients.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode, Uri};
use futures::{StreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};
use tonic::codegen::Service as _;
use zephyrfs_runtime::Random;
use zephyrfs_testkit::disks::Machine;

use super::{NoNetwork, id_of};
use crate::{Settings, embed};

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn slow_upload_continues_until_it_is_silent_for_two_minutes() {
    let mut api = api_of(Machine::new(1));
    let parts = stream::iter(["a", "b", "c"]).then(|part| async move {
        sleep(MINUTE).await;
        io::Result::Ok(part)
    });
    let body = Body::from_stream(parts.chain(stream::pending()));
    let request = Request::put(format!("/chunks/{}", id_of(b"abcd")))
        .body(body)
        .unwrap();
    let began = Instant::now();
    let response = timeout(MINUTE * 60, api.call(request)).await.unwrap().unwrap();
    assert_eq!(
        (response.status(), began.elapsed().as_secs()),
        (StatusCode::BAD_REQUEST, 300)
    );
}

/// Returns the routes of a node without a coordinator.
pub(crate) fn api_of(machine: Machine) -> axum::Router {
    let settings = Settings {
        id: None,
        data: machine.roots(),
        max_size: None,
        addresses: vec!["http://node".to_owned()],
        capabilities: HashMap::new(),
        heartbeat: None,
        scrub: MINUTE,
        disk_timeout: MINUTE,
        limits: crate::Limits::default(),
    };
    let coordinators = [Uri::from_static("http://coordinator")];
    let node = embed(
        settings,
        &coordinators,
        Arc::new(machine),
        Arc::new(NoNetwork),
        Random::default(),
    )
    .unwrap();
    node.routes
}
