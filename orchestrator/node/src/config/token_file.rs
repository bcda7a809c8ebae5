//! The file with additional API tokens (`api_tokens_file`): their names and hashes.

use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::secret;

/// The name and the hash of an API token. The node does not store the token itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenHash {
    /// The token's name in logs.
    pub name: String,
    /// SHA-256 of the token's text. An unsalted hash is enough, because a token has 256 random
    /// bits.
    #[serde(with = "secret::base64_32")]
    pub sha256: [u8; 32],
}

impl TokenHash {
    /// Hashes a token.
    #[must_use]
    pub fn of(name: &str, token: &str) -> Self {
        Self { name: name.to_owned(), sha256: Sha256::digest(token.as_bytes()).into() }
    }
}

/// Reads a file of API tokens. Each line is `NAME SHA256`, with the hash as 64 hexadecimal digits
/// or as base64url. Empty lines and lines that start with `#` are skipped.
///
/// # Errors
/// One message for each line that is invalid, or one message if the file cannot be read.
pub(crate) fn read_token_file(path: &Path) -> Result<Vec<TokenHash>, Vec<String>> {
    let text = fs::read_to_string(path)
        .map_err(|error| vec![format!("cannot read {}: {error}", path.display())])?;
    let mut hashes = Vec::new();
    let mut problems = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match parse_line(line) {
            Some(hash) => hashes.push(hash),
            None => problems.push(format!(
                "{} line {number}: expected `NAME SHA256-OF-THE-TOKEN`",
                path.display()
            )),
        }
    }
    match problems.is_empty() {
        true => Ok(hashes),
        false => Err(problems),
    }
}

fn parse_line(line: &str) -> Option<TokenHash> {
    let (name, hash) = line.split_once(char::is_whitespace)?;
    let hash = hash.trim();
    let bytes =
        if hash.len() == 64 { from_hex(hash)? } else { URL_SAFE_NO_PAD.decode(hash).ok()? };
    Some(TokenHash { name: name.to_owned(), sha256: bytes.try_into().ok()? })
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    if !text.is_ascii() {
        return None;
    }
    let pair = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_invalid_line_of_a_token_file_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tokens");
        let hash: String =
            TokenHash::of("", "one").sha256.iter().map(|byte| format!("{byte:02x}")).collect();
        fs::write(&path, format!("# ours\n\nci {hash}\n")).unwrap();
        assert_eq!(read_token_file(&path).unwrap(), [TokenHash::of("ci", "one")]);
        fs::write(&path, format!("ci {hash}\nnonsense\nci 12\nci {}\n", "é".repeat(32))).unwrap();
        let problems = read_token_file(&path).unwrap_err();
        assert_eq!(problems.len(), 3, "{problems:?}");
        assert!(problems[0].contains("line 2"), "{problems:?}");
        assert!(read_token_file(&dir.path().join("none")).is_err());
    }
}
