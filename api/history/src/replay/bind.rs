//! Decides a recorded bind again with tracing on. Only the scheduler's part of the round is replayed, and it reads no session.

use super::past_world::load;
use super::{ReplayError, Source};
use eventstore::{Envelope, Key};
use eventstore_disk::ReadError;
use protocol::NoTrace;
use reconcilers::scheduler::{Scheduler, Trace};
use reconcilers::{LOGIC, World, all_indexes, resource};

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
    let Some((round, _)) = event
        .as_ref()
        .and_then(|event| event.envelope.happened.round())
    else {
        return Ok(Err(NoTrace::NotReproduced));
    };
    if round.logic != LOGIC {
        return Ok(Err(NoTrace::OtherLogic));
    }
    let view = source.store.view();
    let mut world = World::without_objects(round.world, view.level, [], &all_indexes());
    // Events and Leases are pruned early, and no plugin reads them.
    let is_read = |name: &str| {
        let is_kept_whole = view.retention.horizon_of(name) <= view.retention.horizon();
        name == resource::PODS || name == resource::NODES || (is_kept_whole && World::reads(name))
    };
    for name in view.resources().filter(|name| is_read(name)) {
        load(source, name, &mut world)?;
    }
    let trace = Scheduler::default().trace_bind(&world, round, pod, &bind.intent);
    Ok(trace.ok_or(NoTrace::NotReproduced))
}
