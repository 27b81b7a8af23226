//! Keeps the source's recent writes from its audit log, and matches them with the changes that watches show.
//!
//! A match is exact if the response names the change's version, or the uid of the removed object. Otherwise it is inferred from the name
//! and the time, and only if all candidates have the same user.

use eventstore::{Certainty, Key, Mirrored, Text, Time};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use types::json::{items, text};

const MAX_REQUESTS: usize = 20_000;
/// How far the source's clock may be ahead, and how long after the response a change may arrive.
const SKEW_MS: i64 = 250;
const DELAY_MS: i64 = 2_000;
/// Clients choose their User-Agent.
const MAX_TEXT_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Update,
    Status,
    Delete,
    /// The removal of an object that was terminating.
    Finalize,
}

pub(super) struct Observation {
    pub key: Key,
    pub version: Text,
    pub uid: Text,
    pub action: Action,
    pub is_removal: bool,
    pub arrival: Time,
    /// False in a backlog, where the arrival says nothing.
    pub is_prompt: bool,
}

#[derive(Clone)]
pub(super) struct Explanation {
    pub author: Mirrored,
    pub verb: Text,
    pub subresource: Text,
}

struct Request {
    explanation: Explanation,
    received: Time,
    completed: Time,
    /// From the response, if it was logged.
    version: Text,
    removed_uid: Text,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct AuditLog(Arc<Mutex<Requests>>);

/// A generated name, or a deleted collection, has an empty name.
type Place = (Key, u64);

#[derive(Default)]
struct Requests {
    by_key: BTreeMap<Place, Request>,
    order: VecDeque<Place>,
    count: u64,
}

impl AuditLog {
    /// False unless the event is a successful write.
    pub(super) fn add(&self, event: &Value) -> bool {
        let Some((key, request)) = parse(event) else {
            return false;
        };
        let requests = &mut *self.lock();
        requests.count += 1;
        requests
            .by_key
            .insert((key.clone(), requests.count), request);
        requests.order.push_back((key, requests.count));
        if requests.order.len() > MAX_REQUESTS
            && let Some(oldest) = requests.order.pop_front()
        {
            requests.by_key.remove(&oldest);
        }
        true
    }

    /// A request explains one change, unless it deleted a collection.
    pub(super) fn explain(&self, seen: &Observation) -> Option<Explanation> {
        let mut requests = self.lock();
        let keys = [
            seen.key.clone(),
            Key {
                name: "".into(),
                ..seen.key.clone()
            },
        ];
        let named = keys
            .into_iter()
            .flat_map(|key| requests.by_key.range((key.clone(), 0)..=(key, u64::MAX)));
        let possible = Vec::from_iter(named.filter(|(_, it)| {
            it.may_cause(seen.action) && it.received <= seen.arrival.plus_ms(SKEW_MS)
        }));
        let is_exact = |it: &Request| {
            (!it.version.is_empty() && it.version == seen.version)
                || (seen.is_removal && it.removed_uid == seen.uid)
        };
        // The response to a removal may have the version before it.
        let is_near = |it: &Request| {
            (it.version.is_empty() || seen.is_removal)
                && it.removed_uid.is_empty()
                && seen.is_prompt
                && seen.arrival <= it.completed.plus_ms(DELAY_MS)
        };
        let is_before = |it: &Request| is_near(it) && it.received <= seen.arrival;
        let rules: [&dyn Fn(&Request) -> bool; 3] = [&is_exact, &is_before, &is_near];
        let mut matches = rules
            .iter()
            .map(|rule| Vec::from_iter(possible.iter().filter(|(_, it)| rule(it))));
        let candidates = matches.find(|found| !found.is_empty())?;
        let (place, first) = **candidates.iter().min_by_key(|(_, it)| it.completed)?;
        let mut found = first.explanation.clone();
        let user = |author: &Mirrored| (author.user.clone(), author.impersonator.clone());
        let is_unanimous = candidates
            .iter()
            .all(|(_, it)| user(&it.explanation.author) == user(&found.author));
        found.author.certainty = match (is_exact(first), is_unanimous) {
            (true, true) => Certainty::Exact,
            // A write that changes nothing is answered with the version of the one before.
            (true, false) | (false, true) => Certainty::Inferred,
            (false, false) => return None,
        };
        let place = place.clone();
        if found.verb != "deletecollection" {
            requests.by_key.remove(&place);
        }
        Some(found)
    }

