//! Makes the container image, as an archive of an OCI image layout.
//!
//! The image has the programs, the shared libraries that they use, and busybox for a shell and the
//! health check. The libraries and busybox are those of this machine's Debian packages, so that the
//! programs find the versions that they were linked with. No container engine takes part.
//!
//! Invariant: the node runs as an ordinary user and writes only to its data directory.
//!
//! Format: <https://github.com/opencontainers/image-spec/blob/v1.1.1/spec.md>

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{VERSION, debian, documents, programs, source_time};
use crate::files::{copy, create, write};
use crate::process::output;

/// The name of the image. With `localhost`, engines do not look for an image of others if this one
/// is missing.
const NAME: &str = "localhost/espalier";

/// The user and the group of the node. Kubernetes only accepts a number as proof that a user is not
/// root.
const USER: &str = "65532:65532";

/// The data directory, relative to the root.
const DATA: &str = "var/lib/espalier";

/// The start of the node. Its stdout has the API token, which must not get into the container's
/// log.
const START: &str = "exec espalier-orchestrator \"$@\" > /dev/null";

/// The changes to `deploy/node.toml`. Inside a container, the engine's network is not this machine.
const CONFIGURATION_CHANGES: &[(&str, &str)] = &[(
    "# Only programs on this machine can connect. Set up [tls] below before you open the node to others:\n\
     # listen = \"0.0.0.0:7300\"\n\
     listen = \"127.0.0.1:7300\"\n",
    "# Who can connect depends on the ports that the container publishes. Set up [tls] below before you open the node to others.\n\
     # listen = \"0.0.0.0:7300\"\n",
)];

const HEALTH: &str = "http://127.0.0.1:7302/ready";

const SECOND: u64 = 1_000_000_000;

/// A file in the layout, which is named after its SHA-256 digest.
struct Blob {
    digest: String,
    size: u64,
}

impl Blob {
    fn descriptor(&self, kind: &str) -> Value {
        let media = format!("application/vnd.oci.image.{kind}");
        json!({ "mediaType": media, "digest": self.digest, "size": self.size })
    }
}

/// Makes the image and returns the path of its archive. `documents` has the licences. `libraries`
/// are dependencies as Debian writes them, such as `libc6 (>= 2.34), libgcc-s1`.
///
/// # Errors
///
/// When a package is not installed on this machine, or a tool fails.
pub(super) fn image(
    stripped: &Path,
    documents: &Path,
    libraries: &str,
    staging: &Path,
    dist: &Path,
) -> Result<PathBuf> {
    let (work, layout) = (staging.join("image"), staging.join("layout"));
    create(&layout.join("blobs/sha256"))?;
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();

    let (system, own, data) = (work.join("system"), work.join("own"), work.join("data"));
    add_system(libraries, &system)?;
    add_programs(stripped, documents, &own)?;
    create(&data.join(DATA))?;
    // A new volume takes the owner and the mode of the directory that it covers.
    let layers = [
        layer(&system, ".", ("0:0", "u=rwX,go=rX"), &layout)?,
        layer(&own, ".", ("0:0", "u=rwX,go=rX"), &layout)?,
        layer(&data, DATA, (USER, "0700"), &layout)?,
    ];

    let (differences, blobs): (Vec<String>, Vec<Blob>) = layers.into_iter().unzip();
    let config = add_json(&config(architecture, &differences)?, &layout)?;
    let kind = "layer.v1.tar+gzip";
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.descriptor("config.v1+json"),
        "layers": blobs.iter().map(|blob| blob.descriptor(kind)).collect::<Vec<_>>(),
    });
    let mut manifest = add_json(&manifest, &layout)?.descriptor("manifest.v1+json");
    let name = format!("{NAME}:{VERSION}");
    manifest["annotations"] = json!({ "org.opencontainers.image.ref.name": name });
    manifest["platform"] = json!({ "architecture": architecture, "os": "linux" });
    write_json(
        &layout.join("index.json"),
        &json!({ "schemaVersion": 2, "manifests": [manifest] }),
    )?;
    write_json(&layout.join("oci-layout"), &json!({ "imageLayoutVersion": "1.0.0" }))?;
    // Older releases of Docker only read this file, which the OCI specification does not have.
    write_json(
        &layout.join("manifest.json"),
        &json!([{
            "Config": path(&config),
            "RepoTags": [name],
            "Layers": blobs.iter().map(path).collect::<Vec<_>>(),
        }]),
    )?;
    let image = dist.join(format!("espalier-{VERSION}-image.tar"));
    pack(&layout, ".", ("0:0", "u=rwX,go=rX"), &image)?;
    Ok(image)
}

/// Adds the shared libraries and busybox.
pub(super) fn add_system(libraries: &str, root: &Path) -> Result<()> {
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    for package in packages(libraries).chain(["busybox"]) {
        add_package(package, architecture.trim(), root)?;
    }
    add_links(root)
}

