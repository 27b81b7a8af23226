//! The one definition of a change's columns, from which the wide table, CSV and Parquet select. See docs/reference/history-search.md.
//!
//! Released columns keep their names, places and meanings, so a new one goes to the end of each list.

use eventstore::Time;
use protocol::{AccessRecord, Actor, ActorKind, Change, ChangeType, RefusedBy, to_json};

use super::event_text::{
    changes, field, intent, synced_revisions, whole_field, without_incidental,
};

#[derive(Clone, Copy)]
pub struct Column {
    pub name: &'static str,
    pub read: Read,
}

/// A column's type, with the function that reads it from a change.
#[derive(Clone, Copy)]
pub enum Read {
    Integer(fn(&Change) -> Option<u64>),
    Timestamp(fn(&Change) -> Option<Time>),
    Text(fn(&Change) -> Option<&str>),
    /// A text that is put together.
    Composed(fn(&Change) -> Option<String>),
    Json(fn(&Change) -> Option<String>),
}

impl Column {
    const fn new(name: &'static str, read: Read) -> Self {
        Self { name, read }
    }

    /// For a format that was released with another name for it.
    const fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Empty for a missing value.
    pub fn text(&self, change: &Change) -> String {
        let text = match self.read {
            Read::Integer(read) => read(change).map(|number| number.to_string()),
            Read::Timestamp(read) => read(change).map(Time::milli),
            Read::Text(read) => read(change).map(str::to_owned),
            Read::Composed(read) | Read::Json(read) => read(change),
        };
        text.unwrap_or_default()
    }
}

#[rustfmt::skip]
mod all {
    use super::Read::{Composed, Integer, Json, Text, Timestamp};
    use super::{Column, Time, detail, intent, person, synced_revisions, to_json};

    pub const REVISION: Column = Column::new("revision", Integer(|it| Some(it.event.revision)));
    pub const CHANGE_REVISION: Column = Column::new("change_revision", Integer(|it| Some(it.change_revision)));
    pub const WRITTEN: Column = Column::new("time", Timestamp(|it| Time::parse(&it.event.time)));
    pub const FIRST_HAPPENED: Column = Column::new("time", Text(|it| Some(it.event.source_time.as_ref().map_or(&it.event.time, |at| &at.earliest))));
    pub const LAST_HAPPENED: Column = Column::new("last_time", Text(|it| Some(it.event.source_time.as_ref().map_or(&it.event.time, |at| &at.latest))));
    pub const SOURCE_TIME_EARLIEST: Column = Column::new("source_time_earliest", Timestamp(|it| Time::parse(&it.event.source_time.as_ref()?.earliest)));
    pub const SOURCE_TIME_LATEST: Column = Column::new("source_time_latest", Timestamp(|it| Time::parse(&it.event.source_time.as_ref()?.latest)));
    pub const COUNT: Column = Column::new("count", Integer(|it| Some(it.access.as_ref().map_or(1, |access| access.count))));
    pub const ID: Column = Column::new("id", Text(|it| Some(&it.event.id)));

    pub const ACTOR_KIND: Column = Column::new("actor_kind", Text(|it| Some(it.event.actor.kind.as_str())));
    pub const ACTOR: Column = Column::new("actor", Text(|it| Some(&it.event.actor.name)));
    pub const ACTOR_GROUPS: Column = Column::new("actor_groups", Json(|it| it.event.actor.groups.as_ref().map(to_json)));
    pub const ACTOR_CERTAINTY: Column = Column::new("actor_certainty", Text(|it| Some(it.event.actor.certainty.as_ref()?.as_str())));
    pub const IMPERSONATOR: Column = Column::new("impersonator", Text(|it| it.event.actor.impersonator()));
    pub const CLIENT: Column = Column::new("client", Text(|it| it.event.actor.client.as_deref()));
    pub const ADDRESS: Column = Column::new("address", Text(|it| it.event.actor.address.as_deref()));

    pub const PERSON: Column = Column::new("person", Text(|it| person(it).map(|who| who.impersonator().unwrap_or(&who.name))));
    pub const PERSON_CLIENT: Column = Column::new("person_client", Text(|it| person(it)?.client.as_deref()));
    pub const PERSON_ADDRESS: Column = Column::new("person_address", Text(|it| person(it)?.address.as_deref()));
    pub const CREDENTIAL: Column = Column::new("credential", Text(|it| person(it)?.credential.as_deref()));