    fn lock(&self) -> MutexGuard<'_, Requests> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Request {
    fn may_cause(&self, action: Action) -> bool {
        match (&*self.explanation.verb, &*self.explanation.subresource) {
            ("create", "") => action == Action::Create,
            ("delete" | "deletecollection", _) | (_, "eviction") => {
                matches!(action, Action::Delete | Action::Finalize)
            }
            (_, "status") => {
                action == Action::Status || (action == Action::Update && !self.version.is_empty())
            }
            (_, "binding" | "scale") => action == Action::Update,
            _ => matches!(action, Action::Update | Action::Status | Action::Finalize),
        }
    }
}

fn parse(event: &Value) -> Option<(Key, Request)> {
    let (target, response, code) = (
        &event["objectRef"],
        &event["responseObject"],
        event["responseStatus"]["code"].as_u64()?,
    );
    let (verb, subresource) = match (text(&event["verb"]), text(&target["subresource"])) {
        (_, "proxy") => return None,
        ("update" | "patch", "") if code == 201 => ("create", ""),
        write @ (("create", "" | "binding" | "eviction")
        | ("update" | "patch" | "delete" | "deletecollection", _)) => write,
        _ => return None,
    };
    let is_dry_run = text(&event["requestURI"]).contains("dryRun=All")
        || event["requestObject"]["dryRun"].is_array();
    let (group, plural) = (text(&target["apiGroup"]), target["resource"].as_str()?);
    if event["stage"] != "ResponseComplete"
        || !(200..300).contains(&code)
        || is_dry_run
        || matches!(group, "authentication.k8s.io" | "authorization.k8s.io")
    {
        return None;
    }
    let resource = match group {
        "" | "events.k8s.io" => plural.to_owned(),
        group => format!("{group}/{plural}"),
    };
    let namespace = if resource == "namespaces" {
        ""
    } else {
        text(&target["namespace"])
    };
    let name = response["metadata"]["name"]
        .as_str()
        .unwrap_or(text(&target["name"]));
    let request = Request {
        explanation: Explanation {
            author: author(event),
            verb: verb.into(),
            subresource: subresource.into(),
        },
        received: Time::parse(text(&event["requestReceivedTimestamp"]))?,
        completed: Time::parse(text(&event["stageTimestamp"]))?,
        version: if verb == "deletecollection" {
            ""
        } else {
            text(&response["metadata"]["resourceVersion"])
        }
        .into(),
        removed_uid: if response["kind"] == "Status" {
            text(&response["details"]["uid"])
        } else {
            ""
        }
        .into(),
    };
    Some((Key::new(resource, namespace, name), request))
}

fn author(event: &Value) -> Mirrored {
    let short =
        |value: &Value| Text::from(&text(value)[..text(value).floor_char_boundary(MAX_TEXT_BYTES)]);
    let impersonated = Some(&event["impersonatedUser"]).filter(|it| it.is_object());
    let acting = impersonated.unwrap_or(&event["user"]);
    let (user, client) = (short(&acting["username"]), short(&event["userAgent"]));
    let is_component = matches!(
        &*user,
        "system:apiserver" | "system:kube-controller-manager" | "system:kube-scheduler"
    ) || user.starts_with("system:node:")
        || (user.starts_with("system:serviceaccount:kube-system:")
            && client.starts_with("kube-controller-manager/"));
    Mirrored {
        is_component: is_component && impersonated.is_none(),
        groups: items(&acting["groups"])
            .iter()
            .filter(|_| !is_component)
            .map(short)
            .collect(),
        impersonator: impersonated.map(|_| short(&event["user"]["username"])),
        // The earlier ones come from headers, which a client can set.
        address: items(&event["sourceIPs"])
            .last()
            .map(short)
            .unwrap_or_default(),
        user,
        client,
        ..Mirrored::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_version_with_one_user_is_exact() {
        let version =
            |version: &str| json!({"responseObject": {"metadata": {"resourceVersion": version}}});
        // The requests, each with its user, its time and further fields, for an update to version 7 that arrived at 5,000 ms.
        for (requests, expected) in [
            (
                vec![("ann", 4_990, version("7")), ("bob", 4_995, json!({}))],
                "ann Exact",
            ),
            (
                vec![("bob", 4_995, version("7")), ("ann", 4_990, version("7"))],
                "ann Inferred",
            ),
            (vec![("bob", 9_000, version("7"))], ""),
            (vec![("ann", 4_990, version("6"))], ""),
            (
                vec![("ann", 4_990, json!({})), ("bob", 5_100, json!({}))],
                "ann Inferred",
            ),
            (vec![("ann", 5_100, json!({}))], "ann Inferred"),
            (
                vec![("ann", 4_990, json!({})), ("bob", 4_995, json!({}))],
                "",
            ),
            (vec![("ann", 1_000, json!({}))], ""),
            (
                vec![("ann", 4_990, json!({"responseStatus": {"code": 403}}))],
                "",
            ),
            (
                vec![("ann", 4_990, json!({"requestURI": "/x?dryRun=All"}))],
                "",
            ),
            (vec![("ann", 4_990, json!({"verb": "delete"}))], ""),
            (
                vec![(
                    "ann",
                    4_990,
                    json!({"impersonatedUser": {"username": "bob"}}),
                )],
                "bob Inferred",
            ),
        ] {
            let log = AuditLog::default();
            for (user, ms, more) in &requests {
                let mut event = json!({"stage": "ResponseComplete", "verb": "patch", "user": {"username": user}, "responseStatus": {"code": 200},
                    "objectRef": {"resource": "pods", "name": "a"}, "requestReceivedTimestamp": Time(*ms).micro(), "stageTimestamp": Time(ms + 5).micro()});
                event
                    .as_object_mut()
                    .unwrap()
                    .extend(more.as_object().unwrap().clone());
                log.add(&event);
            }
            let seen = Observation {
                key: Key::new("pods", "", "a"),
                version: "7".into(),
                uid: "u".into(),
                action: Action::Update,
                is_removal: false,
                arrival: Time(5_000),
                is_prompt: true,
            };
            let found = log
                .explain(&seen)
                .map(|it| format!("{} {:?}", it.author.user, it.author.certainty));
            assert_eq!(found.unwrap_or_default(), expected, "{requests:?}");
        }
    }
}
