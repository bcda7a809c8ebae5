//! A CPU, on whose cores the threads of one or more pages take turns.
//!
//! A thread does its jobs in order. It keeps a core for a time slice, and then waits behind the other threads that
//! have work. So on a full CPU, even a short job waits, and does so again at each thread that it passes.
//!
//! Linux first divides a full CPU equally among sessions, and each browser of the comparison has its own. So a
//! parent gets no more time than a viewer without children, although more of its threads have work.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use espalier_peer_core::PeerId;

use crate::action::Action;
use crate::network::Network;

/// The time slice of Linux on a few cores.
const SLICE: Duration = Duration::from_micros(1_500);

/// How much a CPU can do.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Hardware {
    pub(crate) cores: u32,
    /// The speed of a core, as a multiple of the one on which the costs were measured.
    pub(crate) speed: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessorId(usize);

/// The threads of a browser that work for a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Thread {
    /// Runs the page's code.
    Main,
    /// Has the sockets.
    Network,
    /// Runs ICE, DTLS and SCTP.
    WebRtc,
    /// Decodes and shows the video.
    Media,
    /// Starts the page's process.
    Browser,
    /// Delays the packets of the page's line, where a program on the same computer does that.
    Line,
}

pub(crate) type ThreadId = (PeerId, Thread);

/// Stands for the session of all programs that are not browsers.
pub(crate) const OTHERS: PeerId = PeerId(0);

fn session_of((page, thread): ThreadId) -> PeerId {
    if thread == Thread::Line { OTHERS } else { page }
}

/// CPU time, and what happens when it has been spent.
#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) cost: Duration,
    pub(crate) then: Action,
}

pub(crate) enum Job {
    Known(Work),
    /// A task of a page, whose cost shows only when it runs.
    Task(Box<dyn FnOnce(&mut Network) -> Work>),
}

impl fmt::Debug for Job {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Job")
    }
}

#[derive(Debug)]
pub(crate) struct Processor {
    speed: f64,
    idle_cores: u32,
    /// The jobs of the threads that run or wait for a core.
    jobs: BTreeMap<ThreadId, VecDeque<Job>>,
    waiting: VecDeque<ThreadId>,
    /// The time that each session has had. One that was idle is taken to have had nearly the `level`.
    shares: BTreeMap<PeerId, Duration>,
    /// The highest share with which a session has got a core.
    level: Duration,
    /// Whether it also runs the programs that delay the lines.
    pub(crate) delays_lines: bool,
    /// The time for which its cores have worked.
    pub(crate) busy: Duration,
}

impl Processor {
    fn share(&mut self, thread: ThreadId) -> &mut Duration {
        self.shares.entry(session_of(thread)).or_default()
    }

    fn wake(&mut self, thread: ThreadId) {
        let least = self.level.saturating_sub(SLICE);
        let share = self.share(thread);
        *share = least.max(*share);
        self.waiting.push_back(thread);
    }

    /// Takes the thread that has waited longest in the session that has had the least time.
    fn next(&mut self) -> Option<ThreadId> {
        let shares = self.waiting.iter().map(|thread| self.shares[&session_of(*thread)]);
        let (share, place) = shares.zip(0..).min()?;
        self.level = self.level.max(share);
        self.waiting.remove(place)
    }
}

impl Network {
    pub(crate) fn add_processor(&mut self, Hardware { cores, speed }: Hardware) -> ProcessorId {
        self.processors.push(Processor {
            speed,
            idle_cores: cores,
            jobs: BTreeMap::new(),
            waiting: VecDeque::new(),
            shares: BTreeMap::new(),
            level: Duration::ZERO,
            delays_lines: false,
            busy: Duration::ZERO,
        });
        ProcessorId(self.processors.len() - 1)
    }

    pub(crate) fn processor(&mut self, id: ProcessorId) -> &mut Processor {
        &mut self.processors[id.0]
    }

