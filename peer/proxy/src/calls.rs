//! The open requests to the CDN, and what has arrived for them.
//!
//! Invariant: a call lasts as long as a job holds its [`Pending`]. A job that gives a call up, or ends,
//! therefore cannot forget to cancel it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};

use bytes::Bytes;

use crate::command::{Call, Command};
use crate::event::{CallId, CallUpdate, Head};
use crate::failure::Failure;

/// How many bytes of a body may wait for a slow player, here and again in the shell.
pub(crate) const WINDOW: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// By the id of the first attempt.
    open: BTreeMap<CallId, Open>,
    last: u64,
}

/// A job's share in a call.
#[derive(Debug)]
pub(crate) struct Pending(Arc<CallId>);

#[derive(Debug)]
struct Open {
    call: Call,
    /// The id of the current attempt.
    attempt: CallId,
    holder: Weak<CallId>,
    head: Option<Head>,
    pieces: VecDeque<Bytes>,
    /// The length of these pieces, and how long they may get.
    length: u64,
    limit: u64,
    end: Option<Result<(), Failure>>,
}

impl Calls {
    pub(crate) fn start(&mut self, call: Call, commands: &mut VecDeque<Command>) -> Pending {
        self.last += 1;
        let id = Arc::new(CallId(self.last));
        commands.push_back(Command::Call(*id, call.clone()));
        let open = Open {
            call,
            attempt: *id,
            holder: Arc::downgrade(&id),
            head: None,
            pieces: VecDeque::new(),
            length: 0,
            limit: WINDOW,
            end: None,
        };
        self.open.insert(*id, open);
        Pending(id)
    }

    pub(crate) fn update(&mut self, attempt: CallId, update: CallUpdate) {
        let Some(open) = self.open.values_mut().find(|open| open.attempt == attempt) else {
            return;
        };
        match update {
            _ if open.end.is_some() => {}
            CallUpdate::Head(head) => open.head = Some(head),
            CallUpdate::Body(bytes) => {
                open.length += bytes.len() as u64;
                open.pieces.push_back(bytes);
            }
            CallUpdate::End => open.end = Some(Ok(())),
            CallUpdate::Failed(failure) => open.end = Some(Err(failure)),
        }
    }

    /// Returns whether the shell should stop reading a response for now.
    pub(crate) fn is_backed_up(&self, attempt: CallId) -> bool {
        self.open.values().any(|open| open.attempt == attempt && open.length > open.limit)
    }

    /// Repeats the calls that have no response yet, and lets the others fail.
    pub(crate) fn reconnect(&mut self, commands: &mut VecDeque<Command>) {
        for open in self.open.values_mut().filter(|open| open.end.is_none()) {
            commands.push_back(Command::CancelCall(open.attempt));
            if open.head.is_some() {
                open.end = Some(Err(Failure::Unreachable("the network has changed".to_owned())));
            } else {
                self.last += 1;
                open.attempt = CallId(self.last);
                commands.push_back(Command::Call(open.attempt, open.call.clone()));
            }
        }
    }

    /// Cancels the calls that no job holds any more.
    pub(crate) fn sweep(&mut self, commands: &mut VecDeque<Command>) {
        let unheld = self.open.extract_if(.., |_, open| open.holder.strong_count() == 0);
        let running = unheld.filter(|(_, open)| open.end.is_none());
        commands.extend(running.map(|(_, open)| Command::CancelCall(open.attempt)));
    }

    fn get(&mut self, call: &Pending) -> &mut Open {
        self.open.get_mut(&call.0).expect("invariant: a call lasts while it is held")
    }

    pub(crate) fn head(&mut self, call: &Pending) -> Poll<Result<Head, Failure>> {
        let open = self.get(call);
        match (&open.head, &open.end) {
            (Some(head), _) => Poll::Ready(Ok(head.clone())),
            (None, Some(Err(failure))) => Poll::Ready(Err(failure.clone())),
            (None, _) => Poll::Pending,
        }
    }

    /// Takes the next bytes of the body. There are none at its end.
    pub(crate) fn next(&mut self, call: &Pending) -> Poll<Result<Option<Bytes>, Failure>> {
        let open = self.get(call);
        if let Some(bytes) = open.pieces.pop_front() {
            open.length -= bytes.len() as u64;
            return Poll::Ready(Ok(Some(bytes)));
        }
        open.end.clone().map_or(Poll::Pending, |end| Poll::Ready(end.map(|()| None)))
    }

    /// Returns the head and the whole body, which may have at `most` so many bytes.
    pub(crate) fn whole(
        &mut self,
        call: &Pending,
        most: u64,
    ) -> Poll<Result<(Head, Bytes), Failure>> {
        let open = self.get(call);
        open.limit = most;
        if open.length > most {
            let reason = format!("the body is longer than {most} bytes");
            return Poll::Ready(Err(Failure::Unusable(reason)));
        }
        let Some(end) = open.end.clone() else { return Poll::Pending };
        end?;
        let body = joined(open.pieces.make_contiguous());
        Poll::Ready(Ok((ready!(self.head(call))?, body)))
    }
}

/// Returns pieces as one, without a copy if there is only one.
pub(crate) fn joined(pieces: &[Bytes]) -> Bytes {
    if let [only] = pieces { only.clone() } else { pieces.concat().into() }
}
