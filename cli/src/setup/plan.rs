//! The changes of files and services that a set-up needs, without those that were made before.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::{fmt, io};

use espalier_process::{Failure, OrFail as _};
use toml::Table;

use super::configuration::{self, Folders};
use super::machine::{self, CADDY, MEDIA, ORCHESTRATOR, is_active, systemctl};
use super::site::Site;

pub(super) const FOLDER: &str = "/etc/espalier/setup";
pub(super) const KEY: &str = "stream.key";
/// Keeps the capacity for the next run.
pub(super) const CAPACITY: &str = "capacity.mbps";
/// The user's configuration, and the one that is made from it. Relative paths mean the same in both.
const OWN_NODE: &str = "/etc/espalier/node.toml";
pub(super) const NODE: &str = "/etc/espalier/node-setup.toml";
const NODE_UNIT: &str = "/etc/systemd/system/espalier-orchestrator.service.d/setup.conf";
const MEDIA_UNIT: &str = "/etc/systemd/system/espalier-media.service";
const CADDYFILE: &str = "/etc/caddy/Caddyfile";
/// With a pattern, Caddy also starts if the folder has been removed.
const IMPORT: &str = "\nimport /etc/espalier/setup/*.caddy\n";
/// They are in memory.
const OF_SERVICES: Folders =
    Folders { segments: "/run/espalier-media", marks: "/run/espalier-public" };
const OF_FILES: Folders = Folders { segments: "segments", marks: "public" };

/// The change of one file. `None` stands for no file.
struct Change {
    path: PathBuf,
    before: Option<String>,
    after: Option<String>,
}

#[derive(Default)]
pub(super) struct Plan {
    changes: Vec<Change>,
    /// The services that must run, also after a reboot.
    enabled: Vec<&'static str>,
    restarted: BTreeSet<&'static str>,
    stops_media: bool,
}

/// Reads the user's configuration of the node.
pub(super) fn own_node() -> Result<Table, Failure> {
    let text = fs::read_to_string(OWN_NODE)
        .or_fail(format!("cannot read {OWN_NODE}, which the Debian package installs"))?;
    text.parse().or_usage(format!("{OWN_NODE} is not TOML"))
}

impl Plan {
    pub(super) fn install(site: &Site, mediamtx: Option<&Path>) -> Result<Self, Failure> {
        let mut plan = Self::for_services(Some(site), mediamtx)?;
        plan.enabled = [ORCHESTRATOR, CADDY].into_iter().chain(mediamtx.map(|_| MEDIA)).collect();
        plan.restarted.extend(plan.enabled.iter().filter(|it| !is_active(it)));
        Ok(plan)
    }

    pub(super) fn undo() -> Result<Self, Failure> {
        let mut plan = Self::for_services(None, None)?;
        plan.restarted.retain(|it| *it == ORCHESTRATOR || is_active(it));
        Ok(plan)
    }

    fn for_services(site: Option<&Site>, mediamtx: Option<&Path>) -> Result<Self, Failure> {
        let (folder, with_media) = (Path::new(FOLDER), site.filter(|_| mediamtx.is_some()));
        let caddyfile = match (read(Path::new(CADDYFILE))?, site) {
            (text, None) => text.map(|it| it.replace(IMPORT, "")),
            (Some(text), Some(_)) if text.contains(IMPORT) => Some(text),
            (text, Some(_)) => Some(text.unwrap_or_default() + IMPORT),
        };
        let hosts = read(Path::new("/etc/hosts"))?.unwrap_or_default();
        let program = machine::find(ORCHESTRATOR).unwrap_or_else(|| ORCHESTRATOR.into());
        let files = [
            (
                ORCHESTRATOR,
                NODE.into(),
                site.map(|it| configuration::node(it, own_node()?, OF_SERVICES.marks))
                    .transpose()?,
            ),
            (ORCHESTRATOR, NODE_UNIT.into(), site.map(|_| configuration::node_unit(&program))),
            (
                ORCHESTRATOR,
                folder.join("hosts"),
                site.map(|it| format!("127.0.0.1 {}\n{hosts}", it.name)),
            ),
            (
                ORCHESTRATOR,
                folder.join(CAPACITY),
                site.and_then(|it| Some(it.capacity_mbps?.to_string())),
            ),
            (MEDIA, folder.join(KEY), with_media.map(|it| it.key.clone())),
            (
                MEDIA,
                folder.join("mediamtx.yml"),
                with_media.map(|it| configuration::mediamtx(it, OF_SERVICES.segments)),
            ),
            (MEDIA, MEDIA_UNIT.into(), mediamtx.map(configuration::media_unit)),
            (
                CADDY,
                folder.join("site.caddy"),
                site.map(|it| configuration::caddy(it, OF_SERVICES)),
            ),
            (CADDY, CADDYFILE.into(), caddyfile),
        ];
        let mut plan = Self {
            stops_media: mediamtx.is_none() && Path::new(MEDIA_UNIT).exists(),
            ..Self::default()
        };
        for (service, path, text) in files {
            if plan.change(path, text)? && (service != MEDIA || mediamtx.is_some()) {
                plan.restarted.insert(service);
            }
        }
        Ok(plan)
    }

