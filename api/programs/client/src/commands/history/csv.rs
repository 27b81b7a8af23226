//! Changes and accesses as CSV, one row each.

use anyhow::Result;
use protocol::{Change, Received};

use super::table;
use crate::commands::event_text::{intent, synced_revisions};
use crate::output;

const HEADER: [&str; 16] = [
    "revision",
    "time",
    "last_time",
    "count",
    "user",
    "impersonator",
    "certainty",
    "address",
    "verb",
    "resource",
    "namespace",
    "name",
    "intent",
    "detail",
    "managed",
    "synced_revisions",
];

pub fn text(items: &[Received<Change>]) -> Result<String> {
    output::csv(HEADER, items.iter().map(|item| row(item)))
}

fn row(item: &Change) -> [String; 16] {
    let event = &item.event;
    let period = event.source_time.as_ref();
    let key = item.key.clone().unwrap_or_default();
    let actor = &event.actor;
    let managed = item.managed.as_ref();
    [
        event.revision.to_string(),
        period.map_or(&event.time, |it| &it.earliest).clone(),
        period.map_or(&event.time, |it| &it.latest).clone(),
        item.access.as_ref().map_or(1, |it| it.count).to_string(),
        actor.name.clone(),
        actor.impersonator().unwrap_or_default().to_owned(),
        actor
            .certainty
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        actor.address.clone().unwrap_or_default(),
        item.verb.clone().unwrap_or_default(),
        key.resource,
        key.namespace,
        key.name,
        intent(event),
        table::what(item, true),
        managed.map(|it| it.text.clone()).unwrap_or_default(),
        managed.and_then(synced_revisions).unwrap_or_default(),
    ]
}
