//! Decides whether a server may be removed although no other has one of the keys that a recovery needs.

use archive::recovery_key::{Holders, NeededKey, Record};
use eventstore::View;
use raft::ReplicationStatus;
use replica::membership::record;

/// The keys that no reachable server has once a member is removed.
pub(super) struct KeyLoss {
    name: String,
    keys: Vec<NeededKey>,
    /// It still runs as a member, so it can hand the keys over.
    can_hand_over: bool,
}

impl KeyLoss {
    /// None: the removal costs no key.
    pub fn of(holders: &Holders, status: &ReplicationStatus, view: &View, id: u64) -> Option<Self> {
        let name = status.member(id)?.name.clone();
        let is_leaving = |id| record::get(view, id).is_some_and(|record| !record.is_wanted());
        let members = status.members.iter();
        let gone = members.filter(|member| member.id == id || is_leaving(member.id));
        let gone = Vec::from_iter(gone.map(|member| member.name.clone()));
        let answer = holders.reachable.get(&name);
        let recorded = Record::of(view).and_then(|mut record| record.bundles.remove(&name));
        let mut keys = holders.lacking_without(&gone);
        // A dead server without a bundle may have any key.
        if let Some(entry) = answer.or(recorded.as_ref()) {
            keys.retain(|key| key.is_in(entry));
        }
        let can_hand_over = answer.is_some() && !is_leaving(id);
        (!keys.is_empty()).then_some(Self {
            name,
            keys,
            can_hand_over,
        })
    }

    /// None: the server is dead or is being removed already, so a refusal would save nothing.
    pub fn refusal(&self) -> Option<String> {
        self.can_hand_over.then(|| {
            format!(
                "{} is the last reachable server that has {}. First add a server with 'reckon token create server', which hands the \
                 keys over, or run 'reckon backup restore-keys' on another server. To remove it anyway, use --force and keep its pki/",
                self.name,
                NeededKey::list(&self.keys)
            )
        })
    }

    pub fn warning(&self) -> String {
        format!(
            "no reachable server has {} now. Keep pki/ of {} until one has; 'reckon backup restore-keys' puts keys back from a backup",
            NeededKey::list(&self.keys),
            self.name
        )
    }
}
