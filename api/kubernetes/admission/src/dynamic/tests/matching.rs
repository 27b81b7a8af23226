//! Rules, selectors, match conditions, and the JSON of a request.

use super::super::criteria::Criteria;
use super::super::decoded::Decoded;
use super::*;

fn rule(patch: &str) -> Value {
    patched(&yaml(ANY), patch)
}

#[test]
fn rules_select_by_every_field_and_in_equivalent_versions() {
    let cluster = Cluster::new();
    // The rule, the request, and the apiVersion that matches.
    #[rustfmt::skip]
    let rows = [
        ("{resources: ['*']}", "pods", "v1"),
        ("{resources: ['*']}", "pods/status", ""),
        ("{resources: ['pods/*']}", "pods", "v1"),
        ("{resources: ['*/scale']}", "deployments/scale", "apps/v1"),
        ("{resources: [services]}", "pods", ""),
        ("{operations: [UPDATE, DELETE]}", "pods", ""),
        ("{apiGroups: [apps]}", "pods", ""),
        ("{apiVersions: [v2]}", "pods", ""),
        ("{scope: Cluster}", "pods", ""),
        ("{scope: Cluster}", "namespaces", "v1"),
        ("{scope: Namespaced}", "nodes", ""),
        ("{resourceNames: [a]}", "pods", "v1"),
        ("{resourceNames: [b]}", "pods", ""),
        ("{apiVersions: [v1]}", "widgets", "example.com/v1"),
        ("{apiVersions: [v1, v2]}", "widgets", "example.com/v2"),
        ("{apiGroups: [events.k8s.io]}", "events", "events.k8s.io/v1"),
        ("{apiGroups: ['']}", "events.v1.events.k8s.io", "v1"),
        ("{}", "validatingwebhookconfigurations", ""),
        ("{}", "mutatingadmissionpolicybindings", ""),
    ];
    for (patch, target, expected) in rows {
        let (word, subresource) = target.split_once('/').unwrap_or((target, ""));
        let request = Request {
            subresource,
            ..cluster.create(cluster.catalog.by_word(word).unwrap(), &Value::Null)
        };
        let matched = |matcher: Value| {
            let criteria = Criteria::of_resources(&matcher);
            let kind = criteria.matches(&request, &cluster.overlay(), &Decoded::default());
            let kind = kind.unwrap();
            assert!(kind.is_none() || criteria.names(request.kind, subresource, request.operation));
            kind.map_or_default(|kind| kind.api_version())
        };
        let (rules, own) = ([rule(patch)], request.kind.api_version());
        assert_eq!(
            matched(json!({"resourceRules": rules})),
            expected,
            "{patch} {target}"
        );
        let exact = matched(json!({"resourceRules": rules, "matchPolicy": "Exact"}));
        assert_eq!(
            exact,
            if expected == own { expected } else { "" },
            "{patch} {target}"
        );
        let is_kept = !matched(json!({"excludeResourceRules": rules})).is_empty();
        assert_eq!(
            is_kept,
            expected.is_empty() && patch != "{}",
            "{patch} {target}"
        );
    }
    let pods = example::builtin("pods");
    assert!(!Matcher::of_webhook(&json!({})).names(&pods, "", Operation::Create));
}

