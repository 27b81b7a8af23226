//! Keeps this server's record of coverage in the log: at its start, and then once an hour.

use std::convert::Infallible;
use std::time::Duration;

use eventstore::{Actor, Cause, EventKind, Intent, Time, View};
use replica::level_floor::FLOOR;
use replica::membership::stored;
use replica::{Draft, Replica};
use tokio::time::Instant;

use super::coverage::{Beginning, ClusterCoverage, RENEWAL_MS, ServerCoverage, Start};
use super::tally::Unwritten;

/// Short, because a stopping server waits for it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// A request that is under way when the level rises may have begun on a server that had not applied it. Most end within this time.
const REQUEST_UNDER_WAY_MS: i64 = 60_000;
const KIND: &str = "Coverage";

pub(super) struct OwnCoverage {
    start: Start,
    launched: Time,
    /// When it was last stored by this process.
    stored: Option<Instant>,
    /// Whether the record before this process had recording off. It is kept, because a write with an unknown outcome is repeated.
    was_off: Option<bool>,
}

impl OwnCoverage {
    pub fn new(start: Start, launched: Time) -> Self {
        Self {
            start,
            launched,
            stored: None,
            was_off: None,
        }
    }

    /// Whether the log should have this process's record, and lacks it.
    pub fn is_unrecorded(&self, replica: &Replica) -> bool {
        self.stored.is_none() && replica.has_reached_floor()
    }

    pub fn has_unrecorded_crash(&self, replica: &Replica) -> bool {
        self.start.follows_crash && self.is_unrecorded(replica)
    }

    pub fn is_due(&self, replica: &Replica) -> bool {
        let interval = Duration::from_millis(RENEWAL_MS.unsigned_abs());
        let is_outdated = |at: Instant| at.elapsed() >= interval;
        self.is_unrecorded(replica) || self.stored.is_some_and(is_outdated)
    }

    /// Returns the access record that shows a changed setting in history. After a failure it stays due.
    pub async fn store(&mut self, replica: &Replica, unwritten: Option<Time>) -> Option<Unwritten> {
        let name = replica.name();
        let mut request = replica.request(Actor::Server { name: name.into() }, Cause::default());
        let plan = |view: &View| Ok::<_, Infallible>(Some(self.draft(replica, view, unwritten)));
        let written = stored::write(replica, &mut request, Instant::now() + WRITE_TIMEOUT, plan);
        if let Err(error) = written.await {
            tracing::debug!(%error, "failed to record which accesses this server records; retrying");
            return None;
        }
        let is_first = self.stored.replace(Instant::now()).is_none();
        let detail = if self.start.is_off {
            "the recording of accesses was turned off (--no-access-history)"
        } else {
            "the recording of accesses was turned on again"
        };
        let has_changed = is_first && self.was_off != Some(self.start.is_off);
        has_changed.then(|| Unwritten::gap(name, detail, self.start.time))
    }

    fn draft(&mut self, replica: &Replica, view: &View, unwritten: Option<Time>) -> Draft {
        let key = ServerCoverage::key(replica.name());
        let previous: Option<ServerCoverage> = view.get(&key).and_then(|it| stored::spec(it));
        self.was_off
            .get_or_insert(previous.as_ref().is_some_and(|it| it.is_off));
        let record = match previous {
            Some(mut own) if own.started == self.start.time => {
                own.renew(replica.now(), unwritten);
                own
            }
            previous => {
                let mut own = ServerCoverage::after(previous, replica.name(), self.start);
                own.advance(replica.now(), unwritten);
                own
            }
        };
        let mut expectations = vec![stored::unchanged(view, key.clone())];
        let mut changes = vec![stored::put(key, KIND, &record)];
        if let Some(cluster) = self.new_cluster_record(replica, view) {
            expectations.push(stored::unchanged(view, ClusterCoverage::key()));
            changes.push(stored::put(ClusterCoverage::key(), KIND, &cluster));
        }
        let what = "record which accesses are recorded".into();
        Draft::objects(Intent::Reconcile { what }, expectations, changes)
    }

    /// None if the stored one is complete.
    fn new_cluster_record(&self, replica: &Replica, view: &View) -> Option<ClusterCoverage> {
        let stored = ClusterCoverage::of(view);
        if stored.as_ref().is_some_and(|it| it.credentials.is_some()) {
            return None;
        }

        let mut record = stored.unwrap_or_else(|| ClusterCoverage {
            unknown_before: (!self.saw_creation(replica)).then(|| replica.now()),
            credentials: None,
        });
        record.credentials = Some(beginning_of_credentials(replica));
        Some(record)
    }

    /// Whether the cluster's first event is younger than this process.
    fn saw_creation(&self, replica: &Replica) -> bool {
        let first = replica.store().recorded_at(1).ok().flatten();
        first.is_some_and(|event| event.envelope.time >= self.launched)
    }
}

/// A cluster that was created below the floor has recorded none until now.
fn beginning_of_credentials(replica: &Replica) -> Beginning {
    let first = replica.store().recorded_at(1).ok().flatten();
    if let Some(EventKind::Bootstrapped { level, .. }) = first.map(|it| it.envelope.happened)
        && level >= FLOOR
    {
        return Beginning { time: None };
    }

    Beginning {
        time: Some(replica.now().plus_ms(REQUEST_UNDER_WAY_MS)),
    }
}
