//! HTTP headers as command-line values: `NAME: VALUE`, or `@FILE` for a file with one header per
//! line.
//!
//! Every user of a machine can read the arguments of its processes. A file keeps secrets out of
//! them.

use std::path::PathBuf;

/// The reason why a header argument cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HeaderError {
    /// The header has no colon. The error does not repeat the text, because it may be secret.
    #[error("write a header as NAME: VALUE, or as @FILE for a file with one header per line")]
    Form,
    /// The file of an `@FILE` argument cannot be read.
    #[error("{} cannot be read: {source}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// Returns the names and values of all headers, in the order of the arguments.
///
/// # Errors
///
/// When a header has no colon, or when a file cannot be read.
pub fn header_lines(given: &[String]) -> Result<Vec<(String, String)>, HeaderError> {
    let mut headers = Vec::new();
    for word in given {
        let Some(path) = word.strip_prefix('@') else {
            headers.push(header(word)?);
            continue;
        };
        let path = PathBuf::from(path);
        let text =
            std::fs::read_to_string(&path).map_err(|source| HeaderError::File { path, source })?;
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            headers.push(header(line)?);
        }
    }
    Ok(headers)
}

fn header(line: &str) -> Result<(String, String), HeaderError> {
    let (name, value) = line.split_once(':').ok_or(HeaderError::Form)?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_from_arguments_and_files() {
        let path = std::env::temp_dir().join(format!("headers-{}", std::process::id()));
        std::fs::write(&path, "Cookie: a=b; c=d\r\n\nX-Key:e:f\n").unwrap();
        let words = [format!("@{}", path.display()), "Authorization: Bearer x".to_owned()];
        let read = header_lines(&words).unwrap();
        std::fs::remove_file(&path).unwrap();
        let read: Vec<_> =
            read.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let expected = [("Cookie", "a=b; c=d"), ("X-Key", "e:f"), ("Authorization", "Bearer x")];
        assert_eq!(read, expected);
        assert!(matches!(header_lines(&["secret".to_owned()]), Err(HeaderError::Form)));
        assert!(matches!(header_lines(&words[..1]), Err(HeaderError::File { .. })));
    }
}
