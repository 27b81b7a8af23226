//! Reads a stopped server's log, and recovers a cluster from it after the quorum is lost for good.
//!
//! Recovery appends a membership with this server as the only voter. That commits every entry before it, because any of them may have been
//! acknowledged. The cluster gets a new id, so that no other old member can join it. Only [`Offline::recover`] and [`begin_alone`] write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use seams::{Batch, Directory, Disk, DiskOptions, Entropy, Synced};

use crate::codec::{self, FlatVote, decode_membership};
use crate::log_store::stored::{
    self, AFTER_ENTRIES, PURGED_KEY, VOTE_KEY, entry_key, entry_value, gone_key,
};
use crate::log_store::{self, LOG};
use crate::membership::{Identity, RECOVERED, base, refused};
use crate::state_machine::{Applied, Committed, committed};
use crate::types::{
    Address, Entry, EntryPayload, LogId, Member, Membership, NodeId, Payload, Position, Vote,
};

/// Entries read at once.
const PIECE: u64 = 1_000;
const PIECE_BYTES: usize = 16 << 20;

/// Whose a directory is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskIdentity {
    pub id: NodeId,
    /// The cluster's name, as [`crate::Node::cluster`] says it.
    pub cluster: String,
}

impl DiskIdentity {
    /// None for a directory that no server has used.
    pub fn read(directory: &dyn Directory) -> io::Result<Option<Self>> {
        let identity = Identity::read(directory)?;
        Ok(identity.map(|identity| Self {
            id: identity.id,
            cluster: identity.cluster,
        }))
    }
}

/// The log of a server that does not run.
pub struct Offline {
    directory: Arc<dyn Directory>,
    disk: Arc<dyn Disk>,
    identity: Identity,
    vote: Option<Vote>,
    purged: Option<Position>,
    committed: Option<Position>,
    last: Option<Position>,
}

impl Offline {
    /// Reads and verifies a server's log. An error where there is none, or where it is damaged.
    pub fn open(directory: Arc<dyn Directory>) -> io::Result<Self> {
        Self::open_with(directory, &DiskOptions::with_wal())
    }

    /// The same, to look at it only: one that an earlier release has written stays one that this release can read.
    pub fn look_at(directory: Arc<dyn Directory>) -> io::Result<Self> {
        Self::open_with(directory, &DiskOptions::with_wal().read_only())
    }

    fn open_with(directory: Arc<dyn Directory>, options: &DiskOptions) -> io::Result<Self> {
        let Some(identity) = Identity::read(&*directory)? else {
            return Err(refused(
                "not a server's data directory: the file 'node' is missing",
            ));
        };
        let gone = || refused("the server's Raft log is missing");
        if !directory.exists(LOG).map_err(io::Error::other)? {
            return Err(gone());
        }
        let disk = directory.open(LOG, options).map_err(io::Error::other)?;
        if !stored::has_begun(&*disk)? {
            return Err(gone());
        }
        let log = log_store::load(&*disk)?;
        Ok(Self {
            directory,
            identity,
            vote: log.vote,
            purged: log.purged.map(Position::from),
            committed: log.committed.map(Position::from),
            last: log.last.map(Position::from),
            disk,
        })
    }

    pub fn whose(&self) -> DiskIdentity {
        DiskIdentity {
            id: self.identity.id,
            cluster: self.identity.cluster.clone(),
        }
    }

