//! The local addresses of the stream's playlists and media.
//!
//! Each contains the address at the CDN, so the proxy needs no table. Each also contains a secret.
//! Without it, other apps and web pages on the device could use the proxy.

use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use espalier_media::hls::Resource;

use crate::retry_limiter::server;

const PLAYLIST: &str = "index.m3u8";

#[derive(Debug)]
pub(super) struct Addresses {
    pub(super) socket: SocketAddr,
    secret: String,
}

impl Addresses {
    pub(super) fn new(socket: SocketAddr) -> Self {
        Self { socket, secret: BASE64.encode(rand::random::<[u8; 15]>()) }
    }

    /// Returns the local path below which all addresses of a server are. Its cookies get this path.
    pub(super) fn folder(&self, uri: &str) -> String {
        format!("/{}/{}/", self.secret, BASE64.encode(server(uri)))
    }

    /// Returns the local address of a resource. Players infer formats from the extension, so it stays.
    pub(super) fn local(&self, resource: Resource, uri: &str) -> String {
        let file = match resource {
            Resource::Playlist => PLAYLIST.to_owned(),
            Resource::Media => {
                extension(uri).map_or("media".to_owned(), |it| format!("media.{it}"))
            }
        };
        format!("http://{}{}{}/{file}", self.socket, self.folder(uri), BASE64.encode(uri))
    }

    /// Returns the resource that a local path stands for.
    pub(super) fn remote(&self, path: &str) -> Option<(Resource, String)> {
        let mut pieces = path.rsplit('/');
        let resource =
            if pieces.next()? == PLAYLIST { Resource::Playlist } else { Resource::Media };
        let uri = String::from_utf8(BASE64.decode(pieces.next()?).ok()?).ok()?;
        path.starts_with(&self.folder(&uri)).then_some((resource, uri))
    }
}

pub(super) fn extension(uri: &str) -> Option<&str> {
    let (_, extension) = uri.split(['?', '#']).next()?.rsplit_once('.')?;
    extension.bytes().all(|it| it.is_ascii_alphanumeric()).then_some(extension)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_keeps_its_extension_and_works_only_with_its_secret() {
        let [ours, theirs] = [(); 2].map(|()| Addresses::new(([127, 0, 0, 1], 80).into()));
        for (resource, uri, end) in [
            (Resource::Playlist, "https://cdn.example/a.mpd#id=1", "/index.m3u8"),
            (Resource::Media, "https://cdn.example/a%20b/1.aac?t=a.b/c", "/media.aac"),
            (Resource::Media, "https://cdn.example/1", "/media"),
        ] {
            let path = ours.local(resource, uri).replace("http://127.0.0.1:80", "");
            assert!(path.ends_with(end), "{path}");
            assert_eq!(ours.remote(&path), Some((resource, uri.to_owned())));
            assert_eq!(theirs.remote(&path), None);
        }
    }
}
