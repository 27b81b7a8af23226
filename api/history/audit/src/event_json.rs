//! An event as the API shows it: its actor, intent, cause and effect. What would tell of objects that the caller does not see is left out.

use super::viewer::Viewer;
use eventstore::{Operation, sentences};
use past::diff::diff;

use eventstore::{
    Actor, Certainty, Envelope, EventKind, Intent, Key, Object, Outcome, ProposalId, Text,
};
use eventstore_disk::{Store, StoreError};
use protocol::{ActorKind, Cause, Change, ChangeType, LogEvent, RestoreLink};
use reconcilers::scheduler;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// What is known of the requests whose restores took several events: which event came behind which.
#[derive(Default)]
pub struct Restores(BTreeMap<ProposalId, Outcome>);

impl Restores {
    /// Looks for all of them at once, where there is one: it may take a search of all outcomes that are kept.
    pub fn among<'a>(
        store: &Store,
        envelopes: impl Iterator<Item = &'a Envelope>,
    ) -> Result<Self, StoreError> {
        let restores = envelopes.filter(|event| restored_revision(event.operation()).is_some());
        let (mut uuids, mut first) = (BTreeSet::new(), u64::MAX);
        for event in restores {
            uuids.insert(event.id.uuid);
            first = first.min(event.position.index);
        }
        // What goes on behind an event was sent when it was applied.
        Ok(Self(store.outcomes_of(&uuids, first)?))
    }

    /// The next event of the same request, as long as outcomes are kept. Between the two lie the tries that were rejected.
    fn continued_in(&self, id: ProposalId) -> Option<u64> {
        let behind = (Bound::Excluded(id), Bound::Unbounded);
        let of_request = self
            .0
            .range(behind)
            .take_while(|(next, _)| next.uuid == id.uuid);
        of_request
            .map(|(_, outcome)| outcome)
            .find_map(|outcome| match outcome {
                Outcome::Accepted { last, .. } => Some(*last),
                Outcome::Rejected(_) => None,
            })
    }

    /// The event's own part; of a restore that took several events, also which came before it and behind it.
    pub fn item(&self, viewer: &Viewer, envelope: &Envelope) -> LogEvent {
        let mut item = of_envelope(viewer, envelope);
        if let Some(at) = restored_revision(envelope.operation()) {
            let continues = Some(envelope.cause.revision).filter(|revision| *revision > 0);
            let continued_in = self.continued_in(envelope.id);
            let source = match envelope.operation() {
                Some(Operation::RestoreBackup(source)) if viewer.sees_everything() => Some(source),
                _ => None,
            };
            item.restore = Some(RestoreLink {
                at,
                continues,
                continued_in,
                source: source.as_ref().map(Into::into),
            });
            if let Some(revision) = continues {
                item.intent_text += &format!(", continues revision {revision}");
            }
            if let Some(revision) = continued_in {
                item.intent_text += &format!(", continued in revision {revision}");
            }
        }
        item
    }
}

/// None: it is not a restore.
fn restored_revision(operation: Option<Operation>) -> Option<u64> {
    match operation? {
        Operation::Restore { at } => Some(at),
        Operation::RestoreBackup(source) => Some(source.revision),
        _ => None,
    }
}

pub fn of_envelope(viewer: &Viewer, envelope: &Envelope) -> LogEvent {
    let records = envelope.happened.changes().iter();
    let controller = match &envelope.actor {
        Actor::Reconciler { name, .. } => name.as_str(),
        _ => "",
    };
    let keys = records.clone().map(|record| &record.key);
    let (name, text) = shown_intent(viewer, controller, &envelope.intent, keys);
    let source_version = match &envelope.actor {
        Actor::Mirrored(author) => {
            Some(author.source_version.to_string()).filter(|it| !it.is_empty())
        }
        _ => None,
    };
    let facts = envelope.cause.facts.read();
    let mut item = LogEvent {
        revision: envelope.last,
        first: envelope.first,
        time: envelope.time.milli(),
        id: envelope.id.uuid.to_string(),
        actor: protocol::Actor {
            credential: facts.credential.as_ref().map(ToString::to_string),
            ..actor(&viewer.author(envelope.last, &envelope.actor))
        },
        source_version,
        source_time: protocol::SourceTime::of(envelope),
        intent: name.to_owned(),
        intent_text: text,
        cause: Cause {
            revision: envelope.cause.revision,
            round: envelope.cause.round,
        },
        happened: happened(&envelope.happened),
        restore: None,
        command: envelope.command_id().map(|id| protocol::ClientCommand {
            id: id.to_string(),
            name: facts.command.unwrap_or_default().to_string(),
        }),
    };
    if !viewer.sees_everything() {
        let seen = Vec::from_iter(records.filter(|record| viewer.sees_change(record)));
        item.first = seen.first().map_or(envelope.last, |record| record.revision);
        item.happened = objects_changed(seen.len());
    }
    item
}

