//! `GET /reckon/v1/usage`: the space of retained history by resource, namespace and writer. A long history is sampled.

use super::status;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::Actor;
use protocol::{UsageReport, UsageShare};
use replica::Replica;
use replica::retention::{meter, sample};
use std::collections::BTreeMap;
use types::error::StatusError;

/// The most events, and about the most bytes, that one request reads.
const READ_EVENTS: u64 = 16_384;
const READ_BYTES: u64 = 256 << 20;
/// The length of each list, unless the request gives one.
const LIMIT_DEFAULT: i64 = 10;

/// Bytes and changes, by name.
#[derive(Default)]
struct Shares(BTreeMap<String, (f64, f64)>);

pub(crate) async fn serve(call: &RequestContext) -> Result<Reply, StatusError> {
    let limit = call.query.integer("limit")?.unwrap_or(LIMIT_DEFAULT);
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0);
    let limit = limit.ok_or_else(|| StatusError::bad_request("limit must be at least 1"))?;
    let (replica, store) = (call.replica(), call.replica().store());
    meter::measure(replica).await.map_err(past_error)?;
    let (from, to) = (store.horizon().max(1), store.view().revision);
    let budget = sample::budget(store, READ_EVENTS, READ_BYTES);
    let [mut resources, mut namespaces, mut writers] = <[Shares; 3]>::default();
    let add = |sampled: sample::Sampled| {
        let envelope = &sampled.event.envelope;
        let (changes, writer) = (envelope.happened.changes(), writer(&envelope.actor));
        for (number, bytes) in sampled.bytes.iter().enumerate() {
            let key = changes.get(number).map(|change| &change.key);
            resources.add(key.map_or("", |key| &key.resource), *bytes, sampled.weight);
            namespaces.add(key.map_or("", |key| &key.namespace), *bytes, sampled.weight);
            writers.add(&writer, *bytes, sampled.weight);
        }
    };
    let is_complete = seams::blocking(|| sample::visit(store, from..to + 1, budget, add));
    let report = UsageReport {
        from,
        to,
        sampled: !is_complete.map_err(past_error)?,
        bytes: status::on_disk(replica, writers.0.values().map(|(bytes, _)| bytes).sum()),
        resources: resources.largest(replica, limit),
        namespaces: namespaces.largest(replica, limit),
        writers: writers.largest(replica, limit),
    };
    Ok(Reply::json(200, &report))
}

fn writer(actor: &Actor) -> String {
    match actor {
        Actor::User { user, .. } => format!("user/{user}"),
        Actor::Reconciler { name, .. } => format!("controller/{name}"),
        Actor::Agent { node, .. } => format!("node/{node}"),
        Actor::Mirrored(_) if actor.name().is_empty() => "source/unknown".to_owned(),
        Actor::Mirrored(_) => format!("source/{}", actor.name()),
        Actor::Server { name } => format!("server/{name}"),
    }
}

impl Shares {
    fn add(&mut self, name: &str, bytes: u64, weight: f64) {
        let share = self.0.entry(name.to_owned()).or_default();
        *share = (share.0 + weight * bytes as f64, share.1 + weight);
    }

    fn largest(self, replica: &Replica, limit: usize) -> Vec<UsageShare> {
        let shares = self.0.into_iter().map(|(name, share)| UsageShare {
            name,
            bytes: status::on_disk(replica, share.0),
            changes: share.1.round() as u64,
        });
        let mut shares = Vec::from_iter(shares);
        shares.sort_by_key(|share| std::cmp::Reverse(share.bytes));
        shares.truncate(limit);
        shares
    }
}
