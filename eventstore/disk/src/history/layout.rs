//! The database's keys: one letter, then the fields that order that letter's records. Numbers are big-endian, so that they sort.
//!
//! | key | value |
//! |---|---|
//! | `m` | the applied position, clock and digest, and Raft's metadata |
//! | `c` key | the revision of the current version, unless a later event changed the key |
//! | `u` | the revision up to which all `c` records are written |
//! | `v` key NUL revision | a version of an object, whole or packed, or a tombstone |
//! | `e` last revision | an event's digest and envelope |
//! | `b` resource NUL revision | the key that was created or deleted |
//! | `k` resource NUL revision first | one chunk of the set of keys at that revision, starting at `first` |
//! | `q` sequence | the outcomes of one entry's proposals, under the first one's sequence number |
//! | `o` sequence | the outcome of one proposal; found in older databases and no longer written |
//! | `s` node | an agent's session |
//! | `r` resource | its last change, and the number of key changes since its last key set |
//! | `h` | retention: the horizons and the holds |
//! | `g` | the cluster's settings and the horizon of renewals; from level 7 |
//! | `p` | the progress of pruning |
//! | `i` level number | a node of the search index; from level 7 |
//! | `x`, `y`, `z` | the progress of the expiry of renewals, of indexing and of packing; from level 7 |
//!
//! A key is resource NUL namespace NUL name; none of the three contains a NUL.

use eventstore::{Key, Text};
use seams::Range;

/// (namespace, name), as objects of a resource are ordered.
pub(crate) type Name = (Text, Text);
/// A name that was created (true) or deleted (false).
pub(crate) type KeyChange = (Name, bool);

pub(crate) const META: &[u8] = b"m";
pub(crate) const RETENTION: &[u8] = b"h";
pub(crate) const SETTINGS: &[u8] = b"g";
pub(crate) const CURRENT_UP_TO: &[u8] = b"u";
pub(crate) const PRUNED: &[u8] = b"p";
pub(crate) const EXPIRED_UP_TO: &[u8] = b"x";
pub(crate) const INDEXED: &[u8] = b"y";
pub(crate) const PACKED_UP_TO: &[u8] = b"z";
const INDEX: u8 = b'i';
const CURRENT: u8 = b'c';
const VERSION: u8 = b'v';
const EVENT: u8 = b'e';
const KEY_CHANGE: u8 = b'b';
const KEY_SET: u8 = b'k';
const OUTCOME: u8 = b'o';
const OUTCOMES: u8 = b'q';
const SESSION: u8 = b's';
const RESOURCE: u8 = b'r';

/// The prefixes whose keys are written in ascending order.
pub(crate) const IN_ORDER: [u8; 1] = [EVENT];

pub(crate) fn current(key: &Key) -> Vec<u8> {
    let mut bytes = prefixed_key(CURRENT, key);
    bytes.shrink_to_fit();
    bytes
}

pub(crate) fn all_current() -> Range {
    Range::prefix([CURRENT])
}

pub(crate) fn current_key(bytes: &[u8]) -> Option<Key> {
    Key::from_bytes(bytes.strip_prefix(&[CURRENT])?)
}

pub(crate) fn version(key: &Key, revision: u64) -> Vec<u8> {
    let mut bytes = prefixed_key(VERSION, key);
    bytes.push(0);
    bytes.extend_from_slice(&revision.to_be_bytes());
    bytes
}

/// Decodes a version's database key into the object's key and the revision.
pub(crate) fn key_of_version(bytes: &[u8]) -> Option<(Key, u64)> {
    let (key, revision) = bytes.strip_prefix(&[VERSION])?.split_last_chunk::<8>()?;
    let key = Key::from_bytes(key.strip_suffix(&[0])?)?;
    Some((key, u64::from_be_bytes(*revision)))
}

/// A key's versions up to and including a revision.
pub(crate) fn versions_to(key: &Key, revision: u64) -> Range {
    Range::new(version(key, 0), version(key, revision.saturating_add(1)))
}

pub(crate) fn event(last: u64) -> Vec<u8> {
    numbered(EVENT, last)
}

/// Events whose last revision is in `from..=to`.
pub(crate) fn events(from: u64, to: u64) -> Range {
    Range::new(event(from), event(to.saturating_add(1)))
}

pub(crate) fn index_node(level: u8, number: u64) -> Vec<u8> {
    [&[INDEX, level][..], &number.to_be_bytes()].concat()
}

/// The nodes of one level of the search index with the numbers `from..end`.
pub(crate) fn index_nodes(level: u8, from: u64, end: u64) -> Range {
    Range::new(index_node(level, from), index_node(level, end))
}

