//! The servers tell each other their flags and faults: at once after a change, and otherwise every few seconds.
//!
//! The leader then records the values that all voters give. It hands its leadership over if it is the one that cannot apply the settings.

use super::in_force::{InForce, Inner};
use super::recorder;
use super::report::{self, Report};
use apiserver::control_loop::{ControlLoop, RunsOn, Schedule};
use apiserver::registry::Registry;
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::View;
use replica::Replica;
use replica::peer_calls::{ask_peers, serve_peers};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Takes the caller's [`Report`] as JSON, and returns the callee's.
const METHOD: &str = "settings";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
/// Another reason, such as a full disk, may bring the leadership back.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(30);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Exchange {
    in_force: InForce,
    registry: Registry,
    last_round: Option<Round>,
    last_handover: Option<Instant>,
}

/// A round that every member has answered.
struct Round {
    at: Instant,
    own: Report,
    members: BTreeMap<String, bool>,
}

fn encode(report: &Report) -> Bytes {
    serde_json::to_vec(report).unwrap_or_default().into()
}

fn answer(own: &Inner, body: &[u8]) -> Bytes {
    if let Ok(theirs) = serde_json::from_slice::<Report>(body) {
        own.state().reports.insert(theirs.server.clone(), theirs);
    }
    encode(&own.report())
}

/// Each member's name, and whether it votes.
fn members(replica: &Replica) -> BTreeMap<String, bool> {
    let members = replica.node().status().members.into_iter();
    members.map(|it| (it.peer.name, it.voter)).collect()
}

/// Asks all other members now, and returns the names of those that did not answer. A server of release 0.6 never does.
pub(super) async fn round(replica: &Replica, in_force: &InForce) -> BTreeSet<String> {
    let (own, members) = (in_force.0.report(), members(replica));
    let answers = ask_peers(replica, METHOD, encode(&own)).await.into_iter();
    let decode = |(name, json): (String, Bytes)| Some((name, serde_json::from_slice(&json).ok()?));
    let reports = BTreeMap::from_iter(answers.filter_map(decode));

    let is_silent = |name: &&String| **name != own.server && !reports.contains_key(*name);
    let silent = members.keys().filter(is_silent).cloned().collect();
    let mut state = in_force.0.state();
    state.reports = reports;
    state.voters = members
        .into_iter()
        .filter_map(|(name, votes)| votes.then_some(name))
        .collect();
    silent
}

/// Fails unless all members answer and are alike in authentication, authorization, admission and audit.
pub(crate) async fn check_alike(replica: &Replica, in_force: &InForce) -> Result<(), String> {
    if let Some(silent) = round(replica, in_force).await.first() {
        return Err(format!(
            "{silent} did not report its settings (try again once it has started)"
        ));
    }

    let differences = report::differences(&in_force.reports(), |it| it.section.guards_requests());
    if differences.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}. The cluster records only the values that all servers share, so give each the same, and restart it",
        differences.join("; ")
    ))
}

impl InForce {
    /// Of this server and of those that have answered, by name.
    pub(super) fn reports(&self) -> Vec<Report> {
        let own = self.0.report();
        let mut reports = self.0.state().reports.clone();
        reports.insert(own.server.clone(), own);
        reports.into_values().collect()
    }
}

impl Exchange {
    /// Answers the other servers from now on.
    pub fn new(in_force: &InForce, registry: &Registry) -> Self {
        serve_peers(registry.replica(), METHOD, &in_force.0, answer);
        Self {
            in_force: in_force.clone(),
            registry: registry.clone(),
            last_round: None,
            last_handover: None,
        }
    }

    async fn round_if_due(&mut self) {
        let replica = self.registry.replica();
        let (own, members) = (self.in_force.0.report(), members(replica));
        let is_current =
            |it: &Round| it.own == own && it.members == members && it.at.elapsed() < ROUND_INTERVAL;
        if self.last_round.as_ref().is_some_and(is_current) {
            return;
        }

        let at = Instant::now();
        let is_complete = round(replica, &self.in_force).await.is_empty();
        self.last_round = is_complete.then_some(Round { at, own, members });
    }

    async fn hand_over_if_unfit(&mut self) {
        let is_recent = self
            .last_handover
            .is_some_and(|at| at.elapsed() < HANDOVER_INTERVAL);
        if is_recent || self.in_force.0.report().is_fit_to_lead() {
            return;
        }

        let (replica, reports) = (self.registry.replica(), self.in_force.reports());
        let Some(status) = replica.node().replication_status() else {
            return;
        };
        let is_fit = |name: &str| {
            reports
                .iter()
                .any(|it| it.server == name && it.is_fit_to_lead())
        };
        let mut others = status.members.iter();
        let Some(other) = others.find(|it| is_fit(&it.name) && status.may_lead(it.id).is_ok())
        else {
            return;
        };

        tracing::warn!(
            to = other.name,
            "transferring leadership, because this server cannot apply the cluster's settings"
        );
        self.last_handover = Some(Instant::now());
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        if let Err(error) = replica
            .transfer_leadership(status.leader, Some(other.id), deadline)
            .await
        {
            tracing::warn!(error, "failed to transfer leadership; retrying");
        }
    }
}

#[async_trait]
impl ControlLoop for Exchange {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "settings-exchange",
            runs_on: RunsOn::EveryServer,
            triggers: Vec::new(),
            min_interval: CHECK_INTERVAL / 4,
        }
    }

    async fn pass(&mut self, view: View, leads: bool) -> Duration {
        drop(view);
        self.round_if_due().await;
        if leads {
            recorder::record(&self.registry, &self.in_force).await;
            self.hand_over_if_unfit().await;
        }
        CHECK_INTERVAL
    }
}
