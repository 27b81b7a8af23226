//! Appends the source's changes to the log, one event each. They skip admission, because the source has admitted them.

use super::author::{self, Transition};
use super::authors::{Authors, Observation, Timing, Unexplained};
use super::message::now;
use crate::source::{SourceError, stub_version};
use apiserver::registry::Registry;
use apiserver::registry::mirror::late_author_key;
use apiserver::secrets::SECRETS;
use eventstore::{
    Actor, Body, Cause, Change, Command, Facts, Intent, Key, LEASES, Mutation, Object, Outcome,
    Proposal, ProposalId, Stamps, Time,
};
use replica::membership::stored;
use seams::Order;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const MAX_BATCH: usize = 256;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Of an owner's newest events, among which the cause is searched.
const CAUSE_BYTES: usize = 16 << 10;

#[derive(Clone, Copy)]
pub(super) enum Seen {
    /// In a backlog, `since` is the start of its gap.
    Watched { arrival: Time, since: Option<Time> },
    /// After a gap.
    Listed { since: Time },
    /// In the first list of its part.
    Baseline,
}

pub(super) struct Writer {
    registry: Registry,
    authors: Authors,
    /// Each with what an audit record would have to match, if its user is unknown.
    batch: Vec<(Proposal, Option<Observation>)>,
    keys: BTreeSet<Key>,
    unexplained: Unexplained,
    has_failed: bool,
}

impl Writer {
    pub fn new(registry: Registry, authors: Authors) -> Self {
        Self {
            unexplained: Unexplained::load(registry.replica()),
            registry,
            authors,
            batch: Vec::new(),
            keys: BTreeSet::new(),

            has_failed: false,
        }
    }

    /// Whether a change that was taken may be missing from the log.
    pub fn take_failure(&mut self) -> bool {
        std::mem::take(&mut self.has_failed)
    }

    pub async fn put(
        &mut self,
        object: &Object,
        version: &str,
        seen: Seen,
    ) -> Result<(), SourceError> {
        self.apply_earlier(&object.key).await?;
        if self
            .registry
            .view()
            .get(&object.key)
            .is_some_and(|old| old.uid() != object.uid())
        {
            let since = match seen {
                Seen::Listed { since } => since,
                _ => Time::default(),
            };
            self.remove(&object.key, "", Seen::Listed { since }).await?;
        }
        self.add(&object.key, Some(object), version, seen).await
    }

    pub async fn remove(
        &mut self,
        key: &Key,
        version: &str,
        seen: Seen,
    ) -> Result<(), SourceError> {
        self.add(key, None, version, seen).await
    }

    async fn apply_earlier(&mut self, key: &Key) -> Result<(), SourceError> {
        if self.keys.contains(key) || self.batch.len() >= MAX_BATCH {
            self.flush().await
        } else {
            Ok(())
        }
    }

    async fn add(
        &mut self,
        key: &Key,
        new: Option<&Object>,
        version: &str,
        seen: Seen,
    ) -> Result<(), SourceError> {
        self.apply_earlier(key).await?;
        let old = self.registry.view().get(key).map(|old| old.at_revision(0));
        if old.as_ref().map(|it| &it.bytes) == new.map(|it| &it.bytes) {
            return Ok(());
        }
        let before = old
            .as_ref()
            .map_or_default(|old| self.registry.secrets().show(old));
        let after = new.map_or_default(Object::to_value);
        // Releases differ in what they keep of a Secret.
        if before == after
            || (key.resource == SECRETS
                && stub_version(&before) == Some(version)
                && stub_version(&after) == Some(version))
        {
            return Ok(());
        }
        let change = Transition {
            key,
            before: &before,
            after: &after,
        };
        let (mut cause, observation) = (Cause::default(), self.observe(&change, version, seen));
        let request = observation
            .as_ref()
            .and_then(|it| self.authors.explain(it, &self.registry.view()));
        cause.facts = Facts {
            source_time: observation
                .as_ref()
                .and_then(|it| it.source_time(request.as_ref())),
            ..Facts::default()
        }
        .into();
        let (mut author, intent) = if let Seen::Watched { .. } = seen {
            let parents = change.parents(&self.registry.catalogs().current());
            for parent in &parents {
                self.apply_earlier(&parent.key).await?;
            }
            let (author, intent, parent) =
                author::of_watched(&change, request, &parents, &self.registry.view());
            cause.revision = parent
                .and_then(|parent| self.last_edit(parent))
                .unwrap_or(0);
            (author, intent)
        } else {
            (
                request.map_or_else(|| author::of_listed(&change), |it| it.author),
                Intent::Listed {
                    is_first: matches!(seen, Seen::Baseline),
                },
            )
        };
        let unexplained = observation.filter(|_| Unexplained::is_wanted(key, &author));
        author.source_version = version.into();
        let mut proposal = Proposal {
            cause,
            ..self.proposal(
                Actor::Mirrored(author.into()),
                intent,
                vec![stored::remove(key.clone())],
            )
        };
        if let Some(new) = new {
            self.set_object(&mut proposal, old.as_ref(), new, after)?;
        }
        self.keys.insert(key.clone());
        self.batch.push((proposal, unexplained));
        Ok(())
    }

