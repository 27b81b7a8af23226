//! The hidden objects of a mirror: its source, its gaps, and the authors that it learned late.

pub mod scope;

use eventstore::{Actor, Envelope, Key, Time, View};
use eventstore_disk::Store;
use protocol::{AuthorRecords, MirrorGap, MirrorStatus};
use replica::membership::stored;
use seams::Order;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use types::error::StatusError;

pub const OPEN_GAPS: &str = eventstore::Hidden::MirrorOpenGaps.name();
pub const CLOSED_GAPS: &str = eventstore::Hidden::MirrorGaps.name();
pub use types::write::STUB_ANNOTATION;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Origin {
    pub url: String,
    /// The uid of the source's `kube-system`. Empty if the mirror may not read it.
    pub id: String,
    pub omitted: BTreeMap<String, String>,
    pub scope: scope::Scope,
    /// The scope before it was widened, until the new parts are listed.
    pub former_scope: Option<scope::Scope>,
    /// Made-up definitions, by resource, of the kinds that are known only from the source's discovery.
    pub definitions: BTreeMap<String, serde_json::Value>,
}

/// Since the process started.
#[derive(Clone, Copy, Default)]
pub struct AuthorCounts {
    pub audit: AuthorRecords,
    pub admission: AuthorRecords,
}

impl Origin {
    /// Whether the recording would have these objects if they existed.
    pub fn records(&self, key: &Key) -> bool {
        let is_made_up = key.resource == types::definition::DEFINITIONS
            && key.name.split_once('.').is_some_and(|(plural, group)| {
                self.definitions.contains_key(&format!("{group}/{plural}"))
            });
        !is_made_up && !self.scope.lacks(key) && self.omitted_of(&key.resource).next().is_none()
    }

    /// The omitted resources and API groups that concern a resource, or with an empty one any.
    pub fn omitted_of(&self, resource: &str) -> impl Iterator<Item = &String> {
        self.omitted.keys().filter(move |it| {
            resource.is_empty() || resource == *it || resource.split('/').next() == Some(it)
        })
    }

    pub fn key() -> Key {
        Key::new(eventstore::Hidden::Mirror.name(), "", "source")
    }

    /// None unless the state is a mirror's.
    pub fn of(view: &View) -> Option<Self> {
        Some(stored::spec(view.get(&Self::key())?).unwrap_or_default())
    }
}

/// The stored form of [`MirrorGap`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Gap {
    pub from: (Time, u64),
    pub to: Option<(Time, u64)>,
    /// [Parts](scope) of the source. Empty for all.
    pub resources: BTreeSet<String>,
    pub is_lossy: bool,
    pub reason: String,
}

impl Gap {
    /// `resource` is [`OPEN_GAPS`] or [`CLOSED_GAPS`].
    pub fn stored<'a>(
        view: &'a View,
        resource: &'static str,
    ) -> impl Iterator<Item = (&'a Key, Self)> {
        view.list(resource, None)
            .filter_map(|object| Some((&object.key, stored::spec(object)?)))
    }

    pub fn all(view: &View) -> impl Iterator<Item = Self> {
        Self::stored(view, CLOSED_GAPS)
            .chain(Self::stored(view, OPEN_GAPS))
            .map(|(_, gap)| gap)
    }

    pub fn covers(&self, part: &str) -> bool {
        self.resources.is_empty() || self.resources.contains(part)
    }

    pub fn overlaps(&self, key: &Key) -> bool {
        self.resources.is_empty() || self.resources.iter().any(|it| scope::overlaps(it, key))
    }

    /// Without the reason, which may name the source's addresses and users.
    pub fn warning(&self) -> String {
        let resources = match Vec::from_iter(&self.resources)[..] {
            [] => "all resources".to_owned(),
            [one] => one
                .split_once('@')
                .map_or(one.clone(), |(resource, _)| format!("some {resource}")),
            ref many => format!("{} resources", many.len()),
        };
        let (from, prefix) = (self.from.0, "the mirror has a gap in");
        match self.to {
            None => format!("{prefix} {resources} since {from}: what it shows may be out of date"),
            Some((to, _)) if self.is_lossy => {
                format!("{prefix} {resources} from {from} to {to}: changes may be missing")
            }
            Some((to, _)) => {
                format!("{prefix} {resources} from {from} to {to}: changes were recorded late")
            }
        }
    }
}

pub fn status(view: &View, counts: AuthorCounts) -> Option<MirrorStatus> {
    let origin = Origin::of(view)?;
    let gaps = Gap::all(view).map(|gap| MirrorGap {
        from: gap.from.0.milli(),
        to: gap.to.map(|to| to.0.milli()),
        from_revision: gap.from.1,
        to_revision: gap.to.map(|to| to.1),
        resources: gap.resources,
        lossy: gap.is_lossy,
        reason: gap.reason,
    });
    Some(MirrorStatus {
        source: origin.url,
        omitted: origin.omitted,
        gaps: gaps.collect(),
        namespaces: origin.scope.namespaces,
        excluded_namespaces: origin.scope.excluded_namespaces,
        unrecorded: origin.scope.unrecorded,
        audit: counts.audit,
        admission: counts.admission,
    })
}

/// Without what may name another team's namespaces and objects.
pub fn public_gaps(view: &View) -> Option<Vec<MirrorGap>> {
    let gaps = status(view, AuthorCounts::default())?
        .gaps
        .into_iter()
        .filter_map(|gap| {
            let parts = gap
                .resources
                .iter()
                .map(|it| it.split_once('@').unwrap_or((it, "")));
            let resources = BTreeSet::from_iter(
                parts
                    .filter(|(_, rest)| !rest.contains('/'))
                    .map(|(resource, _)| resource.to_owned()),
            );
            (resources.is_empty() == gap.resources.is_empty()).then(|| MirrorGap {
                resources,
                reason: String::new(),
                ..gap
            })
        });
    Some(gaps.collect())
}

/// One event creates and removes this key. Its actor is the author of the event at `revision`.
pub fn late_author_key(revision: u64) -> Key {
    Key::new(
        eventstore::Hidden::MirrorAuthors.name(),
        "",
        revision.to_string(),
    )
}

/// The actor of the event at `revision`, or the one whom a later audit record named.
pub fn author<'a>(store: &Store, revision: u64, actor: &'a Actor) -> Cow<'a, Actor> {
    let late = || -> Option<Envelope> {
        let range = revision..=store.view().revision;
        let mut found = store
            .scan_events(Some(&late_author_key(revision)), range, Order::Ascending, 1)
            .ok()?;
        Some(found.events.pop()?.envelope)
    };
    match actor {
        Actor::Mirrored(known) if known.user.is_empty() => {
            late().map_or(Cow::Borrowed(actor), |event| Cow::Owned(event.actor))
        }
        _ => Cow::Borrowed(actor),
    }
}

pub(crate) fn read_only() -> StatusError {
    let mut error = StatusError::method_not_allowed();
    error.message =
        "this is a read-only mirror; send the request to the cluster that it records".to_owned();
    error
}
