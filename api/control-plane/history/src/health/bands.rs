//! `GET /reckon/v1/health`: the periods of health of each workload and node that existed at either end of a range, with users' changes.

use super::rules::{self, JOBS, NODES, REPLICA_SETS, WORKLOADS};
use super::versions::Versions;
use crate::audit::compare::{moment_or_now, start_of_range};
use crate::audit::event_json;
use crate::audit::query::number;
use crate::audit::viewer::Viewer;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::{Key, Object};
use eventstore_disk::{Origin, ReadError, Store};
use protocol::{Health, HealthBand, HealthPage, HealthSpan, Point};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::StatusError;
use types::json::items;

const PAGE_OBJECTS: usize = 200;
/// Of the versions that one page reads.
const PAGE_BYTES: usize = 16 << 20;
const MAX_CHANGES: usize = 100;

pub(crate) async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let store = call.replica().store();
    let to = moment_or_now(call, call.query.text("to")).await?;
    let from = match call.query.text("from") {
        "" => store.horizon(),
        from => start_of_range(call, from).await?,
    };
    let start = (from > 0).then(|| Moment::at(store, from)).transpose()?;
    let skip = number(call, "skip")?.unwrap_or(0);
    seams::blocking(|| {
        let mut objects = BTreeMap::new();
        for moment in start.iter().chain([&to]) {
            objects.extend(listed(viewer, moment, call.query.text("namespace"))?);
        }
        let (mut page, mut bytes) = (HealthPage::default(), 0);
        for (position, object) in (0..).zip(objects.values()).skip(skip as usize) {
            if page.items.len() == PAGE_OBJECTS || bytes > PAGE_BYTES {
                page.next = Some(position);
                break;
            }
            page.items.push(
                band(store, viewer, object, [from, to.revision()], &mut bytes)
                    .map_err(past_error)?,
            );
        }
        Ok(Reply::json(200, &page))
    })
}

/// A Deployment's ReplicaSets and a CronJob's Jobs have no bands of their own.
fn listed(
    viewer: &Viewer,
    moment: &Moment,
    namespace: &str,
) -> Result<Vec<(Key, Arc<Object>)>, StatusError> {
    let mut found = Vec::new();
    for resource in WORKLOADS.into_iter().chain([NODES]) {
        let is_part = |object: &Object| {
            [REPLICA_SETS, JOBS].contains(&resource)
                && items(&object.to_value()["metadata"]["ownerReferences"])
                    .iter()
                    .any(|owner| owner["kind"] == "Deployment" || owner["kind"] == "CronJob")
        };
        let objects = moment
            .list(
                resource,
                Some(namespace).filter(|name| !name.is_empty() && resource != NODES),
            )?
            .into_iter();
        found.extend(
            objects
                .filter(|object| viewer.sees_at(&object.key, moment.revision()) && !is_part(object))
                .map(|object| (object.key.clone(), object)),
        );
    }
    Ok(found)
}

fn band(
    store: &Store,
    viewer: &Viewer,
    object: &Object,
    [from, to]: [u64; 2],
    bytes: &mut usize,
) -> Result<HealthBand, ReadError> {
    let key = &object.key;
    let application = application(&object.to_value()["metadata"])
        .unwrap_or(&key.name)
        .to_owned();
    let mut band = HealthBand {
        key: key.into(),
        application,
        ..HealthBand::default()
    };
    let (mut versions, mut end) = (Versions::new(store, viewer, key, to), None::<Point>);
    while end.as_ref().is_none_or(|end| end.revision > from)
        && let Some(step) = versions.older()?
    {
        if Origin::of(&step.event, &key.resource) == Origin::User
            && step.event.last > from
            && band.changes.len() < MAX_CHANGES
        {
            band.changes
                .push(event_json::of_envelope(viewer, &step.event));
        }
        let later = end.replace(step.point());
        if !step.object.is_null() {
            prepend(&mut band.spans, step.point(), later, step.symptom);
        }
    }
    if end.as_ref().is_none_or(|end| end.revision > from) {
        band.truncated = versions.is_spent();
        // The change that made the version at the start may have been pruned.
        if !band.truncated
            && from > 0
            && viewer.sees_at(key, from)
            && let Some(event) = store.recorded_at(from)?
            && let Some(first) = store.object_at(key, event.envelope.last)?
        {
            let start = Point {
                revision: event.envelope.last,
                time: event.envelope.time.milli(),
            };
            prepend(
                &mut band.spans,
                start,
                end,
                rules::symptom(&key.resource, &first.to_value()),
            );
        }
    }
    *bytes += versions.bytes;
    band.spans.reverse();
    band.changes.reverse();
    Ok(band)
}

/// `spans` are newest first.
fn prepend(
    spans: &mut Vec<HealthSpan>,
    from: Point,
    to: Option<Point>,
    symptom: Option<rules::Symptom>,
) {
    let (health, symptom) = symptom.unwrap_or((Health::Healthy, String::new()));
    match spans.last_mut() {
        Some(next)
            if next.health == health
                && to
                    .as_ref()
                    .is_some_and(|to| to.revision == next.from.revision) =>
        {
            next.from = from
        }
        _ => spans.push(HealthSpan {
            health,
            symptom,
            from,
            to,
        }),
    }
}

fn application(metadata: &Value) -> Option<&str> {
    let mut labels = [
        "app.kubernetes.io/part-of",
        "app.kubernetes.io/instance",
        "app.kubernetes.io/name",
        "app",
    ]
    .into_iter();
    metadata["annotations"]["meta.helm.sh/release-name"]
        .as_str()
        .or_else(|| labels.find_map(|label| metadata["labels"][label].as_str()))
}
