//! A set of named schemas that refer to each other, read from rows in the format of `data/schemas.json`.

use super::{Field, Fields, ListType, Schema, Shape, Type};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

/// Named schemas. Immutable, and cheap to clone.
#[derive(Clone, Debug)]
pub struct SchemaSet(Arc<BTreeMap<String, Reference>>);

/// A shared pointer to a schema, which keeps it and all that it refers to alive.
///
/// A schema that contains itself is never freed. Only the built-in set has such schemas.
#[derive(Clone, Default)]
pub struct Reference(Arc<OnceLock<Schema>>);

type Resolve<'a> = &'a dyn Fn(&str) -> Option<Reference>;

impl SchemaSet {
    /// The schemas of all of Kubernetes' own types, whether or not the catalog serves them.
    pub fn builtin() -> &'static Self {
        static BUILTIN: LazyLock<SchemaSet> = LazyLock::new(|| {
            const VALID: &str = "the compiled table is JSON: a test decodes it whole";
            let rows: BTreeMap<String, &RawValue> =
                serde_json::from_str(include_str!("data/schemas.json")).expect(VALID);
            let row = |name: &str| serde_json::from_str(rows[name].get()).expect(VALID);
            SchemaSet::read_each(rows.keys().cloned().collect(), row, None)
        });
        &BUILTIN
    }

    /// Resolves each `ref` among `rows` first, then in `base`.
    pub(super) fn read(mut rows: Map<String, Value>, base: Option<&Self>) -> Self {
        Self::read_each(
            rows.keys().cloned().collect(),
            |name| rows[name].take(),
            base,
        )
    }

    /// Holds one decoded row at a time.
    fn read_each(
        names: Vec<String>,
        mut row: impl FnMut(&str) -> Value,
        base: Option<&Self>,
    ) -> Self {
        let own = BTreeMap::from_iter(names.into_iter().map(|name| (name, Reference::default())));
        let resolve = |name: &str| own.get(name).or_else(|| base?.0.get(name)).cloned();
        for (name, slot) in &own {
            slot.0
                .get_or_init(|| read_schema(name.clone(), row(name), &resolve));
        }
        Self(Arc::new(own))
    }

    /// By its name in the OpenAPI documents: `io.k8s.api.core.v1.PodSpec`.
    pub fn get(&self, name: &str) -> Option<&Schema> {
        self.0.get(name).map(Reference::schema)
    }

    pub(super) fn reference(&self, name: &str) -> Option<&Reference> {
        self.0.get(name)
    }

    /// Every schema of the set, by name.
    pub fn schemas(&self) -> impl Iterator<Item = &Schema> {
        self.0.values().map(Reference::schema)
    }

    pub fn of_kind(&self, group: &str, version: &str, kind: &str) -> Option<&Schema> {
        self.reference_to(group, version, kind)
            .map(Reference::schema)
    }

    pub fn reference_to(&self, group: &str, version: &str, kind: &str) -> Option<&Reference> {
        self.0.values().find(|named| {
            let gvk = named.schema().gvk.as_ref();
            gvk.is_some_and(|gvk| (&*gvk.0, &*gvk.1, &*gvk.2) == (group, version, kind))
        })
    }
}

impl Reference {
    pub fn schema(&self) -> &Schema {
        self.0
            .get()
            .expect("a set fills all its references before it is returned")
    }
}

impl PartialEq for Reference {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Prints only the name, because a schema may contain itself.
impl fmt::Debug for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.schema().name)
    }
}

fn read_schema(name: String, row: Value, resolve: Resolve) -> Schema {
    let shape = match (name.as_str(), row.get("fields").and_then(Value::as_object)) {
        (_, Some(rows)) => {
            let list: Vec<Field> = rows
                .iter()
                .map(|(name, row)| read_field(name, row, resolve))
                .collect();
            let index = list
                .iter()
                .enumerate()
                .map(|(index, field)| (field.name.clone(), index))
                .collect();
            Shape::Struct(Fields { list, index })
        }
        (name, None) if name.ends_with(".resource.Quantity") => Shape::Quantity,
        (name, None) if name.ends_with(".intstr.IntOrString") => Shape::IntOrString,
        (name, None) if name.ends_with(".meta.v1.Time") => Shape::Time,
        (name, None) if name.ends_with(".meta.v1.MicroTime") => Shape::MicroTime,
        _ => Shape::Any,
    };
    let gvk = row
        .get("gvk")
        .map(|gvk| (string(&gvk[0]), string(&gvk[1]), string(&gvk[2])));
    Schema {
        gvk,
        shape,
        atomic: row.get("map").is_some_and(|map| map == "atomic"),
        required: strings(row.get("required")),
        preserves_unknown: row.get("preserves_unknown").is_some(),
        name,
        // An anonymous schema is never rendered, and a large custom kind has thousands.
        row: match row.get("anonymous") {
            Some(_) => Box::default(),
            None => row.to_string().into(),
        },
        is_custom: row.get("source").is_some(),
        defined: OnceLock::new(),
    }
}

