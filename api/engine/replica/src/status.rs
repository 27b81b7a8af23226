//! The status and warnings of one server, for `reckon status`.

use crate::Replica;
use crate::disk_space::DiskUsage;
use eventstore::Time;
use raft::Role;
use serde::Serialize;
use std::sync::atomic::Ordering;

/// How long before a certificate expires the warning starts.
const CERTIFICATE_WARNING_S: i64 = 30 * 86_400;

#[derive(Clone, Debug, Serialize)]
pub struct Status {
    pub name: String,
    pub id: u64,
    pub leader: Option<String>,
    /// Without the term's id.
    pub term: u64,
    pub role: String,
    pub revision: u64,
    /// The last applied log index.
    pub applied: u64,
    pub digest: String,
    /// Calendar time at the last entry, RFC 3339.
    pub clock: String,
    /// The reason why the server is not serving, if any.
    pub fault: Option<String>,
    /// Whether the server is fenced because its history has diverged.
    pub fenced: bool,
    /// Problems that do not stop the server from serving.
    pub warnings: Vec<String>,
    pub members: Vec<MemberStatus>,
}

#[derive(Clone, Debug, Serialize)]
pub struct MemberStatus {
    pub id: u64,
    pub name: String,
    pub address: String,
    pub voter: bool,
    /// Whether the member has answered the leader recently; `None` if this server is not the leader.
    pub answers: Option<bool>,
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Learner => "learner",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
        Role::Stopped => "stopped",
    }
}

fn expiry_warning(name: &str, expiry_s: i64, now_s: i64) -> Option<String> {
    let expiry = Time::from_s(expiry_s);
    (expiry_s.saturating_sub(now_s) < CERTIFICATE_WARNING_S).then(|| {
        format!(
            "{name}'s certificate expires at {expiry}; after that, clients and other servers cannot connect to it. Its log says why a renewal failed. Replace a certificate given with --cert yourself; no restart is needed"
        )
    })
}

impl Replica {
    /// How often this server's Raft log was synced since the server started.
    pub fn log_syncs(&self) -> u64 {
        self.node().log_statistics().wal_syncs
    }

    /// Records when the serving certificate expires, in Unix seconds.
    pub fn set_certificate_expiry(&self, at_s: i64) {
        self.0.certificate_expiry_s.store(at_s, Ordering::Relaxed);
    }

    /// A warning if the serving certificate expires soon. It uses the wall clock, as certificate validation does.
    pub fn certificate_warning(&self) -> Option<String> {
        let expiry_s = self.0.certificate_expiry_s.load(Ordering::Relaxed);
        let now_s = self.seams().clock.wall_ms() as i64 / 1_000;
        expiry_warning(self.name(), expiry_s, now_s)
    }

    fn warnings(&self) -> Vec<String> {
        let low_space = self
            .disk_monitor()
            .own()
            .filter(DiskUsage::is_below_reserve);
        let low_space = low_space.map(|low_space| {
            format!("{low_space}: free disk space, or keep less history (reckon retention set). User writes are rejected while the leader or a majority of the servers is low on disk space")
        });
        let offset = self.clock_warning();
        let unpruned = self.pruning().failing();
        let unpruned = unpruned.map(|(since_s, error)| {
            format!("history compaction has been failing for {since_s} s, so disk space is not reclaimed; retrying: {error}")
        });
        let lags = self.node().low_disk_reason();
        let lags = lags.map(|why| {
            let name = self.name();
            format!(
                "{name} is lagging behind the other servers: {why}. It catches up once disk space is available"
            )
        });
        let worst = self
            .damage_warning()
            .into_iter()
            .chain(lags)
            .chain(low_space);
        let controllers = self
            .controllers()
            .fault()
            .map(|it| it.describe(self.name()));
        let worst = worst
            .chain(self.diverges())
            .chain(self.held_back_warning())
            .chain(self.stuck_warnings())
            .chain(self.rollback_warning())
            .chain(controllers)
            .chain(self.notices().current());
        let warnings = worst.chain(self.certificate_warning()).chain(offset);
        warnings.chain(unpruned).collect()
    }

    pub fn status(&self) -> Status {
        let raft = self.node().status();
        let (view, fenced) = (self.view(), self.fenced());
        let replication_status = self.node().replication_status();
        let answers = |id| Some(replication_status.as_ref()?.member(id)?.answers);
        Status {
            name: self.name().to_owned(),
            id: raft.id,
            leader: raft.leader.map(|leader| leader.name),
            term: raft::term_number(raft.term),
            role: role(raft.role).to_owned(),
            revision: view.revision,
            applied: view.position.index,
            digest: view.digest.to_string(),
            clock: view.time().milli(),
            fault: raft.failed.or(self.refusal().as_deref().map(str::to_owned)),
            fenced: fenced.is_some(),
            warnings: self.warnings(),
            members: raft
                .members
                .into_iter()
                .map(|member| MemberStatus {
                    id: member.peer.id,
                    answers: answers(member.peer.id),
                    name: member.peer.name,
                    address: member.peer.address,
                    voter: member.voter,
                })
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_warning_starts_30_days_before_expiry() {
        let expiry_s = 1_800_000_000;
        for (left_s, warns) in [
            (3_650 * 86_400, false),
            (30 * 86_400, false),
            (30 * 86_400 - 1, true),
            (-1, true),
        ] {
            let warning = expiry_warning("server-1", expiry_s, expiry_s - left_s);
            let begins = "server-1's certificate expires at 2027-01-15T08:00:00Z; ";
            let right = warning.as_ref().map(|warning| warning.starts_with(begins));
            assert_eq!(right, warns.then_some(true), "{left_s}: {warning:?}");
        }
    }
}
