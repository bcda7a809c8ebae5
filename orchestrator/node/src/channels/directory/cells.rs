//! The cells of a channel at this node. Every node accepts sessions for every cell, and runs the
//! actors of those whose shards it leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use espalier_orchestrator_core::gateway::EndReason;
use espalier_orchestrator_core::state::{CellPhase, CellTable, Party, incarnation_of_cell};
use espalier_orchestrator_core::{CellId, PeerId, SessionOpened, ShardId};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Channel, LocalShard};
use crate::gateway::ShardGateway;
use crate::lock;
use crate::owner::cell::{CellHandle, HandleError};

/// A cell at this node.
pub struct LocalCell {
    /// The cell's channel and number.
    pub id: CellId,
    /// Tells this cell from earlier ones with the same id.
    pub incarnation: u64,
    /// Cancelled when the cell's viewers have to move to other cells.
    pub closing: CancellationToken,
    shard: Arc<LocalShard>,
}

/// The cells of a channel at this node.
#[derive(Default)]
pub struct Cells {
    /// The list, as far as this node has applied it.
    pub table: watch::Sender<Arc<CellTable>>,
    /// Changes with the places in the list, which is rarer. Every session waits for it.
    places: watch::Sender<()>,
    /// Contains at least the cells of the list, unless the channel is starting or has ended.
    local: Mutex<BTreeMap<u32, Arc<LocalCell>>>,
}

impl LocalCell {
    /// Returns the gateway that holds the cell's sessions at this node.
    pub fn gateway(&self) -> &Arc<ShardGateway> {
        &self.shard.gateway
    }

    /// Returns the shard that stores the cell.
    pub fn shard(&self) -> ShardId {
        self.shard.owner.shard()
    }

    /// Returns the cell's actor.
    ///
    /// # Errors
    /// Returns an error when this node does not own the cell.
    pub fn actor(&self) -> Result<CellHandle, HandleError> {
        self.shard.owner.actor(&self.id)
    }

    /// Ends the cell's sessions here, and its actor. With `deleted`, the actor first tells the
    /// gateways that the channel is deleted.
    pub(super) async fn end(&self, deleted: bool) {
        self.gateway().end(&self.id, EndReason::Stopped);
        self.shard.owner.remove(&self.id, deleted).await;
    }
}

impl Cells {
    pub fn get(&self, number: u32) -> Option<Arc<LocalCell>> {
        lock(&self.local).get(&number).cloned()
    }

    /// Returns all cells, ordered by number.
    pub fn all(&self) -> Vec<Arc<LocalCell>> {
        lock(&self.local).values().cloned().collect()
    }

    /// Returns the cell for a viewer: see [`CellTable::cell_for`].
    pub fn choose(&self, opened: &SessionOpened, previous: Option<u32>) -> Option<Arc<LocalCell>> {
        let table = self.table.borrow();
        let locality = &opened.profile.locality;
        // A guest that reloads returns to the cell that remembers its network.
        let network = Some(locality.network()).filter(|network| opened.is_guest && *network != 0);
        let party = Party::of(opened.peer, opened.role, locality);
        let lot = network.map_or(opened.peer, PeerId);
        self.get(
            table
                .place_of(opened.peer, party)
                .unwrap_or_else(|| table.choose(lot, locality, previous)),
        )
    }

    /// Waits until a peer's place is in another cell than this one.
    pub(crate) async fn placed_elsewhere(
        &self,
        peer: PeerId,
        party: Option<Party>,
        cell: &LocalCell,
    ) -> Option<()> {
        let mut places = self.places.subscribe();
        while self.table.borrow().place_of(peer, party).is_none_or(|place| place == cell.id.number)
        {
            places.changed().await.ok()?;
        }
        Some(())
    }

    /// Adds a cell, and lets the gateway accept sessions for it.
    pub(super) fn add(&self, channel: &Channel, number: u32, shard: &Arc<LocalShard>) -> CellId {
        let id = channel.id.cell(number);
        shard.gateway.add(&id);
        let cell = LocalCell {
            id: id.clone(),
            incarnation: incarnation_of_cell(channel.record.borrow().incarnation, number),
            closing: CancellationToken::new(),
            shard: Arc::clone(shard),
        };
        lock(&self.local).insert(number, Arc::new(cell));
        id
    }
}

impl Channel {
    /// Starts and ends cells so that they match a new list. `shard_of` finds the shard of a cell.
    pub(super) async fn follow_cells<'a>(
        self: &Arc<Self>,
        table: Arc<CellTable>,
        shard_of: impl Fn(u32) -> Option<&'a Arc<LocalShard>>,
    ) {
        let new = table.cells.iter().filter(|cell| self.cells.get(cell.number).is_none());
        let new: Vec<_> =
            new.filter_map(|cell| Some((cell.number, shard_of(cell.number)?))).collect();
        let new: Vec<_> = new
            .into_iter()
            .map(|(number, shard)| (self.cells.add(self, number, shard), shard))
            .collect();
        let before = self.cells.table.send_replace(Arc::clone(&table));
        self.cells.places.send_if_modified(|()| before.places.cells != table.places.cells);
        for (id, shard) in new {
            shard.owner.add(id, Arc::<Self>::clone(self)).await;
        }
        for cell in self.cells.all() {
            match table.cell(cell.id.number).map(|known| known.phase) {
                Some(CellPhase::Closing) => cell.closing.cancel(),
                Some(CellPhase::Starting | CellPhase::Open | CellPhase::Full) => {}
                None => {
                    lock(&self.cells.local).remove(&cell.id.number);
                    cell.end(false).await;
                }
            }
        }
    }
}
