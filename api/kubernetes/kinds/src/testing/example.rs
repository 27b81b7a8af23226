//! For tests: a resource with two versions. `spec.size` of v1 is `spec.replicas` in v2, the storage version.

use crate::catalog::Catalog;
use crate::kind::{Conversion, Kind, Resource, Version};
use schema::SchemaSet;
use serde_json::json;

pub fn version(name: &str) -> Version {
    let spec = json!({"type": "object", "properties": {
        count(name): {"type": "integer", "minimum": 0},
        "color": {"type": "string", "nullable": true},
    }});
    let openapi = json!({"type": "object", "properties": {"spec": spec}});
    Version::new(
        name,
        SchemaSet::from_openapi("example.com", name, "Widget", &openapi).unwrap(),
    )
}

pub fn widgets() -> Resource {
    Resource {
        short_names: vec!["wd".into()],
        storage_version: "v2".into(),
        conversion: Conversion::function(|mut object, from, to| {
            if let Some(value) = object["spec"].get(count(from)).cloned() {
                object["spec"][count(to)] = value;
            }
            Ok(object)
        }),
        ..Resource::new(
            "example.com",
            "Widget",
            "widgets",
            vec![version("v1"), version("v2")],
        )
    }
}

pub fn widget(version: &str) -> Kind {
    Kind::new(widgets()).unwrap().in_version(version).unwrap()
}

/// A kind of the built-in catalog, by any of its names.
pub fn builtin(word: &str) -> Kind {
    Catalog::builtin().by_word(word).unwrap().clone()
}

fn count(version: &str) -> &'static str {
    if version == "v1" { "size" } else { "replicas" }
}
