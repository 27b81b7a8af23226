//! Outcomes on disk, one record per log entry. Startup reads only the last record; older ones are read when a retried proposal needs them.
//! Startup time and memory therefore do not depend on how many outcomes are kept.

use crate::StoreError;
use crate::history::database::History;
use crate::history::layout;
use crate::history::record::{Damage, unseal_coded};
use bytes::Bytes;
use eventstore::{OutcomePosition, OutcomeRecord, ProposalId};
use seams::{Order, Range, Reader};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops;
use uuid::Uuid;

/// A read of the oldest outcomes ends once it has this many records or outcomes.
const CHUNK_RECORDS: usize = 512;
const CHUNK_OUTCOMES: u64 = 2_048;

/// The outcomes of one entry, or a single outcome in the legacy format.
#[derive(Debug)]
pub(crate) struct Record {
    pub key: Bytes,
    /// Never empty; the sequence numbers are consecutive.
    pub outcomes: Vec<OutcomeRecord>,
}

impl Record {
    fn read(history: &History, key: Bytes, value: &Bytes) -> Result<Self, StoreError> {
        let first = layout::last_number(&key).unwrap_or_default();
        let outcomes = if layout::is_legacy_outcome(&key) {
            unseal_coded(&key, value).map(|record| vec![record])
        } else {
            unseal_coded::<Vec<OutcomeRecord>>(&key, value)
        };
        let outcomes = outcomes.map_err(|damage| corrupt(history, first, damage))?;
        if outcomes.is_empty() {
            return Err(corrupt(history, first, "record is empty"));
        }
        let gapless = (first..)
            .zip(&outcomes)
            .all(|(number, record)| record.sequence == number);
        if !gapless {
            let damage = Damage::Invalid("the sequence numbers do not match the key");
            return Err(corrupt(history, first, damage));
        }
        Ok(Self { key, outcomes })
    }

    fn first(&self) -> u64 {
        self.outcomes[0].sequence
    }

    pub fn last(&self) -> OutcomePosition {
        let last = &self.outcomes[self.outcomes.len() - 1];
        OutcomePosition {
            sequence: last.sequence,
            index: last.index,
        }
    }
}

fn corrupt(history: &History, sequence: u64, why: impl Display) -> StoreError {
    history.corrupt(format_args!("outcome {sequence}"), why)
}

fn missing(history: &History, sequence: u64) -> StoreError {
    corrupt(history, sequence, "record is missing")
}

fn records<'a>(
    history: &'a History,
    reader: &'a (impl Reader + ?Sized),
    range: Range,
    order: Order,
) -> Result<impl Iterator<Item = Result<Record, StoreError>> + 'a, StoreError> {
    let pairs = reader.iterate(&range, order)?;
    Ok(pairs.map(|pair| {
        let (key, value) = pair?;
        Record::read(history, key, &value)
    }))
}

/// The records that start before sequence number `end`, newest first.
fn below<'a>(
    history: &'a History,
    reader: &'a (impl Reader + ?Sized),
    end: u64,
) -> Result<impl Iterator<Item = Result<Record, StoreError>> + 'a, StoreError> {
    let per_entry = records(history, reader, layout::outcomes_to(end), Order::Descending)?;
    let legacy = records(
        history,
        reader,
        layout::legacy_outcomes(0, Some(end)),
        Order::Descending,
    )?;
    Ok(per_entry.chain(legacy))
}

/// The sequence numbers of the retained outcomes. `oldest` comes from the metadata, and is 0 until an outcome has expired.
pub(crate) fn retained_sequences(
    history: &History,
    reader: &(impl Reader + ?Sized),
    oldest: u64,
) -> Result<ops::Range<u64>, StoreError> {
    let last = below(history, reader, u64::MAX)?.next().transpose()?;
    let next = last.map_or(1, |record| record.last().sequence + 1);
    // Sequence numbers start at 1.
    let oldest = oldest.max(1);
    if next < oldest {
        return Err(missing(history, oldest));
    }
    Ok(oldest..next)
}

