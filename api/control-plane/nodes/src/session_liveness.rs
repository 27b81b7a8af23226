//! Session liveness. Heartbeats are not events: each server reports its live sessions to the leader, which proposes the loss of a session
//! that nobody has reported within the grace period.
//!
//! A new leader gives every session a fresh grace period. A server without a leader closes its sessions, so that agents reconnect in time.

use super::Hub;
use super::session::SESSION_TIMEOUT;
use eventstore::{Actor, Cause, Command, Intent, ProposalId, Text};
use replica::Draft;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The peers' method by which a server reports its live sessions.
pub const METHOD_SESSION_LIVENESS: &str = "vouch";

const REPORT_EVERY: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A server that has reached no leader for this long, or has lagged for lack of disk space, closes its sessions.
const NO_LEADER_MAX: Duration = Duration::from_secs(5);

/// When the leader last heard of each session. Meaningful in `term` alone.
#[derive(Default)]
pub(super) struct Liveness {
    term: u64,
    /// node -> (epoch, when it was last reported, or first seen by this leader)
    sessions: BTreeMap<Text, (u64, Instant)>,
}

impl Liveness {
    fn take(&mut self, node: Text, epoch: u64, now: Instant) {
        let known = self.sessions.entry(node).or_insert((epoch, now));
        if epoch >= known.0 {
            *known = (epoch, now);
        }
    }

    /// Of the open sessions, those that no server reported within the grace. One that this leader, in this term, sees for the first
    /// time has the whole grace before it: the server that opened it has had no time to report it.
    fn lost(
        &mut self,
        term: u64,
        now: Instant,
        grace: Duration,
        open: &BTreeMap<Text, u64>,
    ) -> Vec<(Text, u64)> {
        if self.term != term {
            self.term = term;
            self.sessions.values_mut().for_each(|(_, last)| *last = now);
        }
        self.sessions.retain(|node, _| open.contains_key(node));
        let mut lost = Vec::new();
        for (node, epoch) in open {
            let known = self.sessions.entry(node.clone()).or_insert((*epoch, now));
            if known.0 < *epoch {
                *known = (*epoch, now);
            }
            if now.duration_since(known.1) > grace {
                lost.push((node.clone(), *epoch));
            }
        }
        lost
    }
}

#[derive(Serialize, Deserialize)]
struct LivenessReport {
    /// The reporting server, by its id: another may have its name by now. None: it is of the release before.
    server: Option<u64>,
    sessions: Vec<(String, u64)>,
}

