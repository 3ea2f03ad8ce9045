//! Complete benchmarks against an in-memory coordinator: the report must match the calls that the coordinator received.

use clap::Parser as _;

use crate::bench::error::BenchError;
use crate::bench::run;
use crate::cli::{Cli, Command};
use crate::operation::Operation;
use crate::report::bench::BenchReport;
use crate::shutdown::Shutdown;
use crate::testing::fake_coordinator::FakeCoordinator;

async fn bench(
    coordinator: &FakeCoordinator,
    shutdown: &Shutdown,
    options: &[&str],
) -> Result<BenchReport, BenchError> {
    let common = ["--endpoint", coordinator.endpoint(), "--clients", "4"];
    let arguments = ["fleet", "bench"]
        .into_iter()
        .chain(options.iter().copied())
        .chain(common);
    match Cli::try_parse_from(arguments).unwrap().command {
        Some(Command::Bench(command)) => run(&command, shutdown).await,
        other => panic!("{other:?} is not a bench command"),
    }
}

const WINDOW: [&str; 4] = ["--warm-up", "0s", "--duration", "2s"];

#[tokio::test]
async fn register_file_reports_the_registered_files() {
    let coordinator = FakeCoordinator::start().await;
    let options = [&["register-file", "--chunks-per-file", "2"][..], &WINDOW].concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok && report.operations > 0, "{report}");
    assert_eq!(report.chunks, Some(2 * report.operations));
    coordinator.with(|state| {
        let files = state.files.len() as u64;
        // Each client may complete one more file after the window.
        assert!(
            (report.operations..=report.operations + 4).contains(&files),
            "{files} files, {report}"
        );
        assert!(state.files.values().all(|file| file.chunks.len() == 2));
        assert!(
            state
                .calls_of(Operation::RegisterFile)
                .iter()
                .all(|call| call.idempotency_key.is_none())
        );
    });
}

#[tokio::test]
async fn register_file_sends_idempotency_keys_if_requested() {
    let coordinator = FakeCoordinator::start().await;
    let options = [&["register-file", "--idempotency-keys"][..], &WINDOW].concat();
    bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    coordinator.with(|state| {
        let calls = state.calls_of(Operation::RegisterFile);
        let keys: std::collections::BTreeSet<_> = calls
            .iter()
            .filter_map(|call| call.idempotency_key.as_ref())
            .collect();
        assert_eq!(keys.len(), calls.len());
    });
}

#[tokio::test]
async fn bench_with_errors_reports_them_and_fails() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| state.full = true);
    let options = [&["register-file"][..], &WINDOW].concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(!report.ok);
    assert_eq!(report.operations, 0);
    assert_eq!(report.errors[0].code.name(), "REFUSED");
}

#[tokio::test]
async fn register_files_registers_several_files_per_call() {
    let coordinator = FakeCoordinator::start().await;
    let options = [
        &[
            "register-files",
            "--files-per-call",
            "5",
            "--chunks-per-file",
            "2",
        ][..],
        &WINDOW,
    ]
    .concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok && report.operations > 0, "{report}");
    assert_eq!(report.chunks, Some(2 * 5 * report.operations));
    coordinator.with(|state| {
        assert_eq!(
            state.files.len(),
            5 * state.calls_of(Operation::RegisterFiles).len()
        );
        state.full = true;
    });
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert_eq!((report.ok, report.operations), (false, 0));
    assert_eq!(report.errors[0].code.name(), "REFUSED");
}

#[tokio::test]
async fn find_chunk_looks_up_the_chunks_it_registered() {
    let coordinator = FakeCoordinator::start().await;
    let options = [
        &["find-chunk", "--prepare", "3", "--chunks-per-file", "2"][..],
        &WINDOW,
    ]
    .concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok && report.operations > 0, "{report}");
    coordinator.with(|state| {
        assert_eq!(state.files.len(), 3);
        assert!(
            state
                .chunks
                .values()
                .all(|chunk| chunk.stored.len() == 3 && chunk.assigned.is_empty())
        );
        assert!(state.calls_of(Operation::FindChunkLocations).len() as u64 >= report.operations);
    });
}

#[tokio::test]
async fn heartbeat_bench_covers_every_node() {
    let coordinator = FakeCoordinator::start().await;
    let options = [&["heartbeat", "--nodes", "30"][..], &WINDOW].concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok && report.operations > 0, "{report}");
    coordinator.with(|state| {
        assert_eq!(state.nodes.len(), 30);
        assert!(state.nodes.values().all(|node| node.stats.is_some()));
    });
}

#[tokio::test]
async fn heartbeat_stream_reports_the_heartbeats_of_all_windows() {
    let coordinator = FakeCoordinator::start().await;
    let options = [
        &[
            "heartbeat-stream",
            "--nodes",
            "30",
            "--window-beats",
            "50",
            "--streams",
            "1",
        ][..],
        &WINDOW,
    ]
    .concat();
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok && report.operations > 0, "{report}");
    assert_eq!(report.beats, Some(50 * report.operations));
    coordinator.with(|state| {
        assert!(state.nodes.values().all(|node| node.stats.is_some()));
        assert_eq!(state.largest_window, 50);
        assert!(state.calls_of(Operation::NodeHeartbeat).is_empty());
    });
}

#[tokio::test]
async fn fill_registers_exactly_the_requested_chunks() {
    let coordinator = FakeCoordinator::start().await;
    let options = [
        "fill",
        "--chunks-total",
        "50",
        "--chunks-per-file",
        "8",
        "--confirm",
    ];
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(report.ok, "{report}");
    assert_eq!((report.operations, report.chunks), (7, Some(50)));
    coordinator.with(|state| {
        assert_eq!((state.files.len(), state.chunks.len()), (7, 50));
        assert!(
            state
                .chunks
                .values()
                .all(|chunk| chunk.stored.len() == 3 && chunk.assigned.is_empty())
        );
    });
}

#[tokio::test]
async fn incomplete_fill_fails() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| state.full = true);
    let options = ["fill", "--chunks-total", "1000000"];
    let report = bench(&coordinator, &Shutdown::default(), &options).await.unwrap();
    assert!(!report.ok);
    assert_eq!(report.chunks, Some(0));
    assert!(
        report.errors[0].count <= 4,
        "each client stops at the first refusal"
    );
}

#[tokio::test]
async fn failed_setup_reports_the_latest_error() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| {
        state
            .injected_errors
            .insert(Operation::RegisterNode, (12, tonic::Code::InvalidArgument))
    });
    let options = [&["heartbeat", "--nodes", "12"][..], &WINDOW].concat();
    let error = bench(&coordinator, &Shutdown::default(), &options)
        .await
        .unwrap_err();
    let message = error.to_string();
    assert!(
        message.starts_with("12 of 12 nodes could not be registered: "),
        "{message}"
    );
    assert!(message.contains("injected by the test"), "{message}");
}