    /// Gives a thread a further job. It never begins before this returns.
    pub(crate) fn submit(&mut self, id: ProcessorId, thread: ThreadId, job: Job) {
        let processor = self.processor(id);
        if let Some(jobs) = processor.jobs.get_mut(&thread) {
            return jobs.push_back(job);
        }
        processor.jobs.insert(thread, VecDeque::from([job]));
        processor.wake(thread);
        if processor.idle_cores > 0
            && let Some(next) = processor.next()
        {
            processor.idle_cores -= 1;
            self.at(self.now, Action::new(move |network| network.run_thread(id, next, SLICE)));
        }
    }

    /// Lets a thread that has a core go on for the rest of its slice.
    fn run_thread(&mut self, id: ProcessorId, thread: ThreadId, slice: Duration) {
        let processor = self.processor(id);
        let job = processor.jobs.get_mut(&thread).and_then(VecDeque::pop_front);
        let Work { cost, then } = match job.expect("invariant: a thread with a core has a job") {
            Job::Known(work) => work,
            Job::Task(run) => run(self),
        };
        let processor = self.processor(id);
        let needed = cost.div_f64(processor.speed);
        let spent = needed.min(slice);
        processor.busy += spent;
        *processor.share(thread) += spent;
        let rest = Work { cost: (needed - spent).mul_f64(processor.speed), then };
        let end = move |network: &mut Network| network.go_on(id, thread, rest, slice - spent);
        self.at(self.now + spent, Action::new(end));
    }

    fn go_on(&mut self, id: ProcessorId, thread: ThreadId, rest: Work, slice: Duration) {
        if rest.cost.is_zero() {
            rest.then.0(self);
        } else {
            self.processor(id).jobs.entry(thread).or_default().push_front(Job::Known(rest));
        }
        let processor = self.processor(id);
        if processor.jobs[&thread].is_empty() {
            processor.jobs.remove(&thread);
        } else if slice.is_zero() {
            processor.waiting.push_back(thread);
        } else {
            return self.run_thread(id, thread, slice);
        }
        match processor.next() {
            Some(next) => self.run_thread(id, next, SLICE),
            None => processor.idle_cores += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;
    use crate::{MS, Origin};

    /// Returns when each of some jobs ends, in µs. Each has its page, its thread and its cost in µs.
    fn ends(hardware: Hardware, jobs: &[(u64, Thread, u64)]) -> Vec<u128> {
        let mut network = Network::new(Origin::new(0, false));
        let processor = network.add_processor(hardware);
        let ends = Rc::new(RefCell::new(vec![0; jobs.len()]));
        for (number, (page, thread, cost)) in jobs.iter().enumerate() {
            let ends = Rc::clone(&ends);
            let then =
                Action::new(move |network| ends.borrow_mut()[number] = network.now.as_micros());
            let work = Work { cost: Duration::from_micros(*cost), then };
            network.submit(processor, (PeerId(*page), *thread), Job::Known(work));
        }
        network.run_for(100 * MS);
        ends.take()
    }

    #[test]
    fn jobs_wait_for_their_thread_and_for_a_core() {
        let cores = |cores| Hardware { cores, speed: 1.0 };
        for (hardware, jobs, expected) in [
            (cores(2), [(1, 6_000), (1, 100)], [6_000, 6_100]),
            (cores(2), [(1, 6_000), (2, 100)], [6_000, 100]),
            (cores(1), [(1, 6_000), (2, 100)], [6_100, 1_600]),
            (cores(1), [(1, 3_000), (2, 3_000)], [4_500, 6_000]),
            (Hardware { cores: 2, speed: 0.5 }, [(1, 6_000), (2, 100)], [12_000, 200]),
        ] {
            let jobs = jobs.map(|(page, cost)| (page, Thread::Main, cost));
            assert_eq!(ends(hardware, &jobs), expected, "{hardware:?}, {jobs:?}");
        }
    }

    #[test]
    fn a_page_with_two_busy_threads_gets_half_of_a_core_beside_another() {
        let jobs = [(1, Thread::Main, 9_000), (1, Thread::WebRtc, 9_000), (2, Thread::Main, 6_000)];
        assert_eq!(ends(Hardware { cores: 1, speed: 1.0 }, &jobs), [22_500, 24_000, 12_000]);
    }
}
