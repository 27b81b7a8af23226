//! Authorization on whole servers: RBAC, escalation, access reviews, nodes, the webhook, and lagging servers.

mod escalation;
mod handlers;
mod lag;
mod removed_values;
mod reviews;
mod webhook;

use crate::harness::{Server, caller_as};
use futures::future::BoxFuture;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";

/// Sends `METHOD PATH` with a certificate for `user`, in the group `system:nodes` if it is a node and else in `team`. The method `APPLY`
/// is a server-side apply.
fn send<'a>(
    server: &'a Server,
    user: &str,
    request: &str,
    body: &Value,
) -> BoxFuture<'a, (u16, Value)> {
    let (method, path) = request.split_once(' ').unwrap();
    let (method, content_type, query) = match method {
        "APPLY" => (
            "PATCH",
            "application/apply-patch+yaml",
            "?fieldManager=test&force=true",
        ),
        "PATCH" => (method, "application/merge-patch+json", ""),
        _ => (method, "application/json", ""),
    };
    let request = Request::builder()
        .method(method)
        .uri(format!("{path}{query}"));
    let request = request.header("content-type", content_type);
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let request = request.body(Full::new(body.into())).unwrap();
    let group = if user.starts_with("system:node:") {
        "system:nodes"
    } else {
        "team"
    };
    let answer = server.ask(request, caller_as(Some((user, group))));
    Box::pin(async move {
        let (code, _, body) = answer.await;
        (code, body)
    })
}

/// Sends a request that must get `code`, and returns the answer.
fn expect<'a>(
    server: &'a Server,
    user: &str,
    request: &str,
    body: &Value,
    code: u16,
) -> BoxFuture<'a, Value> {
    let (answer, asked) = (
        send(server, user, request, body),
        format!("{user}: {request}"),
    );
    Box::pin(async move {
        let (found, body) = answer.await;
        assert_eq!(found, code, "{asked}: {body}");
        body
    })
}

fn get<'a>(server: &'a Server, user: &str, path: &str, code: u16) -> BoxFuture<'a, Value> {
    expect(server, user, &format!("GET {path}"), &Value::Null, code)
}

fn create<'a>(server: &'a Server, path: &'a str, object: Value) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let (code, answer) = server.json("POST", path, object).await;
        assert_eq!(code, 201, "{answer}");
    })
}

fn rule(verbs: &[&str], resources: &[&str]) -> Value {
    json!({"verbs": verbs, "apiGroups": ["*"], "resources": resources})
}

fn role(name: &str, rules: &[Value]) -> Value {
    json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": name}, "rules": rules})
}

fn binding(name: &str, kind: &str, role: &str, user: &str) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": name},
        "roleRef": {"kind": kind, "name": role}, "subjects": [{"kind": "User", "name": user}],
    })
}

/// Gives a user rules in the namespace `default`, by a Role and a RoleBinding of the user's name.
fn grant<'a>(server: &'a Server, user: &str, rules: &[Value]) -> BoxFuture<'a, ()> {
    let (role, binding) = (role(user, rules), binding(user, "Role", user, user));
    Box::pin(async move {
        create(server, ROLES, role).await;
        create(server, BINDINGS, binding).await;
    })
}

/// The body of an atomic apply.
fn files(objects: &[Value]) -> Value {
    let files = objects
        .iter()
        .map(|object| json!({"name": "f", "text": object.to_string()}));
    json!({"files": Vec::from_iter(files)})
}

fn message(status: &Value) -> &str {
    status["message"].as_str().unwrap()
}
