//! What both kinds of restore do to a PersistentVolume so that its data survives: it follows its claim's uid, or it is retained.

use eventstore::{Key, Object, View};
use serde_json::{Value, json};
use types::json::{ensure_map, text};
use types::local_volume;

pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
/// Deleting one of these can erase its data.
pub const SNAPSHOTS: [&str; 4] = [
    "snapshot.storage.k8s.io/volumesnapshots",
    "snapshot.storage.k8s.io/volumesnapshotcontents",
    "groupsnapshot.storage.k8s.io/volumegroupsnapshots",
    "groupsnapshot.storage.k8s.io/volumegroupsnapshotcontents",
];
pub const POLICY: &str = "persistentVolumeReclaimPolicy";
const RETAIN: &str = "Retain";
/// On a claim that a restore has filled from a snapshot: the name of the volume that was gone.
pub const REPLACES_VOLUME: &str = "reckon.dev/replaces-volume";
/// The flag that lets a restore delete the data of volumes.
pub const DELETE_DATA_FLAG: &str = "--delete-volume-data";

/// The snapshot from which a restore fills this claim, as long as it has no volume.
pub fn refill_source(claim: &Value) -> Option<&str> {
    claim["spec"]["dataSource"]["name"].as_str().filter(|_| {
        claim["metadata"]["annotations"][REPLACES_VOLUME].is_string() && volume_of(claim).is_none()
    })
}

/// The claim that a volume is bound to or reserved for.
pub fn claim_of(volume: &Value) -> Option<Key> {
    let claim = &volume["spec"]["claimRef"];
    let (namespace, name) = (claim["namespace"].as_str()?, claim["name"].as_str()?);
    Some(Key::new(CLAIMS, namespace, name))
}

pub fn volume_of(claim: &Value) -> Option<Key> {
    let name = text(&claim["spec"]["volumeName"]);
    (!name.is_empty()).then(|| Key::new(VOLUMES, "", name))
}

/// The volume's claim in `view`, if that names the volume in turn or is about to be bound to it.
pub fn holder<'a>(view: &'a View, volume: &Value) -> Option<&'a Object> {
    let claim = view.get(&claim_of(volume)?)?;
    let holds = match volume_of(&claim.to_value()) {
        Some(named) => named.name == text(&volume["metadata"]["name"]),
        None => volume["spec"]["claimRef"]["uid"] == claim.uid().to_string(),
    };
    (holds && !claim.is_terminating()).then_some(&**claim)
}

/// Points `claimRef` at this claim, or with None reserves the volume for the next claim of that name.
pub fn follow(volume: &mut Value, claim: Option<&Object>) {
    let reference = ensure_map(&mut volume["spec"]["claimRef"]);
    let uid = claim.map(|claim| json!(claim.uid()));
    if reference.get("uid") == uid.as_ref() {
        return;
    }
    reference.shift_remove("resourceVersion");
    match uid {
        Some(uid) => reference.insert("uid".to_owned(), uid),
        None => reference.shift_remove("uid"),
    };
}

pub fn is_retained(volume: &Value) -> bool {
    volume["spec"][POLICY] == RETAIN
}

pub fn retain(volume: &mut Value) {
    volume["spec"][POLICY] = json!(RETAIN);
    local_volume::cancel_deletion(volume);
}
