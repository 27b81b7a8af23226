//! Decides a recorded bind again with tracing on. Only the scheduler's part of the round is replayed, and it reads no session.

use super::past_world::each_object;
use super::{ReplayError, Source};
use eventstore::{Actor, Envelope, Key, Round, RoundDigest, View};
use eventstore_disk::ReadError;
use protocol::NoTrace;
use reconcilers::scheduler::{Scheduler, Trace};
use reconcilers::{Comparison, Config, LOGIC, World, resource};

/// `bind` is an event of the scheduler that bound `pod`. It blocks on the disk.
pub fn trace_bind(
    source: Source,
    present: (&View, World),
    bind: &Envelope,
    pod: &Key,
) -> Result<Result<Trace, NoTrace>, ReadError> {
    match replay(source, present, bind, pod) {
        Ok(trace) => Ok(trace),
        Err(ReplayError::Read(ReadError::Compacted { .. })) => Ok(Err(NoTrace::Pruned)),
        Err(ReplayError::Cancelled) => Ok(Err(NoTrace::TimedOut)),
        Err(ReplayError::Read(error)) => Err(error),
    }
}

fn replay(
    source: Source,
    present: (&View, World),
    bind: &Envelope,
    pod: &Key,
) -> Result<Result<Trace, NoTrace>, ReplayError> {
    let event = source.store.recorded_at(bind.cause.round)?;
    let Some((round, recorded)) = event
        .as_ref()
        .and_then(|event| event.envelope.happened.round())
    else {
        return Ok(Err(NoTrace::NotReproduced));
    };
    let is_own_logic = round.logic == LOGIC;
    if !is_own_logic && recorded.is_none() {
        return Ok(Err(NoTrace::OtherLogic));
    }
    let world = rewind(source, present, round.world)?;
    if !is_own_logic && !recorded.is_some_and(|digest| has_digest(&world, round, digest, bind, pod))
    {
        return Ok(Err(NoTrace::OtherLogic));
    }
    let trace = Scheduler::default().trace_bind(&world, round, pod, &bind.intent);
    Ok(trace.ok_or(NoTrace::NotReproduced))
}

/// Takes the present world's objects back to a revision, and decodes only those that have changed since.
fn rewind(
    source: Source,
    (view, mut world): (&View, World),
    revision: u64,
) -> Result<World, ReplayError> {
    world.revision = revision;
    world.calendar = view.settings.calendar.until(revision).into();
    for name in view
        .resources()
        .filter(|name| World::reads(name) && view.last_change(name) > revision)
    {
        source.check_cancelled()?;
        for newer in view
            .list(name, None)
            .filter(|object| object.revision() > revision)
        {
            world.unload(&newer.key);
        }
        // Events and Leases are pruned early, and no plugin reads them.
        let is_kept_whole = view.retention.horizon_of(name) <= view.retention.horizon();
        if is_kept_whole || name == resource::PODS || name == resource::NODES {
            each_object(source, name, revision, |object| {
                if view
                    .get(&object.key)
                    .is_none_or(|present| present.revision() > revision)
                {
                    world.load(object);
                }
            })?;
        }
    }
    Ok(world)
}

/// Whether this version's scheduler binds the pod in a decision that has the recorded digest.
fn has_digest(
    world: &World,
    round: &Round,
    recorded: &RoundDigest,
    bind: &Envelope,
    pod: &Key,
) -> bool {
    let config = world.config().and_then(|stored| Config::read(stored));
    let (Actor::Reconciler { name, .. }, Some(config)) = (&bind.actor, config) else {
        return false;
    };
    let (mut round, mut recorded) = (round.clone(), recorded.clone());
    let entries = round.decided.into_iter().zip(recorded.decisions);
    (round.decided, recorded.decisions) = entries.filter(|((by, _), _)| by == name).unzip();
    let replayed = reconcilers::replay(&reconcilers::all(&config), world, &round);
    let position = replayed.decisions.iter().position(|decision| {
        let mut binds = decision.drafts.iter().filter(|it| it.intent == bind.intent);
        binds.any(|draft| draft.writes.iter().any(|(key, _)| key == pod))
    });
    position.is_some_and(|position| match replayed.compare_with_digest(&recorded) {
        Comparison::Equal => true,
        Comparison::Different(mismatches) => !mismatches.contains(&position),
        Comparison::Inconclusive => false,
    })
}
