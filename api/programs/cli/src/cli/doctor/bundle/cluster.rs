//! A bundle's files from the cluster. Of Nodes and Events it takes chosen fields, because annotations may hold anything.

use anyhow::anyhow;
use serde_json::{Value, json};
use types::json::text;

use super::contents::Contents;
use crate::cli::doctor::cluster::{Survey, within_timeout};

const MAX_EVENTS: usize = 2_000;
/// The routes with the cluster's settings.
const SETTINGS: [&str; 4] = [
    "/reckon/v1/members",
    "/reckon/v1/retention",
    "/reckon/v1/holds",
    "/reckon/v1/encryption",
];

pub async fn collect(contents: &mut Contents, survey: &Survey, event_messages: bool) {
    for server in &survey.servers {
        // A server that gave no status has the name of its context.
        let name = server.name().replace(['/', '.'], "_");
        let status = server.member.status.as_ref();
        contents.json(
            &format!("cluster/servers/{name}/status.json"),
            status
                .map(|it| json!(it))
                .map_err(|error| anyhow!("{error}")),
        );
        contents.text(
            &format!("cluster/servers/{name}/metrics.txt"),
            server.page().map(str::to_owned).map_err(anyhow::Error::msg),
        );
    }
    for path in SETTINGS {
        let route = path.rsplit('/').next().unwrap_or(path);
        let read = async { within_timeout(survey.ready_server()?.get(path)).await };
        contents.json(&format!("cluster/{route}.json"), read.await);
    }
    let nodes = survey.nodes.as_ref().map_err(|error| anyhow!("{error}"));
    let nodes = nodes.map(|nodes| nodes.iter().map(node).collect());
    contents.json("cluster/nodes.json", nodes);

    let known = &mut contents.known;
    let secrets = survey
        .list("/api/v1/secrets", |it| known.add_secret(&it))
        .await;
    if let Err(error) = &secrets {
        let what = "the messages of Events, and the masking of Secret values in logs";
        contents.lacks(what, format!("failed to list the Secrets: {error}"));
    }
    let mut events = Vec::new();
    let keep_newest = |events: &mut Vec<Value>| {
        events.sort_by(|one, other| text(&other["time"]).cmp(text(&one["time"])));
        events.truncate(MAX_EVENTS);
    };
    let listed = survey.list("/api/v1/events", |it| {
        events.push(event(&it, event_messages && secrets.is_ok()));
        if events.len() > 2 * MAX_EVENTS {
            keep_newest(&mut events);
        }
    });
    let listed = listed.await;
    keep_newest(&mut events);
    contents.json("cluster/events.json", listed.map(|()| events.into()));
}

fn node(node: &Value) -> Value {
    let mut status = node["status"].clone();
    if let Some(fields) = status.as_object_mut() {
        fields.shift_remove("images");
    }
    let metadata = &node["metadata"];
    json!({
        "name": metadata["name"],
        "created": metadata["creationTimestamp"],
        "labels": metadata["labels"],
        "spec": node["spec"],
        "status": status,
    })
}

/// A message may quote a container's output, as that of a failed probe does.
fn event(event: &Value, with_message: bool) -> Value {
    let times = [
        "/series/lastObservedTime",
        "/lastTimestamp",
        "/eventTime",
        "/metadata/creationTimestamp",
    ];
    let time = times.iter().find_map(|path| event.pointer(path)?.as_str());
    let object = &event["involvedObject"];
    json!({
        "time": time,
        "type": event["type"],
        "reason": event["reason"],
        "kind": object["kind"],
        "namespace": object["namespace"],
        "name": object["name"],
        "count": event["count"],
        "source": event["source"],
        "message": with_message.then_some(&event["message"]),
    })
}
