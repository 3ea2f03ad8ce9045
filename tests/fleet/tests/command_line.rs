//! The `fleet` binary. Cargo also builds it for the end-to-end tests only because this package has an integration test.

use std::process::Command;

#[test]
fn invalid_option_is_named() {
    let mut fleet = Command::new(env!("CARGO_BIN_EXE_fleet"));
    let refused = fleet.args(["run", "--nodes", "many"]).output().unwrap();
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--nodes"));
}
