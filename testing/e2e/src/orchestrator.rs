//! Runs the orchestrator's nodes. A scenario can kill, suspend, isolate and restart them.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;

use crate::binaries::binary;
use crate::ground::Ground;
use crate::logs::first_logged_ms;
use crate::process::Process;
use crate::scene::free_address;

/// Maximum time until a node reports that it is ready.
const START: Duration = Duration::from_secs(60);

/// How a single node stores its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// `--dev`: the state is lost when the node ends.
    Nothing,
    /// `--config`: the data directory remains when the node ends.
    Everything,
}

/// A node, with everything that is needed to start it again.
#[derive(Debug)]
pub struct Orchestrator {
    /// Id of the node in its cluster.
    pub number: u64,
    /// The environment in which the node runs.
    pub ground: Ground,
    /// URL of the node's API.
    pub endpoint: String,
    /// An API token for the node.
    pub token: String,
    admin: String,
    /// Directory of the node's program. `None`: the directory of this build.
    programs: Option<PathBuf>,
    process: Process,
    arguments: Vec<String>,
    directory: PathBuf,
    starts: u32,
}

impl Orchestrator {
    /// Starts a single node on `address` (`host:port`).
    ///
    /// # Errors
    /// When the program is not built, or the node does not become ready.
    pub fn start(directory: &Path, address: &str, admin: &str, keeping: Keeping) -> Result<Self> {
        let directory = directory.join("orchestrator");
        fs::create_dir_all(&directory)?;
        let arguments = match keeping {
            Keeping::Nothing => ["--dev", "--listen", address].map(str::to_owned).to_vec(),
            Keeping::Everything => configured(&directory, &alone(&directory, address, admin))?,
        };
        let mut node = Self::launch(1, Ground::Plain, None, directory, arguments, String::new())?;
        node.wait_until_ready()?;
        node.token = node.process.wait_for_announced("ESPALIER_TOKEN", START)?;
        Ok(node)
    }

    /// Starts the founders of a cluster, one in each environment, and waits until all are ready.
    ///
    /// `key_directory` contains the files that `espalier cluster init` wrote. `programs` is the
    /// directory of the programs if the nodes run another release.
    ///
    /// # Errors
    /// When the program is not built, or a node does not become ready.
    pub fn found(
        directory: &Path,
        key_directory: &Path,
        host: &str,
        limits: &str,
        grounds: Vec<Ground>,
        programs: Option<&Path>,
    ) -> Result<Vec<Self>> {
        let token = fs::read_to_string(key_directory.join("admin.token"))?;
        let places: Vec<Place> =
            grounds.iter().map(|ground| Place::of(ground, host)).collect::<Result<_>>()?;
        let between: Vec<&str> = places.iter().map(|place| place.between.as_str()).collect();
        let key = key_directory.join("cluster.key");
        let mut nodes = Vec::new();
        for (number, (ground, place)) in (1..).zip(grounds.into_iter().zip(&places)) {
            let directory = directory.join(format!("node-{number}"));
            fs::create_dir_all(&directory)?;
            let text = place.configuration(&directory, &key, &between) + "[limits]\n" + limits;
            let arguments = configured(&directory, &text)?;
            let token = token.trim().to_owned();
            let programs = programs.map(Path::to_path_buf);
            let mut node = Self::launch(number, ground, programs, directory, arguments, token)?;
            node.admin.clone_from(&place.admin);
            nodes.push(node);
        }
        for node in &mut nodes {
            node.wait_until_ready()?;
        }
        Ok(nodes)
    }

    /// Starts a gateway of this node's cluster and release, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not become ready.
    pub fn gateway(&self, number: u64) -> Result<Self> {
        let directory = self.directory.with_file_name(format!("gateway-{number}"));
        fs::create_dir_all(&directory)?;
        let own = fs::read_to_string(self.directory.join("node.toml"))?;
        let values = |key: &str| {
            let line = own.lines().find(|line| line.starts_with(key)).unwrap_or_default();
            Vec::from_iter(line.split('"').skip(1).step_by(2))
        };
        let place = Place::of(&Ground::Plain, "127.0.0.1")?;
        let text = place.configuration(
            &directory,
            values("key_file").concat().as_ref(),
            &values("bootstrap"),
        );
        let limits = own.find("[limits]").map_or("", |at| &own[at..]);
        let arguments = configured(&directory, &format!("role = \"gateway\"\n{text}{limits}"))?;
        let programs = self.programs.clone();
        let token = self.token.clone();
        let mut gateway =
            Self::launch(number, Ground::Plain, programs, directory, arguments, token)?;
        gateway.admin = place.admin;
        gateway.wait_until_ready()?;
        Ok(gateway)
    }

    fn launch(
        number: u64,
        ground: Ground,
        programs: Option<PathBuf>,
        directory: PathBuf,
        arguments: Vec<String>,
        token: String,
    ) -> Result<Self> {
        let program = program(programs.as_deref())?;
        let process =
            ground.start(&format!("orchestrator-{number}-0"), &program, &arguments, &directory)?;
        Ok(Self {
            number,
            ground,
            endpoint: String::new(),
            token,
            admin: String::new(),
            programs,
            process,
            arguments,
            directory,
            starts: 0,
        })
    }

