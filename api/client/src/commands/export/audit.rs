//! Kubernetes' audit log format: one `audit.k8s.io/v1` Event per change, at the stage `ResponseComplete`.
//!
//! History records changes and not requests, so the request's verb, URI and status code are derived from the intent and the key.

use std::io::{self, Write};
use std::net::SocketAddr;

use eventstore::Time;
use serde_json::{Value, json};
use types::audit::{Event as AuditEvent, Level as AuditLevel};

use super::writer::{JsonLines, Writer};

pub struct AuditLog<W>(pub JsonLines<W>);

impl<W: Write> Writer for AuditLog<W> {
    fn write(&mut self, change: &Value) -> io::Result<()> {
        self.0.write(&event(change))
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        Box::new(self.0).finish()
    }
}

fn event(change: &Value) -> Value {
    let actor = &change["actor"];
    let (verb, subresource) = request(change);
    let (user, impersonated) = users(actor);
    let time = Time::parse(text(&change["time"])).map(Time::micro);
    let address = text(&actor["address"]).parse::<SocketAddr>().ok();
    let is_created = verb == "create" || change["change"] == "created";
    let time = time.unwrap_or_default();
    let event = AuditEvent {
        level: match change["object"].is_object() {
            true => AuditLevel::RequestResponse,
            false => AuditLevel::Metadata,
        },
        audit_id: text(&change["id"]).to_owned(),
        request_uri: uri(change, verb, subresource),
        verb: verb.to_owned(),
        user,
        impersonated_user: impersonated,
        source_ips: address.map(|address| vec![address.ip().to_canonical().to_string()]),
        user_agent: text(&actor["client"]).to_owned(),
        object_ref: json!(object_reference(change, subresource)),
        response_status: json!({"metadata": {}, "code": if is_created { 201 } else { 200 }}),
        response_object: change["object"].clone(),
        request_received_timestamp: time.clone(),
        stage_timestamp: time,
        annotations: annotations(change),
        ..AuditEvent::default()
    };
    event.to_value()
}

/// The verb and subresource of the request that makes such a change in Kubernetes.
fn request(change: &Value) -> (&str, &'static str) {
    let (verb, is_user) = (text(&change["verb"]), change["actor"]["kind"] == "user");
    match (text(&change["intent"]), verb) {
        ("Patch" | "Apply", _) => ("patch", ""),
        ("Update", _) if is_user && verb == "delete" => ("update", ""),
        ("DeleteCollection", _) => ("deletecollection", ""),
        ("Evict", "delete") if is_user => ("create", "eviction"),
        ("Bind", "update") => ("create", "binding"),
        ("Status", "update") => ("update", "status"),
        ("Scale", "update") => ("update", "scale"),
        _ => (verb, ""),
    }
}

/// `user` is who authenticated, and `impersonatedUser` whom they acted as. History has the groups of the latter only.
fn users(actor: &Value) -> (Value, Value) {
    let name = text(&actor["name"]);
    let user = match text(&actor["kind"]) {
        "user" => json!({"username": name, "groups": actor["groups"]}),
        "agent" => json!({"username": format!("system:node:{name}"), "groups": ["system:nodes"]}),
        "server" => json!({"username": "system:apiserver"}),
        _ => json!({"username": format!("system:controller:{name}")}),
    };
    match actor["impersonator"].as_str() {
        Some(impersonator) => (json!({"username": impersonator}), user),
        None => (user, Value::Null),
    }
}

/// The group, version and plural of the changed object. None if no API object changed.
fn resource(change: &Value) -> Option<(&str, &str, &str)> {
    let resource = change["key"]["resource"].as_str()?;
    let (group, plural) = resource.split_once('/').unwrap_or(("", resource));
    let version = text(&change["object"]["apiVersion"]).rsplit('/').next()?;
    Some((group, version, plural))
}

fn uri(change: &Value, verb: &str, subresource: &str) -> String {
    let Some((group, version, plural)) = resource(change) else {
        return "/reckon/v1".to_owned();
    };
    let (namespace, name) = (&change["key"]["namespace"], &change["key"]["name"]);
    let is_collection = matches!(verb, "create" | "deletecollection") && subresource.is_empty();
    let segments = [
        if group.is_empty() { "api" } else { "apis" },
        group,
        version,
        if namespace == "" { "" } else { "namespaces" },
        text(namespace),
        plural,
        if is_collection { "" } else { text(name) },
        subresource,
    ];
    let segments = segments.into_iter().filter(|segment| !segment.is_empty());
    segments.flat_map(|segment| ["/", segment]).collect()
}

fn object_reference(change: &Value, subresource: &str) -> Option<Value> {
    let (group, version, plural) = resource(change)?;
    Some(json!({
        "resource": plural,
        "namespace": change["key"]["namespace"],
        "name": change["key"]["name"],
        "uid": change["uid"],
        "apiGroup": group,
        "apiVersion": version,
        "resourceVersion": change["changeRevision"].to_string(),
        "subresource": subresource,
    }))
}

fn annotations(change: &Value) -> Value {
    let deleter = &change["deletedBy"]["actor"];
    let happened = change["key"].is_null().then_some(&change["happened"]);
    json!({
        "reckon.dev/revision": change["changeRevision"].to_string(),
        "reckon.dev/intent": change["intentText"],
        "reckon.dev/happened": happened,
        "reckon.dev/deleted-by": deleter["name"],
        "reckon.dev/deleted-by-impersonator": deleter["impersonator"],
    })
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_request_is_derived_from_the_intent() {
        const WEB: &str = "/apis/apps/v1/namespaces/shop/deployments/web";
        const ALL: &str = "/apis/apps/v1/namespaces/shop/deployments";
        // Actor, intent and verb of the change; user name, verb, path and subresource of the request.
        #[rustfmt::skip]
        let rows = [
            ("user", "Create", "create", "x", "create", ALL, ""),
            ("user", "Apply", "create", "x", "patch", WEB, ""),
            ("user", "Update", "delete", "x", "update", WEB, ""),
            ("user", "Scale", "update", "x", "update", WEB, "/scale"),
            ("user", "Evict", "delete", "x", "create", WEB, "/eviction"),
            ("user", "DeleteCollection", "delete", "x", "deletecollection", ALL, ""),
            ("reconciler", "Evict", "delete", "system:controller:x", "delete", WEB, ""),
            ("reconciler", "Bind", "update", "system:controller:x", "create", WEB, "/binding"),
            ("agent", "Status", "update", "system:node:x", "update", WEB, "/status"),
            ("server", "Bootstrap", "create", "system:apiserver", "create", ALL, ""),
        ];
        for (actor, intent, verb, user, request, path, subresource) in rows {
            let event = event(&json!({
                "actor": {"kind": actor, "name": "x"}, "intent": intent, "verb": verb, "object": {"apiVersion": "apps/v1"},
                "key": {"resource": "apps/deployments", "namespace": "shop", "name": "web"},
            }));
            let found = [
                &event["user"]["username"],
                &event["verb"],
                &event["requestURI"],
            ];
            assert_eq!(
                found.map(text),
                [user, request, &format!("{path}{subresource}")]
            );
        }
    }
}