    pub const VERB: Column = Column::new("verb", Text(|it| it.verb.as_deref()));
    pub const INTENT: Column = Column::new("intent", Text(|it| Some(&it.event.intent)));
    pub const INTENT_TEXT: Column = Column::new("intent_text", Text(|it| Some(&it.event.intent_text)));
    pub const SHOWN_INTENT: Column = Column::new("intent", Composed(|it| Some(intent(&it.event))));
    pub const HAPPENED: Column = Column::new("happened", Text(|it| Some(&it.event.happened)));
    pub const DETAIL: Column = Column::new("detail", Composed(|it| Some(detail(it, true))));
    pub const CAUSE_REVISION: Column = Column::new("cause_revision", Integer(|it| Some(it.event.cause.revision)));

    pub const RESOURCE: Column = Column::new("resource", Text(|it| Some(&it.key.as_ref()?.resource)));
    pub const API_VERSION: Column = Column::new("api_version", Text(|it| it.api_version.as_ref()?.as_deref()));
    pub const KIND: Column = Column::new("kind", Text(|it| it.kind.as_ref()?.as_deref()));
    pub const NAMESPACE: Column = Column::new("namespace", Text(|it| Some(&it.key.as_ref()?.namespace)));
    pub const NAME: Column = Column::new("name", Text(|it| Some(&it.key.as_ref()?.name)));
    pub const UID: Column = Column::new("uid", Text(|it| it.uid.as_deref()));
    pub const CHANGE: Column = Column::new("change", Text(|it| Some(it.change.as_ref()?.as_str())));
    pub const DIFF: Column = Column::new("diff", Json(|it| it.diff.as_ref().map(to_json)));
    pub const OBJECT: Column = Column::new("object", Json(|it| it.object.as_ref().map(to_json)));
    pub const ROLE: Column = Column::new("role", Text(|it| Some(&it.binding.as_ref()?.role)));
    pub const SUBJECTS: Column = Column::new("subjects", Composed(|it| Some(it.binding.as_ref()?.subjects.join(", "))));

    pub const DELETED_BY: Column = Column::new("deleted_by", Text(|it| Some(&it.deleted_by.as_ref()?.actor.name)));
    pub const DELETED_BY_IMPERSONATOR: Column = Column::new("deleted_by_impersonator", Text(|it| it.deleted_by.as_ref()?.actor.impersonator()));
    pub const DELETED_BY_REVISION: Column = Column::new("deleted_by_revision", Integer(|it| Some(it.deleted_by.as_ref()?.revision)));
    pub const DELETED_BY_CERTAINTY: Column = Column::new("deleted_by_certainty", Text(|it| Some(it.deleted_by.as_ref()?.actor.certainty.as_ref()?.as_str())));

    pub const MANAGER_KIND: Column = Column::new("manager_kind", Text(|it| Some(&it.managed.as_ref()?.kind)));
    pub const MANAGER_NAMESPACE: Column = Column::new("manager_namespace", Text(|it| Some(&it.managed.as_ref()?.manager.namespace)));
    pub const MANAGER_NAME: Column = Column::new("manager_name", Text(|it| Some(&it.managed.as_ref()?.manager.name)));
    pub const MANAGED: Column = Column::new("managed", Json(|it| it.managed.as_ref().map(to_json)));
    pub const MANAGED_TEXT: Column = Column::new("managed", Text(|it| Some(&it.managed.as_ref()?.text)));
    pub const SYNCED_REVISIONS: Column = Column::new("synced_revisions", Composed(|it| synced_revisions(it.managed.as_ref()?)));
}

/// They follow the columns that every table has.
pub const WIDE: [Column; 3] = [
    all::PERSON_CLIENT.named("client"),
    all::PERSON_ADDRESS.named("address"),
    all::CREDENTIAL,
];

pub const CSV: [Column; 23] = [
    all::REVISION,
    all::FIRST_HAPPENED,
    all::LAST_HAPPENED,
    all::COUNT,
    all::ACTOR.named("user"),
    all::IMPERSONATOR,
    all::ACTOR_CERTAINTY.named("certainty"),
    all::ADDRESS,
    all::VERB,
    all::RESOURCE,
    all::NAMESPACE,
    all::NAME,
    all::SHOWN_INTENT,
    all::DETAIL,
    all::MANAGED_TEXT,
    all::SYNCED_REVISIONS,
    all::CLIENT,
    all::PERSON,
    all::PERSON_CLIENT,
    all::PERSON_ADDRESS,
    all::CREDENTIAL,
    all::ROLE,
    all::SUBJECTS,
];