    /// The last term that this server has voted in or heard of.
    pub fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id().term)
    }

    /// The last entry of the log, committed or not.
    pub fn last(&self) -> Option<Position> {
        self.last
    }

    /// The last entry that this server is known to have heard is committed. There may be more: the mark is not synced.
    pub fn committed(&self) -> Option<Position> {
        self.committed
    }

    /// Hands over the entries behind `after`, in order and in pieces.
    pub fn entries<E: From<io::Error>>(
        &self,
        after: Option<Position>,
        mut each: impl FnMut(Committed) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = self.last.map_or(0, |last| last.index + 1);
        let mut from = after.map_or(0, |after| after.index + 1);
        if self.purged.is_some_and(|purged| from <= purged.index) {
            return Err(refused(
                "the Raft log starts after the last applied entry: the state does not belong to this log",
            )
            .into());
        }
        while from < end {
            let to = (from + PIECE).min(end);
            let entries = stored::read_disk(&*self.disk, from, to, PIECE_BYTES)?;
            for entry in &entries {
                each(committed(entry))?;
            }
            from = match entries.last() {
                Some(last) => last.log_id.index + 1,
                None => end,
            };
        }
        Ok(())
    }

    /// The members as of the last entry, by what the machine has applied and the log behind it.
    pub fn members(&self, applied: &Applied) -> io::Result<Vec<Member>> {
        let mut stored = decode_membership(&applied.membership)?;
        self.entries(applied.position, |committed| {
            if let Some(membership) = committed.membership {
                stored = decode_membership(&membership)?;
            }
            io::Result::Ok(())
        })?;
        let voters: BTreeSet<NodeId> = stored.voter_ids().collect();
        let members = stored.nodes().map(|(id, node)| Member {
            peer: node.peer(*id),
            voter: voters.contains(id),
        });
        Ok(members.collect())
    }

    /// Where a recovery says who the members are; what is given to it follows from the next index on.
    pub fn recovers_at(&self, applied: &Applied) -> Position {
        let before = self.last.max(applied.position);
        Position {
            term: self.term().max(before.map_or(0, |before| before.term)) + 1,
            index: before.map_or(0, |before| before.index + 1),
        }
    }

    /// Makes this server the only member, of a cluster of a new name, whose log goes on with `payloads`; synced when it returns. What it is
    /// called and where it is found stay. Done again after it broke off it is merely done once more.
    pub fn recover(
        &self,
        applied: &Applied,
        payloads: Vec<Bytes>,
        entropy: &dyn Entropy,
    ) -> io::Result<DiskIdentity> {
        let id = self.identity.id;
        let members = self.members(applied)?;
        let Some(me) = members.iter().find(|member| member.peer.id == id) else {
            return Err(refused(
                "this server is not in the last known membership: recover from another server's disk",
            ));
        };
        // The name first: the other old servers must never take what comes then for their own cluster's.
        let identity = Identity {
            cluster: format!(
                "{}{RECOVERED}{:016x}",
                base(&self.identity.cluster),
                entropy.next_u64()
            ),
            ..self.identity.clone()
        };
        identity.write(&*self.directory)?;

        let Position { term, index } = self.recovers_at(applied);
        let alone = Membership::new(
            vec![BTreeSet::from([id])],
            BTreeMap::from([(id, Address::from(&me.peer))]),
        )
        .map_err(io::Error::other)?;
        let payloads = payloads.into_iter().map(Payload);
        let payloads = payloads.map(EntryPayload::Normal);
        let entries = (index..).zip(once(EntryPayload::Membership(alone)).chain(payloads));
        let mut batch = Batch::new();
        if self.last < applied.position {
            // A snapshot was installed and the log had not followed yet.
            batch.delete_range(entry_key(0), AFTER_ENTRIES);
            batch.put(
                PURGED_KEY,
                codec::encode(&applied.position.unwrap_or_default()),
            );
        }
        batch.put(
            VOTE_KEY,
            codec::encode(&FlatVote::from(&Vote::new(term, id))),
        );
        for (index, payload) in entries {
            let log_id = LogId::from(Position { term, index });
            batch.put(entry_key(index), entry_value(&Entry { log_id, payload }));
        }
        // Whoever was with it before stays behind.
        let seen = stored::read_known(&*self.disk)?.into_keys();
        let others = members.iter().map(|member| member.peer.id).chain(seen);
        for other in others.filter(|other| *other != id) {
            batch.put(gone_key(other), Vec::new());
        }
        self.disk
            .write(batch, Synced::Yes)
            .map_err(io::Error::other)?;
        Ok(DiskIdentity {
            id,
            cluster: identity.cluster,
        })
    }
}

/// Makes a directory whose state is there already, and is of no server yet, the one of a cluster's only member; synced when it returns.
/// What was left of an earlier try goes.
pub fn begin_alone(
    directory: &dyn Directory,
    cluster: &str,
    me: &seams::Peer,
    applied: Position,
    entropy: &dyn Entropy,
) -> io::Result<DiskIdentity> {
    if directory.exists(LOG).map_err(io::Error::other)? {
        directory.remove(LOG).map_err(io::Error::other)?;
    }
    let alone = Membership::new(
        vec![BTreeSet::from([me.id])],
        BTreeMap::from([(me.id, Address::from(me))]),
    )
    .map_err(io::Error::other)?;
    let (term, index) = (applied.term + 1, applied.index + 1);
    let entry = Entry {
        log_id: LogId::from(Position { term, index }),
        payload: EntryPayload::Membership(alone),
    };
    let mut batch = Batch::new();
    batch.put(PURGED_KEY, codec::encode(&applied));
    batch.put(
        VOTE_KEY,
        codec::encode(&FlatVote::from(&Vote::new(term, me.id))),
    );
    batch.put(entry_key(index), entry_value(&entry));
    let disk = directory
        .open(LOG, &DiskOptions::with_wal())
        .map_err(io::Error::other)?;
    disk.write(batch, Synced::Yes).map_err(io::Error::other)?;
    // Servers of the cluster whose state it was must never take this one for one of theirs.
    let cluster = format!("{cluster}{RECOVERED}{:016x}", entropy.next_u64());
    let identity = Identity::settle(directory, entropy, &cluster, me.id)?;
    Ok(DiskIdentity {
        id: identity.id,
        cluster: identity.cluster,
    })
}
