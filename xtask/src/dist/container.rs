//! Tests the container image and `deploy/compose.yaml` without a container engine.
//!
//! The test unpacks the image and runs what the Compose file says: each service on its own
//! read-only root with its volumes, the node as the first process of a process namespace. Then a
//! viewer plays the sample channel. The test does not cover what an engine adds, such as its
//! network and its limits.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::image;
use super::stream::{open, read_byte};
use super::system::Program;
use crate::cargo::workspace;
use crate::console::say;
use crate::files::{create, read, read_json};
use crate::process::{eventually, output};

/// An unpacked image.
struct Image {
    /// The directory of the test. The image is in `root`.
    directory: PathBuf,
    /// The part of the image's configuration that is for engines.
    config: Value,
}

/// A service of the Compose file, mounted as an engine mounts it.
struct Container {
    root: PathBuf,
    user: String,
    environment: Vec<String>,
    /// The entrypoint and its arguments.
    command: Vec<String>,
    /// Whether an engine starts the command below an init process.
    init: bool,
}

/// Runs the services of the Compose file with an image, checks the node's health, plays the sample
/// channel, and stops the node. `directory` must be empty. Needs root, and mount, network and
/// process namespaces of its own.
///
/// # Errors
///
/// When the image is not valid, a service does not do what it should, or the node does not stop
/// cleanly.
pub(super) fn check(archive: &Path, directory: &Path) -> Result<()> {
    mount(["-t", "tmpfs", "-o", "mode=755", "tmpfs"], directory)?;
    let image = Image::unpack(archive, directory)?;
    let services = services()?;
    let container = |name: &str| image.container(name, &services[name]);
    let (node, origin, channel) = (container("node")?, container("origin")?, container("channel")?);

    let log = directory.join("node.log");
    let mut running = node.start(&log)?;
    let mut serving = origin.start(&directory.join("origin.log"))?;
    for config in [&image.config["Healthcheck"]["Test"], &services["node"]["healthcheck"]["test"]] {
        let health = words(config)?;
        // The first word says how to run the others.
        let health = health.get(1..).context("a health check has a command")?;
        eventually("the container is healthy", || output(node.inside("env", &[]).args(health)))
            .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    }
    // An engine passes connections on from another address than the node's own.
    open("http://127.0.0.2:7300/").context("only the container itself can connect to the node")?;
    let mut write = node.inside("env", &[]);
    let written = output(write.args(["/bin/sh", "-c", "echo > /etc/espalier/node.toml"]));
    ensure!(written.is_err(), "the node can change its configuration");

    let link = output(channel.inside("env", &[]).args(&channel.command))?;
    play(&channel, link.trim(), directory.join("viewer.log"))?;
    serving.kill().context("stop the origin")?;
    serving.wait().context("stop the origin")?;
    node.stop(&mut running)?;
    output(Command::new("umount").arg("--recursive").arg(directory))?;
    say(
        "the services of compose.yaml run on read-only roots, the node becomes healthy and ends well at SIGTERM, \
         and a viewer plays the sample channel",
    );
    Ok(())
}

/// Returns the services of the Compose file.
fn services() -> Result<Value> {
    let file = workspace().join("deploy/compose.yaml");
    let json = output(Command::new("yq").arg(".").arg(file))?;
    let compose: Value = serde_json::from_str(&json).context("yq of Debian prints JSON")?;
    Ok(compose["services"].clone())
}

/// Plays a channel until the first verified byte. `link` is the address of its player page.
fn play(container: &Container, link: &str, log: PathBuf) -> Result<()> {
    let parts = link.split_once("/watch/").and_then(|(node, rest)| {
        let (channel, token) = rest.split_once("#token=")?;
        Some((node, channel, token))
    });
    let (node, channel, token) =
        parts.with_context(|| format!("`{link}` is not a link to a player page"))?;
    let mut command = container.inside("env", &[]);
    command
        .args(["espalier-peer", "play", "--orchestrator", node])
        .args(["--channel", channel, "--token", token])
        .args(["--listen", "127.0.0.1:0", "--bind", "127.0.0.1"]);
    let mut viewer = Program::start("espalier-peer", &mut command, log)?;
    read_byte(&viewer.announced("ESPALIER_URL")?)?;
    viewer.stop()
}

impl Image {
    fn unpack(archive: &Path, directory: &Path) -> Result<Self> {
        let (layout, root) = (directory.join("layout"), directory.join("root"));
        extract(archive, &layout)?;
        let index = read_json(&layout.join("index.json"))?;
        let manifest = read_json(&blob(&layout, &index["manifests"][0])?)?;
        let config = read_json(&blob(&layout, &manifest["config"])?)?;
        for layer in manifest["layers"].as_array().context("no layers")? {
            extract(&blob(&layout, layer)?, &root)?;
        }
        create(&root.join("proc"))?;
        create(&root.join("dev"))?;
        Ok(Self { directory: directory.to_owned(), config: config["config"].clone() })
    }

