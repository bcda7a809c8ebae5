//! Databases of IP addresses in MaxMind's format, for countries and autonomous systems.
//!
//! The node reads a database into memory when it starts. If an entry is missing or has an
//! unexpected form, the result is "unknown" and not an error: a stale or incomplete database must
//! not keep peers out.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use espalier_orchestrator_core::region_from;
use maxminddb::{LookupResult, MaxMindDbError, PathElement, Reader, WithinOptions};
use tokio::sync::OnceCell;

/// Where MaxMind, DB-IP, IPinfo and others have each value.
const COUNTRY: [&str; 4] =
    ["country.iso_code", "country_code", "country", "registered_country.iso_code"];
const SYSTEM: [&str; 4] =
    ["autonomous_system_number", "asn", "as_number", "traits.autonomous_system_number"];
const NAME: [&str; 5] = [
    "autonomous_system_organization",
    "as_name",
    "org",
    "name",
    "traits.autonomous_system_organization",
];
/// How many networks show what kind of values a database has.
const SAMPLE: usize = 1_000;

type Entry<'a> = LookupResult<'a, Vec<u8>>;

fn value<'a, T: serde::Deserialize<'a>>(entry: &Entry<'a>, path: &str) -> Option<T> {
    entry.decode_path(&path.split('.').map(PathElement::Key).collect::<Vec<_>>()).ok()?
}

fn country_in(entry: &Entry<'_>) -> Option<u16> {
    COUNTRY.iter().find_map(|path| {
        value::<&str>(entry, path).filter(|code| code.len() == 2).and_then(region_from)
    })
}

fn system_in(entry: &Entry<'_>) -> Option<u32> {
    SYSTEM.iter().find_map(|path| {
        value(entry, path)
            .or_else(|| value::<&str>(entry, path)?.trim_start_matches("AS").parse().ok())
    })
}

/// A database of IP addresses.
pub struct GeoDatabase(Reader<Vec<u8>>, OnceCell<HashMap<String, String>>);

impl core::fmt::Debug for GeoDatabase {
    fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let kind = &self.0.metadata().database_type;
        write!(formatter, "GeoDatabase({kind})")
    }
}

impl GeoDatabase {
    /// Reads a database into memory.
    ///
    /// # Errors
    /// If the file cannot be read or is not a database in this format.
    pub fn open(path: &Path) -> Result<Self, MaxMindDbError> {
        Reader::open_readfile(path).map(|reader| Self(reader, OnceCell::new()))
    }

    /// Returns the region code of the country that the address is in; 0 if unknown.
    pub fn country(&self, address: IpAddr) -> u16 {
        self.0.lookup(address).ok().and_then(|entry| country_in(&entry)).unwrap_or(0)
    }

    /// Returns the number of the autonomous system that announces the address; 0 if unknown.
    pub(crate) fn system(&self, address: IpAddr) -> u32 {
        self.0.lookup(address).ok().and_then(|entry| system_in(&entry)).unwrap_or(0)
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.0.networks(WithinOptions::default()).into_iter().flatten().map_while(Result::ok)
    }

    pub(crate) fn has_countries(&self) -> bool {
        self.entries().take(SAMPLE).any(|entry| country_in(&entry).is_some())
    }

    pub(crate) fn has_systems(&self) -> bool {
        self.entries().take(SAMPLE).any(|entry| system_in(&entry).is_some())
    }

    /// Returns the names of the autonomous systems, by keys such as `AS3320`. The first call reads the
    /// whole database.
    pub async fn names(self: &Arc<Self>) -> &HashMap<String, String> {
        let this = Arc::clone(self);
        let read = move || {
            let mut seen = HashSet::new();
            let named = |entry: Entry<'_>| {
                Some((
                    format!("AS{}", system_in(&entry)?),
                    NAME.iter().find_map(|path| value::<String>(&entry, path))?,
                ))
            };
            this.entries().filter(|entry| seen.insert(entry.offset())).filter_map(named).collect()
        };
        self.1
            .get_or_init(|| async { tokio::task::spawn_blocking(read).await.unwrap_or_default() })
            .await
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use ipnet::IpNet;

    use super::*;

