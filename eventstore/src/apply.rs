//! Apply turns a log entry into events. It is deterministic and total, and reads only the state and the entry.
//!
//! For each proposal: deduplicate ▸ check fences ▸ check expectations ▸ stamp ▸ fold ▸ emit the event. A rejected proposal leaves no event.

use crate::codec::encode;
use crate::outcome::{OutcomePosition, OutcomeRecord};
use crate::{
    Actor, Body, Cause, Change, ChangeRecord, ClockStep, Command, Deletion, Digest, Entry,
    Envelope, Event, EventKind, Expectation, Expected, Folded, Key, Mutation, Object, Outcome,
    Position, Proposal, ProposalId, Rejection, Retention, Salt, Session, Stamps, State, Text, Time,
    VERSION_LATE_GRACE, View, renewal,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The result of applying one entry: the input for the disk write, watches, projections and waiting callers.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    pub position: Position,
    /// The events in order, each with the encoded envelope that the digest chain covers.
    pub events: Vec<(Arc<Event>, Bytes)>,
    /// The outcome of every proposal of the entry, in order. A duplicate gets the outcome of the original.
    pub outcomes: Vec<(ProposalId, Outcome)>,
    /// New outcomes to store.
    pub retained: Vec<OutcomeRecord>,
    /// Old outcomes that the new ones displaced.
    pub expired: Vec<OutcomePosition>,
}

/// The log has a higher level than this binary supports, so this server must not apply it.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error(
    "the format level is {level}, but this binary supports levels up to {supported}: upgrade this server; its data is unchanged, and it will resume where it stopped"
)]
pub struct UnsupportedVersion {
    pub level: u32,
    pub supported: u32,
}

/// The most revisions that a restore may skip. Clients parse revisions as signed 64-bit integers, so most of that range must remain.
pub const MAX_GAP: u64 = 1 << 40;

impl State {
    /// Checks that this binary supports the entry's level. Call it before `apply`, and stop the server if it fails.
    pub fn can_apply(&self, entry: &Entry) -> Result<(), UnsupportedVersion> {
        let raised = entry
            .proposals
            .iter()
            .filter_map(|proposal| match &proposal.command {
                Command::Bootstrap { level, .. } | Command::RaiseVersion { level } => Some(*level),
                Command::Objects(_)
                | Command::Round(_)
                | Command::DigestedRound(..)
                | Command::OpenSession { .. }
                | Command::LoseSession { .. }
                | Command::Prune(_)
                | Command::Hold { .. }
                | Command::Release { .. }
                | Command::Restored { .. }
                | Command::SetRetention { .. }
                | Command::ExpireRenewals { .. }
                | Command::StepClock { .. } => None,
            });

        let supported = self.max_supported_version();
        match raised.chain([self.view().level]).max() {
            Some(level) if level > supported => Err(UnsupportedVersion { level, supported }),
            _ => Ok(()),
        }
    }

    /// Applies one entry. See [`crate::Outcomes`] for what the caller must load first.
    ///
    /// # Panics
    /// If the entry's index is not above the last applied one.
    pub fn apply(&mut self, position: Position, entry: &Entry) -> Applied {
        assert!(
            position.index > self.view().position.index,
            "entries are applied once, in order: {position:?} after {:?}",
            self.view().position
        );

        let view = self.view_mut();
        view.position = position;
        view.clock = view.clock.max(entry.clock);

        let mut applied = Applied {
            position,
            ..Applied::default()
        };
        for (slot, proposal) in entry.proposals.iter().enumerate() {
            let outcome = match self
                .outcomes
                .original_outcome(proposal.id, proposal.first_sent)
            {
                Some(first) => first.clone(),
                None => {
                    let outcome = self.apply_proposal(slot as u32, proposal, &mut applied);
                    self.retain_outcome(proposal, &outcome, &mut applied);
                    outcome
                }
            };
            applied.outcomes.push((proposal.id, outcome));
        }
        applied
    }

