//! Applies a restore's proposals directly to the store, which has no Raft log yet.

use super::{RestoreSeams, refused};
use crate::archive::ArchiveError;
use crate::local_proposal::{operator_actor, random};
use eventstore::{
    Cause, Change, Command, Entry, Intent, Outcome, Position, Proposal, ProposalId, Salt, Time,
};
use eventstore_disk::Store;

/// The revisions of an event.
pub(super) struct Revisions {
    pub first: u64,
    pub last: u64,
}

/// Takes proposals where there is no log: the store is nobody's yet, and is written behind what the old cluster's log had.
pub(super) struct Writer<'a> {
    pub store: &'a Store,
    pub outside: &'a RestoreSeams<'a>,
    pub user: &'a str,
    pub at: u64,
    /// Of all its events; each is an attempt of its own, and names the one before as its cause.
    pub id: ProposalId,
    /// The event before; 0: there is none.
    pub before: u64,
    /// Times only grow.
    pub not_before: Time,
}

impl Writer<'_> {
    pub fn objects(&mut self, changes: Vec<Change>) -> Result<(), ArchiveError> {
        let intent = Intent::Restore { at: self.at };
        self.take(intent, Command::Objects(changes)).map(drop)
    }

    pub fn take(&mut self, intent: Intent, command: Command) -> Result<Revisions, ArchiveError> {
        let view = self.store.view();
        let salt = Salt(random(self.outside.entropy));
        let proposal = Proposal {
            id: self.id,
            actor: operator_actor(self.user),
            cause: Cause {
                revision: self.before,
                round: 0,
            },
            intent,
            first_sent: view.position.index,
            salt,
            expectations: Vec::new(),
            command,
        };
        let position = Position {
            term: view.position.term,
            index: view.position.index + 1,
        };
        let now = Time::from_ms(self.outside.clock.wall_ms() as i64);
        let now = now.max(view.clock).max(self.not_before);
        let entry = Entry {
            clock: now,
            proposals: vec![proposal],
        };
        let applied = self
            .store
            .apply(vec![(position, Some(entry))], &[])
            .map_err(|error| refused(error.to_string()))?;
        match applied.first().and_then(|applied| applied.outcomes.first()) {
            Some((_, Outcome::Accepted { first, last })) => {
                self.id.attempt += 1;
                self.before = *last;
                Ok(Revisions {
                    first: *first,
                    last: *last,
                })
            }
            Some((_, Outcome::Rejected(why))) => {
                Err(refused(format!("the restore was rejected: {why}")))
            }
            None => Err(refused(
                "applying the restore produced no outcome".to_owned(),
            )),
        }
    }
}
