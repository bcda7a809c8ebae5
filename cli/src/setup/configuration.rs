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

/// Caddy passes on every `X-Forwarded-For`, with its own client at the end. The node believes the entries
/// before that only if this client is one of its `proxies`, so they are configured in one place.
const TO_NODE: &str = "\thandle {
\t\treverse_proxy h2c://127.0.0.1:7300 {
\t\t\ttrusted_proxies 0.0.0.0/0 ::/0
\t\t}
\t}
";

/// The folders in which the programs find each other's files.
#[derive(Clone, Copy)]
pub(super) struct Folders {
    /// MediaMTX writes it.
    pub(super) segments: &'static str,
    /// The node marks the public files in it.
    pub(super) marks: &'static str,
}

pub(super) fn caddy(site: &Site, Folders { segments, marks }: Folders) -> String {
    let tls = site
        .acme
        .as_ref()
        .map(|url| format!("\ttls {{\n\t\tca \"{url}\"\n\t}}\n"))
        .unwrap_or_default();
    let escaped = |path: &str| path.replace('.', "\\.").replace('[', "\\[").replace(PLACE, ".+");
    let ask_node = include_str!("ask_node.caddy");
    let stream = |paths: String, server: String| {
        format!(include_str!("stream.caddy"), paths = paths, ask_node = ask_node, server = server)
    };
    let media = match (site.proxied(), &site.origin) {
        (Some(origin), _) => {
            let fixed = origin.path().split(PLACE).next().unwrap_or_default();
            let folder = fixed.rsplit_once('/').map_or("", |it| it.0);
            let server = origin.origin().ascii_serialization();
            stream(
                format!("^({}|{}/.*\\.({MEDIA}))$", escaped(origin.path()), escaped(folder)),
                format!(
                    "\t\t\treverse_proxy {server} {{\n\t\t\t\theader_up Host {{upstream_hostport}}\n\t\t\t}}\n"
                ),
            )
        }
        (None, Some(_)) => return format!("{HEAD}\n{} {{\n{tls}{TO_NODE}}}\n", site.name),
        (None, None) => {
            let channel = escaped(&site.channel);
            let server = format!(include_str!("mediamtx.caddy"), segments = segments);
            format!(include_str!("whip.caddy"), channel = channel)
                + &stream(format!("^/live/{channel}/[^/]*$"), server)
        }
    };
    let marks = format!(include_str!("marks.caddy"), marks = marks);
    format!("{HEAD}\n{} {{\n{tls}{media}{TO_NODE}}}\n{marks}", site.name)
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
pub(super) fn node(site: &Site, mut own: Table, marks: &str) -> Result<String, Failure> {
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
    if site.serves_stream() {
        let (url, whole_folders) = (format!("https://{}", site.name), site.origin.is_none());
        let upstream = site.proxied().map(|it| it.origin().ascii_serialization());
        let upstream = upstream.unwrap_or_else(|| "http://127.0.0.1:7310".to_owned());
        let section = toml::toml! { url = url upstream = upstream listen = "127.0.0.1:7312" whole_folders = whole_folders marks = marks };
        own.insert("web_server".to_owned(), section.into());
        if site.is_offline && site.pattern().is_none() {
            add(&mut own, ("web_server", "public"), &site.source());
        }
    }
    if let Some(mbps) = site.capacity_mbps.filter(|it| *it > 0)
        && let Value::Table(limits) = own.entry("limits").or_insert(Table::new().into())
    {
        limits.insert("origin_capacity_mbps".to_owned(), mbps.into());
    }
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
# Caddy reads this folder while the node is down.
RuntimeDirectory=espalier-public
RuntimeDirectoryPreserve=yes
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
