//! VolumeAttachment: a request to a CSI driver to attach a volume to a node, and its result.

use super::ROW;
use super::storageclass::map_bytes;
use crate::kind::{Column, Hooks, KindRow, Nature, Subresource};
use crate::resources::checks::{Findings, range};
use crate::resources::core::persistentvolume::validation::validate_inline;
use crate::resources::status::keep_all_but_status_and_managers;
use crate::resources::strategy::keep_status;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::borrow::Cow;
use types::error::FieldError;
use types::json::text;
use types::names;

const METADATA_MAX_BYTES: usize = 256 << 10;
const MESSAGE_MAX_BYTES: usize = 1024;

pub static KIND: KindRow = KindRow {
    kind: "VolumeAttachment",
    plural: "volumeattachments",
    singular: "volumeattachment",
    nature: Nature::Observed,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.storage.v1.VolumeAttachment",
    columns: COLUMNS,
    unconditional_update: false,
    hooks: Hooks {
        prepare_create: |attachment, _| attachment["status"] = json!({"attached": false}),
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: |old, new, _| keep_all_but_status_and_managers(old, new),
        validate,
        validate_update,
        validate_status,
        cells,
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    Column {
        name: Cow::Borrowed("Attacher"),
        type_: Cow::Borrowed("string"),
        format: Cow::Borrowed("name"),
        description: Cow::Borrowed(
            "attacher indicates the name of the volume driver that MUST handle this request. This is the name returned by GetPluginName().",
        ),
        priority: 0,
    },
    column(
        "PV",
        "string",
        0,
        "persistentVolumeName represents the name of the persistent volume to attach.",
    ),
    column(
        "Node",
        "string",
        0,
        "nodeName represents the node that the volume should be attached to.",
    ),
    column(
        "Attached",
        "boolean",
        0,
        "attached indicates the volume is successfully attached. This field must only be set by the entity completing the attach operation, i.e. the external-attacher.",
    ),
    AGE,
];

fn cells(attachment: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &attachment["spec"];
    vec![
        name(attachment),
        json!(text(&spec["attacher"])),
        json!(text(&spec["source"]["persistentVolumeName"])),
        json!(text(&spec["nodeName"])),
        json!(attachment["status"]["attached"] == true),
        age(attachment, now_ms),
    ]
}

fn validate(attachment: &Value) -> Vec<FieldError> {
    const EXACTLY_ONE: &str =
        "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    let (spec, mut found) = (&attachment["spec"], Findings::new());
    found.driver_name("spec.attacher", &spec["attacher"]);
    let at = "spec.source.persistentVolumeName";
    match (
        &spec["source"]["persistentVolumeName"],
        &spec["source"]["inlineVolumeSpec"],
    ) {
        (Value::Null, Value::Null) => found.required("spec.source", EXACTLY_ONE),
        (Value::Null, inline) => {
            validate_inline(inline, "spec.source.inlineVolumeSpec", &mut found)
        }
        (name, Value::Null) if name == "" => {
            found.required(at, "must specify non empty persistentVolumeName")
        }
        (name, Value::Null) => found.has_format(at, name, names::subdomain),
        _ => found.forbidden("spec.source", EXACTLY_ONE),
    }
    found.has_format("spec.nodeName", &spec["nodeName"], names::subdomain);
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    found.declared_immutable("spec", &old["spec"], &new["spec"]);
    found.0
}

fn validate_status(_: &Value, attachment: &Value) -> Vec<FieldError> {
    let (status, mut found) = (&attachment["status"], Findings::new());
    if map_bytes(&status["attachmentMetadata"]) > METADATA_MAX_BYTES {
        found.too_long("status.attachmentMetadata", METADATA_MAX_BYTES);
    }
    for key in ["attachError", "detachError"] {
        found.at_most_bytes(
            format!("status.{key}.message"),
            &status[key]["message"],
            MESSAGE_MAX_BYTES,
        );
        if let Some(code @ ..0) = status[key]["errorCode"].as_i64() {
            found.invalid(
                format!("status.{key}.errorCode"),
                code,
                range(0, i32::MAX.into()),
            );
        }
    }
    found.0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn attachments_are_validated_and_printed() {
        let attachment = Sample::new(
            &KIND,
            "{spec: {attacher: a.io, nodeName: n1, source: {persistentVolumeName: pv}}, status: {attached: true}}",
        );
        assert_eq!(attachment.row(), "a|a.io|pv|n1|false|5s");
        attachment.check_creates(&[
            ("{spec: null}", &["spec.attacher: Required", "spec.source: Required", "spec.nodeName: RFC 1123"]),
            ("{spec: {source: {inlineVolumeSpec: {}}}}", &["spec.source: Forbidden"]),
            (
                "{spec: {source: {persistentVolumeName: null, inlineVolumeSpec: {accessModes: [ReadWriteOnce], storageClassName: a, \
                  csi: {driver: a.io, volumeHandle: h}}}}}",
                &["spec.source.inlineVolumeSpec.storageClassName: inline volumes"],
            ),
        ]);
        attachment.check_updates(&[(
            "{spec: {nodeName: n2}}",
            &["spec: null: field is immutable"],
        )]);
        attachment.check_status_updates(&[(
            "{status: {attachError: {errorCode: -1}}}",
            &["status.attachError.errorCode: between 0"],
        )]);
        let attached =
            attachment.with_status("{metadata: {labels: {a: b}}, status: {attached: true}}");
        assert_eq!(attached.row(), "a|a.io|pv|n1|true|5s");
        assert_eq!(attached.stored["metadata"], attachment.stored["metadata"]);
    }
}
