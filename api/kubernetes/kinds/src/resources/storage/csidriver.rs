//! CSIDriver: what a CSI driver needs from the cluster.

use super::ROW;
use crate::kind::{Column, Context, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::formats::{indexed, joined};
use crate::resources::strategy::count_generation;
use crate::restore::RestoreHooks;
use crate::table::{AGE, NAME, age, column, name, or_none};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, object_at, set_default, text};

const TOKEN_MIN_S: i64 = 600;
const TOKEN_MAX_S: i64 = 1 << 32;
const UPDATE_PERIOD_MIN_S: i64 = 10;
const PREVENTS_SCHEDULING: &str = "preventPodSchedulingIfMissing";

pub static KIND: KindRow = KindRow {
    kind: "CSIDriver",
    plural: "csidrivers",
    singular: "csidriver",
    schema: "io.k8s.api.storage.v1.CSIDriver",
    columns: COLUMNS,
    unconditional_update: false,
    hooks: Hooks {
        default,

        prepare_update,
        validate,
        validate_update,
        warnings,
        cells,
        restore: &DriverRestore,
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "AttachRequired",
        "boolean",
        0,
        "attachRequired indicates this CSI volume driver requires an attach operation (because it implements the CSI ControllerPublishVolume() method), and that the Kubernetes attach detach controller should call the attach volume interface which checks the volumeattachment status and waits until the volume is attached before proceeding to mounting. The CSI external-attacher coordinates with CSI volume driver and updates the volumeattachment status when the attach operation is complete. If the value is specified to false, the attach operation will be skipped. Otherwise the attach operation will be called.\n\nThis field is immutable.",
    ),
    column(
        "PodInfoOnMount",
        "boolean",
        0,
        "podInfoOnMount indicates this CSI volume driver requires additional pod information (like podName, podUID, etc.) during mount operations, if set to true. If set to false, pod information will not be passed on mount. Default is false.\n\nThe CSI driver specifies podInfoOnMount as part of driver deployment. If true, Kubelet will pass pod information as VolumeContext in the CSI NodePublishVolume() calls. The CSI driver is responsible for parsing and validating the information passed in as VolumeContext.\n\nThe following VolumeContext will be passed if podInfoOnMount is set to true. This list might grow, but the prefix will be used. \"csi.storage.k8s.io/pod.name\": pod.Name \"csi.storage.k8s.io/pod.namespace\": pod.Namespace \"csi.storage.k8s.io/pod.uid\": string(pod.UID) \"csi.storage.k8s.io/ephemeral\": \"true\" if the volume is an ephemeral inline volume\n                                defined by a CSIVolumeSource, otherwise \"false\"\n\n\"csi.storage.k8s.io/ephemeral\" is a new feature in Kubernetes 1.16. It is only required for drivers which support both the \"Persistent\" and \"Ephemeral\" VolumeLifecycleMode. Other drivers can leave pod info disabled and/or ignore this field. As Kubernetes 1.15 doesn't support this field, drivers can only support one mode when deployed on such a cluster and the deployment determines which mode that is, for example via a command line parameter of the driver.\n\nThis field was immutable in Kubernetes < 1.29 and now is mutable.",
    ),
    column(
        "StorageCapacity",
        "boolean",
        0,
        "storageCapacity indicates that the CSI volume driver wants pod scheduling to consider the storage capacity that the driver deployment will report by creating CSIStorageCapacity objects with capacity information, if set to true.\n\nThe check can be enabled immediately when deploying a driver. In that case, provisioning new volumes with late binding will pause until the driver deployment has published some suitable CSIStorageCapacity object.\n\nAlternatively, the driver can be deployed with the field unset or false and it can be flipped later when storage capacity information has been published.\n\nThis field was immutable in Kubernetes <= 1.22 and now is mutable.",
    ),
    column(
        "TokenRequests",
        "string",
        0,
        "tokenRequests indicates the CSI driver needs pods' service account tokens it is mounting volume for to do necessary authentication. Kubelet will pass the tokens in VolumeContext in the CSI NodePublishVolume calls. The CSI driver should parse and validate the following VolumeContext: \"csi.storage.k8s.io/serviceAccount.tokens\": {\n  \"<audience>\": {\n    \"token\": <token>,\n    \"expirationTimestamp\": <expiration timestamp in RFC3339>,\n  },\n  ...\n}\n\nNote: Audience in each TokenRequest should be different and at most one token is empty string. To receive a new token after expiry, RequiresRepublish can be used to trigger NodePublishVolume periodically.",
    ),
    column(
        "RequiresRepublish",
        "boolean",
        0,
        "requiresRepublish indicates the CSI driver wants `NodePublishVolume` being periodically called to reflect any possible change in the mounted volume. This field defaults to false.\n\nNote: After a successful initial NodePublishVolume call, subsequent calls to NodePublishVolume should only update the contents of the volume. New mount points will not be seen by a running container.",
    ),
    column(
        "Modes",
        "string",
        0,
        "volumeLifecycleModes defines what kind of volumes this CSI volume driver supports. The default if the list is empty is \"Persistent\", which is the usage defined by the CSI specification and implemented in Kubernetes via the usual PV/PVC mechanism.\n\nThe other mode is \"Ephemeral\". In this mode, volumes are defined inline inside the pod spec with CSIVolumeSource and their lifecycle is tied to the lifecycle of that pod. A driver has to be aware of this because it is only going to get a NodePublishVolume call for such a volume.\n\nFor more information about implementing this mode, see https://kubernetes-csi.github.io/docs/ephemeral-local-volumes.html A driver can support one or more of these modes and more modes may be added in the future.\n\nThis field is beta. This field is immutable.",
    ),
    AGE,
];

