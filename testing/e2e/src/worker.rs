//! A background thread that ends with its owner.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

/// A flag that tells a worker to stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stop(Arc<AtomicBool>);

impl Stop {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A thread that is told to stop, and waited for, when this value is dropped.
#[derive(Debug)]
pub(crate) struct Worker<T> {
    /// The state that the thread shares with its owner.
    pub(crate) shared: Arc<T>,
    stop: Stop,
    thread: Option<JoinHandle<()>>,
}

impl<T: Send + Sync + 'static> Worker<T> {
    /// Starts a thread. `work` must return soon after the flag is set.
    pub(crate) fn start(
        name: String,
        shared: T,
        work: impl FnOnce(&T, &Stop) + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(shared);
        let stop = Stop::default();
        let state = Arc::clone(&shared);
        let told = stop.clone();
        let thread = thread::Builder::new().name(name).spawn(move || work(&state, &told))?;
        Ok(Self { shared, stop, thread: Some(thread) })
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.stop.0.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The thread has already printed its panic message.
            let _panicked: Result<(), _> = thread.join();
        }
    }
}
