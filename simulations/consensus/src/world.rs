//! The state of a run. Time passes only through [`World`], which observes the servers and checks the safety invariants meanwhile.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::history::{History, Link, Origin, Point};
use crate::invariants::{answers, committed_kept, keeps_running, real_history};
use crate::options::{Options, Rollbacks};
use crate::process::Endpoint;
use crate::trace::{Term, Trace};
use crate::witnessed::{ProcessId, Witnessed};
use eventstore::Digest;
use raft::NodeId;
use replica::Replica;
use seed_runner::Violation;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const OBSERVE_EVERY: Duration = Duration::from_millis(100);
/// The longest delay of a message, plus that of its duplicate.
const IN_FLIGHT: Duration = Duration::from_secs(4);

pub struct World {
    pub options: Options,
    pub cluster: Cluster,
    pub clients: Clients,
    pub history: History,
    pub trace: Trace,
    /// The number of steps that have begun.
    pub step: u64,
    pub has_changed_members: bool,
    /// The servers whose removal was requested, with or without success.
    pub leaving: BTreeSet<NodeId>,
    /// Whether the network has ever delayed and duplicated messages.
    pub has_delayed_messages: bool,
    /// What crashed servers knew, and until when their delayed messages can arrive.
    in_flight: Vec<(Witnessed, Instant)>,
    /// The last observed state of each process.
    states: BTreeMap<ProcessId, Point>,
}

impl World {
    pub fn new(options: Options) -> Self {
        Self {
            options,
            cluster: Cluster::new(options),
            clients: Clients::default(),
            history: History::default(),
            trace: Trace::new(),
            step: 0,
            has_changed_members: false,
            leaving: BTreeSet::new(),
            has_delayed_messages: false,
            in_flight: Vec::new(),
            states: BTreeMap::new(),
        }
    }

    /// Awaits `work`, and observes the servers meanwhile.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Violation> {
        let mut work = pin!(work);
        loop {
            let result = timeout(OBSERVE_EVERY, &mut work).await;
            self.observe()?;
            if let Ok(result) = result {
                return Ok(result);
            }
        }
    }

    pub async fn wait_ms(&mut self, ms: u64) -> Result<(), Violation> {
        self.during(sleep(Duration::from_millis(ms))).await
    }

    /// Does nothing if the server runs or is retired.
    pub async fn start(&mut self, index: usize) -> Result<(), Violation> {
        if !self.cluster.stopped().contains(&index) {
            return Ok(());
        }
        let name = self.cluster.name(index);
        self.trace.note(format_args!("start {name}"));
        let started = self.cluster.start(index).await;
        started.map_err(|error| keeps_running::failed_to(&name, "start", &error))?;
        self.clients.set_endpoints(self.cluster.endpoints());
        self.observe()
    }

    /// Does nothing if the server is stopped.
    pub fn crash(&mut self, index: usize) -> Result<(), Violation> {
        self.observe()?;
        if let Some(replica) = self.cluster.machines[index].replica() {
            let point = Point::from(&replica.view());
            let name = replica.name();
            self.trace.note(format_args!("crash {name} at {point}"));
            self.stop(index);
        }
        Ok(())
    }

    /// Stops a server for good.
    pub fn retire(&mut self, index: usize) -> Result<(), Violation> {
        self.crash(index)?;
        self.cluster.machines[index].is_retired = true;
        Ok(())
    }

    /// Adds each machine's state to the trace.
    pub fn note_states(&mut self) {
        for index in self.cluster.in_use() {
            let machine = &self.cluster.machines[index];
            let state = machine.replica().map_or("stopped".to_owned(), describe);
            let name = &machine.peer.name;
            self.trace.note(format_args!("  {name}: {state}"));
        }
    }

    fn stop(&mut self, index: usize) {
        if self.has_delayed_messages {
            let witnessed = self.cluster.machines[index].record.witnessed.clone();
            self.in_flight.push((witnessed, Instant::now() + IN_FLIGHT));
        }
        self.cluster.crash(index);
        self.clients.set_endpoints(self.cluster.endpoints());
    }

    fn observe(&mut self) -> Result<(), Violation> {
        keeps_running::check_panics()?;
        let endpoints = self.cluster.endpoints();
        let mut witnessed = Witnessed::default();
        self.in_flight.retain(|(_, until)| *until > Instant::now());
        for (sent, _) in &self.in_flight {
            witnessed.merge(sent);
        }
        for endpoint in &endpoints {
            let point = self.observe_history(endpoint)?;
            self.observe_disk(endpoint, point)?;
            witnessed.merge(&self.cluster.machines[endpoint.id.machine].record.witnessed);
            witnessed.add(endpoint.id, point);
        }
        for answer in self.clients.take_answers() {
            let name = self.cluster.name(answer.process.machine);
            answers::check(&self.history, &name, self.states[&answer.process], &answer)?;
            if !self.has_changed_members {
                answers::check_majority(&self.history, &name, self.options.servers, &answer)?;
            }
        }
        for Endpoint { id, replica } in &endpoints {
            self.cluster.machines[id.machine].record.witnessed = witnessed.clone();
            let status = replica.node().status();
            let was_removed = status.removed && self.is_no_member(&status, &endpoints);
            keeps_running::check(replica.name(), status.failed.as_deref(), was_removed)?;
            if was_removed {
                let name = replica.name();
                self.trace.note(format_args!("{name} exits, as removed"));
                self.stop(id.machine);
                self.cluster.machines[id.machine].is_retired = true;
            }
        }
        Ok(())
    }

    /// Whether the operator has removed this server, or a rollback has undone its join on so many voters that it has no majority left.
    fn is_no_member(&self, status: &raft::Status, endpoints: &[Endpoint]) -> bool {
        let voters = Vec::from_iter(status.members.iter().filter(|member| member.voter));
        let statuses = endpoints.iter().map(|it| it.replica.node().status());
        let unaware = statuses.filter(|other| {
            voters.iter().any(|voter| voter.peer.id == other.id)
                && other.members.iter().all(|it| it.peer.id != status.id)
        });
        let unaware = unaware.count();
        let machines = self.cluster.machines.iter();
        let retired = machines
            .filter(|it| it.is_retired && voters.iter().any(|voter| voter.peer.id == it.peer.id));
        let has_no_majority = (unaware + retired.count()) * 2 >= voters.len();
        self.leaving.contains(&status.id)
            || (self.history.may_fork && unaware > 0 && has_no_majority)
    }

    fn observe_history(&mut self, Endpoint { id, replica }: &Endpoint) -> Result<Point, Violation> {
        let point = Point::from(&replica.view());
        let before = self.states.insert(*id, point).unwrap_or_default();
        if point != before {
            for link in new_events(&self.history, replica, point)? {
                real_history::check(&self.history, replica.name(), &link)?;
                self.history.insert(link);
            }
            committed_kept::check(&self.history, replica.name(), before, point)?;
        }
        Ok(point)
    }

    fn observe_disk(&mut self, endpoint: &Endpoint, point: Point) -> Result<(), Violation> {
        let replica = &endpoint.replica;
        let name = replica.name();
        let record = &mut self.cluster.machines[endpoint.id.machine].record;
        if record.fenced_at.is_none() && replica.fenced().is_some() {
            record.fenced_at = Some(point);
            self.trace.note(format_args!("{name} is fenced at {point}"));
        }
        let has_rollbacks = self.options.rollbacks != Rollbacks::None;
        if has_rollbacks && !record.may_be_imaged && replica.has_reached_floor() {
            let flushed = replica.store().flush();
            flushed.map_err(|error| keeps_running::failed_to(name, "flush", &error))?;
            record.may_be_imaged = true;
        }
        Ok(())
    }
}