/// One object's change beside it.
pub fn with_change(
    viewer: &Viewer,
    event: LogEvent,
    key: &Key,
    revision: u64,
    before: Option<&Object>,
    after: Option<&Object>,
) -> Change {
    let (change, lines) = match (before, after) {
        (None, _) => (ChangeType::Created, Vec::new()),
        (Some(_), None) => (ChangeType::Deleted, Vec::new()),
        (Some(_), Some(_)) => {
            let (before, after) = viewer.open_change(before, after);
            (ChangeType::Updated, diff(&before, &after))
        }
    };
    Change {
        event,
        change_revision: revision,
        key: Some(key.into()),
        change: Some(change),
        diff: Some(lines),
        ..Change::default()
    }
}

pub(super) fn actor(actor: &Actor) -> protocol::Actor {
    let named = protocol::Actor::new;
    match actor {
        Actor::User {
            user,
            groups,
            impersonator,
            client,
            address,
        } => protocol::Actor {
            groups: Some(groups.iter().map(ToString::to_string).collect()),
            client: Some(client.to_string()),
            address: Some(address.to_string()),
            impersonator: Some(impersonator.as_ref().map(ToString::to_string)),
            ..named(ActorKind::User, user)
        },
        Actor::Reconciler { name, term } => protocol::Actor {
            term: Some(replica::term_number(*term)),
            ..named(ActorKind::Reconciler, name)
        },
        Actor::Agent { node, epoch } => protocol::Actor {
            epoch: Some(*epoch),
            ..named(ActorKind::Agent, node)
        },
        Actor::Server { name } => named(ActorKind::Server, name),
        Actor::Mirrored(author) => protocol::Actor {
            certainty: Some(match author.certainty {
                Certainty::Exact => protocol::AuthorCertainty::Exact,
                Certainty::Inferred => protocol::AuthorCertainty::Inferred,
                Certainty::Unknown => protocol::AuthorCertainty::Unknown,
            }),
            ..if author.is_component {
                named(ActorKind::Reconciler, actor.name())
            } else {
                self::actor(&actor.as_local())
            }
        },
    }
}

/// An intent's name and text. A text may name any of the `written` objects, so it needs the right to see them all.
pub fn shown_intent<'a>(
    viewer: &Viewer,
    controller: &str,
    shown: &Intent,
    mut written: impl Iterator<Item = &'a Key>,
) -> (&'static str, String) {
    let (name, text) = intent(shown);
    let text = match (shown, restored_revision(sentences::decode(shown))) {
        _ if viewer.sees_everything() => text,
        (_, Some(at)) => intent(&Intent::Restore { at }).1,
        (Intent::Evict { .. }, _) if controller == scheduler::NAME => {
            "Evict: preempted by a pod of higher priority".to_owned()
        }
        _ if !written.all(|key| key.hidden() || viewer.sees(key)) => name.to_owned(),
        // The reason counts and compares nodes.
        (Intent::Bind { node, .. }, _) if !viewer.sees_nodes() => format!("Bind to {node}"),
        _ => text,
    };
    (name, text)
}

