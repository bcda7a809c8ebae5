//! A stream of appends with many requests in flight, as openraft must see it.
//!
//! openraft takes an answer as proof that the other node accepts this leader *at the time of the
//! newest request* that the answer covers, and linearizable reads rely on it. An answer covers later
//! requests too, if they contain no entries. So a late answer could make a deposed leader believe
//! that it still leads (`docs/upstream/openraft-0.10.0-alpha.37.md`). Therefore, while this node
//! serves such a read, an answer is only passed on when all requests that it covers have been
//! answered themselves. Later reads need later requests, so without a read nothing has to wait.
//!
//! A stream is given up when the other node no longer answers.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures::stream::{BoxStream, poll_fn, unfold};
use futures::{Stream, StreamExt as _};
use openraft::AsyncRuntime;
use openraft::entry::RaftEntry as _;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use openraft::type_config::alias::LogIdOf;

use crate::groups::{Types, lock};

/// A stream of appends is given up when two intervals of this length pass without an owed answer.
pub const ANSWER_INTERVAL: Duration = Duration::from_secs(1);

/// An answer to an append, or the reason why the stream failed.
pub type AppendAnswer<Rt> = Result<StreamAppendResult<Types<Rt>>, RPCError<Types<Rt>>>;

/// The requests of one stream of appends that have not been answered. Clones belong to the same
/// stream.
pub struct OpenAppends<Rt: AsyncRuntime>(Arc<Mutex<Open<Rt>>>);

struct Open<Rt: AsyncRuntime> {
    /// Whether this node may be serving a linearizable read.
    is_reading: fn() -> bool,
    /// The last log id that each request covers, in the order of the requests.
    unanswered: VecDeque<Option<LogIdOf<Types<Rt>>>>,
    /// Whether openraft is handling an answer. No request is sent meanwhile, because the answer
    /// would cover it.
    handling: bool,
    sender: Option<Waker>,
}

impl<Rt: AsyncRuntime> Default for OpenAppends<Rt> {
    /// Creates the record of a node that always counts as reading.
    fn default() -> Self {
        Self::new(|| true)
    }
}

impl<Rt: AsyncRuntime> OpenAppends<Rt> {
    /// Creates the record of a new stream. `is_reading` tells whether this node may be serving a
    /// linearizable read.
    #[must_use]
    pub fn new(is_reading: fn() -> bool) -> Self {
        Self(Arc::new(Mutex::new(Open {
            is_reading,
            unanswered: VecDeque::new(),
            handling: false,
            sender: None,
        })))
    }

    /// Returns openraft's requests, to be sent in this order.
    pub fn requests<S>(
        &self,
        mut input: S,
    ) -> impl Stream<Item = AppendEntriesRequest<Types<Rt>>> + Send + Unpin + use<Rt, S>
    where
        S: Stream<Item = AppendEntriesRequest<Types<Rt>>> + Send + Unpin,
    {
        let open = Arc::clone(&self.0);
        poll_fn(move |context| {
            let mut open = lock(&open);
            if open.handling {
                open.sender = Some(context.waker().clone());
                return Poll::Pending;
            }
            let next = input.poll_next_unpin(context);
            if let Poll::Ready(Some(request)) = &next {
                let last = request.entries.last().map(|entry| entry.log_id());
                open.unanswered.push_back(last.or(request.prev_log_id));
            }
            next
        })
    }

    /// Returns the answers for openraft, in the order of `answers`. The first error ends the stream,
    /// and so does an owed answer that does not arrive for two [`ANSWER_INTERVAL`]s.
    pub fn answers(
        self,
        answers: BoxStream<'static, AppendAnswer<Rt>>,
    ) -> impl Stream<Item = AppendAnswer<Rt>> + Send {
        unfold(Some((self, answers)), move |state| async move {
            let (open, mut answers) = state?;
            open.resume();
            let mut owed = false;
            loop {
                match Rt::timeout(ANSWER_INTERVAL, answers.next()).await {
                    Ok(next) => {
                        let next = next?;
                        if open.passes(&next) {
                            let rest = next.is_ok().then_some((open, answers));
                            return Some((next, rest));
                        }
                        owed = false;
                    }
                    Err(_elapsed) if owed => {
                        let late = NetworkError::from_string("no answer in time");
                        return Some((Err(RPCError::Network(late)), None));
                    }
                    Err(_elapsed) => owed = !lock(&open.0).unanswered.is_empty(),
                }
            }
        })
    }

