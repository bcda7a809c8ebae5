//! The framing of gRPC-Web.

use prost::Message;

use crate::page::http::Piece;
use crate::page::protocol::Head;

/// A frame begins with its flags and its length.
const PREFIX: usize = 5;
const MESSAGE: u8 = 0;
const TRAILERS: u8 = 128;

const OK: u8 = 0;
pub(super) const NOT_FOUND: u8 = 5;

pub(super) fn decode<T: Message + Default>(body: &[u8]) -> T {
    T::decode(&body[PREFIX..])
        .unwrap_or_else(|error| panic!("a page's request is invalid: {error}"))
}

fn frame(flags: u8, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).expect("invariant: messages are short");
    [&[flags], &length.to_be_bytes()[..], data].concat()
}

fn trailers(status: u8) -> Vec<u8> {
    frame(TRAILERS, format!("grpc-status: {status}\r\n").as_bytes())
}

/// Returns the beginning of a stream.
pub(super) fn head() -> Piece {
    let head = Head { status: 200, url: String::new(), headers: Vec::new() };
    Piece { head: Some(head), ..Piece::default() }
}

pub(super) fn message(message: &impl Message) -> Piece {
    Piece { body: frame(MESSAGE, &message.encode_to_vec()).into(), ..Piece::default() }
}

/// Returns the end of a stream.
pub(super) fn end() -> Piece {
    Piece { head: None, body: trailers(OK).into(), is_last: true }
}

/// Returns the response of a call that has one answer.
pub(super) fn whole(answer: &impl Message) -> Piece {
    let body = [frame(MESSAGE, &answer.encode_to_vec()), trailers(OK)].concat();
    Piece { body: body.into(), is_last: true, ..head() }
}

pub(super) fn failure(status: u8) -> Piece {
    Piece { body: trailers(status).into(), is_last: true, ..head() }
}
