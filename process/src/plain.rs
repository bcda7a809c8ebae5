//! Escapes text from untrusted sources for display on a terminal.
//!
//! The result cannot control the terminal, and cannot imitate the program's own output.

use std::borrow::Cow;

/// Returns the text as one line. Control characters, including line breaks, are escaped.
#[must_use]
pub fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, is_control)
}

/// Returns the text with its line breaks. Other control characters are escaped.
#[must_use]
pub fn lines(text: &str) -> Cow<'_, str> {
    escaped(text, |character| character != '\n' && is_control(character))
}

/// Returns whether a character controls how other characters are displayed. This includes
/// characters that change the text direction.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, is_bad: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.chars().any(&is_bad) {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match is_bad(character) {
            true => plain.extend(character.escape_default()),
            false => plain.push(character),
        }
    }
    Cow::Owned(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_in_tables() {
        for (text, line, kept) in [
            ("http://é.example/x", "http://é.example/x", "http://é.example/x"),
            ("a\nb", "a\\nb", "a\nb"),
            ("a\u{1b}[2Jb\r", "a\\u{1b}[2Jb\\r", "a\\u{1b}[2Jb\\r"),
            ("a\u{202e}b\u{9b}", "a\\u{202e}b\\u{9b}", "a\\u{202e}b\\u{9b}"),
        ] {
            assert_eq!(one_line(text), line);
            assert_eq!(lines(text), kept);
        }
    }
}
