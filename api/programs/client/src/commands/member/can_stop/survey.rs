//! What the leader and each voter answer, and whether a voter counts towards the majority that would remain.
//!
//! The servers' own reports are some seconds old, so they still count a server that has just stopped. Each voter is therefore asked too.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures::future::join_all;
use protocol::{Member, MemberList, MemberRole, Status};

use crate::rest::Client;
use crate::rest::probe::{Probe, probe};

pub(super) struct Survey {
    /// A majority has confirmed it.
    pub list: MemberList,
    /// Of the voters, by member id.
    pub probes: BTreeMap<u64, Result<Probe>>,
}

/// The texts are clauses that follow "because".
pub(super) enum Standing<'a> {
    Counts(&'a Status),
    Fails(String),
    Unverified(String),
}

pub(super) fn is_voter(member: &Member) -> bool {
    matches!(member.role, MemberRole::Leader | MemberRole::Voter)
}

impl Survey {
    pub async fn take(client: &Client, list: MemberList) -> Self {
        let voters = list.members.iter().filter(|it| is_voter(it));
        let calls = voters.map(|it| async move { (it.id, probe(client, it).await) });
        let probes = BTreeMap::from_iter(join_all(Vec::from_iter(calls)).await);
        Self { list, probes }
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.list.members.iter().filter(|it| is_voter(it))
    }

    /// The statuses that can be trusted. A server that is cut off or behind also gives one.
    pub fn current_statuses(&self) -> impl Iterator<Item = &Status> {
        let probes = self.probes.values().flatten();
        let current = probes.filter(|it| it.not_ready.is_none() && self.is_in_step(&it.status));
        current.map(|it| &it.status)
    }

    /// Whether a status has the leader and the voters of the list.
    fn is_in_step(&self, status: &Status) -> bool {
        let listed = BTreeSet::from_iter(self.voters().map(|it| it.id));
        let known = status.members.iter().filter(|it| it.voter);
        let known = BTreeSet::from_iter(known.map(|it| it.id));
        !status.majority_lost && status.leader == self.list.leader && known == listed
    }

    pub fn standing(&self, voter: &Member) -> Standing<'_> {
        let probe = self.probes.get(&voter.id);
        if matches!(probe, Some(Ok(it)) if it.status.fenced) {
            return Standing::Fails("it is fenced".to_owned());
        }
        let statuses = self.current_statuses();
        let mut obstacles = statuses.flat_map(|it| &it.resilience.not_counted);
        if let Some(obstacle) = obstacles.find(|it| it.name == voter.name) {
            return Standing::Fails(obstacle.message.clone());
        }
        if voter.answers != Some(true) {
            return Standing::Fails("it does not answer the leader".to_owned());
        }

        match probe {
            Some(Ok(probe)) => self.standing_by_own_answers(probe),
            Some(Err(error)) => {
                Standing::Unverified(format!("this command failed to check it: {error:#}"))
            }
            None => Standing::Unverified("this command has not checked it".to_owned()),
        }
    }

    fn standing_by_own_answers<'a>(&self, probe: &'a Probe) -> Standing<'a> {
        let status = &probe.status;
        if let Some(fault) = status.fault.as_ref().or(probe.not_ready.as_ref()) {
            return Standing::Fails(format!("it is not ready: {fault}"));
        }
        if status.scrub.damage.is_some() {
            return Standing::Fails("its stored data is damaged".to_owned());
        }
        if !self.is_in_step(status) {
            return Standing::Unverified(
                "it does not confirm the leader and the voters".to_owned(),
            );
        }
        Standing::Counts(status)
    }
}
