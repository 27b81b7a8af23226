//! The stages at which the change of a field usually matters. Any other change is still a candidate, and comes last.

use protocol::FieldChange;

use crate::resources::{INGRESSES, NAMESPACES, NODES, PODS, STORAGE_CLASSES, has_pod_spec};
use crate::stage::Stage::{self, Admission, Connection, Image, Runtime, Scheduling, Start, Status};
use crate::stage::Stages;

/// By the first field below a pod's spec or a container. Any other one matters from the container's start on.
#[rustfmt::skip]
const POD_FIELDS: &[(&[&str], Stages)] = &[
    (&["containers", "initContainers"], Stage::ALL),
    (&["image", "serviceAccountName"], &[Admission, Image, Start, Runtime]),
    (&["imagePullPolicy", "imagePullSecrets"], &[Admission, Image]),
    (&["resources", "ports"], &[Admission, Scheduling, Start, Runtime, Status]),
    (&["volumes", "hostNetwork", "runtimeClassName"], &[Admission, Scheduling, Start, Runtime, Connection]),
    (&["nodeName", "nodeSelector", "affinity", "tolerations", "topologySpreadConstraints"], &[Admission, Scheduling]),
    (&["schedulerName", "schedulingGates", "priorityClassName", "resourceClaims"], &[Admission, Scheduling]),
    (&["terminationGracePeriodSeconds"], &[Admission]),
];

pub fn path(line: &FieldChange) -> &str {
    line.keyed_path.as_deref().unwrap_or(&line.path)
}

/// Whether one path is the other, or lies below it.
pub fn overlap(one: &str, other: &str) -> bool {
    let is_below = |inner: &str, outer| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    is_below(one, other) || is_below(other, one)
}

/// A change of a template's annotations replaces the pods, and mostly does nothing else.
pub fn is_restart(line: &FieldChange) -> bool {
    line.path.starts_with("spec.template.metadata.annotations")
}

pub fn is_decrease(line: &FieldChange) -> bool {
    line.to.as_i64() < line.from.as_i64()
}

pub fn stages(resource: &str, line: &FieldChange) -> Stages {
    let fields = Vec::from_iter(
        line.path
            .split('.')
            .map(|it| it.split('[').next().unwrap_or_default()),
    );
    match (resource, &fields[..]) {
        (PODS, pod) => of_pod(pod),
        (NAMESPACES, ["metadata", "labels", ..]) => &[Admission, Connection],
        (NODES, ["metadata", "labels", ..]) => &[Scheduling],
        (INGRESSES | STORAGE_CLASSES, ["metadata", "annotations", ..])
            if !line.path.contains("last-applied") =>
        {
            Stage::ALL
        }
        (_, ["metadata" | "status", ..]) => &[],
        _ if !has_pod_spec(resource) => Stage::ALL,
        (
            _,
            ["spec", "template", pod @ ..] | ["spec", "jobTemplate", "spec", "template", pod @ ..],
        ) => of_pod(pod),
        // Fewer pods may not carry the load.
        (_, ["spec", "replicas"]) if is_decrease(line) => &[Admission, Scheduling, Runtime, Status],
        (
            _,
            [
                "spec",
                "replicas" | "parallelism" | "suspend" | "paused" | "schedule" | "timeZone",
            ],
        ) => &[Admission, Scheduling, Status],
        (_, [.., "activeDeadlineSeconds" | "backoffLimit"]) => &[Runtime, Status],
        _ => &[],
    }
}

fn of_pod(fields: &[&str]) -> Stages {
    match fields {
        ["metadata", "labels", ..] => &[Admission, Scheduling, Connection, Status],
        ["metadata", "annotations", ..] => Stage::ALL,
        ["spec", "containers" | "initContainers", field, ..] | ["spec", field, ..] => POD_FIELDS
            .iter()
            .find(|(names, _)| names.contains(field))
            .map_or(&[Admission, Start, Runtime, Connection], |(_, stages)| {
                stages
            }),
        _ => &[],
    }
}

/// The name that a program would know the field by: that of a variable, or the key in a map.
pub fn name(line: &FieldChange) -> Option<&str> {
    let path = path(line);
    if let Some((_, rest)) = path.split_once(".env[name=") {
        return rest.split(']').next();
    }
    let key = ["data", "binaryData", "spec.hard"]
        .iter()
        .find_map(|map| path.strip_prefix(map))?;
    key.strip_prefix('.')
        .or_else(|| key.strip_prefix("[\"")?.strip_suffix("\"]"))
}
