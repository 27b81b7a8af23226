//! What the hub sends a node about storage: the volumes behind its pods' claims, and orders for the directories that it keeps.

use agent_protocol::proto::{VolumeAction, VolumeOrder};
use eventstore::{Folded, Key, Object, View};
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
    let local = LocalVolume::read(&volume.to_value())?;
    let action = match local.state {
        State::Requested => VolumeAction::Create,
        State::Present | State::Missing => VolumeAction::Check,
        // The annotation alone deletes nothing.
        State::Deleting if local.is_reclaimable => VolumeAction::Delete,
        State::Deleting | State::Deleted => return None,
    };
    let order = VolumeOrder {
        id: local.id,
        uid: volume.uid().to_string(),
        action: action.into(),
    };
    Some((local.node, order))
}

/// The order that a change of a PersistentVolume brings, unless it stands already.
pub(super) fn new_order(change: &Folded) -> Option<(String, VolumeOrder)> {
    let after = order(change.after.as_deref()?);
    after.filter(|after| change.before.as_deref().and_then(order).as_ref() != Some(after))
}

pub(super) fn orders_of(view: &View, node: &str) -> Vec<VolumeOrder> {
    let all = view.list(VOLUMES, None).filter_map(|volume| order(volume));
    let own = all.filter(|(of, _)| of == node);
    let mut orders: Vec<VolumeOrder> = own.map(|(_, order)| order).collect();
    orders.sort_by_key(|order| order.action() == VolumeAction::Check);
    orders.truncate(SNAPSHOT_ORDERS_MAX);
    orders
}
