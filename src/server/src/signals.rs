//! Signals that stop a server or a command.
//!
//! By default, the signal handler itself ends the process, so that a command sends no further request. That is safe, because all
//! data is written so that a crash at any time does no harm. A server or a command that has to clean up takes the signals over.

use std::ffi::c_int;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::thread;

use procfs_core::FromRead as _;
use procfs_core::process::Status;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::{flag, low_level};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// False while a server or a command has taken the signals over.
static ENDS_PROCESS: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

/// Number of the last signal, or 0. The signal handler sets it, so it does not depend on any task.
static RECEIVED: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

/// A signal that asks the process to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, from a service manager or container runtime.
    Terminate,
    /// SIGINT, from a user at the terminal.
    Interrupt,
    /// SIGHUP, from a terminal that was closed. Only commands handle it.
    Hangup,
    /// SIGQUIT, from a user at the terminal. Only commands handle it.
    Quit,
}

impl StopSignal {
    const ALL: [Self; 4] = [Self::Terminate, Self::Interrupt, Self::Hangup, Self::Quit];

    /// Returns the name for logs, such as `SIGTERM`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Terminate => "SIGTERM",
            Self::Interrupt => "SIGINT",
            Self::Hangup => "SIGHUP",
            Self::Quit => "SIGQUIT",
        }
    }

    const fn number(self) -> c_int {
        match self {
            Self::Terminate => SIGTERM,
            Self::Interrupt => SIGINT,
            Self::Hangup => SIGHUP,
            Self::Quit => SIGQUIT,
        }
    }

    /// Exit code that shells use for a program that a signal ended.
    const fn exit_code(self) -> i32 {
        128 + self.number()
    }

    /// Returns true if the process dies of the signal instead of exiting with a code. Process 1 cannot.
    fn keeps_default_action(self) -> bool {
        matches!(self, Self::Hangup | Self::Quit) && std::process::id() != 1
    }

    /// Returns true if the parent has disabled this signal, as `nohup` does, or if the system does not tell.
    fn may_be_ignored(self) -> bool {
        let Ok(status) = Status::from_file("/proc/self/status") else {
            return true;
        };
        status.sigign & (1 << (self.number() - 1)) != 0
    }

    /// Installs the handler that records the signal, and ends the process unless the signals are taken over.
    fn install_handler(self) -> io::Result<()> {
        // Recording comes first. A signal during `DeferredStop::finish` is then either seen there, or ends the process.
        flag::register_usize(self.number(), Arc::clone(&RECEIVED), self.number() as usize)?;
        let ends_process = Arc::clone(&ENDS_PROCESS);
        if self.keeps_default_action() {
            flag::register_conditional_default(self.number(), ends_process)?;
        } else {
            flag::register_conditional_shutdown(self.number(), self.exit_code(), ends_process)?;
        }
        // It may have arrived between the two steps.
        if let Some(signal) = Self::received() {
            signal.end_process();
        }
        Ok(())
    }

    fn received() -> Option<Self> {
        let number = RECEIVED.load(Ordering::SeqCst);
        Self::ALL
            .into_iter()
            .find(|signal| signal.number() as usize == number)
    }

    /// Ends the process as the handler of this signal would have.
    pub fn end_process(self) -> ! {
        if self.keeps_default_action() {
            // If this fails, the exit code below tells the same.
            let _ = low_level::emulate_default_handler(self.number());
        }
        std::process::exit(self.exit_code())
    }
}

/// The stop signals that a server receives.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Handles signals on the current async runtime. This replaces their default action, which is to end the process.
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

/// Handles SIGTERM and SIGINT from the first moment of the process, and passes them to a server that has taken over.
///
/// As process 1 of a container, a program ignores both signals unless it handles them.
#[derive(Debug)]
pub struct SignalThread {
    last_signal: watch::Receiver<Option<StopSignal>>,
}

impl SignalThread {
    /// Handles signals from now on. Each one ends the process until [`Self::take_over`] is called.
    ///
    /// # Errors
    /// If the handlers or the thread cannot be set up.
    pub fn start() -> io::Result<Self> {
        StopSignal::Interrupt.install_handler()?;
        StopSignal::Terminate.install_handler()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut signals = {
            let _context = runtime.enter();
            StopSignals::listen()?
        };
        let (sender, last_signal) = watch::channel(None);
        let forward = async move {
            loop {
                sender.send_replace(Some(signals.next().await));
            }
        };
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || runtime.block_on(forward))?;
        Ok(Self { last_signal })
    }

    /// From now on, signals only end [`Self::next`].
    pub fn take_over(&self) {
        ENDS_PROCESS.store(false, Ordering::SeqCst);
    }

    /// From now on, a signal ends the process at once.
    pub fn give_back(&self) {
        ENDS_PROCESS.store(true, Ordering::SeqCst);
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

/// The signals that stop a command: those of [`SignalThread`], and also SIGHUP and SIGQUIT unless they are ignored.
#[derive(Debug)]
pub struct CommandSignals;

impl CommandSignals {
    /// Lets SIGHUP and SIGQUIT end the process even if it is process 1.
    ///
    /// # Errors
    /// If the handlers cannot be set up.
    pub fn install() -> io::Result<()> {
        Self::additional().try_for_each(StopSignal::install_handler)
    }

    fn additional() -> impl Iterator<Item = StopSignal> {
        [StopSignal::Hangup, StopSignal::Quit]
            .into_iter()
            .filter(|signal| !signal.may_be_ignored())
    }

    /// Takes the signals over, so that the command can clean up before it ends.
    ///
    /// # Errors
    /// If the handlers cannot be set up.
    pub fn defer() -> io::Result<DeferredStop> {
        let mut listeners = Vec::new();
        let usual = [StopSignal::Terminate, StopSignal::Interrupt];
        for stop in usual.into_iter().chain(Self::additional()) {
            listeners.push((stop, signal(SignalKind::from_raw(stop.number()))?));
        }
        ENDS_PROCESS.store(false, Ordering::SeqCst);
        Ok(DeferredStop { listeners })
    }
}

/// While this exists, signals do not end the process. A command must not commit anything meanwhile.
#[derive(Debug)]
pub struct DeferredStop {
    listeners: Vec<(StopSignal, Signal)>,
}

impl DeferredStop {
    /// Waits for a signal.
    pub async fn requested(&mut self) -> StopSignal {
        poll_fn(|context| {
            for (stop, listener) in &mut self.listeners {
                if listener.poll_recv(context).is_ready() {
                    return Poll::Ready(*stop);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Returns the signal that has arrived, if any. Later ones end the process at once.
    ///
    /// If a signal to the process group has ended another member, this returns it too.
    #[must_use]
    pub fn finish(self) -> Option<StopSignal> {
        // Linux signals the members of a group one by one, while it holds the lock of the process list. `setpgid` waits for that
        // lock. No process has this id, so the call then fails and changes nothing.
        let _ = rustix::process::setpgid(rustix::process::Pid::from_raw(i32::MAX), None);
        drop(self);
        StopSignal::received()
    }
}

impl Drop for DeferredStop {
    fn drop(&mut self) {
        ENDS_PROCESS.store(true, Ordering::SeqCst);
    }
}