/// Returns the names of the packages in a list of dependencies.
fn packages(dependencies: &str) -> impl Iterator<Item = &str> {
    let names = dependencies.split(',').map(str::split_whitespace);
    names.filter_map(|mut words| words.next())
}

/// Copies from an installed package its shared libraries or busybox, its licence, and the
/// description by which scanners recognize it.
fn add_package(package: &str, architecture: &str, root: &Path) -> Result<()> {
    let files = output(
        Command::new("dpkg-query").arg("--listfiles").arg(format!("{package}:{architecture}")),
    )?;
    for file in files.lines().filter(|file| is_needed(file)) {
        // Debian 12 still lists the files of /usr/lib below /lib.
        let merged = file.strip_prefix("/usr").unwrap_or(file);
        let to = root.join(format!("usr{merged}"));
        to.parent().map_or(Ok(()), create)?;
        output(Command::new("cp").arg("--no-dereference").args([Path::new(file), to.as_path()]))?;
    }
    let licence = format!("usr/share/doc/{package}/copyright");
    copy(&Path::new("/").join(&licence), &root.join(&licence))?;
    let descriptions = root.join("var/lib/dpkg/status.d");
    let description = output(Command::new("dpkg-query").args(["--status", package]))?;
    write(&descriptions.join(package), description)
}

/// Returns whether the image needs a file of a package. Plug-ins of the C library are left out:
/// they are in directories of their own.
fn is_needed(file: &str) -> bool {
    let Some((directory, name)) = file.rsplit_once('/') else {
        return false;
    };
    let directory = directory.strip_prefix("/usr").unwrap_or(directory);
    let libraries = match directory.strip_prefix("/lib/") {
        Some(below) => below.ends_with("-linux-gnu"),
        None => ["/lib", "/lib64"].contains(&directory),
    };
    (libraries && name.contains(".so")) || name == "busybox" && directory == "/bin"
}

/// Adds the links from the root to `/usr`, the commands of busybox, and the name of the Debian
/// release.
fn add_links(root: &Path) -> Result<()> {
    for name in ["bin", "lib", "lib64"] {
        if root.join("usr").join(name).is_dir() {
            symlink(format!("usr/{name}"), root.join(name)).context("make a link")?;
        }
    }
    // busybox is the shell, `cat` and others, depending on the name by which it is called.
    let names = output(Command::new("busybox").arg("--list"))?;
    for name in names.lines().filter(|name| *name != "busybox") {
        symlink("busybox", root.join("usr/bin").join(name)).context("make a link")?;
    }
    copy(Path::new("/etc/os-release"), &root.join("etc/os-release"))
}

/// Adds the programs with their licences, their configuration and their user.
pub(super) fn add_programs(stripped: &Path, documents: &Path, root: &Path) -> Result<()> {
    documents::copy_licences(documents, &root.join("usr/share/doc/espalier"))?;
    for name in programs::NAMES {
        copy(&stripped.join(name), &root.join("usr/bin").join(name))?;
    }
    debian::adapt("deploy/node.toml", CONFIGURATION_CHANGES, &root.join("etc/espalier/node.toml"))?;
    let users = format!("root:x:0:0::/:/bin/sh\nespalier:x:{USER}::/{DATA}:/bin/sh\n");
    write(&root.join("etc/passwd"), users)?;
    write(&root.join("etc/group"), "root:x:0:\nespalier:x:65532:\n")
}

/// Adds a layer to the layout. Returns the digest of the archive before its compression, and the
/// compressed file.
fn layer(
    root: &Path,
    content: &str,
    ownership: (&str, &str),
    layout: &Path,
) -> Result<(String, Blob)> {
    let archive = root.with_extension("tar");
    pack(root, content, ownership, &archive)?;
    let difference = digest(&archive)?;
    output(Command::new("gzip").arg("--no-name").arg(&archive))?;
    Ok((difference, add(&archive.with_extension("tar.gz"), layout)?))
}

/// Packs a directory, with the same owner and mode for everything in it.
fn pack(root: &Path, content: &str, (owner, mode): (&str, &str), archive: &Path) -> Result<()> {
    let (user, group) = owner.split_once(':').context("an owner has a group")?;
    let mut tar = super::reproducible_tar(root, archive);
    tar.arg("--numeric-owner")
        .arg(format!("--owner={user}"))
        .arg(format!("--group={group}"))
        .arg(format!("--mode={mode}"));
    output(tar.arg(content))?;
    Ok(())
}