    fn apply_proposal(&mut self, slot: u32, proposal: &Proposal, applied: &mut Applied) -> Outcome {
        if let Err(rejection) = self.check_preconditions(proposal) {
            return Outcome::Rejected(Box::new(rejection));
        }

        let (first, round) = (self.view().revision + 1, self.view().round);
        let (happened, objects) = match execute(self.view_mut(), proposal) {
            Ok(executed) => executed,
            Err(rejection) => return Outcome::Rejected(Box::new(rejection)),
        };

        let view = self.view_mut();
        // An event takes at least one revision, even if it changed no object.
        view.revision = view.revision.max(first);
        let envelope = Envelope {
            first,
            last: view.revision,
            position: view.position,
            slot,
            time: view.time(),
            id: proposal.id,
            actor: proposal.actor.clone(),
            cause: cause(proposal, round),
            intent: proposal.intent.clone(),
            happened,
        };
        let encoded = Bytes::from(encode(&envelope));
        view.digest = envelope.chain(view.digest, &encoded);

        let event = Event {
            envelope,
            digest: view.digest,
            objects,
        };
        let last = event.revision();
        applied.events.push((Arc::new(event), encoded));
        Outcome::Accepted { first, last }
    }

    /// Checks the proposal's age, its actor's fence (term or session epoch) and its expectations.
    fn check_preconditions(&self, proposal: &Proposal) -> Result<(), Rejection> {
        let view = self.view();
        if proposal.first_sent < self.outcomes.expired_up_to() && retains_outcome(&proposal.actor) {
            return Err(Rejection::TooOld {
                first_sent: proposal.first_sent,
            });
        }

        match &proposal.actor {
            Actor::Reconciler { term, .. } if *term != view.position.term => {
                return Err(Rejection::OtherTerm {
                    decided: *term,
                    applied: view.position.term,
                });
            }
            Actor::Agent { node, epoch }
                if !view
                    .session(node)
                    .is_some_and(|open| open.epoch == *epoch && open.lost.is_none()) =>
            {
                return Err(Rejection::Fenced {
                    node: node.to_string(),
                    epoch: *epoch,
                });
            }
            Actor::User { .. }
            | Actor::Reconciler { .. }
            | Actor::Agent { .. }
            | Actor::Server { .. }
            | Actor::Mirrored(_) => {}
        }

        proposal
            .expectations
            .iter()
            .try_for_each(|expectation| check_expectation(view, expectation))
    }

    fn retain_outcome(&mut self, proposal: &Proposal, outcome: &Outcome, applied: &mut Applied) {
        if retains_outcome(&proposal.actor) {
            let (record, expired) =
                self.outcomes
                    .insert(applied.position.index, proposal.id, outcome.clone());
            applied.retained.push(record);
            applied.expired.extend(expired);
        }
    }
}

fn cause(proposal: &Proposal, round: u64) -> Cause {
    let mut cause = proposal.cause.clone();
    if cause.round == Cause::THIS_ROUND {
        cause.round = round;
    }
    cause
}

/// Reconcilers' outcomes are not retained: a duplicate could only arrive in another term, where the term check rejects it.
fn retains_outcome(actor: &Actor) -> bool {
    !matches!(actor, Actor::Reconciler { .. })
}

fn check_expectation(view: &View, expectation: &Expectation) -> Result<(), Rejection> {
    let current = view.get(&expectation.key);
    let holds = match &expectation.is {
        Expected::Policy(policy) => view.settings.policy.as_ref() == policy.as_deref(),
        Expected::Absent => current.is_none(),
        Expected::Revision(revision) => {
            current.is_some_and(|object| object.revision() == *revision)
        }
        Expected::Uid(uid) => current.is_some_and(|object| object.uid() == *uid),
        Expected::NotTerminating => current.is_some_and(|object| !object.is_terminating()),
    };

    if holds {
        return Ok(());
    }
    Err(Rejection::Expectation {
        key: expectation.key.clone(),
        expected: expectation.is.clone(),
        current: current.map(|object| object.revision()),
    })
}

