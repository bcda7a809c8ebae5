//! Prices, and what some traffic costs with them.

use std::collections::{BTreeMap, BTreeSet};

use espalier_proto::v1;
use serde::{Deserialize, Serialize};

const GIGABYTE: f64 = 1e9;
const MAX_PRICES: usize = 256;

/// What the delivery of a channel costs. Files and a channel's settings have it in this form; the
/// fields are those of `espalier.v1.Prices`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prices {
    currency: String,
    cdn: Vec<CdnPrice>,
    #[serde(default)]
    relay_per_gb: f64,
    #[serde(default)]
    relay_per_hour: f64,
    #[serde(default)]
    node_per_hour: f64,
}

/// Prices are only kept after [`Prices::checked`], so all their numbers are finite.
impl Eq for Prices {}

/// One step of the CDN's price in a region.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CdnPrice {
    #[serde(default)]
    countries: BTreeSet<String>,
    #[serde(default)]
    from_gb: f64,
    per_gb: f64,
}

/// What is paid for.
#[derive(Debug, Default)]
pub(crate) struct Volumes<'a> {
    /// The bytes by country that the CDN would have sent without the trees.
    pub(crate) alone: Vec<(&'a str, f64)>,
    /// Those that it did send.
    pub(crate) cdn: Vec<(&'a str, f64)>,
    pub(crate) relay_bytes: f64,
    pub(crate) relay_hours: f64,
    pub(crate) node_hours: f64,
}

impl Prices {
    /// Returns the prices with their countries in upper case.
    ///
    /// # Errors
    /// What is wrong with them, as a sentence.
    pub fn checked(mut self) -> Result<Self, String> {
        if !(1..=8).contains(&self.currency.chars().count())
            || self.currency.contains(char::is_control)
        {
            return Err("`currency` must have 1 to 8 characters, such as \"USD\"".to_owned());
        }
        if self.cdn.len() > MAX_PRICES {
            return Err(format!("`cdn` has more than {MAX_PRICES} prices"));
        }
        let of_cdn = self.cdn.iter().flat_map(|it| [it.from_gb, it.per_gb]);
        let mut numbers =
            of_cdn.chain([self.relay_per_gb, self.relay_per_hour, self.node_per_hour]);
        if let Some(wrong) = numbers.find(|it| !(0.0..1e15).contains(it)) {
            return Err(format!("{wrong} is neither a price nor a volume"));
        }
        for price in &mut self.cdn {
            price.countries = price.countries.iter().map(|it| it.to_uppercase()).collect();
        }
        self.check_regions().map(|()| self)
    }

    fn check_regions(&self) -> Result<(), String> {
        let others = BTreeSet::new();
        let regions: BTreeSet<_> =
            self.cdn.iter().map(|it| &it.countries).chain([&others]).collect();
        let mut seen = BTreeSet::new();
        for region in regions {
            let steps = self.steps(region);
            let name = region.first().map_or("all other countries", String::as_str);
            if steps.first().is_none_or(|it| it.from_gb > 0.0) {
                return Err(format!("`cdn` has no price from 0 GB on for {name}"));
            }
            if steps.windows(2).any(|pair| pair[0].from_gb == pair[1].from_gb) {
                return Err(format!("`cdn` has two prices with the same `from_gb` for {name}"));
            }
            for country in region {
                if country.len() != 2 || !country.bytes().all(|it| it.is_ascii_alphabetic()) {
                    return Err(format!("`{country}` is not the code of a country, such as DE"));
                }
                if !seen.insert(country) {
                    return Err(format!(
                        "{country} is in two regions: give all prices of a region the same `countries`"
                    ));
                }
            }
        }
        Ok(())
    }

    fn steps(&self, region: &BTreeSet<String>) -> Vec<&CdnPrice> {
        let mut steps: Vec<_> = self.cdn.iter().filter(|it| it.countries == *region).collect();
        steps.sort_by(|one, other| one.from_gb.total_cmp(&other.from_gb));
        steps
    }

    /// Returns what the CDN charges. Each gigabyte has the price of the step that it is in.
    fn cdn_cost(&self, bytes: &[(&str, f64)]) -> f64 {
        let others = BTreeSet::new();
        let mut regions = BTreeMap::<_, f64>::new();
        for (country, bytes) in bytes {
            let own = self.cdn.iter().find(|it| it.countries.contains(*country));
            *regions.entry(own.map_or(&others, |it| &it.countries)).or_default() +=
                bytes / GIGABYTE;
        }
        let mut cost = 0.0;
        for (region, mut volume) in regions {
            for step in self.steps(region).into_iter().rev() {
                cost += (volume - step.from_gb).max(0.0) * step.per_gb;
                volume = volume.min(step.from_gb);
            }
        }
        cost
    }

    pub(crate) fn money(&self, volumes: &Volumes<'_>) -> v1::Money {
        let (cdn_alone, cdn) = (self.cdn_cost(&volumes.alone), self.cdn_cost(&volumes.cdn));
        let relays = volumes.relay_bytes / GIGABYTE * self.relay_per_gb
            + volumes.relay_hours * self.relay_per_hour;
        let nodes = volumes.node_hours * self.node_per_hour;
        v1::Money {
            currency: self.currency.clone(),
            cdn_alone,
            cdn,
            relays,
            nodes,
            saved: cdn_alone - cdn - relays - nodes,
        }
    }
}

impl From<v1::Prices> for Prices {
    fn from(prices: v1::Prices) -> Self {
        let price = |it: v1::CdnPrice| CdnPrice {
            countries: it.countries.into_iter().collect(),
            from_gb: it.from_gb,
            per_gb: it.per_gb,
        };
        Self {
            currency: prices.currency,
            cdn: prices.cdn.into_iter().map(price).collect(),
            relay_per_gb: prices.relay_per_gb,
            relay_per_hour: prices.relay_per_hour,
            node_per_hour: prices.node_per_hour,
        }
    }
}

impl From<Prices> for v1::Prices {
    fn from(prices: Prices) -> Self {
        let price = |it: CdnPrice| v1::CdnPrice {
            countries: it.countries.into_iter().collect(),
            from_gb: it.from_gb,
            per_gb: it.per_gb,
        };
        Self {
            currency: prices.currency,
            cdn: prices.cdn.into_iter().map(price).collect(),
            relay_per_gb: prices.relay_per_gb,
            relay_per_hour: prices.relay_per_hour,
            node_per_hour: prices.node_per_hour,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prices(rest: &str) -> Result<Prices, String> {
        let parsed: Prices = toml::from_str(&format!("currency = 'EUR'\n{rest}")).unwrap();
        parsed.checked()
    }

    #[test]
    fn mistakes_are_named() {
        for (text, words) in [
            ("cdn = []", "all other countries"),
            ("cdn = [{ per_gb = nan }]", "NaN"),
            ("cdn = [{ per_gb = -1 }]", "-1"),
            ("cdn = [{ per_gb = 1 }, { per_gb = 2 }]", "same `from_gb`"),
            (
                "cdn = [{ per_gb = 1 }, { per_gb = 1, countries = ['DE'], from_gb = 5 }]",
                "0 GB on for DE",
            ),
            ("cdn = [{ per_gb = 1 }, { per_gb = 1, countries = ['Germany'] }]", "GERMANY"),
            (
                "cdn = [{ per_gb = 1 }, { per_gb = 1, countries = ['DE'] }, { per_gb = 1, countries = ['de', 'FR'] }]",
                "two regions",
            ),
        ] {
            let problem = prices(text).unwrap_err();
            assert!(problem.contains(words), "{text}: {problem}");
        }
    }

    #[test]
    fn each_region_climbs_its_own_steps() {
        let prices = prices(
            "relay_per_gb = 0.5\nrelay_per_hour = 2\nnode_per_hour = 3\n\
             cdn = [{ per_gb = 1, from_gb = 10, countries = ['FR', 'de'] }, { per_gb = 4 }, \
             { per_gb = 2, countries = ['DE', 'FR'] }]",
        );
        let money = prices.unwrap().money(&Volumes {
            alone: vec![("DE", 8e9), ("FR", 8e9), ("US", 5e9), ("", 5e9)],
            cdn: vec![("DE", 4e9), ("US", 1e9)],
            relay_bytes: 4e9,
            relay_hours: 1.0,
            node_hours: 2.0,
        });
        let figures = [money.cdn_alone, money.cdn, money.relays, money.nodes, money.saved];
        assert_eq!(figures, [20.0 + 6.0 + 40.0, 12.0, 4.0, 6.0, 44.0]);
    }
}
