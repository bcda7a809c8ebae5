//! The threads on which the cells' actors run.
//!
//! actix needs a `System` on a thread of its own, while tonic and the rest of the node run on
//! tokio's threads. Actors' addresses can be used from both.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread::{self, JoinHandle};

use actix::{Arbiter, ArbiterHandle, System};

/// The actor system: one thread for the system, and one arbiter for each CPU core.
#[derive(Debug)]
pub struct Arbiters {
    system: System,
    arbiters: Vec<ArbiterHandle>,
    next: AtomicUsize,
    /// The capacity of an actor's mailbox, messages.
    pub(super) queue: usize,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Arbiters {
    /// Starts the threads. The mailbox of each actor will have room for `queue` messages.
    ///
    /// # Errors
    /// Returns an error when the operating system cannot create a thread.
    pub fn start(queue: usize) -> std::io::Result<Self> {
        let count = thread::available_parallelism().map_or(1, usize::from);
        let (sender, receiver) = mpsc::sync_channel(1);
        let thread = thread::Builder::new().name("actors".to_owned()).spawn(move || {
            let runner = System::new();
            runner.block_on(async {
                let arbiters: Vec<_> = (0..count).map(|_| Arbiter::new().handle()).collect();
                if sender.send((System::current(), arbiters)).is_err() {
                    System::current().stop();
                }
            });
            if let Err(error) = runner.run() {
                tracing::error!(%error, "the actor system ended with an error");
            }
        })?;
        let (system, arbiters) =
            receiver.recv().map_err(|_| std::io::Error::other("the actor system did not start"))?;
        Ok(Self {
            system,
            arbiters,
            next: AtomicUsize::new(0),
            queue,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Returns the arbiter for the next actor, in turn.
    pub(super) fn next(&self) -> &ArbiterHandle {
        let index = self.next.fetch_add(1, Ordering::Relaxed);
        &self.arbiters[index % self.arbiters.len()]
    }

    /// Stops every actor and waits for the threads to end.
    pub fn stop(&self) {
        self.system.stop();
        let thread = crate::lock(&self.thread).take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!("the actor system's thread panicked");
        }
    }
}

impl Drop for Arbiters {
    fn drop(&mut self) {
        self.system.stop();
    }
}
