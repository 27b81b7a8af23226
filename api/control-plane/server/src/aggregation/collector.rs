//! Garbage collection and namespace deletion where an extension API server holds the owner, the dependent or the content.
//!
//! The leader sweeps periodically, and soon after a deletion starts to wait: `inventory` lists, `plan` decides, and this file writes.

mod inventory;
mod plan;

use apiserver::Api;
use apiserver::aggregator::ApiService;
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::Plan;
use apiserver::server_write;
use async_trait::async_trait;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use eventstore::{Intent, Key, View};
use http::Method;
use inventory::{Inventory, send};
use plan::{Action, Item, Place};
use reconcilers::{CachedObject, aggregated};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::deletion::{DeleteOptions, Propagation};
use types::write::Operation;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The pauses between sweeps while nothing happens.
const IDLE_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(MIN_INTERVAL.saturating_mul(2))
    .with_max_delay(Duration::from_secs(30))
    .without_max_times();
const MAX_WRITES: usize = 1_000;

pub(super) struct Collector {
    api: Api,
    pause: Duration,
    backoff: ExponentialBackoff,
    swept: Instant,
    /// The uids of the objects whose deletion waited at the last sweep.
    waiting: Vec<String>,
}

impl Collector {
    pub fn new(api: &Api) -> Self {
        Self {
            api: api.clone(),
            pause: MIN_INTERVAL,
            backoff: IDLE_BACKOFF.build(),
            swept: Instant::now(),
            waiting: Vec::new(),
        }
    }
}

#[async_trait]
impl ControlLoop for Collector {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "aggregated-objects",
            runs_on: RunsOn::Leader,
            triggers: vec![Trigger::AnyObject],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        let api = &self.api;
        let services = storing_services(api);
        if services.is_empty() {
            return RESYNC_INTERVAL;
        }
        let waiting = seams::blocking(move || inventory::waiting(&view));
        let uids = Vec::from_iter(waiting.iter().map(|item| item.meta.uid.clone()));
        if uids == self.waiting
            && let Some(rest) = self.pause.checked_sub(self.swept.elapsed())
        {
            return rest;
        }
        // A fork calls nobody, and its deletions must still end.
        let services = if api.registry().may_call_out() {
            &services[..]
        } else {
            &[]
        };
        let mut written = 0;
        if let Some(Inventory {
            items,
            owners,
            is_complete,
        }) = Inventory::take(api, services, waiting).await
        {
            for (item, action) in plan::plan(&items, &owners, is_complete) {
                match write(api, item, &action).await {
                    Ok(()) => written += 1,
                    Err(error) => tracing::warn!(
                        namespace = item.meta.namespace,
                        name = item.meta.name,
                        error,
                        "failed to collect an object; retrying"
                    ),
                }
                if written == MAX_WRITES {
                    break;
                }
            }
        }
        if written == 0 {
            self.pause = self.backoff.next().expect("the back-off is endless");
        } else {
            self.pause = MIN_INTERVAL;
            self.backoff = IDLE_BACKOFF.build();
        }
        (self.swept, self.waiting) = (Instant::now(), uids);
        self.pause
    }
}

/// Empty if collection is off.
fn storing_services(api: &Api) -> Vec<Arc<ApiService>> {
    let view = api.registry().replica().view();
    let is_enabled = || {
        view.get(&aggregated::settings_key())
            .is_some_and(|it| aggregated::is_enabled(&CachedObject::read(it)))
    };
    let all = api.aggregator().services();
    all.values()
        .filter(|it| {
            it.service.is_some()
                && aggregated::may_store(&it.group, &it.available[1])
                && is_enabled()
        })
        .cloned()
        .collect()
}

/// Each write expects the version that was listed.
async fn write(api: &Api, item: &Item, action: &Action) -> Result<(), String> {
    let (meta, (service, path)) = (
        &item.meta,
        match &item.place {
            Place::Local(key) => return write_local(api, key, item, action).await,
            Place::Remote { service, path } => (service, path),
        },
    );
    let service = api
        .aggregator()
        .services()
        .get(service)
        .cloned()
        .ok_or("its APIService is gone")?;
    let mut expected = json!({"uid": meta.uid, "resourceVersion": meta.resource_version});
    let (method, body) = match action {
        Action::Delete { in_foreground } => {
            let policy = if *in_foreground {
                "Foreground"
            } else {
                "Background"
            };
            (
                Method::DELETE,
                json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": expected, "propagationPolicy": policy}),
            )
        }
        Action::Set(field, value) => {
            expected[field] = value.clone();
            (Method::PATCH, json!({"metadata": expected}))
        }
        Action::MarkSwept => return Ok(()),
    };
    send(api, &service, method, path, Some(&body))
        .await
        .map(drop)
}

async fn write_local(api: &Api, key: &Key, item: &Item, action: &Action) -> Result<(), String> {
    let mut planner = |view: &View| {
        let is_same = |stored: &&Arc<eventstore::Object>| match action {
            Action::MarkSwept => {
                stored.is_terminating() && stored.uid().to_string() == item.meta.uid
            }
            Action::Delete { .. } | Action::Set(..) => {
                stored.revision().to_string() == item.meta.resource_version
            }
        };
        let operation = view.get(key).filter(is_same).map(|stored| {
            let mut object = stored.to_value();
            match action {
                Action::Delete { in_foreground } => {
                    let propagation = Some(if *in_foreground {
                        Propagation::Foreground
                    } else {
                        Propagation::Background
                    });
                    return Operation::Delete(DeleteOptions {
                        propagation,
                        resource_version: Some(item.meta.resource_version.clone()),
                        ..DeleteOptions::default()
                    });
                }
                Action::Set(field, value) => object["metadata"][field] = value.clone(),
                Action::MarkSwept => {
                    object["metadata"]["annotations"][aggregated::SWEPT] = json!(item.meta.uid)
                }
            }
            Operation::Update(object)
        });
        let write = operation
            .map(|operation| api.registry().resolve(key.clone(), operation))
            .transpose()?;
        Ok(Plan::new(
            Intent::Reconcile {
                what: "collect garbage with extension API servers".into(),
            },
            Vec::from_iter(write),
        ))
    };
    server_write::objects(api.registry(), &mut planner)
        .await
        .map_err(|error| error.to_string())
}
