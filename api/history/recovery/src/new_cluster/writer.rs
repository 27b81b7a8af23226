//! Writes a restore's events directly to the store, which has no Raft log yet.

use super::Notes;
use super::plan::Step;
use super::{RestoreSeams, failed, refused};
use crate::local_proposal::{new_id, operator_actor, random};
use archive::ArchiveError;
use archive::secret_keys::SecretKeys;
use eventstore::{
    Archived, Calendar, Cause, Change, ChangeRecord, Command, Digest, Entry, Envelope, EventKind,
    Intent, Outcome, Position, Proposal, ProposalId, Salt, Time, View, encode,
};
use eventstore_disk::Store;
use std::mem::discriminant;

/// Changes of one event, and their bytes: far below what a proposal may have.
pub(super) const MAX_CHANGES: usize = 900;
pub(super) const MAX_BYTES: usize = Proposal::MAX_BYTES / 2;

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

    /// One event for each node, because a record may be large.
    pub fn hand_over(&mut self, end: &View, are_nodes_lost: bool) -> Result<(), ArchiveError> {
        let mut records =
            super::handover::records(end, &self.store.view(), are_nodes_lost).into_iter();
        records.try_for_each(|record| self.objects(vec![record]))
    }

    /// Writes a plan in as many events as it takes. Removals get events of their own, so that no event changes a key twice.
    pub fn steps(&mut self, steps: Vec<Step>) -> Result<(), ArchiveError> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for step in steps {
            let (Step::Put(object) | Step::Remove(object)) = &step;
            let is_full = bytes + object.bytes.len() > MAX_BYTES || batch.len() == MAX_CHANGES;
            if batch
                .last()
                .is_some_and(|last| is_full || discriminant(last) != discriminant(&step))
            {
                self.append(&std::mem::take(&mut batch))?;
                bytes = 0;
            }
            bytes += object.bytes.len();
            batch.push(step);
        }
        if batch.is_empty() {
            Ok(())
        } else {
            self.append(&batch)
        }
    }

    /// Builds the event without apply, which would stamp the objects anew. Every format level has such events.
    fn append(&mut self, steps: &[Step]) -> Result<(), ArchiveError> {
        let (view, salt) = (self.store.view(), Salt(random(self.outside.entropy)));
        let (mut records, mut bodies) = (Vec::new(), Vec::new());
        for (index, step) in (0..).zip(steps) {
            let (Step::Put(object) | Step::Remove(object)) = step;
            let body = matches!(step, Step::Put(_)).then(|| (salt.of_change(index), object.body()));
            records.push(ChangeRecord {
                key: object.key.clone(),
                revision: view.revision + 1 + u64::from(index),
                before: view.get(&object.key).map_or(0, |before| before.revision()),
                uid: object.uid(),
                created: object.stamps.created,
                deletion: object.stamps.deletion,
                hash: body
                    .as_ref()
                    .map(|(salt, body)| Digest::of_body(*salt, body)),
            });
            bodies.extend(body.map(Some));
        }
        let (position, clock) = self.next_entry();
        let time = clock.plus_ms(view.settings.calendar.offset_ms());
        let last = view.revision + records.len() as u64;
        let envelope = Envelope {
            first: view.revision + 1,
            last,
            position,
            slot: 0,
            time,
            id: self.id,
            actor: operator_actor(self.user),
            cause: Cause::new(self.before, 0),
            intent: Intent::Restore { at: self.at },
            happened: EventKind::Objects(records),
        };
        let envelope = encode(&envelope).into();
        self.store
            .append(Archived { envelope, bodies })
            .map_err(failed)?;
        self.id.attempt += 1;
        self.before = last;
        Ok(())
    }

    /// Steps calendar time over the period since the backup's end, which the continuous clock does not count.
    pub fn step_clock(&mut self) -> Result<(), ArchiveError> {
        let (view, now) = (self.store.view(), self.now());
        let offset_ms = now.since_ms(replica::clock::after_stop(&view, now));
        if offset_ms - view.settings.calendar.offset_ms() >= Calendar::MIN_STEP_MS {
            self.take(
                Intent::Restore { at: self.at },
                Command::StepClock { offset_ms },
            )?;
            // The `restored` event has no cause.
            self.before = 0;
        }
        Ok(())
    }

    fn now(&self) -> Time {
        Time::from_ms(self.outside.clock.wall_ms() as i64).max(self.not_before)
    }

    /// With the continuous clock.
    fn next_entry(&self) -> (Position, Time) {
        let view = self.store.view();
        let position = Position {
            term: view.position.term,
            index: view.position.index + 1,
        };
        (position, replica::clock::after_stop(&view, self.now()))
    }

    pub fn take(&mut self, intent: Intent, command: Command) -> Result<Revisions, ArchiveError> {
        let view = self.store.view();
        let salt = Salt(random(self.outside.entropy));
        let proposal = Proposal {
            id: self.id,
            actor: operator_actor(self.user),
            cause: Cause::new(self.before, 0),
            intent,
            first_sent: view.position.index,
            salt,
            expectations: Vec::new(),
            command,
        };
        let (position, now) = self.next_entry();
        let entry = Entry {
            clock: now,
            proposals: vec![proposal],
        };
        let applied = self
            .store
            .apply(vec![(position, Some(entry))], &[])
            .map_err(failed)?;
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

/// Makes the objects of a stopped server's store what they were at revision `at`, with the exceptions of any recovery.
pub(crate) fn roll_back(
    store: &Store,
    at: u64,
    outside: &RestoreSeams,
    user: &str,
    keys: &SecretKeys,
) -> Result<Notes, ArchiveError> {
    let ((steps, mut notes), end) = (super::plan::from_own_past(store, at, keys)?, store.view());
    let mut writer = Writer {
        store,
        outside,
        user,
        at,
        id: new_id(outside.entropy),
        before: end.revision,
        not_before: end.time(),
    };
    writer.steps(steps)?;
    writer.hand_over(&end, false)?;
    notes.awaited_nodes = super::handover::awaited_nodes(&store.view());
    Ok(notes)
}
