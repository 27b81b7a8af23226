//! Keeps one follower for each selected part of the source, and records what is left out.

use std::collections::BTreeSet;
use std::time::Duration;

use apiserver::registry::mirror::scope::namespace_of;
use eventstore::Key;

use super::{Recorder, Session};
use crate::mirror::definitions;
use crate::mirror::follower::Follower;
use crate::mirror::message::now;
use crate::mirror::selection::Selected;
use crate::source::{Resource, SourceError, is_unreadable};

impl Recorder {
    pub(super) async fn follow(
        &mut self,
        session: &mut Session,
        selected: Selected,
    ) -> Result<(), SourceError> {
        let Selected {
            found,
            followed,
            scope,
            removed,
            mut definitions,
        } = selected;
        let is_first = session.followers.is_empty();
        let is_outdated = |part: &String, own: &Resource| {
            followed.get(part) != Some(own)
                && !own
                    .name
                    .split_once('/')
                    .is_some_and(|(group, _)| found.failed_groups.contains_key(group))
        };
        if session
            .followers
            .iter()
            .any(|(part, (own, _))| is_outdated(part, own))
        {
            self.release(session, None).await?;
        }
        for (part, (_, task)) in session
            .followers
            .extract_if(.., |part, (own, _)| is_outdated(part, own))
        {
            task.abort();
            self.gaps.caught_up(&part);
            session.unlisted.remove(&part);
        }
        if self.origin.scope != scope {
            self.origin
                .former_scope
                .get_or_insert(std::mem::replace(&mut self.origin.scope, scope));
        }
        for (part, resource) in followed {
            if !session.followers.contains_key(&part) {
                self.start_follower(session, part, resource);
            }
        }
        self.position
            .versions
            .retain(|part, _| session.followers.contains_key(part));
        for name in &removed {
            self.remove_all_but(
                &Resource {
                    name: name.clone(),
                    ..Resource::default()
                },
                &BTreeSet::new(),
            )
            .await?;
        }
        definitions.retain(|name, _| !self.origin.definitions.contains_key(name));
        seams::blocking(|| definitions::serve(&self.registry, &definitions));
        self.origin.definitions.append(&mut definitions);
        let failed = found
            .failed_groups
            .iter()
            .map(|(group, error)| (group.clone(), format!("its discovery failed: {error}")));
        let unread = found.other_versions.iter().map(|it| {
            (
                it.name.clone(),
                format!(
                    "not recorded, because Reckon cannot store {}",
                    it.api_version
                ),
            )
        });
        self.origin.omitted = failed.chain(unread).collect();
        self.mark_stale(session);
        if is_first {
            self.options
                .selection
                .unknown(&found)
                .for_each(|word| tracing::warn!(word, "--exclude names no kind of the source"));
            for stub in self
                .registry
                .view()
                .objects()
                .filter(|it| is_unreadable(it))
            {
                self.mark_unreadable(session, &stub.key, true);
            }
        }
        Ok(())
    }

    fn start_follower(&mut self, session: &mut Session, part: String, resource: Resource) {
        if session.stale.remove(&part) {
            self.gaps.caught_up(&part);
        }
        self.gaps.interrupt(
            &part,
            self.gap_start(None),
            "the first list of a new resource",
            0,
        );
        let follower = Follower {
            source: session.source.clone(),
            resource: resource.clone().into(),
            version: self.position.of(&resource),
            heard: now(),
            blocked: Duration::ZERO,
            lists: session.lists.clone(),
            messages: session.sender.clone(),
        };
        session
            .unlisted
            .extend(follower.version.is_none().then(|| part.clone()));
        session
            .followers
            .insert(part, (resource, session.tasks.spawn(follower.run())));
    }

    /// Recorded objects that are no longer followed are in a gap.
    fn mark_stale(&mut self, session: &mut Session) {
        let (view, scope, mut stale) = (self.registry.view(), &self.origin.scope, BTreeSet::new());
        let followed = BTreeSet::from_iter(session.followers.values().map(|(it, _)| &*it.name));
        for name in view
            .resources()
            .filter(|name| !name.starts_with('~') && view.count(name) > 0)
        {
            let namespaces = if followed.contains(&**name) {
                BTreeSet::from_iter(view.list(name, None).map(|it| namespace_of(&it.key)))
            } else {
                [""].into()
            };
            for key in namespaces
                .into_iter()
                .map(|it| Key::new(name.clone(), it, ""))
            {
                let reason = if scope.lacks(&key) {
                    "it is excluded, or forbidden to the mirror"
                } else if followed.contains(&**name) {
                    continue;
                } else {
                    "the source does not serve the resource"
                };
                let part = apiserver::registry::mirror::scope::part(&key);
                self.gaps.give_up(&part, self.gap_start(None), reason);
                stale.insert(part);
            }
        }
        session
            .stale
            .difference(&stale)
            .for_each(|part| self.gaps.end_with_loss(part));
        session.stale = stale;
    }
}