    /// A value in a record of a test database.
    pub(crate) enum Value {
        Text(&'static str),
        Number(u32),
        Short(u16),
        Long(u64),
        /// An empty array.
        Nothing,
        Map(Vec<(&'static str, Value)>),
    }

    impl Value {
        fn encode(&self, out: &mut Vec<u8>) {
            let control = |kind: u8, length: usize| kind << 5 | u8::try_from(length).unwrap();
            match self {
                Self::Text(text) => {
                    assert!(text.len() < 29);
                    out.push(control(2, text.len()));
                    out.extend_from_slice(text.as_bytes());
                }
                Self::Number(number) => {
                    out.push(control(6, 4));
                    out.extend_from_slice(&number.to_be_bytes());
                }
                Self::Short(number) => {
                    out.push(control(5, 2));
                    out.extend_from_slice(&number.to_be_bytes());
                }
                // Types above 7 are extended types: a second byte contains the type minus 7.
                Self::Long(number) => {
                    out.extend_from_slice(&[control(0, 8), 2]);
                    out.extend_from_slice(&number.to_be_bytes());
                }
                Self::Nothing => out.extend_from_slice(&[control(0, 0), 4]),
                Self::Map(entries) => {
                    out.push(control(7, entries.len()));
                    for (key, value) in entries {
                        Self::Text(key).encode(out);
                        value.encode(out);
                    }
                }
            }
        }
    }

    /// Returns the bytes of a database with one record, for one IPv4 subnet.
    pub(crate) fn bytes(subnet: &str, record: &Value) -> Vec<u8> {
        let IpNet::V4(subnet) = subnet.parse().unwrap() else {
            panic!("{subnet} is no IPv4 subnet");
        };
        let depth = u32::from(subnet.prefix_len());
        let bits = u32::from(subnet.network());
        // The search tree has one node for each bit of the prefix. One branch leads to the next
        // node, the other to "not found".
        let nothing = depth;
        let found = depth + 16;
        let mut out = Vec::new();
        for level in 0..depth {
            let onwards = if level + 1 == depth { found } else { level + 1 };
            let one = bits >> (31 - level) & 1 == 1;
            let (left, right) = if one { (nothing, onwards) } else { (onwards, nothing) };
            for way in [left, right] {
                out.extend_from_slice(&way.to_be_bytes()[1..]);
            }
        }
        out.extend_from_slice(&[0; 16]);
        record.encode(&mut out);
        out.extend_from_slice(b"\xab\xcd\xefMaxMind.com");
        metadata(depth).encode(&mut out);
        out
    }

    fn metadata(nodes: u32) -> Value {
        Value::Map(vec![
            ("node_count", Value::Number(nodes)),
            ("record_size", Value::Short(24)),
            ("ip_version", Value::Short(4)),
            ("database_type", Value::Text("Test")),
            ("binary_format_major_version", Value::Short(2)),
            ("binary_format_minor_version", Value::Short(0)),
            ("build_epoch", Value::Long(1)),
            ("description", Value::Map(Vec::new())),
            ("languages", Value::Nothing),
        ])
    }

    pub(crate) fn database(subnet: &str, record: &Value) -> GeoDatabase {
        GeoDatabase(Reader::from_source(bytes(subnet, record)).unwrap(), OnceCell::new())
    }

    #[test]
    fn absent_or_malformed_locations_are_unknown() {
        let at = |text: &str| text.parse().unwrap();
        let country = |code| Value::Map(vec![("country", Value::Map(vec![("iso_code", code)]))]);
        let good = database("192.0.2.0/24", &country(Value::Text("de")));
        assert_eq!(good.country(at("192.0.2.7")), 83);
        assert_eq!(good.country(at("192.0.3.7")), 0);
        assert_eq!(good.country(at("2001:db8::1")), 0);
        assert_eq!(good.system(at("192.0.2.7")), 0);
        for odd in [Value::Text("1000"), Value::Text(""), Value::Number(7)] {
            let odd = database("192.0.2.0/24", &country(odd));
            assert_eq!(odd.country(at("192.0.2.7")), 0);
        }
        let number = Value::Map(vec![("autonomous_system_number", Value::Number(9))]);
        let systems = database("192.0.2.0/25", &number);
        assert_eq!(systems.system(at("192.0.2.127")), 9);
        assert_eq!(systems.system(at("192.0.2.128")), 0);
    }

    #[tokio::test]
    async fn the_layouts_of_other_makers_are_read() {
        let address = "192.0.2.7".parse().unwrap();
        for fields in [
            [("country", "DE"), ("asn", "AS9"), ("as_name", "Nine"), ("continent", "EU")],
            [("country", "Germany"), ("country_code", "DE"), ("asn", "9"), ("name", "Nine")],
        ] {
            let found = Arc::new(database(
                "192.0.2.0/24",
                &Value::Map(fields.map(|field| (field.0, Value::Text(field.1))).into()),
            ));
            assert_eq!((found.country(address), found.system(address)), (83, 9));
            assert_eq!(found.names().await["AS9"], "Nine");
            assert!(found.has_countries() && found.has_systems());
        }
        let other = database("192.0.2.0/24", &Value::Map(vec![("is_vpn", Value::Number(1))]));
        assert!(!other.has_countries() && !other.has_systems());
    }

    #[test]
    fn other_files_are_refused_and_damaged_databases_cause_no_panic() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("x.mmdb");
        assert!(GeoDatabase::open(&file).is_err());
        std::fs::write(&file, b"not a database").unwrap();
        assert!(GeoDatabase::open(&file).is_err());
        let number = Value::Map(vec![("autonomous_system_number", Value::Number(9))]);
        let whole = bytes("192.0.2.0/24", &number);
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 0xff;
            if let Ok(reader) = Reader::from_source(damaged) {
                GeoDatabase(reader, OnceCell::new()).system("192.0.2.7".parse().unwrap());
            }
        }
    }
}
