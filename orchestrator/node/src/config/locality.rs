//! The `[locality]` section: how a node determines the location of its peers.

use std::sync::Arc;

use espalier_orchestrator_core::{SiteRule, SiteTable, region_from};
use ipnet::IpNet;

use super::geo::GeoDatabase;
use super::reader::Section;

const SUBNET: &str = "a subnet such as 203.0.113.0/24";

/// How a node determines the location of its peers.
#[derive(Debug, Clone, Default)]
pub struct LocalityConfig {
    /// The sites of subnets. The rules in a channel's policy take precedence.
    pub sites: SiteTable,
    /// The subnets of trusted proxies, which name the client in `x-forwarded-for`.
    pub proxies: Vec<IpNet>,
    /// Finds the country of an address.
    pub countries: Option<Arc<GeoDatabase>>,
    /// Finds its autonomous system.
    pub systems: Option<Arc<GeoDatabase>>,
    /// The region of this node, or 0. A peer without a known region is assigned to it if the peer's
    /// round-trip time is short.
    pub region: u16,
}

pub(super) fn read(mut section: Section<'_>) -> LocalityConfig {
    let mut countries = database(&mut section, "country_database");
    let mut systems = database(&mut section, "asn_database");
    // The files have each other's keys.
    if countries.iter().all(|database| database.has_systems() && !database.has_countries())
        && systems.iter().all(|database| database.has_countries() && !database.has_systems())
    {
        std::mem::swap(&mut countries, &mut systems);
    }
    let own = region(&mut section);
    let proxies = section.texts("proxies");
    let proxies =
        proxies.iter().filter_map(|(key, text)| section.parse(key, text, SUBNET)).collect();
    let rules: Vec<_> = section.sections("sites").into_iter().filter_map(site).collect();
    LocalityConfig {
        sites: SiteTable::new(&rules),
        proxies,
        countries,
        systems,
        region: own.unwrap_or(0),
    }
}

fn database(section: &mut Section<'_>, key: &str) -> Option<Arc<GeoDatabase>> {
    let path = section.text(key)?;
    section.file(key, &path, |path| match GeoDatabase::open(path) {
        Ok(database) => Ok(Arc::new(database)),
        Err(error) => Err(format!("cannot use {}: {error}", path.display())),
    })
}

fn site(mut section: Section<'_>) -> Option<SiteRule> {
    let text = section.required_text("subnet");
    let subnet = text.and_then(|text| section.parse("subnet", &text, SUBNET));
    let site = section.number("site", 1..=u32::MAX).unwrap_or(0);
    if site == 0 {
        section.mistake("site", "is missing");
    }
    let region = region(&mut section);
    Some(SiteRule { subnet: subnet?, site, region: region? })
}

fn region(section: &mut Section<'_>) -> Option<u16> {
    let text = section.text("region").unwrap_or_default();
    let known = region_from(&text);
    if known.is_none() {
        let problem = format!(
            "`{text}` is neither a country code such as DE nor a number from 1000 to 65535"
        );
        section.mistake("region", problem);
    }
    known
}

#[cfg(test)]
mod tests {
    use std::fs;

    use espalier_orchestrator_core::region_from;

    use super::super::NodeConfig;
    use super::super::geo::tests::{Value, bytes};

    #[test]
    fn everything_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let record = Value::Map(vec![("autonomous_system_number", Value::Number(9))]);
        fs::write(dir.path().join("asn.mmdb"), bytes("192.0.2.0/24", &record)).unwrap();
        let text = "data_dir = \"d\"\n[locality]\nregion = \"FR\"\nasn_database = \"asn.mmdb\"\n\
                    proxies = [\"10.0.0.0/8\"]\n[[locality.sites]]\nsubnet = \"192.0.2.0/24\"\n\
                    site = 3\nregion = \"DE\"";
        let config = NodeConfig::from_toml(text, dir.path()).unwrap().locality;
        let address = "192.0.2.9".parse().unwrap();
        assert_eq!(config.sites.find(address).unwrap().site, 3);
        assert_eq!(config.systems.unwrap().system(address), 9);
        assert_eq!(config.proxies.len(), 1);
        assert_eq!(Some(config.region), region_from("FR"));
        assert!(config.countries.is_none());
    }

    #[test]
    fn every_mistake_is_named() {
        let text = "data_dir = \"d\"\n[locality]\ncountry_database = \"none.mmdb\"\n\
                    proxies = [\"10.0.0.0/8\", \"x\"]\nfoo = 1\n[[locality.sites]]\n\
                    subnet = \"y\"\nregion = \"Europe\"";
        let dir = tempfile::tempdir().unwrap();
        let mistakes = NodeConfig::from_toml(text, dir.path()).unwrap_err();
        let mut keys: Vec<_> = mistakes.0.iter().map(|mistake| mistake.key.as_str()).collect();
        keys.sort_unstable();
        let expected = [
            "locality.country_database",
            "locality.foo",
            "locality.proxies[1]",
            "locality.sites[0].region",
            "locality.sites[0].site",
            "locality.sites[0].subnet",
        ];
        assert_eq!(keys, expected, "{mistakes}");
    }
}
