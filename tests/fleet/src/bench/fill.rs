//! Measures the time to register a given number of chunks. Also creates a large state for other measurements.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::bench::error::BenchError;
use crate::bench::load::Tally;
use crate::bench::registrar::Registrar;
use crate::bench::setup::BenchSetup;
use crate::cli::bench::FillArgs;
use crate::client::error::WriteError;
use crate::content::FileFactory;
use crate::layout::NodeIndex;
use crate::report::bench::{BenchParameters, BenchReport};
use crate::shutdown::Shutdown;

struct Client {
    registrar: Registrar,
    factory: FileFactory,
    owner: String,
    remaining: Arc<AtomicU64>,
    chunks: usize,
    confirm: bool,
    stop: CancellationToken,
}

pub(super) async fn run(
    args: &FillArgs,
    parameters: BenchParameters,
    setup: &BenchSetup,
    shutdown: &Shutdown,
) -> Result<BenchReport, BenchError> {
    let remaining = Arc::new(AtomicU64::new(args.chunks_total));
    let stop = shutdown.finish.child_token();
    let begin = Instant::now();
    setup.set_phase("filling");
    let mut running = JoinSet::new();
    for number in 0..parameters.clients {
        let owner = NodeIndex(number % setup.fleet.len());
        let client = Client {
            registrar: Registrar {
                coordinator: Arc::clone(&setup.coordinator),
                idempotency_keys: args.load.idempotency_keys,
                retry_timeout: args.give_up_after,
                stop: stop.clone(),
            },
            factory: FileFactory::new(args.shape.file_shape(), parameters.seed, number as u64),
            owner: setup.fleet.profile(owner).id.clone(),
            remaining: Arc::clone(&remaining),
            chunks: args.shape.chunks_per_file,
            confirm: args.confirm,
            stop: stop.clone(),
        };
        running.spawn(client.fill());
    }
    let (mut total, mut registered) = (Tally::default(), 0);
    while let Some(result) = running.join_next().await {
        let (tally, chunks) = result?;
        total.latencies.merge(&tally.latencies);
        total.errors.merge(&tally.errors);
        registered += chunks;
    }
    let mut report = BenchReport::new(
        parameters,
        begin.elapsed(),
        &total.latencies,
        &total.errors,
        Some(registered),
    );
    // An interrupted benchmark registered fewer chunks than requested.
    report.ok &= registered == args.chunks_total;
    Ok(report)
}

impl Client {
    /// Registers files until the total is reached. A permanent failure stops all clients, because it would repeat for
    /// each file.
    async fn fill(mut self) -> (Tally, u64) {
        let (mut tally, mut registered) = (Tally::default(), 0);
        while let Some(chunks) = self.reserve_chunks() {
            match self.register_file(chunks, &mut tally).await {
                Ok(()) => registered += chunks as u64,
                Err(WriteError::Permanent(error) | WriteError::TimedOut(error)) => {
                    tally
                        .errors
                        .record(error.operation(), error.kind(), &error.to_string());
                    self.stop.cancel();
                }
                Err(WriteError::Stopped(_)) => {}
            }
        }
        (tally, registered)
    }

    /// Reserves chunks for the next file and returns their number, or `None` if the total is reached or the benchmark
    /// was stopped. The last file may be smaller.
    fn reserve_chunks(&self) -> Option<usize> {
        if self.stop.is_cancelled() {
            return None;
        }
        let chunks = self.chunks as u64;
        let before = self
            .remaining
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                (left > 0).then(|| left.saturating_sub(chunks))
            })
            .ok()?;
        Some(usize::try_from(before.min(chunks)).unwrap_or(self.chunks))
    }

    async fn register_file(&mut self, chunks: usize, tally: &mut Tally) -> Result<(), WriteError> {
        let file = self.factory.file_with_chunks(chunks, &self.owner);
        let begin = Instant::now();
        let placements = self.registrar.register(file).await?;
        tally.latencies.record(begin.elapsed());
        if self.confirm {
            for placement in placements {
                self.registrar.confirm(placement).await?;
            }
        }
        Ok(())
    }
}
