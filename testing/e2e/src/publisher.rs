//! Publishes the packager's files to the directory that nginx serves, and records their hashes.
//!
//! The packager works in its own directory. The publisher links each finished file into the served
//! directory immediately. So the publication time and the SHA-256 of each file are known exactly.
//!
//! The publisher also simulates faults of an origin: it serves other content instead of the
//! packager's playlists, while the packager continues. It never changes a segment.

use std::collections::BTreeMap;
use std::fs;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use sha2::{Digest as _, Sha256};

use crate::wait::unix_ms;
use crate::worker::{Stop, Worker};

/// Hash, length and publication time of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// SHA-256 as lower-case hexadecimal digits.
    pub sha256: String,
    /// Length in bytes.
    pub length: u64,
    /// When nginx was first able to serve the file, in milliseconds since the Unix epoch.
    pub appeared_ms: i64,
}

/// A simulated fault of the origin's playlists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// The playlists are correct.
    #[default]
    None,
    /// The playlists no longer change.
    Frozen,
    /// The playlists are missing, and nginx responds with 404.
    Missing,
    /// The playlists are replaced by invalid data.
    Garbage,
    /// The playlists are replaced by the first ones after the start.
    JumpedBack,
}

#[derive(Debug, Default)]
struct State {
    fault: Fault,
    files: BTreeMap<String, Published>,
    first_playlists: BTreeMap<String, Vec<u8>>,
    playlists: BTreeMap<String, Vec<u8>>,
}

#[derive(Debug)]
struct Shared {
    work: PathBuf,
    served: PathBuf,
    state: Mutex<State>,
}

/// The thread that publishes files. It ends when this value is dropped.
#[derive(Debug)]
pub struct Publisher {
    worker: Worker<Shared>,
}

impl Publisher {
    /// Watches `work` and publishes its files to `served`. Both directories must exist.
    ///
    /// # Errors
    /// When the directory cannot be watched.
    pub fn start(work: &Path, served: &Path) -> Result<Self> {
        let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        let events =
            AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_CLOSE_WRITE | AddWatchFlags::IN_DELETE;
        inotify.add_watch(work, events).context("watch the packager's directory")?;
        let shared = Shared { work: work.into(), served: served.into(), state: Mutex::default() };
        let run = move |shared: &Shared, stop: &Stop| shared.run(&inotify, stop);
        Ok(Self { worker: Worker::start("publisher".to_owned(), shared, run)? })
    }

    /// Changes the simulated fault immediately.
    ///
    /// # Errors
    /// When the served files cannot be written.
    pub fn set_fault(&self, fault: Fault) -> Result<()> {
        let mut state = self.worker.shared.state();
        state.fault = fault;
        for name in state.playlists.keys() {
            self.worker.shared.serve_playlist(&state, name)?;
        }
        Ok(())
    }

    /// Returns the record of the file with this name, if it was published.
    #[must_use]
    pub fn published(&self, name: &str) -> Option<Published> {
        self.worker.shared.state().files.get(name).cloned()
    }

