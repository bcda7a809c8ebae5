//! A runtime for openraft on one thread and a virtual clock. One seed always gives the same history.

mod executor;
mod time;

use std::future::{Future, ready};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use crate::executor::Run;
pub use crate::time::{SimInstant, Sleep, Timeout};

/// Each call of `block_on` is one run, whose tasks end with it. A panic in any task ends the run.
#[derive(Debug)]
pub struct SimRuntime {
    seed: u64,
    trace: Option<Vec<String>>,
}

impl SimRuntime {
    /// Creates a runtime whose random numbers follow from `seed`.
    #[must_use]
    pub fn with_seed(seed: u64) -> Self {
        Self { seed, trace: None }
    }

    /// Spawns a task that stops without any clean-up once `killed` is set, as do all tasks that it
    /// spawns. With `None`, it outlives its spawner.
    pub fn spawn_killable(task: BoxFuture<'static, ()>, killed: Option<Arc<AtomicBool>>) {
        Run::with(|run| run.spawn(task, killed));
    }

    /// Sets whether to record when each task is polled.
    pub fn record_trace(&mut self, is_on: bool) {
        self.trace = is_on.then(Vec::new);
    }

    /// Ends the recording, and returns it.
    pub fn take_trace(&mut self) -> Vec<String> {
        self.trace.take().unwrap_or_default()
    }
}

impl AsyncRuntime for SimRuntime {
    type JoinError = oneshot::Canceled;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = io::ErrorKind;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = Timeout<F>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        let (result, handle) = oneshot::channel();
        let task = future.map(|value| drop(result.send(value))).boxed();
        Run::with(|run| run.spawn(task, run.killed.clone()));
        handle
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(SimInstant::now() + duration)
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(limit: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(SimInstant::now() + limit, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: SimInstant,
        future: F,
    ) -> Timeout<F> {
        Timeout { future: Box::pin(future), limit: Sleep::until(deadline) }
    }

    fn is_panic(_: &Self::JoinError) -> bool {
        false
    }

    fn thread_rng() -> SmallRng {
        Run::with(|run| SmallRng::from_rng(&mut run.random))
    }

    fn new(_threads: usize) -> Self {
        Self::with_seed(0)
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        executor::block_on(self.seed, future, |task| {
            if let Some(trace) = &mut self.trace {
                trace.push(format!("task {task} at {:?}", SimInstant::now().elapsed_since_start()));
            }
        })
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        ready(Ok(work()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;
    use futures::channel::mpsc;
    use openraft::async_runtime::watch::{Watch as _, WatchReceiver as _, WatchSender as _};

    const TICK: Duration = Duration::from_micros(7);

    #[test]
    fn the_clock_goes_to_each_deadline_and_a_result_wins_over_its_timeout() {
        SimRuntime::with_seed(1).block_on(async {
            assert!(SimRuntime::timeout(TICK, SimRuntime::sleep(TICK * 9)).await.is_err());
            assert!(SimRuntime::timeout(TICK, SimRuntime::sleep(TICK)).await.is_ok());
            assert_eq!(SimInstant::now().elapsed_since_start(), TICK * 2);
        });
    }

    #[test]
    fn the_tasks_of_a_watch_run_in_a_fixed_order() {
        SimRuntime::with_seed(1).block_on(async {
            let (watch, watcher) = <SimRuntime as AsyncRuntime>::Watch::channel(());
            let (log, order) = mpsc::unbounded();
            for task in 0..50 {
                let mut watcher = watcher.clone();
                let log = log.clone();
                drop(SimRuntime::spawn(async move {
                    watcher.changed().await.unwrap();
                    log.unbounded_send(task).unwrap();
                }));
            }
            SimRuntime::sleep(TICK).await;
            watch.send(()).unwrap();
            assert_eq!(order.take(50).collect::<Vec<_>>().await, Vec::from_iter(0..50));
        });
    }

    #[test]
    #[should_panic(expected = "no timer is set")]
    fn a_deadlock_ends_the_run() {
        SimRuntime::with_seed(1).block_on(std::future::pending::<()>());
    }
}
