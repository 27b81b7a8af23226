//! Lookups, adding and removing resources, and the documents that follow from them.

use super::*;
use crate::discovery::Aggregated;
use crate::kind::Version;
use crate::testing::example::{version, widgets};
use schema::SchemaSet;
use serde_json::{Value, json};

fn shown(kind: Option<&Kind>) -> String {
    kind.map_or("none".to_owned(), |kind| format!("{kind:?}"))
}

fn empty(group: &str, kind: &str, plural: &str) -> Resource {
    let schemas = SchemaSet::from_openapi(group, "v1", kind, &json!({"type": "object"})).unwrap();
    Resource::new(group, kind, plural, vec![Version::new("v1", schemas)])
}

#[test]
fn rows_are_found_by_each_of_their_names() {
    let catalog = Catalog::builtin();
    let rows = || resources::rows().filter(|row| row.alias.is_none());
    assert_eq!(catalog.stored().count(), rows().count());
    for (kind, row) in catalog.stored().zip(rows()) {
        let found = [
            catalog.by_plural(row.group, row.version, row.plural),
            catalog.by_resource(&kind.resource()),
            catalog.by_kind(&kind.api_version(), row.kind),
            catalog.by_word(row.plural),
            catalog.by_word(row.kind),
        ];
        for found in found {
            assert!(found.unwrap().is_same_resource(kind), "{kind:?}");
        }
        assert!(catalog.is_served(row.group, row.version));
        assert_eq!(kind.schema().name, row.schema);
        let others = catalog.without_resource(&kind.resource()).unwrap();
        assert_eq!(others.conflict(kind), None);
    }
    for word in ["deployments.apps", "deployments.v1.apps"] {
        assert_eq!(shown(catalog.by_word(word)), "apps/v1, Kind=Deployment");
    }
    assert!(catalog.by_word("deployments.batch").is_none());
    assert!(catalog.by_plural("apps", "v2", "deployments").is_none());
    assert!(!catalog.is_served("apps", "v2"));
}

#[test]
fn an_added_resource_is_found_in_its_served_versions() {
    let mut resource = widgets();
    resource.versions.push(Version {
        served: false,
        ..version("v3")
    });
    let catalog = Catalog::builtin().with_resource(resource).unwrap();
    let (v1, v2) = ("example.com/v1, Kind=Widget", "example.com/v2, Kind=Widget");
    let rows = [
        (catalog.by_plural("example.com", "v1", "widgets"), v1),
        (catalog.by_plural("example.com", "v2", "widgets"), v2),
        (catalog.by_plural("example.com", "v3", "widgets"), "none"),
        (catalog.by_resource("example.com/widgets"), v2),
        (catalog.by_kind("example.com/v1", "Widget"), v1),
        (catalog.by_word("wd"), v2),
        (catalog.by_word("Widget.example.com"), v2),
        (catalog.by_word("widgets.v1.example.com"), v1),
    ];
    for (row, (found, expected)) in rows.into_iter().enumerate() {
        assert_eq!(shown(found), expected, "row {row}");
    }
    assert!(Catalog::builtin().by_word("wd").is_none());
}

#[test]
fn a_resource_that_is_registered_again_is_another() {
    let with = Catalog::builtin().with_resource(widgets()).unwrap();
    let without = with.without_resource("example.com/widgets").unwrap();
    let again = without.with_resource(widgets()).unwrap();
    let contained = |word| {
        [&with, &without, &again].map(|catalog| catalog.contains(with.by_word(word).unwrap()))
    };
    assert_eq!(contained("widgets"), [true, false, false]);
    assert_eq!(contained("pods"), [true, true, true]);
    assert_eq!(
        without
            .without_resource("example.com/widgets")
            .unwrap_err()
            .to_string(),
        "cannot remove example.com/widgets: the catalog has no such resource"
    );
}

