//! What the server says of objects for the console: their names, their kinds at a moment, and their YAML.

use super::blame::write;
use crate::harness::{MAPS, Server, caller, map, server};
use encoding::uri::escape;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use std::time::Duration;
use types::json::{items, text};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const GIZMOS: &str = "/apis/example.com/v1/namespaces/default/gizmos";

async fn read(server: &Server, route: &str) -> Value {
    let (code, answer) = server.get(&format!("/reckon/v1/{route}")).await;
    assert_eq!(code, 200, "{route}: {answer}");
    answer
}

fn version(name: &str, is_stored: bool) -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({"name": name, "served": true, "storage": is_stored, "schema": {"openAPIV3Schema": schema}})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_is_found_in_every_spelling() {
    let server = server().await;
    write(&server, "POST", MAPS, map("prices", "1")).await;
    let secret = json!({"metadata": {"name": "prices"}});
    write(&server, "POST", SECRETS, secret).await;

    for (typed, expected) in [
        ("Prices", "configmaps secrets"),
        ("default/prices", "configmaps secrets"),
        ("configmaps/prices", "configmaps"),
        ("cm/pri", "configmaps"),
        ("ConfigMap prices", "configmaps"),
        ("secrets/default/prices", "secrets"),
        ("secret/prices in default", "secrets"),
        ("secret/prices in namespace other", ""),
        ("apps/deployments/default/prices", ""),
    ] {
        let found = read(&server, &format!("objects?text={}", escape(typed))).await;
        let keys = items(&found["items"]).iter().map(|it| &it["key"]);
        let resources = Vec::from_iter(keys.map(|key| text(&key["resource"])));
        assert_eq!(resources.join(" "), expected, "{typed}");
    }

    for (query, cause) in [
        ("objects?text=things/default/prices", "names no known kind"),
        ("objects?text=other/prices&namespace=default", "is limited"),
        ("revision?parse=2999-01-01", "is in the future"),
        ("revision?parse=9000", "is in the future"),
    ] {
        let (code, status) = server.get(&format!("/reckon/v1/{query}")).await;
        let is_named = text(&status["message"]).contains(cause);
        assert!(code == 400 && is_named, "{query}: {status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kind_and_its_yaml_are_those_of_the_moment() {
    let server = server().await;
    let names = json!({"plural": "gizmos", "kind": "Gizmo"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version("v1", true)]});
    let definition = json!({"metadata": {"name": "gizmos.example.com"}, "spec": spec});
    write(&server, "POST", DEFINITIONS, definition).await;
    for _ in 0..600 {
        if server.get(GIZMOS).await.0 == 200 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let spec = json!({"flag": "yes", "serial": 9_007_199_254_740_993_u64});
    let gizmo = json!({"apiVersion": "example.com/v1", "kind": "Gizmo", "metadata": {"name": "g"}, "spec": spec});
    let at = write(&server, "POST", GIZMOS, gizmo).await;
    write(&server, "DELETE", &format!("{GIZMOS}/g"), json!({})).await;
    let patch = json!({"spec": {"versions": [version("v1", false), version("v2", true)]}});
    let path = format!("{DEFINITIONS}/gizmos.example.com");
    write(&server, "PATCH", &path, patch).await;

    for (query, expected) in [
        ("resource=gizmo".to_owned(), "v2"),
        ("resource=gizmos.v1.example.com".to_owned(), "v1"),
        (format!("resource=gizmo&at={at}"), "v1"),
    ] {
        let kind = read(&server, &format!("resource?{query}")).await;
        assert_eq!(kind["version"], expected, "{query}");
    }

    let object = read(&server, &format!("yaml?resource=gizmos&name=g&at={at}")).await;
    let diff = read(&server, &format!("diff?name=g&from={at}&form=yaml")).await;
    for yaml in [&object["yaml"], &diff["items"][0]["beforeYaml"]].map(text) {
        assert!(yaml.contains("apiVersion: example.com/v1\n"), "{yaml}");
        let spec = "  flag: \"yes\"\n  serial: 9007199254740993\n";
        assert!(yaml.contains(spec), "{yaml}");
        assert!(!yaml.contains("managedFields"), "{yaml}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_can_ask_for_masked_secrets() {
    let server = server().await;
    let metadata = json!({"name": "s", "annotations": {"copy": "c2VjcmV0"}});
    let secret = json!({"metadata": metadata, "data": {"p": "b2xk"}});
    write(&server, "POST", SECRETS, secret).await;
    let patch = json!({"data": {"p": "c2VjcmV0"}});
    let changed = write(&server, "PATCH", &format!("{SECRETS}/s"), patch).await;

    let why = format!("/reckon/v1/why?resource=secrets&name=s&revision={changed}");
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let whole = "application/json";
    for (path, accept, is_shown) in [
        (why.clone(), whole, true),
        (format!("{why}&showSecrets=false"), whole, false),
        (
            "/reckon/v1/yaml?resource=secret&name=s".into(),
            whole,
            false,
        ),
        (SECRETS.into(), table, true),
        (format!("{SECRETS}?showSecrets=false"), table, false),
        (format!("{SECRETS}/s?showSecrets=false"), table, false),
        (format!("{SECRETS}?showSecrets=false"), whole, true),
    ] {
        let request = Request::get(&path).header("accept", accept);
        let request = request.body(Full::default()).unwrap();
        let (code, _, answer) = server.ask(request, caller()).await;
        let answer = answer.to_string();
        let found = (code, answer.contains("c2VjcmV0"), answer.contains("***"));
        assert_eq!(found, (200, is_shown, !is_shown), "{path}: {answer}");
    }
}
