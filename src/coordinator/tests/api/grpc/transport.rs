//! Invalid messages, connection limits, and the standard gRPC services for health and reflection.

use std::time::Duration;

use futures::StreamExt as _;
use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::advance;
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_prost::ProstCodec;
use zephyrfs_proto::coordinator as wire;

use crate::harness::clock::StoppedClock;
use crate::harness::requests::{file_request, large_wire_file, node_request, registration, wire_file, with};
use crate::harness::{Replica, TIMEOUT};

/// `GetFileInfoRequest` whose file id may be invalid UTF-8.
#[derive(Clone, PartialEq, Message)]
struct RawFileRequest {
    #[prost(bytes = "vec", tag = "1")]
    file_id: Vec<u8>,
}

const REGISTER_FILE: &str = "/zephyrfs.coordinator.CoordinatorService/RegisterFile";
const GET_FILE_INFO: &str = "/zephyrfs.coordinator.CoordinatorService/GetFileInfo";

async fn call<M: Message + 'static>(replica: &Replica, path: &'static str, message: M) -> Status {
    let mut grpc = tonic::client::Grpc::new(replica.channel());
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<M, wire::GetFileInfoResponse>::default();
    let request = Request::new(message);
    grpc.unary(request, PathAndQuery::from_static(path), codec)
        .await
        .unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_utf8_is_a_client_error() {
    let replica = Replica::start().await;
    let file_id = vec![b'f', 0xff];
    let status = call(&replica, GET_FILE_INFO, RawFileRequest { file_id }).await;
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    assert!(status.message().contains("file_id"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_message_returns_resource_exhausted() {
    let replica = Replica::start_with(|settings| settings.grpc.max_message_size = 1_000).await;
    let file_id = vec![b'f'; 1_001];
    let status = call(&replica, GET_FILE_INFO, RawFileRequest { file_id }).await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().contains("the limit is: 1000 bytes"), "{status}");
    // The connection stays usable.
    let info = file_request("f");
    assert!(replica.grpc().get_file_info(info).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn request_bodies_respect_the_memory_limit() {
    let replica =
        Replica::start_with(|settings| settings.grpc.body_memory = zephyrfs_api::BodyMemory::new(10_000))
            .await;
    let file_id = vec![b'f'; 20_000];
    let status = call(&replica, GET_FILE_INFO, RawFileRequest { file_id }).await;
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    // The memory is released after each request.
    for _ in 0..100 {
        let info = wire::GetFileInfoRequest {
            file_id: "f".repeat(200),
        };
        assert!(replica.grpc().get_file_info(info).await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_reader_of_a_large_response_delays_only_other_large_reads() {
    let replica =
        Replica::start_with(|settings| settings.grpc.body_memory = zephyrfs_api::BodyMemory::new(1 << 20))
            .await;
    let mut client = replica.grpc();
    for number in 0..3 {
        client
            .register_node(registration(&format!("{number:0>250}")))
            .await
            .unwrap();
    }
    client
        .register_file(large_wire_file("large", 1_000))
        .await
        .unwrap();

    // As a stream, the response is not read until the caller asks for it.
    let narrow = replica.endpoint().initial_stream_window_size(1_000);
    let mut slow = tonic::client::Grpc::new(narrow.connect().await.unwrap());
    slow.ready().await.unwrap();
    let (path, codec) = (
        PathAndQuery::from_static(GET_FILE_INFO),
        ProstCodec::<_, wire::GetFileInfoResponse>::default(),
    );
    let mut unread = slow
        .server_streaming(Request::new(file_request("large")), path, codec)
        .await
        .unwrap()
        .into_inner();

    let refused = client.get_file_info(file_request("large")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    client.register_file(wire_file("small", &["c"])).await.unwrap();
    client.get_file_info(file_request("small")).await.unwrap();
    assert!(unread.message().await.unwrap().unwrap().success);
    let retry = async { while client.get_file_info(file_request("large")).await.is_err() {} };
    tokio::time::timeout(TIMEOUT, retry).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn message_with_too_many_fields_is_rejected_before_decoding() {
    let replica = Replica::start().await;
    // Each chunk takes two bytes on the wire and thirty times as much when decoded.
    let chunks = vec![wire::ChunkMetadata::default(); 1_000_000];
    let request = wire::RegisterFileRequest {
        chunks,
        ..wire::RegisterFileRequest::default()
    };
    let status = call(&replica, REGISTER_FILE, request).await;
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert_eq!(
        status.message(),
        "chunks: too many fields; a message of this length may have 65536"
    );
    let request = wire::GetActiveNodesRequest {
        exclude_nodes: vec![String::new(); 1_000_000],
        ..wire::GetActiveNodesRequest::default()
    };
    let status = replica.grpc().get_active_nodes(request).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert!(status.message().starts_with("exclude_nodes: "), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn request_over_the_limit_is_rejected_until_another_ends() {
    let replica = Replica::start_with(|settings| settings.grpc.max_requests = 1).await;
    let info = || file_request("f");
    let everything = HealthCheckRequest::default();
    let mut health = HealthClient::new(replica.channel());
    let mut watch = health.watch(everything).await.unwrap().into_inner();
    watch.message().await.unwrap().expect("a status");
    let refused = replica.grpc().get_file_info(info()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    assert!(
        refused.message().starts_with("too many requests are in progress"),
        "{refused}"
    );
    drop(watch);
    // A finished request also releases its slot, shortly after the client has the response.
    for finished in ["a dropped watch", "a finished request"] {
        let taken = async {
            while replica.grpc().get_file_info(info()).await.is_err() {
                tokio::task::yield_now().await;
            }
        };
        let taken = tokio::time::timeout(TIMEOUT, taken).await;
        taken.unwrap_or_else(|_| panic!("{finished} must release its slot"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_rpc_is_unimplemented() {
    let replica = Replica::start().await;
    for path in [
        "/zephyrfs.coordinator.CoordinatorService/Nothing",
        "/other.Service/GetFileInfo",
    ] {
        let status = call(&replica, path, RawFileRequest { file_id: Vec::new() }).await;
        assert_eq!(status.code(), Code::Unimplemented, "{path}: {status}");
    }
}

#[tokio::test]
async fn silent_connection_is_closed_after_greeting_timeout() {
    let replica = Replica::scripted_with(|settings| {
        settings.grpc.max_connections = 2;
        settings.grpc.greeting_timeout = Duration::from_millis(50);
    })
    .await;
    let _clock = StoppedClock::new();
    // The first client uses one slot, the silent connection the other.
    let info = file_request("f");
    replica.grpc().get_file_info(info.clone()).await.unwrap();
    let mut silent = TcpStream::connect(replica.grpc_address()).await.unwrap();
    // The server sends its settings when it has accepted the connection.
    silent.read_u8().await.unwrap();
    let mut third = replica.connect_again().await;
    advance(Duration::from_millis(60)).await;
    assert!(third.get_file_info(info.clone()).await.is_ok());
    let mut received = Vec::new();
    silent.read_to_end(&mut received).await.unwrap();
    // A connection that has sent a request may stay idle.
    assert!(replica.grpc().get_file_info(info).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn health_is_serving_until_the_server_stops() {
    let replica = Replica::start_with(|settings| settings.grpc.drain = Duration::from_secs(3_600)).await;
    let mut health = HealthClient::new(replica.channel());
    for service in ["", "zephyrfs.coordinator.CoordinatorService"] {
        let request = || HealthCheckRequest {
            service: service.to_owned(),
        };
        let mut watch = health.watch(request()).await.unwrap().into_inner();
        loop {
            let HealthCheckResponse { status } = watch.message().await.unwrap().expect("a status");
            if status == ServingStatus::Serving as i32 {
                break;
            }
        }
        let response = health.check(request()).await.unwrap().into_inner();
        assert_eq!(response.status(), ServingStatus::Serving);
    }
    let unknown = HealthCheckRequest {
        service: "other".to_owned(),
    };
    assert_eq!(health.check(unknown).await.unwrap_err().code(), Code::NotFound);

    let request = HealthCheckRequest::default();
    let mut watch = health.watch(request).await.unwrap().into_inner();
    let stopping = tokio::spawn(replica.stop());
    let mut last = None;
    while let Ok(Some(response)) = watch.message().await {
        last = Some(response.status());
    }
    assert_eq!(last, Some(ServingStatus::NotServing));
    // The open watch does not delay shutdown.
    stopping.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_lists_services_only_when_enabled() {
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
    use tonic_reflection::pb::v1::{ListServiceResponse, ServerReflectionRequest};
    use tonic_reflection::pb::v1alpha;

    let ask = || ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let without = Replica::start().await;
    let mut client = ServerReflectionClient::new(without.channel());
    let status = client
        .server_reflection_info(tokio_stream::once(ask()))
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);

    let with = Replica::start_with(|settings| settings.grpc.reflection = true).await;
    let mut client = ServerReflectionClient::new(with.channel());
    let mut replies = client
        .server_reflection_info(tokio_stream::once(ask()))
        .await
        .unwrap()
        .into_inner();
    let reply = replies.message().await.unwrap().unwrap().message_response;
    let Some(MessageResponse::ListServicesResponse(ListServiceResponse { service })) = reply else {
        panic!("not a list of services: {reply:?}");
    };
    let names: Vec<_> = service.iter().map(|service| service.name.as_str()).collect();
    for name in ["zephyrfs.coordinator.CoordinatorService", "grpc.health.v1.Health"] {
        assert!(names.contains(&name), "{names:?}");
    }

    let mut older = v1alpha::server_reflection_client::ServerReflectionClient::new(with.channel());
    let ask = v1alpha::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(
            v1alpha::server_reflection_request::MessageRequest::FileContainingSymbol(
                "zephyrfs.coordinator.CoordinatorService".to_owned(),
            ),
        ),
    };
    let mut replies = older
        .server_reflection_info(tokio_stream::once(ask))
        .await
        .unwrap()
        .into_inner();
    let reply = replies.message().await.unwrap().unwrap().message_response;
    let found = matches!(
        reply,
        Some(v1alpha::server_reflection_response::MessageResponse::FileDescriptorResponse(_))
    );
    assert!(found, "{reply:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_can_be_compressed() {
    let server = Replica::start().await;
    let mut client = server
        .grpc()
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    for node in ["n1", "n2", "n3"] {
        client.register_node(registration(node)).await.unwrap();
    }
    // Large enough for a compressed response.
    client.register_file(large_wire_file("f", 2_000)).await.unwrap();
    let request = file_request("f");
    let read = client.get_file_info(request.clone()).await.unwrap();
    assert_eq!(read.metadata().get("grpc-encoding").unwrap(), "gzip");
    assert_eq!(read.into_inner().file_info.unwrap().chunks.len(), 2_000);
    let window = wire::HeartbeatWindow {
        sequence: 7,
        beats: Vec::new(),
    };
    let windows = futures::stream::iter([window.clone(), window]);
    let acks = client.heartbeat_stream(windows).await.unwrap().into_inner();
    let acks: Vec<_> = acks.map(|ack| ack.unwrap().sequence).collect().await;
    assert_eq!(acks, [7, 7]);
    // Others get no compressed responses.
    let plain = server.grpc().get_file_info(request).await.unwrap();
    assert_eq!(plain.metadata().get("grpc-encoding"), None);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_of_cancelled_calls_leaves_the_connection_open() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const GO_AWAY: u8 = 7;
    const END_OF_HEADERS_AND_STREAM: u8 = 5;
    const CANCEL: u32 = 8;
    /// `POST`, `http` and `/` in HPACK.
    const REQUEST: [u8; 3] = [0x83, 0x86, 0x84];
    const LAST_STREAM: u32 = 1_001;

    let frame = |kind, flags, stream: u32, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags][..],
            &stream.to_be_bytes(),
            payload,
        ]
        .concat()
    };
    // One write, as a paused server would find it. A client library cannot be made to do that.
    let mut burst = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    burst.extend(frame(SETTINGS, 0, 0, &[]));
    for stream in (1..=LAST_STREAM).step_by(2) {
        burst.extend(frame(HEADERS, END_OF_HEADERS_AND_STREAM, stream, &REQUEST));
        if stream != LAST_STREAM {
            burst.extend(frame(RESET, 0, stream, &CANCEL.to_be_bytes()));
        }
    }
    let replica = Replica::start().await;
    let mut connection = TcpStream::connect(replica.grpc_address()).await.unwrap();
    connection.write_all(&burst).await.unwrap();
    loop {
        let [_, high, low, kind] = connection.read_u32().await.unwrap().to_be_bytes();
        let _flags = connection.read_u8().await.unwrap();
        let stream = connection.read_u32().await.unwrap();
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        connection.read_exact(&mut payload).await.unwrap();
        assert_ne!(kind, GO_AWAY, "{}", payload.escape_ascii());
        if (kind, stream) == (HEADERS, LAST_STREAM) {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_id_is_returned_with_errors_too() {
    let replica = Replica::start().await;
    let mut client = replica.grpc();
    let id = ("x-request-id", "proxy-1");
    let invalid = ("consistency", "strong");
    let registered = client
        .register_node(with(registration("n"), &[id]))
        .await
        .unwrap();
    assert_eq!(registered.metadata().get("x-request-id").unwrap(), "proxy-1");
    let status = client
        .register_node(with(registration("n"), &[id, invalid]))
        .await
        .unwrap_err();
    assert_eq!(status.metadata().get("x-request-id").unwrap(), "proxy-1");

    // Only errors and log lines need an id.
    let known = node_request("n");
    let found = client.get_node(with(known.clone(), &[])).await.unwrap();
    assert!(found.metadata().get("x-request-id").is_none());
    let status = client.get_node(with(known, &[invalid])).await.unwrap_err();
    assert_eq!(status.metadata().get("x-request-id").unwrap().len(), 16);
}