    /// Mounts the image for a service, whose keys replace those of the image.
    fn container(&self, name: &str, service: &Value) -> Result<Container> {
        ensure!(service["read_only"] == true, "{name} could change its root");
        let image = self.directory.join("root");
        let root = self.directory.join(name);
        create(&root)?;
        let volumes: Vec<String> = words(&service["volumes"])?;
        let volumes =
            volumes.iter().map(|volume| self.volume(volume)).collect::<Result<Vec<_>>>()?;
        bind(&image, &root, "ro")?;
        for (from, to, access) in volumes {
            bind(&from, &root.join(to), access)?;
        }
        bind(Path::new("/dev"), &root.join("dev"), "rw")?;
        mount(["-t", "proc", "proc"], &root.join("proc"))?;

        let or_image = |key, own| service.get(key).unwrap_or(&self.config[own]);
        let mut command = words(or_image("entrypoint", "Entrypoint"))?;
        // An entrypoint in the Compose file also replaces the arguments of the image.
        if service["entrypoint"].is_null() || !service["command"].is_null() {
            command.extend(words(or_image("command", "Cmd"))?);
        }
        // Compose would replace a single dollar sign by a variable.
        let command = command.iter().map(|word| word.replace("$$", "$"));
        let user = or_image("user", "User");
        Ok(Container {
            root,
            user: user.as_str().context("no user")?.to_owned(),
            environment: words(&self.config["Env"])?,
            command: command.collect(),
            init: service["init"] == true,
        })
    }

    /// Returns where a volume is, where a container has it, and its access. Creates both
    /// directories if they are missing.
    fn volume<'a>(&self, volume: &'a str) -> Result<(PathBuf, &'a str, &'a str)> {
        let mut parts = volume.split(':');
        let source = parts.next().context("a volume has a source")?;
        let target = parts.next().context("a volume has a target")?;
        let target = target.trim_start_matches('/');
        let covered = self.directory.join("root").join(target);
        create(&covered)?;
        let from = if source.starts_with('.') {
            workspace().join("deploy").join(source)
        } else {
            let named = self.directory.join("volumes").join(source);
            if !named.exists() {
                create(&self.directory.join("volumes"))?;
                // A new volume takes the owner and the mode of the directory that it covers.
                let mut copy = Command::new("cp");
                output(copy.arg("--archive").args([&covered, &named]))?;
            }
            named
        };
        Ok((from, target, parts.next().unwrap_or("rw")))
    }
}

impl Container {
    /// Starts the container's command, with its stderr in a file.
    fn start(&self, log: &Path) -> Result<Child> {
        let log = File::create(log).context("create a log")?;
        let mut command = if self.init {
            self.inside("env", &[])
        } else {
            self.inside("unshare", &["--pid", "--fork", "--kill-child"])
        };
        command.args(&self.command).stderr(log);
        command.spawn().context("start a container")
    }

    /// Returns a command that runs the arguments that are added to it in the container, as its
    /// user. `outer` is the program that starts it, such as `unshare`.
    fn inside(&self, outer: &str, options: &[&str]) -> Command {
        let mut command = Command::new(outer);
        command
            .args(options)
            .args(["chroot", "--groups=", "--userspec", &self.user])
            .arg(&self.root)
            .args(["/bin/busybox", "env", "-i"])
            .args(&self.environment);
        command
    }

    /// Sends SIGTERM to the first process of the container, and checks how it ends.
    fn stop(&self, outer: &mut Child) -> Result<()> {
        let id = outer.id();
        let children = self.root.join(format!("proc/{id}/task/{id}/children"));
        let first = read(children)?;
        output(Command::new("kill").arg(first.trim()))?;
        let status = outer.wait().context("wait for the node")?;
        ensure!(status.success(), "the node ended with {status}");
        Ok(())
    }
}

/// Returns the path of a file in the layout after checking its digest.
fn blob(layout: &Path, descriptor: &Value) -> Result<PathBuf> {
    let digest = descriptor["digest"].as_str().context("no digest")?;
    let path = layout.join("blobs").join(digest.replace(':', "/"));
    ensure!(image::digest(&path)? == digest, "the content does not match the digest {digest}");
    Ok(path)
}

fn extract(archive: &Path, directory: &Path) -> Result<()> {
    create(directory)?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--numeric-owner", "--same-permissions"]);
    tar.arg("--file").arg(archive);
    output(tar.arg("--directory").arg(directory))?;
    Ok(())
}

/// Mounts a directory at another place, or at its own, where it then has its own write protection.
fn bind(from: &Path, to: &Path, access: &str) -> Result<()> {
    output(Command::new("mount").arg("--bind").args([from, to]))?;
    mount(["-o", &format!("remount,bind,{access}")], to)
}

fn mount<const N: usize>(arguments: [&str; N], at: &Path) -> Result<()> {
    output(Command::new("mount").args(arguments).arg(at))?;
    Ok(())
}

fn words(list: &Value) -> Result<Vec<String>> {
    serde_json::from_value(list.clone()).context("a list of words is missing")
}