    /// Lets requests be sent again, after openraft has handled the last answer.
    fn resume(&self) {
        let sender = {
            let mut open = lock(&self.0);
            open.handling = false;
            open.sender.take()
        };
        if let Some(sender) = sender {
            sender.wake();
        }
    }

    /// Records the answer to the oldest request. Returns whether it covers no other request, so that
    /// openraft may have it now. Otherwise the next answer takes its place.
    fn passes(&self, answer: &AppendAnswer<Rt>) -> bool {
        let mut open = lock(&self.0);
        open.unanswered.pop_front();
        // After any other answer, openraft ends the stream.
        let Ok(Ok(matching)) = answer else {
            return true;
        };
        let next = open.unanswered.front();
        let covers_next = next.is_some_and(|next| next <= matching) && (open.is_reading)();
        open.handling = !covers_next;
        !covers_next
    }
}

impl<Rt: AsyncRuntime> Drop for OpenAppends<Rt> {
    /// openraft reads no more answers. It may need the state that an unfinished request has locked.
    fn drop(&mut self) {
        self.resume();
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;
    use futures::{FutureExt as _, StreamExt as _};
    use openraft::raft::StreamAppendError;
    use openraft::type_config::alias::LeaderIdOf;
    use openraft::vote::{RaftLeaderId as _, RaftVote as _};
    use openraft::{Entry, EntryPayload};
    use openraft_rt_tokio::TokioRuntime;

    use super::*;
    use crate::groups::{LogId, Vote};

    type Id = LogId<TokioRuntime>;
    type Leader = LeaderIdOf<Types<TokioRuntime>>;

    fn id(index: u64) -> Id {
        Id::new(Leader::new(3, 1).to_committed(), index)
    }

    /// A request with entries after `previous`, up to `last`.
    fn append(previous: u64, last: u64) -> AppendEntriesRequest<Types<TokioRuntime>> {
        let entry = |index| Entry { log_id: id(index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::<TokioRuntime>::from_leader_id(Leader::new(3, 1), true),
            prev_log_id: Some(id(previous)),
            entries: (previous + 1..=last).map(entry).collect(),
            leader_commit: None,
        }
    }

    #[tokio::test]
    async fn an_answer_waits_for_the_answers_to_all_requests_that_it_covers() {
        let open = OpenAppends::<TokioRuntime>::default();
        let (input, requests) = mpsc::unbounded();
        let (there, answers) = mpsc::unbounded();
        let mut sent = open.requests(requests);
        let mut passed = open.answers(answers.boxed()).boxed();
        let answer = |index| there.unbounded_send(Ok(Ok(Some(id(index))))).unwrap();
        for (previous, last) in [(0, 1), (1, 1), (1, 2)] {
            input.unbounded_send(append(previous, last)).unwrap();
            assert!(sent.next().await.is_some());
        }
        answer(1);
        assert!(passed.next().now_or_never().is_none(), "it covers (1, 1)");
        answer(1);
        let next = passed.next().await.unwrap().unwrap();
        assert_eq!(next.unwrap(), Some(id(1)));

        input.unbounded_send(append(2, 2)).unwrap();
        assert!(sent.next().now_or_never().is_none(), "an answer is handled");
        assert!(passed.next().now_or_never().is_none(), "none has arrived");
        assert!(sent.next().now_or_never().is_some());
        answer(2);
        answer(2);
        let next = passed.next().await.unwrap().unwrap();
        assert_eq!(next.unwrap(), Some(id(2)));
        assert!(passed.next().now_or_never().is_none(), "both were for 2");
    }

    #[tokio::test]
    async fn requests_continue_when_no_more_answers_are_read() {
        let conflict = || Ok(Err(StreamAppendError::Conflict(id(1))));
        for (last, is_dropped) in [(conflict(), false), (Ok(Ok(Some(id(1)))), true)] {
            let open = OpenAppends::<TokioRuntime>::default();
            let (input, requests) = mpsc::unbounded();
            let mut sent = open.requests(requests);
            let mut passed = open.answers(futures::stream::iter([last]).boxed()).boxed();
            input.unbounded_send(append(0, 1)).unwrap();
            assert!(sent.next().await.is_some());
            assert!(passed.next().await.is_some());
            input.unbounded_send(append(1, 2)).unwrap();
            assert_eq!(sent.next().now_or_never().is_none(), is_dropped);
            if is_dropped {
                drop(passed);
                assert!(sent.next().now_or_never().is_some());
            }
        }
    }
}