fn config(architecture: &str, differences: &[String]) -> Result<Value> {
    let mut config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "User": USER,
            "Env": ["PATH=/usr/bin"],
            "Entrypoint": ["/bin/sh", "-c", START, "node"],
            "Cmd": ["--config", "/etc/espalier/node.toml", "--log-format", "json"],
            "ExposedPorts": { "7300/tcp": {} },
            "Volumes": { format!("/{DATA}"): {} },
            "StopSignal": "SIGTERM",
            // The specification reserves this key for Docker.
            "Healthcheck": {
                "Test": ["CMD", "busybox", "wget", "-q", "-O", "/dev/null", HEALTH],
                "Interval": 10 * SECOND,
                "Timeout": 3 * SECOND,
                "StartPeriod": 30 * SECOND,
                "Retries": 3,
            },
            "Labels": {
                "org.opencontainers.image.title": "Espalier",
                "org.opencontainers.image.version": VERSION,
                "org.opencontainers.image.licenses": "MIT OR Apache-2.0",
            },
        },
        "rootfs": { "type": "layers", "diff_ids": differences },
    });
    if let Some(time) = source_time() {
        let mut date = Command::new("date");
        date.args(["--utc", "+%Y-%m-%dT%H:%M:%SZ", "--date"]);
        config["created"] = output(date.arg(format!("@{time}")))?.trim().into();
    }
    Ok(config)
}

fn add_json(value: &Value, layout: &Path) -> Result<Blob> {
    let file = layout.join("new.json");
    write_json(&file, value)?;
    add(&file, layout)
}

/// Moves a file to its place in the layout.
fn add(file: &Path, layout: &Path) -> Result<Blob> {
    let size = file.metadata().context("read the size of a file")?.len();
    let digest = digest(file)?;
    let blob = Blob { digest, size };
    fs::rename(file, layout.join(path(&blob))).context("move a file to the image")?;
    Ok(blob)
}

/// Returns the path of a file in the layout.
fn path(blob: &Blob) -> String {
    format!("blobs/{}", blob.digest.replace(':', "/"))
}

/// Returns the digest of a file as the specification writes it.
pub(super) fn digest(file: &Path) -> Result<String> {
    let sum = output(Command::new("sha256sum").arg(file))?;
    let sum = sum.split_whitespace().next();
    Ok(format!("sha256:{}", sum.context("sha256sum prints no sum")?))
}

fn write_json(file: &Path, value: &Value) -> Result<()> {
    write(file, value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::workspace;

    #[test]
    fn everything_that_is_released_names_this_version() {
        let (chart, package) = ("deploy/helm/espalier/Chart.yaml", "\"version\": \"");
        for (file, line) in [
            ("deploy/compose.yaml", format!("  image: {NAME}:{VERSION}\n")),
            ("Dockerfile", format!("image.version=\"{VERSION}\"")),
            (chart, format!("\nversion: {VERSION}\n")),
            (chart, format!("\nappVersion: {VERSION}\n")),
            ("web/client/package.json", format!("{package}{VERSION}\"")),
            ("web/hls/package.json", format!("{package}{VERSION}\"")),
            ("web/client/src/shell/session.ts", format!("\"espalier-client/{VERSION}\"")),
            ("docs/guides/hls-js.md", format!("#npm/client-{VERSION}\"")),
        ] {
            let text = fs::read_to_string(workspace().join(file)).unwrap();
            assert!(text.contains(&line), "{file}: {line}");
        }
    }

    #[test]
    fn the_dockerfile_starts_the_node_in_the_same_way() {
        let dockerfile = include_str!("../../../Dockerfile").replace("\", \"", "\",\"");
        let config = &config("amd64", &[]).unwrap()["config"];
        for line in [
            format!("USER {USER}"),
            format!("VOLUME /{DATA}"),
            format!("ENTRYPOINT {}", config["Entrypoint"]),
            format!("CMD {}", config["Cmd"]),
            config["Healthcheck"]["Test"].to_string().replace("[\"CMD\",", "CMD ["),
        ] {
            assert!(dockerfile.contains(&line), "{line}");
        }
    }

    #[test]
    fn dependencies_are_reduced_to_their_names() {
        let names: Vec<&str> = packages("libc6 (>= 2.34), libgcc-s1 (>= 4.2),zlib1g").collect();
        assert_eq!(names, ["libc6", "libgcc-s1", "zlib1g"]);
    }

    #[test]
    fn only_libraries_and_busybox_are_copied() {
        for (file, needed) in [
            ("/lib/x86_64-linux-gnu/libc.so.6", true),
            ("/usr/lib/aarch64-linux-gnu/libgcc_s.so.1", true),
            ("/lib64/ld-linux-x86-64.so.2", true),
            ("/lib/ld-linux-aarch64.so.1", true),
            ("/bin/busybox", true),
            ("/usr/bin/busybox", true),
            ("/usr/lib/x86_64-linux-gnu/gconv/IBM037.so", false),
            ("/etc/ld.so.conf.d/x86_64-linux-gnu.conf", false),
            ("/usr/share/doc/busybox", false),
            ("/.", false),
        ] {
            assert_eq!(is_needed(file), needed, "{file}");
        }
    }
}
