//! MediaMTX's configuration. It reloads the file by itself, and interrupts only the paths that have changed.
//!
//! A stream has two paths. `live/NAME` needs a user and the key as its password. RTMP can only send those in a
//! query, which some encoders drop, so anybody who knows the path `live/NAME/KEY` may publish there. Caddy serves
//! whichever has the newest segment.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};

use crate::{Folder, HEAD, SPOOL, Stream, Website};

impl Website {
    /// Returns the folder into which segments are written. With services, it is in memory.
    pub fn segments(&self) -> &'static str {
        if self.has_services { "/run/espalier-media" } else { "segments" }
    }

    /// Returns the path of the script that makes a lower rendition.
    pub fn ladder_script(&self) -> &'static str {
        if self.has_services { "/etc/espalier/setup/ladder.sh" } else { "ladder.sh" }
    }

    /// Returns the folder into which MediaMTX records. The services of release 0.5.0 let it write only where
    /// the live segments are.
    pub(crate) fn spool(&self) -> String {
        self.spool.clone().unwrap_or_else(|| format!("{}/{SPOOL}", self.segments()))
    }

    /// Returns the path that contains a stream's key. The Caddyfile of release 0.5.0 cannot serve it.
    pub(crate) fn plain_path(
        &self,
        Stream { name, key, has_plain_key, .. }: &Stream,
    ) -> Option<String> {
        (*has_plain_key && self.spool.is_some()).then(|| format!("live/{name}/{key}"))
    }

    /// Whether MediaMTX disconnects the encoder of a stream when this description replaces an older one.
    pub fn disconnects(&self, old: &Self, stream: &Stream) -> bool {
        let same = self.ingested().find(|new| new.name == stream.name);
        // The host is a setting of the WebRTC server, which takes WHIP.
        self.ingest_host() != old.ingest_host()
            || same.is_none_or(|new| {
                new.key != stream.key || new.has_lower_rendition != stream.has_lower_rendition
            })
    }

    pub(crate) fn mediamtx(&self) -> String {
        let publishers: String = self.ingested().map(|it| self.publishers(it)).collect();
        let paths: String = self.ingested().map(|it| self.paths(it)).collect();
        let variant = if self.low_latency { "lowLatency" } else { "fmp4" };
        let (segments, host) = (self.segments(), self.ingest_host());
        format!(
            "{HEAD}
authInternalUsers:
{publishers}  # Viewers read through Caddy.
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
webrtcAdditionalHosts: [{host}]
pathDefaults:
  record: true
  recordFormat: fmp4
  recordSegmentDuration: 1s
paths:
{paths}"
        )
    }

    fn paths(&self, stream: &Stream) -> String {
        // The files of both paths go into the stream's one folder.
        let named = self.path(stream, &format!("live/{}", stream.name), '/');
        named + &self.plain_path(stream).map_or(String::new(), |path| self.path(stream, &path, '.'))
    }

    /// The passphrase makes the path change with the key, which disconnects whoever uses the old one.
    fn path(&self, stream: &Stream, path: &str, separator: char) -> String {
        let phrase = format!("key{}", hex::encode(&Sha256::digest(&stream.key)[..8]));
        // The node removes what it has taken. This limits what piles up while it is down.
        let kept = if stream.is_recorded && self.spool.is_some() { "6h" } else { "1m" };
        let spool = self.spool();
        let settings = format!(
            "  {path}:\n    srtReadPassphrase: {phrase}\n    \
             recordPath: '{spool}/%path{separator}%s.%f'\n    recordDeleteAfter: {kept}\n"
        );
        if !stream.has_lower_rendition {
            return settings;
        }
        let (script, folder) = (self.ladder_script(), self.ladder_folder(stream));
        format!(
            "{settings}    runOnReady: sh {script} {folder} \
             'srt://127.0.0.1:8890?streamid=read:{path}&passphrase={phrase}'\n    runOnReadyRestart: true\n"
        )
    }

    fn ladder_folder(&self, stream: &Stream) -> String {
        format!("{}/ladder/live/{}", self.segments(), stream.name)
    }

    fn publishers(&self, stream: &Stream) -> String {
        let may_publish = |path| format!("    permissions: [{{action: publish, path: {path}}}]\n");
        let hash = STANDARD.encode(Sha256::digest(&stream.key));
        let named = may_publish(format!("live/{}", stream.name));
        let plain =
            self.plain_path(stream).map(|path| format!("  - user: any\n{}", may_publish(path)));
        format!("  - user: obs\n    pass: sha256:{hash}\n{named}{}", plain.unwrap_or_default())
    }
}

impl Folder {
    /// Returns why the last show of a stream had no lower rendition. The script leaves that in a file.
    pub fn ladder_problem(&self, website: &Website, stream: &Stream) -> Option<String> {
        let file =
            stream.has_lower_rendition.then(|| website.ladder_folder(stream) + ".problem")?;
        Some(String::from_utf8_lossy(&self.read_at_most(&file, 400).ok()?).trim().to_owned())
    }
}
