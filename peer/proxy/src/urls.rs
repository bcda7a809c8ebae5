//! Splits URLs into fields, and compares them. `web/client/src/players/urls.ts` does the same.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use regex::Regex;

const MAX_PARSED: usize = 1_024;

/// Folders and the words of the file name are counted from the end, so a token that only one of two
/// URLs has does not move the others. Fields sort in the order of the URL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Host,
    Folder(i32),
    /// A word, or the number at its end.
    Word {
        at: i32,
        is_number: bool,
    },
    Parameter(String),
}

type Fields = BTreeMap<Field, String>;

/// A field in which two URLs differ. A missing field is empty.
pub(crate) struct Difference {
    pub(crate) field: Field,
    pub(crate) own: String,
    pub(crate) other: String,
}

impl Field {
    /// Returns whether both are the same field, or the text and the number of the same word.
    pub(crate) fn belongs_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Word { at, .. }, Self::Word { at: other, .. }) => at == other,
            _ => self == other,
        }
    }
}

impl Difference {
    /// Compares the two values, if both are numbers.
    pub(crate) fn order(&self) -> Option<Ordering> {
        Some(self.own.parse::<u128>().ok()?.cmp(&self.other.parse().ok()?))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Urls {
    /// What is removed before URLs are compared: the policy's `viewer_address_parts`.
    ignored: Vec<Regex>,
    parsed: RefCell<BTreeMap<String, Arc<Fields>>>,
}

impl Urls {
    pub(crate) fn ignoring(expressions: &[String]) -> Self {
        let ignored = expressions.iter().filter_map(|it| Regex::new(it).ok()).collect();
        Self { ignored, ..Self::default() }
    }

    pub(crate) fn ignores_the_same(&self, other: &Self) -> bool {
        self.ignored.iter().map(Regex::as_str).eq(other.ignored.iter().map(Regex::as_str))
    }

    pub(crate) fn differences(&self, own: &str, other: &str) -> Vec<Difference> {
        let (ours, theirs) = (self.fields(own), self.fields(other));
        let all = ours.keys().chain(theirs.keys().filter(|it| !ours.contains_key(it)));
        all.filter_map(|field| {
            let [own, other] = [&ours, &theirs].map(|it| it.get(field).map_or("", String::as_str));
            (own != other).then(|| Difference {
                field: field.clone(),
                own: own.into(),
                other: other.into(),
            })
        })
        .collect()
    }

    fn fields(&self, url: &str) -> Arc<Fields> {
        let mut parsed = self.parsed.borrow_mut();
        if parsed.len() >= MAX_PARSED {
            parsed.clear();
        }
        let remove = |text: String, part: &Regex| part.replace_all(&text, "").into_owned();
        let parse = || Arc::new(fields(&self.ignored.iter().fold(url.to_owned(), remove)));
        Arc::clone(parsed.entry(url.to_owned()).or_insert_with(parse))
    }
}

fn fields(url: &str) -> Fields {
    let ((path, query), host) = (split(url), server(url));
    let mut fields = Fields::from([(Field::Host, host.to_owned())]);
    let mut folders =
        path.get(host.len()..).unwrap_or_default().rsplit('/').filter(|it| !it.is_empty());
    let (mut name, mut at) = (folders.next().unwrap_or_default(), 0);
    fields.extend((1..).zip(folders).map(|(at, it): (i32, _)| (Field::Folder(-at), it.to_owned())));
    while !name.is_empty() {
        let (rest, word) = name.split_at(name.rfind(|it| "-_.,;:=~!+@".contains(it)).unwrap_or(0));
        let digits = word.bytes().rev().take(20).take_while(u8::is_ascii_digit).count();
        let (text, number) = word.split_at(word.len() - digits);
        fields.insert(Field::Word { at, is_number: false }, text.to_owned());
        fields.insert(Field::Word { at, is_number: true }, number.to_owned());
        (name, at) = (rest, at - 1);
    }
    for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
        // A parameter without a value, such as a bare token, is itself the value.
        let (name, value) = if value.is_empty() { (value, name) } else { (name, value) };
        let field = fields.entry(Field::Parameter(name.into()));
        field.and_modify(|it| it.extend(["&", &value])).or_insert_with(|| value.into());
    }
    fields
}

/// Returns the scheme, host and port of a URI.
#[must_use]
pub fn server(uri: &str) -> &str {
    let host = uri.find("://").map_or(0, |at| at + 3);
    let end = uri[host..].find(['/', '?', '#']);
    end.map_or(uri, |end| &uri[..host + end])
}

/// Returns a URL up to its query, and the query without the player's state (CMCD, CTA-5004).
pub(crate) fn split(url: &str) -> (&str, String) {
    let url = url.split('#').next().unwrap_or(url);
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    (path, query.split('&').filter(|it| !it.starts_with("CMCD=")).collect::<Vec<_>>().join("&"))
}

/// Returns the file name at the end of a URL's path.
pub(crate) fn file_name(url: &str) -> &str {
    let path = url.split(['?', '#']).next().unwrap_or(url);
    path.rsplit('/').next().unwrap_or(path)
}

/// Appends parameters to a URL's query.
pub(crate) fn with_query(url: &str, query: &str) -> String {
    if query.is_empty() {
        return url.to_owned();
    }
    let url = url.split('#').next().unwrap_or(url);
    format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' })
}

/// Returns the URL that differs from `url` as `to` does from `from`. There is none unless `url` and
/// `from` differ only in numbers and in the query, because anything else may be an ad.
pub(crate) fn by_analogy(url: &str, from: &str, to: &str) -> Option<String> {
    let [(path, query), (from, from_query), (to, to_query)] = [url, from, to].map(split);
    let shared = from.bytes().rev().zip(to.bytes().rev()).take_while(|(a, b)| a == b).count();
    let rest = path.strip_prefix(from.get(..from.len() - shared)?)?;
    let own = format!("{}{rest}", to.get(..to.len() - shared)?);
    let [one, other] = [path, from].map(|it| it.replace(|it: char| it.is_ascii_digit(), ""));
    (one == other)
        .then(|| with_query(&own, if from_query == to_query { &query } else { &to_query }))
}