    /// Returns the records of all published files, by name.
    #[must_use]
    pub fn all(&self) -> BTreeMap<String, Published> {
        self.worker.shared.state().files.clone()
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, inotify: &Inotify, stop: &Stop) {
        while !stop.is_set() {
            let mut descriptors = [PollFd::new(inotify.as_fd(), PollFlags::POLLIN)];
            match poll(&mut descriptors, PollTimeout::from(100_u8)) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return eprintln!("publisher: poll: {error}"),
            }
            let events = match inotify.read_events() {
                Ok(events) => events,
                Err(Errno::EAGAIN | Errno::EINTR) => continue,
                Err(error) => return eprintln!("publisher: inotify: {error}"),
            };
            for event in events {
                let Some(name) = event.name.as_ref().and_then(|name| name.to_str()) else {
                    continue;
                };
                let outcome = if event.mask.contains(AddWatchFlags::IN_DELETE) {
                    self.withdraw(name)
                } else {
                    self.publish(name)
                };
                if let Err(error) = outcome {
                    eprintln!("publisher: {name}: {error:#}");
                }
            }
        }
    }

    fn publish(&self, name: &str) -> Result<()> {
        if name.ends_with(".tmp") || name.ends_with(".out") || name.ends_with(".log") {
            return Ok(());
        }
        if name.ends_with(".m3u8") {
            let text = fs::read(self.work.join(name))?;
            let mut state = self.state();
            state.first_playlists.entry(name.to_owned()).or_insert_with(|| text.clone());
            state.playlists.insert(name.to_owned(), text);
            return self.serve_playlist(&state, name);
        }
        let source = self.work.join(name);
        if fs::metadata(&source)?.len() == 0 {
            return Ok(());
        }
        match fs::hard_link(&source, self.served.join(name)) {
            Ok(()) => {}
            // The packager has written the file again, or inotify reported it twice: when it was
            // closed and when it was renamed.
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => return Ok(()),
            Err(error) => return Err(error).context("link into the served directory"),
        }
        let appeared_ms = unix_ms();
        let bytes = fs::read(&source)?;
        let length = u64::try_from(bytes.len())?;
        let published = Published { sha256: sha256_hex(&bytes), length, appeared_ms };
        if self.state().files.insert(name.to_owned(), published).is_some() {
            bail!("published twice");
        }
        Ok(())
    }

    fn withdraw(&self, name: &str) -> Result<()> {
        match fs::remove_file(self.served.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Writes the playlist, or what the current fault requires instead.
    fn serve_playlist(&self, state: &State, name: &str) -> Result<()> {
        let garbage = b"\x00\xff<html>502 Bad Gateway</html>\r\n#EXTINF:".to_vec();
        let bytes = match state.fault {
            Fault::None => state.playlists.get(name),
            Fault::Frozen => return Ok(()),
            Fault::Missing => return self.withdraw(name),
            Fault::Garbage => Some(&garbage),
            Fault::JumpedBack => state.first_playlists.get(name),
        };
        let Some(bytes) = bytes else { return Ok(()) };
        let temporary = self.served.join(format!(".{name}.new"));
        fs::write(&temporary, bytes)?;
        fs::rename(&temporary, self.served.join(name))?;
        Ok(())
    }
}

/// Returns the SHA-256 as lower-case hexadecimal digits.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::{Fault, Publisher, sha256_hex};
    use crate::wait::wait_until;

    fn within(what: &str, mut condition: impl FnMut() -> bool) {
        wait_until(what, Duration::from_secs(10), || Ok(condition().then_some(()))).unwrap();
    }

    #[test]
    fn publishes_files_and_makes_faults() {
        let directory = tempfile::tempdir().unwrap();
        let work = directory.path().join("work");
        let served = directory.path().join("served");
        fs::create_dir(&work).unwrap();
        fs::create_dir(&served).unwrap();
        let publisher = Publisher::start(&work, &served).unwrap();

        fs::write(work.join("a-0.ts.tmp"), b"segment").unwrap();
        fs::rename(work.join("a-0.ts.tmp"), work.join("a-0.ts")).unwrap();
        within("the segment is known", || publisher.published("a-0.ts").is_some());
        assert_eq!(publisher.published("a-0.ts").unwrap().sha256, sha256_hex(b"segment"));
        assert_eq!(fs::read(served.join("a-0.ts")).unwrap(), b"segment");
        assert!(!served.join("a-0.ts.tmp").exists());

        let playlist = served.join("live.m3u8");
        let put = |text: &str| fs::write(work.join("live.m3u8"), text).unwrap();
        let serves = |text: &str| fs::read(&playlist).is_ok_and(|bytes| bytes == text.as_bytes());
        put("one");
        within("the first playlist is served", || serves("one"));
        put("two");
        within("the second playlist is served", || serves("two"));
        publisher.set_fault(Fault::JumpedBack).unwrap();
        assert!(serves("one"));
        publisher.set_fault(Fault::Missing).unwrap();
        assert!(!playlist.exists());
        publisher.set_fault(Fault::Garbage).unwrap();
        assert!(!serves("one") && !serves("two") && playlist.exists());
        publisher.set_fault(Fault::None).unwrap();
        assert!(serves("two"));

        fs::remove_file(work.join("a-0.ts")).unwrap();
        within("the segment is withdrawn", || !served.join("a-0.ts").exists());
        assert!(publisher.published("a-0.ts").is_some(), "what was published stays known");
    }
}
