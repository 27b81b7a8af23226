//! What requests map to, and that the table has a row for every route that the sources name.

use super::*;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

#[test]
fn a_route_is_a_resource_and_one_without_a_row_is_for_administrators() {
    let anything = Some("* * *  ");
    // The verb, group, resource, namespace and name, or the verb and path.
    #[rustfmt::skip]
    let rows = [
        ("GET /reckon/v1/changes?namespace=a", Some("get reckon.dev history a ")),
        ("GET /at/5/reckon/v1/changes", Some("get reckon.dev history  ")),
        ("GET /reckon/v1/why?resource=namespaces&name=a", Some("get reckon.dev history a ")),
        ("GET /reckon/v1/events?namespace=a", Some("get reckon.dev history/all  ")),
        ("POST /reckon/v1/members/s1/remove", Some("delete reckon.dev members  s1")),
        ("DELETE /reckon/v1/holds/h?namespace=a", Some("delete reckon.dev holds  h")),
        ("GET /reckon/v1/revision", Some("get /api")),
        ("POST /reckon/v1/restore/upload?namespace=a", anything),
        ("DELETE /reckon/v1/holds/a%2Fb", anything),
        ("POST /reckon/v1/history", anything),
        ("GET /reckon/v1//reckon/v1/tokens", anything),
        ("GET /reckon/v1/new", anything),
        ("GET /reckon/v2/history", anything),
        ("POST /reckon/v1/join", None),
        ("GET /reckon/v1/servers", None),
        ("GET /api/v1/pods", None),
    ];
    for (request, expected) in rows {
        let (method, url) = request.split_once(' ').unwrap();
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let query = Query::parse(query);
        let info = RequestInfo::read(&method.parse().unwrap(), path, &query);
        let found = access(method, &info, &query).map(|it| {
            if !it.path.is_empty() {
                return format!("{} {}", it.verb, it.path);
            }
            let resource = format!("{}/{}", it.resource, it.subresource);
            let resource = resource.trim_end_matches('/').to_owned();
            [it.verb, it.group, resource, it.namespace, it.name].join(" ")
        });
        assert_eq!(found.as_deref(), expected, "{request}");
    }
}

/// A route is named with its whole path where it is registered, in its file's header, and in the command that calls it.
#[test]
fn every_route_in_the_sources_has_a_row() {
    let api = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let packages = [
        "engine/apiserver",
        "programs/cli",
        "programs/client",
        "history/archive",
        "history/audit",
        "history/replay",
        "history/restore",
        "history/diagnosis/why",
        "history/recovery",
        "history/routes",
        "control-plane/security",
        "control-plane/server",
    ];
    let mut paths = Vec::from(packages.map(|folder| api.join(folder).join("src")));
    let (mut found, mut missing) = (0, Vec::new());
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|it| it.unwrap().path()));
        } else if !path.ends_with("tests.rs") {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            for named in code.split(PREFIX).skip(1).map(route_named) {
                found += 1;
                if !has_row(named) {
                    missing.push(format!("{PREFIX}{named} in {}", path.display()));
                }
            }
        }
    }
    assert!(found > ROUTES.len(), "{found}");
    assert!(!has_row("new") && !has_row("members/{name}/new"));
    assert!(missing.is_empty(), "add rows to ROUTES: {missing:#?}");
}

#[test]
fn the_openapi_document_has_exactly_the_served_routes() {
    let document = protocol::openapi::document();
    let mut documented = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path.replace(protocol::routes::NAME_SEGMENT, "*");
        let methods = methods.as_object().unwrap().keys();
        documented.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let served = ROUTES
        .iter()
        .map(|row| format!("{} {PREFIX}{}", row.method, row.path));
    assert_eq!(documented, BTreeSet::from_iter(served));
}

fn route_named(text: &str) -> &str {
    let is_end = |c: char| !c.is_ascii_alphanumeric() && !"-/{}.".contains(c);
    text.split(is_end).next().unwrap().trim_end_matches('.')
}

/// A path that ends in `/` is the start of others.
fn has_row(path: &str) -> bool {
    let is_start = path.is_empty() || path.ends_with('/');
    let mut rows = ROUTES.iter();
    rows.any(|row| row.name_in(path).is_some() || (is_start && row.path.starts_with(path)))
}