pub const PARQUET: [Column; 42] = [
    all::REVISION,
    all::CHANGE_REVISION,
    all::WRITTEN,
    all::ID,
    all::ACTOR_KIND,
    all::ACTOR,
    all::ACTOR_GROUPS,
    all::IMPERSONATOR,
    all::CLIENT,
    all::ADDRESS,
    all::VERB,
    all::INTENT,
    all::INTENT_TEXT,
    all::HAPPENED,
    all::CAUSE_REVISION,
    all::RESOURCE,
    all::API_VERSION,
    all::KIND,
    all::NAMESPACE,
    all::NAME,
    all::UID,
    all::CHANGE,
    all::DELETED_BY,
    all::DELETED_BY_IMPERSONATOR,
    all::DELETED_BY_REVISION,
    all::DIFF,
    all::OBJECT,
    all::ACTOR_CERTAINTY,
    all::DELETED_BY_CERTAINTY,
    all::SOURCE_TIME_EARLIEST,
    all::SOURCE_TIME_LATEST,
    all::MANAGER_KIND,
    all::MANAGER_NAMESPACE,
    all::MANAGER_NAME,
    all::MANAGED,
    all::COUNT,
    all::PERSON,
    all::PERSON_CLIENT,
    all::PERSON_ADDRESS,
    all::CREDENTIAL,
    all::ROLE,
    all::SUBJECTS,
];

/// The user whose request led to the change: its author, or whoever asked for the deletion that a controller carried out.
fn person(change: &Change) -> Option<&Actor> {
    let deleter = change.deleted_by.as_ref().map(|deletion| &deletion.actor);
    let actor = deleter.unwrap_or(&change.event.actor);
    (actor.kind == ActorKind::User).then_some(actor)
}

/// What a change did, or what an access was. `is_wide` shortens no value.
pub fn detail(item: &Change, is_wide: bool) -> String {
    let Some(change) = &item.change else {
        return match &item.access {
            Some(access) if access.count == 1 => access_text(access),
            // The column of times has the period.
            Some(access) if access.count > 1 && item.event.source_time.is_some() => {
                format!("{} ({} times)", access_text(access), access.count)
            }
            Some(_) | None => item.event.happened.clone(),
        };
    };
    let diff = item.diff.clone().unwrap_or_default();
    if item.verb.as_deref() == Some("delete") {
        let state = match change {
            ChangeType::Updated => &ChangeType::Terminating,
            other => other,
        };
        return match item.deleted_by.as_ref().map(|deletion| &deletion.key) {
            Some(with) if Some(with) != item.key.as_ref() => {
                format!("{state} with {}/{}", with.resource, with.name)
            }
            _ => state.to_string(),
        };
    }
    if is_wide && !diff.is_empty() {
        return Vec::from_iter(diff.iter().map(whole_field)).join("; ");
    }
    // A search for a field gives its first value.
    if let (ChangeType::Created, Some(first)) = (change, diff.first()) {
        return format!("created; {}", field(first));
    }
    changes(change, &without_incidental(&diff))
}

/// The cause of a 401 does not say what the request was.
fn access_text(access: &AccessRecord) -> String {
    match &access.refusal {
        Some(refusal) if refusal.by == RefusedBy::Authentication => {
            format!("{}, in a request to {}", access.detail, refusal.verb)
        }
        _ => access.detail.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn names(columns: &[Column]) -> String {
        Vec::from_iter(columns.iter().map(|column| column.name)).join(" ")
    }

    #[test]
    fn the_columns_of_release_0_5_keep_their_places() {
        assert!(names(&CSV).starts_with(
            "revision time last_time count user impersonator certainty address verb resource namespace name intent detail "
        ));
        assert!(names(&PARQUET).starts_with(
            "revision change_revision time id actor_kind actor actor_groups impersonator client address verb intent intent_text happened \
             cause_revision resource api_version kind namespace name uid change deleted_by deleted_by_impersonator deleted_by_revision diff \
             object actor_certainty deleted_by_certainty source_time_earliest source_time_latest "
        ));
    }

    #[test]
    fn a_deletion_by_a_controller_has_the_request_behind_it() {
        let person = json!({"kind": "user", "name": "bob", "impersonator": "ann", "client": "kubectl", "address": "10.0.0.1:2", "credential": "JTI=7"});
        let change: Change = crate::commands::message(json!({
            "revision": 9, "actor": {"kind": "reconciler", "name": "gc"}, "deletedBy": {"actor": person},
            "binding": {"role": "ClusterRole/edit", "subjects": ["User/a", "Group/b"]},
        }));
        let cells = CSV[16..].iter().map(|column| column.text(&change));
        assert_eq!(
            Vec::from_iter(cells),
            [
                "",
                "ann",
                "kubectl",
                "10.0.0.1:2",
                "JTI=7",
                "ClusterRole/edit",
                "User/a, Group/b"
            ]
        );
    }
}
