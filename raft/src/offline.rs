//! Reads a stopped server's log, and recovers a cluster from it after the quorum is lost for good.
//!
//! Recovery appends a membership with this server as the only voter. That commits every entry before it, because any of them may have been
//! acknowledged. The cluster gets a new id, so that no other old member can join it. Only [`Offline::recover`] and [`bootstrap_from_state`] write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use seams::{Batch, Directory, Disk, DiskOptions, Entropy, Synced};

use crate::codec::{self, WireVote, decode_membership};
use crate::log_store::stored::{
    self, ACKNOWLEDGED_KEY, AFTER_ENTRIES, AHEAD_KEY, LINEAGE_KEY, PURGED_KEY, VOTE_KEY, entry_key,
    entry_value, removed_key,
};
use crate::log_store::{self, LOG};
use crate::membership::{Identity, RECOVERED_SEPARATOR, base_id, invalid_data};
use crate::state_machine::{Applied, Committed, committed};
use crate::term::{Term, first_after};
use crate::types::{
    Address, Entry, EntryPayload, LogId, Member, Membership, NodeId, Payload, Position, Vote,
};

/// The limits of one read.
const READ_ENTRIES_MAX: u64 = 1_000;
const READ_BYTES_MAX: usize = 16 << 20;

/// The server and cluster that a data directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskIdentity {
    pub id: NodeId,
    /// The cluster's id, as [`crate::Node::cluster`] returns it.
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

