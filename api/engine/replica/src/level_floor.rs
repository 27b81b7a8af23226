//! The lowest format level at which a cluster runs. Nothing that writes needs to know a lower one.
//!
//! Older data is raised through the log, because the members' digests would differ if each server raised its own directory. Until that
//! event is applied, the server is not ready and holds its other proposals.

use crate::log_version::{self, Support};
use crate::{ProposeError, Replica};
use eventstore::Command;
use raft::Member;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The highest level of release 0.6, so the raise to it does not prevent a rollback.
pub const FLOOR: u32 = 10;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SURVEY_INTERVAL: Duration = Duration::from_millis(250);

/// A member whose release cannot read a log at the floor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} runs a release before 0.6, which supports format levels up to {level}, and this release needs level {FLOOR}. Upgrade every \
     server to 0.6 first, or stop all servers and then start them with this release"
)]
pub(crate) struct OlderMember {
    name: String,
    level: u32,
}

impl Replica {
    /// False before the bootstrap, and until older data has been raised. Tasks that write without [`Self::propose`] must wait for it.
    pub fn has_reached_floor(&self) -> bool {
        self.view().level >= FLOOR
    }

    /// Why this server has not reached the floor, if it has not.
    pub fn below_floor(&self) -> Option<String> {
        match self.view().level {
            FLOOR.. => None,
            0 => Some("this server has not applied the cluster's first event yet".to_owned()),
            level => Some(format!(
                "the format level is {level}, and rises to {FLOOR} once a majority of the servers runs"
            )),
        }
    }

    /// Waits until the floor is reached, unless the command is one that reaches it.
    pub(crate) async fn hold_below_floor(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        if matches!(
            command,
            Command::Bootstrap { .. } | Command::RaiseVersion { .. }
        ) {
            return Ok(());
        }

        while let Some(why) = self.below_floor() {
            if Instant::now() + POLL_INTERVAL > deadline {
                let why = format!("nothing was changed, because {why}");
                return Err(ProposeError::Unavailable(why));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Returns once the floor is reached. Every server proposes the raise, because a leader of 0.6 may never do so.
pub(crate) async fn reach(replica: &Replica) -> Result<(), OlderMember> {
    while replica.view().level == 0 {
        sleep(POLL_INTERVAL).await;
    }

    while !replica.has_reached_floor() {
        let members = log_version::survey(replica).await;
        // A proposal would wait for a leader, and the answers would be outdated by then.
        if may_raise(&members)? && replica.node().term_and_leader().is_some() {
            log_version::raise(replica, FLOOR).await;
        }
        sleep(SURVEY_INTERVAL).await;
    }
    Ok(())
}

/// Whether a majority of the voters supports the floor. A silent member does not prevent the raise, but an older one does.
fn may_raise(members: &[(Member, Option<Support>)]) -> Result<bool, OlderMember> {
    for (member, support) in members {
        if let Some(Support { level, .. }) = *support
            && level < FLOOR
        {
            let name = member.peer.name.clone();
            return Err(OlderMember { name, level });
        }
    }

    let voters = members.iter().filter(|(member, _)| member.voter);
    let answered = voters.clone().filter(|(_, support)| support.is_some());
    Ok(2 * answered.count() > voters.count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::Peer;

    fn member(number: u64, voter: bool, level: Option<u32>) -> (Member, Option<Support>) {
        let peer = Peer {
            id: number,
            name: format!("server-{number}"),
            address: String::new(),
        };
        let support = level.map(|level| Support {
            level,
            is_manual: true,
        });
        (Member { peer, voter }, support)
    }

    #[test]
    fn the_raise_needs_a_majority_of_the_voters_and_no_older_member() {
        const SILENT: Option<u32> = None;
        let (old, released, new) = (Some(9), Some(10), Some(11));
        // The voters' answers, the learners' answers, and the verdict or the older member.
        for (voters, learners, expected) in [
            (vec![new], vec![], Ok(true)),
            (vec![new], vec![SILENT], Ok(true)),
            (vec![new, released, SILENT], vec![], Ok(true)),
            (vec![new, SILENT], vec![], Ok(false)),
            (vec![new, SILENT, SILENT], vec![new, new], Ok(false)),
            (vec![], vec![], Ok(false)),
            (vec![new, new, old], vec![], Err("server-3")),
            (vec![new, old, SILENT], vec![], Err("server-2")),
            (vec![new], vec![old], Err("server-2")),
        ] {
            let answers = voters.iter().chain(&learners).zip(1..);
            let members = Vec::from_iter(
                answers
                    .map(|(level, number)| member(number, number <= voters.len() as u64, *level)),
            );

            let verdict = may_raise(&members).map_err(|older| older.name);
            let expected = expected.map_err(str::to_owned);
            assert_eq!(verdict, expected, "{voters:?} {learners:?}");
        }
    }
}
