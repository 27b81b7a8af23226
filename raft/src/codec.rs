//! The encoding of entries, votes and memberships, on disk and on the wire.
//!
//! The formats are frozen: each value begins with a version byte, and a change needs a new version beside the old one. openraft's own
//! serialisation is not used, because it may change between its releases while stored logs must stay readable.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::term::Term;
use crate::types::{
    Address, Entry, EntryPayload, LogId, Membership, Payload, Position, StoredMembership, Vote,
};

const VERSION: u8 = 1;
/// The capacity reserved for the header of a message with entries.
const HEADER_CAPACITY: usize = 512;

/// An entry's header: version, kind, term and index.
const ENTRY_HEADER_BYTES: usize = 1 + 1 + 8 + 8;
const KIND_BLANK: u8 = 0;
const KIND_PAYLOAD: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// Encodes an entry for the log and the wire.
pub(crate) fn encode_entry(entry: &Entry) -> Bytes {
    let mut bytes = BytesMut::with_capacity(entry_bytes(entry));
    put_entry(&mut bytes, entry);
    bytes.freeze()
}

/// Appends the encoded entry to `bytes`.
pub(crate) fn put_entry(bytes: &mut BytesMut, entry: &Entry) {
    let body = match &entry.payload {
        EntryPayload::Blank => Bytes::new(),
        EntryPayload::Normal(payload) => payload.0.clone(),
        EntryPayload::Membership(membership) => encode(&WireMembership::from(membership)),
    };
    let kind = match &entry.payload {
        EntryPayload::Blank => KIND_BLANK,
        EntryPayload::Normal(_) => KIND_PAYLOAD,
        EntryPayload::Membership(_) => KIND_MEMBERSHIP,
    };
    let position = Position::from(entry.log_id);
    bytes.put_u8(VERSION);
    bytes.put_u8(kind);
    bytes.put_u64(position.term);
    bytes.put_u64(position.index);
    bytes.put_slice(&body);
}

/// The length of [`encode_entry`]'s output. Exact, except for a membership entry.
pub(crate) fn entry_bytes(entry: &Entry) -> usize {
    ENTRY_HEADER_BYTES
        + match &entry.payload {
            EntryPayload::Normal(payload) => payload.0.len(),
            EntryPayload::Blank => 0,
            // Rare and small, so an estimate is enough for size limits.
            EntryPayload::Membership(membership) => 64 * membership.nodes().count(),
        }
}

pub(crate) fn decode_entry(bytes: &Bytes) -> io::Result<Entry> {
    let Some((header, _)) = bytes.split_first_chunk::<ENTRY_HEADER_BYTES>() else {
        return Err(malformed("truncated entry header"));
    };
    if header[0] != VERSION {
        return Err(malformed(format!(
            "unsupported entry version {}",
            header[0]
        )));
    }
    let number = |at: usize| u64::from_be_bytes(std::array::from_fn(|offset| header[at + offset]));
    let position = Position {
        term: number(2),
        index: number(10),
    };
    let body = bytes.slice(ENTRY_HEADER_BYTES..);
    let payload = match header[1] {
        KIND_BLANK => EntryPayload::Blank,
        KIND_PAYLOAD => EntryPayload::Normal(Payload(body)),
        KIND_MEMBERSHIP => EntryPayload::Membership(decode::<WireMembership>(&body)?.try_into()?),
        kind => return Err(malformed(format!("unknown entry kind {kind}"))),
    };
    Ok(Entry {
        log_id: LogId::from(position),
        payload,
    })
}

/// A vote in its stored and wire form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireVote {
    pub(crate) term: u64,
    node: u64,
    committed: bool,
}

impl From<&Vote> for WireVote {
    fn from(vote: &Vote) -> Self {
        let leader = vote.leader_id();
        Self {
            term: leader.term.0,
            node: leader.voted_for,
            committed: vote.is_committed(),
        }
    }
}

impl From<WireVote> for Vote {
    fn from(wire: WireVote) -> Self {
        if wire.committed {
            Vote::new_committed(Term(wire.term), wire.node)
        } else {
            Vote::new(Term(wire.term), wire.node)
        }
    }
}

/// A membership in its stored and wire form: the joint configurations of voters, and every member's address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WireMembership {
    configs: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, Address>,
}

impl From<&Membership> for WireMembership {
    fn from(membership: &Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            nodes: membership
                .nodes()
                .map(|(id, node)| (*id, node.clone()))
                .collect(),
        }
    }
}

