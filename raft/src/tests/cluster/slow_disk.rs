//! Workers with disk latency. Data that is passed to a worker stays in memory for a while, where a crash loses it.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::tests::process::ProcessRuntime;
use crate::workers::{Work, Workers};

/// Factor by which a disk is slowed down.
#[derive(Debug, Clone)]
pub(super) struct Slowness(Arc<AtomicU32>);

impl Default for Slowness {
    fn default() -> Self {
        Self(Arc::new(AtomicU32::new(1)))
    }
}

impl Slowness {
    pub(super) fn set(&self, times: u32) {
        self.0.store(times, Ordering::Relaxed);
    }
}

/// Starts workers that run with a delay after each wakeup.
pub(super) struct SlowDisk {
    random: Mutex<SmallRng>,
    slowness: Slowness,
}

impl SlowDisk {
    pub(super) fn new(seed: u64, slowness: Slowness) -> Self {
        Self {
            random: Mutex::new(SmallRng::seed_from_u64(seed)),
            slowness,
        }
    }
}

impl Workers for SlowDisk {
    fn start(&self, _name: &'static str, work: Work) -> io::Result<()> {
        let random = SmallRng::from_rng(&mut *self.random.lock());
        drop(ProcessRuntime::spawn(Slow {
            work,
            random,
            slowness: self.slowness.clone(),
            wait: None,
        }));
        Ok(())
    }
}

struct Slow {
    work: Work,
    random: SmallRng,
    slowness: Slowness,
    wait: Option<Pin<Box<<ProcessRuntime as AsyncRuntime>::Sleep>>>,
}

impl Slow {
    /// Random latency: usually one or two milliseconds, occasionally that of a busy disk.
    fn pause(&mut self) -> Duration {
        let micros = if self.random.random_bool(0.02) {
            self.random.random_range(10_000..80_000)
        } else {
            self.random.random_range(100..2_500)
        };
        Duration::from_micros(micros) * self.slowness.0.load(Ordering::Relaxed)
    }
}

impl Future for Slow {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let pause = this.wait.is_none().then(|| this.pause());
        let wait = this
            .wait
            .get_or_insert_with(|| Box::pin(ProcessRuntime::sleep(pause.unwrap_or_default())));
        std::task::ready!(wait.as_mut().poll(context));
        this.wait = None;
        this.work.as_mut().poll(context)
    }
}
