//! Decides a recorded bind again with tracing on. Only the scheduler's part of the round is replayed, and it reads no session.

use super::past_world::load;
use super::{ReplayError, Source};
use eventstore::{Actor, Envelope, Key, Round, RoundDigest};
use eventstore_disk::ReadError;
use protocol::NoTrace;
use reconcilers::scheduler::{Scheduler, Trace};
use reconcilers::{Comparison, Config, LOGIC, World, all_indexes, resource};

/// `bind` is an event of the scheduler that bound `pod`. It blocks on the disk.
pub(crate) fn trace_bind(
    source: Source,
    bind: &Envelope,
    pod: &Key,
) -> Result<Result<Trace, NoTrace>, ReadError> {
    match replay(source, bind, pod) {
        Ok(trace) => Ok(trace),
        Err(ReplayError::Read(ReadError::Compacted { .. })) => Ok(Err(NoTrace::Pruned)),
        Err(ReplayError::Cancelled) => Ok(Err(NoTrace::TimedOut)),
        Err(ReplayError::Read(error)) => Err(error),
    }
}

fn replay(
    source: Source,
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
    let view = source.store.view();
    let mut world = World::without_objects(round.world, view.level, [], &all_indexes());
    world.calendar = view.settings.calendar.until(round.world).into();
    // Events and Leases are pruned early, and no plugin reads them.
    let is_read = |name: &str| {
        let is_kept_whole = view.retention.horizon_of(name) <= view.retention.horizon();
        name == resource::PODS || name == resource::NODES || (is_kept_whole && World::reads(name))
    };
    for name in view.resources().filter(|name| is_read(name)) {
        load(source, name, &mut world)?;
    }
    if !is_own_logic && !recorded.is_some_and(|digest| has_digest(&world, round, digest, bind, pod))
    {
        return Ok(Err(NoTrace::OtherLogic));
    }
    let trace = Scheduler::default().trace_bind(&world, round, pod, &bind.intent);
    Ok(trace.ok_or(NoTrace::NotReproduced))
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