fn read_field(name: &str, row: &Value, resolve: Resolve) -> Field {
    let strategy = row
        .get("strategy")
        .and_then(Value::as_str)
        .unwrap_or_default();
    Field {
        name: name.to_owned(),
        ty: read_type(row, resolve),
        pointer: row.get("pointer").is_some(),
        always: row.get("always").is_some(),
        default: row.get("default").cloned(),
        list: match row.get("list").and_then(Value::as_str) {
            Some("set") => ListType::Set,
            Some("map") => ListType::Map(strings(row.get("keys"))),
            _ => ListType::Atomic,
        },
        atomic: row.get("map").is_some_and(|map| map == "atomic"),
        merge_key: row.get("merge_key").map(string),
        merges: strategy.split(',').any(|part| part == "merge"),
        replaces: strategy.split(',').any(|part| part == "replace"),
        number: numbers(row.get("number")),
        go: row.get("go").map(string),
    }
}

fn read_type(row: &Value, resolve: Resolve) -> Type {
    if let Some(named) = row.get("ref").and_then(Value::as_str).and_then(resolve) {
        return Type::Named(named);
    }
    let text = |field: &str| row.get(field).and_then(Value::as_str).unwrap_or_default();
    match (text("type"), text("format")) {
        ("string", "byte") => Type::Bytes,
        ("string", _) => Type::String,
        ("integer", "int32") => Type::Int32,
        ("integer", _) => Type::Int64,
        ("number", _) => Type::Double,
        ("boolean", _) => Type::Bool,
        ("array", _) => Type::List(Box::new(
            row.get("items")
                .map_or(Type::Any, |items| read_type(items, resolve)),
        )),
        ("object", _) if row.get("values").is_some() => {
            Type::Map(Box::new(read_type(&row["values"], resolve)))
        }
        _ => Type::Any,
    }
}

fn string(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn strings(value: Option<&Value>) -> Vec<String> {
    value
        .and_then(Value::as_array)
        .map_or_default(|items| items.iter().map(string).collect())
}

fn numbers(value: Option<&Value>) -> Vec<u32> {
    let numbers = value.and_then(Value::as_array).into_iter().flatten();
    numbers
        .filter_map(Value::as_u64)
        .filter_map(|number| u32::try_from(number).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_says_what_kubernetes_says() {
        let pod = SchemaSet::builtin().get("io.k8s.api.core.v1.Pod").unwrap();
        assert_eq!(pod.gvk, Some((String::new(), "v1".into(), "Pod".into())));
        assert_eq!(
            pod.fields()
                .iter()
                .map(|field| field.name.as_str())
                .collect::<Vec<_>>(),
            ["kind", "apiVersion", "metadata", "spec", "status"]
        );
        let rows = [
            (
                "io.k8s.api.core.v1.PodSpec",
                "containers",
                "[]v1.Container",
                false,
                true,
                ListType::Map(vec!["name".into()]),
                Some("name"),
            ),
            (
                "io.k8s.api.core.v1.PodSpec",
                "hostNetwork",
                "bool",
                false,
                false,
                ListType::Atomic,
                None,
            ),
            (
                "io.k8s.api.core.v1.PodSpec",
                "priority",
                "int32",
                true,
                false,
                ListType::Atomic,
                None,
            ),
            (
                "io.k8s.api.core.v1.Container",
                "resources",
                "v1.ResourceRequirements",
                false,
                true,
                ListType::Atomic,
                None,
            ),
            (
                "io.k8s.api.core.v1.Secret",
                "data",
                "map[string][]uint8",
                false,
                false,
                ListType::Atomic,
                None,
            ),
            (
                "io.k8s.api.apps.v1.DeploymentSpec",
                "replicas",
                "int32",
                true,
                false,
                ListType::Atomic,
                None,
            ),
            (
                "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta",
                "finalizers",
                "[]string",
                false,
                false,
                ListType::Set,
                None,
            ),
        ];
        for (schema, name, go, pointer, always, list, merge_key) in rows {
            let field = SchemaSet::builtin()
                .get(schema)
                .and_then(|schema| schema.field(name))
                .unwrap();
            let found = (
                field.ty.go_name(),
                field.pointer,
                field.always,
                field.list.clone(),
                field.merge_key.as_deref(),
            );
            assert_eq!(
                found,
                (go.to_owned(), pointer, always, list, merge_key),
                "{schema} {name}"
            );
        }
        assert!(
            SchemaSet::builtin()
                .of_kind("apps", "v1", "Deployment")
                .is_some()
                && SchemaSet::builtin()
                    .of_kind("apps", "v2", "Deployment")
                    .is_none()
        );
    }

    /// Where the reference documents are there, the compiled table is what compile.py makes of them.
    #[test]
    fn the_table_is_compiled_from_the_documents() {
        let home = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let Some(documents) = prerequisites::reference("kube-reference-1.38/openapi-v3") else {
            return;
        };
        let run = std::process::Command::new("python3")
            .arg(home.join("src/compile.py"))
            .arg(&documents)
            .arg("--check")
            .output()
            .unwrap();
        assert!(
            run.status.success(),
            "{}{}",
            String::from_utf8_lossy(&run.stdout),
            String::from_utf8_lossy(&run.stderr)
        );
    }
}
