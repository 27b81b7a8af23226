//! Kubernetes' audit log format: one `audit.k8s.io/v1` Event per change, at the stage `ResponseComplete`.
//!
//! History records changes and not requests, so the request's verb, URI and status code are derived from the intent and the key.

use std::io::{self, Write};
use std::net::SocketAddr;

use eventstore::Time;
use protocol::{Actor, ActorKind, Change, ChangeType, Key, Refusal};
use serde_json::{Value, json};
use types::access::User;
use types::audit::{Event as AuditEvent, Level as AuditLevel};

use super::writer::{JsonLines, Writer};
use crate::commands::event_text::synced_revisions;

pub struct AuditLog<W>(pub JsonLines<W>);

impl<W: Write> Writer for AuditLog<W> {
    type Change = Change;

    fn write(&mut self, change: Change) -> io::Result<()> {
        self.0.line(&event(&change))
    }

    fn finish(self) -> io::Result<()> {
        self.0.finish()
    }
}

fn event(change: &Change) -> Value {
    let actor = &change.event.actor;
    let (verb, subresource) = request(change);
    let (user, impersonated) = users(actor);
    let period = change.event.source_time.as_ref();
    let micro = |text: &str| Time::parse(text).map_or_default(Time::micro);
    let first = micro(period.map_or(&change.event.time, |it| &it.earliest));
    let last = micro(period.map_or(&change.event.time, |it| &it.latest));
    let address = text(&actor.address)
        .parse::<SocketAddr>()
        .map(|it| it.ip())
        .or(text(&actor.address).parse())
        .ok()
        .filter(|_| !is_guess(actor));
    let is_created = verb == "create" || change.change == Some(ChangeType::Created);
    let success = if is_created { 201 } else { 200 };
    let event = AuditEvent {
        level: if change.object.is_some() {
            AuditLevel::RequestResponse
        } else {
            AuditLevel::Metadata
        },
        audit_id: change.event.id.clone(),
        request_uri: uri(change, verb, subresource),
        verb: verb.to_owned(),
        user,
        impersonated_user: impersonated,
        source_ips: address.map(|address| vec![address.to_canonical().to_string()]),
        user_agent: text(&actor.client).to_owned(),
        object_ref: json!(object_reference(change, subresource)),
        response_status: json!({"metadata": {}, "code": refusal(change).map_or(success, |it| it.code)}),
        response_object: change.object.clone().unwrap_or_default(),
        request_received_timestamp: first,
        stage_timestamp: last,
        annotations: annotations(change),
        ..AuditEvent::default()
    };
    event.to_value()
}

