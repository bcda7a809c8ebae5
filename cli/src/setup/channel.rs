//! The channel of a set-up, at this machine's node.

use std::path::Path;
use std::time::Duration;

use espalier_process::{Failure, OrFail as _};
use espalier_proto::v1;

use super::plan;
use super::site::Site;
use crate::channel::all;
use crate::connection::{Answer as _, Channels, ConnectionArgs};

/// The labels of the channels that this command creates, and of those that its pattern does.
const LABEL: &str = "espalier/setup";
const ON_DEMAND: &str = "espalier/on-demand";
/// How often to try a node that is starting, and the pause in between.
const ATTEMPTS: u32 = 120;
const PAUSE: Duration = Duration::from_millis(250);

/// Creates the channel, or gives the one of an earlier run its new URL. Returns whether it is public;
/// `None` if channels are created on demand.
pub(super) async fn publish(site: &Site) -> Result<Option<bool>, Failure> {
    let (mut api, known) = connect().await?;
    if site.pattern().is_some() {
        return Ok(None);
    }
    let (name, viewer_address_parts) =
        (format!("channels/{}", site.channel), site.viewer_address_parts.clone());
    let known = known.iter().find(|it| it.name == name);
    let mut paths = vec!["origin_uri".to_owned()];
    paths.extend(viewer_address_parts.first().map(|_| "policy.viewer_address_parts".to_owned()));
    let channel = Some(v1::Channel {
        name,
        origin_uri: site.source(),
        policy: Some(v1::Policy { public: Some(true), viewer_address_parts, ..Default::default() }),
        labels: [(LABEL.to_owned(), String::new())].into(),
        ..Default::default()
    });
    let answer = match known {
        None => {
            api.create_channel(v1::CreateChannelRequest {
                channel_id: site.channel.clone(),
                channel,
            })
            .await
        }
        Some(known) if known.labels.contains_key(LABEL) => {
            api.update_channel(v1::UpdateChannelRequest {
                channel,
                update_mask: Some(prost_types::FieldMask { paths }),
            })
            .await
        }
        Some(_) => {
            return Err(Failure::usage(format!("you already have a channel `{}`", site.channel))
                .next("choose another name with --channel"));
        }
    };
    Ok(Some(answer.or_refused("the channel was not set up")?.policy.is_some_and(|it| it.public())))
}

pub(super) async fn withdraw() -> Result<(), Failure> {
    let (mut api, known) = connect().await?;
    let has_own_patterns = plan::own_node()?.contains_key("on_demand");
    let is_ours = |it: &v1::Channel| {
        it.labels.contains_key(LABEL) || it.labels.contains_key(ON_DEMAND) && !has_own_patterns
    };
    for v1::Channel { name, .. } in known.into_iter().filter(is_ours) {
        let request = v1::DeleteChannelRequest { name, ..Default::default() };
        api.delete_channel(request).await.or_refused("a channel was not deleted")?;
    }
    Ok(())
}

/// Waits for the node, and lists its channels.
async fn connect() -> Result<(Channels, Vec<v1::Channel>), Failure> {
    for _ in 0..ATTEMPTS {
        if let Ok(connected) = attempt().await {
            return Ok(connected);
        }
        tokio::time::sleep(PAUSE).await;
    }
    attempt().await.map_err(|it| it.next("`journalctl -u espalier-orchestrator` says why"))
}

async fn attempt() -> Result<(Channels, Vec<v1::Channel>), Failure> {
    let own = plan::own_node()?;
    let data = own.get("data_dir").and_then(toml::Value::as_str).unwrap_or_default();
    let path = Path::new(plan::NODE).with_file_name(data).join("admin.token");
    let token =
        std::fs::read_to_string(&path).or_fail(format!("cannot read {}", path.display()))?;
    let endpoint = "http://127.0.0.1:7300".to_owned();
    let mut api = ConnectionArgs { endpoint, token: Some(token.trim().to_owned()), ca: None }
        .connect()
        .await?
        .channels();
    let known =
        all(&mut api, Default::default()).await.or_fail("the node does not list its channels")?;
    Ok((api, known))
}
