//! The API tokens that a node accepts. They are stored as hashes and compared in constant time.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Grant;
use crate::clock::now;
use crate::secret;

/// Where a token comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TokenOrigin {
    /// The cluster key file contains the token's hash. It is the first administrator's token.
    First,
    /// The token is listed in `api_tokens_file`.
    File,
    /// The token was created with the API.
    #[default]
    Created,
}

/// An API token without its text. The cluster's state stores those that were created with the API,
/// as encrypted JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiToken {
    /// Its name.
    pub name: String,
    /// The hash of the token, which itself is not stored.
    #[serde(with = "secret::base64_32")]
    pub sha256: [u8; 32],
    /// What it may do, and for which channels.
    pub grant: Grant,
    /// Where it is defined.
    #[serde(skip)]
    pub origin: TokenOrigin,
    /// Seconds since the Unix epoch; 0 if unknown.
    pub created: u64,
    /// Seconds since the Unix epoch; `None` if the token does not expire.
    #[serde(default)]
    pub expires: Option<u64>,
}

impl ApiToken {
    /// Whether it has expired by this node's clock.
    pub fn has_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= now())
    }
}

/// All API tokens that a node accepts at present.
#[derive(Debug, Clone, Default)]
pub struct ApiTokens(Vec<ApiToken>);

impl ApiTokens {
    /// Combines the node's own tokens, except revoked ones, with those that were created with the
    /// API.
    #[must_use]
    pub fn new(own: &[ApiToken], revoked: &[[u8; 32]], made: &[ApiToken]) -> Self {
        let own = own.iter().filter(|own| !revoked.contains(&own.sha256));
        Self(own.chain(made).cloned().collect())
    }

    /// Returns the token with this text, if it exists and has not expired.
    #[must_use]
    pub fn find(&self, text: &str) -> Option<&ApiToken> {
        let hash = Sha256::digest(text.as_bytes()).into();
        self.all().find(|known| same(&known.sha256, &hash))
    }

    /// Returns the token with this hash, if it exists and has not expired.
    pub(crate) fn with_hash(&self, sha256: &[u8; 32]) -> Option<&ApiToken> {
        self.all().find(|known| known.sha256 == *sha256)
    }

    /// Returns all tokens that have not expired.
    pub fn all(&self) -> impl Iterator<Item = &ApiToken> {
        self.0.iter().filter(|token| !token.has_expired())
    }
}

/// Compares in constant time, so that the duration does not reveal where the first difference is.
fn same(left: &[u8; 32], right: &[u8; 32]) -> bool {
    left.iter().zip(right).fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(name: &str, text: &str) -> ApiToken {
        ApiToken {
            name: name.to_owned(),
            sha256: Sha256::digest(text).into(),
            grant: Grant::all(),
            origin: TokenOrigin::File,
            created: 0,
            expires: None,
        }
    }

    fn made(name: &str, text: &str, expires: Option<u64>) -> ApiToken {
        ApiToken { origin: TokenOrigin::Created, expires, ..own(name, text) }
    }

    #[test]
    fn only_the_text_of_a_valid_token_is_accepted() {
        let stored = [
            made("c", "three", None),
            made("d", "four", Some(now() + 60)),
            made("e", "five", Some(now())),
        ];
        let own = [own("a", "one"), own("b", "two")];
        let tokens = ApiTokens::new(&own, &[own[1].sha256], &stored);
        let found = |text| tokens.find(text).map(|token| token.name.as_str());
        assert_eq!(found("one"), Some("a"));
        assert_eq!(found("two"), None, "revoked");
        assert_eq!(found("three"), Some("c"));
        assert_eq!(found("four"), Some("d"));
        assert_eq!(found("five"), None, "expired");
        for wrong in ["", "on", "onee", "One", "six"] {
            assert_eq!(found(wrong), None, "{wrong}");
        }
        assert_eq!(tokens.all().count(), 3);
    }
}
