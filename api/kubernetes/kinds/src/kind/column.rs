//! Printer columns, and the two that every kind has.

use crate::age;
use serde_json::{Value, json};
use std::borrow::Cow;

/// One column of `kubectl get`, as in Kubernetes' printers and CRDs' additionalPrinterColumns.
#[derive(Clone, Debug)]
pub struct Column {
    pub name: Cow<'static, str>,
    /// `string`, `integer`, `date` …
    pub type_: Cow<'static, str>,
    /// `name` for the first column, else `""`.
    pub format: Cow<'static, str>,
    pub description: Cow<'static, str>,
    /// 0 is always shown, 1 with `-o wide`.
    pub priority: i32,
}

pub const fn column(
    name: &'static str,
    type_: &'static str,
    priority: i32,
    description: &'static str,
) -> Column {
    Column {
        name: Cow::Borrowed(name),
        type_: Cow::Borrowed(type_),
        format: Cow::Borrowed(""),
        description: Cow::Borrowed(description),
        priority,
    }
}

pub const NAME: Column = name_column(0);

pub const fn name_column(priority: i32) -> Column {
    Column {
        name: Cow::Borrowed("Name"),
        type_: Cow::Borrowed("string"),
        format: Cow::Borrowed("name"),
        description: Cow::Borrowed(
            "Name must be unique within a namespace. Is required when creating resources, although some resources may allow a client to request the generation of an appropriate name automatically. Name is primarily intended for creation idempotence and configuration definition. Cannot be updated. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names#names",
        ),
        priority,
    }
}

pub const AGE: Column = column("Age", "string", 0, CREATION_TIMESTAMP);

/// The description of a column that shows `metadata.creationTimestamp`.
pub const CREATION_TIMESTAMP: &str = "CreationTimestamp is a timestamp representing the server time when this object was created. It is not guaranteed to be set in happens-before order across separate operations. Clients may not set this value. It is represented in RFC3339 form and is in UTC.\n\nPopulated by the system. Read-only. Null for lists. More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#metadata";

/// For a kind of which there is nothing more to say.
pub const NAME_AND_AGE: &[Column] = &[NAME, AGE];

/// The cells of [`NAME_AND_AGE`].
pub fn name_and_age(object: &Value, now_ms: i64) -> Vec<Value> {
    let metadata = &object["metadata"];
    let age = age::since(&metadata["creationTimestamp"], now_ms);
    vec![metadata["name"].clone(), json!(age)]
}
