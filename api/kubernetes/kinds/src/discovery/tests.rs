//! The documents against those of a recorded kube-apiserver.

use super::*;
use crate::catalog::Catalog;
use crate::resources::recorded;
use std::collections::BTreeMap;
use types::json::{items, text};

fn by_name(document: &Value) -> BTreeMap<&str, &Value> {
    let lines = items(&document["resources"]).iter();
    lines.map(|line| (text(&line["name"]), line)).collect()
}

#[test]
fn resource_lists_are_like_the_recorded() {
    let core = recorded::exchanges("discovery/core-v1.json");
    let others = recorded::exchanges("discovery/group-versions.json");
    let catalog = Catalog::builtin();
    let discovery = catalog.discovery();
    let mut compared = 0;
    for step in items(&core["steps"]).iter().chain(items(&others["steps"])) {
        let theirs = &step["expect"]["body"];
        let Some(group_version) = theirs["groupVersion"].as_str() else {
            continue;
        };
        let (group, version) = group_version
            .rsplit_once('/')
            .unwrap_or(("", group_version));

        let ours = discovery.resources(group, version).expect(group_version);
        assert_eq!(ours["apiVersion"], theirs["apiVersion"], "{group_version}");
        assert_eq!(by_name(ours), by_name(theirs), "{group_version}");
        compared += by_name(ours).len();
    }
    assert!(compared >= 25, "only {compared} lines were compared");
}

#[test]
fn aggregated_documents_are_like_the_reference() {
    let Some(core) = recorded::reference("discovery/aggregated-api.json") else {
        return;
    };
    let Some(others) = recorded::reference("discovery/aggregated-apis.json") else {
        return;
    };
    let catalog = Catalog::builtin();
    let discovery = catalog.discovery();
    for (ours, theirs) in [
        (discovery.aggregated_core(Aggregated::V2), core),
        (discovery.aggregated_groups(Aggregated::V2), others),
    ] {
        assert_eq!(ours["apiVersion"], theirs["apiVersion"]);
        let (ours, theirs) = (items(&ours["items"]), items(&theirs["items"]));
        assert_eq!(ours.len(), theirs.len());
        for (our, their) in ours.iter().zip(theirs) {
            assert_eq!(our["metadata"]["name"], their["metadata"]["name"]);
            assert_eq!(our["versions"], their["versions"]);
        }
    }
}

#[test]
fn groups_are_like_the_recorded() {
    let recorded = recorded::exchanges("discovery/legacy-roots.json");
    let catalog = Catalog::builtin();
    let discovery = catalog.discovery();
    for step in recorded["steps"].as_array().unwrap() {
        let theirs = &step["expect"]["body"];
        match step["id"].as_str().unwrap() {
            "api" => assert_eq!(core_versions("<address>"), *theirs),
            "group-apps" => assert_eq!(discovery.group("apps"), Some(theirs)),
            "group-unknown" => assert!(discovery.group("nothing.example.com").is_none()),
            "version-unknown" => assert!(discovery.resources("apps", "v9").is_none()),
            "apis" => assert_eq!(discovery.groups()["groups"], theirs["groups"]),
            _ => {}
        }
    }
}
