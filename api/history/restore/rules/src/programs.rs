//! Decides whether a program made a write. A program is an account that wrote a declared lock, expired or not, or that has had a pod
//! since the moment. Its writes as a deployment tool do not count.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{ChangeRecord, Object, PODS, Text};
use gitops::Links;

use crate::dependents::RECORDS;
use crate::live_state::LiveState;
use past::Moment;
use past::{Read, retained};
use past::{Reader, SERVICE_ACCOUNT, Version};

/// The events that are searched for pods and locks that came and went. If there are more, any service account may have had one.
const MAX_EVENTS: usize = 200_000;

pub struct Programs<'a> {
    reader: &'a Reader,
    table: &'a LiveState,
    moment: &'a Moment,
    /// The user who runs the restore is never asked about itself.
    caller: &'a str,
    links: Links,
    cache: RefCell<Cache>,
}

#[derive(Default)]
struct Cache {
    /// By namespace; None for the resources that are made for locks, in all namespaces.
    lock_writers: BTreeMap<Option<Text>, BTreeSet<Text>>,
    accounts: BTreeMap<Text, bool>,
    /// The later creations of pods and of possible locks, and whether those are all.
    creations: Option<(Vec<Version>, bool)>,
}

impl<'a> Programs<'a> {
    pub fn new(
        reader: &'a Reader,
        table: &'a LiveState,
        moment: &'a Moment,
        caller: &'a str,
    ) -> Self {
        Self {
            reader,
            table,
            moment,
            caller,
            links: Links::new(reader),
            cache: RefCell::default(),
        }
    }

    /// The program that made this edit, if one did.
    pub fn author(&self, version: &Version) -> Read<Option<Text>> {
        let Some(user) = version
            .user()
            .filter(|user| user != self.caller && self.counts(version))
        else {
            return Ok(None);
        };
        // The helm-controller deletes without the name of a deployment tool.
        if !version.is_alive() && self.links.of(version)?.is_some_and(|it| it.is_checked()) {
            return Ok(None);
        }

        let account = user
            .strip_prefix(SERVICE_ACCOUNT)
            .and_then(|it| it.split_once(':'));
        for place in [
            None,
            Some(version.record.key.namespace.clone()),
            account.map(|(home, _)| home.into()),
        ] {
            if !self.cache.borrow().lock_writers.contains_key(&place) {
                let found = self.lock_writers(place.as_deref())?;
                self.cache
                    .borrow_mut()
                    .lock_writers
                    .insert(place.clone(), found);
            }
            if self.cache.borrow().lock_writers[&place].contains(&user) {
                return Ok(Some(user));
            }
        }
        let Some((namespace, name)) = account else {
            return Ok(None);
        };
        let known = self.cache.borrow().accounts.get(&user).copied();
        let has_run = known.map_or_else(|| self.has_run(&user, namespace, name), Ok)?;
        self.cache
            .borrow_mut()
            .accounts
            .insert(user.clone(), has_run);
        Ok(has_run.then_some(user))
    }

    fn counts(&self, version: &Version) -> bool {
        version.is_edit() && !version.is_restore() && !self.table.is_deployment_tool(version)
    }

    fn now_and_then(&self, resource: &str, namespace: Option<&str>) -> Read<Vec<Arc<Object>>> {
        let mut objects = retained(self.moment.list(resource, namespace))?.unwrap_or_default();
        objects.extend(
            self.reader
                .view()
                .list(resource, namespace)
                .filter(|it| it.revision() > self.moment.revision())
                .cloned(),
        );
        Ok(objects)
    }

    fn lock_writers(&self, namespace: Option<&str>) -> Read<BTreeSet<Text>> {
        let view = self.reader.view();
        let resources = view.resources().filter(|it| match namespace {
            Some(_) => !it.starts_with('~') && !RECORDS.contains(&it.as_str()),
            None => self.table.lock_resources().any(|lock| *lock == ***it),
        });
        let mut users = BTreeSet::new();
        for resource in resources {
            for object in self.now_and_then(resource, namespace)? {
                if object.key.namespace == "kube-node-lease" || self.table.holder(&object).is_none()
                {
                    continue;
                }
                let mut versions = self.reader.recent(&object)?;
                // A switchover by hand does not make a program of that user.
                versions.retain(|it| {
                    self.counts(it)
                        && it.is_alive()
                        && (it.is_by_service_account() || it.event.command_id().is_none())
                });
                users.extend(versions.iter().filter_map(Version::user));
            }
        }
        Ok(users)
    }

    /// Whether a service account has had a pod since the moment, or a lock that is gone again.
    fn has_run(&self, user: &Text, namespace: &str, account: &str) -> Read<bool> {
        let is_its_pod = |pod: &Object| account_of(pod) == account;
        if self
            .now_and_then(PODS, Some(namespace))?
            .iter()
            .any(|pod| is_its_pod(pod))
        {
            return Ok(true);
        }
        let creations = &mut self.cache.borrow_mut().creations;
        let (creations, is_complete) = match creations {
            Some(known) => known,
            None => creations.insert(self.creations()?),
        };
        if !*is_complete {
            return Ok(true);
        }
        for version in creations {
            let ChangeRecord { key, revision, .. } = &version.record;
            let found = if key.resource == PODS {
                key.namespace == namespace
                    && self
                        .reader
                        .object(key, *revision)?
                        .is_none_or(|pod| is_its_pod(&pod))
            } else {
                version.user().as_ref() == Some(user)
                    && self
                        .reader
                        .object(key, *revision)?
                        .is_some_and(|it| self.table.holder(&it).is_some())
            };
            if found {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn creations(&self) -> Read<(Vec<Version>, bool)> {
        let mut found = Vec::new();
        let mut count = 0;
        let view = self.reader.view();
        let is_wanted = |it: &Version| {
            it.record.key.resource == PODS
                || it.is_by_service_account()
                    && !RECORDS.contains(&&*it.record.key.resource)
                    && self.counts(it)
        };
        let scanned =
            self.reader
                .scan_events(self.moment.revision() + 1..=view.revision, |event| {
                    found.extend(
                        self.reader
                            .versions_of(&event)
                            .filter(|it| it.record.before == 0 && is_wanted(it)),
                    );
                    count += 1;
                    Ok(count < MAX_EVENTS)
                });
        Ok((found, retained(scanned)?.is_some() && count < MAX_EVENTS))
    }
}

/// The name of a pod's service account.
pub fn account_of(pod: &Object) -> String {
    pod.to_value()["spec"]["serviceAccountName"]
        .as_str()
        .unwrap_or("default")
        .to_owned()
}
