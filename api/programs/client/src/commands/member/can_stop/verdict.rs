//! Decides from a survey whether the cluster can lose a server. It is pure.
//!
//! A yes needs both a majority of voters that this command has verified, and the verdict of the servers that `reckon status` prints.

use protocol::{Member, MemberRole, Status};

use super::report::{NotCounted, Reason, Report};
use super::survey::{Standing, Survey, is_voter};
use crate::commands::quorum::{Quorum, REDUNDANT_VOTERS};
use crate::commands::quorum_note::{self, WHY_UNKNOWN};

/// The voters other than the server that is to stop.
#[derive(Default)]
struct Remaining<'a> {
    counted: Vec<&'a Status>,
    not_counted: Vec<NotCounted>,
    /// How many of `not_counted` may be healthy.
    unverified: usize,
}

impl<'a> Remaining<'a> {
    fn without(survey: &'a Survey, target: &Member) -> Self {
        let mut remaining = Self::default();
        for voter in survey.voters().filter(|it| it.id != target.id) {
            let message = match survey.standing(voter) {
                Standing::Counts(status) => {
                    remaining.counted.push(status);
                    continue;
                }
                Standing::Fails(message) => message,
                Standing::Unverified(message) => {
                    remaining.unverified += 1;
                    message
                }
            };
            let name = voter.name.clone();
            remaining.not_counted.push(NotCounted { name, message });
        }
        remaining
    }

    fn names(&self) -> Vec<String> {
        self.counted.iter().map(|it| it.name.clone()).collect()
    }

    /// Whether one counted voter has links in both directions with enough others. The servers' verdict may rest on voters that are not ready.
    fn can_elect(&self, needed: usize) -> bool {
        self.counted.iter().any(|leader| {
            let voters = self.counted.iter();
            let linked = voters.filter(|it| reaches(leader, it) && reaches(it, leader));
            linked.count() >= needed
        })
    }
}

fn reaches(from: &Status, to: &Status) -> bool {
    let mut broken = from.resilience.broken_links.iter();
    !from.resilience.down.contains(&to.name)
        && !broken.any(|it| it.from == from.name && it.to == to.name)
}

fn majority_of(voters: usize) -> usize {
    voters / 2 + 1
}

/// A role of a later release counts as a change.
fn is_changing(member: &Member) -> bool {
    match member.role {
        MemberRole::Leader | MemberRole::Voter | MemberRole::Learner | MemberRole::Invited => false,
        MemberRole::Joining | MemberRole::Leaving | MemberRole::Other(_) => true,
    }
}

pub(super) fn judge(survey: &Survey, target: &Member) -> Report {
    // The list does not say whether a leaving member still votes.
    if let Some(member) = survey.list.members.iter().find(|it| is_changing(it)) {
        let message = format!("{} is {}", member.name, member.role);
        return Report::new(&target.name, Reason::MembershipChanging, message);
    }

    let remaining = Remaining::without(survey, target);
    let (reason, message) = decide(survey, target, &remaining);
    Report {
        counted: remaining.names(),
        not_counted: remaining.not_counted,
        ..Report::new(&target.name, reason, message)
    }
}

fn decide(survey: &Survey, target: &Member, remaining: &Remaining) -> (Reason, String) {
    if is_voter(target) && survey.list.members.len() < REDUNDANT_VOTERS {
        let message = "with fewer than three servers, the API is down while one restarts";
        return (Reason::TooFewServers, message.to_owned());
    }

    let voters = survey.voters().count();
    let (needed, counted) = (majority_of(voters), remaining.counted.len());
    let tally = format!("writes need {needed} of {voters} voters, and {counted} would remain");
    if counted + remaining.unverified < needed {
        return (Reason::NoMajorityRemains, tally);
    }
    if counted < needed {
        return (Reason::VotersUnverified, format!("{tally} for certain"));
    }
    if !remaining.can_elect(needed) {
        let message = "the other voters do not reach each other; 'reckon status' names the links";
        return (Reason::BrokenLinks, message.to_owned());
    }

    let objection = if is_voter(target) {
        objection_of_servers(survey, target)
    } else {
        // The list does not say whether the leader is going to promote a learner.
        let is_at_risk = target.answers == Some(true) && counted < majority_of(voters + 1);
        let message = "it is a learner, and writes would need it if it were promoted meanwhile";
        is_at_risk.then(|| (Reason::MayBePromoted, message.to_owned()))
    };
    objection.unwrap_or_else(|| {
        let names = quorum_note::list(&remaining.names(), "and");
        (Reason::MajorityRemains, format!("{tally} ({names})"))
    })
}

/// `None` only if the servers say that the cluster can lose this voter.
fn objection_of_servers(survey: &Survey, target: &Member) -> Option<(Reason, String)> {
    let quorum = Quorum::of(survey.current_statuses());
    match quorum.as_ref().and_then(Quorum::resilience) {
        Some(found) if found.can_lose.contains(&target.name) => None,
        Some(found) if found.cannot_lose.contains(&target.name) => {
            let message = "writes would stop; 'reckon status' has the cause";
            Some((Reason::WritesWouldStop, message.to_owned()))
        }
        _ => Some((Reason::NotReported, WHY_UNKNOWN.to_owned())),
    }
}
