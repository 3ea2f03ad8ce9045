//! Tells a rollout when it may stop the next node.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderValue;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_runtime::{Throttle, clock};

use crate::node::Node;

/// Header of the response to `/live`, which identifies the process.
pub(crate) const INSTANCE_HEADER: &str = "zephyrfs-instance";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The conditions of `/ready`, apart from the disks. Each stays met, so an outage of DNS or of the coordinators blocks no rollout.
pub(crate) struct Readiness {
    node: Arc<Node>,
    instance: HeaderValue,
    address_problem: Mutex<Option<String>>,
}

impl Readiness {
    pub(crate) fn new(node: Arc<Node>, instance: u64) -> Self {
        Self {
            node,
            instance: instance.into(),
            address_problem: Mutex::default(),
        }
    }

    pub(crate) fn instance(&self) -> HeaderValue {
        self.instance.clone()
    }

    /// Returns the reason why others cannot use the node yet.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.node.news().borrow().registration == 0 {
            return Some("no coordinator has accepted a heartbeat yet".to_owned());
        }
        self.address_problem.lock().clone()
    }

    /// Makes the node unready at once. The returned work ends that when `url` has led to this process for `dns_ttl`.
    ///
    /// One correct answer is not enough: other machines may have cached the previous address just before it.
    pub(crate) fn require_address(
        self: Arc<Self>,
        url: String,
        dns_ttl: Duration,
    ) -> impl Future<Output = ()> {
        self.set_address_problem(Some(format!("{url} was not tested yet")));
        async move {
            let warnings = Throttle::new(LOG_INTERVAL);
            let began = Instant::now();
            let mut correct_since = None;
            loop {
                let problem = if let Err(error) = self.check(&url).await {
                    correct_since = None;
                    let error = root_cause(&*error);
                    if began.elapsed() > dns_ttl * 2 && warnings.allows(clock::now()) {
                        tracing::warn!(
                            address = url,
                            error,
                            "The node is not ready, because it cannot reach itself; check --advertise and DNS"
                        );
                    }
                    format!("{url} does not lead to this node: {error}")
                } else if correct_since.get_or_insert_with(Instant::now).elapsed() < dns_ttl {
                    format!("DNS caches may still have an earlier address for {url}")
                } else {
                    break;
                };
                self.set_address_problem(Some(problem));
                sleep(CHECK_INTERVAL).await;
            }
            tracing::info!(address = url, "Others can reach this node under its name");
            self.set_address_problem(None);
        }
    }

    fn set_address_problem(&self, problem: Option<String>) {
        *self.address_problem.lock() = problem;
    }

    /// Each check has its own client, so that it resolves the name again.
    async fn check(&self, url: &str) -> Result<(), Box<dyn Error + Send + Sync>> {
        // The request contains no secret, and the header identifies the server.
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(zephyrfs_tls::unverified()?)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .timeout(CHECK_TIMEOUT)
            .build()?;
        let live = format!("{}/live", url.trim_end_matches('/'));
        let response = client.get(live).send().await?;
        if response.headers().get(INSTANCE_HEADER) == Some(&self.instance) {
            Ok(())
        } else {
            Err("another server answers there".into())
        }
    }
}
