//! A client process with a part of the sessions.

use std::time::{Duration, SystemTime};

use clap::Args;
use espalier_proto::v1;
use espalier_proto::v1::node_message::Kind;
use espalier_proto::v1::notice;
use futures::StreamExt as _;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;

use crate::served::micros;
use crate::support::session::{Session, acknowledge, opening};

/// The number of sessions that are opened at the same time.
const AT_ONCE: usize = 32;
/// One of this many peers is a contributor. Its upload rate is high enough to serve the others.
const ONE_IN: usize = 4;

#[derive(Debug, Args)]
pub(crate) struct Clients {
    endpoint: String,
    count: usize,
    /// The number of the first.
    first: usize,
    per_connection: usize,
}

impl Clients {
    /// Opens the sessions and prints their number. Then waits until all of them have received the
    /// notice, and prints when the first and the last one arrived.
    pub(crate) async fn run(&self) -> anyhow::Result<()> {
        let mut token = String::new();
        std::io::stdin().read_line(&mut token)?;
        let bearer: MetadataValue<Ascii> = format!("Bearer {}", token.trim()).parse()?;
        let mut lines = Vec::new();
        for _ in 0..self.count.div_ceil(self.per_connection) {
            lines.push(Channel::from_shared(self.endpoint.clone())?.connect_lazy());
        }
        let opening = futures::stream::iter(0..self.count)
            .map(|number| {
                let line = lines[number / self.per_connection].clone();
                Session::open(line, bearer.clone(), open(self.first + number))
            })
            .buffer_unordered(AT_ONCE);
        let sessions: Vec<_> = opening.collect().await;
        let mut waiting = Vec::new();
        for session in sessions {
            waiting.push(tokio::spawn(notice(session?)));
        }
        println!("{{\"open\": {}}}", waiting.len());
        let at = futures::future::join_all(waiting).await;
        let at: Vec<u64> = at.into_iter().filter_map(|at| at.ok().flatten()).collect();
        let (first, last) = (at.iter().min(), at.iter().max());
        println!(
            "{{\"noticed\": {}, \"first_us\": {}, \"last_us\": {}}}",
            at.len(),
            first.copied().unwrap_or(u64::MAX),
            last.copied().unwrap_or(0)
        );
        Ok(())
    }
}

fn open(number: usize) -> v1::Open {
    if number.is_multiple_of(ONE_IN) {
        opening(number, v1::PeerRole::Contributor, 2_000_000)
    } else {
        opening(number, v1::PeerRole::Consumer, 0)
    }
}

/// Acknowledges assignments until the notice arrives, and returns its arrival time.
async fn notice(mut session: Session) -> Option<u64> {
    while let Ok(Some(message)) = session.incoming.message().await {
        match message.kind {
            Some(Kind::Notice(v1::Notice { kind: Some(notice::Kind::Drain(_)) })) => {
                let at = micros(SystemTime::now());
                // The session stays open until all peers have received the notice.
                tokio::time::sleep(Duration::from_millis(1_500)).await;
                return Some(at);
            }
            Some(Kind::Assignment(assignment)) => {
                acknowledge(&session.outgoing, &assignment).await;
            }
            Some(_) | None => {}
        }
    }
    None
}