pub async fn run(hub: Hub) {
    let mut tick = interval(REPORT_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut heard_leader = Instant::now();
    loop {
        tick.tick().await;
        if hub.replica().fenced().is_some() {
            hub.close_all("this server is fenced");
        } else if hub.replica().node().low_disk_reason().is_none() && hub.report_liveness().await {
            heard_leader = Instant::now();
        } else if heard_leader.elapsed() > NO_LEADER_MAX {
            hub.close_all("the leader is unreachable or this server is lagging");
        }
        hub.close_ended();
        hub.expire_sessions().await;
    }
}

impl Hub {
    /// Tells the leader which sessions live here. False: no leader took it, or this server leads without a majority.
    async fn report_liveness(&self) -> bool {
        let sessions: Vec<_> = self
            .sessions()
            .iter()
            .filter(|(_, held)| held.heard.elapsed() < SESSION_TIMEOUT)
            .map(|(node, held)| (node.clone(), held.epoch))
            .collect();
        let status = self.replica().node().status();
        let Some(leader) = status.leader else {
            return false;
        };
        if leader.id == status.id {
            self.record_liveness(sessions);
            // An isolated leader keeps its role, while the majority elects another, which hears nothing of these sessions.
            let replication = self.replica().node().replication_status();
            return replication.is_some_and(|replication| replication.has_majority());
        }
        let report = LivenessReport {
            server: Some(status.id),
            sessions,
        };
        let Ok(body) = serde_json::to_vec(&report) else {
            return false;
        };
        self.replica()
            .node()
            .call(
                &leader,
                METHOD_SESSION_LIVENESS,
                body.into(),
                REPORT_TIMEOUT,
            )
            .await
            .is_ok()
    }

    /// Takes a peer's report. False: this server does not lead, or the peer is no member any more, and what it tells its agents is what was so when
    /// it left.
    pub fn receive_liveness(&self, body: &[u8]) -> Result<bool, serde_json::Error> {
        let report: LivenessReport = serde_json::from_slice(body)?;
        let status = self.replica().node().status();
        let is_member = |id: u64| status.members.iter().any(|member| member.peer.id == id);
        let taken = status.leads() && report.server.is_none_or(is_member);
        if taken {
            self.record_liveness(report.sessions);
        }
        Ok(taken)
    }

    fn record_liveness(&self, sessions: Vec<(String, u64)>) {
        let now = Instant::now();
        let mut liveness = self
            .0
            .liveness
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        for (node, epoch) in sessions {
            liveness.take(node.into(), epoch, now);
        }
    }

    /// Sessions that are over by the log, lost or fenced by a newer one: their agents must dial again.
    fn close_ended(&self) {
        let view = self.replica().view();
        for (node, held) in self.sessions().iter() {
            let open = view
                .session(node)
                .is_some_and(|session| session.epoch == held.epoch && session.lost.is_none());
            if !open {
                held.end.send_replace(true);
            }
        }
    }

    fn close_all(&self, why: &str) {
        let sessions = self.sessions();
        if !sessions.is_empty() {
            tracing::warn!(
                sessions = sessions.len(),
                "{why}; closing the agents' sessions so that they connect to another server"
            );
        }
        sessions.values().for_each(|held| {
            held.end.send_replace(true);
        });
    }

    /// On the leader: proposes the loss of each open session that no server reported within the grace.
    async fn expire_sessions(&self) {
        let status = self.replica().node().status();
        if !status.leads() {
            return;
        }
        let view = self.replica().view();
        if view.position.term != status.term {
            return;
        }
        if self.replica().disk_monitor().is_at_floor() {
            // Agents cannot open sessions meanwhile, so each gets the whole grace afterwards, as in a new term.
            let liveness = self.0.liveness.lock();
            liveness.unwrap_or_else(PoisonError::into_inner).term = 0;
            return;
        }
        let open = view
            .sessions()
            .filter(|(_, session)| session.lost.is_none())
            .map(|(node, session)| (node.clone(), session.epoch))
            .collect();
        let lost = self
            .0
            .liveness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .lost(status.term, Instant::now(), self.grace(), &open);
        let mut proposals = Vec::new();
        for (node, epoch) in lost {
            tracing::warn!(
                node = &*node,
                epoch,
                "agent session expired: no heartbeat within the grace period"
            );
            let draft = Draft {
                intent: Intent::Session,
                expectations: Vec::new(),
                command: Command::LoseSession { node, epoch },
            };
            proposals.push(eventstore::Proposal {
                id: ProposalId {
                    uuid: self.replica().ids().uuid(),
                    attempt: 0,
                },
                actor: Actor::Reconciler {
                    name: "sessions".into(),
                    term: status.term,
                },
                cause: Cause::new(epoch, 0),
                intent: draft.intent,
                first_sent: view.position.index,
                salt: self.replica().ids().salt(),
                expectations: draft.expectations,
                command: draft.command,
            });
        }
        if !proposals.is_empty() {
            // If leadership has moved, the next leader sees to it.
            let _ = self
                .replica()
                .queue()
                .append_all(proposals, status.term)
                .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(8);

    fn open(epoch: u64) -> BTreeMap<Text, u64> {
        BTreeMap::from([("node-1".into(), epoch)])
    }

    fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Simulation, seed 1: a session that was opened late in a term was lost the moment it was opened.
    #[test]
    fn a_session_that_was_just_opened_has_the_whole_grace() {
        let (mut liveness, start) = (Liveness::default(), Instant::now());
        assert_eq!(liveness.lost(1, start, GRACE, &BTreeMap::new()), []);
        assert_eq!(liveness.lost(1, start + s(60), GRACE, &open(5)), []);
        assert_eq!(liveness.lost(1, start + s(68), GRACE, &open(5)), []);
        assert_eq!(
            liveness.lost(1, start + s(69), GRACE, &open(5)),
            [("node-1".into(), 5)]
        );
        // Opened again: another session, another grace.
        assert_eq!(liveness.lost(1, start + s(69), GRACE, &open(6)), []);
    }

    #[test]
    fn reported_session_is_kept_and_a_new_leader_gives_fresh_grace() {
        let (mut liveness, start) = (Liveness::default(), Instant::now());
        assert_eq!(liveness.lost(1, start, GRACE, &open(5)), []);
        liveness.take("node-1".into(), 5, start + s(7));
        // Of an epoch that has passed.
        liveness.take("node-1".into(), 4, start + s(20));
        assert_eq!(liveness.lost(1, start + s(15), GRACE, &open(5)), []);
        assert_eq!(
            liveness.lost(1, start + s(16), GRACE, &open(5)),
            [("node-1".into(), 5)]
        );
        assert_eq!(liveness.lost(2, start + s(16), GRACE, &open(5)), []);
        assert_eq!(
            liveness.lost(2, start + s(25), GRACE, &open(5)),
            [("node-1".into(), 5)]
        );
    }
}