/// The log of a stopped server.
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
    /// Reads and verifies a server's log. Fails if it is missing or corrupt.
    pub fn open(directory: Arc<dyn Directory>) -> io::Result<Self> {
        let Some(identity) = Identity::read(&*directory)? else {
            return Err(invalid_data(
                "not a server's data directory: the file 'node' is missing",
            ));
        };
        let missing = || invalid_data("the server's Raft log is missing");
        if !directory.exists(LOG).map_err(io::Error::other)? {
            return Err(missing());
        }
        let disk = directory
            .open(LOG, &DiskOptions::with_wal())
            .map_err(io::Error::other)?;
        if !stored::is_initialized(&*disk)? {
            return Err(missing());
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

    pub fn identity(&self) -> DiskIdentity {
        DiskIdentity {
            id: self.identity.id,
            cluster: self.identity.cluster.clone(),
        }
    }

    /// The last term that this server has voted in or heard of.
    pub fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id().term.0)
    }

    /// The last entry of the log, committed or not.
    pub fn last(&self) -> Option<Position> {
        self.last
    }

    /// The stored commit index. Later entries may be committed too, because it is written lazily.
    pub fn committed(&self) -> Option<Position> {
        self.committed
    }

    /// Calls `each` for every entry after `after`, in order. Reads in batches.
    pub fn entries<E: From<io::Error>>(
        &self,
        after: Option<Position>,
        mut each: impl FnMut(Committed) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = self.last.map_or(0, |last| last.index + 1);
        let mut from = after.map_or(0, |after| after.index + 1);
        if self.purged.is_some_and(|purged| from <= purged.index) {
            return Err(invalid_data(
                "the Raft log starts after the last applied entry: the state does not belong to this log",
            )
            .into());
        }
        while from < end {
            let to = (from + READ_ENTRIES_MAX).min(end);
            let entries = stored::read_disk(&*self.disk, from, to, READ_BYTES_MAX)?;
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

    /// The members as of the last entry: the applied membership, updated by later entries.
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

    /// The position at which [`Self::recover`] writes the new membership. Its payloads follow from the next index.
    pub fn recovery_position(&self, applied: &Applied) -> Position {
        let before = if self.is_behind(applied) {
            applied.position
        } else {
            self.last
        };
        Position {
            term: first_after(self.term().max(before.map_or(0, |before| before.term))),
            index: before.map_or(0, |before| before.index + 1),
        }
    }

    /// An uncommitted tail can have a higher term than a snapshot that replaces it, so the terms do not tell.
    fn is_behind(&self, applied: &Applied) -> bool {
        let index = |position: Option<Position>| position.map(|it| it.index);
        self.last < applied.position || index(self.last) < index(applied.position)
    }

    /// Gives this server a new cluster id, and returns it. It is the first step of [`Self::recover`].
    pub fn leave_cluster(&self, entropy: &dyn Entropy) -> io::Result<String> {
        let identity = Identity {
            cluster: format!(
                "{}{RECOVERED_SEPARATOR}{:016x}",
                base_id(&self.identity.cluster),
                entropy.next_u64()
            ),
            ..self.identity.clone()
        };
        identity.write(&*self.directory)?;
        Ok(identity.cluster)
    }

    /// Makes this server the only member of a cluster with a new id, appends `payloads`, and syncs. The server keeps its name and address.
    /// It is safe to repeat after an interruption.
    pub fn recover(
        &self,
        applied: &Applied,
        payloads: Vec<Bytes>,
        entropy: &dyn Entropy,
    ) -> io::Result<DiskIdentity> {
        let id = self.identity.id;
        let members = self.members(applied)?;
        let Some(me) = members.iter().find(|member| member.peer.id == id) else {
            return Err(invalid_data(
                "this server is not in the last known membership: recover from another server's disk",
            ));
        };
        // The cluster id changes first, so that the former members can never accept the new entries as their own cluster's.
        let cluster = self.leave_cluster(entropy)?;

        let Position { term, index } = self.recovery_position(applied);
        let single_voter = Membership::new(
            vec![BTreeSet::from([id])],
            BTreeMap::from([(id, Address::from(&me.peer))]),
        )
        .map_err(io::Error::other)?;
        let payloads = payloads.into_iter().map(Payload);
        let payloads = payloads.map(EntryPayload::Normal);
        let entries = (index..).zip(once(EntryPayload::Membership(single_voter)).chain(payloads));
        let mut batch = Batch::new();
        // What the former members had acknowledged would keep the new cluster waiting for them.
        for key in [ACKNOWLEDGED_KEY, AHEAD_KEY, LINEAGE_KEY] {
            batch.delete(key);
        }
        if self.is_behind(applied) {
            // A snapshot was installed, but the log was not purged yet.
            batch.delete_range(entry_key(0), AFTER_ENTRIES);
            batch.put(
                PURGED_KEY,
                codec::encode(&applied.position.unwrap_or_default()),
            );
        }
        batch.put(
            VOTE_KEY,
            codec::encode(&WireVote::from(&Vote::new(Term(term), id))),
        );
        for (index, payload) in entries {
            let log_id = LogId::from(Position { term, index });
            batch.put(entry_key(index), entry_value(&Entry { log_id, payload }));
        }
        // Marks every other known server as removed.
        let seen = stored::read_known_disks(&*self.disk)?.into_keys();
        let others = members.iter().map(|member| member.peer.id).chain(seen);
        for other in others.filter(|other| *other != id) {
            batch.put(removed_key(other), Vec::new());
        }
        self.disk
            .write(batch, Synced::Yes)
            .map_err(io::Error::other)?;
        Ok(DiskIdentity { id, cluster })
    }
}

/// Bootstraps a single-member cluster in a directory that has a state but no identity yet, and syncs. Replaces the log of any earlier
/// attempt.
pub fn bootstrap_from_state(
    directory: &dyn Directory,
    cluster: &str,
    me: &seams::Peer,
    applied: Position,
    entropy: &dyn Entropy,
) -> io::Result<DiskIdentity> {
    if directory.exists(LOG).map_err(io::Error::other)? {
        directory.remove(LOG).map_err(io::Error::other)?;
    }
    let single_voter = Membership::new(
        vec![BTreeSet::from([me.id])],
        BTreeMap::from([(me.id, Address::from(me))]),
    )
    .map_err(io::Error::other)?;
    let term = first_after(applied.term);
    let index = applied.index + 1;
    let entry = Entry {
        log_id: LogId::from(Position { term, index }),
        payload: EntryPayload::Membership(single_voter),
    };
    let mut batch = Batch::new();
    batch.put(PURGED_KEY, codec::encode(&applied));
    batch.put(
        VOTE_KEY,
        codec::encode(&WireVote::from(&Vote::new(Term(term), me.id))),
    );
    batch.put(entry_key(index), entry_value(&entry));
    let disk = directory
        .open(LOG, &DiskOptions::with_wal())
        .map_err(io::Error::other)?;
    disk.write(batch, Synced::Yes).map_err(io::Error::other)?;
    // A new id, so that the servers of the original cluster never accept this one as a member.
    let cluster = format!("{cluster}{RECOVERED_SEPARATOR}{:016x}", entropy.next_u64());
    let identity = Identity::create(directory, entropy, &cluster, me.id)?;
    Ok(DiskIdentity {
        id: identity.id,
        cluster: identity.cluster,
    })
}
