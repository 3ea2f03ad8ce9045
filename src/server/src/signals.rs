//! SIGTERM and SIGINT (Ctrl-C).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// Time for a command to end by itself after a signal.
const TIME_FOR_COMMANDS: Duration = Duration::from_millis(100);

/// A signal that asks the process to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, from a service manager or container runtime.
    Terminate,
    /// SIGINT, from a user at the terminal.
    Interrupt,
}

impl StopSignal {
    /// Returns the name for logs, such as `SIGTERM`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Terminate => "SIGTERM",
            Self::Interrupt => "SIGINT",
        }
    }

    /// Exit code that shells use for a program that a signal ended.
    const fn exit_code(self) -> i32 {
        match self {
            Self::Terminate => 128 + 15,
            Self::Interrupt => 128 + 2,
        }
    }
}

/// The stop signals that this process receives.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Handles signals on the current async runtime. From now on, they no longer end the process.
    ///
    /// # Errors
    /// If the handlers cannot be set up.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal. Cancelling this loses none.
    pub async fn next(&mut self) -> StopSignal {
        tokio::select! {
            _ = self.terminate.recv() => StopSignal::Terminate,
            _ = self.interrupt.recv() => StopSignal::Interrupt,
        }
    }
}

/// A thread that handles [`StopSignals`] from the first moment of the process.
///
/// As process 1 of a container, a program ignores both signals unless it handles them. The thread ends the process, unless a
/// server has taken over and stops in order.
#[derive(Debug)]
pub struct SignalThread {
    last_signal: watch::Receiver<Option<StopSignal>>,
    /// The server waits for signals. Otherwise they end the process.
    is_awaited: Arc<AtomicBool>,
}

impl SignalThread {
    /// Handles signals from now on. Each one ends the process until [`Self::take_over`] is called.
    ///
    /// # Errors
    /// If the handlers or the thread cannot be set up.
    pub fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let signals = {
            let _context = runtime.enter();
            StopSignals::listen()?
        };
        let (sender, last_signal) = watch::channel(None);
        let is_awaited = Arc::new(AtomicBool::new(false));
        let is_server_waiting = Arc::clone(&is_awaited);
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || runtime.block_on(forward_or_exit(signals, &sender, &is_server_waiting)))?;
        Ok(Self {
            last_signal,
            is_awaited,
        })
    }

    /// From now on, signals only end [`Self::next`].
    pub fn take_over(&self) {
        self.is_awaited.store(true, Ordering::SeqCst);
    }

    /// From now on, a signal ends the process at once.
    pub fn give_back(&self) {
        self.is_awaited.store(false, Ordering::SeqCst);
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> StopSignal {
        loop {
            if self.last_signal.changed().await.is_err() {
                // The thread has ended, which happens only together with the process.
                std::future::pending::<()>().await;
            }
            if let Some(signal) = *self.last_signal.borrow_and_update() {
                return signal;
            }
        }
    }
}

async fn forward_or_exit(
    mut signals: StopSignals,
    server: &watch::Sender<Option<StopSignal>>,
    is_awaited: &AtomicBool,
) {
    loop {
        let signal = signals.next().await;
        if !is_awaited.load(Ordering::SeqCst) {
            // Some commands end by themselves with a message. All data is written so that a crash at any time does no harm.
            tokio::time::sleep(TIME_FOR_COMMANDS).await;
            std::process::exit(signal.exit_code());
        }
        server.send_replace(Some(signal));
    }
}
