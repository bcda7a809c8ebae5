//! What the owner of a channel's cell 0 does for the whole channel. It is the shell of [`Division`],
//! which adds and closes cells, and of [`Totals`], for which it exchanges figures with the owners of
//! the other cells.
//!
//! Viewers do not depend on it: without it, gateways keep using the cells that exist.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use espalier_orchestrator_core::channel::{Division, Resident, Totals, place};
use espalier_orchestrator_core::owner::OwnerEvent;
use espalier_orchestrator_core::state::{CELLS_FORMAT, CellState, CellTable, Places, SITES_FORMAT};
use espalier_orchestrator_core::{NodeId, Share, Summary};
use espalier_proto::cluster::v1 as wire;
use espalier_proto::cluster::v1::cell_service_client::CellServiceClient;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::directory::{Channel, User};
use crate::owner::cell::CellHandle;
use crate::owner::ownership::MAX_ANSWER;

/// The pause between two plans of the cells.
const PLAN_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between two placements of offices and relays, for each viewer. A placement reads them all.
const PAUSE_PER_VIEWER: Duration = Duration::from_micros(25);
/// The pause between two exchanges of figures, and what each cell adds to it.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE_PER_CELL: Duration = Duration::from_millis(1);
/// The shortest time between two new shares. Each makes a cell plan its roots again.
const SHARE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a page waits for the owner to say whether the origin is full, and how long the answer counts.
const FULLNESS_TIMEOUT: Duration = Duration::from_millis(100);
const FULLNESS_LIFETIME: Duration = Duration::from_millis(500);

/// Adds and closes the channel's cells, until the actor of cell 0 has ended.
pub(crate) async fn divide(channel: Arc<Channel>, first: CellHandle) {
    let mut division = Division::new(channel.cell_size);
    let begun = Instant::now();
    let mut summary = first.watch();
    let mut reading = None;
    let mut placed = begun;
    loop {
        let peers = summary.borrow_and_update().audience.peers;
        // The planner needs the tracks, also if all sessions are at other nodes.
        if (peers > 0) != reading.is_some() {
            reading = (peers > 0).then(|| channel.demand.count(User::Viewer));
        }
        let table = Arc::clone(&channel.cells.table.borrow());
        let states = channel.cell_states();
        let mut next = division
            .plan(&table, &states, begun.elapsed())
            .unwrap_or_else(|| CellTable { revision: table.revision + 1, ..(*table).clone() });
        if !next.is_divided() {
            next.places = Places::default();
        } else if states.registry.format() >= SITES_FORMAT
            && placed.elapsed() >= PAUSE_PER_VIEWER * peers
        {
            next.places = places(&channel, next.clone()).await.unwrap_or(next.places);
            placed = Instant::now();
        }
        if (&next.cells, &next.places) != (&table.cells, &table.places)
            && states.registry.format() >= CELLS_FORMAT
            && let Err(error) = Box::pin(states.set_table(next)).await
        {
            tracing::debug!(channel = %channel.id, %error, "the channel's cells are not changed yet");
        }
        sleep(PLAN_INTERVAL).await;
        let is_small =
            !channel.cells.table.borrow().is_divided() && peers < channel.cell_size.0 / 8;
        if is_small && summary.changed().await.is_err() {
            return;
        }
    }
}

/// Places the offices and relays of all cells, on a thread that may block.
async fn places(channel: &Arc<Channel>, table: CellTable) -> Option<Places> {
    let channel = Arc::clone(channel);
    let placed = tokio::task::spawn_blocking(move || {
        let states = channel.cell_states();
        let residents = |cell| Some(Resident::all_in(cell, &states.read(cell, CellState::clone)?));
        let residents = table.cells.iter().filter_map(|cell| residents(cell.number));
        place(&table, channel.cell_size, residents.flatten().collect())
    });
    placed.await.ok()
}

/// Tells the actor of cell 0 the figures of all other cells, and every cell its share of the budgets,
/// until the actor has ended.
pub(crate) async fn add_up(channel: Arc<Channel>, first: CellHandle) {
    let mut table = channel.cells.table.subscribe();
    let mut totals = Totals::default();
    while table.wait_for(|table| table.is_divided()).await.is_ok() {
        if Box::pin(add_up_while_divided(&channel, &first, &mut totals)).await.is_none() {
            return;
        }
    }
}

async fn add_up_while_divided(
    channel: &Channel,
    first: &CellHandle,
    totals: &mut Totals,
) -> Option<()> {
    let mut shares = BTreeMap::new();
    let mut next_shares = Instant::now();
    loop {
        for (number, summary) in exchange(channel, &core::mem::take(&mut shares)).await {
            totals.update(number, summary);
        }
        let table = Arc::clone(&channel.cells.table.borrow());
        totals.retain(&table);
        let own = first.set_other_cells(totals.sum()).await.ok()?;
        if next_shares <= Instant::now() || !table.is_divided() {
            next_shares = Instant::now() + SHARE_INTERVAL;
            shares = totals.shares(&own);
            first.send(OwnerEvent::Share(shares.remove(&0).unwrap_or_default())).await.ok()?;
        }
        if !table.is_divided() {
            return Some(());
        }
        let cells = u32::try_from(table.cells.len()).unwrap_or(u32::MAX);
        sleep(EXCHANGE_INTERVAL + PAUSE_PER_CELL * cells).await;
    }
}