/// Reads one chunk of records in order, starting with the record that contains the first of `sequences`.
pub(crate) fn oldest(
    history: &History,
    sequences: ops::Range<u64>,
) -> Result<Vec<Record>, StoreError> {
    let (disk, from) = (&*history.disk, sequences.start);
    let legacy = records(
        history,
        disk,
        layout::legacy_outcomes(from, None),
        Order::Ascending,
    )?;
    // `from` may be in the middle of a record.
    let first = history.disk.scan(
        &layout::outcomes_to(from.saturating_add(1)),
        Order::Descending,
        1,
    )?;
    let first = first.first().and_then(|(key, _)| layout::last_number(key));
    let per_entry = layout::outcomes_from(first.unwrap_or(from));
    let per_entry = records(history, disk, per_entry, Order::Ascending)?;
    let (mut oldest, mut expected) = (Vec::new(), from);
    for record in legacy.chain(per_entry) {
        let record = record?;
        let (first, last) = (record.first(), record.last().sequence);
        if last < from {
            continue;
        }
        if first.max(from) != expected {
            return Err(missing(history, expected));
        }
        expected = last + 1;
        oldest.push(record);
        if oldest.len() >= CHUNK_RECORDS || expected - from >= CHUNK_OUTCOMES {
            break;
        }
    }
    if expected < sequences.end && oldest.len() < CHUNK_RECORDS && expected - from < CHUNK_OUTCOMES
    {
        return Err(missing(history, expected));
    }
    Ok(oldest)
}

/// Outcomes read from disk for the cache.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// In ascending order.
    pub outcomes: Vec<OutcomeRecord>,
    /// An upper bound on the log indexes of the outcomes that were not loaded.
    pub uncached_up_to: u64,
}

/// Loads the outcomes in `sequences` whose log index is above `first_sent`.
pub(crate) fn load(
    history: &History,
    reader: &(impl Reader + ?Sized),
    sequences: ops::Range<u64>,
    first_sent: u64,
) -> Result<Loaded, StoreError> {
    let mut loaded = Loaded::default();
    let mut expected = sequences.end;
    for record in below(history, reader, sequences.end)? {
        if expected == sequences.start {
            break;
        }
        let record = record?;
        if record.last().sequence + 1 < expected {
            return Err(missing(history, expected - 1));
        }
        let wanted = |record: &OutcomeRecord| {
            sequences.contains(&record.sequence) && record.sequence < expected
        };
        let outcomes: Vec<OutcomeRecord> = record.outcomes.into_iter().filter(wanted).collect();
        let (Some(first), Some(last)) = (outcomes.first(), outcomes.last()) else {
            break;
        };
        if last.index <= first_sent {
            loaded.uncached_up_to = last.index;
            loaded.outcomes.reverse();
            return Ok(loaded);
        }
        expected = first.sequence;
        loaded.outcomes.extend(outcomes.into_iter().rev());
    }
    if expected > sequences.start {
        return Err(missing(history, expected - 1));
    }
    loaded.outcomes.reverse();
    Ok(loaded)
}

