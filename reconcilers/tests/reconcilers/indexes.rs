//! Declared indexes, shown with a controller for a resource that the crate does not know.

use crate::testbed::Bed;
use eventstore::{Intent, Key, Text, Time};
use kinds::kind;
use reconcilers::change::{unchanged, update_status};
use reconcilers::{
    Decision, Draft, Index, Reconciler, Reconcilers, RoundState, Triggers, World, resource,
};
use schema::SchemaSet;
use serde_json::{Value, json};
use std::sync::Arc;

const BUNDLES: &str = "example.com/bundles";

/// Bundles by the names in their `spec.configMaps`.
const BY_CONFIG_MAP: Index = Index {
    resource: BUNDLES,
    name: "config-map",
    keys: |bundle| config_maps(&bundle.object.to_value()),
};

fn config_maps(bundle: &Value) -> Vec<Text> {
    let names = bundle["spec"]["configMaps"]
        .as_array()
        .into_iter()
        .flatten();
    names.filter_map(Value::as_str).map(Text::from).collect()
}

/// Counts in a Bundle's status how many of its ConfigMaps exist.
struct Bundles;

impl Reconciler for Bundles {
    fn name(&self) -> &'static str {
        "bundle-controller"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(BUNDLES).watches(resource::CONFIG_MAPS, |delta, world| {
            let bundles = world.lookup(&BY_CONFIG_MAP, &delta.key.name);
            bundles.map(|bundle| bundle.object.key.clone()).collect()
        })
    }

    fn indexes(&self) -> Vec<Index> {
        // Controllers may share an index, so declaring it twice must be harmless.
        vec![BY_CONFIG_MAP, BY_CONFIG_MAP]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some(bundle) = world.get(key) else {
            return Decision::nothing();
        };
        let mut object = bundle.object.to_value();
        let found = config_maps(&object)
            .into_iter()
            .filter_map(|name| world.get(&Key::new(resource::CONFIG_MAPS, "default", name)))
            .count();
        if object["status"]["found"] == found {
            return Decision::nothing();
        }
        object["status"]["found"] = json!(found);
        Decision::propose(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(bundle)],
            writes: vec![update_status(bundle, object)],
        })
    }
}

fn bed() -> Bed {
    let mut bed = Bed::new();
    let schemas =
        SchemaSet::from_openapi("example.com", "v1", "Bundle", &json!({ "type": "object" }));
    let versions = vec![kind::Version::new("v1", schemas.unwrap())];
    let bundles = kind::Resource::new("example.com", "Bundle", "bundles", versions);
    bed.admission.catalog = Arc::new(bed.admission.catalog.with_resource(bundles).unwrap());
    bed.take_over(Reconcilers::new(vec![Box::new(Bundles)]));
    bed
}

fn put_object(bed: &mut Bed, resource: &str, name: &str, spec: &Value) -> Key {
    let key = Key::new(resource, "default", name);
    let metadata = json!({ "name": name, "namespace": "default" });
    bed.put(&key, &json!({ "metadata": metadata, "spec": spec }));
    key
}

#[test]
fn an_index_follows_create_update_and_delete_and_equals_one_built_from_the_view() {
    let mut bed = bed();
    // The Bundle, its new ConfigMaps (None deletes it), the Bundles under `x`, and all entries whose index key starts with `x`.
    for (name, listed, exact, prefixed) in [
        ("b", Some(&["x", "y"][..]), "b", "x=b"),
        ("a", Some(&["xx", "x", "x"]), "a b", "x=a x=b xx=a"),
        ("b", Some(&["y", "xy"]), "a", "x=a xx=a xy=b"),
        ("a", None, "", "xy=b"),
        ("b", Some(&[]), "", ""),
    ] {
        match listed {
            Some(listed) => drop(put_object(
                &mut bed,
                BUNDLES,
                name,
                &json!({ "configMaps": listed }),
            )),
            None => bed.delete(&Key::new(BUNDLES, "default", name), None),
        }
        put_object(&mut bed, "secrets", name, &json!({ "configMaps": ["x"] }));
        let rebuilt = World::from_view(bed.state.view(), &[BY_CONFIG_MAP]);
        assert!(bed.world == rebuilt, "after {name} {listed:?}");
        for world in [&bed.world, &rebuilt] {
            let found = world.lookup(&BY_CONFIG_MAP, "x");
            let found = Vec::from_iter(found.map(|bundle| &*bundle.object.key.name));
            assert_eq!(found.join(" "), exact);
            let found = world.lookup_prefix(&BY_CONFIG_MAP, "x");
            let found = found.map(|(key, bundle)| format!("{key}={}", bundle.object.key.name));
            assert_eq!(Vec::from_iter(found).join(" "), prefixed);
        }
    }
}

#[test]
#[should_panic(expected = "the index config-map of example.com/bundles is not declared")]
fn an_undeclared_index_is_never_read_as_empty() {
    Bed::new().world.lookup(&BY_CONFIG_MAP, "x").count();
}

#[test]
fn a_controller_for_an_unknown_resource_needs_only_its_declarations() {
    let mut bed = bed();
    let bundle = put_object(
        &mut bed,
        BUNDLES,
        "site",
        &json!({ "configMaps": ["x", "y"] }),
    );
    let found = |bed: &mut Bed| {
        bed.settle();
        bed.get(&bundle).unwrap()["status"]["found"].clone()
    };
    assert_eq!(found(&mut bed), 0);
    let x = put_object(&mut bed, resource::CONFIG_MAPS, "x", &json!({}));
    put_object(&mut bed, resource::CONFIG_MAPS, "y", &json!({}));
    assert_eq!(found(&mut bed), 2);
    put_object(&mut bed, resource::CONFIG_MAPS, "unrelated", &json!({}));
    assert!(bed.queue.is_empty());
    bed.delete(&x, None);
    assert_eq!(found(&mut bed), 1);
}
