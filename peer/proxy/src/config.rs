//! What a proxy engine is told at its start.

use std::fmt::Debug;
use std::sync::Arc;

use http::HeaderMap;
use url::Url;

use crate::credentials::Access;

/// The settings of a proxy engine.
#[derive(Debug, Clone)]
pub struct ProxyConfig {
    /// The first folder of all local URLs: the channel's name, or a secret in an app.
    pub folder: String,
    /// That folder's URL in an app. Other hosts may use `espalier-peer`, so its URLs are relative.
    pub app_root: Option<String>,
    /// The viewer's own URL of the stream. Without one, it plays the channel's.
    pub source: Option<Source>,
    /// In a rehearsal, the folder at a node that has all media.
    pub generated_at: Option<String>,
    /// The viewer's token, and who gets its player's credentials.
    pub access: Access,
    /// The HTTP client's cookies.
    pub cookies: Arc<dyn CookieJar>,
    /// A random secret. It signs the local URLs that contain a remote one.
    pub secret: [u8; 32],
}

/// The URL of a stream.
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// The URL without a user and a password.
    pub url: String,
    /// The header with these two, if it had them. All requests to its server get it.
    pub login: HeaderMap,
}

/// The cookies that servers have set. The HTTP client keeps them, and the engine only looks.
pub trait CookieJar: Debug + Send + Sync {
    /// Returns whether a request to this URL carries any.
    fn has_any(&self, url: &Url) -> bool;
}

impl ProxyConfig {
    pub(crate) fn is_app(&self) -> bool {
        self.app_root.is_some()
    }
}