impl TryFrom<WireMembership> for Membership {
    type Error = io::Error;

    fn try_from(wire: WireMembership) -> io::Result<Self> {
        Membership::new(wire.configs, wire.nodes).map_err(|error| malformed(error.to_string()))
    }
}

/// A membership with the entry that set it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WireStoredMembership {
    position: Option<Position>,
    membership: Option<WireMembership>,
}

pub(crate) fn encode_membership(stored: &StoredMembership) -> Bytes {
    encode(&WireStoredMembership::from(stored))
}

/// The inverse of [`encode_membership`]. Empty input means that there is no membership yet.
pub(crate) fn decode_membership(bytes: &Bytes) -> io::Result<StoredMembership> {
    if bytes.is_empty() {
        return Ok(StoredMembership::default());
    }
    decode::<WireStoredMembership>(bytes)?.try_into()
}

impl From<&StoredMembership> for WireStoredMembership {
    fn from(stored: &StoredMembership) -> Self {
        // Before bootstrap the membership has no configuration, and cannot be rebuilt with `Membership::new`.
        let bootstrapped = !stored.membership().get_joint_config().is_empty();
        Self {
            position: stored.log_id().map(Position::from),
            membership: bootstrapped.then(|| WireMembership::from(stored.membership())),
        }
    }
}

impl TryFrom<WireStoredMembership> for StoredMembership {
    type Error = io::Error;

    fn try_from(wire: WireStoredMembership) -> io::Result<Self> {
        match wire.membership {
            Some(membership) => Ok(StoredMembership::new(
                wire.position.map(LogId::from),
                membership.try_into()?,
            )),
            None => Ok(StoredMembership::default()),
        }
    }
}

/// Encodes a value with bincode, after the version byte.
pub(crate) fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut bytes = vec![VERSION];
    bincode::serde::encode_into_std_write(value, &mut bytes, bincode::config::standard())
        .expect("encoding a value into memory cannot fail");
    Bytes::from(bytes)
}

/// Produces the same bytes as [`encode`] of `header`'s fields followed by a list of encoded entries, but copies each entry once.
pub(crate) fn encode_with_entries<T: Serialize>(header: &T, entries: &[Entry]) -> Bytes {
    let len: usize = entries.iter().map(|entry| 16 + entry_bytes(entry)).sum();
    let mut bytes = BytesMut::with_capacity(HEADER_CAPACITY + len);
    bytes.put_u8(VERSION);
    put(&mut bytes, header);
    put(&mut bytes, &(entries.len() as u64));
    for entry in entries {
        if let EntryPayload::Membership(_) = entry.payload {
            put(&mut bytes, &encode_entry(entry));
        } else {
            put(&mut bytes, &(entry_bytes(entry) as u64));
            put_entry(&mut bytes, entry);
        }
    }
    bytes.freeze()
}

fn put<T: Serialize>(bytes: &mut BytesMut, value: &T) {
    bincode::serde::encode_into_std_write(value, &mut bytes.writer(), bincode::config::standard())
        .expect("encoding a value into memory cannot fail");
}

/// The inverse of [`encode_with_entries`]. The entries share the message's buffer.
pub(crate) fn decode_with_entries<T: DeserializeOwned>(
    bytes: &Bytes,
) -> io::Result<(T, Vec<Entry>)> {
    let mut rest = bytes.slice_ref(body(bytes)?);
    let header = take(&mut rest)?;
    let count: u64 = take(&mut rest)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let len: u64 = take(&mut rest)?;
        if len > rest.len() as u64 {
            return Err(malformed("an entry extends past the end of the message"));
        }
        entries.push(decode_entry(&rest.split_to(len as usize))?);
    }
    if rest.is_empty() {
        Ok((header, entries))
    } else {
        Err(malformed("trailing bytes after the message"))
    }
}

/// Decodes one value and advances `bytes` past it.
fn take<T: DeserializeOwned>(bytes: &mut Bytes) -> io::Result<T> {
    let config = bincode::config::standard().with_limit::<{ seams::MESSAGE_BYTES_MAX }>();
    let (value, read) = bincode::serde::decode_from_slice(bytes, config)
        .map_err(|error| malformed(error.to_string()))?;
    bytes.advance(read);
    Ok(value)
}

fn body(bytes: &[u8]) -> io::Result<&[u8]> {
    let (version, body) = bytes
        .split_first()
        .ok_or_else(|| malformed("empty message"))?;
    if *version != VERSION {
        return Err(malformed(format!("unsupported message version {version}")));
    }
    Ok(body)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let (value, rest) = decode_prefix(bytes)?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(malformed("trailing bytes after the message"))
    }
}

