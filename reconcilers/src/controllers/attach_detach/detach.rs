//! Decides when a VolumeAttachment that no pod needs may be deleted: once its node no longer lists the volume in `status.volumesInUse`,
//! or by force if the node is out of service or has not been ready for six minutes.

use super::attachment::Attachment;
use crate::runtime::change::{absent, delete, unchanged, update};
use crate::runtime::{Decision, Draft, Waiting};
use crate::world::{CachedObject, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde::Deserialize;
use serde_json::json;
use types::csi::MANAGED_ANNOTATION;
use types::json::{object_at, or_default};

const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// On a VolumeAttachment: since when it has been unwanted and its node not ready.
const WAITING_SINCE: &str = "reckon.dev/detach-requested";
const FORCE_AFTER_MS: i64 = 6 * 60 * 1000;

/// What attaching and detaching depend on in a Node.
#[derive(PartialEq)]
pub(super) struct NodeState {
    is_ready: bool,
    is_out_of_service: bool,
    in_use: Vec<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeJson {
    #[serde(deserialize_with = "or_default")]
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatusJson {
    #[serde(deserialize_with = "or_default")]
    volumes_in_use: Vec<Text>,
}

impl NodeState {
    /// None for a node that the controller does not manage.
    pub fn read(cached: &CachedObject) -> Option<Self> {
        cached.meta.annotation(MANAGED_ANNOTATION)?;
        let node = cached.node()?;
        let json = cached.decode(|json| serde_json::from_slice::<NodeJson>(json));
        Some(Self {
            is_ready: node.ready.as_deref() == Some("True"),
            is_out_of_service: node.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE),
            in_use: json.ok()?.status.volumes_in_use,
        })
    }
}

/// Adds what is to be done about one attachment to `decision`. `volume` is the name in a Node's status.
pub(super) fn decide(
    world: &World,
    attachment: &Attachment,
    volume: &Text,
    is_wanted: bool,
    now: Time,
    mut decision: Decision,
) -> Decision {
    let (cached, node) = (&attachment.cached, &attachment.node);
    if cached.object.is_terminating() {
        let why = match &attachment.detach_error {
            Some(error) => format!("its driver failed to detach it from {node}: {error}"),
            None => format!("its driver has not detached it from {node} yet"),
        };
        return decision.waiting(Waiting::Attachment { why });
    }
    let since = cached.meta.annotation(WAITING_SINCE).and_then(Time::parse);
    if is_wanted {
        decision
            .drafts
            .extend(since.map(|_| mark(attachment, None)));
        return decision;
    }
    let node_key = Key::new(resource::NODES, "", node.clone());
    let stored = world.get(&node_key);
    // A deleted Node may still have the volume mounted, and so may one that was registered anew and has no driver yet.
    let state = stored.and_then(|cached| NodeState::read(cached));
    let deadline = since.map(|since| world.rebase(since, cached, now).plus_ms(FORCE_AFTER_MS));
    let reason = match (&state, deadline) {
        (Some(state), _) if !state.in_use.contains(volume) => "no pod there uses it",
        (Some(state), _) if state.is_out_of_service => "the node is out of service",
        (Some(state), _) if state.is_ready => {
            decision
                .drafts
                .extend(since.map(|_| mark(attachment, None)));
            let why = format!("{node} has not unmounted it yet");
            return decision.waiting(Waiting::Attachment { why });
        }
        (_, Some(deadline)) if deadline <= now => "the node did not unmount it in time",
        (_, Some(deadline)) => {
            let why = format!("{node} is not ready; it is detached by force at {deadline}");
            return decision
                .requeue(deadline)
                .waiting(Waiting::Attachment { why });
        }
        (_, None) => {
            decision.drafts.push(mark(attachment, Some(now)));
            return decision;
        }
    };
    // The agent mounts only after its report of the volume is stored, and while the attachment stands. One of the two writes loses.
    let node_is_as_read = stored.map_or_else(|| absent(&node_key), |cached| unchanged(cached));
    decision.drafts.push(Draft {
        intent: Intent::Reconcile {
            what: format!("detach the volume from {node}, because {reason}").into(),
        },
        expectations: vec![unchanged(cached), node_is_as_read],
        writes: vec![delete(cached)],
    });
    decision
}

fn mark(attachment: &Attachment, since: Option<Time>) -> Draft {
    let (cached, node) = (&attachment.cached, &attachment.node);
    let mut object = cached.object.to_value();
    let what = if let Some(since) = since {
        object["metadata"]["annotations"][WAITING_SINCE] = json!(since.to_string());
        format!("wait for {node}, which is not ready, to unmount the volume")
    } else {
        if let Some(annotations) = object_at(&mut object["metadata"], "annotations") {
            annotations.shift_remove(WAITING_SINCE);
        }
        format!("cancel the forced detach from {node}")
    };
    Draft {
        intent: Intent::Reconcile { what: what.into() },
        expectations: vec![unchanged(cached)],
        writes: vec![update(cached, object)],
    }
}
