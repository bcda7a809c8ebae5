//! Reads and checks the whole database when it is opened.
//!
//! It checks the checksum of every record, the contiguity of each log, and the sum of all checksums
//! against the stored one. It does not repair anything.

use std::collections::BTreeMap;

use crate::batch::Seal;
use crate::engine::{ReadError, Reader};
use crate::error::Damage;
use crate::key::{GroupId, Key, Kind};
use crate::record::{Decoded, RecordError, RunReader};
use crate::record_index::{RecordIndex, RecordIndexError};

/// The content of a database.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) records: RecordIndex,
    /// Index of the last purged entry, for each group with a purged log.
    pub(crate) purged: BTreeMap<GroupId, u64>,
}

/// Reads and checks the whole database.
pub(crate) fn load(reader: &dyn Reader) -> Result<Loaded, Damage> {
    let (mut loaded, mut seal) = (Loaded::default(), None);
    visit_records::<Damage>(reader, Key::HEADER, Key::LAST, |record| {
        if record.key.kind == Kind::Header {
            seal = Seal::from_bytes(&record.body);
        } else {
            loaded.add(&record)?;
        }
        Ok(true)
    })?;
    let seal = seal.ok_or_else(|| Damage::Record("the store's header is missing".into()))?;
    loaded.check(seal)?;
    Ok(loaded)
}

/// Calls `take` for all records between `from` and `to`, inclusive, in key order, until it returns
/// `false`.
pub(crate) fn visit_records<E: From<ReadError>>(
    reader: &dyn Reader,
    from: Key,
    to: Key,
    mut take: impl FnMut(Decoded) -> Result<bool, E>,
) -> Result<(), E> {
    let mut run = RunReader::default();
    let mut more = Ok(true);
    reader.visit(from, to, &mut |key, value| {
        more = match run.push(key, value) {
            Ok(Some(record)) => take(record),
            Ok(None) => Ok(true),
            Err(error) => Err(error.into()),
        };
        matches!(more, Ok(true))
    })?;
    if more? && let Some(last) = run.end()? {
        take(last)?;
    }
    Ok(())
}

impl Loaded {
    fn add(&mut self, record: &Decoded) -> Result<(), Damage> {
        let Key { kind, group, index, .. } = record.key;
        if kind == Kind::Purged {
            // The mark begins with the index, so the store can read it without Raft's types.
            let upto = record
                .body
                .first_chunk()
                .copied()
                .ok_or(ReadError::Record(record.key, RecordError::Short))?;
            self.purged.insert(group, u64::from_be_bytes(upto));
        }
        // The purge marks have already been read, because their keys sort before those of entries.
        let purged = self.purged.get(&group).is_some_and(|upto| index <= *upto);
        Ok(self.records.found(record, purged)?)
    }

    /// Compares the records with the stored seal, and each log with its purge mark.
    fn check(&mut self, seal: Seal) -> Result<(), Damage> {
        let found = self.records.seal().sum;
        if found != seal.sum {
            return Err(Damage::Altered { sealed: seal.sum, found });
        }
        self.records.found_seal(seal.sequence);
        for (group, upto) in &self.purged {
            let first = self.records.range(*group).map(|(first, _)| first);
            let expected = upto + 1;
            if let Some(found) = first.filter(|first| *first != expected) {
                let group = *group;
                return Err(RecordIndexError::NotContiguous { group, expected, found }.into());
            }
        }
        Ok(())
    }
}
