//! The membership workload: an operator grows the cluster to five servers, shrinks it to three and transfers leadership, under faults.
//! It makes one change at a time through the API of `reckon member`, and retries unanswered requests.
//!
//! A new server starts with an empty disk, a removed one never restarts, and no id is reused.

use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::workload::Answer;
use crate::workload::requester::{OPERATOR, Requester};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use server::config::Joined;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The range of the pause between two changes.
const PAUSE_MS: (u64, u64) = (5_000, 40_000);
/// The delay before the first change.
const INITIAL_DELAY: Duration = Duration::from_secs(25);

/// The number of completed changes of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberCounts {
    pub added: u64,
    pub removed: u64,
    pub leader_transfers: u64,
}

/// Changes the cluster's membership, one step of a run at a time.
pub struct Operator {
    rng: SimRng,
    requester: Requester,
    /// The minimum and maximum number of servers.
    sizes: (usize, usize),
    removes_oldest: bool,
    growing: bool,
    next: Instant,
    state: State,
    pub counts: MemberCounts,
    /// Every member id assigned so far, with the name of its server.
    assigned_ids: BTreeMap<u64, String>,
}

enum State {
    Idle,
    Inviting {
        name: String,
        task: JoinHandle<Option<Joined>>,
    },
    Removing {
        index: usize,
        task: JoinHandle<bool>,
    },
    TransferringLeadership(JoinHandle<bool>),
    /// The new server is running, and must become a voter before the next change.
    AwaitingPromotion(JoinHandle<bool>),
}

impl Operator {
    pub fn new(
        rng: SimRng,
        cluster: &SimCluster,
        sizes: (usize, usize),
        removes_oldest: bool,
    ) -> Self {
        let names = cluster.names();
        Self {
            requester: Requester::new(rng.clone(), cluster),
            rng,
            sizes,
            removes_oldest,
            growing: true,
            next: Instant::now() + INITIAL_DELAY,
            state: State::Idle,
            counts: MemberCounts::default(),
            assigned_ids: (1..).zip(names).collect(),
        }
    }

    /// Advances the current change, or starts the next one if it is due.
    pub async fn step(&mut self, cluster: &mut SimCluster) -> Result<(), Violation> {
        if !self.task_finished() {
            return Ok(());
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle if Instant::now() < self.next => return Ok(()),
            State::Idle => {
                self.state = self.choose(cluster);
                return Ok(());
            }
            State::Inviting { name, task } => {
                if let Some(joined) = task.await.ok().flatten() {
                    self.start_joined(cluster, name, joined).await?;
                    return Ok(());
                }
            }
            State::AwaitingPromotion(task) => {
                if task.await.unwrap_or(false) {
                    self.counts.added += 1;
                }
            }
            State::Removing { index, task } => {
                if task.await.unwrap_or(false) {
                    tracing::info!(server = cluster.servers[index].name, "removed");
                    cluster.decommission(index);
                    self.counts.removed += 1;
                }
            }
            State::TransferringLeadership(task) => {
                if task.await.unwrap_or(false) {
                    self.counts.leader_transfers += 1;
                }
            }
        }
        let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
        self.next = Instant::now() + Duration::from_millis(pause);
        Ok(())
    }

    /// Advances the current change without starting another. Returns true when none is in progress.
    pub async fn drain(&mut self, cluster: &mut SimCluster) -> Result<bool, Violation> {
        self.next = Instant::now() + INITIAL_DELAY;
        self.step(cluster).await?;
        Ok(matches!(self.state, State::Idle))
    }

    fn task_finished(&self) -> bool {
        match &self.state {
            State::Idle => true,
            State::Inviting { task, .. } => task.is_finished(),
            State::Removing { task, .. } => task.is_finished(),
            State::TransferringLeadership(task) | State::AwaitingPromotion(task) => {
                task.is_finished()
            }
        }
    }

