//! Tables and lists of partial metadata in JSON. Most of their bytes are the objects' metadata, which is copied without decoding.

use crate::pod_rows::{PodRows, metadata_range};
use crate::request::negotiate::Form;
use encoding::scan;
use eventstore::Object;
use kinds::kind::Kind;
use kinds::table::{self, IncludeObject};
use serde::Serialize;
use serde_json::Value;
use std::ops::Range;
use std::sync::Arc;

/// None for a form that has whole objects.
pub(super) fn list(
    form: Form,
    kind: &Kind,
    metadata: &Value,
    objects: &[Arc<Object>],
    include: IncludeObject,
    now_ms: i64,
    pod_rows: &PodRows,
) -> Option<Vec<u8>> {
    let (none, metadata) = (Vec::<Value>::new(), metadata.clone());
    let objects = objects.iter().map(Arc::as_ref);
    match (form, include) {
        (Form::Whole, _) | (Form::Table, IncludeObject::Object) => None,
        (Form::Partial, _) => Some(with_items(
            &table::partial_list(none, metadata),
            objects,
            partial,
        )),
        (Form::Table, _) => {
            let empty = table::table(kind, none, metadata, include, true, now_ms);
            Some(with_items(&empty, objects, |object, json| {
                let metadata = if object.key.resource == eventstore::PODS {
                    let pod = pod_rows.get(kind, object);
                    begin_row(&pod.row.cells(now_ms), pod.conditions.as_ref(), json);
                    pod.metadata.clone()
                } else {
                    let summary = object.part(kind.strategy.summary());
                    let conditions = table::row_conditions(kind, &summary);
                    let cells = kind.strategy.cells(&summary, now_ms);
                    begin_row(&cells, conditions.as_ref(), json);
                    metadata_range(object)
                };
                match include {
                    IncludeObject::None => write(&Value::Null, json),
                    _ => partial_from(object, metadata, json),
                }
                json.push(b'}');
            }))
        }
    }
}

/// Appends a row up to its object.
fn begin_row(cells: &impl Serialize, conditions: Option<&Value>, json: &mut Vec<u8>) {
    json.extend_from_slice(br#"{"cells":"#);
    write(cells, json);
    if let Some(conditions) = conditions {
        json.extend_from_slice(br#","conditions":"#);
        write(conditions, json);
    }
    json.extend_from_slice(br#","object":"#);
}

/// Appends an object as `PartialObjectMetadata`.
pub(crate) fn partial(object: &Object, json: &mut Vec<u8>) {
    partial_from(object, metadata_range(object), json);
}

fn partial_from(object: &Object, metadata: Option<Range<usize>>, json: &mut Vec<u8>) {
    json.extend_from_slice(
        br#"{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":"#,
    );
    match metadata.and_then(|range| object.bytes.get(range)) {
        Some(metadata) => json.extend_from_slice(metadata),
        None => write(&object.to_value()["metadata"], json),
    }
    json.push(b'}');
}

/// The items go into the last field of `empty`.
pub(super) fn with_items<T>(
    empty: &Value,
    items: impl Iterator<Item = T>,
    write: impl Fn(T, &mut Vec<u8>),
) -> Vec<u8> {
    let mut json = protocol::to_json(empty).into_bytes();
    let end = json.split_off(json.trim_ascii_end().len() - "]}".len());
    for item in items {
        scan::separate(&mut json);
        write(item, &mut json);
    }
    json.extend(end);
    json
}

pub(super) fn write(value: &impl Serialize, json: &mut Vec<u8>) {
    serde_json::to_writer(json, value).expect("a JSON value can be written to memory");
}
