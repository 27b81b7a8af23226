//! Session liveness. Heartbeats are not events: each server reports its live sessions to the leader, which proposes the loss of a session
//! that nobody has reported within the grace period.
//!
//! A new leader gives every session a fresh grace period. A server that is stale or has no leader closes its sessions, so that
//! agents reconnect in time. A server's own delay is not a node's silence: a Hello that waits vouches, and a stall of the loop does not count.

use super::Hub;
use super::opening::PendingHello;
use super::session::SESSION_TIMEOUT;
use eventstore::{Actor, Cause, Command, Intent, ProposalId, Text};
use replica::Draft;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The peers' method by which a server reports its live sessions.
pub const METHOD_SESSION_LIVENESS: &str = "vouch";

const REPORT_EVERY: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A server that has reached no leader for this long, or has lagged for lack of disk space, closes its sessions.
const NO_LEADER_MAX: Duration = Duration::from_secs(5);

/// The most that one pass of the loop counts for. The rest is a stall of this server, in which it could hear nobody.
const MAX_COUNTED_PASS: Duration = REPORT_EVERY.saturating_add(REPORT_TIMEOUT);

/// When the leader last heard of each session, in counted time. Meaningful in `term` alone.
#[derive(Default)]
pub(super) struct Liveness {
    term: u64,
    last_pass: Option<Instant>,
    /// The time that has passed without stalls.
    counted: Duration,
    sessions: BTreeMap<Text, Heard>,
}

struct Heard {
    epoch: u64,
    /// When it was last reported, or first seen by this leader.
    at: Duration,
}

impl Liveness {
    fn record(&mut self, report: LivenessReport) {
        let at = self.counted;
        for (node, epoch) in report.sessions {
            let known = self.sessions.entry(node.into());
            let known = known.or_insert(Heard { epoch, at });
            if epoch >= known.epoch {
                *known = Heard { epoch, at };
            }
        }

        // A Hello has no epoch yet, so it vouches for whichever session is open.
        for node in report.opening {
            if let Some(known) = self.sessions.get_mut(node.as_str()) {
                known.at = at;
            }
        }
    }

    fn count_pass(&mut self, now: Instant) {
        let since = self.last_pass.map_or_default(|last| now - last);
        self.counted += since.min(MAX_COUNTED_PASS);
        self.last_pass = Some(now);
    }

