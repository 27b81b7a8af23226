//! The leader records each new leader, and each server that stops answering it or answers again, as one event of history.
//!
//! The events rewrite one hidden object, so nothing takes them for desired state. `record` decides them.

mod record;

use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule};
use apiserver::registry::Registry;
use apiserver::server_write;
use async_trait::async_trait;
use eventstore::{Intent, Time, VERSION_SERVER_EVENTS, View, server_events_key};
use raft::{MemberProgress, ReplicationStatus};
use record::{Contact, Leader, Member, Observation, Record};
use replica::membership::stored;
use replica::{Draft, Replica};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// From when Raft calls a member unresponsive. A new leader has heard from nobody yet.
const LOST_AFTER: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct ServerEvents {
    registry: Registry,
    /// The last one in which this server has led.
    term: Option<Term>,
}

struct Term {
    number: u64,
    needs_event: bool,
    silent_since: BTreeMap<u64, Instant>,
}

impl Term {
    /// A cluster's first leader has the bootstrap as its event. One that began below the level would be recorded at a wrong time.
    fn begin(replica: &Replica, view: &View) -> Self {
        let number = view.position.term;
        let first = replica.store().recorded_at(1).ok().flatten();
        let has_bootstrapped = first.is_some_and(|it| it.envelope.position.term == number);
        Self {
            number,
            needs_event: view.level >= VERSION_SERVER_EVENTS && !has_bootstrapped,
            silent_since: BTreeMap::new(),
        }
    }

    fn observe(&mut self, own_name: &str, status: &ReplicationStatus) -> Observation {
        let leader = self.needs_event.then(|| Leader {
            name: own_name.to_owned(),
            term: self.number,
        });
        let members = status.members.iter().map(|it| Member {
            id: it.id,
            name: it.name.clone(),
            contact: self.contact(it),
        });
        Observation {
            leader,
            members: members.collect(),
        }
    }

    fn contact(&mut self, member: &MemberProgress) -> Contact {
        if member.answers {
            self.silent_since.remove(&member.id);
            return Contact::Answers;
        }

        let since = self.silent_since.entry(member.id);
        if since.or_insert_with(Instant::now).elapsed() < LOST_AFTER {
            return Contact::Unknown;
        }
        Contact::Lost
    }
}

/// None if history lacks nothing, or if `term` has ended.
fn draft(view: &View, term: u64, seen: &Observation, now: Time) -> Option<Draft> {
    if view.level < VERSION_SERVER_EVENTS || view.position.term != term {
        return None;
    }

    let key = server_events_key();
    let stored_record = view.get(&key).and_then(|it| stored::spec::<Record>(it));
    let mut record = stored_record.unwrap_or_default();
    let what = record.advance(seen, now)?.into();
    Some(Draft::objects(
        Intent::Reconcile { what },
        vec![stored::unchanged(view, key.clone())],
        vec![stored::put(key, "ServerEvents", &record)],
    ))
}

/// A failure is left to the next pass.
async fn write(replica: &Replica, term: u64, seen: &Observation) {
    let mut request = server_write::request(replica);
    let deadline = Instant::now() + WRITE_TIMEOUT;
    let written = server_write::hidden(replica, &mut request, deadline, |view| {
        Ok(draft(view, term, seen, replica.now()))
    });
    if let Err(error) = written.await {
        tracing::debug!(
            error = error.message,
            "failed to record a server event; retrying"
        );
    }
}

impl ServerEvents {
    pub fn new(registry: &Registry) -> Self {
        Self {
            registry: registry.clone(),
            term: None,
        }
    }
}

#[async_trait]
impl ControlLoop for ServerEvents {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "server-events",
            runs_on: RunsOn::Leader,
            triggers: Vec::new(),
            min_interval: CHECK_INTERVAL / 4,
        }
    }

    async fn pass(&mut self, view: View, _: bool) -> Duration {
        // The history of a mirror or a fork is that of another cluster.
        if self.registry.is_mirror() || recovery::new_cluster::fork::is_fork(&view) {
            return RESYNC_INTERVAL;
        }
        let replica = self.registry.replica();
        let number = replica.node().status().term;
        let status = replica.node().replication_status();
        // The view has the earlier leaders' events once it has an entry of this term.
        let Some(status) = status.filter(|_| view.position.term == number) else {
            return Duration::ZERO;
        };

        let term = match &mut self.term {
            Some(term) if term.number == number => term,
            other => other.insert(Term::begin(replica, &view)),
        };
        let seen = term.observe(replica.name(), &status);
        let is_due = draft(&view, number, &seen, replica.now()).is_some();
        drop(view);

        if is_due && status.has_majority() && !replica.disk_monitor().is_at_floor() {
            write(replica, number, &seen).await;
            return Duration::ZERO;
        }
        // A lone server has nobody to watch.
        if !is_due && status.members.len() == 1 {
            return RESYNC_INTERVAL;
        }
        CHECK_INTERVAL
    }
}
