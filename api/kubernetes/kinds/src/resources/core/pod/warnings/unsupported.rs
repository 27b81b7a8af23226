//! Warnings for the pod fields that the API accepts and nothing carries out, from the table of all fields in `fields.txt`.

use std::sync::LazyLock;

use serde_json::Value;
use types::json::{entries, items};

use schema::{Schema, SchemaSet, Type};

const POD_SPEC: &str = "io.k8s.api.core.v1.PodSpec";

/// One field of the table.
struct Row {
    /// The short name of the type that has the field.
    owner: &'static str,
    field: &'static str,
    /// `done`, `refused`, `dropped` or `warned`.
    outcome: &'static str,
    /// A path in the repository, or the end of the warning.
    detail: &'static str,
}

impl Row {
    fn is_for(&self, schema: &Schema, field: &str) -> bool {
        self.field == field && {
            let name = schema.short_name();
            self.owner == name || (self.owner, name) == ("Container", "EphemeralContainer")
        }
    }
}

/// A malformed line gives no rows, which the test notices.
fn rows() -> impl Iterator<Item = Row> {
    let lines = include_str!("fields.txt").lines();
    let parsed = lines
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| {
            let (owner, rest) = line.split_once(": ")?;
            let (fields, rest) = rest.split_once(" = ")?;
            let (outcome, detail) = rest.split_once(' ')?;
            Some(fields.split(' ').map(move |field| Row {
                owner,
                field,
                outcome,
                detail,
            }))
        });
    parsed.flatten()
}

static WARNED: LazyLock<Vec<Row>> =
    LazyLock::new(|| rows().filter(|row| row.outcome == "warned").collect());

pub(super) fn of_spec(spec: &Value, path: &str, warnings: &mut Vec<String>) {
    if let Some(schema) = SchemaSet::builtin().get(POD_SPEC) {
        of_object(spec, schema, path, warnings);
    }
}

/// The depth is bounded by the schema, in which no type of a pod contains itself.
fn of_object(object: &Value, schema: &Schema, path: &str, warnings: &mut Vec<String>) {
    for (name, value) in entries(object) {
        let is_set =
            value.is_object() || !items(value).is_empty() || value.is_string() || value.is_number();
        let Some(field) = schema.field(name).filter(|_| is_set) else {
            continue;
        };
        if let Some(row) = WARNED.iter().find(|row| row.is_for(schema, name)) {
            warnings.push(format!("{path}.{name}: not supported; {}", row.detail));
        } else if let Some(inner) = field.ty.schema().filter(|_| value.is_object()) {
            of_object(value, inner, &format!("{path}.{name}"), warnings);
        } else if let Some(inner) = field.ty.element().and_then(Type::schema) {
            for (index, item) in items(value).iter().enumerate() {
                of_object(item, inner, &format!("{path}.{name}[{index}]"), warnings);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::super::of_pod;
    use super::*;
    use serde_json::json;

    /// It is copied whole into a PersistentVolumeClaim, and is no field of the pod from there on.
    const CLAIM_TEMPLATE: &str = "PersistentVolumeClaimTemplate";

    /// The fields below PodSpec that do not have exactly one row, and the rows that are for no field.
    fn mismatches(rows: &[Row]) -> Vec<String> {
        let mut pending = vec![SchemaSet::builtin().get(POD_SPEC).unwrap()];
        let (mut seen, mut used, mut found) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        while let Some(schema) = pending.pop() {
            if schema.short_name() == CLAIM_TEMPLATE || !seen.insert(&schema.name) {
                continue;
            }
            for field in schema.fields() {
                let own = rows.iter().filter(|row| row.is_for(schema, &field.name));
                let own: Vec<&Row> = own.collect();
                used.extend(own.iter().map(|row| (row.owner, row.field)));
                let [row] = own[..] else {
                    let (owner, count) = (schema.short_name(), own.len());
                    found.push(format!("{owner}.{} has {count} rows", field.name));
                    continue;
                };
                if row.outcome == "done" {
                    pending.extend(field.ty.element().unwrap_or(&field.ty).schema());
                }
            }
        }
        let unused = rows
            .iter()
            .filter(|it| !used.contains(&(it.owner, it.field)));
        found.extend(unused.map(|it| format!("{}.{} is not in the schema", it.owner, it.field)));
        found
    }

    #[test]
    fn the_table_has_every_field_of_the_schema() {
        let mut rows: Vec<Row> = rows().collect();
        assert_eq!(mismatches(&rows), [""; 0]);
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        for row in rows.iter().filter(|row| row.outcome != "warned") {
            assert!(
                matches!(row.outcome, "done" | "refused" | "dropped"),
                "{}",
                row.outcome
            );
            assert!(repository.join(row.detail).exists(), "{}", row.detail);
        }
        rows.retain(|row| row.field != "subPathExpr");
        assert_eq!(mismatches(&rows), ["VolumeMount.subPathExpr has 0 rows"]);
    }

    #[test]
    fn each_unsupported_field_is_named() {
        let pod = json!({"spec": {
            "containers": [{"resources": {"claims": []}}, {"lifecycle": {"stopSignal": "SIGINT", "preStop": {"tcpSocket": {}}}}],
            "ephemeralContainers": [{"securityContext": {"windowsOptions": {}}}],
            "hostUsers": false,
            "resourceClaims": [{"name": "gpu"}],
            "volumes": [{"projected": {"sources": [{"secret": {}}, {"podCertificate": {"user": 7}}]}}],
        }});
        assert_eq!(
            of_pod(None, &pod),
            [
                "spec.containers[1].lifecycle.preStop.tcpSocket: not supported; the hook cannot run",
                "spec.ephemeralContainers[0].securityContext.windowsOptions: not supported; the field is ignored on Linux",
            ]
        );
    }
}