    /// Plans the configurations of programs that run in `folder`.
    pub(super) fn files(site: &Site, folder: &Path) -> Result<Self, Failure> {
        let own = toml::toml! { data_dir = "data" listen = "127.0.0.1:7300" };
        let mut plan = Self::default();
        plan.change(
            folder.join("node.toml"),
            Some(configuration::node(site, own, OF_FILES.marks)?),
        )?;
        plan.change(folder.join("Caddyfile"), Some(configuration::caddy(site, OF_FILES)))?;
        if site.origin.is_none() {
            plan.change(
                folder.join("mediamtx.yml"),
                Some(configuration::mediamtx(site, OF_FILES.segments)),
            )?;
        }
        let is_foreign = |it: &&Change| {
            it.before.as_ref().is_some_and(|it| !it.starts_with(configuration::HEAD))
        };
        if let Some(foreign) = plan.changes.iter().find(is_foreign) {
            return Err(Failure::usage(format!(
                "{} exists, and is not from this command",
                foreign.path.display()
            ))
            .next("name an empty folder"));
        }
        if let Some(mbps) = site.capacity_mbps {
            plan.change(folder.join(CAPACITY), Some(mbps.to_string()))?;
        }
        if site.origin.is_none() {
            plan.change(folder.join(KEY), Some(site.key.clone()))?;
        }
        Ok(plan)
    }

    /// Returns whether the file has to change.
    fn change(&mut self, path: PathBuf, after: Option<String>) -> Result<bool, Failure> {
        let before = read(&path)?;
        let differs = before != after;
        self.changes.extend(differs.then_some(Change { path, before, after }));
        Ok(differs)
    }

    /// Makes the changes. If Caddy would refuse them, the files are put back, so its other sites go on.
    pub(super) fn apply(&self) -> Result<(), Failure> {
        if self.stops_media {
            systemctl(&["disable", "--now", MEDIA])?;
        }
        let mut written =
            self.changes.iter().try_for_each(|it| write(&it.path, it.after.as_deref()));
        if self.enabled.contains(&CADDY) {
            written = written.and_then(|()| machine::run("caddy", &["adapt", "--config", CADDYFILE])).map_err(|it| {
                it.next(format!("if {CADDYFILE} has a site of this name, give Espalier another name for the same machine"))
            });
        }
        if written.is_err() {
            self.changes.iter().try_for_each(|it| write(&it.path, it.before.as_deref()))?;
            return written;
        }
        if !self.restarted.is_empty() {
            systemctl(&["daemon-reload"])?;
        }
        self.enabled.iter().try_for_each(|it| systemctl(&["enable", it]))?;
        self.restarted.iter().try_for_each(|it| systemctl(&["restart", it]))
    }

    pub(super) fn check_services(&self) -> Result<(), Failure> {
        match self.enabled.iter().find(|it| !is_active(it)) {
            Some(unit) => Err(Failure::failed(format!("{unit} has stopped"))
                .next(format!("`journalctl -u {unit}` says why"))),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Change { path, after, .. } in &self.changes {
            let verb = match after {
                Some(text) if text.contains(IMPORT) => "add one line to",
                Some(_) if path == Path::new(CADDYFILE) => "remove its line from",
                Some(_) => "write",
                None => "remove",
            };
            writeln!(out, "  {verb} {}", path.display())?;
        }
        if self.changes.is_empty() {
            writeln!(out, "  leave all files as they are")?;
        }
        if self.stops_media {
            writeln!(out, "  stop the service {MEDIA}")?;
        }
        self.restarted
            .iter()
            .try_for_each(|unit| writeln!(out, "  start or restart the service {unit}"))
    }
}

fn read(path: &Path) -> Result<Option<String>, Failure> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).or_fail(format!("cannot read {}", path.display())),
    }
}

fn write(path: &Path, text: Option<&str>) -> Result<(), Failure> {
    let written = match text {
        Some(text) => create(path).and_then(|()| fs::write(path, text)),
        None if path.exists() => fs::remove_file(path),
        None => Ok(()),
    };
    written.or_fail(format!("cannot change {}", path.display()))
}

/// Creates an empty file with its permissions, whatever the umask is.
fn create(path: &Path) -> io::Result<()> {
    if let Some(folder) = path.parent().filter(|it| !it.exists()) {
        fs::create_dir_all(folder)?;
        fs::set_permissions(folder, Permissions::from_mode(0o755))?;
    }
    if !path.exists() {
        File::options().write(true).create_new(true).mode(0o600).open(path)?;
        if !path.ends_with(KEY) && path != Path::new(NODE) {
            fs::set_permissions(path, Permissions::from_mode(0o644))?;
        }
    }
    if path == Path::new(NODE) {
        // The user's configuration may contain secrets.
        let own = fs::metadata(OWN_NODE)?;
        chown(path, Some(own.uid()), Some(own.gid()))?;
        fs::set_permissions(path, own.permissions())?;
    }
    Ok(())
}
