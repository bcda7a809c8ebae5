//! The rights of API tokens: scopes and channels.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeSet;

use espalier_orchestrator_core::ChannelId;
use serde::{Deserialize, Serialize};

/// A right that an API token can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Scope {
    /// Read channels, their trees, their audience and their statements.
    ChannelsRead,
    /// Create, change and delete channels.
    ChannelsWrite,
    /// Issue viewer tokens.
    TokensIssue,
    /// Remove viewers, and revoke their tokens.
    ViewersRemove,
    /// Read the state of the cluster.
    ClusterRead,
    /// Change the cluster, back it up and restore it. A backup contains the keys that the nodes
    /// share and those of all channels.
    ClusterWrite,
    /// List API tokens.
    AuthRead,
    /// Create and revoke API tokens.
    AuthWrite,
}

impl Scope {
    /// All scopes.
    pub const ALL: [Self; 8] = [
        Self::ChannelsRead,
        Self::ChannelsWrite,
        Self::TokensIssue,
        Self::ViewersRemove,
        Self::ClusterRead,
        Self::ClusterWrite,
        Self::AuthRead,
        Self::AuthWrite,
    ];

    /// Returns its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::ChannelsRead => "channels:read",
            Self::ChannelsWrite => "channels:write",
            Self::TokensIssue => "tokens:issue",
            Self::ViewersRemove => "viewers:remove",
            Self::ClusterRead => "cluster:read",
            Self::ClusterWrite => "cluster:write",
            Self::AuthRead => "auth:read",
            Self::AuthWrite => "auth:write",
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|scope| scope.name() == text);
        found.ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|scope| scope.name()).collect();
            format!("must be one of {}, or all", names.join(", "))
        })
    }
}

impl From<Scope> for String {
    fn from(scope: Scope) -> Self {
        scope.name().to_owned()
    }
}

impl TryFrom<String> for Scope {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// The rights of a token: its scopes, and the channels that they apply to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The permitted scopes.
    pub can: BTreeSet<Scope>,
    /// Channel ids, in which `*` matches any characters. If the list is empty, the token is valid
    /// for all channels.
    #[serde(default)]
    pub channels: Vec<String>,
    /// The customer that the token belongs to; `None`: the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub customer: Option<String>,
}

impl Grant {
    /// Returns a grant with all scopes for all channels.
    pub fn all() -> Self {
        Self { can: Scope::ALL.into(), channels: Vec::new(), customer: None }
    }

    /// Whether it applies to a channel.
    pub fn reaches(&self, channel: &ChannelId) -> bool {
        let mut patterns = self.channels.iter();
        self.channels.is_empty() || patterns.any(|pattern| matches(pattern, channel.as_str()))
    }

    /// Whether this grant permits nothing beyond `other`.
    pub fn is_within(&self, other: &Self) -> bool {
        self.can.is_subset(&other.can) && self.is_visible_to(other)
    }

    /// Whether this grant concerns no other customer and no other channels than `other`. One of
    /// `other`'s patterns must match each pattern as a text, so only a `*` can match a `*`.
    pub fn is_visible_to(&self, other: &Self) -> bool {
        let known = |pattern: &String| other.channels.iter().any(|wider| matches(wider, pattern));
        let channels = other.channels.is_empty()
            || (!self.channels.is_empty() && self.channels.iter().all(known));
        channels && (other.customer.is_none() || self.customer == other.customer)
    }
}

/// Whether `text` matches a pattern, in which `*` stands for any characters.
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let Some(mut text) = text.strip_prefix(head) else {
        return false;
    };
    let mut parts: Vec<&str> = rest.split('*').collect();
    let last = parts.pop().unwrap_or_default();
    for part in parts {
        // The first match is the best choice, because it leaves the most text for the remaining
        // parts.
        let Some(at) = text.find(part) else {
            return false;
        };
        text = &text[at + part.len()..];
    }
    text.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_characters() {
        for (pattern, text, expect) in [
            ("news", "news", true),
            ("news", "news-2", false),
            ("*", "news", true),
            ("sport-*", "sport-1", true),
            ("sport-*", "sport", false),
            ("*-hd", "news-hd", true),
            ("*-hd", "news-hd-2", false),
            ("a*b*c", "axxbyyc", true),
            ("a*b*c", "ac", false),
            ("a*a", "a", false),
            ("a**a", "aa", true),
        ] {
            assert_eq!(matches(pattern, text), expect, "{pattern} {text}");
        }
    }

    #[test]
    fn no_token_grants_more_than_its_creator_has() {
        let grant = |can: &[Scope], channels: &[&str]| Grant {
            can: can.iter().copied().collect(),
            channels: channels.iter().map(|channel| (*channel).to_owned()).collect(),
            customer: None,
        };
        use Scope::{AuthWrite, ChannelsRead, TokensIssue};
        let sport = grant(&[ChannelsRead, AuthWrite], &["sport-*"]);
        for (wanted, expect) in [
            (grant(&[ChannelsRead], &["sport-*"]), true),
            (grant(&[ChannelsRead], &["sport-1"]), true),
            (grant(&[ChannelsRead], &["sport-a*"]), true),
            (grant(&[ChannelsRead], &["sport*"]), false),
            (grant(&[ChannelsRead], &["news"]), false),
            (grant(&[ChannelsRead], &["*"]), false),
            (grant(&[ChannelsRead], &[]), false),
            (grant(&[TokensIssue], &["sport-1"]), false),
        ] {
            assert_eq!(wanted.is_within(&sport), expect, "{wanted:?}");
            assert!(wanted.is_within(&Grant::all()));
        }
        assert!(!Grant::all().is_within(&sport));
    }

    #[test]
    fn scopes_can_be_formatted_and_parsed() {
        for scope in Scope::ALL {
            assert_eq!(scope.to_string().parse(), Ok(scope));
        }
        assert!("channels".parse::<Scope>().unwrap_err().contains("auth:write"));
    }
}
