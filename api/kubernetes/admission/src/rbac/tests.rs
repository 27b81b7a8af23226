//! Decisions, coverage, the default roles and their reconciliation.

use super::reconcile::{Repair, repair};
use super::*;
use eventstore::Key;
use serde_json::{Value, json};
use types::access::{Access, Decision, Rule, User};
use types::json::{items, text};

/// Rules in the format of the default tables, separated by `;`.
fn rules(text: &str) -> Vec<Rule> {
    let rule = |line: &str| defaults::rule(&Vec::from_iter(line.split_whitespace()));
    text.split(';').map(rule).collect()
}

fn user(name: &str, groups: &[&str]) -> User {
    User {
        name: name.into(),
        groups: groups.iter().map(|group| (*group).into()).collect(),
        ..User::default()
    }
}

fn default(resource: &str, name: &str) -> Value {
    let mut objects = defaults::objects().into_iter();
    let found = objects.find(|(key, _)| *key == Key::new(resource, "", name));
    found.unwrap().1
}

#[test]
fn a_rule_matches_verb_group_resource_name_and_url() {
    let on = |resource, name| Access::to("get", "", resource, "n", name);
    let at = |path: &str| Access {
        verb: "get".into(),
        path: path.into(),
        ..Access::default()
    };
    for (rule, access, expected) in [
        ("get core pods", on("pods", "a"), true),
        ("list core pods", on("pods", "a"), false),
        ("get apps pods", on("pods", "a"), false),
        ("get core pods", on("pods/log", "a"), false),
        ("get core pods/log", on("pods", "a"), false),
        ("get core pods/log", on("pods/log", "a"), true),
        ("get core */log", on("pods/log", "a"), true),
        ("get core pods/*", on("pods/log", "a"), false),
        ("* * *", on("pods/log", "a"), true),
        ("get core pods a", on("pods", "a"), true),
        ("get core pods a", on("pods", ""), false),
        ("get core pods *", on("pods", "a"), false),
        ("* * *", at("/metrics"), false),
        ("* *", on("pods", "a"), false),
        ("get *", at("/metrics"), true),
        ("get /metrics", at("/metrics/slis"), false),
        ("get /apis/*", at("/apis/apps"), true),
        ("get /apis/*", at("/apis"), false),
    ] {
        assert_eq!(
            rules(rule)[0].allows(&access),
            expected,
            "{rule} {access:?}"
        );
    }
}

