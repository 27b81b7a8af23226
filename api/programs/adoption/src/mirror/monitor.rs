//! Watches over the source as a whole: whether it answers, and which resources it has.

use super::message::{Message, now};
use super::rights::{GET, Rights};
use super::selection::{Selected, Selection};
use crate::source::{API_SERVICES, DEFINITIONS, Discovered, Source, SourceError};
use apiserver::registry::Registry;
use apiserver::registry::mirror::{CLOSED_GAPS, Gap, OPEN_GAPS, Origin};
use kinds::catalog::Catalog;
use replica::Replica;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Discovery lags behind a definition, so after a change it is repeated at growing intervals.
const MIN_DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_DISCOVERY_INTERVAL: Duration = Duration::from_secs(300);

/// Without a watch of definitions, nothing announces a new kind.
const UNANNOUNCED_INTERVAL: Duration = Duration::from_secs(60);
/// A right that was lost is asked for again soon, because a server that has just started refuses too much.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_secs(4);
const MAX_REVIEW_INTERVAL: Duration = Duration::from_secs(600);

/// From the recorder to [`discovery`].
#[derive(Default)]
pub(super) struct Signals {
    pub changed: Notify,
    pub was_forbidden: AtomicBool,
}

/// A quiet watch cannot be told from a broken network, so this bounds the start of a gap. `id` is that of `kube-system`, if it can be read.
pub(super) async fn heartbeat(source: Source, id: Option<String>, messages: mpsc::Sender<Message>) {
    loop {
        let sent = now();
        let found = match id {
            Some(_) => source.namespace_uid("kube-system").await,
            None => source.get("/api").await.map(|_| None),
        };
        let message = match found {
            Ok(found) if found == id => Message::Alive(sent),
            Ok(_) => Message::Unreachable(SourceError::new(
                "the source no longer shows the same kube-system",
            )),
            Err(error) => Message::Unreachable(error),
        };
        drop(messages.send(message).await);
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

pub(super) async fn discovery(
    source: Source,
    selection: Selection,
    registry: Registry,
    signals: Arc<Signals>,
    messages: mpsc::Sender<Message>,
) {
    let (mut rights, mut interval) = (Rights::new(source), MIN_DISCOVERY_INTERVAL);
    let (mut reviewed, mut review_interval) = (Instant::now(), MAX_REVIEW_INTERVAL);
    loop {
        if signals.was_forbidden.swap(false, Ordering::Relaxed) {
            rights.forget(true);
        }
        if reviewed.elapsed() >= review_interval {
            rights.forget(false);
            (reviewed, review_interval) =
                (Instant::now(), MAX_REVIEW_INTERVAL.min(review_interval * 2));
        }
        let selected = select(&selection, &mut rights, &registry).await;
        if let Ok(Selected { scope, .. }) = &selected {
            let view = registry.view();
            if view.count(CLOSED_GAPS) > 0 && Origin::of(&view).is_some_and(|it| it.scope != *scope)
            {
                (reviewed, review_interval) = (Instant::now(), MIN_REVIEW_INTERVAL);
            }
            if scope.unrecorded.contains(DEFINITIONS) {
                interval = interval.min(UNANNOUNCED_INTERVAL);
            }
        }
        drop(
            messages
                .send(
                    selected.map_or_else(Message::Unreachable, |it| Message::Discovered(it.into())),
                )
                .await,
        );
        sleep(MIN_DISCOVERY_INTERVAL).await;
        interval = match timeout(interval.min(review_interval), signals.changed.notified()).await {
            Ok(()) => MIN_DISCOVERY_INTERVAL,
            Err(_) => MAX_DISCOVERY_INTERVAL.min(interval * 4),
        };
    }
}

async fn select(
    selection: &Selection,
    rights: &mut Rights,
    registry: &Registry,
) -> Result<Selected, SourceError> {
    let mut selected = selection.select(rights).await?;
    let (reads_definitions, source) = (rights.allows(GET, DEFINITIONS, "").await?, &rights.source);
    if reads_definitions {
        selected.removed = removed(source, registry.replica(), &selected.found).await;
    }
    let (view, catalog) = (registry.view(), registry.catalogs().refreshed());
    let is_listed = Gap::stored(&view, OPEN_GAPS).all(|(_, gap)| !gap.covers(DEFINITIONS));
    for resource in selected.followed.values() {
        let name = &resource.name;
        // The group of a definition has a dot, and most that end so are Kubernetes' own.
        let is_likely = !name.contains('.') || name.contains(".k8s.io/");
        if catalog.by_resource(name).is_none()
            && (!selected.followed.contains_key(DEFINITIONS)
                || if reads_definitions {
                    (is_likely || is_listed) && matches!(source.definition(name).await, Ok(None))
                } else {
                    is_likely && is_listed
                })
        {
            selected.definitions.insert(
                name.clone(),
                super::definitions::make_up(resource, &selected.found.entries[name]),
            );
        }
    }
    Ok(selected)
}

/// A server that has just started leaves resources out of its discovery, so their absence there is not enough.
async fn removed(source: &Source, replica: &Replica, found: &Discovered) -> BTreeSet<String> {
    let (view, mut removed) = (replica.view(), BTreeSet::new());
    for name in Vec::from_iter(
        view.resources()
            .filter(|name| view.count(name) > 0)
            .map(ToString::to_string),
    ) {
        let Some((group, _)) = name.split_once('/') else {
            continue;
        };
        let is_aggregated = || {
            view.list(API_SERVICES, None)
                .map(|it| it.to_value())
                .any(|it| it["spec"]["group"] == group && it["spec"]["service"].is_object())
        };
        if !found.resources.contains_key(&name)
            && !found.failed_groups.contains_key(group)
            && Catalog::builtin().by_resource(&name).is_none()
            && !is_aggregated()
            && matches!(source.definition(&name).await, Ok(None))
        {
            removed.insert(name);
        }
    }
    removed
}
