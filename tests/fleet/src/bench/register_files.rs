//! Measures the throughput of RegisterFiles, which registers several files per call.

use std::sync::Arc;

use zephyrfs_proto::coordinator::RegisterFilesRequest;

use crate::bench::error::BenchError;
use crate::bench::load::{LoadClient, closed_loop};
use crate::bench::setup::BenchSetup;
use crate::cli::bench::RegisterFilesArgs;
use crate::client::error::CallError;
use crate::client::{Coordinator, IdempotencyKey};
use crate::content::FileFactory;
use crate::report::bench::{BenchParameters, BenchReport};
use crate::shutdown::Shutdown;

struct Client {
    coordinator: Arc<Coordinator>,
    factory: FileFactory,
    owner: String,
    files: usize,
    idempotency_keys: bool,
}

impl LoadClient for Client {
    async fn call(&mut self) -> Result<(), CallError> {
        let files = (0..self.files).map(|_| self.factory.file(&self.owner)).collect();
        let key = self.idempotency_keys.then(IdempotencyKey::random);
        let attempt = self.coordinator.first_attempt();
        self.coordinator
            .call(RegisterFilesRequest { files }, attempt, key.as_ref())
            .await
            .map(|_| ())
    }
}

pub(super) async fn run(
    args: &RegisterFilesArgs,
    parameters: BenchParameters,
    setup: &BenchSetup,
    shutdown: &Shutdown,
) -> Result<BenchReport, BenchError> {
    let shape = args.shape.file_shape();
    let client = |(number, node)| Client {
        coordinator: Arc::clone(&setup.coordinator),
        factory: FileFactory::new(shape, parameters.seed, number),
        owner: setup.fleet.profile(node).id.clone(),
        files: args.files_per_call,
        idempotency_keys: args.load.idempotency_keys,
    };
    let owners = setup.fleet.indexes().collect::<Vec<_>>().into_iter().cycle();
    let clients = (0..parameters.clients as u64).zip(owners).map(client).collect();
    setup.set_phase("registering files");
    let tally = closed_loop(clients, args.window, &shutdown.finish).await?;
    let files = tally.latencies.summary().count * args.files_per_call as u64;
    Ok(BenchReport::new(
        parameters,
        tally.measured,
        &tally.latencies,
        &tally.errors,
        Some(files * args.shape.chunks_per_file as u64),
    ))
}