/// Executes a proposal's command on the view. An error leaves the view unchanged. All checks come before the first change,
/// because keeping a view to roll back to would make every proposal copy the tree nodes that it touches.
fn execute(view: &mut View, proposal: &Proposal) -> Result<(EventKind, Vec<Folded>), Rejection> {
    check_level(view, proposal)?;
    renewal::check(view, proposal)?;

    let happened = match &proposal.command {
        Command::Bootstrap { .. } if view.level > 0 => {
            return not_now("the cluster is founded already");
        }
        Command::Bootstrap { cluster, level } => {
            view.cluster = *cluster;
            view.level = *level;
            EventKind::Bootstrapped {
                cluster: *cluster,
                level: *level,
            }
        }
        Command::Objects(changes) => return apply_changes(view, proposal, changes),
        Command::Round(round) => {
            view.round = view.revision + 1;
            EventKind::Round(round.clone())
        }
        Command::DigestedRound(round, digest) => {
            view.round = view.revision + 1;
            EventKind::DigestedRound(round.clone(), digest.clone())
        }
        Command::OpenSession { node, server } => open_session(view, node, server),
        Command::LoseSession { node, epoch } => lose_session(view, node, *epoch)?,
        Command::RaiseVersion { level } if *level <= view.level => {
            return not_now("the log is at that level already");
        }
        Command::RaiseVersion { level } => {
            view.level = *level;
            EventKind::VersionRaised { level: *level }
        }
        Command::Prune(requested) => {
            let newest = view.revision;
            let moved = retention(view, |retention| retention.prune(requested, newest))?;
            EventKind::Pruned(moved)
        }
        Command::Hold { name, revision } => {
            let newest = view.revision;
            retention(view, |retention| retention.hold(name, *revision, newest))?;
            EventKind::Held {
                name: name.clone(),
                revision: *revision,
            }
        }
        Command::Release { name } => EventKind::Released {
            name: name.clone(),
            revision: retention(view, |retention| retention.release(name))?,
        },
        Command::Restored { cluster, gap, at } => restore(view, *cluster, *gap, *at)?,
        Command::SetRetention { expected, policy } => {
            if view.settings.policy.as_ref() != expected.as_deref() {
                return not_now("the retention policy has changed");
            }
            policy.check()?;
            Arc::make_mut(&mut view.settings).policy = Some(policy.clone());
            EventKind::RetentionSet(policy.clone())
        }
        Command::ExpireRenewals { before } => {
            let newest = view.revision;
            let before = retention(view, |retention| retention.expire_renewals(*before, newest))?;
            EventKind::RenewalsExpired { before }
        }
        Command::StepClock { offset_ms } => {
            let step = ClockStep {
                revision: view.revision + 1,
                clock: view.clock,
                offset_ms: *offset_ms,
            };
            let by_ms = Arc::make_mut(&mut view.settings).calendar.step(step)?;
            EventKind::ClockStepped { by_ms }
        }
    };
    Ok((happened, Vec::new()))
}

/// The text is stored with the outcome, so it is a part of the format and must not change.
fn not_now<T>(why: &str) -> Result<T, Rejection> {
    Err(Rejection::NotNow(why.to_owned()))
}

fn open_session(view: &mut View, node: &Text, server: &Text) -> EventKind {
    let session = Session {
        server: server.clone(),
        epoch: view.revision + 1,
        opened: view.clock,
        lost: None,
    };
    view.set_session(node.clone(), session);
    EventKind::SessionOpened {
        node: node.clone(),
        server: server.clone(),
    }
}

