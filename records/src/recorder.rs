//! Collects the rows of one node, writes them to its store, and merges them into hours.
//!
//! Invariant: a row is written under one name, however often the attempt is repeated. Recent files
//! are deleted only after their hour is in the store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use espalier_proto::v1::Measurement;
use hmac::{Hmac, Mac as _};
use sha2::Sha256;

use crate::batch::Batch;
use crate::experiment::Experiment;
use crate::file::{FileError, FileWriter, Reading, owner_of, read};
use crate::file_name::FileName;
use crate::rows::{Edge, Row, Table, Viewing};
use crate::store::{LATEST, Store, StoreError};
use crate::times::{DAY, HOUR, floor};
use crate::viewer::{ParentChange, Source, Viewer};

/// The most rows that wait in memory until the next flush.
const MAX_PENDING_ROWS: usize = 1_000_000;
/// The most bytes of files that wait for a store that fails.
const MAX_UNSENT_BYTES: usize = 256 << 20;
/// The rows of a row group in a merged hour. They are in memory at once.
const GROUP_ROWS: usize = 400_000;

/// The records of one node.
#[derive(Debug)]
pub struct Recorder {
    store: Store,
    node: u64,
    run: u32,
    key: Hmac<Sha256>,
    pending: Mutex<Pending>,
    /// Its holder is the only one that writes to the store.
    files: tokio::sync::Mutex<Files>,
}

#[derive(Debug, Default)]
struct Pending {
    /// By channel and owner.
    channels: BTreeMap<(String, u64), BTreeMap<Table, Batch>>,
    rows: usize,
    dropped: usize,
}

#[derive(Debug, Default)]
struct Files {
    unsent: VecDeque<(FileName, Bytes)>,
    number: u64,
    /// The hour of new files. It does not follow a clock that is put back.
    hour: i64,
}

impl Recorder {
    /// Creates a recorder. `run` is a random number. All nodes must have the same `key`, from which
    /// the ids of sessions are derived.
    pub fn new(store: Store, node: u64, run: u32, key: &[u8; 32]) -> Self {
        Self {
            store,
            node,
            run,
            key: Hmac::new_from_slice(key).expect("invariant: HMAC takes keys of any length"),
            pending: Mutex::default(),
            files: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Records a minute of a viewer, and its session if this was the last minute.
    pub fn measured(
        &self,
        viewer: &Viewer,
        measured: &Measurement,
        now: i64,
        experiment: Option<&Experiment>,
    ) {
        let end = now - i64::from(measured.ago_ms);
        let add = |table, row: Viewing<'_>| {
            let session = self.session_id(&viewer.channel, viewer.id, row.time);
            self.add(table, viewer, &Viewing { session, ..row });
        };
        let minute = viewer.row(measured.before.unwrap_or_default(), measured, end, experiment);
        if now - end > HOUR {
            return;
        }
        // After a computer has slept, its row may begin earlier than readers look.
        let time = minute.time.max(floor(now - LATEST / 4 * 3, 1000));
        if minute.duration_ms + minute.bytes_from_cdn + minute.bytes_from_peers > 0 {
            add(Table::Minutes, Viewing { time, ..minute });
        }
        if measured.last {
            add(Table::Sessions, viewer.row(Default::default(), measured, end, experiment));
        }
    }

    /// Records the source of a stripe.
    pub fn parent(&self, viewer: &Viewer, change: ParentChange<'_>, time: i64) {
        let id = |id| self.session_id(&viewer.channel, id, time);
        let (source, parent) = match change.source {
            Source::None => ("none", None),
            Source::Cdn => ("cdn", None),
            Source::Peer(parent) => ("peer", Some(id(parent))),
        };
        let edge = Edge {
            channel: &viewer.channel,
            time,
            session: id(viewer.id),
            connected: change.connected,
            track: change.track,
            stripe: change.stripe.into(),
            source,
            parent,
            changed: change.changed,
        };
        self.add(Table::Edges, viewer, &edge);
    }

    /// Returns an id that is new each day. It has 53 bits, so that JavaScript reads it exactly.
    fn session_id(&self, channel: &str, id: u64, time: i64) -> i64 {
        let hash = (self.key.clone())
            .chain_update(b"espalier.records.v1\0")
            .chain_update(floor(time, DAY).to_be_bytes())
            .chain_update(id.to_be_bytes())
            .chain_update(channel)
            .finalize()
            .into_bytes();
        (u64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default()) >> 11) as i64
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, table: Table, viewer: &Viewer, row: &impl Row) {
        let mut pending = self.pending();
        if pending.rows == MAX_PENDING_ROWS {
            pending.dropped += 1;
            return;
        }
        pending.rows += 1;
        let tables = pending.channels.entry((viewer.channel.clone(), viewer.owner)).or_default();
        row.append_to(tables.entry(table).or_insert_with(|| Batch::new(table)));
    }

