//! Runs the programs of a release, and an origin for them. Everything stays on loopback addresses.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::dist::stream::read_byte;
use crate::files::{read, write};
use crate::process::{eventually, output, terminate};

/// The programs of a release.
pub(super) struct Programs {
    directory: PathBuf,
    pub(super) version: String,
    pub(super) format: u32,
    /// The address of a live stream.
    pub(super) origin: String,
}

/// A process that is killed when this is dropped.
pub(super) struct Running(Child);

impl Running {
    /// Ends the process in order.
    pub(super) fn stop(mut self) -> Result<()> {
        terminate(&mut self.0).map(drop)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The command line, with the address and the token of a node.
pub(super) struct Api<'a> {
    pub(super) programs: &'a Programs,
    pub(super) address: String,
    token: String,
}

impl Programs {
    pub(super) fn new(directory: &Path) -> Result<Self> {
        let directory =
            directory.canonicalize().with_context(|| directory.display().to_string())?;
        let printed =
            text_of(Command::new(directory.join("espalier-orchestrator")).arg("--version"))?;
        let words: Vec<_> = printed.split([' ', ')']).collect();
        let [_, version, _, _, format, ..] = words[..] else {
            bail!("`{printed}` is not a version with a data format");
        };
        Ok(Self {
            version: version.to_owned(),
            format: format.parse()?,
            origin: origin()?,
            directory,
        })
    }

    /// Returns the command for a line that begins with the name of a program.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(self.directory.join(words.next().unwrap_or_default()));
        command.args(words).env_clear().stdin(Stdio::null());
        command
    }

    pub(super) fn start(&self, line: &str, directory: &Path) -> Result<Running> {
        let mut command = self.command(line);
        let started =
            command.current_dir(directory).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        started.map(Running).with_context(|| format!("{line} did not start"))
    }

    /// Returns the address of a node. Each format has its own, so that the tests can run together.
    pub(super) fn host(&self, node: u32) -> String {
        format!("127.0.{}.{node}", 90 + self.format)
    }

    /// Starts a node in `home`, with these lines at the end of its configuration.
    pub(super) fn node(&self, home: &Path, number: u32, more: &str) -> Result<Running> {
        let host = self.host(number);
        let records = if self.format >= 3 { "records.retention = \"36500d\"\n" } else { "" };
        let listen = format!("listen = \"{host}:7300\"\nadmin_listen = \"{host}:7302\"");
        write(&home.join("node.toml"), format!("data_dir = \"data\"\n{listen}\n{records}{more}"))?;
        self.start("espalier-orchestrator --config node.toml", home)
    }

    /// Waits until a node answers to the token in this file.
    pub(super) fn api(&self, node: u32, token: &Path) -> Result<Api<'_>> {
        eventually("the node answers", || {
            let token = read(token)?.trim().to_owned();
            let api = Api { programs: self, address: format!("{}:7300", self.host(node)), token };
            ensure!(
                api.json("cluster status")?["version"] == self.format,
                "it has an older format"
            );
            Ok(api)
        })
    }
}

impl Api<'_> {
    /// Runs `espalier` with these words, and returns what it prints.
    pub(super) fn run(&self, words: &str) -> Result<String> {
        let mut command = self.programs.command(&format!("espalier {words}"));
        command.env("ESPALIER_ENDPOINT", format!("http://{}", self.address));
        text_of(command.env("ESPALIER_TOKEN", &self.token))
    }

    pub(super) fn json(&self, words: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{words} --format json"))?)?)
    }

    /// Starts a viewer of the channel `live` that connects to this address.
    pub(super) fn viewer(&self, address: &str, token: &str) -> Result<Running> {
        self.viewer_at("127.0.0.1:0", address, token)
    }

    /// Starts a viewer whose player has begun to read. A viewer that is alone fetches nothing before.
    pub(super) fn playing_viewer(&self, token: &str) -> Result<Running> {
        let listen = format!("{}:7310", self.programs.host(1));
        let viewer = self.viewer_at(&listen, &self.address, token)?;
        read_byte(&format!("http://{listen}/live/master.m3u8")).map(|()| viewer)
    }

    fn viewer_at(&self, listen: &str, address: &str, token: &str) -> Result<Running> {
        let line = format!(
            "espalier-peer play --orchestrator http://{address} --channel live --token {token} \
             --listen {listen} --bind 127.0.0.1 --upload 5mbit"
        );
        self.programs.start(&line, Path::new("/"))
    }

    /// Waits until so many viewers receive the channel `live`, in a tree with one root.
    pub(super) fn tree_of(&self, count: usize) -> Result<Value> {
        eventually("the viewers form a tree", || {
            let tree = self.json("channel tree live")?;
            let active = tree.as_array().into_iter().flatten().filter(|it| it["state"] == "active");
            let roots = active.clone().filter(|it| it["source"] == "cdn").count();
            ensure!((active.count(), roots) == (count, 1), "{tree}");
            Ok(tree)
        })
    }
}

/// Runs a command that must succeed, and returns what it prints.
pub(super) fn text_of(command: &mut Command) -> Result<String> {
    Ok(output(command)?.trim().to_owned())
}

/// Serves a live stream without pictures for as long as this process runs. Returns its address.
fn origin() -> Result<String> {
    let (listener, started) = (TcpListener::bind("127.0.90.9:0")?, Instant::now());
    let address = format!("http://{}/live.m3u8", listener.local_addr()?);
    let answer = move |mut stream: &TcpStream| {
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first().and_then(|line| line.split([' ', '?']).nth(1)).unwrap_or_default();
        let first = started.elapsed().as_secs() / 2;
        let segments: String =
            (first..first + 6).map(|it| format!("#EXTINF:2,\n{it}.ts\n")).collect();
        let body = match path.ends_with(".m3u8") {
            true => format!(
                "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}"
            ),
            false => format!("{path:<10}").repeat(15_000),
        };
        let head = format!(
            "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all((head + &body).as_bytes())
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || answer(&stream));
        }
    });
    Ok(address)
}
