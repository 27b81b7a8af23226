//! Decides a change's author, intent and cause: from an audit record, else from field managers and owner references.

use super::authors::{Action, Explanation, Observation, Timing};
use super::managers;
use eventstore::{Certainty, Intent, Key, Mirrored, Time, View};
use kinds::catalog::Catalog;
use serde_json::Value;
use types::json::{entries, items, text};

/// An absent version is null.
pub(super) struct Transition<'a> {
    pub key: &'a Key,
    pub before: &'a Value,
    pub after: &'a Value,
}

/// An owner, or the namespace, which has no uid here.
pub(super) struct Parent {
    pub key: Key,
    uid: Option<String>,
    label: String,
}

impl Transition<'_> {
    fn metadata(&self) -> &Value {
        &(if self.after.is_null() {
            self.before
        } else {
            self.after
        })["metadata"]
    }

    fn differs(&self, pointer: &str) -> bool {
        self.before.pointer(pointer) != self.after.pointer(pointer)
    }

    fn action(&self) -> Action {
        let fields = || {
            entries(self.before)
                .chain(entries(self.after))
                .map(|(field, _)| field)
        };
        let is_edit = || {
            fields().any(|field| {
                field != "status" && field != "metadata" && self.before[field] != self.after[field]
            })
        };
        match (self.before.is_null(), self.after.is_null()) {
            (true, _) => Action::Create,
            (_, true) if !self.before["metadata"]["deletionTimestamp"].is_null() => {
                Action::Finalize
            }
            (_, is_gone) if is_gone || self.differs("/metadata/deletionTimestamp") => {
                Action::Delete
            }
            _ if self.differs("/status") && !self.differs("/metadata/labels") && !is_edit() => {
                Action::Status
            }
            _ => Action::Update,
        }
    }

    pub fn observation(&self, version: &str, timing: Timing, period: (Time, Time)) -> Observation {
        Observation {
            key: self.key.clone(),
            version: version.into(),
            uid: text(&self.metadata()["uid"]).into(),
            action: self.action(),
            is_removal: self.after.is_null(),
            timing,
            period,
            ..Observation::default()
        }
    }

    /// Narrows the time of a change that was made in a gap, by the object's own timestamps. `is_listed`: it may be several changes.
    pub fn period(&self, since: Time, arrival: Time, is_listed: bool) -> (Time, Time) {
        let created =
            Time::parse(text(&self.metadata()["creationTimestamp"])).map(|it| it.min(arrival));
        let since = since.max(created.unwrap_or(since)).min(arrival);
        // A client can write any time there.
        let written = managers::renewed(self.before, self.after)
            .filter_map(|it| Time::parse(text(&it["time"])));
        match (
            created.filter(|_| self.before.is_null()),
            written
                .filter(|it| it.s() >= since.s() && *it <= arrival)
                .max(),
        ) {
            (Some(created), _) => (created, if is_listed { arrival } else { created }),
            (None, Some(written)) if !is_listed => (written, written),
            _ => (since, arrival),
        }
    }

    /// The namespace comes first. A status has no cause, and so no parents.
    pub fn parents(&self, catalog: &Catalog) -> Vec<Parent> {
        if self.action() == Action::Status {
            return Vec::new();
        }
        let owners = items(&self.metadata()["ownerReferences"])
            .iter()
            .filter_map(|owner| {
                let (kind, name) = (
                    catalog.by_kind(text(&owner["apiVersion"]), text(&owner["kind"]))?,
                    text(&owner["name"]),
                );
                let key = Key::new(
                    kind.resource(),
                    if kind.namespaced {
                        &*self.key.namespace
                    } else {
                        ""
                    },
                    name,
                );
                Some(Parent {
                    key,
                    uid: Some(text(&owner["uid"]).to_owned()),
                    label: format!("{}/{name}", kind.kind),
                })
            });
        let namespace = eventstore::namespace_of(self.key).map(|key| Parent {
            label: key.to_string(),
            key,
            uid: None,
        });
        namespace.into_iter().chain(owners).collect()
    }
}

/// Several writers may be behind the difference, so none is named. A restore must still know what only the cluster wrote.
pub(super) fn of_listed(change: &Transition) -> Mirrored {
    let managers = if change.after.is_null() {
        managers::of_change(&Value::Null, change.before)
    } else {
        managers::of_change(change.before, change.after)
    };
    let is_component = (!managers.is_empty() && managers.into_iter().all(managers::is_component))
        || is_default_account(change);
    Mirrored {
        is_component,
        ..Mirrored::default()
    }
}