    fn observe(&self, change: &Transition, version: &str, seen: Seen) -> Option<Observation> {
        let (timing, period) = match seen {
            Seen::Baseline => return None,
            Seen::Watched {
                arrival,
                since: None,
            } => (Timing::Prompt, (arrival, arrival)),
            Seen::Watched {
                arrival,
                since: Some(since),
            } => (Timing::Late, change.period(since, arrival, false)),
            Seen::Listed { since } => (Timing::Listed, change.period(since, now(), true)),
        };
        let mut observation = change.observation(version, timing, period);
        let is_reviewed = self.authors.has_reviews(change.key);
        if is_reviewed {
            observation.describe(change.before, change.after);
        }
        if (is_reviewed || timing != Timing::Prompt)
            && let Some(old) = self.registry.view().get(change.key)
            && let Ok(Some(event)) = self.registry.replica().store().recorded_at(old.revision())
        {
            observation.follow(&event.envelope);
        }
        Some(observation)
    }

    fn set_object(
        &self,
        proposal: &mut Proposal,
        old: Option<&Object>,
        new: &Object,
        mut value: Value,
    ) -> Result<(), SourceError> {
        let (view, key, mut body) = (self.registry.view(), new.key.clone(), new.body());
        if key.resource == SECRETS {
            proposal.expectations = self
                .registry
                .secrets()
                .sealer()
                .seal(&view, &key, &mut value)
                .map_err(|error| SourceError::new(error.message))?;
            body = Body::cut(&value).map_err(SourceError::new)?;
        }
        let Stamps {
            uid,
            created,
            deletion,
            ..
        } = new.stamps;
        // Only this form can be a renewal, which expires.
        let what = if key.resource == LEASES && old.is_some_and(|old| old.stamps == new.stamps) {
            proposal
                .expectations
                .push(stored::unchanged(&view, key.clone()));
            Mutation::Put {
                body,
                delete_grace_s: None,
            }
        } else {
            Mutation::Copy {
                body,
                uid,
                created,
                deletion,
            }
        };
        proposal.command = Command::Objects(vec![Change { key, what }]);
        proposal.mark_if_renewal(&view);
        Ok(())
    }

    fn last_edit(&self, key: &Key) -> Option<u64> {
        let view = self.registry.view();
        let range = view.retention.horizon_of(&key.resource).max(1)..=view.revision;
        let batch = self
            .registry
            .replica()
            .store()
            .scan_events(Some(key), range, Order::Descending, CAUSE_BYTES)
            .ok()?;
        batch
            .events
            .iter()
            .map(|it| &it.envelope)
            .find(|event| event.intent != Intent::Status)
            .map(|event| event.last)
    }

    /// Events are immutable, so an audit record that comes late becomes an event of its own, which reads join.
    pub async fn add_late_authors(&mut self) -> Result<(), SourceError> {
        for (revision, found) in seams::blocking(|| self.unexplained.explain(&self.authors)) {
            let key = late_author_key(revision);
            self.apply_earlier(&key).await?;
            let changes = vec![
                stored::put(key.clone(), "MirrorAuthor", &()),
                stored::remove(key),
            ];
            let intent = Intent::Reconcile {
                what: format!("name the author of revision {revision}").into(),
            };
            self.batch.push((
                self.proposal(Actor::Mirrored(found.author.into()), intent, changes),
                None,
            ));
        }
        self.flush().await
    }

    /// Writes hidden objects in the server's name.
    pub async fn own(&mut self, changes: Vec<Change>) -> Result<(), SourceError> {
        if !changes.is_empty() {
            let actor = Actor::Server {
                name: self.registry.replica().name().into(),
            };
            self.batch.push((
                self.proposal(
                    actor,
                    Intent::Reconcile {
                        what: "record the mirror's gaps and source".into(),
                    },
                    changes,
                ),
                None,
            ));
        }
        self.flush().await
    }

    fn proposal(&self, actor: Actor, intent: Intent, changes: Vec<Change>) -> Proposal {
        let replica = self.registry.replica();
        Proposal {
            id: ProposalId {
                uuid: replica.ids().uuid(),
                attempt: 0,
            },
            actor,
            cause: Cause::default(),
            intent,
            first_sent: replica.store().position().index,
            salt: replica.ids().salt(),
            expectations: Vec::new(),
            command: Command::Objects(changes),
        }
    }

    /// Returns once the batch is applied, in its order.
    pub async fn flush(&mut self) -> Result<(), SourceError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.keys.clear();
        let (proposals, observations): (Vec<_>, Vec<_>) = self.batch.drain(..).unzip();
        let replica = self.registry.replica();
        let appending = async {
            if let Some(why) = replica.disk_monitor().refusal_for(&proposals[0]) {
                return Err((*why).into());
            }
            let waiters = Vec::from_iter(
                proposals
                    .iter()
                    .map(|it| replica.store().expect_new_outcome(it.id)),
            );
            replica
                .queue()
                .append_all(proposals, replica.node().status().term)
                .await?;
            for (waiter, observation) in waiters.into_iter().zip(observations) {
                match waiter?.wait().await?.outcome {
                    Outcome::Accepted { last, .. } => observation
                        .into_iter()
                        .for_each(|it| self.unexplained.push(last, it)),
                    Outcome::Rejected(why) => return Err(why.to_string().into()),
                }
            }
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
        };
        let result = tokio::time::timeout(WRITE_TIMEOUT, appending)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));

        self.has_failed |= result.is_err();
        result.map_err(|error| SourceError::new(format!("failed to write the recording: {error}")))
    }
}
