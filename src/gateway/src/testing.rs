//! Helpers for the gateway's unit tests.

use std::fmt::Debug;
use std::net::TcpListener;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use clap::Parser as _;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use zephyrfs_client::EncryptionKey;

use crate::args::Args;
use crate::failure::{Code, Result};
use crate::gateway::Gateway;

/// Runs a test on generated values, which are the same in every run. `PROPTEST_CASES` and `PROPTEST_RNG_SEED` select others.
pub(crate) fn for_all<T: Debug>(values: impl Strategy<Value = T>, test: impl Fn(T)) {
    let mut config = Config {
        failure_persistence: None,
        ..Config::default()
    };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    let outcome = TestRunner::new(config).run(&values, |value| {
        test(value);
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

/// Parses lines of the form `name: value`.
pub(crate) fn headers(lines: &[&str]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for line in lines {
        let (name, value) = line.split_once(": ").unwrap();
        let name = HeaderName::try_from(name).unwrap();
        headers.append(name, HeaderValue::try_from(value).unwrap());
    }
    headers
}

/// Reduces a failure to its code, which a table can compare.
pub(crate) fn outcome<T>(result: Result<T>) -> Result<T, Code> {
    result.map_err(|failure| failure.code)
}

/// Returns a key that never changes, for tests that pin encrypted values.
pub(crate) fn fixed_key() -> EncryptionKey {
    format!("zfk1_2db7cd86463c6861_{}", "11".repeat(32))
        .parse()
        .unwrap()
}

pub(crate) fn random_key() -> EncryptionKey {
    EncryptionKey::generate().unwrap().parse().unwrap()
}

/// A gateway without a coordinator, for code that sends no requests.
pub(crate) struct OfflineGateway {
    pub(crate) gateway: Arc<Gateway>,
    /// Reserves the coordinator's address, so that a request sent by mistake reaches no other program.
    _coordinator: TcpListener,
}

impl OfflineGateway {
    pub(crate) fn new() -> Self {
        let coordinator = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", coordinator.local_addr().unwrap());
        let args = Args::parse_from(["gateway", "--endpoint", &endpoint]);
        let gateway = Gateway::new(&args).unwrap();
        Self {
            gateway: Arc::new(gateway),
            _coordinator: coordinator,
        }
    }
}
