//! Values of the labels `api` and `method`.

use std::collections::HashMap;
use std::sync::Arc;

use axum::http::Method;
use prost::Message as _;
use prost_types::FileDescriptorSet;

use super::registry::MetricsError;

/// Label of requests without a matching route or RPC.
pub(super) const UNMATCHED: &str = "unmatched";

/// Protobuf package of the public gRPC API.
const PACKAGE: &str = "zephyrfs.coordinator";

/// API of the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    /// JSON over HTTP/1.1.
    Rest,
    /// gRPC.
    Grpc,
}

impl Api {
    /// Returns the value of the label `api`.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Rest => "rest",
            Self::Grpc => "grpc",
        }
    }
}

/// Returns true if the request is a heartbeat of a storage node.
pub(super) fn is_heartbeat(api: Api, method: &str) -> bool {
    method
        == match api {
            Api::Rest => "POST /api/v1/nodes/{id}/heartbeat",
            Api::Grpc => "NodeHeartbeat",
        }
}

/// Name of the RPC for heartbeat streams. The heartbeats of a stream are counted when they are received.
pub(super) const HEARTBEAT_STREAM: &str = "HeartbeatStream";

/// Returns the label of a REST request: method and route. Unknown methods share one label.
pub(super) fn rest_method(method: &Method, route: Option<&str>) -> String {
    let Some(route) = route else {
        return UNMATCHED.to_owned();
    };
    let known = [
        Method::GET,
        Method::HEAD,
        Method::POST,
        Method::PUT,
        Method::DELETE,
        Method::OPTIONS,
    ];
    let method = if known.contains(method) {
        method.as_str()
    } else {
        "OTHER"
    };
    format!("{method} {route}")
}

/// RPCs of the public API by path.
#[derive(Debug)]
pub(super) struct Rpcs {
    by_path: HashMap<String, Rpc>,
    other: Rpc,
}

/// An RPC.
#[derive(Debug, Clone)]
pub(super) struct Rpc {
    pub(super) name: Arc<str>,
    /// The duration of a stream depends on the client and is not measured.
    pub(super) is_stream: bool,
}

impl Rpcs {
    /// Reads the RPCs from the embedded protobuf descriptors.
    pub(super) fn from_descriptors() -> Result<Self, MetricsError> {
        let files = FileDescriptorSet::decode(zephyrfs_proto::FILE_DESCRIPTOR_SET)
            .map_err(MetricsError::Descriptors)?;
        let services = files
            .file
            .iter()
            .filter(|file| file.package() == PACKAGE)
            .flat_map(|file| &file.service);
        let rpcs = services.flat_map(|service| {
            service.method.iter().map(|method| {
                let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
                let is_stream = method.client_streaming() || method.server_streaming();
                (
                    path,
                    Rpc {
                        name: method.name().into(),
                        is_stream,
                    },
                )
            })
        });
        Ok(Self {
            by_path: rpcs.collect(),
            other: Rpc {
                name: UNMATCHED.into(),
                is_stream: false,
            },
        })
    }

    /// Returns the RPC with this path. Other RPCs, such as those of the health service, share one label.
    pub(super) fn find(&self, path: &str) -> &Rpc {
        self.by_path.get(path).unwrap_or(&self.other)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Method;

    use super::{Api, Rpcs, UNMATCHED, is_heartbeat, rest_method};

    #[test]
    fn only_public_rpcs_have_own_label() {
        let rpcs = Rpcs::from_descriptors().unwrap();
        let service = "/zephyrfs.coordinator.CoordinatorService";
        assert_eq!(
            &*rpcs.find(&format!("{service}/RegisterNode")).name,
            "RegisterNode"
        );
        assert!(is_heartbeat(
            Api::Grpc,
            &rpcs.find(&format!("{service}/NodeHeartbeat")).name
        ));
        for (name, is_stream) in [
            ("Watch", true),
            ("HeartbeatStream", true),
            ("ReportInventory", true),
            ("NodeHeartbeat", false),
        ] {
            assert_eq!(
                rpcs.find(&format!("{service}/{name}")).is_stream,
                is_stream,
                "{name}"
            );
        }
        for path in [
            "",
            "/",
            "/grpc.health.v1.Health/Check",
            &format!("{service}/Invented"),
            "/other.Service/RegisterNode",
            "RegisterNode",
        ] {
            assert_eq!(&*rpcs.find(path).name, UNMATCHED, "{path}");
        }
    }

    #[test]
    fn rest_label_contains_known_method_and_route() {
        let route = Some("/api/v1/nodes/{id}");
        assert_eq!(rest_method(&Method::GET, route), "GET /api/v1/nodes/{id}");
        assert_eq!(rest_method(&Method::GET, None), UNMATCHED);
        let invented = Method::from_bytes(b"INVENTED").unwrap();
        assert_eq!(rest_method(&invented, route), "OTHER /api/v1/nodes/{id}");
    }
}