pub(crate) fn key_change(resource: &str, revision: u64) -> Vec<u8> {
    of_resource(KEY_CHANGE, resource, revision)
}

/// A resource's creations and deletions in the revisions `after + 1..=to`.
pub(crate) fn key_changes(resource: &str, after: u64, to: u64) -> Range {
    Range::new(
        key_change(resource, after.saturating_add(1)),
        key_change(resource, to.saturating_add(1)),
    )
}

/// The key of one chunk of a key set. The first chunk's key contains no name, so that an empty set also has a chunk.
pub(crate) fn key_set(resource: &str, revision: u64, first: Option<&Name>) -> Vec<u8> {
    let mut bytes = of_resource(KEY_SET, resource, revision);
    if let Some((namespace, name)) = first {
        bytes.extend_from_slice(namespace.as_bytes());
        bytes.push(0);
        bytes.extend_from_slice(name.as_bytes());
    }
    bytes
}

/// The chunks of a resource's key sets up to and including a revision.
pub(crate) fn key_sets_to(resource: &str, revision: u64) -> Range {
    Range::new(
        key_set(resource, 0, None),
        key_set(resource, revision.saturating_add(1), None),
    )
}

/// The chunks of one key set.
pub(crate) fn key_set_chunks(resource: &str, revision: u64) -> Range {
    Range::new(
        key_set(resource, revision, None),
        key_set(resource, revision.saturating_add(1), None),
    )
}

pub(crate) fn outcomes(first: u64) -> Vec<u8> {
    numbered(OUTCOMES, first)
}

/// Records of outcomes that begin with this number or a later one.
pub(crate) fn outcomes_from(first: u64) -> Range {
    Range {
        from: outcomes(first),
        to: Range::prefix([OUTCOMES]).to,
    }
}

/// Records of outcomes that begin before this number.
pub(crate) fn outcomes_to(end: u64) -> Range {
    Range::new(outcomes(0), outcomes(end))
}

/// The legacy single-outcome records with sequence numbers in `from..end`.
pub(crate) fn legacy_outcomes(from: u64, end: Option<u64>) -> Range {
    Range {
        from: numbered(OUTCOME, from),
        to: match end {
            Some(end) => Some(numbered(OUTCOME, end)),
            None => Range::prefix([OUTCOME]).to,
        },
    }
}

pub(crate) fn is_legacy_outcome(key: &[u8]) -> bool {
    key.first() == Some(&OUTCOME)
}

pub(crate) fn session(node: &str) -> Vec<u8> {
    named(SESSION, node)
}

pub(crate) fn all_sessions() -> Range {
    Range::prefix([SESSION])
}

pub(crate) fn resource(resource: &str) -> Vec<u8> {
    named(RESOURCE, resource)
}

pub(crate) fn all_resources() -> Range {
    Range::prefix([RESOURCE])
}

/// The name in the key of a session or resource record.
pub(crate) fn name_of(bytes: &[u8]) -> Option<Text> {
    std::str::from_utf8(bytes.get(1..)?).ok().map(Text::from)
}

/// The number that ends the key of an event, a version, a key change or an outcome record.
pub(crate) fn last_number(bytes: &[u8]) -> Option<u64> {
    bytes
        .last_chunk::<8>()
        .map(|number| u64::from_be_bytes(*number))
}

/// The revision in the key of a key set's chunk.
pub(crate) fn key_set_revision(resource: &str, bytes: &[u8]) -> Option<u64> {
    let number = bytes.get(resource.len() + 2..)?.first_chunk::<8>()?;
    Some(u64::from_be_bytes(*number))
}

fn numbered(letter: u8, number: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(9);
    bytes.push(letter);
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes
}

fn named(letter: u8, name: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + name.len());
    bytes.push(letter);
    bytes.extend_from_slice(name.as_bytes());
    bytes
}

fn of_resource(letter: u8, resource: &str, revision: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    bytes.push(letter);
    bytes.extend_from_slice(resource.as_bytes());
    bytes.push(0);
    bytes.extend_from_slice(&revision.to_be_bytes());
    bytes
}

fn prefixed_key(letter: u8, key: &Key) -> Vec<u8> {
    let mut bytes =
        Vec::with_capacity(key.resource.len() + key.namespace.len() + key.name.len() + 12);
    bytes.push(letter);
    bytes.extend_from_slice(key.resource.as_bytes());
    bytes.push(0);
    bytes.extend_from_slice(key.namespace.as_bytes());
    bytes.push(0);
    bytes.extend_from_slice(key.name.as_bytes());
    bytes
}