/// The server's events up to `point` that are not in the record yet, oldest first.
fn new_events(history: &History, replica: &Replica, point: Point) -> Result<Vec<Link>, Violation> {
    let read = |revision| match replica.store().recorded_at(revision) {
        Ok(Some(event)) => Ok(event),
        Ok(None) => Err(committed_kept::unreadable(
            replica.name(),
            revision,
            &"it is missing",
        )),
        Err(error) => Err(committed_kept::unreadable(replica.name(), revision, &error)),
    };
    let mut links = Vec::new();
    let mut digest = point.digest;
    let mut revision = point.revision;
    while !history.is_known(digest) {
        let envelope = read(revision)?.envelope;
        let parent = match envelope.first - 1 {
            0 => Digest::default(),
            before => read(before)?.digest,
        };
        links.push(Link {
            origin: Origin {
                position: envelope.position,
                id: envelope.id,
                time: envelope.time,
            },
            point: Point {
                digest,
                revision,
                position: envelope.position,
            },
            parent,
        });
        digest = parent;
        revision = envelope.first - 1;
    }
    links.reverse();
    Ok(links)
}

fn describe(replica: &Replica) -> String {
    let raft = replica.node().status();
    let status = replica.status();
    let voters = raft.members.iter().filter(|member| member.voter);
    let voters = Vec::from_iter(voters.map(|member| member.peer.id));
    let index = |position: Option<raft::Position>| position.unwrap_or_default().index;
    let mut text = format!(
        "{} in term {}, voters {voters:?}, level {}, purged {}, last {}, committed {}, applied {}",
        status.role,
        Term(raft.term),
        replica.view().level,
        index(raft.purged),
        raft.last_log.unwrap_or_default(),
        index(raft.committed),
        Point::from(&replica.view()),
    );
    if let Some(fault) = &status.fault {
        text += &format!("\n{:15}fault: {fault}", "");
    }
    for warning in &status.warnings {
        text += &format!("\n{:15}warning: {warning}", "");
    }
    text
}
