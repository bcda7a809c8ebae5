//! The texts of the configurations for Caddy, MediaMTX, the node and systemd.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use espalier_process::Failure;
use sha2::{Digest as _, Sha256};
use toml::{Table, Value};

use super::plan::{FOLDER, NODE};
use super::site::{PLACE, Site};

pub(super) const HEAD: &str =
    "# Written by `espalier setup`, which replaces this file when it runs again.";

/// Settings of newer versions. Older ones refuse unknown keys in the file, but not in the environment.
/// With the secret, readers have no sessions. It protects nothing, because only Caddy can reach the port.
pub(super) const MEDIAMTX_ENVIRONMENT: &str = "MTX_HLSCDNSECRET=espalier MTX_MOQ=no";

/// The endings of the files that Caddy passes on from the user's media server. Its other pages stay private.
const MEDIA: &str = "m3u8|mpd|ts|mp4|m4[sav]|cmf[av]|aac|mp3|vtt|webm|key";

/// `segments` is the folder to which MediaMTX writes.
pub(super) fn caddy(site: &Site, segments: &str) -> String {
    let tls = site
        .acme
        .as_ref()
        .map(|url| format!("\ttls {{\n\t\tca \"{url}\"\n\t}}\n"))
        .unwrap_or_default();
    let media = match (site.proxied(), &site.origin) {
        (Some(origin), _) => {
            let fixed = origin.path().split(PLACE).next().unwrap_or_default();
            let folder = fixed.rsplit_once('/').map_or("", |it| it.0);
            let escaped =
                |path: &str| path.replace('.', "\\.").replace('[', "\\[").replace(PLACE, ".+");
            format!(
                include_str!("own_server.caddy"),
                paths = format_args!(
                    "^({}|{}/.*\\.({MEDIA}))$",
                    escaped(origin.path()),
                    escaped(folder)
                ),
                server = origin.origin().ascii_serialization(),
            )
        }
        (None, Some(_)) => String::new(),
        (None, None) => format!(include_str!("mediamtx.caddy"), segments = segments),
    };
    format!(
        "{HEAD}\n{} {{\n{tls}{media}\thandle {{\n\t\treverse_proxy h2c://127.0.0.1:7300\n\t}}\n}}\n",
        site.name
    )
}

pub(super) fn mediamtx(site: &Site, segments: &str) -> String {
    let Site { name, channel, key, .. } = site;
    let hash = STANDARD.encode(Sha256::digest(key));
    let variant = if site.low_latency { "lowLatency" } else { "fmp4" };
    format!(
        "{HEAD}
authInternalUsers:
  - user: obs
    pass: sha256:{hash}
    permissions: [{{action: publish}}]
  # Viewers read through Caddy.
  - user: any
    ips: [127.0.0.1]
    permissions: [{{action: read}}]
rtsp: false
hlsAddress: 127.0.0.1:7310
hlsAlwaysRemux: true
hlsVariant: {variant}
hlsSegmentCount: 10
hlsPartDuration: 500ms
hlsDirectory: {segments}
webrtcAddress: 127.0.0.1:7311
webrtcAdditionalHosts: [{name}]
paths:
  live/{channel}:
"
    )
}

/// Returns the node's configuration: the user's own, with what it lacks.
pub(super) fn node(site: &Site, mut own: Table) -> Result<String, Failure> {
    let listen = own.get("listen").and_then(Value::as_str);
    let is_elsewhere =
        listen.is_some_and(|it| !["127.0.0.1:7300", "0.0.0.0:7300", "[::]:7300"].contains(&it));
    if is_elsewhere || own.contains_key("tls") || own.contains_key("cluster") {
        return Err(Failure::usage("the node's configuration has [tls], [cluster] or another `listen`")
            .because("this command sets up a single node at port 7300, behind Caddy")
            .next("remove these, or run `espalier channel create NAME --public --origin URL` for the node as it is"));
    }
    own.entry("stun").or_insert(Table::new().into());
    if !own.contains_key("web") {
        add(&mut own, ("web", "origins"), "*");
    }
    if own.contains_key("origins") {
        add(&mut own, ("origins", "allow"), &site.name);
    }
    add(&mut own, ("locality", "proxies"), "127.0.0.1/32");
    if let Some(pattern) = site.pattern() {
        add(&mut own, ("on_demand", "patterns"), &pattern);
        site.viewer_address_parts
            .iter()
            .for_each(|it| add(&mut own, ("on_demand", "viewer_address_parts"), it));
    }
    Ok(format!("{HEAD}\n{own}"))
}

/// Adds a text to a list. If the list has another type, the node names the mistake.
fn add(table: &mut Table, (section, key): (&str, &str), text: &str) {
    if let Value::Table(section) = table.entry(section).or_insert(Table::new().into())
        && let Value::Array(list) = section.entry(key).or_insert(Value::Array(Vec::new()))
    {
        list.push(text.into());
    }
}

pub(super) fn node_unit(program: &Path) -> String {
    let program = program.display();
    format!(
        "{HEAD}
[Service]
ExecStart=
ExecStart=\"{program}\" --config {NODE} --log-format json
# The node reads the stream under this machine's name. Many routers do not send such a request back.
BindReadOnlyPaths={FOLDER}/hosts:/etc/hosts
"
    )
}

pub(super) fn media_unit(program: &Path) -> String {
    let program = program.display();
    format!(
        "{HEAD}
[Unit]
Description=MediaMTX for Espalier
After=network-online.target
Wants=network-online.target

[Service]
Type=exec
ExecStart=\"{program}\" {FOLDER}/mediamtx.yml
Environment={MEDIAMTX_ENVIRONMENT}
Restart=always
RestartSec=3
DynamicUser=yes
RuntimeDirectory=espalier-media

[Install]
WantedBy=multi-user.target
"
    )
}
