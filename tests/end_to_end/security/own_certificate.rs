//! Commands whose own certificate expires.

use std::time::Duration;

use zephyrfs_tests::until_ok;

use super::network::Network;

#[tokio::test(flavor = "multi_thread")]
async fn commands_warn_before_their_certificate_expires_and_name_the_expiry_afterwards() {
    let network = Network::start(0, &[]).await;
    let fresh = network.run("operator", &["cluster", "status"]).await;
    assert_eq!((fresh.code, fresh.stderr.as_str()), (Some(0), ""));

    // Certificates are backdated by an hour, so this one is in the last quarter of its lifetime.
    network
        .authority
        .issue_for("brief", "operator", Duration::from_mins(10));
    for command in [&["status"][..], &["file", "list"]] {
        let warned = network.run("brief", command).await;
        assert_eq!(warned.code, Some(0), "{warned:?}");
        assert_eq!(
            warned.stderr.matches("brief.crt expires at").count(),
            1,
            "{warned:?}"
        );
    }

    network
        .authority
        .issue_for("brief", "operator", Duration::from_secs(3));
    for command in [&["status"][..], &["cluster", "apply-settings"]] {
        // The command must not retry for this long.
        let arguments = [command, &["--timeout", "1h"]].concat();
        let message = until_ok("the certificate is refused", async || {
            let output = network.run("brief", &arguments).await;
            if output.code == Some(4) && output.stderr.contains("brief.crt expired at") {
                Ok(output.stderr)
            } else {
                Err(format!("{output:?}"))
            }
        })
        .await;
        assert!(
            message.contains("the client certificate has expired"),
            "{message}"
        );
        assert!(!message.contains("--endpoint"), "{message}");
    }
    network.end().await;
}