    /// Writes all rows that wait. It may be cancelled.
    ///
    /// # Errors
    /// If the store fails. The next call tries the same files again.
    pub async fn flush(&self, now: i64) -> Result<(), StoreError> {
        let mut files = self.files.lock().await;
        files.hour = files.hour.max(floor(now, HOUR));
        let pending = std::mem::take(&mut *self.pending());
        if pending.dropped > 0 {
            tracing::warn!(rows = pending.dropped, "records were dropped, because too many waited");
        }
        for (channel, tables) in pending.channels {
            for batch in tables.values() {
                self.enqueue(&mut files, &channel, batch);
            }
        }
        while let Some((name, content)) = files.unsent.front() {
            self.store.put(name, content.clone()).await?;
            files.unsent.pop_front();
        }
        Ok(())
    }

    fn enqueue(&self, files: &mut Files, (channel, owner): &(String, u64), batch: &Batch) {
        files.number += 1;
        let name = FileName {
            table: batch.table,
            channel: channel.to_owned(),
            hour: files.hour,
            node: self.node,
            // The files of two owners are not merged.
            run: self.run ^ u32::try_from(owner % u64::from(u32::MAX)).unwrap_or(0),
            number: Some(files.number),
        };
        let waiting: usize = files.unsent.iter().map(|(_, content)| content.len()).sum();
        let encoded = FileWriter::new(batch.table, *owner).and_then(|mut file| {
            file.write(batch)?;
            file.finish()
        });
        match encoded {
            Ok(content) if waiting < MAX_UNSENT_BYTES => files.unsent.push_back((name, content)),
            Ok(_) => {
                tracing::warn!(%name, "records were dropped, because the store fails for too long")
            }
            Err(error) => tracing::error!(%name, %error, "records cannot be encoded"),
        }
    }

    /// Merges this node's hours that are over, also those of its earlier runs.
    ///
    /// # Errors
    /// If the store fails. The next call continues.
    pub async fn tidy(&self, now: i64) -> Result<(), StoreError> {
        // After a flush, this node writes no recent file of an earlier hour.
        self.flush(now).await?;
        for table in Table::ALL {
            let kept = BTreeSet::from_iter(self.store.list_after(table.name(), "").await?);
            let is_due = |name: &&FileName| {
                name.node == self.node && name.number.is_some() && name.hour + HOUR <= now
            };
            let due: Vec<&FileName> = kept.iter().filter(is_due).collect();
            for pieces in due.chunk_by(|one, next| one.merged() == next.merged()) {
                let hour = pieces[0].merged();
                if kept.contains(&hour) || self.merge(&hour, pieces).await? {
                    for piece in pieces {
                        self.store.delete(piece).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Writes an hour. Returns false if a piece is damaged; the pieces then stay as they are.
    async fn merge(&self, hour: &FileName, pieces: &[&FileName]) -> Result<bool, StoreError> {
        let mut contents = Vec::new();
        for piece in pieces {
            contents.push(self.store.get(piece).await?);
        }
        let table = hour.table;
        match tokio::task::spawn_blocking(move || merged(table, contents)).await {
            Ok(Ok(content)) => {
                let _turn = self.files.lock().await;
                self.store.put(hour, content).await.map(|()| true)
            }
            failed => {
                tracing::warn!(%hour, ?failed, "an hour of records cannot be merged");
                Ok(false)
            }
        }
    }
}

fn merged(table: Table, contents: Vec<Bytes>) -> Result<Bytes, FileError> {
    let owner = contents.first().cloned().map_or(Ok(0), owner_of)?;
    let mut file = FileWriter::new(table, owner)?;
    let mut rows = Batch::new(table);
    let last = contents.len().saturating_sub(1);
    for (index, content) in contents.into_iter().enumerate() {
        read(content, &mut rows)?;
        if rows.rows() >= GROUP_ROWS || index == last {
            file.write(&std::mem::replace(&mut rows, Batch::new(table)))?;
        }
    }
    file.finish()
}

/// A batch collects all rows.
impl Reading for Batch {
    fn table(&self) -> Table {
        self.table
    }

    fn needs(&self, _column: &str) -> bool {
        true
    }

    fn add(&mut self, rows: &Batch) {
        self.append(rows);
    }
}
