//! Reads pages and live streams over HTTP.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};

use crate::process::{DEADLINE, eventually};

/// Waits until a viewer serves the first byte of a segment. `master` is the address of its
/// playlist.
///
/// A viewer serves a byte to players only after it has checked it against the stream's signature.
pub(crate) fn read_byte(master: &str) -> Result<()> {
    eventually("the viewer has a byte", || {
        let mut byte = [0];
        open(&segment(master)?)?.read_exact(&mut byte)?;
        Ok(())
    })
}

/// Returns the address of the first segment of a stream's first variant.
pub(super) fn segment(master: &str) -> Result<String> {
    let variant = first_entry(master)?;
    first_entry(&variant)
}

/// Returns the first address in a playlist.
fn first_entry(playlist: &str) -> Result<String> {
    let text = std::io::read_to_string(open(playlist)?)?;
    let entry = text
        .lines()
        .find(|line| !line.is_empty() && !line.starts_with('#'))
        .with_context(|| format!("{playlist} is empty"))?;
    let (directory, _) = playlist.rsplit_once('/').context("an address has a path")?;
    Ok(format!("{directory}/{entry}"))
}

/// Requests an address, `http://HOST:PORT/PATH`, and returns the body of the response.
pub(crate) fn open(address: &str) -> Result<BufReader<TcpStream>> {
    let place = address.strip_prefix("http://").context("only HTTP")?;
    let (host, path) = place.split_once('/').context("an address has a path")?;
    let mut stream = TcpStream::connect(host).with_context(|| format!("connect to {host}"))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    // With version 1.0, the server closes the connection after the body, and sends no chunks.
    write!(stream, "GET /{path} HTTP/1.0\r\nHost: {host}\r\n\r\n")?;
    let mut response = BufReader::new(stream);
    let mut status = String::new();
    response.read_line(&mut status)?;
    ensure!(status.contains(" 200 "), "{address}: {}", status.trim());
    let mut header = status;
    while !header.trim().is_empty() {
        header.clear();
        response.read_line(&mut header)?;
    }
    Ok(response)
}
