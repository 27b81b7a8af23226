//! Reads the servers' own events, for a caller who may list the members: the latest ones, and those around an outage for its diagnosis.

use apiserver::filters::authorization::decide_confirmed;
use apiserver::filters::own_routes::own;
use apiserver::request::RequestContext;
use diagnosis::server_events::Outage;
use eventstore::{Envelope, server_events_key};
use eventstore_disk::{ReadError, Store};
use protocol::{Diagnosis, ServerEvent, Unseen, UnseenReason};
use seams::Order;

/// Read on each side of the outage's start. It holds more events than an answer shows.
const BATCH_BYTES: usize = 32 << 10;
const MAX_LATEST: usize = 10;

/// Newest first.
pub fn latest(store: &Store) -> Result<Vec<ServerEvent>, ReadError> {
    let (key, view) = (server_events_key(), store.view());
    let retained = view.retention.horizon_of(&key.resource).max(1)..=view.revision;
    let batch = store.scan_events(Some(&key), retained, Order::Descending, BATCH_BYTES)?;

    let events = batch.events.iter();
    let shown = events.filter_map(|it| ServerEvent::of(&it.envelope));
    Ok(shown.take(MAX_LATEST).collect())
}

/// `at` is the revision that was diagnosed.
pub(super) async fn add(call: &RequestContext, at: u64, diagnosis: &mut Diagnosis) {
    let Some(outage) = Outage::of(diagnosis, at) else {
        return;
    };
    let members = own("list", "members", "");
    let decision = decide_confirmed(&call.api, &call.user, &members).await;
    if !decision.is_allowed() {
        return;
    }

    match read(call.replica().store(), &outage) {
        Ok(events) => outage.add_events(diagnosis, &events),
        Err(error) => {
            diagnosis.partial = true;
            diagnosis.unseen.push(Unseen {
                reason: UnseenReason::Other("unreadable".to_owned()),
                what: format!("the servers' own events ({error})"),
            });
        }
    }
}

fn read(store: &Store, outage: &Outage) -> Result<Vec<Envelope>, ReadError> {
    let key = server_events_key();
    let horizon = store.view().retention.horizon_of(&key.resource).max(1);
    let before = horizon..=outage.first_revision;
    let during = horizon.max(outage.first_revision + 1)..=outage.last_revision;

    let before = store.scan_events(Some(&key), before, Order::Descending, BATCH_BYTES)?;
    let during = store.scan_events(Some(&key), during, Order::Ascending, BATCH_BYTES)?;
    let events = before.events.into_iter().chain(during.events);
    Ok(events.map(|it| it.envelope).collect())
}
