//! Extends openraft's simulated runtime with nodes that can be killed.
//!
//! A task belongs to the same process of a node as the task that spawned it. When the process is
//! killed, its tasks are never polled again. They stop where they are and run no clean-up. Tasks
//! that belong to no process (packets in transit, the world itself) continue.

use std::cell::RefCell;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use espalier_cluster::groups::RaftNodeId;
use espalier_virtual_time::{SimInstant, SimRuntime};
use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::{BoxFuture, Shared};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};

thread_local! {
    static CURRENT: RefCell<Option<Arc<ProcessLife>>> = const { RefCell::new(None) };
}

/// One process of a node, from its start to its death.
#[derive(Debug)]
pub(crate) struct ProcessLife {
    pub(crate) node: RaftNodeId,
    /// The number of this process, counted for each node.
    pub(crate) boot: u64,
    dead: AtomicBool,
    /// Dropped at the process's end.
    running: Mutex<Option<oneshot::Sender<Infallible>>>,
    end: Shared<oneshot::Receiver<Infallible>>,
}

impl ProcessLife {
    pub(crate) fn new(node: RaftNodeId, boot: u64) -> Arc<Self> {
        let (running, end) = oneshot::channel();
        Arc::new(Self {
            node,
            boot,
            dead: AtomicBool::new(false),
            running: Mutex::new(Some(running)),
            end: end.shared(),
        })
    }

    pub(crate) fn end(&self) {
        self.dead.store(true, Ordering::Relaxed);
        *lock(&self.running) = None;
    }

    /// Waits until the process has ended.
    pub(crate) async fn ended(&self) {
        let _canceled = self.end.clone().await;
    }

    pub(crate) fn is_over(&self) -> bool {
        self.dead.load(Ordering::Relaxed)
    }
}

/// The runtime of the simulated groups.
#[derive(Debug)]
pub struct NodeRuntime(SimRuntime);

/// Returns the virtual time since the start.
pub(crate) fn now() -> Duration {
    SimInstant::now().elapsed_since_start()
}

/// Locks a mutex, even if a thread has panicked while it held the lock.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Spawns a task that belongs to this process, or to none.
pub(crate) fn spawn_in<F>(life: Option<Arc<ProcessLife>>, future: F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let future = Box::pin(future);
    drop(SimRuntime::spawn(Tagged { life, future }));
}

struct Tagged<T> {
    life: Option<Arc<ProcessLife>>,
    future: BoxFuture<'static, T>,
}

impl<T> Future for Tagged<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if self.life.as_ref().is_some_and(|life| life.is_over()) {
            return Poll::Pending;
        }
        let _entered = Entered(CURRENT.replace(self.life.clone()));
        self.future.as_mut().poll(context)
    }
}

/// Restores the process to which the thread previously belonged.
struct Entered(Option<Arc<ProcessLife>>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl AsyncRuntime for NodeRuntime {
    type JoinError = <SimRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <SimRuntime as AsyncRuntime>::Sleep;
    type Instant = SimInstant;
    type TimeoutError = <SimRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <SimRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <SimRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <SimRuntime as AsyncRuntime>::Mpsc;
    type Watch = <SimRuntime as AsyncRuntime>::Watch;
    type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <SimRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let life = CURRENT.with_borrow(Clone::clone);
        let future = Box::pin(future);
        SimRuntime::spawn(Tagged { life, future })
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        SimRuntime::sleep(duration)
    }

    fn sleep_until(deadline: SimInstant) -> Self::Sleep {
        SimRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: SimInstant,
        future: F,
    ) -> Self::Timeout<R, F> {
        SimRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        SimRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        SimRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(SimRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = Result<T, std::io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        SimRuntime::spawn_blocking(work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU32;

    #[test]
    fn tasks_of_a_dead_node_are_never_polled_again() {
        let mut runtime = SimRuntime::with_seed(1);
        runtime.block_on(async {
            let (life, other) = (ProcessLife::new(1, 1), ProcessLife::new(2, 1));
            let count = Arc::new(AtomicU32::new(0));
            for life in [&life, &other] {
                let count = Arc::clone(&count);
                spawn_in(Some(Arc::clone(life)), async move {
                    // The child task belongs to the same process.
                    drop(NodeRuntime::spawn(async move {
                        loop {
                            NodeRuntime::sleep(Duration::from_millis(10)).await;
                            count.fetch_add(1, Ordering::Relaxed);
                        }
                    }));
                });
            }
            SimRuntime::sleep(Duration::from_millis(55)).await;
            assert_eq!(count.load(Ordering::Relaxed), 10);
            life.end();
            SimRuntime::sleep(Duration::from_millis(100)).await;
            assert_eq!(count.load(Ordering::Relaxed), 20);
        });
    }
}