#[test]
fn the_policy_follows_changes_and_names_the_binding() {
    let mut policy = Policy::default();
    let (role, binding) = (Key::new(ROLES, "n", "r"), Key::new(ROLE_BINDINGS, "n", "b"));
    let bound =
        |subjects: Value| json!({"roleRef": {"kind": "Role", "name": "r"}, "subjects": subjects});
    let robot = user("system:serviceaccount:n:robot", &["team"]);
    let get = |namespace| Access::to("get", "", "pods", namespace, "p");
    let refused = |reason: &str| Decision::NoOpinion(reason.into());
    let allowed = |subject: &str| {
        Decision::Allow(format!(
            r#"RBAC: allowed by RoleBinding "b/n" of Role "r" to {subject}"#
        ))
    };
    let subjects =
        json!([{"kind": "ServiceAccount", "name": "robot"}, {"kind": "Group", "name": "team"}]);
    policy.update(&binding, Some(&bound(subjects)));
    let missing = r#"RBAC: role.rbac.authorization.k8s.io "r" not found"#;
    assert_eq!(policy.decide(&robot, &get("n")), refused(missing));
    policy.update(&role, Some(&json!({"rules": rules("get core pods")})));
    let decision = policy.decide(&robot, &get("n"));
    assert_eq!(decision, allowed(r#"ServiceAccount "robot/n""#));
    assert_eq!(policy.rules_for(&robot, "n").rules, rules("get core pods"));
    assert_eq!(policy.decide(&robot, &get("other")), refused(""));
    assert_eq!(policy.decide(&robot, &get("")), refused(""));
    assert_eq!(policy.decide(&user("team", &[]), &get("n")), refused(""));

    let subjects = json!([{"kind": "Group", "name": "team"}]);
    policy.update(&binding, Some(&bound(subjects)));
    assert_eq!(policy.decide(&robot, &get("n")), allowed(r#"Group "team""#));
    let alone = user(&robot.name, &[]);
    assert_eq!(policy.decide(&alone, &get("n")), refused(""));
    policy.update(&binding, None);
    assert_eq!(policy.decide(&robot, &get("n")), refused(""));
}

#[test]
fn missing_permissions_are_listed_as_in_kubernetes() {
    for (held, wanted, expected) in [
        ("get core pods; list core pods", "get,list core pods a", ""),
        ("* * */scale", "get apps deployments/scale", ""),
        ("get /apis/*", "get /apis/apps/*", ""),
        (
            "get core pods",
            "get,list,delete core pods",
            r#"{APIGroups:[""], Resources:["pods"], Verbs:["list" "delete"]}"#,
        ),
        (
            "get core pods a",
            "get core pods a,b",
            r#"{APIGroups:[""], Resources:["pods"], ResourceNames:["b"], Verbs:["get"]}"#,
        ),
        (
            "get core pods a",
            "get core pods",
            r#"{APIGroups:[""], Resources:["pods"], Verbs:["get"]}"#,
        ),
        (
            "get,list core pods",
            "* core pods",
            r#"{APIGroups:[""], Resources:["pods"], Verbs:["*"]}"#,
        ),
        (
            "* * *",
            "get *",
            r#"{NonResourceURLs:["*"], Verbs:["get"]}"#,
        ),
    ] {
        let missing = coverage::missing(&rules(held), &rules(wanted)).unwrap();
        assert_eq!(coverage::describe(&missing), expected, "{held} / {wanted}");
    }
    let many = ["x"; 50].join(",");
    assert!(coverage::missing(&[], &rules(&format!("{many} {many} {many}"))).is_err());
}

#[test]
fn reconciliation_only_adds_and_respects_autoupdate() {
    for (_, object) in defaults::objects() {
        assert_eq!(repair(&object, &object), None);
    }
    let role = default(CLUSTER_ROLES, "system:auth-delegator");
    let mut stored = role.clone();
    stored["rules"][0] = json!(rules("get core pods")[0]);
    stored["metadata"]["labels"] = Value::Null;
    let Some(Repair::Update(new)) = repair(&role, &stored) else {
        panic!("the role was not repaired");
    };
    let expected = json!([stored["rules"][0], role["rules"][1], role["rules"][0]]);
    assert_eq!(
        (&new["rules"], &new["metadata"]),
        (&expected, &role["metadata"])
    );
    stored["metadata"]["annotations"][defaults::AUTOUPDATE] = json!("false");
    assert_eq!(repair(&role, &stored), None);

    let view = default(CLUSTER_ROLES, "view");
    let mut stored = view.clone();
    stored["aggregationRule"] = Value::Null;
    assert_eq!(repair(&view, &stored), Some(Repair::Update(view.clone())));

    let binding = default(CLUSTER_ROLE_BINDINGS, "system:discovery");
    let mut stored = binding.clone();
    stored["subjects"][0]["name"] = json!("team");
    let Some(Repair::Update(new)) = repair(&binding, &stored) else {
        panic!("the binding was not repaired");
    };
    let expected = json!([stored["subjects"][0], binding["subjects"][0]]);
    assert_eq!(new["subjects"], expected);
    stored["roleRef"]["name"] = json!("view");
    assert_eq!(repair(&binding, &stored), Some(Repair::Replace));
}

#[test]
fn the_defaults_are_those_of_a_new_kubernetes_cluster() {
    let Some(folder) = prerequisites::reference("kube-reference-1.38/initial-objects") else {
        return;
    };
    let mut defaults = defaults::objects();
    defaults.retain(|(key, _)| !key.name.starts_with("reckon:"));
    let mut count = 0;
    for (resource, file) in [
        (CLUSTER_ROLES, "clusterroles"),
        (CLUSTER_ROLE_BINDINGS, "clusterrolebindings"),
        (ROLES, "roles-kube-public"),
        (ROLES, "roles-kube-system"),
        (ROLE_BINDINGS, "rolebindings-kube-public"),
        (ROLE_BINDINGS, "rolebindings-kube-system"),
    ] {
        let list = std::fs::read(folder.join(format!("{file}.json"))).unwrap();
        for expected in items(&serde_json::from_slice::<Value>(&list).unwrap()["items"]) {
            let place = |field: &str| text(&expected["metadata"][field]);
            let key = Key::new(resource, place("namespace"), place("name"));
            let (_, own) = defaults.iter().find(|(own, _)| *own == key).unwrap();
            let mut fields = vec!["/metadata/labels", "/metadata/annotations"];
            fields.extend(["/subjects", "/roleRef", "/aggregationRule"]);
            fields.extend(expected["aggregationRule"].is_null().then_some("/rules"));
            for field in fields {
                assert_eq!(own.pointer(field), expected.pointer(field), "{key:?}");
            }
            count += 1;
        }
    }
    assert_eq!(defaults.len(), count);
}
