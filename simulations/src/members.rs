//! The membership workload: an operator grows the cluster to five servers, shrinks it to three and transfers leadership, under faults.
//! It makes one change at a time through the API of `reckon member`, and retries unanswered requests.
//!
//! A new server starts with an empty disk, a removed one never restarts, and no id is reused.

use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::workload::Answer;
use crate::workload::asks::Asks;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use server::config::Joined;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Between two things that it does.
const PAUSE_MS: (u64, u64) = (5_000, 40_000);
/// Before the first.
const FIRST: Duration = Duration::from_secs(25);

/// How often each was done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberCounts {
    pub added: u64,
    pub removed: u64,
    pub leader_transfers: u64,
}

pub struct Operator {
    rng: SimRng,
    asks: Asks,
    /// The fewest and the most servers that it makes of the cluster.
    sizes: (usize, usize),
    grows: bool,
    next: Instant,
    doing: Doing,
    pub counts: MemberCounts,
    /// id -> the server that it was given to.
    given: BTreeMap<u64, String>,
}

enum Doing {
    Nothing,
    Inviting {
        name: String,
        task: JoinHandle<Option<Joined>>,
    },
    Removing {
        index: usize,
        task: JoinHandle<bool>,
    },
    HandingOver(JoinHandle<bool>),
    /// It runs, and is to vote before anything else is done.
    Waiting(JoinHandle<bool>),
}

impl Operator {
    pub fn new(rng: SimRng, cluster: &SimCluster, sizes: (usize, usize)) -> Self {
        let names = cluster.names();
        Self {
            asks: Asks::new(rng.clone(), cluster),
            rng,
            sizes,
            grows: true,
            next: Instant::now() + FIRST,
            doing: Doing::Nothing,
            counts: MemberCounts::default(),
            given: (1..).zip(names).collect(),
        }
    }

    /// What is due now.
    pub async fn step(&mut self, cluster: &mut SimCluster) -> Result<(), Violation> {
        if !self.ended() {
            return Ok(());
        }
        match std::mem::replace(&mut self.doing, Doing::Nothing) {
            Doing::Nothing if Instant::now() < self.next => return Ok(()),
            Doing::Nothing => {
                self.doing = self.choose(cluster);
                return Ok(());
            }
            Doing::Inviting { name, task } => {
                if let Some(joined) = task.await.ok().flatten() {
                    self.let_in(cluster, name, joined).await?;
                    return Ok(());
                }
            }
            Doing::Waiting(task) => {
                if task.await.unwrap_or(false) {
                    self.counts.added += 1;
                }
            }
            Doing::Removing { index, task } => {
                if task.await.unwrap_or(false) {
                    tracing::info!(server = cluster.servers[index].name, "removed");
                    cluster.dismiss(index);
                    self.counts.removed += 1;
                }
            }
            Doing::HandingOver(task) => {
                if task.await.unwrap_or(false) {
                    self.counts.leader_transfers += 1;
                }
            }
        }
        let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
        self.next = Instant::now() + Duration::from_millis(pause);
        Ok(())
    }

    /// Does nothing new, and ends what is under way; true when nothing is.
    pub async fn rest(&mut self, cluster: &mut SimCluster) -> Result<bool, Violation> {
        self.next = Instant::now() + FIRST;
        self.step(cluster).await?;
        Ok(matches!(self.doing, Doing::Nothing))
    }

    fn ended(&self) -> bool {
        match &self.doing {
            Doing::Nothing => true,
            Doing::Inviting { task, .. } => task.is_finished(),
            Doing::Removing { task, .. } => task.is_finished(),
            Doing::HandingOver(task) | Doing::Waiting(task) => task.is_finished(),
        }
    }

    fn choose(&mut self, cluster: &SimCluster) -> Doing {
        let members: Vec<usize> = cluster.members().map(|(index, _)| index).collect();
        if members.len() <= self.sizes.0 {
            self.grows = true;
        } else if members.len() >= self.sizes.1 {
            self.grows = false;
        }
        let name_of = |index: &usize| cluster.servers[*index].name.clone();
        if self.rng.happens(250_000) {
            let to = self.rng.pick(&members).map(name_of);
            let to = to.filter(|_| self.rng.happens(500_000));
            return Doing::HandingOver(tokio::spawn(self.asks.clone().hand_over(to)));
        }
        if self.grows {
            // The name of one that is gone may come again, the id never does.
            let taken: BTreeSet<String> = members.iter().map(name_of).collect();
            let name = (1..)
                .map(|number| format!("server-{number}"))
                .find(|name| !taken.contains(name))
                .unwrap_or_default();
            tracing::info!(name, "adding a server");
            let task = tokio::spawn(self.asks.clone().invite(name.clone()));
            return Doing::Inviting { name, task };
        }
        let Some(index) = self.rng.pick(&members).copied() else {
            return Doing::Nothing;
        };
        let name = name_of(&index);
        tracing::info!(name, "removing a server");
        let task = tokio::spawn(self.asks.clone().remove(name));
        Doing::Removing { index, task }
    }

    async fn let_in(
        &mut self,
        cluster: &mut SimCluster,
        name: String,
        joined: Joined,
    ) -> Result<(), Violation> {
        if let Some(before) = self.given.insert(joined.id, name.clone()) {
            return Err(Violation::new(
                "unique member ids",
                format!(
                    "{name} was given id {}, which {before} had before",
                    joined.id
                ),
            ));
        }
        let index = cluster.engage(name.clone(), joined);
        cluster.start_at_last(index).await;
        self.doing = Doing::Waiting(tokio::spawn(self.asks.clone().votes(name)));
        Ok(())
    }
}

/// The operator's requests.
impl Asks {
    async fn invite(self, name: String) -> Option<Joined> {
        let body = json!({"name": name, "address": format!("{name}:6443"), "promote": true});
        let invited = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let add = (Method::POST, "/reckon/v1/members", body);
        self.until(OPERATOR, add, invited).await?;
        let joined = |answer| match answer {
            Answer::Done(place) => Some(Joined {
                id: place["id"].as_u64()?,
                cluster: place["cluster"].as_str()?.to_owned(),
            }),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let join = (Method::POST, "/reckon/v1/join", json!({}));
        self.until(&name, join, joined).await
    }

    async fn votes(self, name: String) -> bool {
        let votes = |answer| match answer {
            Answer::Done(list) => {
                let mut members = list["members"].as_array()?.iter();
                let there = members.any(|member| {
                    let votes = matches!(member["role"].as_str(), Some("voter" | "leader"));
                    member["name"] == name.as_str() && votes
                });
                there.then_some(())
            }
            Answer::Refused(..) | Answer::Unknown => None,
        };
        let list = (Method::GET, "/reckon/v1/members", Value::Null);
        self.until(OPERATOR, list, votes).await.is_some()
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

    /// Once: who leads by the time of a repetition is another question.
    async fn hand_over(self, to: Option<String>) -> bool {
        let body = to.map_or_else(|| json!({}), |to| json!({"to": to}));
        let path = "/reckon/v1/members/transfer-leader";
        let answer = self.once(OPERATOR, Method::POST, path, &body).await;
        tracing::debug!(%answer, "requested a leadership transfer");
        matches!(answer, Answer::Done(_))
    }
}

pub const OPERATOR: &str = "operator";
