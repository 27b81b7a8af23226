//! `GET /reckon/v1/health`: the periods of health of each workload and node that existed at either end of a range, with users' changes.

use super::listing::Listing;
use super::versions::Versions;
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use audit::compare::{moment_or_now, start_of_range};
use audit::event_json;
use audit::query::number;
use audit::viewer::Viewer;
use diagnosis::status::Spans;
use eventstore::{Key, Object};
use eventstore_disk::{Origin, ReadError, Store};
use protocol::{HealthBand, HealthPage, Point};
use serde_json::Value;
use types::error::StatusError;

const PAGE_OBJECTS: usize = 200;
/// Of the versions that one page reads.
const PAGE_BYTES: usize = 16 << 20;
const MAX_CHANGES: usize = 100;

pub async fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let store = call.replica().store();
    let to = moment_or_now(call, call.query.text("to")).await?;
    let from = match call.query.text("from") {
        "" => store.horizon(),
        from => start_of_range(call, from).await?,
    };
    let start = (from > 0).then(|| Moment::at(store, from)).transpose()?;
    let skip = number(call, "skip")?.unwrap_or(0);
    let after = match call.query.text("continue") {
        "" => None,
        token => Some(
            parse_token(token).ok_or_else(|| StatusError::bad_request("invalid continue token"))?,
        ),
    };
    let mut listing = Listing::new(
        viewer,
        [&to].into_iter().chain(&start).collect(),
        call.query.text("namespace"),
        after.clone(),
    );
    seams::blocking(|| {
        let (mut page, mut bytes, mut last) = (HealthPage::default(), 0, None::<Key>);
        let mut position = if after.is_some() { skip } else { 0 };
        while let Some((key, moment)) = listing.next()? {
            if page.items.len() == PAGE_OBJECTS || bytes > PAGE_BYTES {
                page.next = Some(position);
                page.resume =
                    last.map(|key| format!("{},{},{}", key.resource, key.namespace, key.name));
                break;
            }
            if position >= skip
                && let Some(object) = moment.get(&key)?
            {
                page.items.push(
                    band(store, viewer, &object, [from, to.revision()], &mut bytes)
                        .map_err(past_error)?,
                );
            }
            (position, last) = (position + 1, Some(key));
        }
        let (namespace, range) = (call.query.text("namespace"), from..=to.revision());
        page.unseen = audit::unseen::of(call, viewer, None, namespace, &range);
        Ok(Reply::json(200, &page))
    })
}

fn parse_token(token: &str) -> Option<Key> {
    let mut parts = token.splitn(3, ',');
    Some(Key::new(parts.next()?, parts.next()?, parts.next()?))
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
    let last_event = store.recorded_at(to)?;
    let end_time = last_event.map_or_else(|| store.view().time(), |it| it.envelope.time);
    let mut spans = Spans::new(&key.resource, end_time);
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
        spans.prepend(&step.object, step.event.time, step.point(), later);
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
            let start = Point::of(&event.envelope);
            spans.prepend(&first.to_value(), event.envelope.time, start, end);
        }
    }
    *bytes += versions.bytes;
    band.spans = spans.finish();
    band.changes.reverse();
    Ok(band)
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
