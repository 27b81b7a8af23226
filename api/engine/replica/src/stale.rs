//! The one signal by which watches, `follow` and agents' sessions leave a stale server: one that has been cut off, or far behind a leader
//! that it hears, for about 10 s. `majority` feeds it with the result of each of its reads.

use crate::Replica;
use raft::ReadError;
use std::future::pending;
use std::time::Duration;

/// A read fails after 5 s. Reads are counted instead of seconds, so that a pause of this process is one failure however long it lasts.
const FAILED_READS: u32 = 2;
/// A server that has lagged needs this many prompt reads in a row, so that it does not flap while it catches up.
const PROMPT_READS: u32 = 5;
const PROMPT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Staleness {
    #[error("this server reaches no majority of the servers")]
    CutOff,
    #[error("this server is far behind the leader")]
    Behind,
}

/// A server's place in the cluster when a read ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The only voter, or a leader with a majority. No other server is ahead of it, however slow it is.
    Authoritative,
    Dependent,
}

#[derive(Default)]
pub(crate) struct Detector {
    staleness: Option<Staleness>,
    failed_reads: u32,
    prompt_reads: u32,
}

impl Detector {
    pub fn observe(
        &mut self,
        standing: Standing,
        read: Result<Duration, &ReadError>,
    ) -> Option<Staleness> {
        match (standing, read) {
            (Standing::Authoritative, _) => *self = Self::default(),
            (_, Err(ReadError::NoLeader(_))) => self.count_failure(Staleness::CutOff),
            (_, Err(ReadError::Behind { .. })) => self.count_failure(Staleness::Behind),
            (_, Err(ReadError::Full | ReadError::Stopped)) => {}
            (_, Ok(took)) => self.count_success(took),
        }
        self.staleness
    }

    fn count_failure(&mut self, cause: Staleness) {
        self.prompt_reads = 0;
        self.failed_reads += 1;
        if self.staleness.is_some() || self.failed_reads >= FAILED_READS {
            self.staleness = Some(cause);
        }
    }

    fn count_success(&mut self, took: Duration) {
        self.failed_reads = 0;
        self.prompt_reads = if took < PROMPT {
            self.prompt_reads.saturating_add(1)
        } else {
            0
        };
        if self.staleness == Some(Staleness::CutOff) || self.prompt_reads >= PROMPT_READS {
            self.staleness = None;
        }
    }
}

impl Replica {
    /// Why this server must hold no watch and no session.
    pub fn staleness(&self) -> Option<Staleness> {
        *self.0.staleness.borrow()
    }

    /// Resolves once this server is stale.
    pub async fn stale(&self) {
        let mut staleness = self.0.staleness.subscribe();
        if staleness.wait_for(Option::is_some).await.is_err() {
            pending().await
        }
    }

    pub(crate) fn standing(&self) -> Standing {
        let status = self.node().status();
        let voters = status.members.iter().filter(|member| member.voter);
        let is_alone = voters.map(|member| member.peer.id).eq([status.id]);
        let replication = self.node().replication_status();
        if is_alone || replication.is_some_and(|it| it.has_majority()) {
            Standing::Authoritative
        } else {
            Standing::Dependent
        }
    }

    pub(crate) fn set_staleness(&self, staleness: Option<Staleness>) {
        if self.staleness() == staleness {
            return;
        }
        match staleness {
            Some(cause) => {
                tracing::warn!(%cause, "this server is stale; ending its watches and its agents' sessions")
            }
            None => tracing::info!("this server has caught up; accepting watches and agents again"),
        }
        self.0.staleness.send_replace(staleness);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads are `.` prompt, `s` slow, `b` behind and `n` without a leader. States are `-` healthy, `B` behind and `C` cut off.
    fn states(standing: Standing, reads: &str) -> String {
        let behind = ReadError::Behind { index: 1 };
        let no_leader = ReadError::NoLeader(String::new());
        let mut detector = Detector::default();

        let state = |read| {
            let read = match read {
                '.' => Ok(Duration::ZERO),
                's' => Ok(Duration::from_secs(4)),
                'b' => Err(&behind),
                _ => Err(&no_leader),
            };
            match detector.observe(standing, read) {
                None => '-',
                Some(Staleness::Behind) => 'B',
                Some(Staleness::CutOff) => 'C',
            }
        };
        reads.chars().map(state).collect()
    }

    #[test]
    fn a_server_is_stale_after_two_failed_reads_and_does_not_flap() {
        for (standing, reads, expected) in [
            (Standing::Dependent, "n.b.ssss", "--------"),
            (Standing::Dependent, "nnns", "-CC-"),
            (Standing::Dependent, "nb.....", "-BBBBB-"),
            (Standing::Dependent, "bb...b..s.....", "-BBBBBBBBBBBB-"),
            (Standing::Authoritative, "nnnbbb", "------"),
        ] {
            assert_eq!(states(standing, reads), expected, "{standing:?} {reads}");
        }
    }
}