/// Its controller sets no field, and so is no manager.
fn is_default_account(change: &Transition) -> bool {
    change.key.resource == "serviceaccounts"
        && change.key.name == "default"
        && change.metadata()["managedFields"].is_null()
}

/// Also returns the object whose last edit is the likely cause.
pub(super) fn of_watched<'a>(
    change: &'a Transition,
    request: Option<Explanation>,
    parents: &'a [Parent],
    view: &View,
) -> (Mirrored, Intent, Option<&'a Key>) {
    let action = change.action();
    let is_gone = |parent: &&Parent| match view.get(&parent.key) {
        Some(live) => {
            live.is_terminating()
                || parent
                    .uid
                    .as_ref()
                    .is_some_and(|uid| *uid != live.uid().to_string())
        }
        None => view.last_change(&parent.key.resource) > 0,
    };
    let continues_deletion = matches!(action, Action::Delete | Action::Finalize)
        && !change.before["metadata"]["deletionTimestamp"].is_null();
    let collected = parents
        .iter()
        .find(is_gone)
        .filter(|_| action == Action::Delete && !continues_deletion);
    let is_bind = change.key.resource == "pods"
        && action == Action::Update
        && change.differs("/spec/nodeName");
    let inferred = |client: &str, is_component| Mirrored {
        certainty: Certainty::Inferred,
        client: client.into(),
        is_component,
        ..Mirrored::default()
    };
    let (verb, subresource) = request
        .as_ref()
        .map_or_default(|it| (it.verb.clone(), it.subresource.clone()));
    let author = match (request, collected) {
        (Some(request), _) => request.author,
        (None, Some(Parent { uid: None, .. })) => inferred("namespace-controller", true),
        (None, Some(_)) => inferred("garbage-collector", true),
        (None, None) => {
            match Vec::from_iter(managers::of_change(change.before, change.after))[..] {
                [manager] if action != Action::Delete && !is_bind => {
                    inferred(manager, managers::is_component(manager))
                }
                _ => Mirrored {
                    is_component: is_bind
                        || continues_deletion
                        || change.key.resource == "events"
                        || is_default_account(change),
                    ..Mirrored::default()
                },
            }
        }
    };
    let collected = collected.filter(|_| author.is_component);
    let intent = match (action, collected) {
        (Action::Create, _) => Intent::Create,
        (_, Some(parent)) => Intent::Collect {
            owner: parent.label.as_str().into(),
        },
        _ if continues_deletion && author.is_component => Intent::Remove {
            reason: "its deletion has finished".into(),
        },
        _ if subresource == "eviction" => Intent::Evict {
            reason: "through the Eviction API".into(),
        },
        (Action::Delete | Action::Finalize, _) => Intent::Delete {
            grace_s: None,
            propagation: "".into(),
        },
        _ if is_bind => Intent::Bind {
            node: text(&change.after["spec"]["nodeName"]).into(),
            reason: "".into(),
        },
        // The Deployment controller writes its revision's annotation with the status.
        _ if action == Action::Status
            || subresource == "status"
            || (author.is_component
                && change.key.resource == "apps/deployments"
                && !change.differs("/spec")) =>
        {
            Intent::Status
        }
        _ => scale(change).unwrap_or(if verb == "patch" {
            Intent::Patch { kind: "".into() }
        } else {
            Intent::Update
        }),
    };
    let cause = match intent {
        _ if !author.is_component || change.key.resource == eventstore::LEASES => None,
        Intent::Bind { .. } | Intent::Remove { .. } => Some(change.key),
        _ => collected
            .or(parents.iter().find(|it| it.uid.is_some()))
            .map(|parent| &parent.key),
    };
    (author, intent, cause)
}

fn scale(change: &Transition) -> Option<Intent> {
    let (old, new) = (&change.before["spec"], &change.after["spec"]);
    let (from, to) = (old["replicas"].as_i64()?, new["replicas"].as_i64()?);
    let is_all = entries(old)
        .chain(entries(new))
        .all(|(field, _)| field == "replicas" || old[field] == new[field]);
    (from != to && is_all).then_some(Intent::Scale { from, to })
}
