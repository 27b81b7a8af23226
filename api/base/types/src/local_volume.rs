//! The PersistentVolumes of the built-in provisioner: each is a directory that one node's agent keeps.
//!
//! The provisioner, the agents' sessions, the agent and a restore all read them here. The node and the directory's id are in the
//! volume's source, which is immutable. How far the directory has come is an annotation, because a restore resets status.

use encoding::duration::{self, MILLISECOND, Units};
use serde_json::{Value, json};

use crate::json::{take_from, text};

/// The `provisioner` of a StorageClass, and the CSI driver's name in its volumes.
pub const PROVISIONER: &str = "local.reckon.dev";
/// Holds a PersistentVolume until its reclaim policy has been carried out.
pub const FINALIZER: &str = "reckon.dev/local-volume";
pub const STATE_ANNOTATION: &str = "reckon.dev/directory";
/// A volume's name is this and its id.
pub const NAME_PREFIX: &str = "pvc-";
/// The StorageClass parameter for how long a released volume is kept, so that a restore can bind it again.
pub const KEEP_PARAMETER: &str = "keepAfterRelease";
/// The volume's copy of that parameter, because its class may be deleted first.
pub const KEEP_ANNOTATION: &str = "reckon.dev/keep-after-release";
pub const DEFAULT_KEEP_MS: i64 = 24 * 60 * 60 * 1000;
/// When a released volume is deleted, in RFC 3339.
pub const KEPT_UNTIL_ANNOTATION: &str = "reckon.dev/kept-until";
/// The offset of calendar time with which that deadline was written, in milliseconds. Absent if it was 0.
pub const KEPT_OFFSET_ANNOTATION: &str = "reckon.dev/kept-until-clock-offset";
/// Set for a node's agent when it needs the space of a kept volume.
pub const DISK_PRESSURE_ANNOTATION: &str = "reckon.dev/disk-pressure";
/// Marks a volume that was deleted before its release, so that this deletion does not end its period.
pub const DELETED_WHILE_BOUND_ANNOTATION: &str = "reckon.dev/deleted-while-bound";
/// These describe one release of a volume, and must not outlive it.
const RELEASE_ANNOTATIONS: [&str; 4] = [
    DELETED_WHILE_BOUND_ANNOTATION,
    KEPT_UNTIL_ANNOTATION,
    KEPT_OFFSET_ANNOTATION,
    DISK_PRESSURE_ANNOTATION,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The only state in which the agent creates the directory. No pod mounts it yet.
    Requested,
    Present,
    /// The agent had the directory, and no longer finds it.
    Missing,
    Deleting,
    /// The agent has confirmed the deletion.
    Deleted,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            Self::Requested => "Requested",
            Self::Present => "Present",
            Self::Missing => "Missing",
            Self::Deleting => "Deleting",
            Self::Deleted => "Deleted",
        }
    }

    /// Any other text counts as `Present`, in which nothing is created or deleted.
    fn parse(name: &str) -> Self {
        let others = [
            Self::Requested,
            Self::Missing,
            Self::Deleting,
            Self::Deleted,
        ];
        let found = others.into_iter().find(|state| state.name() == name);
        found.unwrap_or(Self::Present)
    }

    pub fn write_to(self, volume: &mut Value) {
        volume["metadata"]["annotations"][STATE_ANNOTATION] = json!(self.name());
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume {
    /// The directory's name, which has passed `is_id`.
    pub id: String,
    pub node: String,
    pub state: State,
    /// It is Released, and its reclaim policy is Delete.
    pub is_reclaimable: bool,
    /// It is reclaimable, and its deletion is postponed.
    pub is_kept: bool,
}

impl LocalVolume {
    /// None for any other PersistentVolume. The name must follow from the id, so that two volumes cannot share a directory.
    pub fn read(volume: &Value) -> Option<Self> {
        let (metadata, spec) = (&volume["metadata"], &volume["spec"]);
        let source = &spec["csi"];
        let id = text(&metadata["name"]).strip_prefix(NAME_PREFIX)?;
        if source["driver"] != PROVISIONER || source["volumeHandle"] != id || !is_id(id) {
            return None;
        }
        let is_reclaimable = volume["status"]["phase"] == "Released"
            && spec["persistentVolumeReclaimPolicy"] == "Delete"
            && !text(&spec["claimRef"]["uid"]).is_empty();
        Some(Self {
            id: id.to_owned(),
            node: source["volumeAttributes"]["node"].as_str()?.to_owned(),
            state: State::parse(text(&metadata["annotations"][STATE_ANNOTATION])),
            is_reclaimable,
            is_kept: is_reclaimable && metadata["annotations"][KEPT_UNTIL_ANNOTATION].is_string(),
        })
    }

    /// Whether its directory exists and is not being deleted, as far as its agent has reported.
    pub fn has_data(&self) -> bool {
        self.state == State::Present
    }
}

/// The `spec.csi` of a volume.
pub fn source(id: &str, node: &str) -> Value {
    json!({"driver": PROVISIONER, "volumeHandle": id, "volumeAttributes": {"node": node}})
}

/// Parses a value of [`KEEP_PARAMETER`] into milliseconds.
pub fn parse_keep_ms(period: &str) -> Result<i64, &'static str> {
    match duration::signed(period, Units::Retention) {
        Ok(nanos @ 0..) => Ok(nanos / MILLISECOND),
        _ => Err(
            "must be a duration such as 30m, 24h, 7d or 6mo, or 0 to delete a released volume at once",
        ),
    }
}