/// Decodes the leading fields of a message, and returns the remaining bytes too.
pub(crate) fn decode_prefix<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<(T, &[u8])> {
    let body = body(bytes)?;
    let config = bincode::config::standard().with_limit::<{ seams::MESSAGE_BYTES_MAX }>();
    let (value, read) = bincode::serde::decode_from_slice(body, config)
        .map_err(|error| malformed(error.to_string()))?;
    Ok((value, &body[read..]))
}

fn malformed(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership() -> Membership {
        let address = |n: u64| Address {
            name: format!("server-{n}"),
            address: format!("127.0.0.1:{n}"),
        };
        let nodes: BTreeMap<u64, Address> = (1..=3).map(|n| (n, address(n))).collect();
        Membership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])], nodes).unwrap()
    }

    #[test]
    fn entries_round_trip() {
        let check = |payload: EntryPayload| {
            let entry = Entry {
                log_id: LogId::from(Position { term: 3, index: 7 }),
                payload,
            };
            assert_eq!(decode_entry(&encode_entry(&entry)).unwrap(), entry);
        };
        check(EntryPayload::Blank);
        check(EntryPayload::Normal(Payload(Bytes::from_static(
            b"as they are",
        ))));
        check(EntryPayload::Membership(membership()));
    }

    #[test]
    fn entry_encoding_is_frozen() {
        let payload = EntryPayload::Normal(Payload(Bytes::from_static(b"x")));
        let entry = Entry {
            log_id: LogId::from(Position { term: 1, index: 2 }),
            payload,
        };
        assert_eq!(
            encode_entry(&entry)[..],
            [1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, b'x']
        );
    }

    #[test]
    fn malformed_entries_are_rejected() {
        for bytes in [
            &b""[..],
            b"\x01\x01",
            &[2; 18],
            &[1; 17],
            b"\x01\x09\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
        ] {
            assert!(
                decode_entry(&Bytes::copy_from_slice(bytes)).is_err(),
                "{bytes:?}"
            );
        }
    }

    #[test]
    fn encode_with_entries_matches_the_list_encoding() {
        let entry = |index, payload| Entry {
            log_id: LogId::from(Position { term: 3, index }),
            payload,
        };
        let normal =
            |bytes: &'static [u8]| EntryPayload::Normal(Payload(Bytes::from_static(bytes)));
        let long = EntryPayload::Normal(Payload(vec![7; 70_000].into()));
        let entries = [
            entry(1, EntryPayload::Blank),
            entry(2, normal(b"one")),
            entry(3, EntryPayload::Membership(membership())),
            entry(4, normal(b"")),
            entry(5, long),
        ];
        for entries in [&entries[..], &[]] {
            let header = (7_u64, Some(300_u32));
            let bytes = encode_with_entries(&header, entries);
            let list: Vec<Bytes> = entries.iter().map(encode_entry).collect();
            assert_eq!(bytes, encode(&(header, list)));
            let (read, back) = decode_with_entries::<(u64, Option<u32>)>(&bytes).unwrap();
            assert_eq!((read, &back[..]), (header, entries));
            for cut in [0, 1, bytes.len() / 2, bytes.len() - 1] {
                assert!(decode_with_entries::<(u64, Option<u32>)>(&bytes.slice(..cut)).is_err());
            }
            let more = Bytes::from([&bytes[..], b"x"].concat());
            assert!(decode_with_entries::<(u64, Option<u32>)>(&more).is_err());
        }
    }

    #[test]
    fn memberships_and_votes_round_trip() {
        let stored = StoredMembership::new(
            Some(LogId::from(Position { term: 1, index: 9 })),
            membership(),
        );
        assert_eq!(
            decode_membership(&encode_membership(&stored)).unwrap(),
            stored
        );
        let none = StoredMembership::default();
        assert_eq!(decode_membership(&encode_membership(&none)).unwrap(), none);
        assert_eq!(decode_membership(&Bytes::new()).unwrap(), none);
        for vote in [Vote::new(Term(4), 2), Vote::new_committed(Term(4), 2)] {
            let bytes = encode(&WireVote::from(&vote));
            assert_eq!(Vote::from(decode::<WireVote>(&bytes).unwrap()), vote);
            assert!(decode::<WireVote>(&[&bytes[..], b"x"].concat()).is_err());
        }
    }
}
