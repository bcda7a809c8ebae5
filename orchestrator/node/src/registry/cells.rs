//! Reads and changes the list of a channel's cells, and reads the cells' states in all shards.

use espalier_orchestrator_core::channel::{CellMembers, Resident};
use espalier_orchestrator_core::state::{
    CellState, CellTable, MetaState, ShardOp, ShardState, incarnation_of_cell, shard_of_cell,
};
use espalier_orchestrator_core::{CellId, ChannelId, Locality, ShardId};

use super::{Registry, RegistryError};

/// The states of one channel's cells, as far as this node has applied them.
pub struct CellStates<'a> {
    pub(crate) registry: &'a Registry,
    pub(crate) channel: &'a ChannelId,
    pub(crate) incarnation: u64,
    /// The channel's own shard.
    pub(crate) home: ShardId,
}

impl CellStates<'_> {
    /// Returns what `read` finds in a cell's state; `None` if the cell has none.
    pub fn read<T>(&self, number: u32, read: impl FnOnce(&CellState) -> T) -> Option<T> {
        let shard = shard_of_cell(self.home, number, self.registry.cluster.identity().shards);
        let incarnation = incarnation_of_cell(self.incarnation, number);
        self.registry.group(shard).ok()?.read(|_, shard| {
            let state = shard.cell(&self.channel.cell(number));
            state.filter(|state| state.incarnation() == incarnation).map(read)
        })
    }

    /// Replaces the list of cells by its next revision.
    ///
    /// # Errors
    /// Returns an error when this node does not lead the channel's shard, or the list has changed.
    pub(crate) async fn set_table(&self, cells: CellTable) -> Result<(), RegistryError> {
        let channel = self.channel.clone();
        let incarnation = self.incarnation;
        let set = ShardOp::set_cells(channel, incarnation, cells);
        Ok(self.registry.cluster.change_shard(self.home, vec![set]).await?)
    }
}

impl CellMembers for CellStates<'_> {
    fn count(&self, cell: u32) -> Option<u32> {
        self.read(cell, |state| u32::try_from(state.peer_count()).unwrap_or(u32::MAX))
    }

    fn viewers(&self, cell: u32) -> Vec<(Locality, u32)> {
        let state = self.read(cell, CellState::clone);
        let residents = state.iter().flat_map(|state| Resident::all_in(cell, state));
        residents.filter_map(|resident| resident.as_viewer()).collect()
    }
}

impl Registry {
    /// Returns the cells other than a cell 0 that have a state in a shard, with their incarnations.
    pub(crate) fn further_cells(&self, shard: ShardId) -> Vec<(CellId, u64)> {
        let list = |state: &ShardState| {
            state.further_cells().map(|(id, cell)| (id.clone(), cell.incarnation())).collect()
        };
        self.group(shard).map_or_else(|_| Vec::new(), |group| group.read(|_, state| list(state)))
    }

    /// Deletes the state of a cell, unless its channel has it. The state of this node may lack a new
    /// cell, so this asks the leaders.
    ///
    /// # Errors
    /// Returns an error when this node does not lead the cell's shard, or a leader does not answer.
    pub(crate) async fn delete_if_closed(
        &self,
        shard: ShardId,
        (cell, incarnation): (CellId, u64),
    ) -> Result<(), RegistryError> {
        let home = |meta: MetaState| meta.channels().get(&cell.channel).map(|known| known.shard);
        if let Some(home) = home(self.current_meta().await?) {
            let state = self.cluster.current_shard(self.group(home)?).await?;
            if state
                .channel(&cell.channel)
                .is_some_and(|channel| channel.has_cell(cell.number, incarnation))
            {
                return Ok(());
            }
        }
        let delete = ShardOp::DeleteCell { cell, incarnation };
        Ok(self.cluster.change_shard(shard, vec![delete]).await?)
    }
}
