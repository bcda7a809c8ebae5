//! Records what a peer of a release says to its node, and stores the worker file that sites copy.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, Result};

use super::programs::Programs;
use crate::dist::stream;
use crate::files::write;

/// The length of what a client sends before its first frame (RFC 9113, section 3.4).
const PREFACE: usize = 24;

/// Records a root that gets a child, and then leaves.
pub(super) fn sample(programs: &Programs, home: &Path, proto: &Path, web: &Path) -> Result<()> {
    let _node = programs.node(home, 1, "")?;
    let api = programs.api(1, &home.join("data/admin.token"))?;
    write(&home.join("policy.toml"), "stripes = 1\nlearn_upload = false\n")?;
    api.run(&format!(
        "channel create live --origin {} --policy {}",
        programs.origin,
        home.join("policy.toml").display()
    ))?;
    let token = api.run("token issue --channel live --ttl 1h")?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let root = api.viewer(&listener.local_addr()?.to_string(), &token)?;
    let connections = record(listener, api.address.clone());
    api.tree_of(1)?;
    let _child = api.viewer(&api.address, &token)?;
    api.tree_of(2)?;
    root.stop()?;
    // The other calls of a peer have one message each.
    let calls = connections.try_iter().flat_map(|sent| calls(&sent.join().unwrap_or_default()));
    let mut text = format!(
        "# What a peer of release {} said in PeerService.Session. This file never changes.\n",
        programs.version
    );
    for message in calls.max_by_key(Vec::len).context("the peer has said nothing")? {
        writeln!(
            text,
            "peer {}",
            message.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        )?;
    }
    write(&proto.join("session.txt"), text)?;
    // The script for any player is as old as format 3.
    if programs.format >= 3 {
        let worker = stream::open(&format!("http://{}/espalier-worker.js", api.address))?;
        write(&web.join("espalier-worker.js"), io::read_to_string(worker)?)?;
    }
    Ok(())
}

/// Passes connections on to the node. Returns, for each, a thread that ends with what the client sent.
fn record(listener: TcpListener, node: String) -> mpsc::Receiver<thread::JoinHandle<Vec<u8>>> {
    let pass = move |mut client: TcpStream| -> io::Result<_> {
        let mut node = TcpStream::connect(&node)?;
        let (mut from, mut to) = (node.try_clone()?, client.try_clone()?);
        thread::spawn(move || {
            io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write))
        });
        Ok(thread::spawn(move || {
            let (mut sent, mut buffer) = (Vec::new(), [0; 4096]);
            while let Ok(length @ 1..) = client.read(&mut buffer)
                && node.write_all(&buffer[..length]).is_ok()
            {
                sent.extend(&buffer[..length]);
            }
            sent
        }))
    };
    let (sender, connections) = mpsc::sync_channel(16);
    thread::spawn(move || {
        listener.incoming().flatten().flat_map(pass).try_for_each(|it| sender.send(it))
    });
    connections
}

/// Returns the gRPC messages of each call in what a client has sent over HTTP/2.
fn calls(sent: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    let mut bodies = BTreeMap::<usize, Vec<u8>>::new();
    let mut rest = sent.get(PREFACE..).unwrap_or_default();
    while let Some((head, more)) = rest.split_at_checked(9)
        && let Some((payload, more)) = more.split_at_checked(number(&head[..3]))
    {
        // A frame of type 0 has data.
        if head[3] == 0 {
            bodies.entry(number(&head[5..])).or_default().extend(payload);
        }
        rest = more;
    }
    let messages = |mut rest: &[u8]| {
        let mut messages = Vec::new();
        while let Some((head, more)) = rest.split_at_checked(5)
            && let Some((message, more)) = more.split_at_checked(number(&head[1..]))
        {
            messages.push(message.to_vec());
            rest = more;
        }
        messages
    };
    bodies.values().map(|body| messages(body)).collect()
}
