//! Packing: rewrites superseded versions as deltas against their predecessors, in the order of events and in bounded steps.
//!
//! A write stores the whole version, so apply does no more work, and current objects are always whole. A packed version keeps its key.
//! Progress is written in the same batch, so a crash only repeats some work. Pruning keeps a base as long as a delta needs it.

use crate::StoreError;
use crate::history::database::{History, Recorded};
use crate::history::published::Published;
use crate::history::record::{
    Packed, Versioned, content_of, seal_number, seal_packed, unseal_packed,
};
use crate::history::unpack::{JustPacked, MAX_DEPTH, Unpacked};
use crate::history::{delta, layout};
use bytes::Bytes;
use eventstore::{ChangeRecord, Key};
use seams::Batch;
use std::collections::BTreeMap;

/// A step ends with the event that reaches this many bytes of versions.
const STEP_BYTES: usize = 4 << 20;
/// A chain grows by one delta for this many bytes of the object, within the bounds: a small object gains little from a long chain, and
/// lists read many of them.
const BYTES_PER_DEPTH: usize = 256;
const MIN_DEPTH: u8 = 7;
/// Pruning frees a chain only as a whole, so its deltas add up to about this much at most, or to the size of a larger object.
const CHAIN_BYTES: usize = 256 << 10;
/// A smaller version is left to the database's block compression, unless it can be a delta.
const MIN_WHOLE_BYTES: usize = 512;

/// What a step did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Packing {
    pub versions: u64,
    /// By how much their records shrank.
    pub saved_bytes: u64,
    /// There may be more to do.
    pub more: bool,
}

/// Plans one step over about `limit` changes. The caller writes the batch.
pub(crate) fn step(
    published: &Published,
    limit: usize,
    batch: &mut Batch,
) -> Result<Packing, StoreError> {
    let (history, view) = (&published.history, &published.view);
    let from = next_revision(published)?;
    if from > view.revision {
        return Ok(Packing::default());
    }
    let events = history.next_events(from, view.revision, limit)?;
    let mut step = Step {
        events: &events,
        published,
        batch,
        bases: BTreeMap::new(),
        read_bytes: 0,
        packing: Packing::default(),
    };
    let mut reached = None;
    for event in &events {
        // What a renewal replaces either expires, or is the base of nothing that stays.
        if !event.envelope.is_renewal() {
            for record in event.envelope.happened.changes() {
                unless_corrupt(step.pack_replaced(record))?;
            }
        }
        reached = Some(event.revision());
        if step.read_bytes >= STEP_BYTES {
            break;
        }
    }
    let mut packing = step.packing;
    if let Some(reached) = reached {
        let value = seal_number(layout::PACKED_UP_TO, reached);
        batch.put(layout::PACKED_UP_TO, value);
        packing.more = reached < view.revision;
    }
    Ok(packing)
}

/// The first revision that packing has not visited.
pub(crate) fn next_revision(published: &Published) -> Result<u64, StoreError> {
    let done = published
        .history
        .number(layout::PACKED_UP_TO, "packing progress")?;
    Ok((done + 1).max(published.view.retention.horizon()))
}

/// Damage is counted where it is found, and must not stop the work on all later history.
pub(crate) fn unless_corrupt<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_corrupt() => Ok(None),
        Err(error) => Err(error),
    }
}

#[derive(Clone)]
struct Base {
    revision: u64,
    content: Bytes,
    depth: u8,
}

struct Step<'a> {
    events: &'a [Recorded],
    published: &'a Published,
    batch: &'a mut Batch,
    /// The last version of each object that this step has packed. The disk does not have it in that form yet.
    bases: BTreeMap<Key, Base>,
    read_bytes: usize,
    packing: Packing,
}