    /// Of the open sessions, those that no server reported within the grace. One that this leader, in this term, sees for the first
    /// time has the whole grace before it: the server that opened it has had no time to report it.
    fn lost(&mut self, term: u64, grace: Duration, open: &BTreeMap<Text, u64>) -> Vec<(Text, u64)> {
        let at = self.counted;
        if self.term != term {
            self.term = term;
            self.sessions.values_mut().for_each(|known| known.at = at);
        }
        self.sessions.retain(|node, _| open.contains_key(node));

        let mut lost = Vec::new();
        for (node, &epoch) in open {
            let known = self.sessions.entry(node.clone());
            let known = known.or_insert(Heard { epoch, at });
            if known.epoch < epoch {
                *known = Heard { epoch, at };
            }
            if at - known.at > grace {
                lost.push((node.clone(), epoch));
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
    /// The nodes whose sessions are being opened.
    #[serde(default)]
    opening: Vec<String>,
}

pub async fn run(hub: Hub) {
    let mut tick = interval(REPORT_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut heard_leader = Instant::now();
    loop {
        tick.tick().await;
        hub.liveness().count_pass(Instant::now());
        let opening = hub.opening_nodes();

        if hub.replica().fenced().is_some() {
            hub.close_all("this server is fenced");
        } else if hub.replica().node().low_disk_reason().is_none()
            && hub.report_liveness(opening).await
        {
            heard_leader = Instant::now();
        } else if heard_leader.elapsed() > NO_LEADER_MAX {
            hub.close_all("the leader is unreachable or this server is lagging");
        }
        if let Some(staleness) = hub.replica().staleness() {
            hub.close_all(&staleness.to_string());
        }
        hub.close_ended();
        hub.expire_sessions().await;
    }
}

impl Hub {
    /// Tells the leader which sessions live here. False: no leader took it, or this server leads without a majority.
    async fn report_liveness(&self, opening: Vec<String>) -> bool {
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
        let report = LivenessReport {
            server: Some(status.id),
            sessions,
            opening,
        };
        if leader.id == status.id {
            self.liveness().record(report);
            // An isolated leader keeps its role, while the majority elects another, which hears nothing of these sessions.
            let replication = self.replica().node().replication_status();
            return replication.is_some_and(|replication| replication.has_majority());
        }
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
            self.liveness().record(report);
        }
        Ok(taken)
    }

    fn liveness(&self) -> MutexGuard<'_, Liveness> {
        let liveness = self.0.liveness.lock();
        liveness.unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn vouch_for(&self, hello: &Arc<PendingHello>) {
        let pending = self.0.pending_hellos.lock();
        let mut pending = pending.unwrap_or_else(PoisonError::into_inner);
        pending.push(Arc::downgrade(hello));
    }

    /// The nodes whose Hellos have waited for less than one grace.
    fn opening_nodes(&self) -> Vec<String> {
        let pending = self.0.pending_hellos.lock();
        let mut pending = pending.unwrap_or_else(PoisonError::into_inner);
        let grace = self.grace();
        pending.retain(|it| it.upgrade().is_some_and(|it| it.arrived.elapsed() < grace));

        let hellos = pending.iter().filter_map(Weak::upgrade);
        hellos.map(|hello| hello.node.clone()).collect()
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
            self.liveness().term = 0;
            return;
        }
        let open = view
            .sessions()
            .filter(|(_, session)| session.lost.is_none())
            .map(|(node, session)| (node.clone(), session.epoch))
            .collect();
        let lost = self.liveness().lost(status.term, self.grace(), &open);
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

    /// A leader with one node.
    struct Leader {
        liveness: Liveness,
        now: Instant,
        term: u64,
        epoch: u64,
    }

    impl Leader {
        fn new() -> Self {
            let mut leader = Self {
                liveness: Liveness::default(),
                now: Instant::now(),
                term: 1,
                epoch: 5,
            };
            assert!(!leader.is_lost_after(1, 0));
            leader
        }

        /// Runs `passes` passes of the loop, each of which takes `seconds`.
        fn is_lost_after(&mut self, passes: u32, seconds: u64) -> bool {
            let open = BTreeMap::from([("node-1".into(), self.epoch)]);
            let mut lost = Vec::new();
            for _ in 0..passes {
                self.now += Duration::from_secs(seconds);
                self.liveness.count_pass(self.now);
                lost = self.liveness.lost(self.term, GRACE, &open);
            }
            !lost.is_empty()
        }

        fn hear(&mut self, epoch: Option<u64>) {
            let node = || "node-1".to_owned();
            self.liveness.record(LivenessReport {
                server: None,
                sessions: Vec::from_iter(epoch.map(|epoch| (node(), epoch))),
                opening: Vec::from_iter(epoch.is_none().then(node)),
            });
        }
    }

    #[test]
    fn a_new_session_and_a_new_term_each_give_the_whole_grace() {
        let mut leader = Leader::new();
        assert!(!leader.is_lost_after(8, 1));
        assert!(leader.is_lost_after(1, 1));

        leader.epoch = 6;
        assert!(!leader.is_lost_after(9, 1));
        assert!(leader.is_lost_after(1, 1));

        leader.term = 2;
        assert!(!leader.is_lost_after(9, 1));
        assert!(leader.is_lost_after(1, 1));
    }

    #[test]
    fn the_open_session_and_a_hello_vouch_but_an_earlier_session_does_not() {
        for (epoch, is_lost) in [(Some(5), false), (None, false), (Some(4), true)] {
            let mut leader = Leader::new();
            leader.is_lost_after(7, 1);
            leader.hear(epoch);
            assert_eq!(leader.is_lost_after(8, 1), is_lost, "{epoch:?}");
            assert!(leader.is_lost_after(1, 1));
        }
    }

    #[test]
    fn a_stall_does_not_count_but_lasting_overload_still_loses_a_silent_node() {
        let mut leader = Leader::new();
        assert!(!leader.is_lost_after(1, 600));
        assert!(!leader.is_lost_after(3, 30));
        assert!(leader.is_lost_after(1, 30));
    }
}