fn cells(driver: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &driver["spec"];
    let audiences = match items(&spec["tokenRequests"]) {
        [] => vec!["<unset>"],
        requests => requests
            .iter()
            .map(|request| text(&request["audience"]))
            .collect(),
    };
    vec![
        name(driver),
        json!(spec["attachRequired"] != false),
        json!(spec["podInfoOnMount"] == true),
        json!(spec["storageCapacity"] == true),
        json!(audiences.join(",")),
        json!(spec["requiresRepublish"] == true),
        or_none(&joined(&spec["volumeLifecycleModes"])),
        age(driver, now_ms),
    ]
}

fn default(driver: &mut Value) {
    let Some(spec) = object_at(driver, "spec") else {
        return;
    };
    set_default(spec, "attachRequired", true);
    for key in [
        "podInfoOnMount",
        "storageCapacity",
        "requiresRepublish",
        "seLinuxMount",
        PREVENTS_SCHEDULING,
    ] {
        set_default(spec, key, false);
    }
    set_default(spec, "fsGroupPolicy", "ReadWriteOnceWithFSType");
    set_default(spec, "volumeLifecycleModes", json!(["Persistent"]));
}

/// A driver has no generation until its spec is first changed.
fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    // A driver that an earlier release stored lacks this field. Gaining its default is no change.
    let with_default = |driver: &Value| {
        let mut spec = driver["spec"].clone();
        set_default(ensure_map(&mut spec), PREVENTS_SCHEDULING, false);
        spec
    };
    let changed = with_default(old) != with_default(new);
    count_generation(old, new, changed);
}

fn validate(driver: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&driver["spec"], Findings::new());
    found.supported_if_set(
        "spec.fsGroupPolicy",
        &spec["fsGroupPolicy"],
        &["File", "None", "ReadWriteOnceWithFSType"],
    );
    let requests = items(&spec["tokenRequests"]);
    found.distinct(
        "spec.tokenRequests",
        ".audience",
        requests.iter().map(|request| &request["audience"]),
    );
    for (at, request) in indexed(&spec["tokenRequests"], "spec.tokenRequests") {
        let limit = match request["expirationSeconds"].as_i64() {
            Some(seconds) if seconds < TOKEN_MIN_S => "less than 10 minutes",
            Some(seconds) if seconds > TOKEN_MAX_S => "larger than 2^32 seconds",
            _ => continue,
        };
        found.invalid(
            format!("{at}.expirationSeconds"),
            request["expirationSeconds"].clone(),
            format!("may not specify a duration {limit}"),
        );
    }
    for mode in items(&spec["volumeLifecycleModes"]) {
        found.supported_if_set(
            "spec.volumeLifecycleModes",
            mode,
            &["Persistent", "Ephemeral"],
        );
    }
    if let Some(seconds @ ..UPDATE_PERIOD_MIN_S) =
        spec["nodeAllocatableUpdatePeriodSeconds"].as_i64()
    {
        found.invalid(
            "spec.nodeAllocatableUpdatePeriodSeconds",
            seconds,
            "must be greater than or equal to 10 seconds",
        );
    }
    if let (Some(value), []) = (spec["serviceAccountTokenInSecrets"].as_bool(), requests) {
        found.invalid(
            "spec.serviceAccountTokenInSecrets",
            value,
            "serviceAccountTokenInSecrets is set but no tokenRequests are specified",
        );
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let (old, new, mut found) = (&old["spec"], &new["spec"], Findings::new());
    // The path is misspelt in Kubernetes.
    found.immutable(
        "spec.attachedRequired",
        &old["attachRequired"],
        &new["attachRequired"],
    );
    found.declared_immutable(
        "spec.volumeLifecycleModes",
        &old["volumeLifecycleModes"],
        &new["volumeLifecycleModes"],
    );
    found.0
}

