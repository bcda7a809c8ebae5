//! The `[web]` section: the web origins whose pages may call this node from a browser.

use url::{Origin, Url};

use super::reader::Section;

/// The web origins whose pages may call this node from a browser, in addition to the pages of the
/// cluster's own nodes.
///
/// The list keeps other sites from using the node's bandwidth. It protects no data and does not
/// need to: a page must set its token in a header, and no call accepts a cookie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WebOrigins {
    /// Origins on the browser's own machine, such as `http://localhost:5173`.
    Local,
    /// All origins.
    Any,
    /// The listed origins, in the form that browsers send: `https://example.com`,
    /// `https://example.com:8443`. `https://*.example.com` means all subdomains.
    Listed(Vec<String>),
}

impl WebOrigins {
    /// Whether pages of this origin may call the node. `origin` is in the form that browsers send.
    #[must_use]
    pub fn admits(&self, origin: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Listed(origins) => origins.iter().any(|listed| includes(listed, origin)),
            Self::Local => is_local(origin),
        }
    }
}

/// Whether a listed origin is this one, or means the subdomains of a domain above it.
fn includes(listed: &str, origin: &str) -> bool {
    let is_below = |scheme: &str, domain: &str| {
        let host = origin.strip_prefix(scheme).and_then(|rest| rest.strip_prefix("//"));
        let name = host.and_then(|host| host.strip_suffix(domain));
        domain.starts_with('.') && name.is_some_and(|name| !name.is_empty())
    };
    listed == origin
        || listed.split_once("//*").is_some_and(|(scheme, domain)| is_below(scheme, domain))
}

fn is_local(origin: &str) -> bool {
    let Ok(url) = Url::parse(origin) else {
        return false;
    };
    let web = matches!(url.scheme(), "http" | "https");
    web && match url.host() {
        Some(url::Host::Domain(name)) => name == "localhost" || name.ends_with(".localhost"),
        Some(url::Host::Ipv4(ip)) => ip.is_loopback(),
        Some(url::Host::Ipv6(ip)) => ip.is_loopback(),
        None => false,
    }
}

pub(super) fn read(mut section: Section<'_>) -> WebOrigins {
    let mut origins = Vec::new();
    let mut any = false;
    let texts = section.texts("origins");
    let listed = !texts.is_empty();
    for (key, text) in texts {
        match text.as_str() {
            "*" => any = true,
            text if is_origin(text) => origins.push(text.to_owned()),
            text => section.mistake(
                &key,
                format!(
                    "`{text}` is neither an origin such as https://example.com or \
                     https://*.example.com nor `*`"
                ),
            ),
        }
    }
    match (any, listed) {
        (true, _) => WebOrigins::Any,
        (false, true) => WebOrigins::Listed(origins),
        (false, false) => WebOrigins::Local,
    }
}

/// Whether a text is an origin in the form that browsers send: without a path, and without the
/// default port of its scheme. Frames in a sandbox send `null`, and apps have schemes of their own,
/// such as `capacitor://localhost`.
fn is_origin(text: &str) -> bool {
    let Ok(url) = Url::parse(text) else {
        return text == "null";
    };
    match url.origin() {
        origin @ Origin::Tuple(..) => origin.ascii_serialization() == text,
        Origin::Opaque(_) => {
            let scheme = url.scheme();
            let host = url.host_str().unwrap_or_default();
            scheme != "file" && !host.is_empty() && text == format!("{scheme}://{host}")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::{ConfigMistakes, NodeConfig};
    use super::*;

    fn parse(section: &str) -> Result<WebOrigins, ConfigMistakes> {
        let text = format!("data_dir = \"d\"\n{section}");
        Ok(NodeConfig::from_toml(&text, Path::new("/x"))?.web_origins)
    }

    #[test]
    fn local_pages_may_call_unless_origins_are_configured() {
        let table = [
            ("", "http://localhost:5173", true),
            ("", "https://127.0.0.1", true),
            ("", "http://[::1]:8080", true),
            ("", "http://player.localhost", true),
            ("", "https://localhost.example.com", false),
            ("", "https://example.com", false),
            ("", "null", false),
            ("", "file://localhost", false),
            ("[web]\norigins = [\"*\"]", "https://example.com", true),
            ("[web]\norigins = [\"https://example.com\"]", "https://example.com", true),
            ("[web]\norigins = [\"https://example.com\"]", "http://example.com", false),
            ("[web]\norigins = [\"https://example.com\"]", "http://localhost", false),
        ];
        let listed =
            "[web]\norigins = [\"https://*.example.com\", \"capacitor://localhost\", \"null\"]";
        let table = table.into_iter().chain([
            (listed, "https://www.example.com", true),
            (listed, "https://a.b.example.com", true),
            (listed, "https://example.com", false),
            (listed, "https://badexample.com", false),
            (listed, "https://www.example.com:8443", false),
            (listed, "http://www.example.com", false),
            (listed, "capacitor://localhost", true),
            (listed, "null", true),
        ]);
        for (section, origin, admitted) in table {
            let origins = parse(section).unwrap();
            assert_eq!(origins.admits(origin), admitted, "{section} {origin}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (section, key) in [
            ("[web]\norigins = [\"example.com\"]", "web.origins[0]"),
            ("[web]\norigins = [\"*\", \"https://example.com/\"]", "web.origins[1]"),
            ("[web]\norigins = [\"https://example.com:443\"]", "web.origins[0]"),
            ("[web]\norigins = [\"capacitor://localhost/\"]", "web.origins[0]"),
            ("[web]\norigins = [\"file://\"]", "web.origins[0]"),
            ("[web]\norigins = \"*\"", "web.origins"),
            ("[web]\norigin = []", "web.origin"),
        ] {
            let mistakes = parse(section).unwrap_err();
            assert_eq!(mistakes.0[0].key, key, "{mistakes}");
        }
    }
}