impl Step<'_> {
    fn pack_replaced(&mut self, record: &ChangeRecord) -> Result<(), StoreError> {
        let (history, key, revision) = (&self.published.history, &record.key, record.before);
        let horizon = self.published.view.retention.horizon_of(&key.resource);
        if revision == 0 || record.revision < horizon {
            return Ok(());
        }
        let (disk_key, Some(value)) = history.version_record(key, revision)? else {
            return Ok(());
        };
        self.read_bytes += value.len();
        let (_, Versioned::Object(object)) = history.read_version(key, &disk_key, &value)? else {
            return Ok(());
        };
        // A smaller gain is not worth writing the version a second time.
        let packed_bytes_max = value.len() / 3 * 2;
        if incompressible_bytes(key, &object.bytes) > packed_bytes_max {
            return Ok(());
        }
        // The predecessor of a version before the horizon is pruned, or about to be.
        let base = if revision >= horizon && delta::is_allowed(key) {
            unless_corrupt(self.predecessor(key, revision))?.flatten()
        } else {
            None
        };
        let depth = (value.len() / BYTES_PER_DEPTH).clamp(MIN_DEPTH.into(), MAX_DEPTH.into());
        let mut base = base.filter(|base| usize::from(base.depth) < depth);
        if base.is_none() && value.len() < MIN_WHOLE_BYTES {
            return Ok(());
        }
        let content = content_of(&object);
        let dictionary = base.as_ref().map_or(&[][..], |base| &base.content);
        let mut compressed = delta::compress(&content, dictionary);
        let delta_bytes = compressed.as_ref().map_or(0, Vec::len);
        let is_too_long = |base: &mut Base| {
            (usize::from(base.depth) + 1) * delta_bytes > content.len().max(CHAIN_BYTES)
        };
        if base.take_if(is_too_long).is_some() {
            compressed = delta::compress(&content, &[]);
        }
        let Some(compressed) = compressed else {
            return Ok(());
        };
        let packed = Packed {
            salt: object.salt,
            depth: base.as_ref().map_or(0, |base| base.depth + 1),
            base: base.map(|base| base.revision),
            compressed: compressed.into(),
        };
        let sealed = seal_packed(&disk_key, &packed);
        if sealed.len() > packed_bytes_max {
            return Ok(());
        }
        self.packing.versions += 1;
        self.packing.saved_bytes += (value.len() - sealed.len()) as u64;
        self.batch.put(disk_key, sealed);
        history.last_unpacked.put(
            key,
            Unpacked {
                revision,
                content: content.clone(),
                packed: Some(JustPacked {
                    depth: packed.depth,
                    replaced_by: record.revision,
                }),
            },
        );
        let base = Base {
            revision,
            content,
            depth: packed.depth,
        };
        self.bases.insert(key.clone(), base);
        Ok(())
    }

    /// The version that the one at `revision` replaced, if it can be a base.
    fn predecessor(&self, key: &Key, revision: u64) -> Result<Option<Base>, StoreError> {
        let history = &self.published.history;
        if let Some(last) = history.last_unpacked.get(key)
            && let Some(packed) = last.packed.filter(|packed| packed.replaced_by == revision)
        {
            return Ok(Some(Base {
                revision: last.revision,
                content: last.content,
                depth: packed.depth,
            }));
        }

        let in_step = self.events.get(
            self.events
                .partition_point(|event| event.revision() < revision),
        );
        let before = match in_step.filter(|event| event.envelope.first <= revision) {
            Some(event) => lasting_predecessor(event, revision),
            None => history
                .event_containing(revision, self.published.view.revision)?
                .and_then(|event| lasting_predecessor(&event, revision)),
        };
        let Some(before) = before else {
            return Ok(None);
        };
        match self.bases.get(key) {
            Some(base) if base.revision == before => Ok(Some(base.clone())),
            _ => read_base(history, key, before),
        }
    }
}

/// The size of a sealed Secret's ciphertext, which is its last field, in base64.
fn incompressible_bytes(key: &Key, json: &[u8]) -> usize {
    if key.resource != "secrets" {
        return 0;
    }
    let from_end = Vec::from_iter(json.rsplit(|byte| *byte == b'"').take(4));
    match from_end[..] {
        [b"}", ciphertext, b":", b"sealed"] => ciphertext.len() / 4 * 3,
        _ => 0,
    }
}

/// `None` for a creation, and for a renewal, whose predecessor may expire.
fn lasting_predecessor(event: &Recorded, revision: u64) -> Option<u64> {
    let index = revision.checked_sub(event.envelope.first)?;
    let record = event.envelope.happened.changes().get(index as usize)?;
    (record.before > 0 && !event.envelope.is_renewal()).then_some(record.before)
}

fn read_base(history: &History, key: &Key, revision: u64) -> Result<Option<Base>, StoreError> {
    let (disk_key, Some(value)) = history.version_record(key, revision)? else {
        return Ok(None);
    };
    let (depth, content) = match unseal_packed(&disk_key, &value) {
        Ok(Some(packed)) => (packed.depth, history.unpack(key, revision, packed)?),
        // Reading it again reports any damage.
        Ok(None) | Err(_) => match history.read_version(key, &disk_key, &value)? {
            (_, Versioned::Object(object)) => (0, content_of(&object)),
            (_, Versioned::Tombstone) => return Ok(None),
        },
    };
    Ok(Some(Base {
        revision,
        content,
        depth,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ciphertext_counts_as_incompressible() {
        for (resource, json, expected) in [
            ("secrets", r#"{"type":"Opaque","sealed":"AAAABBBB"}"#, 6),
            ("secrets", r#"{"data":{"sealed":"AAAABBBB"}}"#, 0),
            ("example.com/widgets", r#"{"sealed":"AAAABBBB"}"#, 0),
        ] {
            let key = Key::new(resource, "", "a");
            assert_eq!(
                incompressible_bytes(&key, json.as_bytes()),
                expected,
                "{json}"
            );
        }
    }
}
