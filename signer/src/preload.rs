//! Reads parts that the origin hints at, and keeps their bytes until the origin lists them.
//!
//! A request without a last byte position continues to the end of the segment, so it can deliver
//! several parts.

use std::sync::Arc;
use std::time::Duration;

use espalier_media::hls::PreloadHint;
use espalier_media::{ByteRange, HashedObject, ObjectHasher, ObjectKind};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::fetch::{FetchError, OriginClient};

/// The maximum number of bytes that are kept of a resource.
const MOST_KEPT: usize = 16 << 20;
/// How long to wait for more bytes of a part that is listed. After that, the part is requested
/// again.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

/// The bytes of a hinted resource. The request is cancelled when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Preload {
    offset: u64,
    received: watch::Receiver<Received>,
    _reading: Arc<AbortOnDropHandle<()>>,
}

#[derive(Debug, Default)]
struct Received {
    bytes: Vec<u8>,
    /// Whether the answer is complete, once it has ended.
    ended: Option<bool>,
}

enum Part {
    Whole(Option<HashedObject>),
    Incomplete,
}

impl Preload {
    /// Requests a resource that the origin hints at.
    pub(crate) fn start(client: OriginClient, hint: PreloadHint) -> Self {
        let (sender, received) = watch::channel(Received::default());
        let offset = hint.offset;
        let reading = tokio::spawn(async move {
            let mut length = 0;
            let take = |bytes: &[u8]| {
                length += bytes.len();
                sender.send_modify(|received| received.bytes.extend_from_slice(bytes));
                length <= MOST_KEPT
            };
            let is_complete = client.hinted(&hint, take).await.is_ok();
            sender.send_modify(|received| received.ended = Some(is_complete));
        });
        Self { offset, received, _reading: Arc::new(AbortOnDropHandle::new(reading)) }
    }

    /// Reads a part that is now listed. Also returns whether the hinted bytes were correct. If
    /// `is_proven` is not set, the part is requested again, and the hinted bytes are only compared
    /// with the result.
    pub(crate) async fn object(
        mut self,
        client: &OriginClient,
        uri: &str,
        byte_range: Option<ByteRange>,
        is_proven: bool,
    ) -> (Result<HashedObject, FetchError>, bool) {
        if is_proven && let Some(hinted) = self.part(byte_range).await {
            return (Ok(hinted), true);
        }
        let object =
            client.object(uri, byte_range, ObjectKind::Part).await.map(|fetched| fetched.hashed);
        let is_right = match &object {
            Ok(object) if !is_proven => self.part(byte_range).await.as_ref() == Some(object),
            Ok(_) | Err(_) => false,
        };
        (object, is_right)
    }

    /// Waits for a part for as long as bytes keep arriving.
    async fn part(&mut self, byte_range: Option<ByteRange>) -> Option<HashedObject> {
        loop {
            if let Part::Whole(object) = self.look(byte_range) {
                return object;
            }
            timeout(READ_TIMEOUT, self.received.changed()).await.ok()?.ok()?;
        }
    }

    /// Returns the part if all of its bytes have arrived. The result is `Whole(None)` if the answer
    /// has ended without them.
    fn look(&mut self, byte_range: Option<ByteRange>) -> Part {
        let received = self.received.borrow_and_update();
        let bytes = match byte_range {
            None => (received.ended == Some(true)).then_some(received.bytes.as_slice()),
            Some(range) => within(&received.bytes, self.offset, range),
        };
        match bytes {
            Some(bytes) => Part::Whole(hashed(bytes)),
            None if received.ended.is_some() => Part::Whole(None),
            None => Part::Incomplete,
        }
    }
}

/// Returns a range of a resource whose bytes from `offset` on are `bytes`.
fn within(bytes: &[u8], offset: u64, range: ByteRange) -> Option<&[u8]> {
    let begin = usize::try_from(range.offset.checked_sub(offset)?).ok()?;
    let length = usize::try_from(range.length).ok()?;
    bytes.get(begin..)?.get(..length)
}

fn hashed(bytes: &[u8]) -> Option<HashedObject> {
    let mut hasher = ObjectHasher::of(ObjectKind::Part);
    hasher.push(bytes).ok()?;
    Some(hasher.finish())
}
