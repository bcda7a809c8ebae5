//! Reads TOML tables key by key, and collects all mistakes instead of stopping at the first.

use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;
use std::cell::RefCell;
use std::path::Path;

use toml::{Table, Value};

/// One mistake in a configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// The key with its sections, such as `limits.max_channels`.
    pub key: String,
    /// The description of the mistake, as the end of a sentence.
    pub problem: String,
}

/// All mistakes in a configuration file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigMistakes(pub Vec<Mistake>);

impl fmt::Display for ConfigMistakes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, mistake) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(formatter, "{separator}{}: {}", mistake.key, mistake.problem)?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigMistakes {}

/// A table from which each key is removed when it is read. The keys that remain at the end are
/// unknown.
pub struct Section<'a> {
    path: String,
    table: Table,
    /// The directory of the configuration file. Relative paths are relative to it.
    base: &'a Path,
    mistakes: &'a RefCell<Vec<Mistake>>,
}

impl<'a> Section<'a> {
    pub(super) fn root(table: Table, base: &'a Path, mistakes: &'a RefCell<Vec<Mistake>>) -> Self {
        Self { path: String::new(), table, base, mistakes }
    }

    /// Adds a mistake about one of this section's keys.
    pub fn mistake(&self, key: &str, problem: impl Into<String>) {
        self.mistakes
            .borrow_mut()
            .push(Mistake { key: self.path_of(key), problem: problem.into() });
    }

    /// Reads a string.
    pub fn text(&mut self, key: &str) -> Option<String> {
        let value = self.table.remove(key)?;
        self.as_text(key, value)
    }

    pub(super) fn required_text(&mut self, key: &str) -> Option<String> {
        if !self.table.contains_key(key) {
            self.mistake(key, "is missing");
        }
        self.text(key)
    }

    pub(super) fn texts(&mut self, key: &str) -> Vec<(String, String)> {
        let items = self.array(key);
        let numbered = items.into_iter().enumerate();
        numbered
            .filter_map(|(index, item)| {
                let name = format!("{key}[{index}]");
                let text = self.as_text(&name, item)?;
                Some((name, text))
            })
            .collect()
    }

    /// Reads a boolean. A missing key means `false`.
    pub fn flag(&mut self, key: &str) -> bool {
        match self.table.remove(key) {
            None => false,
            Some(Value::Boolean(flag)) => flag,
            Some(other) => {
                self.wrong_type(key, "true or false", &other);
                false
            }
        }
    }

    /// Reads an integer in a range.
    pub(super) fn number<T>(&mut self, key: &str, range: RangeInclusive<T>) -> Option<T>
    where
        T: TryFrom<i64> + PartialOrd + fmt::Display,
    {
        let value = self.table.remove(key)?;
        let Some(number) = value.as_integer() else {
            self.wrong_type(key, "a whole number", &value);
            return None;
        };
        let found = T::try_from(number).ok().filter(|number| range.contains(number));
        if found.is_none() {
            let (least, most) = range.into_inner();
            self.mistake(key, format!("{number} is not between {least} and {most}"));
        }
        found
    }

    /// Parses a text of this section. `expected` describes valid ones, as the end of a sentence.
    pub(super) fn parse<T: FromStr>(&self, key: &str, text: &str, expected: &str) -> Option<T> {
        let parsed = text.parse().ok();
        if parsed.is_none() {
            self.mistake(key, format!("`{text}` is not {expected}"));
        }
        parsed
    }

    /// Reads a file that this section names. `read` returns a description of what is wrong with it.
    pub(super) fn file<T>(
        &self,
        key: &str,
        path: &str,
        read: impl FnOnce(&Path) -> Result<T, String>,
    ) -> Option<T> {
        let read = read(&self.base.join(path));
        read.map_err(|problem| self.mistake(key, problem)).ok()
    }

    /// Reads a value of a type that describes its own form. Only its first mistake is found.
    pub fn deserialize<T: serde::de::DeserializeOwned>(&mut self, key: &str) -> Option<T> {
        let read: Result<T, toml::de::Error> = self.table.remove(key)?.try_into();
        read.map_err(|error| self.mistake(key, error.to_string().trim_end().replace('\n', " ")))
            .ok()
    }

    /// Reads a table.
    pub fn section(&mut self, key: &str) -> Option<Section<'a>> {
        let value = self.table.remove(key)?;
        self.as_section(key, value)
    }

    pub(super) fn sections(&mut self, key: &str) -> Vec<Section<'a>> {
        let items = self.array(key);
        let numbered = items.into_iter().enumerate();
        numbered
            .filter_map(|(index, item)| self.as_section(&format!("{key}[{index}]"), item))
            .collect()
    }

    fn array(&mut self, key: &str) -> Vec<Value> {
        let Some(value) = self.table.remove(key) else {
            return Vec::new();
        };
        if let Value::Array(items) = value {
            return items;
        }
        self.wrong_type(key, "a list", &value);
        Vec::new()
    }

    fn as_text(&self, key: &str, value: Value) -> Option<String> {
        if let Value::String(text) = value {
            return Some(text);
        }
        self.wrong_type(key, "a string in quotes", &value);
        None
    }

    fn as_section(&self, key: &str, value: Value) -> Option<Section<'a>> {
        let Value::Table(table) = value else {
            self.wrong_type(key, "a section", &value);
            return None;
        };
        Some(Section { path: self.path_of(key), table, base: self.base, mistakes: self.mistakes })
    }

    fn path_of(&self, key: &str) -> String {
        match self.path.as_str() {
            "" => key.to_owned(),
            path => format!("{path}.{key}"),
        }
    }

    fn wrong_type(&self, key: &str, expected: &str, found: &Value) {
        self.mistake(
            key,
            format!("expected {expected}, found a value of type {}", found.type_str()),
        );
    }
}

/// Reports the keys that nobody has read.
impl Drop for Section<'_> {
    fn drop(&mut self) {
        for key in self.table.keys() {
            self.mistake(key, "is not a key that espalier-orchestrator knows");
        }
    }
}
