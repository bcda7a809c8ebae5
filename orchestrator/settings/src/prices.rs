//! Prices, and what some traffic costs with them.

use std::collections::BTreeSet;

use espalier_proto::v1;
use serde::{Deserialize, Serialize};

/// The bytes in a gigabyte, as CDNs count them.
pub const GIGABYTE: f64 = 1e9;
const MAX_PRICES: usize = 256;

/// What the delivery of a channel costs. Files and a channel's settings have it in this form; the
/// fields are those of `espalier.v1.Prices`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prices {
    /// The name or symbol of the currency.
    pub currency: String,
    cdn: Vec<CdnPrice>,
    /// What a gigabyte from a relay costs.
    #[serde(default)]
    pub relay_per_gb: f64,
    /// What a relay costs per hour.
    #[serde(default)]
    pub relay_per_hour: f64,
    /// What a node costs per hour.
    #[serde(default)]
    pub node_per_hour: f64,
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
        let of_cdn = self.cdn.iter().flat_map(|price| [price.from_gb, price.per_gb]);
        let mut numbers =
            of_cdn.chain([self.relay_per_gb, self.relay_per_hour, self.node_per_hour]);
        if let Some(wrong) = numbers.find(|number| !(0.0..1e15).contains(number)) {
            return Err(format!("{wrong} is neither a price nor a volume"));
        }
        for price in &mut self.cdn {
            price.countries =
                price.countries.iter().map(|country| country.to_uppercase()).collect();
        }
        self.check_regions().map(|()| self)
    }

    fn check_regions(&self) -> Result<(), String> {
        let others = BTreeSet::new();
        let regions: BTreeSet<_> =
            self.cdn.iter().map(|price| &price.countries).chain([&others]).collect();
        let mut seen = BTreeSet::new();
        for region in regions {
            let steps = self.steps(region);
            let name = region.first().map_or("all other countries", String::as_str);
            if steps.first().is_none_or(|step| step.from_gb > 0.0) {
                return Err(format!("`cdn` has no price from 0 GB on for {name}"));
            }
            if steps.windows(2).any(|pair| pair[0].from_gb == pair[1].from_gb) {
                return Err(format!("`cdn` has two prices with the same `from_gb` for {name}"));
            }
            for country in region {
                if country.len() != 2 || !country.bytes().all(|letter| letter.is_ascii_alphabetic())
                {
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
        let mut steps: Vec<_> =
            self.cdn.iter().filter(|price| price.countries == *region).collect();
        steps.sort_by(|one, other| one.from_gb.total_cmp(&other.from_gb));
        steps
    }

    /// Returns whether any price depends on the volume.
    pub fn has_steps(&self) -> bool {
        self.cdn.iter().any(|price| price.from_gb > 0.0)
    }

    /// Returns the first country of a country's region; empty for all other countries.
    pub fn region_of(&self, country: &str) -> &str {
        let own = self.cdn.iter().find(|price| price.countries.contains(country));
        own.and_then(|price| price.countries.first()).map_or("", String::as_str)
    }

    /// Returns what the CDN charges in a region. Each gigabyte has the price of the step that it is in.
    pub fn cdn_cost(&self, region: &str, bytes: f64) -> f64 {
        let own = self.cdn.iter().find(|price| price.countries.contains(region));
        let mut cost = 0.0;
        let mut volume = bytes / GIGABYTE;
        for step in
            self.steps(own.map_or(&BTreeSet::new(), |price| &price.countries)).into_iter().rev()
        {
            cost += (volume - step.from_gb).max(0.0) * step.per_gb;
            volume = volume.min(step.from_gb);
        }
        cost
    }
}

impl From<v1::Prices> for Prices {
    fn from(prices: v1::Prices) -> Self {
        let price = |price: v1::CdnPrice| CdnPrice {
            countries: price.countries.into_iter().collect(),
            from_gb: price.from_gb,
            per_gb: price.per_gb,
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
        let price = |price: CdnPrice| v1::CdnPrice {
            countries: price.countries.into_iter().collect(),
            from_gb: price.from_gb,
            per_gb: price.per_gb,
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
}
