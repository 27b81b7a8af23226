//! The checks that the restricted standard adds to the baseline.

use super::baseline::{added_capabilities, unconfined_seccomp, unmasked_proc};
use super::subject::{Check, Subject, Violation, listing, named, uses};
use serde_json::Value;
use types::json::{entries, items, text};

pub(super) const CHECKS: [Check; 7] = [
    privilege_escalation,
    capabilities,
    proc_mount,
    volume_types,
    non_root,
    root_user,
    seccomp,
];

const VOLUME_TYPES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

fn privilege_escalation(pod: &Subject) -> Option<Violation> {
    if !pod.since(8) || pod.is_exempt_as_windows() {
        return None;
    }
    let found = pod.find_in_containers("/allowPrivilegeEscalation", &|value| *value != false);
    found.report(
        "allowPrivilegeEscalation != false",
        "must set securityContext.allowPrivilegeEscalation=false",
    )
}

fn capabilities(pod: &Subject) -> Option<Violation> {
    const REASON: &str = "unrestricted capabilities";
    if !pod.since(22) || pod.is_exempt_as_windows() {
        return None;
    }
    let keeps_some = |dropped: &Value| !items(dropped).iter().any(|name| name == "ALL");
    let kept = pod.find_in_containers("/capabilities/drop", &keeps_some);
    let kept = kept.report(
        REASON,
        r#"must set securityContext.capabilities.drop=["ALL"]"#,
    );
    let both = kept
        .into_iter()
        .chain(added_capabilities(pod, REASON, "NET_BIND_SERVICE"));
    listing(REASON, &Vec::from_iter(both.map(|one| one.detail)), "; ")
}

fn proc_mount(pod: &Subject) -> Option<Violation> {
    unmasked_proc(pod).filter(|_| pod.since(35))
}

fn volume_types(pod: &Subject) -> Option<Violation> {
    let (mut names, mut types) = (Vec::new(), Vec::new());
    for volume in items(&pod.spec["volumes"]) {
        // Validation has made sure that there is one source.
        let source = entries(volume).find(|(field, value)| *field != "name" && !value.is_null());
        let source = source.map_or("unknown", |(field, _)| field);
        if !VOLUME_TYPES.contains(&source) {
            names.push(text(&volume["name"]).to_owned());
            types.push(source.to_owned());
        }
    }
    types.sort();
    types.dedup();
    let (verb, types) = (uses(names.len()), named("restricted volume type", &types));
    (!names.is_empty()).then(|| Violation {
        reason: "restricted volume types",
        detail: format!("{} {verb} {types}", named("volume", &names)),
    })
}

fn non_root(pod: &Subject) -> Option<Violation> {
    const REASON: &str = "runAsNonRoot != true";
    if pod.is_exempt_by_user_namespace() {
        return None;
    }
    let found = pod.find_anywhere("/runAsNonRoot", &|value| *value == false);
    let explicit = found.report(REASON, "must not set securityContext.runAsNonRoot=false");
    explicit.or_else(|| {
        unset(
            pod,
            "/runAsNonRoot",
            REASON,
            "securityContext.runAsNonRoot=true",
        )
    })
}

fn root_user(pod: &Subject) -> Option<Violation> {
    if !pod.since(23) || pod.is_exempt_by_user_namespace() {
        return None;
    }
    let found = pod.find_anywhere("/runAsUser", &|value| *value == 0);
    found.report("runAsUser=0", "must not set runAsUser=0")
}

fn seccomp(pod: &Subject) -> Option<Violation> {
    if !pod.since(19) || pod.is_exempt_as_windows() {
        return None;
    }
    let wanted = r#"securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost""#;
    unconfined_seccomp(pod).or_else(|| unset(pod, "/seccompProfile/type", "seccompProfile", wanted))
}

/// The containers that have no value for a setting, and inherit none from the pod.
fn unset(pod: &Subject, pointer: &str, reason: &'static str, wanted: &str) -> Option<Violation> {
    let found = pod.find_anywhere(pointer, &Value::is_null);
    (found.in_pod && !found.containers.is_empty()).then(|| Violation {
        reason,
        detail: format!(
            "pod or {} must set {wanted}",
            named("container", &found.containers)
        ),
    })
}
