//! What is to be set up, and its addresses.
//!
//! Invariant: the name and the URLs have only characters that mean nothing in the configurations, in
//! HTML and between a shell's single quotes.

use std::path::Path;

use url::{Host, Position, Url};

use super::{SetupArgs, plan};
use crate::check::has_mediamtx_sessions;

/// `{name}` in the path of a parsed address.
pub(super) const PLACE: &str = "%7Bname%7D";

pub(super) struct Site {
    pub(super) name: String,
    pub(super) channel: String,
    /// `None`: MediaMTX is set up.
    pub(super) origin: Option<Url>,
    pub(super) key: String,
    pub(super) acme: Option<Url>,
    pub(super) low_latency: bool,
    /// With 0, the user has chosen to have no setting.
    pub(super) capacity_mbps: Option<u32>,
    pub(super) viewer_address_parts: Vec<String>,
    /// Whether no node runs at which a channel could be created.
    pub(super) is_offline: bool,
}

pub(super) fn host_name(text: &str) -> Result<String, String> {
    let bare = text
        .trim_start_matches("https://")
        .trim_start_matches("http://")
        .trim_end_matches(['/', '.']);
    let is_label =
        |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    match Host::parse(bare) {
        Ok(Host::Domain(name)) if name.contains('.') && name.split('.').all(is_label) => Ok(name),
        Ok(_) | Err(_) => Err("a certificate needs a DNS name, such as tv.example.org".to_owned()),
    }
}

pub(super) fn capacity(text: &str) -> Result<u32, String> {
    let mbps = text.parse().ok().filter(|it| *it <= 1_000_000_000);
    mbps.ok_or_else(|| "the capacity is a whole number of Mbit/s, such as 1000".to_owned())
}

fn is_plain(url: &str) -> bool {
    url.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.~/:[]".contains(&it))
}

pub(super) fn acme_directory(text: &str) -> Result<Url, String> {
    Some(crate::args::web_url(text)?).filter(|url| is_plain(url.as_str())).ok_or_else(|| {
        "the URL may have letters, digits and `-_.~/`, but no query or password".to_owned()
    })
}

pub(super) fn stream_address(text: &str) -> Result<Url, String> {
    let url = crate::args::web_url(text)?;
    is_plain(&url.as_str().replacen(PLACE, "", 1)).then_some(url).ok_or_else(|| {
        "the URL becomes public: it may have letters, digits, `-_.~/` and {name} once, but no \
         query or password"
            .to_owned()
    })
}

impl Site {
    pub(super) async fn new(name: String, args: &SetupArgs) -> Self {
        let folder = args.files.as_deref().unwrap_or(Path::new(plan::FOLDER));
        let kept =
            |name| std::fs::read_to_string(folder.join(name)).ok().map(|it| it.trim().to_owned());
        let key = kept(plan::KEY)
            .filter(|it| !args.new_key && !it.is_empty())
            .unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        let mut viewer_address_parts = Vec::new();
        if let Some(origin) = &args.origin
            && has_mediamtx_sessions(&origin.as_str().replace(PLACE, &args.channel)).await
        {
            viewer_address_parts.push("[?&]session=[^&]*".to_owned());
        }
        Self {
            name,
            channel: args.channel.clone(),
            origin: args.origin.clone(),
            key,
            acme: args.acme.clone(),
            low_latency: args.low_latency,
            capacity_mbps: args.capacity.or_else(|| capacity(&kept(plan::CAPACITY)?).ok()),
            viewer_address_parts,
            is_offline: args.files.is_some(),
        }
    }

    /// Returns the media server that viewers reach through Caddy, because it has no HTTPS.
    pub(super) fn proxied(&self) -> Option<&Url> {
        self.origin.as_ref().filter(|it| it.scheme() == "http")
    }

    /// Returns whether viewers read the stream from Caddy, which can then keep it private.
    pub(super) fn serves_stream(&self) -> bool {
        self.origin.is_none() || self.proxied().is_some()
    }

    fn address(&self) -> String {
        let address = match (self.proxied(), &self.origin) {
            (Some(origin), _) => {
                format!("https://{}{}", self.name, &origin[Position::BeforePath..])
            }
            (None, Some(origin)) => origin.to_string(),
            (None, None) => format!("https://{}/live/{PLACE}/index.m3u8", self.name),
        };
        address.replace(PLACE, "{name}")
    }

    /// Returns the address at which viewers read the stream.
    pub(super) fn source(&self) -> String {
        self.address().replace("{name}", &self.channel)
    }

    /// Returns the pattern, if channels are created on demand.
    pub(super) fn pattern(&self) -> Option<String> {
        Some(self.address())
            .filter(|it| it.contains("{name}") && (self.origin.is_some() || self.is_offline))
    }

    pub(super) fn instructions(&self) -> String {
        let Self { name, channel, key, .. } = self;
        let (mut encoder, mut ports) = (String::new(), "TCP 80, 443; UDP 3478, 3479");
        if self.origin.is_none() {
            ports = "TCP 80, 443, 1935; UDP 3478, 3479, and 8890 for SRT or 8189 for WHIP";
            encoder = format!(
                "
In OBS, under Settings > Stream, choose the service \"Custom\". Keep the key secret.
  Server      rtmp://{name}/live
  Stream Key  {channel}?user=obs&pass={key}
Under Settings > Output, in the mode \"Advanced\", set the keyframe interval to 2 s.

Instead of RTMP:
  SRT         srt://{name}:8890?streamid=publish:live/{channel}:obs:{key}&pkt_size=1316
  WHIP        https://{name}/live/{channel}/whip
  its token   obs:{key}
"
            );
        }
        let channel =
            if self.origin.is_some() && self.pattern().is_some() { "NAME" } else { channel };
        let attribute =
            self.pattern().map_or(format!(" data-channel=\"{channel}\""), |_| String::new());
        let source = self.address().replace("{name}", channel);
        format!(
"{encoder}
The link to share:
  https://{name}/watch/{channel}
To show it on your page:
  <iframe src=\"https://{name}/embed/{channel}\" title=\"Live stream\" allow=\"autoplay; fullscreen\" style=\"width:100%;aspect-ratio:16/9;border:0\"></iframe>
Or, beside your own player for {source}:
  <script async src=\"https://{name}/espalier.js\"{attribute}></script>

Your firewall must allow {ports}.
To try it while you stream: espalier check https://{name}/watch/{channel}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_stay_text() {
        assert_eq!(host_name("https://TV.example.org/").unwrap(), "tv.example.org");
        assert_eq!(host_name("bücher.example").unwrap(), "xn--bcher-kva.example");
        for wrong in
            ["", "tv", "192.0.2.1", "*.example.org", "a.b{", "a.b\nc.d", "a.b:443", "a\".b"]
        {
            assert!(host_name(wrong).is_err(), "{wrong}");
        }
        assert!(stream_address("http://[::1]:8888/{name}/index.m3u8").is_ok());
        for wrong in [
            "http://a/b c",
            "http://a/{env.HOME}",
            "http://a/'",
            "http://a/*",
            "http://u:p@a/",
            "http://{name}/",
        ] {
            assert!(stream_address(wrong).is_err(), "{wrong}");
        }
        assert!(acme_directory("https://acme.example:14000/dir").is_ok());
        for wrong in
            ["https://a/?{$HOME}", "https://a/#{$HOME}", "https://{$HOST}/", "https://a/?\\"]
        {
            assert!(acme_directory(wrong).is_err(), "{wrong}");
        }
    }
}
