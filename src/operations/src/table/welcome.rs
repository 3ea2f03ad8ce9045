//! Operations without the prefix: `/`, `/health` and `/directory`.

use zephyrfs_proto::health::Report;
use zephyrfs_proto::{coordinator, rest};

routes! {
    /// Get the version and the main paths of the API
    ///
    /// Clients that prefer `text/html`, such as browsers, get the status page.
    Welcome {
        route: get "/",
        tag: "service",
        permission: Nothing,
        flags: [OpenToOutsiders],
        retry: ReadOnly,
        response: 200 rest::Welcome = "The overview, or the status page.",
    }

    /// Check the health of this replica
    Health {
        route: get "/health",
        tag: "service",
        permission: Nothing,
        flags: [OpenToOutsiders],
        retry: ReadOnly,
        response: 200 Report = "All checks passed.",
        errors: [503 Report = "A check failed. The report shows which one."],
    }

    /// Get the addresses and the CAs of the replicas
    ///
    /// Gateways follow the cluster with it. It needs no credentials.
    Directory {
        route: get "/directory",
        tag: "service",
        permission: Nothing,
        retry: ReadOnly,
        response: 200 coordinator::Directory = "The current replicas and CAs.",
        errors: [503 ErrorBody = "This replica is not ready."],
    }
}
