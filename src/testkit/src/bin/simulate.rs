//! Plays random stories in the simulation; see `scripts/simulate`.

#![allow(clippy::print_stdout, reason = "stdout is the output of this program")]

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use clap::Parser;
use tracing_subscriber::EnvFilter;
use zephyrfs_testkit::simulation::{EVENTS, loss, shrink, simulate};
use zephyrfs_testkit::story::{Kind, Plan, hash};

/// Plays random stories in a simulated storage network, and prints those that fail. RUST_LOG shows the logs of all programs
#[derive(Parser)]
#[command(name = "scripts/simulate")]
struct Arguments {
    /// First seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Number of seeds; with 1, the story is printed
    #[arg(long, default_value_t = 1)]
    count: u64,
    /// Draw all kinds of events; this is the default
    #[arg(long, conflicts_with = "only")]
    all: bool,
    /// Draw only these kinds, besides put and get
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    /// Fill the network in each story, instead of in every fourth
    #[arg(long)]
    full: bool,
    /// Play stories of another kind, in which the only replica is destroyed and recovered
    #[arg(long, conflicts_with_all = ["all", "only", "full", "shrink", "digest"])]
    loss: bool,
    /// Leave out the events that a failure does not need, and print the story
    #[arg(long)]
    shrink: bool,
    /// Print a digest of each story's commands. Equal digests in two builds show that a change has altered no decision
    #[arg(long)]
    digest: bool,
}

impl Arguments {
    /// Returns false if the story fails.
    fn play(&self, seed: u64) -> bool {
        let log = tracing_subscriber::fmt()
            .with_env_filter(EnvFilter::builder().from_env_lossy())
            .without_time()
            .finish();
        if self.loss {
            let outcome = tracing::subscriber::with_default(log, || loss::play(seed, None));
            if self.count == 1 || outcome.is_err() {
                println!("seed {seed}: {outcome:?}");
            }
            return outcome.is_ok();
        }
        let kinds = match (self.all, &self.only[..]) {
            (true, _) | (false, []) => Kind::all(),
            (false, only) => only.to_vec(),
        };
        let draw = if self.full { Plan::full } else { Plan::of_seed };
        let mut plan = draw(seed, &kinds, EVENTS);
        if self.shrink
            && let Some(finding) = simulate(&plan).0.finding
        {
            plan = shrink(plan, &finding);
        }
        let (report, commands) = tracing::subscriber::with_default(log, || simulate(&plan));
        if self.digest {
            println!("seed {seed}: {}", hash(format!("{commands:?}").as_bytes()));
        }
        let nodes = if plan.is_foreign { "foreign nodes" } else { "nodes" };
        let fill = plan
            .fill
            .as_ref()
            .map(|fill| format!(", {fill}"))
            .unwrap_or_default();
        let title = format!(
            "seed {seed}, {} {nodes}, factor {}{fill}, {:?}",
            plan.nodes, plan.factor, report.happened
        );
        match &report.finding {
            Some(finding) if self.count > 1 && !self.shrink => println!("{title}: {finding}"),
            None if self.count > 1 => {}
            _ => println!("{title}:\n{}", report.log.join("\n")),
        }
        report.finding.is_none()
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let (next, failed) = (AtomicU64::new(0), AtomicU64::new(0));
    let work = || {
        for number in std::iter::repeat_with(|| next.fetch_add(1, Relaxed))
            .take_while(|number| *number < arguments.count)
        {
            let seed = arguments.seed.wrapping_add(number);
            let played = std::panic::catch_unwind(|| arguments.play(seed))
                .inspect_err(|_| println!("seed {seed} panicked"));
            failed.fetch_add(u64::from(!played.unwrap_or(false)), Relaxed);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let failed = failed.into_inner();
    println!("{failed} of {} stories failed", arguments.count);
    u8::from(failed > 0).into()
}