fn warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let requests = &new["spec"]["tokenRequests"];
    let are_new = !items(requests).is_empty()
        && old.is_none_or(|old| old["spec"]["tokenRequests"] != *requests);
    if !are_new || !new["spec"]["serviceAccountTokenInSecrets"].is_null() {
        return Vec::new();
    }
    vec!["spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes".to_owned()]
}

#[derive(Debug)]
struct DriverRestore;

impl RestoreHooks for DriverRestore {
    /// A version that an earlier release stored lacks the field. It comes back with the default, which is no difference.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        if !current["spec"][PREVENTS_SCHEDULING].is_null() {
            set_default(
                ensure_map(&mut restored["spec"]),
                PREVENTS_SCHEDULING,
                false,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn drivers_are_defaulted_validated_and_printed() {
        let driver = Sample::new(&KIND, "{spec: {volumeLifecycleModes: []}}");
        assert_eq!(
            driver.row(),
            "a|true|false|false|<unset>|false|Persistent|5s"
        );
        assert_eq!(driver.stored["spec"][PREVENTS_SCHEDULING], false);
        driver.check_creates(&[
            (
                "{spec: {fsGroupPolicy: All, volumeLifecycleModes: [Short]}}",
                &[
                    "spec.fsGroupPolicy: Unsupported",
                    "spec.volumeLifecycleModes: Unsupported",
                ],
            ),
            (
                "{spec: {tokenRequests: [{audience: a, expirationSeconds: 599}, {audience: a}]}}",
                &[
                    "spec.tokenRequests[1].audience: Duplicate",
                    "spec.tokenRequests[0].expirationSeconds: 10 minutes",
                ],
            ),
            (
                "{spec: {nodeAllocatableUpdatePeriodSeconds: 9}}",
                &["spec.nodeAllocatableUpdatePeriodSeconds: 10 seconds"],
            ),
            (
                "{spec: {serviceAccountTokenInSecrets: true}}",
                &["spec.serviceAccountTokenInSecrets: no tokenRequests"],
            ),
        ]);
        driver.check_updates(&[(
            "{spec: {attachRequired: false}}",
            &["spec.attachedRequired: immutable"],
        )]);
        let updated = driver.updated("{spec: {tokenRequests: [{audience: a}]}}");
        assert_eq!(updated.stored["metadata"]["generation"], 1);
        assert_eq!((driver.warnings().len(), updated.warnings().len()), (0, 1));
    }

    #[test]
    fn only_a_new_value_of_prevent_pod_scheduling_raises_the_generation() {
        let mut driver = Sample::new(&KIND, "{spec: {}}");
        ensure_map(&mut driver.stored["spec"]).shift_remove(PREVENTS_SCHEDULING);

        for (patch, prevents, generation) in [
            ("{metadata: {labels: {a: b}}}", false, None),
            (
                "{spec: {preventPodSchedulingIfMissing: false}}",
                false,
                None,
            ),
            (
                "{spec: {preventPodSchedulingIfMissing: true}}",
                true,
                Some(1),
            ),
        ] {
            let stored = driver.updated(patch).stored;
            assert_eq!(stored["spec"][PREVENTS_SCHEDULING], prevents, "{patch}");
            assert_eq!(stored["metadata"]["generation"].as_i64(), generation);

            let mut restored = driver.stored.clone();
            DriverRestore.keep_assigned(&stored, &mut restored);
            assert_eq!(restored["spec"][PREVENTS_SCHEDULING], false, "{patch}");
        }
    }
}
