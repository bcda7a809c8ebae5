//! Decides whether a backup may be restored. A cluster that is in use refuses it, because it would
//! bring back what was deleted or revoked after the backup.
//!
//! The cluster is new until it has a channel. While a backup is being restored, and until something
//! is deleted or revoked, an interrupted restore can be repeated.

use espalier_orchestrator_core::state::{MetaOp, MetaState};

use super::{Registry, RegistryError};

/// The secret that contains the phase.
const NAME: &str = "restore";

/// What the cluster has recorded about restoring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A backup is being restored, or was restored and nothing was deleted or revoked since.
    Begun,
    /// Something was deleted or revoked.
    Ended,
}

impl Phase {
    fn text(self) -> &'static [u8] {
        match self {
            Self::Begun => b"begun",
            Self::Ended => b"ended",
        }
    }
}

impl Registry {
    fn phase_of_restore(&self, meta: &MetaState) -> Option<Phase> {
        let opened = self.sealer.open(NAME, meta.secrets().get(NAME)?).ok()?;
        let mut phases = [Phase::Begun, Phase::Ended].into_iter();
        phases.find(|phase| phase.text() == opened)
    }

    fn set_phase(&self, phase: Phase) -> Result<MetaOp, RegistryError> {
        let op = self.secret_op(NAME.to_owned(), phase.text());
        op.map_err(|error| RegistryError::Backup(error.to_string()))
    }

    /// Returns the operation that records the beginning of a restore.
    ///
    /// # Errors
    /// Returns an error when the cluster is in use.
    pub(super) fn begin_restore(&self, meta: &MetaState) -> Result<MetaOp, RegistryError> {
        let may_begin = match self.phase_of_restore(meta) {
            Some(Phase::Begun) => true,
            Some(Phase::Ended) => false,
            None => meta.channels().is_empty(),
        };
        match may_begin {
            true => self.set_phase(Phase::Begun),
            false => Err(in_use()),
        }
    }

    /// Returns an error unless a restore has begun.
    pub(super) fn expect_restore(&self, meta: &MetaState) -> Result<(), RegistryError> {
        match self.phase_of_restore(meta) {
            Some(Phase::Begun) => Ok(()),
            Some(Phase::Ended) | None => Err(in_use()),
        }
    }

    /// Returns the operation after which no backup can be restored, unless it was made before.
    /// Whatever deletes or revokes something has to apply it first.
    pub(super) fn end_restores(&self, meta: &MetaState) -> Result<Option<MetaOp>, RegistryError> {
        let is_known = self.phase_of_restore(meta) == Some(Phase::Ended);
        (!is_known).then(|| self.set_phase(Phase::Ended)).transpose()
    }
}

fn in_use() -> RegistryError {
    RegistryError::Backup(
        "this cluster is in use: a backup can only be restored into a new cluster, because it would bring back what was \
         deleted and revoked since"
            .to_owned(),
    )
}
