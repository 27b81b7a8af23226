//! The state of a pod: how the scheduler filters and scores the nodes for it, and what its node waits for.

use audit::event_json;
use audit::viewer::Viewer;
use eventstore::{Actor, Envelope, Intent, Key, Time, View};
use eventstore_disk::{ReadError, Store};
use protocol::{ActorKind, Bind, Candidate, NoTrace, Rejection, Scheduling};
use reconcilers::scheduler::{self, Scheduler, Trace};
use reconcilers::{CachedObject, World};
use replay::{Source, trace_bind};
use seams::Order;
use tokio::time::Instant;

/// A pod's changes are searched for its bind in at most this many batches.
const MAX_BATCHES: usize = 256;
const BATCH_BYTES: usize = 8 << 10;
const MAX_CONTAINERS: usize = 20;

pub(super) fn is_bound(world: &World, key: &Key) -> bool {
    world.pod(key).is_some_and(|(_, pod)| pod.node.is_some())
}

/// None unless the scheduler is looking for a node for the pod.
pub(super) fn pending(viewer: &Viewer, world: &World, key: &Key, now: Time) -> Option<Scheduling> {
    let trace = Scheduler::default().trace_pending(world, key, now)?;
    // A trace names nodes and tells how full they are.
    let trace = viewer.sees_nodes().then(|| describe(&trace));
    let no_trace = trace.is_none().then_some(NoTrace::Forbidden);
    Some(Scheduling {
        node: None,
        bind: None,
        trace,
        no_trace,
    })
}

pub(super) fn bound(
    viewer: &Viewer,
    store: &Store,
    (view, world): (&View, World),
    key: &Key,
    created: Option<u64>,
    deadline: Instant,
) -> Result<Scheduling, ReadError> {
    let node = view
        .get(key)
        .and_then(|pod| Some(pod.to_value()["spec"]["nodeName"].as_str()?.to_owned()));
    let (bind, is_creation_known) = match created {
        Some(created) => find_bind(store, key, created, view.revision)?,
        None => (None, false),
    };
    let source = Source {
        store,
        has_all_sessions: true,
        is_cancelled: &|| Instant::now() >= deadline,
    };
    let trace = match &bind {
        _ if !viewer.sees_nodes() => Err(NoTrace::Forbidden),
        Some(bind) if matches!(bind.actor, Actor::Reconciler { .. }) => {
            trace_bind(source, (view, world), bind, key)?
        }
        None if !is_creation_known => Err(NoTrace::Pruned),
        _ => Err(NoTrace::NotScheduled),
    };
    let bind = bind.map(|bind| Bind {
        event: event_json::of_envelope(viewer, &bind),
        reason: match &bind.intent {
            Intent::Bind { reason, .. } if viewer.sees_nodes() => Some(reason.to_string()),
            _ => None,
        },
    });
    Ok(Scheduling {
        node,
        bind,
        trace: trace.as_ref().ok().map(describe),
        no_trace: trace.err(),
    })
}

/// The first bind from revision `from` on, and whether the search began at the pod's creation.
fn find_bind(
    store: &Store,
    key: &Key,
    mut from: u64,
    to: u64,
) -> Result<(Option<Envelope>, bool), ReadError> {
    let mut is_creation_known = false;
    for _ in 0..MAX_BATCHES {
        let batch = store.scan_events(Some(key), from..=to, Order::Ascending, BATCH_BYTES)?;
        if batch.events.is_empty() {
            break;
        }
        for event in batch.events.into_iter().map(|event| event.envelope) {
            let mut changes = event.happened.changes().iter();
            is_creation_known |= changes.any(|change| change.key == *key && change.before == 0);
            from = event.last + 1;
            if matches!(event.intent, Intent::Bind { .. }) {
                return Ok((Some(event), is_creation_known));
            }
        }
    }
    Ok((None, is_creation_known))
}

fn describe(trace: &Trace) -> protocol::Trace {
    let plugins = || trace.weights.iter().map(|(name, _)| (*name).to_owned());
    let weights = trace.weights.iter().map(|(_, weight)| *weight);
    let rejections = trace.rejections.iter().map(|rejection| Rejection {
        plugin: rejection.plugin.to_owned(),
        reason: rejection.reason.clone(),
        count: rejection.count,
        nodes: rejection.nodes.iter().map(ToString::to_string).collect(),
    });
    let candidates = trace.candidates.iter().map(|candidate| Candidate {
        node: candidate.node.to_string(),
        total: candidate.total,
        scores: plugins().zip(candidate.scores.iter().copied()).collect(),
    });
    protocol::Trace {
        nodes: trace.nodes,
        feasible: trace.feasible,
        rejections: rejections.collect(),
        omitted_rejections: trace.omitted_rejections,
        weights: plugins().zip(weights).collect(),
        candidates: candidates.collect(),
    }
}

/// What a pod waits for outside the reconcilers: (actor, reason, message).
pub(super) fn waiting(
    world: &World,
    cached: &CachedObject,
) -> Vec<(Option<protocol::Actor>, String, String)> {
    let Some(pod) = cached.pod() else {
        return Vec::new();
    };
    let Some(node) = &pod.node else {
        let message = format!("the scheduler {} has not bound the pod", pod.scheduler);
        let other = (None, "OtherScheduler".to_owned(), message);
        return Vec::from_iter((!scheduler::handles(world, &pod.scheduler)).then_some(other));
    };
    let agent = Some(protocol::Actor::new(ActorKind::Agent, node));
    if let Some(deletion) = cached.object.stamps.deletion {
        let message = "the node has not reported that the containers are stopped".to_owned();
        let stopping = (agent, "Terminating".to_owned(), message);
        return Vec::from_iter((deletion.grace_s > 0).then_some(stopping));
    }
    let object = cached.object.to_value();
    let lists = ["initContainerStatuses", "containerStatuses"];
    let lists = lists.map(|list| object["status"][list].as_array());
    if lists.iter().all(Option::is_none) && object["status"]["phase"] == "Pending" {
        let message = "the node has not reported on the pod".to_owned();
        return vec![(agent, "NotStarted".to_owned(), message)];
    }
    let containers = lists.into_iter().flatten().flatten();
    let reasons = containers.filter_map(|container| {
        let waiting = &container["state"]["waiting"];
        let (reason, name) = (waiting["reason"].as_str()?, container["name"].as_str()?);
        let message = match waiting["message"].as_str() {
            Some(message) => format!("container {name}: {message}"),
            None => format!("container {name}"),
        };
        Some((agent.clone(), reason.to_owned(), message))
    });
    reasons.take(MAX_CONTAINERS).collect()
}
