//! What the node `here` is sent as the cluster changes.

use eventstore::{
    Actor, Body, Cause, Change, Command, Entry, Intent, Mutation, Outcome, Position, Proposal,
    ProposalId, Salt, State, Time,
};
use replica::Draft;
use serde_json::Value;
use std::assert_matches;
use uuid::Uuid;

use super::*;

const POLICIES: &str = network_policy::RESOURCE;

fn apply(state: &mut State, intent: Intent, command: Command) {
    let index = state.view().position.index + 1;
    let proposal = Proposal {
        id: ProposalId {
            uuid: Uuid::from_u128(index.into()),
            attempt: 0,
        },
        actor: Actor::Server {
            name: "test".into(),
        },
        cause: Cause::default(),
        intent,
        first_sent: index,
        salt: Salt::default(),
        expectations: Vec::new(),
        command,
    };
    let entry = Entry {
        clock: Time::default(),
        proposals: vec![proposal],
    };
    let applied = state.apply(Position { term: 1, index }, &entry);
    assert_matches!(applied.outcomes[0].1, Outcome::Accepted { .. });
}

fn pod(node: &str, app: &str) -> Value {
    json!({
        "metadata": {"labels": {"app": app}},
        "spec": {"nodeName": node, "containers": [{"ports": [{"name": app, "protocol": "TCP", "containerPort": 80}]}]},
        "status": {"podIP": "10.0.0.1"},
    })
}

fn policy(app: &str, ingress: Value, egress: Value) -> Value {
    json!({"metadata": {}, "spec": {
        "podSelector": {"matchLabels": {"app": app}}, "policyTypes": ["Ingress", "Egress"], "ingress": ingress, "egress": egress,
    }})
}

#[test]
fn a_node_is_sent_its_pods_their_policies_and_their_peers() {
    let mut state = State::default();
    let bootstrap = Command::Bootstrap {
        cluster: Uuid::from_u128(1),
        level: eventstore::MAX_SUPPORTED_VERSION,
    };
    apply(&mut state, Intent::Bootstrap, bootstrap);
    let (mut scope, first) = PolicyScope::new("here", state.view());
    assert!(first.is_empty());

    let namespace = |team: &str| json!({"metadata": {"labels": {"team": team}}});
    let from = json!([{"from": [
        {"podSelector": {"matchLabels": {"app": "web"}}},
        {"namespaceSelector": {"matchLabels": {"team": "ops"}}},
    ]}]);
    let mut annotated = pod("there", "web");
    annotated["metadata"]["annotations"] = json!({"a": "b"});
    let none = || Value::Null;
    // Null deletes the object. The last column has the names that are sent, after `-` for a removal.
    #[rustfmt::skip]
    let rows = [
        (NAMESPACES, "/shop", namespace("sales"), ""),
        (NAMESPACES, "/tools", namespace("dev"), ""),
        (PODS, "tools/probe", pod("there", "probe"), ""),
        (PODS, "shop/web", pod("there", "web"), ""),
        (PODS, "shop/cache", pod("not-here", "cache"), ""),
        (POLICIES, "shop/db-in", policy("db", from, none()), ""),
        (PODS, "shop/db", pod("here", "db"), "db db-in web"),
        (PODS, "shop/web", annotated, ""),
        (NAMESPACES, "/tools", namespace("ops"), "probe tools"),
        (PODS, "shop/web", pod("there", "other"), "-web"),
        (POLICIES, "shop/db-out", policy("db", none(), json!([{"ports": [{"port": "cache"}]}])), "cache db-out"),
        (PODS, "shop/db", none(), "-cache -db -db-in -db-out -probe -tools"),
    ];
    for (resource, path, mut object, expected) in rows {
        let (namespace, name) = path.split_once('/').unwrap();
        let key = Key::new(resource, namespace, name);
        let before = state.view().get(&key).cloned();
        let what = if object.is_null() {
            Mutation::Remove
        } else {
            object["metadata"]["name"] = json!(name);
            Mutation::Put {
                body: Body::cut(&object).unwrap(),
                delete_grace_s: None,
            }
        };
        let change = Change {
            key: key.clone(),
            what,
        };
        let draft = Draft::objects(Intent::Update, Vec::new(), vec![change]);
        apply(&mut state, draft.intent, draft.command);
        let change = Folded {
            revision: state.view().revision,
            after: state.view().get(&key).cloned(),
            before,
            key: key.clone(),
        };
        let changed = BTreeSet::from_iter(scope.concerns(&change).then_some(key));
        let sent = scope.update(state.view(), changed).into_iter();
        let mut sent = Vec::from_iter(sent.map(|object| match object.json {
            Some(_) => object.name,
            None => format!("-{}", object.name),
        }));
        sent.sort();
        assert_eq!(sent.join(" "), expected, "{path}");
        // An agent that connects now ends up with the same objects.
        assert_eq!(PolicyScope::new("here", state.view()).0.sent, scope.sent);
    }
}
