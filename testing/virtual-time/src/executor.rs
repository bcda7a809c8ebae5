//! Polls tasks in a fixed order, and advances the clock when all of them wait.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::BoxFuture;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use crate::SimInstant;

/// The id of the future that a run waits for.
const MAIN: u64 = 0;

thread_local! {
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

pub(crate) struct Run {
    pub(crate) now: SimInstant,
    pub(crate) random: SmallRng,
    pub(crate) timers: BTreeMap<(SimInstant, u64), Waker>,
    /// The kill switch of the task that is being polled. The tasks that it spawns inherit it.
    pub(crate) killed: Option<Arc<AtomicBool>>,
    tasks: BTreeMap<u64, Task>,
    /// Ordered by id, because tokio's watch channels wake their tasks in a random order.
    woken: BTreeSet<u64>,
    last_id: u64,
}

impl Run {
    /// Calls `act` with this thread's run, if there is one.
    pub(crate) fn if_any<T>(act: impl FnOnce(&mut Self) -> T) -> Option<T> {
        RUN.with_borrow_mut(|run| run.as_mut().map(act))
    }

    pub(crate) fn with<T>(act: impl FnOnce(&mut Self) -> T) -> T {
        Self::if_any(act).expect("virtual time exists only inside `block_on`")
    }

    pub(crate) fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn spawn(
        &mut self,
        future: BoxFuture<'static, ()>,
        killed: Option<Arc<AtomicBool>>,
    ) {
        let id = self.new_id();
        self.tasks.insert(id, Task { future, waker: Arc::new(TaskId(id)).into(), killed });
        self.woken.insert(id);
    }

    /// Goes to the next deadline, and returns the wakers of its timers.
    fn advance(&mut self) -> Vec<Waker> {
        (self.now, _) = *self.timers.keys().next().expect("all tasks wait, and no timer is set");
        let due = self.timers.extract_if(..=(self.now, u64::MAX), |_, _| true);
        due.map(|(_, waker)| waker).collect()
    }
}

struct Task {
    future: BoxFuture<'static, ()>,
    waker: Waker,
    killed: Option<Arc<AtomicBool>>,
}

impl Task {
    fn poll(&mut self) -> Poll<()> {
        if self.killed.as_ref().is_some_and(|killed| killed.load(Ordering::Relaxed)) {
            return Poll::Pending;
        }
        Run::with(|run| run.killed = self.killed.take());
        let polled = self.future.as_mut().poll(&mut Context::from_waker(&self.waker));
        self.killed = Run::with(|run| run.killed.take());
        polled
    }
}

struct TaskId(u64);

impl Wake for TaskId {
    fn wake(self: Arc<Self>) {
        Run::if_any(|run| run.woken.insert(self.0));
    }
}

/// Ends the run, also after a panic.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        // A task may read the clock while it is dropped.
        while let Some(task) = Run::with(|run| run.tasks.pop_first()) {
            drop(task);
        }
        RUN.take();
    }
}

/// Runs `main` and all tasks until it ends. `polls` gets the id of each task before it is polled.
pub(crate) fn block_on<T>(
    seed: u64,
    main: impl Future<Output = T>,
    mut polls: impl FnMut(u64),
) -> T {
    RUN.set(Some(Run {
        now: SimInstant::START,
        random: SmallRng::seed_from_u64(seed),
        timers: BTreeMap::new(),
        killed: None,
        tasks: BTreeMap::new(),
        woken: BTreeSet::from([MAIN]),
        last_id: MAIN,
    }));
    let _end = End;
    let mut main = pin!(main);
    let waker = Arc::new(TaskId(MAIN)).into();
    loop {
        let woken = Run::with(|run| mem::take(&mut run.woken));
        if woken.is_empty() {
            Run::with(Run::advance).into_iter().for_each(Waker::wake);
        }
        for id in woken {
            polls(id);
            if id == MAIN {
                if let Poll::Ready(value) = main.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return value;
                }
            } else if let Some(mut task) = Run::with(|run| run.tasks.remove(&id))
                && task.poll().is_pending()
            {
                Run::with(|run| run.tasks.insert(id, task));
            }
        }
    }
}
