//! A resource with two versions: `spec.size` of v1 is `spec.scale.replicas` in v2, the storage version.

use crate::harness::{Server, server};
use kinds::kind::{Conversion, Resource, Strategy, Version};
use kinds::table::{NAME, column};
use schema::SchemaSet;
use serde_json::{Value, json};
use std::sync::Arc;
use types::error::FieldError;

pub const RESOURCE: &str = "example.com/widgets";
pub const V1: &str = "/apis/example.com/v1/namespaces/default/widgets";
pub const V2: &str = "/apis/example.com/v2/namespaces/default/widgets";
/// A color that v1 cannot express, so that conversion fails.
pub const V2_ONLY: &str = "infrared";

pub async fn server_with_widgets() -> Server {
    let server = server().await;
    server
        .api
        .catalogs()
        .register(revision(&server), widgets())
        .unwrap();
    server
}

pub fn revision(server: &Server) -> u64 {
    server.replica().view().revision
}

pub fn v1(name: &str, size: i64) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {"size": size}})
}

pub fn v2(name: &str, replicas: i64) -> Value {
    json!({"apiVersion": "example.com/v2", "kind": "Widget", "metadata": {"name": name}, "spec": {"scale": {"replicas": replicas}}})
}

/// An object without the metadata that the server adds, to compare with [`v1`] and [`v2`].
pub fn bare(object: &Value) -> Value {
    json!({"apiVersion": object["apiVersion"], "kind": object["kind"], "metadata": {"name": object["metadata"]["name"]}, "spec": object["spec"]})
}

pub fn widgets() -> Resource {
    let version = |name, header, path: &str, mut properties: Value| {
        properties["color"] = json!({"type": "string"});
        let openapi = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}});
        let schemas = SchemaSet::from_openapi("example.com", name, "Widget", &openapi).unwrap();
        Version {
            columns: vec![NAME, column(header, "integer", 0, "")],
            selectable: vec![path.to_owned()],
            ..Version::new(name, schemas)
        }
    };
    let scale = json!({"type": "object", "properties": {"replicas": {"type": "integer"}}});
    let versions = vec![
        version(
            "v1",
            "Size",
            "spec.size",
            json!({"size": {"type": "integer"}}),
        ),
        version(
            "v2",
            "Replicas",
            "spec.scale.replicas",
            json!({"scale": scale}),
        ),
    ];
    Resource {
        storage_version: "v2".into(),
        strategy: Arc::new(Limited { max: 100 }),
        conversion: Conversion::function(convert),
        ..Resource::new("example.com", "Widget", "widgets", versions)
    }
}

fn convert(mut object: Value, _from: &str, to: &str) -> Result<Value, String> {
    if object["spec"]["color"] == V2_ONLY {
        return Err("v1 has no such color".into());
    }
    match (count(&object), to) {
        (None, _) => {}
        (Some(count), "v1") => object["spec"]["size"] = json!(count),
        (Some(count), _) => object["spec"]["scale"] = json!({"replicas": count}),
    }
    Ok(object)
}

fn count(object: &Value) -> Option<i64> {
    let path = if object["apiVersion"] == "example.com/v1" {
        "/spec/size"
    } else {
        "/spec/scale/replicas"
    };
    object.pointer(path)?.as_i64()
}

/// A strategy with run-time data.
struct Limited {
    max: i64,
}

impl Strategy for Limited {
    fn validate(&self, object: &Value) -> Vec<FieldError> {
        let too_many = count(object).filter(|count| *count > self.max);
        Vec::from_iter(
            too_many
                .map(|count| FieldError::invalid("spec", count, format!("at most {}", self.max))),
        )
    }

    fn cells(&self, object: &Value, _now_ms: i64) -> Vec<Value> {
        vec![object["metadata"]["name"].clone(), json!(count(object))]
    }

    fn field(&self, object: &Value, name: &str) -> Option<String> {
        object
            .pointer(&format!("/{}", name.replace('.', "/")))
            .map(Value::to_string)
    }
}
