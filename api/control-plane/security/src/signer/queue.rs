//! The control loop of the signers: which request needs which step, and when.

use super::policy::Signer;
use super::serving::CachedOwners;
use super::{APPROVAL_REQUIRED, Signers, UNSIGNED_DELAY, cleaner};
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use async_trait::async_trait;
use eventstore::{Key, Time, View};
use kinds::resources::certificates::request::RESOURCE;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use types::conditions;

const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// How long a follower leaves an approved request to the leader.
const FOLLOWER_DELAY: Duration = Duration::from_millis(500);
/// A request that could not be handled is tried again after as long as it has waited, within these bounds.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Requests handled in one pass.
const BATCH_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// A node's client certificate, which may be approved automatically.
    Pending,
    /// The same for its serving certificate.
    PendingServing,
    Approved(Signer),
    /// It is finished, or waits for someone else.
    Other,
}

/// What one revision of a request needs, so that it is decoded once.
struct Tracked {
    revision: u64,
    stage: Stage,
    delete_at: Option<Time>,
    seen: Instant,
    retry_at: Instant,
}

pub(super) struct Queue {
    signers: Signers,
    tracked: BTreeMap<Key, Tracked>,
    /// The times in `tracked` are as of this step of the calendar.
    calendar_step: u64,
}

impl Queue {
    pub fn new(signers: Signers) -> Self {
        Self {
            signers,
            tracked: BTreeMap::new(),
            calendar_step: 0,
        }
    }
}

#[async_trait]
impl ControlLoop for Queue {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "certificate-signer",
            runs_on: RunsOn::EveryServer,
            triggers: vec![Trigger::Resource(RESOURCE)],
            min_interval: MIN_INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, leads: bool) -> Duration {
        let (signers, calendar) = (&self.signers, &view.settings.calendar);
        let has_key = signers.trust.borrow().authority.is_some();
        if !leads && !has_key {
            // The key is a file, whose arrival triggers no pass.
            return RETRY_MIN;
        }
        if calendar.last_step() != self.calendar_step {
            (self.tracked, self.calendar_step) = (BTreeMap::new(), calendar.last_step());
        }
        let replica = signers.api.registry().replica();
        let log_time = replica.clock().plus_ms(calendar.offset_ms());
        self.tracked = track(&view, std::mem::take(&mut self.tracked), log_time);
        let now = Instant::now();
        let until_expiry = |it: &Tracked| {
            let left_ms = it.delete_at.filter(|_| leads)?.since_ms(log_time);
            Some(Duration::from_millis(left_ms.try_into().unwrap_or(0)))
        };
        let until_due = |it: &Tracked| {
            let delay = match it.stage {
                Stage::Pending | Stage::PendingServing => leads.then_some(Duration::ZERO),
                Stage::Approved(_) if leads && has_key => Some(Duration::ZERO),
                Stage::Approved(_) if leads => Some(UNSIGNED_DELAY),
                Stage::Approved(_) => Some(FOLLOWER_DELAY),
                Stage::Other => None,
            };
            let until_work = delay.map(|delay| (it.seen + delay).saturating_duration_since(now));
            let first = until_work.into_iter().chain(until_expiry(it)).min()?;
            Some(first.max(it.retry_at.saturating_duration_since(now)))
        };
        let due = self
            .tracked
            .iter_mut()
            .filter(|(_, it)| until_due(it) == Some(Duration::ZERO));
        let due = Vec::from_iter(due.take(BATCH_MAX));
        // Asked at most once in a pass.
        let (mut any_signs, owners) = (None, CachedOwners::new());
        for (key, request) in due {
            request.retry_at = now + (now - request.seen).clamp(RETRY_MIN, RETRY_MAX);
            let Some(object) = view.get(key) else {
                continue;
            };
            let result = match request.stage {
                _ if until_expiry(request) == Some(Duration::ZERO) => signers.delete(object).await,
                Stage::Pending => signers.approve(object).await,
                Stage::PendingServing => signers.approve_serving(object, &owners).await,
                Stage::Approved(signer) if has_key => signers.sign(object, signer, &owners).await,
                Stage::Approved(_) => signers.report_unsigned(object, &mut any_signs).await,
                Stage::Other => Ok(()),
            };
            // Another server may have been first.
            let current = replica.view().get(key).map(|object| object.revision());
            if let Err(error) = result
                && current == Some(request.revision)
            {
                let name = &*key.name;
                tracing::warn!(name, error, "failed to handle a signing request; retrying");
            }
        }
        let next = self.tracked.values().filter_map(until_due).min();
        next.map_or(RESYNC_INTERVAL, |wait| wait.saturating_sub(now.elapsed()))
    }
}

fn track(view: &View, mut known: BTreeMap<Key, Tracked>, time: Time) -> BTreeMap<Key, Tracked> {
    let now = Instant::now();
    let tracked = view.list(RESOURCE, None).map(|object| {
        let same = known.remove(&object.key);
        let same = same.filter(|known| known.revision == object.revision());
        let tracked = same.unwrap_or_else(|| {
            let request = object.to_value();
            let rebase = |stored| view.settings.calendar.rebase(stored, &object.stamps, time);
            let delete_at = cleaner::delete_at(&request["status"], object.stamps.created, rebase);
            Tracked {
                revision: object.revision(),
                stage: stage(&request),
                delete_at: delete_at.filter(|_| !object.is_terminating()),
                seen: now,
                retry_at: now,
            }
        });
        (object.key.clone(), tracked)
    });
    tracked.collect()
}

fn stage(request: &Value) -> Stage {
    let status = &request["status"];
    let has = |name| conditions::find(status, name).is_some();
    match Signer::of(&request["spec"]) {
        _ if has("Denied") || has("Failed") || !status["certificate"].is_null() => Stage::Other,
        Some(signer) if has("Approved") => Stage::Approved(signer),
        Some(Signer::NodeClient) => Stage::Pending,
        Some(Signer::NodeServing) if !has(APPROVAL_REQUIRED) => Stage::PendingServing,
        _ => Stage::Other,
    }
}
