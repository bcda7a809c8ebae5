//! Predicts the effect of another policy on a channel. The prediction uses a copy of the channel's
//! records and runs on a separate thread, one at a time, so that it does not delay other work.
//!
//! In a divided channel it uses the largest cell, and scales its counts to the whole audience.

use std::collections::BTreeSet;

use espalier_orchestrator_core::state::CellState;
use espalier_orchestrator_core::{PlanFigures, Policy, Share, WhatIf, what_if};
use espalier_orchestrator_node::channels::directory::Channel;
use espalier_orchestrator_node::owner::cell::HandleError;
use espalier_proto::v1;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// Predicts the effect of a policy on a channel that this node owns, and then releases `turn`.
pub(super) async fn predict(
    turn: OwnedSemaphorePermit,
    channel: &Channel,
    policy: Policy,
) -> Result<v1::PlanChannelResponse, Status> {
    let cells = channel.cells.all();
    let sizes = cells.iter().map(|cell| (channel.viewers_in(cell.id.number) as u64, cell));
    let all: u64 = sizes.clone().map(|(viewers, _)| viewers).sum();
    let (viewers, cell) = sizes.rev().max_by_key(|size| size.0).ok_or(HandleError::NoOwner)?;
    let share = Share::new([(None, viewers, all)]);
    // Only a cell's owner knows which of its peers have no session.
    let nodes = match cell.actor() {
        Ok(actor) => actor.trees().await?.nodes,
        Err(_elsewhere) => Vec::new(),
    };
    let absent: BTreeSet<_> =
        nodes.iter().filter(|node| !node.session).map(|node| node.peer).collect();
    let records = channel.cell_states().read(cell.id.number, CellState::clone);
    let records = records.ok_or(HandleError::NoOwner)?;
    let current = Policy::validate(&channel.record.borrow().policy);
    let current = current.unwrap_or_else(|_| records.policy().clone());
    let trial = tokio::task::spawn_blocking(move || {
        // The permit must be held until the prediction ends, even if the caller has cancelled
        // the call.
        let _turn = turn;
        what_if(&records, &absent, current.for_cell(&share), policy.for_cell(&share))
    });
    let plan = trial.await.map_err(|error| {
        tracing::error!(%error, "the effect of a policy could not be predicted");
        Status::internal("the effect of the policy could not be predicted")
    })?;
    Ok(plan_out(&plan.scaled(viewers, all)))
}

fn plan_out(plan: &WhatIf) -> v1::PlanChannelResponse {
    v1::PlanChannelResponse {
        now: Some(figures_out(&plan.now)),
        then: Some(figures_out(&plan.then)),
        moves: plan.moves,
        peers_moved: plan.peers_moved,
        takes: prost_types::Duration::try_from(plan.takes).ok(),
        settled: plan.settled,
    }
}

fn figures_out(figures: &PlanFigures) -> v1::PlanFigures {
    v1::PlanFigures {
        peers: figures.peers,
        roots: figures.roots,
        max_depth: figures.max_depth,
        mean_depth: f64::from(figures.mean_depth_permille) / 1000.0,
        offload: f64::from(figures.offload_permille) / 1000.0,
    }
}