fn lose_session(view: &mut View, node: &Text, epoch: u64) -> Result<EventKind, Rejection> {
    let session = view.session(node);
    let Some(open) = session.filter(|open| open.epoch == epoch && open.lost.is_none()) else {
        return not_now("that session is not open");
    };

    let lost = Session {
        lost: Some(view.clock),
        ..open.clone()
    };
    view.set_session(node.clone(), lost);
    Ok(EventKind::SessionLost {
        node: node.clone(),
        epoch,
    })
}

/// Gives the state a new cluster's id, and skips the revisions that the old cluster may have issued.
fn restore(view: &mut View, cluster: Uuid, gap: u64, at: u64) -> Result<EventKind, Rejection> {
    if at > view.revision {
        return not_now("there is no such revision to restore");
    }
    if gap > MAX_GAP {
        return not_now("the gap is too wide");
    }

    let happened = EventKind::Restored {
        before: view.cluster,
        digest: view.digest,
        cluster,
        gap,
        at,
    };
    view.cluster = cluster;
    view.revision += gap.max(1);
    view.end_sessions();
    Ok(happened)
}

/// Checks that the log's level allows the proposal. Before bootstrap the level is 0, which allows only `Bootstrap`.
fn check_level(view: &View, proposal: &Proposal) -> Result<(), Rejection> {
    if view.level == 0 && !matches!(proposal.command, Command::Bootstrap { .. }) {
        return Err(Rejection::NotNow(
            "the cluster is not founded yet".to_owned(),
        ));
    }

    let level = proposal.level();
    if level > view.level.max(1) {
        return Err(Rejection::NotNow(format!(
            "the log is at level {}, this takes level {level}: every server must be upgraded first",
            view.level
        )));
    }
    Ok(())
}

fn retention<T>(
    view: &mut View,
    change: impl FnOnce(&mut Retention) -> Result<T, Rejection>,
) -> Result<T, Rejection> {
    change(Arc::make_mut(&mut view.retention))
}

fn apply_changes(
    view: &mut View,
    proposal: &Proposal,
    changes: &[Change],
) -> Result<(EventKind, Vec<Folded>), Rejection> {
    check_changes(view, changes)?;

    let mut records = Vec::with_capacity(changes.len());
    let mut objects = Vec::with_capacity(changes.len());
    for (index, change) in changes.iter().enumerate() {
        let revision = view.revision + 1;
        let folded = match change.what.body() {
            Some(body) => put(
                view,
                change,
                body,
                revision,
                proposal.salt.of_change(index as u32),
            ),
            None => remove(view, &change.key, revision),
        };
        view.revision = revision;
        records.push(record(&folded));
        objects.push(folded);
    }
    Ok((EventKind::Objects(records), objects))
}

/// Writes an object's new version. A copy brings its own stamps, and a creation may bring its uid.
fn put(view: &mut View, change: &Change, body: &Body, revision: u64, salt: Salt) -> Folded {
    let (cluster, clock, level) = (view.cluster, view.time(), view.level);
    let (before, object) = view.change(&change.key, |before| {
        let stamp = |grace_s| stamps(cluster, clock, level, revision, before, grace_s);
        let stamps = match change.what {
            Mutation::Put { delete_grace_s, .. } => stamp(delete_grace_s),
            Mutation::Create { uid, .. } if before.is_none() => Stamps { uid, ..stamp(None) },
            Mutation::Create { .. } | Mutation::Remove => stamp(None),
            Mutation::Copy {
                uid,
                created,
                deletion,
                ..
            } => Stamps {
                uid,
                revision,
                created,
                deletion,
            },
        };
        Arc::new(Object::stamp(change.key.clone(), body, stamps, salt))
    });
    Folded {
        key: change.key.clone(),
        revision,
        before,
        after: Some(object),
    }
}

fn remove(view: &mut View, key: &Key, revision: u64) -> Folded {
    let before = view.remove(key, revision);
    assert!(
        before.is_some(),
        "{key} exists, because check_changes passed"
    );
    Folded {
        key: key.clone(),
        revision,
        before,
        after: None,
    }
}