/// The outcomes of all attempts of the matching requests, searching `sequences` back to the log index `first_sent`. Outcomes that
/// expire during the search are skipped.
pub(crate) fn of_requests(
    history: &History,
    sequences: ops::Range<u64>,
    first_sent: u64,
    is_wanted: impl Fn(&Uuid) -> bool,
) -> Result<BTreeMap<ProposalId, OutcomeRecord>, StoreError> {
    let mut found = BTreeMap::new();
    for record in below(history, &*history.disk, sequences.end)? {
        let record = record?;
        let last = record.last();
        if last.sequence < sequences.start || last.index <= first_sent {
            break;
        }
        let wanted = |record: &OutcomeRecord| is_wanted(&record.id.uuid);
        found.extend(
            record
                .outcomes
                .into_iter()
                .filter(wanted)
                .map(|record| (record.id, record)),
        );
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoreConfig;
    use crate::history::record::seal_coded;
    use eventstore::Outcome;
    use raft_storage::FileDirectory;
    use seams::{Batch, Directory, Synced};
    use std::collections::BTreeSet;
    use std::sync::Arc;

    type Numbers = &'static [u64];

    fn outcome(sequence: u64) -> OutcomeRecord {
        OutcomeRecord {
            sequence,
            index: 10 * sequence,
            id: ProposalId {
                uuid: Uuid::from_u128(sequence.into()),
                attempt: 0,
            },
            outcome: Outcome::Accepted {
                first: sequence,
                last: sequence,
            },
        }
    }

    /// A database with legacy single-outcome records and per-entry records.
    fn history(folder: &tempfile::TempDir, legacy: Numbers, entries: &[Numbers]) -> History {
        let directory = FileDirectory::open(folder.path()).unwrap();
        let disk = directory
            .open("state", &StoreConfig::default().disk)
            .unwrap();
        let mut batch = Batch::new();
        for number in legacy {
            let key = layout::legacy_outcomes(*number, None).from;
            let value = seal_coded(&key, &outcome(*number));
            batch.put(key, value);
        }
        for entry in entries {
            let key = layout::outcomes(entry[0]);
            let entry: Vec<OutcomeRecord> = entry.iter().map(|number| outcome(*number)).collect();
            let value = seal_coded(&key, &entry);
            batch.put(key, value);
        }
        disk.write(batch, Synced::No).unwrap();
        History {
            disk,
            name: "state".into(),
            damages: Arc::default(),
            last_unpacked: Arc::default(),
            renewals_horizon: Arc::default(),
        }
    }

    type Case = (
        Numbers,
        &'static [Numbers],
        ops::Range<u64>,
        u64,
        Result<(Numbers, u64), &'static str>,
        Result<usize, &'static str>,
    );

    #[test]
    fn outcomes_load_from_per_entry_and_legacy_records() {
        let two = "outcome 2: corrupt: record is missing";
        // (legacy records, per-entry records, sequences, first_sent, result of `load`, number of records from `oldest`)
        let cases: [Case; 11] = [
            (&[], &[], 1..1, 0, Ok((&[], 0)), Ok(0)),
            (&[1, 2, 3], &[], 2..4, 0, Ok((&[2, 3], 0)), Ok(2)),
            (
                &[1, 2, 3],
                &[&[4, 5], &[6]],
                2..7,
                0,
                Ok((&[2, 3, 4, 5, 6], 0)),
                Ok(4),
            ),
            (
                &[1, 2, 3],
                &[&[4, 5], &[6]],
                2..7,
                29,
                Ok((&[3, 4, 5, 6], 20)),
                Ok(4),
            ),
            (&[1, 2, 3], &[&[4, 5], &[6]], 2..3, 0, Ok((&[2], 0)), Ok(4)),
            (
                &[],
                &[&[1, 2], &[3, 4, 5], &[6]],
                4..7,
                0,
                Ok((&[4, 5, 6], 0)),
                Ok(2),
            ),
            (
                &[],
                &[&[1, 2], &[3, 4, 5], &[6]],
                2..5,
                20,
                Ok((&[3, 4], 20)),
                Ok(3),
            ),
            (&[], &[&[1, 2], &[3]], 3..4, 30, Ok((&[], 30)), Ok(1)),
            (&[1, 3], &[], 1..4, 0, Err(two), Err(two)),
            (&[], &[&[1], &[3]], 1..4, 0, Err(two), Err(two)),
            (&[], &[&[3]], 2..4, 0, Err(two), Err(two)),
        ];
        for (case, (legacy, entries, sequences, first_sent, loaded, oldest)) in
            cases.into_iter().enumerate()
        {
            let folder = tempfile::tempdir().unwrap();
            let history = history(&folder, legacy, entries);
            let all = legacy.iter().chain(entries.iter().copied().flatten());
            let last = all.max().copied();
            let next = last.map_or(1, |last| last + 1);
            assert_eq!(
                super::retained_sequences(&history, &*history.disk, 0).unwrap(),
                1..next,
                "case {case}"
            );
            let read = load(&history, &*history.disk, sequences.clone(), first_sent)
                .map(|read| {
                    let sequences = read.outcomes.iter().map(|record| record.sequence);
                    (sequences.collect::<Vec<_>>(), read.uncached_up_to)
                })
                .map_err(|error| error.to_string());
            let loaded = loaded
                .map(|(sequences, left)| (sequences.to_vec(), left))
                .map_err(|why| format!("database state: {why}"));
            assert_eq!(read, loaded, "case {case}");
            let read = super::oldest(&history, sequences)
                .map(|records| records.len())
                .map_err(|error| error.to_string());
            let oldest = oldest.map_err(|why| format!("database state: {why}"));
            assert_eq!(read, oldest, "case {case}");
        }
    }

    #[test]
    fn request_lookup_searches_back_to_first_sent() {
        let folder = tempfile::tempdir().unwrap();
        let history = history(&folder, &[1, 2], &[&[3, 4, 5], &[6]]);
        let uuids: BTreeSet<_> = [1, 4, 6, 9].map(Uuid::from_u128).into();
        for (sequences, first_sent, found) in [
            (1..7, 0, &[1, 4, 6][..]),
            (1..6, 0, &[1, 4]),
            (1..7, 30, &[4, 6]),
            (1..7, 50, &[6]),
            (1..7, 60, &[]),
            (2..7, 0, &[4, 6]),
        ] {
            let asked = |uuid: &Uuid| uuids.contains(uuid);
            let outcomes = of_requests(&history, sequences.clone(), first_sent, asked).unwrap();
            let outcomes: Vec<u64> = outcomes.values().map(|record| record.sequence).collect();
            assert_eq!(outcomes, found, "{sequences:?} first sent at {first_sent}");
        }
    }

    #[test]
    fn newest_record_gives_the_retained_range() {
        let folder = tempfile::tempdir().unwrap();
        let history = history(&folder, &[], &[&[3, 4], &[5, 6]]);
        assert_eq!(
            retained_sequences(&history, &*history.disk, 4).unwrap(),
            4..7
        );
        assert_eq!(
            retained_sequences(&history, &*history.disk, 7).unwrap(),
            7..7
        );
        let error = retained_sequences(&history, &*history.disk, 8)
            .unwrap_err()
            .to_string();
        assert!(
            error.ends_with("outcome 8: corrupt: record is missing"),
            "{error}"
        );
    }

    #[test]
    fn read_of_oldest_records_is_bounded() {
        let folder = tempfile::tempdir().unwrap();
        let history = history(&folder, &[], &[]);
        let mut batch = Batch::new();
        let many = CHUNK_OUTCOMES / 2;
        for first in [1, 1 + many, 1 + 2 * many] {
            let key = layout::outcomes(first);
            let entry: Vec<OutcomeRecord> = (first..first + many).map(outcome).collect();
            let value = seal_coded(&key, &entry);
            batch.put(key, value);
        }
        for number in 1 + 3 * many..=5 * many {
            let key = layout::outcomes(number);
            let value = seal_coded(&key, &vec![outcome(number)]);
            batch.put(key, value);
        }
        history.disk.write(batch, Synced::No).unwrap();
        for (from, records) in [(1, 2), (2, 3), (1 + 2 * many, CHUNK_RECORDS), (5 * many, 1)] {
            let read = oldest(&history, from..5 * many + 1).unwrap();
            assert_eq!(read.len(), records, "from {from}");
        }
    }
}