#[test]
fn selectors_look_at_the_namespace_and_at_either_object() {
    let cluster = Cluster::new();
    let (prod, plain, null) = (
        yaml("{metadata: {labels: {tier: prod}}}"),
        yaml("{metadata: {}}"),
        Value::Null,
    );
    let missing = || Err("namespaces \"gone\" not found".to_owned());
    #[rustfmt::skip]
    let rows = [
        ("namespaceSelector", "pods", "shop", "a", &plain, &null, Ok(true)),
        ("namespaceSelector", "pods", "lab", "a", &prod, &null, Ok(false)),
        ("namespaceSelector", "pods", "gone", "a", &plain, &null, missing()),
        ("namespaceSelector", "nodes", "", "a", &plain, &null, Ok(true)),
        ("namespaceSelector", "namespaces", "", "new", &prod, &null, Ok(true)),
        ("namespaceSelector", "namespaces", "", "shop", &plain, &prod, Ok(false)),
        ("namespaceSelector", "namespaces", "", "shop", &null, &prod, Ok(true)),
        ("objectSelector", "pods", "lab", "a", &prod, &null, Ok(true)),
        ("objectSelector", "pods", "lab", "a", &plain, &prod, Ok(true)),
        ("objectSelector", "pods", "shop", "a", &plain, &null, Ok(false)),
    ];
    for (selector, word, namespace, name, object, old, expected) in rows {
        let webhook = json!({"rules": [rule("{}")], selector: {"matchLabels": {"tier": "prod"}}});
        let kind = example::builtin(word);
        let request = Request {
            namespace,
            name,
            old,
            ..cluster.create(&kind, object)
        };
        let matched = Matcher::of_webhook(&webhook).matches(&request, &cluster.overlay());
        let matched = matched
            .map(|kind| kind.is_some())
            .map_err(|error| error.message);
        assert_eq!(matched, expected, "{selector} {word} {namespace} {name}");
    }
}

#[test]
fn one_false_condition_outweighs_errors() {
    let (cluster, kind, object) = (Cluster::new(), example::builtin("pods"), json!({"n": 1}));
    let failure = "expression 'object.m == 1' resulted in error: no such key: m";
    let rows: [(&[&str], _); 5] = [
        (&[], Ok(true)),
        (
            &["object.n == 1", "request.userInfo.username == 'ann'"],
            Ok(true),
        ),
        (&["object.m == 1", "oldObject != null"], Ok(false)),
        (&["object.m == 1", "true"], Err(failure.to_owned())),
        (
            &["object.m == 1"; 2],
            Err(format!("[{failure}, {failure}]")),
        ),
    ];
    for (sources, expected) in rows {
        let conditions = Vec::from_iter(sources.iter().map(|one| json!({"expression": one})));
        let matcher = Matcher::of_webhook(&json!({"matchConditions": conditions}));
        let request = cluster.create(&kind, &object);
        let held = matcher.conditions_hold(&request, &kind, &object, &Value::Null);
        assert_eq!(held, expected, "{sources:?}");
    }
}

#[test]
fn a_request_names_both_versions_and_converts_between_them() {
    let cluster = Cluster::new();
    let (v1, v2) = (example::widget("v1"), example::widget("v2"));
    let widget = yaml(
        "{kind: Widget, apiVersion: example.com/v2, metadata: {name: a}, spec: {replicas: 3}}",
    );
    let request = cluster.create(&v2, &widget);
    let expected = "{
        kind: {group: example.com, version: v1, kind: Widget}, resource: {group: example.com, version: v1, resource: widgets},
        requestKind: {group: example.com, version: v2, kind: Widget}, requestResource: {group: example.com, version: v2, resource: widgets},
        name: a, namespace: shop, operation: CREATE, userInfo: {username: ann, groups: [ops]}, dryRun: false, options: null}";
    assert_eq!(request.to_value(&v1), yaml(expected));
    let converted = request.convert(&v1, &widget).unwrap();
    assert_eq!(converted["spec"], json!({"size": 3}));
    assert_eq!(request.convert_back(&v1, converted).unwrap(), widget);

    let (pods, namespaces) = (example::builtin("pods"), example::builtin("namespaces"));
    let eviction = Request {
        subresource: "eviction",
        ..cluster.create(&pods, &widget)
    };
    let shown = eviction.to_value(&pods);
    assert_eq!(
        shown["kind"],
        yaml("{group: policy, version: v1, kind: Eviction}")
    );
    assert_eq!(shown["requestSubResource"], "eviction");
    let shown = cluster.create(&namespaces, &widget).to_value(&namespaces);
    assert_eq!(shown["namespace"], "a");
}
