//! The options with which a viewer starts.

use std::net::Ipv4Addr;

use espalier_peer::app::{Consent, HeaderMap, HeaderName};
use espalier_peer::{AgentConfig, DeviceClass, PublicPort};
use espalier_process::BitRate;

use crate::failure::Failure;

/// The longest address of a stream, in bytes.
const MAX_SOURCE: usize = 2_800;
const NAMES: &str = "source, endpoints, channel, token, consent, device, metered, on_battery, upload, player, measure, port, map_port, ca, send_credentials_to";

pub(crate) struct Options {
    pub(crate) config: AgentConfig,
    pub(crate) consent: Consent,
    pub(crate) player: String,
    pub(crate) measures: bool,
}

impl Options {
    pub(crate) fn parse(pairs: &[(String, String)]) -> Result<Self, Failure> {
        let mut config = AgentConfig { upload_is_limited: false, ..AgentConfig::new("", "", "") };
        if cfg!(any(target_os = "android", target_os = "ios")) {
            config.profile.device = DeviceClass::Mobile;
        }
        let mut options =
            Self { config, consent: Consent::Off, player: "app".to_owned(), measures: true };
        for (name, value) in pairs {
            options
                .set(name, value)
                .map_err(|why| Failure::argument(format!("option `{name}`: {why}")))?;
        }
        let lacks =
            |wanted: &&str| !pairs.iter().any(|(name, value)| name == wanted && !value.is_empty());
        match ["source", "endpoints", "channel"].into_iter().find(lacks) {
            Some(name) => Err(Failure::argument(format!("option `{name}` is missing"))),
            None => Ok(options),
        }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        use Consent::{Off, Receive, Share};
        use DeviceClass::{Desktop, Mobile, Tv};
        let (config, is_on) =
            (&mut self.config, || one_of(value, &[("true", true), ("false", false)]));
        match name {
            "source" => config.source = Some(source(value)?),
            "endpoints" => {
                config.orchestrators =
                    value.replace(',', " ").split_whitespace().map(str::to_owned).collect();
            }
            "channel" => config.channel = value.to_owned(),
            "token" => config.token = value.to_owned(),
            "consent" => {
                self.consent =
                    one_of(value, &[("off", Off), ("receive", Receive), ("share", Share)])?
            }
            "device" => {
                config.profile.device =
                    one_of(value, &[("desktop", Desktop), ("tv", Tv), ("mobile", Mobile)])?
            }
            "metered" => config.profile.metered = is_on()?,
            "on_battery" => config.profile.on_battery = is_on()?,
            "upload" => {
                let rate = value.parse::<BitRate>().map_err(|it| it.to_string())?;
                (config.upload_bps, config.upload_is_limited) = (rate.bits_per_second(), true);
            }
            "player" => self.player = value.to_owned(),
            "measure" => self.measures = is_on()?,
            "port" => {
                let port: u16 = value.parse().map_err(|_| "must be a number up to 65535")?;
                config.listen = Some((Ipv4Addr::LOCALHOST, port).into());
            }
            "map_port" => config.port = is_on()?.then_some(PublicPort::Mapped),
            "ca" => config.authorities = Some(value.into()),
            "send_credentials_to" => {
                let origins = value.replace(',', " ");
                config.send_credentials_to =
                    origins.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
            }
            _ => return Err(format!("unknown; the options are {NAMES}")),
        }
        Ok(())
    }
}

/// Parses the headers that an app adds to its player's requests. An error shows no value, which may be secret.
pub(crate) fn headers(pairs: &[(String, String)]) -> Result<HeaderMap, Failure> {
    let parse = |(name, value): &(String, String)| {
        // Only the conversion from bytes accepts a value that is not ASCII.
        let header = name.parse::<HeaderName>().ok().zip(value.as_bytes().try_into().ok());
        header.ok_or_else(|| Failure::argument(format!("the header `{name}` is not valid")))
    };
    pairs.iter().map(parse).collect()
}

fn source(value: &str) -> Result<String, String> {
    let url = url::Url::parse(value).ok().filter(|it| matches!(it.scheme(), "http" | "https"));
    let url =
        String::from(url.ok_or("must be the http:// or https:// URL of a playlist or an MPD")?);
    if url.len() > MAX_SOURCE { Err(format!("is longer than {MAX_SOURCE} bytes")) } else { Ok(url) }
}

fn one_of<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value));
    chosen.map(|it| it.1).ok_or_else(|| {
        let names: Vec<_> = choices.iter().map(|it| it.0).collect();
        format!("{value:?} is none of {}", names.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_may_have_letters_beyond_ascii_but_no_line_break() {
        let of = |value: &str| headers(&[("X-Viewer".to_owned(), value.to_owned())]).ok();
        assert_eq!(of("Zoë").unwrap()["x-viewer"].as_bytes(), "Zoë".as_bytes());
        assert!(of("a\nb").is_none());
    }
}