/// Checks that all changes can be made in order: every key is well formed, and a removed object exists at that point.
fn check_changes(view: &View, changes: &[Change]) -> Result<(), Rejection> {
    let mut exists: BTreeMap<&Key, bool> = BTreeMap::new();
    for change in changes {
        let key = &change.key;
        if !key.well_formed() {
            // A malformed key's encoding would sort wrongly, and could collide with another key's.
            return Err(Rejection::NotNow(format!("{key} is no key")));
        }

        let removes = matches!(change.what, Mutation::Remove);
        if removes
            && !exists
                .get(key)
                .copied()
                .unwrap_or_else(|| view.get(key).is_some())
        {
            return Err(Rejection::NotNow(format!("{key} is not there")));
        }
        if changes.len() > 1 {
            exists.insert(key, !removes);
        }
    }
    Ok(())
}

/// The stamps of a new version. The uid and creation time come from the previous version. The deletion time is the clock plus the
/// grace period, and can only move earlier afterwards.
fn stamps(
    cluster: Uuid,
    clock: Time,
    level: u32,
    revision: u64,
    before: Option<&Object>,
    delete_grace_s: Option<i64>,
) -> Stamps {
    let now = Time::from_s(clock.s());
    let requested = delete_grace_s.map(|grace_s| Deletion {
        at: Time::from_s(now.s().saturating_add(grace_s.max(0))),
        grace_s: match grace_s {
            Deletion::WITHOUT_GRACE => Deletion::WITHOUT_GRACE,
            grace_s => grace_s.max(0),
        },
    });

    let stamped = before.and_then(|object| object.stamps.deletion);
    let deletion = match (stamped, requested) {
        (Some(stamped), Some(requested)) => Some(shortened(level, stamped, requested)),
        (stamped, requested) => stamped.or(requested),
    };

    match before {
        Some(object) => Stamps {
            revision,
            deletion,
            ..object.stamps
        },
        None => Stamps {
            uid: uid(cluster, revision),
            revision,
            created: now,
            deletion,
        },
    }
}

/// Merges a repeated deletion into the existing one. The deletion time never moves later. The grace period must still be able to
/// reach 0 after that time, because only then does removing the last finalizer remove the object.
fn shortened(level: u32, stamped: Deletion, requested: Deletion) -> Deletion {
    if requested.at < stamped.at {
        requested
    } else if level >= VERSION_LATE_GRACE && (0..stamped.grace_s).contains(&requested.grace_s) {
        Deletion {
            at: stamped.at,
            grace_s: requested.grace_s,
        }
    } else {
        stamped
    }
}

/// A version 8 UUID (RFC 9562), derived from the cluster id and the revision, which together identify one creation.
fn uid(cluster: Uuid, revision: u64) -> Uuid {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(
        &Digest::of(&[b"uid", cluster.as_bytes(), &revision.to_be_bytes()]).0[..16],
    );
    uuid::Builder::from_custom_bytes(bytes).into_uuid()
}

fn record(folded: &Folded) -> ChangeRecord {
    let Some(object) = folded.after.as_ref().or(folded.before.as_ref()) else {
        unreachable!("a change has a version before or after");
    };
    ChangeRecord {
        key: folded.key.clone(),
        revision: folded.revision,
        before: folded.before.as_ref().map_or(0, |before| before.revision()),
        uid: object.stamps.uid,
        created: object.stamps.created,
        deletion: object.stamps.deletion,
        hash: folded.after.as_ref().map(|after| after.hash),
    }
}

/// The key of the Namespace that contains the object, for a `NotTerminating` expectation. `None` for a cluster-scoped object.
pub fn namespace_of(key: &Key) -> Option<Key> {
    (!key.namespace.is_empty()).then(|| Key::namespace_object(key.namespace.clone()))
}