    /// Returns the node's process.
    #[must_use]
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the node's data directory, as a path in the node's own mount namespace.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        data_directory(&self.directory)
    }

    /// Returns how many syncs of the node's slow disk were delayed.
    ///
    /// # Errors
    /// When the node has no slow disk.
    pub fn slow_syncs(&self) -> Result<usize> {
        Ground::slow_syncs(&self.directory)
    }

    /// Returns the URL of the node's metrics. The scene may not be able to reach it.
    #[must_use]
    pub fn metrics_url(&self) -> String {
        format!("http://{}/metrics", self.admin)
    }

    /// Returns everything that the current process has written to stderr.
    #[must_use]
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Returns when the node's log first had a line that contains all `words`, in milliseconds
    /// since the Unix epoch.
    #[must_use]
    pub fn logged_ms(&self, words: &[&str]) -> Option<i64> {
        first_logged_ms(&self.process.log(), words)
    }

    /// Sends a signal to the node. Does nothing if the process has ended.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Kills the node with SIGKILL and waits for its end.
    ///
    /// # Errors
    /// When waiting for the process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Starts the node again with the same arguments, and waits until it is ready.
    ///
    /// # Errors
    /// When the node does not become ready, or announces a different endpoint.
    pub fn start_again(&mut self) -> Result<()> {
        self.launch_again()?;
        self.wait_until_ready()
    }

    /// Stops the node with SIGTERM and starts it again with the programs in `programs`. `None`:
    /// those of this build.
    ///
    /// # Errors
    /// When the node does not stop cleanly, or does not become ready again.
    pub fn replace(&mut self, programs: Option<&Path>) -> Result<()> {
        self.process.terminate(START)?;
        self.start_with(programs)
    }

    /// Starts a node that has ended with the programs in `programs`. `None`: those of this build.
    ///
    /// # Errors
    /// When the node does not become ready.
    pub fn start_with(&mut self, programs: Option<&Path>) -> Result<()> {
        self.programs = programs.map(Path::to_path_buf);
        self.start_again()
    }

    /// Starts the node again with the same arguments, without waiting for it.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn launch_again(&mut self) -> Result<()> {
        self.starts += 1;
        let name = format!("orchestrator-{}-{}", self.number, self.starts);
        let program = program(self.programs.as_deref())?;
        self.process = self.ground.start(&name, &program, &self.arguments, &self.directory)?;
        Ok(())
    }

    /// Waits until the node reports that it is ready.
    ///
    /// # Errors
    /// When the node does not become ready, or announces a different endpoint.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        let endpoint = self.process.wait_for_announced("ESPALIER_ENDPOINT", START)?;
        let before = std::mem::replace(&mut self.endpoint, endpoint);
        ensure!(before.is_empty() || before == self.endpoint, "{before} became {}", self.endpoint);
        Ok(())
    }
}

fn program(programs: Option<&Path>) -> Result<PathBuf> {
    const NAME: &str = "espalier-orchestrator";
    programs.map_or_else(|| binary(NAME), |programs| Ok(programs.join(NAME)))
}

fn configured(directory: &Path, text: &str) -> Result<Vec<String>> {
    let file = directory.join("node.toml");
    fs::write(&file, text)?;
    Ok(vec!["--config".to_owned(), file.display().to_string()])
}

fn data_directory(directory: &Path) -> PathBuf {
    directory.join("data")
}

fn alone(directory: &Path, address: &str, admin: &str) -> String {
    let data = data_directory(directory);
    format!(
        "data_dir = \"{}\"\nlisten = \"{address}\"\nadmin_listen = \"{admin}\"\n",
        data.display()
    )
}

/// The addresses of a cluster's node.
struct Place {
    public: String,
    between: String,
    admin: String,
}

impl Place {
    fn of(ground: &Ground, host: &str) -> Result<Self> {
        match ground.addresses() {
            // All ports are free in a new network namespace.
            Some((public, between)) => Ok(Self {
                public: SocketAddr::new(public, 7300).to_string(),
                between: SocketAddr::new(between, 7301).to_string(),
                admin: SocketAddr::new(public, 7302).to_string(),
            }),
            None => Ok(Self {
                public: free_address(host)?,
                between: free_address(host)?,
                admin: free_address(host)?,
            }),
        }
    }

    fn configuration(&self, directory: &Path, key: &Path, founders: &[&str]) -> String {
        let Self { public, between, admin } = self;
        format!(
            "{}[cluster]\nkey_file = \"{}\"\nlisten = \"{between}\"\nadvertise = \"{between}\"\n\
             public_uri = \"http://{public}\"\nbetween_nodes = \"plain\"\nbootstrap = {founders:?}\n",
            alone(directory, public, admin),
            key.display(),
        )
    }
}
