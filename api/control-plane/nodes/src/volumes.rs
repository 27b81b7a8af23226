//! What the hub sends a node about storage: the volumes behind its pods' claims, and orders for the directories that it keeps.

use agent_protocol::proto::{VolumeAction, VolumeOrder};
use eventstore::{Folded, Key, Object, Time, View};
use std::sync::Arc;
use types::json::text;
use types::local_volume::{LocalVolume, NAME_PREFIX, State};

pub(super) const CLAIMS: &str = "persistentvolumeclaims";
pub(super) const VOLUMES: &str = "persistentvolumes";
/// Orders in one snapshot, which must leave room for the pods in the agent's channel. Checks are left out first.
const SNAPSHOT_ORDERS_MAX: usize = 4_096;

/// The volume that this claim is bound to. None for any other key.
pub(super) fn bound_volume(view: &View, key: &Key) -> Option<Key> {
    if &*key.resource != CLAIMS {
        return None;
    }
    let claim = view.get(key)?.to_value();
    let name = claim["spec"]["volumeName"].as_str()?;
    (claim["status"]["phase"] == "Bound").then(|| Key::new(VOLUMES, "", name))
}

/// The node of a built-in volume, and what its agent is to do.
pub(super) fn order(volume: &Object) -> Option<(String, VolumeOrder)> {
    if !volume.key.name.starts_with(NAME_PREFIX) {
        return None;
    }
    let value = volume.to_value();
    let local = LocalVolume::read(&value)?;
    let action = match local.state {
        State::Requested => VolumeAction::Create,
        State::Present | State::Missing => VolumeAction::Check,
        // The annotation alone deletes nothing.
        State::Deleting if local.is_reclaimable => VolumeAction::Delete,
        State::Deleting | State::Deleted => return None,
    };
    let is_kept = local.is_kept && local.state == State::Present;
    let released = Time::parse(text(&value["status"]["lastPhaseTransitionTime"]));
    let order = VolumeOrder {
        id: local.id,
        uid: volume.uid().to_string(),
        action: action.into(),
        namespace: if is_kept {
            text(&value["spec"]["claimRef"]["namespace"]).to_owned()
        } else {
            String::new()
        },
        kept_since_ms: is_kept.then(|| released.unwrap_or_default().ms()),
    };
    Some((local.node, order))
}

/// The order that a change of a PersistentVolume brings, unless it stands already.
pub(super) fn new_order(change: &Folded) -> Option<(String, VolumeOrder)> {
    let before = change.before.as_deref().and_then(order);
    let Some(after) = &change.after else {
        // The object was removed by force, so the agent must no longer count on its space.
        let (node, mut order) = before?;
        return order.kept_since_ms.take().map(|_| (node, order));
    };
    order(after).filter(|after| before.as_ref() != Some(after))
}

pub(super) fn orders_of(view: &View, node: &str) -> Vec<VolumeOrder> {
    let mentions_node =
        |volume: &&Arc<Object>| str::from_utf8(&volume.bytes).is_ok_and(|json| json.contains(node));
    let all = view
        .list(VOLUMES, None)
        .filter(mentions_node)
        .filter_map(|volume| order(volume));
    let own = all.filter(|(of, _)| of == node);
    let mut orders: Vec<VolumeOrder> = own.map(|(_, order)| order).collect();
    orders.sort_by_key(|order| (order.action() == VolumeAction::Check, order.kept_since_ms));
    orders.truncate(SNAPSHOT_ORDERS_MAX);
    orders
}
