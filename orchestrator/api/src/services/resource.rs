//! Resource names: `channels/{channel}` and `channels/{channel}/cells/{number}`.

use espalier_orchestrator_core::{CellId, ChannelId};
use espalier_orchestrator_node::access::reaching;
use espalier_orchestrator_node::channels::ChannelError;
use espalier_orchestrator_node::channels::directory::Directory;
use espalier_orchestrator_node::registry::ChannelRecord;
use espalier_proto::convert::Faults;
use tonic::{Request, Status};

/// Parses the resource name of a channel.
///
/// # Errors
/// A violation of `field` if the name is invalid.
pub fn channel_id(field: &str, name: &str) -> Result<ChannelId, ChannelError> {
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
pub(crate) fn channel_or_cell(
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
pub(crate) fn cell_name(cell: &CellId) -> String {
    format!("channels/{}/cells/{}", cell.channel, cell.number)
}

/// Shortens a text for use in an error message.
pub fn short(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Returns the further channel that an optional field of a request names.
pub async fn named_in<T>(
    directory: &Directory,
    request: &Request<T>,
    field: &str,
    name: &str,
) -> Result<Option<ChannelRecord>, Status> {
    if name.is_empty() {
        return Ok(None);
    }
    let id = channel_id(field, name)?;
    reaching(request, &id)?;
    let channel = directory
        .find_anywhere(&id)
        .await?
        .ok_or_else(|| ChannelError::NotFound(id.to_string()))?;
    Ok(Some(channel.record.borrow().clone()))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn only_names_of_channels_are_parsed() {
        assert_eq!(channel_id("name", "channels/news").unwrap().as_str(), "news");
        let long = format!("channels/{}", "a".repeat(64));
        for wrong in
            ["", "news", "channels/", "channels/News", "channel/news", "channels/a/b", &long]
        {
            assert_matches!(channel_id("name", wrong), Err(ChannelError::Invalid(_)), "{wrong}");
        }
    }
}