/// Its name, and what it says to people.
fn intent(intent: &Intent) -> (&'static str, String) {
    match intent {
        Intent::Create => ("Create", "Create".into()),
        Intent::Update => ("Update", "Update".into()),
        // A mirror does not know these details.
        Intent::Patch { kind } if kind.is_empty() => ("Patch", "Patch".into()),
        Intent::Delete { propagation, .. } if propagation.is_empty() => ("Delete", "Delete".into()),
        Intent::Bind { node, reason } if reason.is_empty() => ("Bind", format!("Bind to {node}")),
        Intent::Patch { kind } => ("Patch", format!("Patch ({kind})")),
        Intent::Apply {
            manager,
            force: false,
        } => ("Apply", format!("Apply as {manager}")),
        Intent::Apply {
            manager,
            force: true,
        } => ("Apply", format!("Apply as {manager}, forced")),
        Intent::Delete {
            grace_s: Some(grace_s),
            propagation,
        } => (
            "Delete",
            format!("Delete ({propagation}, grace period {grace_s} s)"),
        ),
        Intent::Delete {
            grace_s: None,
            propagation,
        } => ("Delete", format!("Delete ({propagation})")),
        Intent::DeleteCollection => ("DeleteCollection", "Delete collection".into()),
        Intent::Status => ("Status", "Report status".into()),
        Intent::Scale { from, to } => ("Scale", format!("Scale {from} → {to}")),
        Intent::Bind { node, reason } => ("Bind", format!("Bind to {node}: {reason}")),
        Intent::Evict { reason } => ("Evict", format!("Evict: {reason}")),
        Intent::Taint { reason } => ("Taint", format!("Taint: {reason}")),
        Intent::Collect { owner } => ("Collect", format!("Garbage-collect dependents of {owner}")),
        Intent::Remove { reason } => ("Remove", format!("Remove: {reason}")),
        Intent::Reconcile { what } => {
            let name = match sentences::decode(intent) {
                Some(Operation::RestoreBackup(_)) => "Restore",
                Some(Operation::Undo { .. }) => "Undo",
                Some(Operation::PartialBootstrap) => "Found",
                _ => "Reconcile",
            };
            (name, what.to_string())
        }
        Intent::Session => ("Session", "Session".into()),
        Intent::Round => ("Round", "Open a round".into()),
        Intent::Bootstrap => ("Found", "Bootstrap the cluster".into()),
        Intent::Prune => ("Prune", "Prune history".into()),
        Intent::Hold => ("Hold", "Hold history".into()),
        Intent::Release => ("Release", "Release a hold".into()),
        Intent::Restore { at } => ("Restore", format!("Restore as of revision {at}")),
        Intent::Renew(by) => self::intent(&by.intent()),
        Intent::SetRetention => ("SetRetention", "Set the retention".into()),
        Intent::Listed { is_first: true } => ("Listed", "Found in the source".into()),
        Intent::Listed { is_first: false } => ("Listed", "Found after a gap".into()),
        Intent::StepClock => ("StepClock", "Step the clock".into()),
    }
}

fn objects_changed(count: usize) -> String {
    match count {
        1 => "1 object changed".into(),
        count => format!("{count} objects changed"),
    }
}

fn happened(happened: &EventKind) -> String {
    match happened {
        EventKind::Bootstrapped { cluster, level } => {
            format!("cluster {cluster} bootstrapped with format level {level}")
        }
        EventKind::Objects(records) => objects_changed(records.len()),
        EventKind::Round(round) | EventKind::DigestedRound(round, _) => format!(
            "round opened at revision {} over {} keys",
            round.world,
            round.decided.len()
        ),
        EventKind::SessionOpened { node, server } => {
            format!("session of {node} opened on {server}")
        }
        EventKind::SessionLost { node, epoch } => format!("session {epoch} of {node} lost"),
        EventKind::VersionRaised { level } => format!("format level raised to {level}"),
        EventKind::Pruned(horizons) => {
            let all = (horizons.all > 0).then(|| format!("all before {}", horizons.all));
            let one = |(resource, before): &(Text, u64)| format!("{resource} before {before}");
            let gone: Vec<String> = all
                .into_iter()
                .chain(horizons.resources.iter().map(one))
                .collect();
            format!("history pruned: {}", gone.join(", "))
        }
        EventKind::RetentionSet(policy) => {
            let policy = protocol::retention_syntax::summary(policy);
            format!("retention policy set: {policy}")
        }
        EventKind::RenewalsExpired { before } => {
            format!("renewals of Leases before revision {before} expired")
        }
        EventKind::ClockStepped { by_ms } => format!("clock stepped by {by_ms:+} ms"),
        EventKind::Held { name, revision } => {
            format!("hold {name} set at revision {revision}")
        }
        EventKind::Released { name, revision } => {
            format!("hold {name} at revision {revision} released")
        }
        EventKind::Restored {
            before,
            digest,
            cluster,
            gap,
            at,
        } => {
            format!(
                "cluster {cluster} restored from {before} with digest {digest}, as of revision {at}; {gap} revisions skipped"
            )
        }
    }
}
