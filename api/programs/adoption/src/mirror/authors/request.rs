//! A successful write, as an audit event describes it.

use eventstore::{Key, Mirrored, Text, Time};
use serde_json::Value;
use types::json::{items, text};

use super::observation::{Action, Explanation};

/// Clients choose their User-Agent.
const MAX_TEXT_BYTES: usize = 512;
const MAX_GROUPS_BYTES: usize = 4 << 10;

/// Marks an event whose log gives every success the same code.
pub const HIDES_CREATION: &str = "reckon.dev/hides-creation";

pub struct Request {
    /// With the time of the response.
    pub explanation: Explanation,
    pub received: Time,
    /// From the response, if it was logged.
    pub version: Text,
    pub removed_uid: Text,
    /// It required another version than the one in the response, so it has made that.
    pub made_version: bool,
    /// It is an update or a patch that may have created the object, as a server-side apply does.
    may_create: bool,
    /// It has explained a change.
    pub is_used: bool,
}

impl Request {
    pub fn may_cause(&self, action: Action) -> bool {
        match (&*self.explanation.verb, &*self.explanation.subresource) {
            ("create", "") => action == Action::Create,
            ("update" | "patch", "") if action == Action::Create => self.may_create,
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

pub fn parse(event: &Value) -> Option<(Key, Request)> {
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
            time: Time::parse(text(&event["stageTimestamp"]))?,
        },
        made_version: verb == "update"
            && event["requestObject"]["metadata"]["resourceVersion"]
                .as_str()
                .is_some_and(|it| {
                    !matches!(it, "" | "0") && response["metadata"]["resourceVersion"] != it
                }),
        may_create: event[HIDES_CREATION] == true,
        is_used: false,
        received: Time::parse(text(&event["requestReceivedTimestamp"]))?,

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

pub fn short(value: &Value) -> Text {
    text(value)[..text(value).floor_char_boundary(MAX_TEXT_BYTES)].into()
}

pub fn author(event: &Value) -> Mirrored {
    let mut bytes = 0;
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
            .take_while(|it| {
                bytes += it.len() + size_of::<Text>();
                bytes <= MAX_GROUPS_BYTES
            })
            .collect(),
        impersonator: impersonated.map(|_| short(&event["user"]["username"])),
        // The earlier ones come from headers, which a client can set.
        address: items(&event["sourceIPs"]).last().map_or_default(short),
        user,
        client,
        ..Mirrored::default()
    }
}
