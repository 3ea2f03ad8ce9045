//! Execution of blocking disk work: on threads, or as tasks in a simulation.

use std::future::Future;
use std::io;
use std::pin::Pin;

use openraft::type_config::AsyncRuntime;

/// A job that runs until it is done or told to stop.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Starts background workers.
pub trait Workers: Send + Sync + 'static {
    /// Starts a worker.
    ///
    /// # Errors
    /// If the system cannot create a thread.
    fn start(&self, name: &'static str, work: Work) -> io::Result<()>;

    /// Starts a worker that no request waits for, and that leaves the processor to the others.
    ///
    /// # Errors
    /// As [`Self::start`].
    fn start_in_background(&self, name: &'static str, work: Work) -> io::Result<()> {
        self.start(name, work)
    }
}

/// Runs each worker on its own thread, so that a slow disk blocks only the worker that waits for it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Threads;

impl Workers for Threads {
    fn start(&self, name: &'static str, work: Work) -> io::Result<()> {
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || futures::executor::block_on(work))?;
        Ok(())
    }

    /// Elsewhere, a priority applies to the whole process.
    #[cfg(target_os = "linux")]
    fn start_in_background(&self, name: &'static str, work: Work) -> io::Result<()> {
        /// About a tenth of a busy core, so that the work still ends.
        const NICENESS: i32 = 10;

        let work = async move {
            if let Err(error) = rustix::process::nice(NICENESS) {
                tracing::debug!(%error, name, "Cannot lower the priority of a thread");
            }
            work.await;
        };
        self.start(name, Box::pin(work))
    }
}

/// Runs each worker as a task of the runtime. Simulations use this, because threads would make a run depend on the
/// scheduler of the operating system.
#[derive(Debug)]
pub struct Tasks<R>(std::marker::PhantomData<fn() -> R>);

impl<R> Default for Tasks<R> {
    fn default() -> Self {
        Self(std::marker::PhantomData)
    }
}

impl<R: AsyncRuntime> Workers for Tasks<R> {
    fn start(&self, _name: &'static str, work: Work) -> io::Result<()> {
        drop(R::spawn(work));
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::sync::mpsc;

    use rustix::process::getpriority_process;

    use super::{Threads, Workers as _};

    #[test]
    fn only_the_background_thread_has_a_lower_priority() {
        let (before, (sender, receiver)) = (getpriority_process(None).unwrap(), mpsc::channel());
        let work = async move { sender.send(getpriority_process(None).unwrap()).unwrap() };
        Threads.start_in_background("test", Box::pin(work)).unwrap();
        assert_eq!(receiver.recv().unwrap(), (before + 10).min(19));
        assert_eq!(getpriority_process(None).unwrap(), before);
    }
}
