//! The process of Node.js in which pages live.
//!
//! Each thread has one for all of its runs, because the code of a new one is slow for some seconds.

use std::cell::RefCell;
use std::io::{self, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;

use super::protocol::{Answer, Output, Task};

const PROGRAM: &str = "browser/main.mjs";
/// The script and the adapter, as every node serves them.
const BUNDLE: &str = "../../web/player/dist/assets/espalier-client.js";

#[derive(Debug)]
struct Browser {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// What a task has done, and when the page's next timer is due.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) outputs: Vec<(Output, Bytes)>,
    pub(super) wake: Option<Duration>,
}

thread_local! {
    static BROWSER: RefCell<Browser> = RefCell::new(Browser::start());
}

/// Runs a task. A page that is opened replaces one of an earlier run with the same number.
pub(super) fn run(task: &Task, bytes: &[u8]) -> Outcome {
    BROWSER.with_borrow_mut(|browser| {
        let outcome = browser.send(task, bytes).and_then(|()| browser.receive());
        outcome.unwrap_or_else(|error| panic!("the browser has failed at {task:?}: {error}"))
    })
}

impl Browser {
    fn start() -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut process = Command::new("node")
            .args([folder.join(PROGRAM), folder.join(BUNDLE)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("simulated pages need Node.js 26 as `node`: {error}"));
        let input = process.stdin.take().expect("invariant: the input is a pipe");
        let output = process.stdout.take().expect("invariant: the output is a pipe");
        Self { process, input, output: BufReader::with_capacity(1 << 16, output) }
    }

    fn send(&mut self, task: &Task, bytes: &[u8]) -> io::Result<()> {
        let text = serde_json::to_vec(task)?;
        let length = |part: &[u8]| u32::try_from(part.len()).map_err(io::Error::other);
        let head = [length(&text)?.to_le_bytes(), length(bytes)?.to_le_bytes()];
        self.input.write_all(&[head.as_flattened(), &text, bytes].concat())
    }

    fn receive(&mut self) -> io::Result<Outcome> {
        let mut head = [[0; 4]; 2];
        self.output.read_exact(head.as_flattened_mut())?;
        let [text_length, byte_length] = head.map(|length| u32::from_le_bytes(length) as usize);
        let mut whole = vec![0; text_length + byte_length];
        self.output.read_exact(&mut whole)?;
        let mut bytes = Bytes::from(whole);
        let Answer { outputs, wake_ms } = serde_json::from_slice(&bytes.split_to(text_length))?;
        let outputs = outputs.into_iter().map(|(output, length)| (output, bytes.split_to(length)));
        let wake = wake_ms.map(|wake_ms| Duration::from_secs_f64(wake_ms / 1_000.0));
        Ok(Outcome { outputs: outputs.collect(), wake })
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // It has nothing to save. An error means that it has ended already.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}