/// Sends the shares to the owners of the cells, and returns the figures of those that answer.
async fn exchange(channel: &Channel, shares: &BTreeMap<u32, Share>) -> Vec<(u32, Summary)> {
    let ownership = &channel.ownership;
    let shards: BTreeSet<_> = channel.cells.all().iter().map(|cell| cell.shard()).collect();
    let owners = shards.into_iter().filter_map(|shard| *ownership.owner(shard).borrow());
    let owners: BTreeSet<NodeId> = owners.collect();
    let ask = async |node: NodeId| match node == ownership.this() {
        true => Some(exchange_here(channel, shares)),
        false => exchange_with(ownership.transport(node)?, channel, shares).await,
    };
    // The cells of a node that does not answer count with their previous figures.
    let limit = ownership.timing().answer();
    let answers = join_all(owners.into_iter().map(|node| timeout(limit, ask(node))));
    answers.await.into_iter().filter_map(|answer| answer.ok().flatten()).flatten().collect()
}

/// Returns whether the channel's origin is full. A node that does not own the channel asks the owner.
pub async fn is_origin_full(channel: &Channel) -> bool {
    if let Ok(actor) = channel.actor() {
        return actor.watch().borrow().is_origin_full;
    }
    let mut known = channel.origin_full.lock().await;
    if known.is_none_or(|(at, _)| at.elapsed() > FULLNESS_LIFETIME) {
        let asked = async {
            let owner = (*channel.ownership.owner(channel.shard()).borrow())?;
            let first = BTreeMap::from([(0, Share::default())]);
            exchange_with(channel.ownership.transport(owner)?, channel, &first).await
        };
        let cells = timeout(FULLNESS_TIMEOUT, Box::pin(asked)).await.ok().flatten();
        *known =
            Some((Instant::now(), cells.iter().flatten().any(|(_, view)| view.is_origin_full)));
    }
    known.is_some_and(|(_, is_full)| is_full)
}

/// Cell 0 takes no share from others. A request that names it gets the whole channel's figures instead.
fn exchange_here(channel: &Channel, shares: &BTreeMap<u32, Share>) -> Vec<(u32, Summary)> {
    if shares.contains_key(&0) {
        return Vec::from_iter(channel.actor().map(|actor| (0, actor.watch().borrow().clone())));
    }
    let mut summaries = Vec::new();
    for cell in channel.cells.all().iter().filter(|cell| cell.id.number > 0) {
        let Ok(actor) = cell.actor() else { continue };
        if let Some(share) = shares.get(&cell.id.number) {
            // An actor that is busy gets its share the next time.
            let _busy = actor.try_send(OwnerEvent::Share(share.clone()));
        }
        let summary = actor.watch().borrow().clone();
        // Otherwise the actor has not published its figures yet.
        if summary.stripes > 0 {
            summaries.push((cell.id.number, summary));
        }
    }
    summaries
}

async fn exchange_with(
    node: tonic::transport::Channel,
    channel: &Channel,
    shares: &BTreeMap<u32, Share>,
) -> Option<Vec<(u32, Summary)>> {
    let request = wire::CellShares { channel: channel.id.to_string(), shares: encode(shares) };
    let mut client = CellServiceClient::new(node).max_decoding_message_size(MAX_ANSWER);
    let answer = client.exchange_figures(request).await.ok()?;
    Some(decode(answer.into_inner().summaries).into_iter().collect())
}

/// Passes the shares from the owner of cell 0 to the cells at this node, and returns their figures.
pub fn answer_exchange(channel: &Channel, shares: BTreeMap<u32, Vec<u8>>) -> wire::CellSummaries {
    let summaries = exchange_here(channel, &decode(shares)).into_iter().collect();
    wire::CellSummaries { summaries: encode(&summaries) }
}

fn encode<T: serde::Serialize>(cells: &BTreeMap<u32, T>) -> BTreeMap<u32, Vec<u8>> {
    let each = cells.iter().map(|(number, value)| Some((*number, serde_json::to_vec(value).ok()?)));
    each.flatten().collect()
}

/// Leaves out what cannot be read, because it is from a newer release.
fn decode<T: serde::de::DeserializeOwned>(cells: BTreeMap<u32, Vec<u8>>) -> BTreeMap<u32, T> {
    let read = |(number, json): (u32, Vec<u8>)| Some((number, serde_json::from_slice(&json).ok()?));
    cells.into_iter().filter_map(read).collect()
}
