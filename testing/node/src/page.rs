//! The calls of a web page: gRPC-Web over HTTP/1.1.

use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::peer_message::Kind as FromPeer;
use prost::Message;
use reqwest::Response;
use tonic::{Code, Status};

use crate::node::TestNode;
use crate::peer::hex;
use crate::wait::within;

/// The page's origin.
pub const PAGE: &str = "http://localhost:5173";
/// The method with which a page sends its messages.
pub const SEND: &str = "espalier.v1.PeerService/Send";
/// The method with which it opens a session.
pub const ATTACH: &str = "espalier.v1.PeerService/Attach";

/// A web page that calls the node. It sends HTTP/1.1 requests with gRPC-Web frames and does not use
/// tonic.
pub struct Page {
    /// Its HTTP client.
    pub http: reqwest::Client,
    /// The node's URL.
    pub endpoint: String,
    token: String,
}

/// The response stream of one call.
pub struct Answers {
    /// The HTTP response, whose body is read in frames.
    pub response: Response,
    bytes: Vec<u8>,
}

impl Page {
    /// Creates a page. With an empty token, it sends none.
    pub fn of(node: &TestNode, token: &str) -> Self {
        Self {
            http: espalier_process::local_http_client().http1_only().build().unwrap(),
            endpoint: node.node.endpoint(),
            token: token.to_owned(),
        }
    }

    /// Starts a call.
    pub async fn call(&self, method: &str, message: impl Message) -> Answers {
        let message = message.encode_to_vec();
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let body = [&[0][..], &length, &message].concat();
        let mut request = self
            .http
            .post(format!("{}/{method}", self.endpoint))
            .header("content-type", "application/grpc-web+proto")
            .header("x-grpc-web", "1")
            .header("origin", PAGE);
        if !self.token.is_empty() {
            request = request.header("authorization", format!("Bearer {}", self.token));
        }
        let response = within(request.body(body).send()).await.unwrap();
        Answers { response, bytes: Vec::new() }
    }

    /// Makes a call that has one answer.
    pub async fn unary<T: Message + Default>(
        &self,
        method: &str,
        message: impl Message,
    ) -> Result<T, Status> {
        let mut answers = self.call(method, message).await;
        let answer = answers.next().await?.expect("there is one answer");
        assert!(answers.next::<T>().await?.is_none(), "and no other");
        Ok(answer)
    }

    /// Opens a session, and waits until the node admits it.
    pub async fn attach(&self, open: v1::Open) -> Attached {
        let answers = self.call(ATTACH, v1::AttachRequest { open: Some(open) }).await;
        let mut attached = Attached { answers, welcome: v1::Welcome::default(), sequence: 1 };
        let Kind::Welcome(welcome) = attached.receive().await.unwrap() else {
            panic!("the first message is not Welcome")
        };
        attached.welcome = welcome;
        attached
    }

    /// Sends messages in a session, and returns the next sequence number.
    pub async fn send(&self, session: &Attached, messages: Vec<FromPeer>) -> Result<u64, Status> {
        let messages = messages.into_iter().map(|kind| v1::PeerMessage { kind: Some(kind) });
        let call = v1::SendRequest {
            session: session.welcome.session.clone(),
            sequence: session.sequence,
            messages: messages.collect(),
        };
        let answer: v1::SendResponse = self.unary(SEND, call).await?;
        Ok(answer.next_sequence)
    }
}

impl Answers {
    /// Returns the next message; `None` if the stream ended with status OK.
    pub async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        let early = Status::from_header_map(self.response.headers());
        if let Some(status) = early.filter(|status| status.code() != Code::Ok) {
            return Err(status);
        }
        let Some((flags, frame)) = self.frame().await else {
            panic!("the answer ended without trailers")
        };
        if flags & 0x80 == 0 {
            return Ok(Some(T::decode(&frame[..]).unwrap()));
        }
        let lines = String::from_utf8(frame).unwrap();
        let trailers = lines.lines().filter_map(|line| {
            let (name, value) = line.split_once(':')?;
            Some((name.parse().ok()?, value.trim().parse().ok()?))
        });
        let status = Status::from_header_map(&trailers.collect()).unwrap();
        if status.code() == Code::Ok { Ok(None) } else { Err(status) }
    }

    async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        loop {
            if let [flags, a, b, c, d, rest @ ..] = &self.bytes[..] {
                let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
                if rest.len() >= length {
                    let frame = (*flags, rest[..length].to_vec());
                    self.bytes.drain(..5 + length);
                    return Some(frame);
                }
            }
            let more = within(self.response.chunk()).await.unwrap()?;
            self.bytes.extend_from_slice(&more);
        }
    }
}

/// A page's session.
pub struct Attached {
    answers: Answers,
    /// The node's first message.
    pub welcome: v1::Welcome,
    /// The sequence number for the next `Send`.
    pub sequence: u64,
}

impl Attached {
    /// Returns the next message.
    pub async fn receive(&mut self) -> Result<Kind, Status> {
        let message: Option<v1::NodeMessage> = self.answers.next().await?;
        Ok(message.and_then(|message| message.kind).unwrap())
    }

    /// Reads messages up to the next assignment.
    pub async fn assignment(&mut self) -> v1::Assignment {
        loop {
            if let Kind::Assignment(assignment) = self.receive().await.unwrap() {
                return assignment;
            }
        }
    }

    /// Reads messages until the stream ends, and returns its status.
    pub async fn end(mut self) -> Status {
        loop {
            match self.answers.next::<v1::NodeMessage>().await {
                Ok(Some(_)) => {}
                Ok(None) => return Status::ok("the stream ended in order"),
                Err(status) => return status,
            }
        }
    }
}

/// The method with which pages send their measurements.
pub const MEASURE: &str = "espalier.v1.MeasurementService/Measure";

/// Sends a viewer's measurement that ends now, and whose session began before it.
pub async fn measure(
    page: &Page,
    peer: u64,
    after: v1::PlaybackTotals,
) -> Result<v1::MeasureResponse, Status> {
    let before = v1::PlaybackTotals { age_ms: 1, ..Default::default() };
    let after = v1::PlaybackTotals { age_ms: after.age_ms + 1, ..after };
    let request = v1::MeasureRequest {
        channel: "news".to_owned(),
        peer: hex(peer),
        measurements: vec![v1::Measurement {
            before: Some(before),
            after: Some(after),
            ..Default::default()
        }],
        ..Default::default()
    };
    page.unary(MEASURE, request).await
}

/// Returns a client for plain HTTP requests to a node.
pub fn http() -> reqwest::Client {
    espalier_process::local_http_client().build().unwrap()
}
