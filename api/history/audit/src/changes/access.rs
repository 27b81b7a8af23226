//! The records of access in a search: which of them it finds, and how they are shown.

use super::filter::Filter;
use super::item;
use super::request::Search;
use crate::viewer::Viewer;
use apiserver::access_log::{self, UserCertificate};
use eventstore::{Actor, ChangeRecord, Envelope, Key, Text, Time};
use eventstore_disk::{Group, ReadError, Store, Verb};
use protocol::{AccessRecord, AccessVerb, Change, SourceTime};
use replica::membership::stored;
use serde::de::DeserializeOwned;

impl Filter {
    /// A gap has no namespace, and a server wrote it. A user's certificate is in the group without a resource.
    pub fn may_match_access(&self, group: &Group) -> bool {
        let is_writer = self.user.as_ref().is_none_or(|user| *user == group.writer)
            || self.user == group.impersonator;
        !self.access.is_empty()
            && matches!(&*group.resource, Group::ACCESS | "")
            && (group.namespace.is_empty()
                || (is_writer
                    && (self.is_of_namespaces() || covers(&group.namespace, &self.namespace))))
    }

    /// A request for a Namespace is authorized, and so recorded, in the namespace of that name.
    fn is_of_namespaces(&self) -> bool {
        self.resource.as_deref() == Some("namespaces")
    }

    fn matches_accessed(&self, object: &Key) -> bool {
        if self.is_of_namespaces() {
            return object.resource == "namespaces" && covers(&object.namespace, &self.name);
        }

        let is_everywhere = object.namespace.is_empty() && object.resource == "secrets";
        self.resource
            .as_ref()
            .is_none_or(|resource| *resource == object.resource)
            && (is_everywhere
                || self
                    .namespace
                    .as_ref()
                    .is_none_or(|namespace| *namespace == object.namespace))
            && covers(&object.name, &self.name)
    }
}

/// An empty part of a record stands for all.
fn covers(recorded: &Text, wanted: &Option<Text>) -> bool {
    recorded.is_empty() || wanted.as_ref().is_none_or(|wanted| wanted == recorded)
}

/// Whether the event is the record of an access, or of a user's certificate.
pub(super) fn is_record(event: &Envelope) -> bool {
    match event.happened.changes() {
        [record] => {
            record.key.resource == UserCertificate::RESOURCE
                && record.hash.is_some()
                && matches!(event.actor, Actor::User { .. })
        }
        [record, ..] => record.key.resource == Group::ACCESS,
        [] => false,
    }
}

/// An access has one row, although the refusal of a service account is filed both under what it asked for and under the account.
pub(super) fn item(
    store: &Store,
    viewer: &Viewer,
    search: &Search,
    event: &Envelope,
) -> Result<Option<Change>, ReadError> {
    let filter = &search.filter;
    let records = event.happened.changes().iter();
    for (index, record) in records.filter(|it| it.hash.is_some()).enumerate() {
        let Some((verb, mut object)) = access_log::subject(&record.key) else {
            if !search.period.has(event) {
                return Ok(None);
            }
            return certificate(store, viewer, filter, event, record);
        };
        // Every search of accesses lists every gap, because the lost records might have matched.
        if verb == AccessVerb::Gap.as_str() && !filter.access.is_empty() {
            return Ok(row(viewer, search, event, &object, spec(store, record)?));
        }

        let is_wanted = filter.access.iter().any(|wanted| wanted.as_str() == verb)
            && filter.matches_actor(&event.actor)
            && filter.matches_credential(event);
        if !is_wanted {
            return Ok(None);
        }
        let (filed, mut access) = (object.clone(), None);
        // The key of a refusal leaves out a kind or a namespace that does not exist.
        let is_partial = object.resource.is_empty() || object.namespace.is_empty();
        if index == 0 && is_partial && verb == AccessVerb::Denied.as_str() {
            let record: &AccessRecord = access.insert(spec(store, record)?);
            if let Some(asked) = &record.refusal {
                object = Key::new(asked.resource.as_str(), asked.namespace.as_str(), "");
            }
        }

        if filter.matches_accessed(&object)
            && viewer.audits(&filed.namespace)
            && viewer.sees_at(&filed, record.revision)
        {
            let access = access.map_or_else(|| spec(store, record), Ok)?;
            return Ok(row(viewer, search, event, &object, access));
        }
    }
    Ok(None)
}

/// None if the access is outside the search's period.
fn row(
    viewer: &Viewer,
    search: &Search,
    event: &Envelope,
    object: &Key,
    access: AccessRecord,
) -> Option<Change> {
    let verb = access.verb.as_str();
    let time = |text: &str| Time::parse(text).unwrap_or(event.time);
    if !search
        .period
        .overlaps(time(&access.first), time(&access.last))
    {
        return None;
    }

    let mut item = item::of_event(viewer, event, Verb::Create, event.last);
    item.event.source_time = Some(SourceTime {
        earliest: access.first.clone(),
        latest: access.last.clone(),
    });
    (item.event.intent, item.event.intent_text) = ("Access".to_owned(), format!("Access ({verb})"));
    item.event.happened = match access.count {
        ..=1 => access.detail.clone(),
        count => format!(
            "{} ({count} times from {} to {})",
            access.detail, access.first, access.last
        ),
    };
    let key = (!object.resource.is_empty()).then(|| object.into());
    Some(Change {
        verb: Some(verb.to_owned()),
        key,
        access: Some(access),
        ..item
    })
}

/// It is listed among the changes too.
fn certificate(
    store: &Store,
    viewer: &Viewer,
    filter: &Filter,
    event: &Envelope,
    record: &ChangeRecord,
) -> Result<Option<Change>, ReadError> {
    let verb = Verb::of(event, None);
    let is_verb = filter.matches_verb(verb) || filter.access.contains(&AccessVerb::Issue);
    if !(is_verb
        && viewer.sees_everything()
        && filter.matches_actor(&event.actor)
        && filter.matches_credential(event)
        && filter.matches_without_object(event))
    {
        return Ok(None);
    }
    let (detail, time) = (
        spec::<UserCertificate>(store, record)?.describe(),
        event.time.milli(),
    );
    let mut item = item::without_object(viewer, event, verb);
    item.access = Some(AccessRecord {
        verb: AccessVerb::Issue,
        detail,
        count: 1,
        first: time.clone(),
        last: time,
        server: String::new(),
        refusal: None,
    });
    Ok(Some(item))
}

fn spec<T: DeserializeOwned + Default>(
    store: &Store,
    record: &ChangeRecord,
) -> Result<T, ReadError> {
    Ok(store
        .change_objects(record)?
        .after
        .and_then(|object| stored::spec(&object))
        .unwrap_or_default())
}