#[test]
fn conflicting_and_inconsistent_resources_are_refused() {
    let catalog = Catalog::builtin().with_resource(widgets()).unwrap();
    let gadgets = || empty("example.com", "Gadget", "gadgets");
    let rows = [
        (
            widgets(),
            "the name \"widgets\" is already in use by example.com/widgets",
        ),
        (
            Resource {
                singular: "wd".into(),
                ..gadgets()
            },
            "the name \"wd\" is already in use by example.com/widgets",
        ),
        (
            Resource {
                singular: "other".into(),
                ..empty("example.com", "Widget", "others")
            },
            "the name \"Widget\" is already in use by example.com/widgets",
        ),
        (
            empty("authentication.k8s.io", "Other", "tokenreviews"),
            "the name \"tokenreviews\" is already in use by authentication.k8s.io/tokenreviews",
        ),
        (
            Resource {
                storage_version: "v9".into(),
                ..gadgets()
            },
            "the storage version \"v9\" of example.com/gadgets is not one of its versions",
        ),
        (
            Resource {
                versions: vec![version("v2"), version("v2")],
                ..widgets()
            },
            "lists version v2 twice",
        ),
        (
            Resource {
                versions: vec![version("v1")],
                ..gadgets()
            },
            "has no schema for kind Gadget",
        ),
        (
            Resource {
                plural: "~log".into(),
                ..gadgets()
            },
            "the plural of example.com/~log is invalid",
        ),
        (
            Resource {
                group: "a/b".into(),
                ..gadgets()
            },
            "the group of a/b/gadgets is invalid",
        ),
    ];
    for (resource, expected) in rows {
        let error = catalog.with_resource(resource).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        catalog
            .with_resource(empty("example.org", "Widget", "widgets"))
            .is_ok()
    );
}

#[test]
fn discovery_lists_every_served_version_and_prefers_the_highest() {
    let catalog = Catalog::builtin().with_resource(widgets()).unwrap();
    let discovery = catalog.discovery();
    assert!(std::ptr::eq(discovery, catalog.discovery()));
    let entry =
        |version| json!({"groupVersion": format!("example.com/{version}"), "version": version});
    assert_eq!(
        discovery.groups()["groups"].as_array().unwrap().last(),
        Some(
            &json!({"name": "example.com", "versions": [entry("v2"), entry("v1")], "preferredVersion": entry("v2")})
        )
    );
    let line = |version| &discovery.resources("example.com", version).unwrap()["resources"][0];
    assert_eq!(line("v1")["name"], "widgets");
    assert_eq!(line("v1"), line("v2"), "both name the same storage version");
    let groups = discovery.aggregated_groups(Aggregated::V2)["items"]
        .as_array()
        .unwrap();
    assert_eq!(
        groups.last().unwrap()["versions"][1]["resources"][0]["shortNames"],
        json!(["wd"])
    );
    assert!(
        Catalog::builtin()
            .discovery()
            .group("example.com")
            .is_none()
    );
}

#[test]
fn openapi_serves_a_custom_schema_as_it_was_given() {
    let catalog = Catalog::builtin().with_resource(widgets()).unwrap();
    let parse = |text: &[u8]| serde_json::from_slice::<Value>(text).unwrap();
    let openapi = catalog.openapi();
    assert!(parse(&openapi.v3_index())["paths"]["apis/example.com/v2"].is_object());

    let v3 = parse(&openapi.v3("apis/example.com/v1").unwrap());
    let schemas = v3["components"]["schemas"].as_object().unwrap();
    let own: Vec<&String> = schemas
        .keys()
        .filter(|name| name.starts_with("com."))
        .collect();
    assert_eq!(own, ["com.example.v1.Widget", "com.example.v1.WidgetList"]);
    let widget = &schemas["com.example.v1.Widget"];
    assert_eq!(
        widget["properties"]["spec"]["properties"],
        json!({"size": {"type": "integer", "minimum": 0}, "color": {"type": "string", "nullable": true}})
    );
    let metadata = widget["properties"]["metadata"]["allOf"][0]["$ref"]
        .as_str()
        .unwrap();
    assert!(v3.pointer(&metadata[1..]).is_some(), "{metadata}");
    assert_eq!(
        widget["x-kubernetes-group-version-kind"],
        json!([{"group": "example.com", "kind": "Widget", "version": "v1"}])
    );

    // OpenAPI v2 cannot say that a value may be null, so such a field gets no type.
    let v2 = parse(&openapi.v2());
    assert_eq!(
        v2["definitions"]["com.example.v2.Widget"]["properties"]["spec"]["properties"],
        json!({"replicas": {"type": "integer", "minimum": 0}, "color": {}})
    );
    assert!(
        Catalog::builtin()
            .openapi()
            .v3("apis/example.com/v1")
            .is_none()
    );
}