    fn choose(&mut self, cluster: &SimCluster) -> State {
        let members: Vec<usize> = cluster.members().map(|(index, _)| index).collect();
        if members.len() <= self.sizes.0 {
            self.growing = true;
        } else if members.len() >= self.sizes.1 {
            self.growing = false;
        }
        let name_of = |index: &usize| cluster.servers[*index].name.clone();
        if self.rng.happens(250_000) {
            let to = self.rng.pick(&members).map(name_of);
            let to = to.filter(|_| self.rng.happens(500_000));
            return State::TransferringLeadership(tokio::spawn(
                self.requester.clone().transfer_leadership(to),
            ));
        }
        if self.growing {
            // A removed server's name may be reused, but never its id.
            let taken: BTreeSet<String> = members.iter().map(name_of).collect();
            let name = (1..)
                .map(|number| format!("server-{number}"))
                .find(|name| !taken.contains(name))
                .unwrap_or_default();
            tracing::info!(name, "adding a server");
            let task = tokio::spawn(self.requester.clone().invite(name.clone()));
            return State::Inviting { name, task };
        }
        let removed = if self.removes_oldest {
            members.first()
        } else {
            self.rng.pick(&members)
        };
        let Some(index) = removed.copied() else {
            return State::Idle;
        };
        let name = name_of(&index);
        tracing::info!(name, "removing a server");
        let task = tokio::spawn(self.requester.clone().remove(name));
        State::Removing { index, task }
    }

    async fn start_joined(
        &mut self,
        cluster: &mut SimCluster,
        name: String,
        joined: Joined,
    ) -> Result<(), Violation> {
        if let Some(before) = self.assigned_ids.insert(joined.id, name.clone()) {
            return Err(Violation::new(
                "unique member ids",
                format!(
                    "{name} was given id {}, which {before} had before",
                    joined.id
                ),
            ));
        }
        let index = cluster.add_joined(name.clone(), joined);
        cluster.start_with_retries(index).await;
        self.state = State::AwaitingPromotion(tokio::spawn(
            self.requester.clone().wait_for_promotion(name),
        ));
        Ok(())
    }
}

/// The operator's requests.
impl Requester {
    async fn invite(self, name: String) -> Option<Joined> {
        let body = json!({"name": name, "address": format!("{name}:6443"), "promote": true});
        let invited = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let add = (Method::POST, "/reckon/v1/members", body);
        self.until(OPERATOR, add, invited).await?;
        let joined = |answer| match answer {
            Answer::Done(response) => Some(Joined {
                id: response["id"].as_u64()?,
                cluster: response["cluster"].as_str()?.to_owned(),
            }),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let join = (Method::POST, "/reckon/v1/join", json!({}));
        self.until(&name, join, joined).await
    }

    async fn wait_for_promotion(self, name: String) -> bool {
        let is_voter = |answer| match answer {
            Answer::Done(list) => {
                let mut members = list["members"].as_array()?.iter();
                let promoted = members.any(|member| {
                    let is_voter = matches!(member["role"].as_str(), Some("voter" | "leader"));
                    member["name"] == name.as_str() && is_voter
                });
                promoted.then_some(())
            }
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let list = (Method::GET, "/reckon/v1/members", Value::Null);
        self.until(OPERATOR, list, is_voter).await.is_some()
    }

    async fn remove(self, name: String) -> bool {
        let path = format!("/reckon/v1/members/{name}/remove");
        let removed = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::NOT_FOUND, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let remove = (Method::POST, path.as_str(), json!({}));
        self.until(OPERATOR, remove, removed).await.is_some()
    }

    /// Not retried, because the leader may have changed by the time of a retry.
    async fn transfer_leadership(self, to: Option<String>) -> bool {
        let body = to.map_or_else(|| json!({}), |to| json!({"to": to}));
        let path = "/reckon/v1/members/transfer-leader";
        let answer = self.once(OPERATOR, Method::POST, path, &body).await;
        tracing::debug!(%answer, "requested a leadership transfer");
        matches!(answer, Answer::Done(_))
    }
}
