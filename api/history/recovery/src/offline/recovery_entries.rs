//! The log entries with which a recovered cluster continues.
//!
//! The lost servers may have issued revisions that this one never saw. A `restored` event skips them, so that no client sees one revision with
//! two meanings. From then on the cluster has a new id and its own archive. Its objects are those that a recovery from a backup gives. Agents
//! recognise the unchanged first half of the id, and their sessions are reopened with new epochs.

use std::collections::BTreeMap;

use super::{OfflineError, RecoveryOptions};
use crate::local_proposal::{new_id, operator_actor, random};
use crate::new_cluster::{handover, plan};
use apiserver::secrets::{SECRETS, records};
use archive::lineage::{self, Predecessor};
use archive::secret_keys::SecretKeys;
use bytes::Bytes;
use eventstore::{
    Cause, Change, Command, Entry, Intent, Key, Outcome, Position, Proposal, ProposalId, Salt,
    State, Time, View, encode,
};
use replica::level_floor::FLOOR;
use replica::log_version;
use replica::membership::record::{self, Record, Wanted};
use replica::membership::stored;
use seams::{Clock, Entropy};
use uuid::Uuid;

/// Changes in one event.
const MAX_CHANGES: usize = 900;

/// What follows the entry that says who the members are.
pub(super) struct RecoveryEntries {
    pub entries: Vec<Bytes>,
    /// The last of those that are passed over: the new cluster's first event.
    pub revision: u64,
    /// How many are passed over.
    pub gap: u64,
    pub level: u32,
    pub retained_volumes: Vec<String>,
    pub awaited_nodes: Vec<String>,
}

/// `state`: with all of the log. `at`: where the members' entry stands. None: the cluster was never founded, and will be.
pub(super) fn recovery_entries(
    state: State,
    at: Position,
    (asked, servers): (&RecoveryOptions, BTreeMap<String, String>),
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<Option<RecoveryEntries>, OfflineError> {
    let before = state.view().clone();
    if before.level == 0 {
        return Ok(None);
    }
    let mut writer = Writer {
        now: replica::clock::after_stop(&before, Time::from_ms(clock.wall_ms() as i64)),
        state,
        at,
        user: &asked.user,
        entropy,
        id: new_id(entropy),
        cause: 0,
        entries: Vec::new(),
    };
    if before.level < FLOOR {
        let raise = log_version::draft(FLOOR);
        writer.take(raise.intent, raise.command)?;
    }
    let ends = writer.state.view().revision;
    let restored = Command::Restored {
        cluster: after(before.cluster, entropy),
        gap: asked.gap,
        at: before.revision,
    };
    let at = before.revision;
    writer.take(Intent::Restore { at }, restored)?;
    let begins = writer.cause;
    for (node, session) in before.sessions() {
        // One that was lost matters where the node is still waited for.
        if session.lost.is_none() || before.get(&Key::node_object(node.clone())).is_some() {
            let (node, server) = (node.clone(), session.server.clone());
            writer.cause = begins;
            writer.take(Intent::Session, Command::OpenSession { node, server })?;
        }
    }
    writer.cause = begins;
    for changes in without_lost_secrets(&before, &asked.secrets)?.chunks(MAX_CHANGES) {
        writer.take(Intent::Restore { at }, Command::Objects(changes.to_vec()))?;
    }
    let planned = plan::from_disk(writer.state.view());
    let (changes, notes) = planned.map_err(|error| OfflineError::Refused(error.to_string()))?;
    // One each, because an object may be large.
    for change in changes
        .into_iter()
        .chain(handover::records(&before, writer.state.view(), false))
    {
        writer.take(Intent::Restore { at }, Command::Objects(vec![change]))?;
    }
    let (now, mut lineage) = (writer.state.view(), lineage::read(&before));
    if !lineage.is_drill {
        lineage.predecessor = Some(Predecessor {
            cluster: before.cluster,
            successor: now.cluster,
            replaced_ms: now.time().ms(),
            servers,
        });
        writer.take(
            Intent::Restore { at },
            Command::Objects(vec![lineage.change()]),
        )?;
    }
    // The token of an invitation is a join token too.
    for invited in record::all(&before) {
        if invited.is_wanted() && invited.joined.is_none() {
            let gone = Record {
                wanted: Wanted::Gone,
                ..invited
            };
            let draft = record::draft(&before, Intent::Restore { at }, &gone, &[]);
            writer.take(draft.intent, draft.command)?;
        }
    }
    Ok(Some(RecoveryEntries {
        awaited_nodes: handover::awaited_nodes(writer.state.view()),
        level: writer.state.view().level,
        entries: writer.entries,
        revision: begins,
        gap: begins - ends,
        retained_volumes: notes.retained_volumes,
    }))
}

/// Removes the Secrets that cannot be decrypted. Without a keyring, the cluster starts over with new keys.
fn without_lost_secrets(view: &View, keys: &SecretKeys) -> Result<Vec<Change>, OfflineError> {
    let lost = keys.unreadable(&keys.secrets(view), view.list(SECRETS, None));
    let removals = lost.map_err(OfflineError::Refused)?.into_iter();
    let state = records::State::of(view);
    let is_usable = matches!((state, &keys.keyring), (records::State::On(active), Some(keyring)) if keyring.has(active.generation));
    let restart = SecretKeys::default()
        .state_change(view)
        .filter(|_| !is_usable);
    Ok(removals.map(stored::remove).chain(restart).collect())
}

/// An id of its own, in which agents know the cluster that they belong to ([`agent_protocol::has_nodes_of`]).
fn after(cluster: Uuid, entropy: &dyn Entropy) -> Uuid {
    let mut bytes = new_id(entropy).uuid.into_bytes();
    bytes[..8].copy_from_slice(&cluster.as_bytes()[..8]);
    Uuid::from_bytes(bytes)
}

/// Writes entries for a log that is not written yet, and folds them, so that what the server will make of them is known.
struct Writer<'a> {
    state: State,
    /// Of the last entry.
    at: Position,
    now: Time,
    user: &'a str,
    entropy: &'a dyn Entropy,
    /// Of all its events; each is an attempt of its own.
    id: ProposalId,
    /// The event that the next one follows from; 0: there is none.
    cause: u64,
    entries: Vec<Bytes>,
}

