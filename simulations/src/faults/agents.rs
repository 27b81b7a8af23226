//! Faults between the servers and their agents: a round that commits late, a herd of restarts, a pause, a throttled leader, a follower
//! that lags, and a live Node that is deleted.

use super::counts::FaultCounts;
use crate::agents::{self, Agents};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::workload::requester::{OPERATOR, Requester};
use http::Method;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, advance};

const DURATION_MS: (u64, u64) = (12_000, 40_000);
/// Below the time after which a round counts as hung.
const ROUND_DELAY_MS: (u64, u64) = (3_000, 8_000);
const PAUSE_MS: (u64, u64) = (9_000, 15_000);
const THROTTLED_WRITE_MS: (u64, u64) = (200, 600);
const LAGGING_APPLY: Duration = Duration::from_secs(7);

/// How a fault ends.
enum Ending {
    /// The silent agent returns with the next round, which has been decided without it.
    RestartWhenLost(u32),
    RestartAgent(u32),
    NormalSpeed,
}

pub struct AgentFaults {
    rng: SimRng,
    /// The chance per step that a fault begins, in parts per million.
    begin_ppm: u64,
    current: Option<(Ending, Instant)>,
}

impl AgentFaults {
    pub fn new(rng: SimRng, begin_ppm: u64) -> Self {
        Self {
            rng,
            begin_ppm,
            current: None,
        }
    }

    pub async fn step(
        &mut self,
        cluster: &SimCluster,
        agents: &mut Agents,
        counts: &mut FaultCounts,
    ) {
        match &self.current {
            Some((_, until)) if *until <= Instant::now() => self.end(cluster, agents),
            Some((Ending::RestartWhenLost(index), until)) if is_lost(cluster, *index) => {
                agents.restart(*index);
                self.current = Some((Ending::NormalSpeed, *until));
            }
            None if self.rng.happens(self.begin_ppm) => {
                let ending = self.begin(cluster, agents, counts).await;
                self.current = Some((ending, Instant::now() + self.draw(DURATION_MS)));
            }
            Some(_) | None => {}
        }
    }

    pub fn end(&mut self, cluster: &SimCluster, agents: &mut Agents) {
        let Some((ending, _)) = self.current.take() else {
            return;
        };
        if let Ending::RestartWhenLost(index) | Ending::RestartAgent(index) = ending {
            agents.restart(index);
        }

        for server in &cluster.servers {
            server.runtime.set_round_delay(Duration::ZERO);
            server.runtime.set_apply_delay(Duration::ZERO);
        }
    }

    async fn begin(
        &self,
        cluster: &SimCluster,
        agents: &mut Agents,
        counts: &mut FaultCounts,
    ) -> Ending {
        let index = self.rng.between(1, u64::from(agents.count())) as u32;
        let leader = cluster.leader();
        match self.rng.below(6) {
            0 => {
                tracing::info!(agent = index, "an agent is silent, and rounds commit late");
                let delay = self.draw(ROUND_DELAY_MS);
                cluster
                    .servers
                    .iter()
                    .for_each(|it| it.runtime.set_round_delay(delay));
                agents.stop(index);
                counts.rounds_delayed += 1;
                return Ending::RestartWhenLost(index);
            }
            1 => {
                tracing::info!("all agents restart");
                agents.restart_all();
                counts.agent_herds += 1;
            }
            2 => {
                tracing::info!("all agents restart, and the leader is throttled");
                if let Some(leader) = leader {
                    let delay = self.draw(THROTTLED_WRITE_MS);
                    cluster.servers[leader].runtime.set_apply_delay(delay);
                    cluster.servers[leader].runtime.set_round_delay(delay);
                    counts.leaders_throttled += 1;
                }
                agents.restart_all();
            }
            3 => {
                tracing::info!("the servers are paused");
                pause(cluster, agents, self.draw(PAUSE_MS)).await;
                counts.pauses += 1;
            }
            4 => {
                let followers = cluster.alive().filter(|(it, ..)| Some(*it) != leader);
                if let Some((_, follower, _)) = self.rng.pick(&Vec::from_iter(followers)) {
                    tracing::info!(server = follower.name, "a follower lags");
                    follower.runtime.set_apply_delay(LAGGING_APPLY);
                    counts.followers_lagged += 1;
                }
            }
            _ => {
                tracing::info!(agent = index, "a live Node is deleted");
                let requester = Requester::new(self.rng.clone(), cluster);
                let path = format!("/api/v1/nodes/{}", agents::name(index));
                tokio::spawn(async move {
                    requester
                        .once(OPERATOR, Method::DELETE, &path, &Value::Null)
                        .await
                });
                counts.nodes_deleted += 1;
                // A Node without a workload stays away until then.
                return Ending::RestartAgent(index);
            }
        }
        Ending::NormalSpeed
    }

    fn draw(&self, (min, max): (u64, u64)) -> Duration {
        Duration::from_millis(self.rng.between(min, max))
    }
}

/// Time jumps for every process, as in a paused virtual machine, and the agents find their connections closed.
pub(crate) async fn pause(cluster: &SimCluster, agents: &Agents, duration: Duration) {
    for index in 1..=agents.count() {
        cluster.net.break_connections(&agents::name(index));
    }
    advance(duration).await;
}

fn is_lost(cluster: &SimCluster, index: u32) -> bool {
    cluster.alive().any(|(_, _, parts)| {
        let view = parts.replica.view();
        let session = view.session(&agents::name(index));
        session.is_some_and(|session| session.lost.is_some())
    })
}
