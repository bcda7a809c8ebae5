//! Resource names: `channels/{channel}` and `channels/{channel}/cells/{number}`.

use espalier_orchestrator_core::{CellId, ChannelId};

use crate::api::status::ChannelError;
use espalier_proto::convert::Faults;

/// Parses the resource name of a channel.
///
/// # Errors
/// A violation of `field` if the name is invalid.
pub(super) fn channel_id(field: &str, name: &str) -> Result<ChannelId, ChannelError> {
    let id = name.strip_prefix("channels/").and_then(|id| id.parse().ok());
    id.ok_or_else(|| {
        let problem = format!("is not a channel name such as channels/news: `{}`", short(name));
        ChannelError::Invalid(Faults::one(field, problem))
    })
}

/// Parses the resource name of a channel, or of one of its cells.
///
/// # Errors
/// A violation of `field` if the name is invalid.
pub(super) fn channel_or_cell(
    field: &str,
    name: &str,
) -> Result<(ChannelId, Option<u32>), ChannelError> {
    let cell = name
        .split_once("/cells/")
        .and_then(|(channel, number)| Some((channel, number.parse().ok()?)));
    let channel = channel_id(field, cell.map_or(name, |(channel, _)| channel))?;
    Ok((channel, cell.map(|(_, number)| number)))
}

/// Returns the resource name of a cell.
pub(super) fn cell_name(cell: &CellId) -> String {
    format!("channels/{}/cells/{}", cell.channel, cell.number)
}

/// Shortens a text for use in an error message.
pub(super) fn short(text: &str) -> String {
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_channels_are_parsed() {
        assert_eq!(channel_id("name", "channels/news").unwrap().as_str(), "news");
        let long = format!("channels/{}", "a".repeat(64));
        for wrong in
            ["", "news", "channels/", "channels/News", "channel/news", "channels/a/b", &long]
        {
            assert!(matches!(channel_id("name", wrong), Err(ChannelError::Invalid(_))), "{wrong}");
        }
    }
}