/// The verb and subresource of the request that makes such a change in Kubernetes.
fn request(change: &Change) -> (&str, &str) {
    if let Some(refusal) = refusal(change) {
        return (&refusal.verb, &refusal.subresource);
    }

    let (verb, is_user) = (
        text(&change.verb),
        change.event.actor.kind == ActorKind::User,
    );
    match (change.event.intent.as_str(), verb) {
        (_, "read") if change.key.as_ref().is_some_and(|key| key.name.is_empty()) => ("list", ""),
        (_, "read") => ("get", ""),
        (_, "exec") => ("create", "exec"),
        (_, "attach") => ("create", "attach"),
        (_, "portforward") => ("create", "portforward"),
        (_, "issue")
            if change
                .key
                .as_ref()
                .is_some_and(|key| key.resource == "serviceaccounts") =>
        {
            ("create", "token")
        }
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
fn users(actor: &Actor) -> (Value, Value) {
    let name = &actor.name;
    let user = match actor.kind {
        // Readers of an audit log take this field as a fact.
        _ if is_guess(actor) => return (json!({"username": ""}), Value::Null),
        ActorKind::Reconciler if actor.certainty.is_some() => json!({"username": name}),
        ActorKind::User => json!({"username": name, "groups": actor.groups}),
        ActorKind::Agent => {
            json!({"username": format!("system:node:{name}"), "groups": ["system:nodes"]})
        }
        ActorKind::Server => json!({"username": "system:apiserver"}),
        _ => json!({"username": format!("system:controller:{name}")}),
    };
    let (mut sender, impersonated) = match actor.impersonator() {
        Some(impersonator) => (json!({"username": impersonator}), user),
        None => (user, Value::Null),
    };
    if let Some(id) = &actor.credential {
        sender["extra"] = json!({User::CREDENTIAL_ID: [id]});
    }
    (sender, impersonated)
}

fn refusal(change: &Change) -> Option<&Refusal> {
    change.access.as_ref()?.refusal.as_ref()
}

/// The key, group, version and plural of the changed object. None if no API object changed.
fn resource(change: &Change) -> Option<(&Key, &str, &str, &str)> {
    let key = change.key.as_ref()?;
    let (group, plural) = key.resource.split_once('/').unwrap_or(("", &key.resource));
    let api_version = change
        .object
        .as_ref()
        .and_then(|object| object["apiVersion"].as_str());
    let version = api_version
        .or(change.access.as_ref().map(|_| "v1"))
        .unwrap_or_default()
        .rsplit('/')
        .next()?;
    Some((key, group, version, plural))
}

fn uri(change: &Change, verb: &str, subresource: &str) -> String {
    let Some((key, group, version, plural)) = resource(change) else {
        return "/reckon/v1".to_owned();
    };
    let (namespace, name) = (key.namespace.as_str(), key.name.as_str());
    let is_collection = matches!(verb, "create" | "deletecollection") && subresource.is_empty();
    let segments = [
        if group.is_empty() { "api" } else { "apis" },
        group,
        version,
        if namespace.is_empty() {
            ""
        } else {
            "namespaces"
        },
        namespace,
        plural,
        if is_collection { "" } else { name },
        subresource,
    ];
    let segments = segments.into_iter().filter(|segment| !segment.is_empty());
    segments.flat_map(|segment| ["/", segment]).collect()
}

fn object_reference(change: &Change, subresource: &str) -> Option<Value> {
    let (key, group, version, plural) = resource(change)?;
    Some(json!({
        "resource": plural,
        "namespace": key.namespace,
        "name": key.name,
        "uid": change.uid,
        "apiGroup": group,
        "apiVersion": version,
        "resourceVersion": change.change_revision.to_string(),
        "subresource": subresource,
    }))
}

fn annotations(change: &Change) -> Value {
    let actor = &change.event.actor;
    let deleter = change.deleted_by.as_ref().map(|deletion| &deletion.actor);
    let happened =
        (change.key.is_none() || change.access.is_some()).then_some(&change.event.happened);
    json!({
        "reckon.dev/revision": change.change_revision.to_string(),
        "reckon.dev/intent": change.event.intent_text,
        "reckon.dev/happened": happened,
        "reckon.dev/certainty": actor.certainty,
        "reckon.dev/source-time": change.event.source_time.as_ref().map(ToString::to_string),
        "reckon.dev/inferred-user": (is_guess(actor) && !actor.name.is_empty()).then_some(&actor.name),
        "reckon.dev/deleted-by-certainty": deleter.map(|actor| &actor.certainty),
        "reckon.dev/access": change.access.as_ref().map(|access| &access.detail),
        "reckon.dev/deleted-by": deleter.map(|actor| &actor.name),
        "reckon.dev/deleted-by-impersonator": deleter.and_then(Actor::impersonator),
        "reckon.dev/managed": change.managed.as_ref().map(|managed| &managed.text),
        "reckon.dev/synced-revisions": change.managed.as_ref().and_then(synced_revisions),
    })
}

fn text(value: &Option<String>) -> &str {
    value.as_deref().unwrap_or_default()
}

fn is_guess(actor: &Actor) -> bool {
    actor
        .certainty
        .as_ref()
        .is_some_and(|it| *it != protocol::AuthorCertainty::Exact)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::message;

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
            let event = event(&message(json!({
                "revision": 1, "actor": {"kind": actor, "name": "x"}, "intent": intent, "verb": verb, "object": {"apiVersion": "apps/v1"},
                "key": {"resource": "apps/deployments", "namespace": "shop", "name": "web"},
            })));
            let found = [
                &event["user"]["username"],
                &event["verb"],
                &event["requestURI"],
            ];
            assert_eq!(
                found.map(types::json::text),
                [user, request, &format!("{path}{subresource}")]
            );
        }
    }
}
