//! The `store` binary. Cargo also builds it for the end-to-end tests only because this package has an integration test.

use std::process::Command;

#[test]
fn invalid_max_size_is_named() {
    for size in ["0", "lots", "-1GB", "1,5TB"] {
        let mut store = Command::new(env!("CARGO_BIN_EXE_store"));
        let refused = store.arg(format!("--max-size={size}")).output().unwrap();
        let message = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2));
        assert!(
            message.contains("--max-size") && message.contains("such as 500GB"),
            "{message}"
        );
    }
}