impl Writer<'_> {
    fn take(&mut self, intent: Intent, command: Command) -> Result<(), OfflineError> {
        let proposal = Proposal {
            id: self.id,
            actor: operator_actor(self.user),
            cause: Cause::new(self.cause, 0),
            intent,
            first_sent: self.state.view().position.index,
            salt: Salt(random(self.entropy)),
            expectations: Vec::new(),
            command,
        };
        let entry = Entry {
            clock: self.now,
            proposals: vec![proposal],
        };
        self.at.index += 1;
        let applied = self.state.apply(self.at, &entry);
        match applied.outcomes.first() {
            Some((_, Outcome::Accepted { last, .. })) => {
                self.id.attempt += 1;
                self.cause = *last;
                self.entries.push(encode(&entry).into());
                Ok(())
            }
            Some((_, Outcome::Rejected(why))) => Err(OfflineError::Refused(why.to_string())),
            None => Err(OfflineError::Refused(
                "applying the recovery produced no outcome".to_owned(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_entry::entry;
    use agent_protocol::has_nodes_of;
    use eventstore::EventKind;
    use eventstore_disk::{Store, StoreConfig};
    use raft_storage::FileDirectory;
    use seams::{SystemClock, SystemEntropy};
    use std::assert_matches;
    use std::sync::Arc;

    fn founding(level: u32) -> Vec<Entry> {
        let command = Command::Bootstrap {
            cluster: Uuid::from_u128(7 << 64),
            level,
        };
        let nodes = ["there", "lost"].map(|node| Command::OpenSession {
            node: node.into(),
            server: "server-2".into(),
        });
        let lost = Command::LoseSession {
            node: "lost".into(),
            epoch: 3,
        };
        let acts = [command].into_iter().chain(nodes).chain([lost]);
        (1..)
            .zip(acts)
            .map(|(index, command)| entry(index, command))
            .collect()
    }

    fn founded(level: u32) -> State {
        let mut state = State::default();
        for (index, entry) in (1..).zip(founding(level)) {
            state.apply(Position { term: 1, index }, &entry);
        }
        assert_eq!(state.view().revision, 4);
        state
    }

    #[test]
    fn it_goes_on_far_above_with_the_same_nodes() {
        let asked = RecoveryOptions {
            gap: 1_000,
            even_if_fenced: false,
            accepts_unreadable: false,
            at: None,
            user: "operator".to_owned(),
            secrets: SecretKeys::default(),
        };
        let at = Position { term: 2, index: 5 };
        let make = |state, asked| {
            recovery_entries(
                state,
                at,
                (asked, BTreeMap::new()),
                &SystemClock,
                &SystemEntropy,
            )
        };
        assert!(make(State::default(), &asked).unwrap().is_none());
        for (level, raised) in [(1, 1), (FLOOR - 1, 1), (FLOOR, 0), (FLOOR + 1, 0)] {
            let mut state = founded(level);
            let before = state.view().clone();
            let next = make(state.clone(), &asked).unwrap().unwrap();
            assert_eq!((next.gap, next.revision), (1_000, 1_004 + raised));
            let mut events = Vec::new();
            for (index, bytes) in (6..).zip(&next.entries) {
                let entry = eventstore::decode(bytes).unwrap();
                events.extend(state.apply(Position { term: 2, index }, &entry).events);
            }
            let happened = |at: usize| &events[raised as usize + at].0.envelope.happened;
            assert_matches!(happened(0), EventKind::Restored { at: 4, .. });
            assert!(
                matches!(happened(1), EventKind::SessionOpened { node, .. } if &**node == "there")
            );
            // The last event records the predecessor.
            assert_eq!(events.len(), raised as usize + 3);
            assert_eq!(next.level, level.max(FLOOR));

            let view = state.view();
            assert_ne!(view.cluster, before.cluster);
            let (is, was) = (view.cluster.to_string(), before.cluster.to_string());
            assert!(has_nodes_of(&is, &was), "{is} after {was}");
            let session = view.session("there").unwrap();
            assert_eq!((session.epoch, session.lost), (next.revision + 1, None));
            assert_eq!(view.session("lost"), None);
        }
        let wide = RecoveryOptions {
            gap: u64::MAX,
            ..asked.clone()
        };
        let refused = make(founded(2), &wide).err().unwrap().to_string();
        assert!(refused.contains("the gap is too wide"), "{refused}");
    }

    /// Also where the log has to be raised first to the level that can say so.
    #[test]
    fn no_revision_that_may_have_been_given_out_is_taken_for_known() {
        let asked = RecoveryOptions {
            gap: 1_000,
            even_if_fenced: false,
            accepts_unreadable: false,
            at: None,
            user: "operator".to_owned(),
            secrets: SecretKeys::default(),
        };
        for level in [1, FLOOR] {
            let (state, at) = (founded(level), Position { term: 2, index: 5 });
            let next = recovery_entries(
                state,
                at,
                (&asked, BTreeMap::new()),
                &SystemClock,
                &SystemEntropy,
            );
            let next = next.unwrap().unwrap();
            let folder = tempfile::tempdir().unwrap();
            let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
            let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
            let entries = next.entries.iter();
            let entries = entries.map(|bytes| eventstore::decode(bytes).unwrap());
            for (index, entry) in (1..).zip(founding(level).into_iter().chain(entries)) {
                let position = Position { term: 2, index };
                store.apply(vec![(position, Some(entry))], &[]).unwrap();
            }
            for (revision, is_lost) in [
                (4, false),
                (5, true),
                (6, true),
                (next.revision - 1, true),
                (next.revision, false),
            ] {
                let known = store.not_lost(revision);
                assert_eq!(known.is_err(), is_lost, "level {level}: {revision}");
            }
        }
    }
}