/// Gives an earlier version of a volume the present state of its directory and of its deletion. An old deadline would delete it at once.
pub fn copy_state(current: &Value, restored: &mut Value) {
    let Some(local) = LocalVolume::read(current) else {
        return;
    };
    local.state.write_to(restored);
    let (from, to) = (
        &current["metadata"]["annotations"],
        &mut restored["metadata"]["annotations"],
    );
    for name in RELEASE_ANNOTATIONS {
        take_from(from, to, name);
    }
}

/// Orders the deletion of a volume's directory.
pub fn start_deletion(volume: &mut Value) {
    remove_release_annotations(volume);
    State::Deleting.write_to(volume);
}

fn remove_release_annotations(volume: &mut Value) {
    if let Some(Value::Object(annotations)) = volume.pointer_mut("/metadata/annotations") {
        annotations.retain(|name, _| !RELEASE_ANNOTATIONS.contains(&name.as_str()));
    }
}

/// Withdraws the deadline or the order to delete a volume's directory. The agent then reports whether it still has it.
pub fn cancel_deletion(volume: &mut Value) {
    remove_release_annotations(volume);
    let state = LocalVolume::read(volume).map(|local| local.state);
    if matches!(state, Some(State::Deleting | State::Deleted)) {
        State::Present.write_to(volume);
    }
}

/// Whether this is a uid as the servers write them, and so is safe as a directory's name.
pub fn is_id(id: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && id.bytes().all(|byte| byte == b'-' || is_digit(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";

    #[test]
    fn an_earlier_version_gets_the_present_deadline() {
        let volume = |annotations: Value| json!({"metadata": {"name": format!("pvc-{ID}"), "annotations": annotations}, "spec": {"csi": source(ID, "a")}});
        let current = volume(
            json!({STATE_ANNOTATION: "Present", KEPT_UNTIL_ANNOTATION: "2026-02-01T00:00:00Z"}),
        );
        let mut restored = volume(
            json!({KEPT_UNTIL_ANNOTATION: "2026-01-01T00:00:00Z", DISK_PRESSURE_ANNOTATION: "true"}),
        );
        copy_state(&current, &mut restored);
        assert_eq!(restored, current);
    }

    #[test]
    fn a_volume_is_local_only_if_its_name_and_its_id_agree() {
        let other = "7c9e6679-7425-40de-944b-e07fc1f90ae7";
        for (name, handle, is_local) in [
            (ID, ID, true),
            (other, ID, false),
            ("..", "..", false),
            ("", "", false),
            (ID, "../../../../../../etc", false),
        ] {
            let volume = json!({"metadata": {"name": format!("pvc-{name}")}, "spec": {"csi": source(handle, "a")}});
            assert_eq!(LocalVolume::read(&volume).is_some(), is_local, "{volume}");
        }
        assert!(!is_id("../../..-d9cb-469f-a165-70867728950e"));
    }
}
