//! Makes WebKit deliver the last messages of a stream.
//!
//! Some versions withhold bytes that arrive while the page is not reading, until more bytes arrive
//! (<https://bugs.webkit.org/show_bug.cgi?id=322545>). On a quiet stream, an assignment or an ICE
//! candidate would wait indefinitely. So each burst is followed by empty messages, which clients
//! ignore like any message of an unknown kind.

use core::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use tonic::{Request, Status};

/// The silence before each empty message. A busy page may get the first one with the burst.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];

/// Whether a call comes from Safari, or from any browser on iOS. Chromium claims version 537.36.
pub(crate) fn is_caller<T>(request: &Request<T>) -> bool {
    let agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.contains("AppleWebKit/6"))
}

/// Adds empty messages after each burst.
pub(crate) fn flushed<T: Default + Send + 'static>(
    messages: BoxStream<'static, Result<T, Status>>,
) -> BoxStream<'static, Result<T, Status>> {
    futures::stream::unfold((messages, PAUSES.len()), |(mut messages, empty)| async move {
        let next = match PAUSES.get(empty).copied() {
            Some(pause) => tokio::time::timeout(pause, messages.next()).await,
            None => Ok(messages.next().await),
        };
        match next {
            Ok(message) => Some((message?, (messages, 0))),
            Err(_elapsed) => Some((Ok(T::default()), (messages, empty + 1))),
        }
    })
    .fuse()
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chromium_is_not_webkit() {
        for (agent, is) in [("AppleWebKit/605.1.15", true), ("AppleWebKit/537.36", false)] {
            let mut request = Request::new(());
            request.metadata_mut().insert("user-agent", agent.parse().unwrap());
            assert_eq!(is_caller(&request), is, "{agent}");
        }
    }

    #[tokio::test]
    async fn empty_messages_follow_a_burst_unless_the_stream_ends() {
        let burst = || futures::stream::iter([Ok(1_u8), Ok(2)]);
        let open = flushed(burst().chain(futures::stream::pending()).boxed());
        assert_eq!(open.take(4).map(Result::unwrap).collect::<Vec<_>>().await, [1, 2, 0, 0]);
        let ended = flushed(burst().boxed());
        assert_eq!(ended.map(Result::unwrap).collect::<Vec<_>>().await, [1, 2]);
    }
}
