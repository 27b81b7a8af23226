//! Which objects a restore covers: the cluster, a namespace with its contents, or objects chosen by name, kind or label.
//! If a chosen object has been deleted since, the objects that went with it are covered too.

use crate::dependents::{Dependents, RECORDS};
use crate::volumes::CLAIMS;
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::{Kind, Nature};
use past::Moment;
use past::set_claims::{self, STATEFUL_SETS};
use protocol::{RestoreRequest, RestoreTarget};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::cluster_settings;
use types::error::StatusError;
use types::selector::LabelSelector;

/// Entries of each list of objects in a request.
const MAX_TARGETS: usize = 1_000;

pub type Objects = BTreeMap<Key, Arc<Object>>;

#[derive(Clone, Default)]
pub struct Scope {
    pub namespace: Option<String>,
    /// It covers the whole namespace, or the whole cluster.
    pub is_whole: bool,
    /// The resources whose objects are chosen, if they match the selector.
    pub resources: BTreeSet<String>,
    /// It is a failure if one of these is not restored.
    pub named: BTreeSet<Key>,
    /// The same for the objects that the request reverts by name, which may lie outside the rest of the scope.
    pub reverted: BTreeSet<Key>,
    /// The objects that an undo was asked about, without those that only follow them.
    pub selected: BTreeSet<Key>,
    /// All covered objects, unless the scope is whole.
    pub keys: BTreeSet<Key>,
    is_undo: bool,
    selector: Option<LabelSelector>,
    exclude: Vec<RestoreTarget>,
    /// The values of `--keep` that keep at least all of `exclude`.
    pub(crate) exclusion_words: Vec<String>,
    kept: BTreeSet<Key>,
    /// The deleted objects whose dependents have been added.
    expanded: BTreeSet<Key>,
}

/// As kubectl takes it: `deployments.apps`.
fn kind_word(resource: &str) -> String {
    match resource.split_once('/') {
        Some((group, plural)) => format!("{plural}.{group}"),
        None => resource.to_owned(),
    }
}

/// As kubectl takes it: `deployments.apps/web`.
pub(crate) fn word(target: &RestoreTarget) -> String {
    let kind = kind_word(&target.resource);
    match &target.name {
        Some(name) => format!("{kind}/{name}"),
        None => kind,
    }
}

impl Scope {
    pub fn new(catalog: &Catalog, request: &RestoreRequest) -> Result<Self, StatusError> {
        let invalid = |why: String| Err(StatusError::bad_request(why));
        let lists = [
            request.include.len(),
            request.exclude.len(),
            request.keep.len(),
            request.revert.len(),
        ];
        if lists.into_iter().any(|length| length > MAX_TARGETS) {
            return invalid(format!(
                "include, exclude, keep and revert may each have at most {MAX_TARGETS} entries"
            ));
        }
        let selector = request
            .label_selector
            .as_deref()
            .map(LabelSelector::parse)
            .transpose();
        let selector = selector.map_err(|error| {
            StatusError::bad_request(format!("invalid label selector: {error}"))
        })?;
        if selector.as_ref().is_some_and(LabelSelector::is_empty) {
            return invalid(
                "the label selector is empty; omit it to restore all objects".to_owned(),
            );
        }
        let mut scope = Self {
            namespace: request.namespace.clone(),
            is_whole: request.include.is_empty() && selector.is_none() && request.undo.is_none(),
            is_undo: request.undo.is_some(),
            selector,
            ..Self::default()
        };
        let kind_of = |resource: &str| {
            let unknown = || StatusError::bad_request(format!("unknown resource {resource:?}"));
            catalog.by_resource(resource).ok_or_else(unknown)
        };
        for RestoreTarget { resource, name } in &request.exclude {
            let kind = kind_of(resource)?;
            scope.exclude.push(RestoreTarget {
                resource: kind.resource(),
                name: name.clone(),
            });

            // `--keep KIND/NAME` means the object of one namespace.
            let is_one_object = !kind.namespaced || request.namespace.is_some();
            scope.exclusion_words.push(word(&RestoreTarget {
                resource: kind.resource(),
                name: name.clone().filter(|_| is_one_object),
            }));
        }
        for RestoreTarget { resource, name } in &request.include {
            let kind = kind_of(resource)?;
            if RECORDS.contains(&&*kind.resource()) {
                return invalid(format!(
                    "{resource} cannot be restored, because they record what happened"
                ));
            }
            let namespace = if kind.namespaced {
                request.namespace.as_deref()
            } else {
                Some("")
            };
            match (name, namespace) {
                (None, _) => scope.resources.insert(kind.resource()),
                (Some(_), _) if scope.selector.is_some() => {
                    return invalid("a label selector cannot be combined with names".to_owned());
                }
                (Some(_), None) => {
                    return invalid(format!("{resource} are namespaced; specify a namespace"));
                }
                (Some(name), Some(namespace)) => {
                    scope
                        .named
                        .insert(Key::new(kind.resource(), namespace, name.as_str()))
                }
            };
        }
        for key in request.keep.iter().chain(&request.revert).map(Key::from) {
            let kind = kind_of(&key.resource)?;
            if kind.namespaced == key.namespace.is_empty() || !key.well_formed() {
                return invalid(format!("{key} is not the key of an object"));
            }
        }
        scope.kept = request.keep.iter().map(Key::from).collect();
        scope.reverted = request.revert.iter().map(Key::from).collect();
        scope.keys = &scope.named | &scope.reverted;
        Ok(scope)
    }

    /// Chooses objects by kind and label, and adds what the garbage collector or a StatefulSet has deleted because of the chosen ones.
    pub fn expand(
        &mut self,
        catalog: &Catalog,
        past: &Moment,
        view: &View,
    ) -> Result<(), StatusError> {
        for kind in catalog.stored() {
            self.require_versions(kind, past, view)?;
            let is_chosen = if self.resources.is_empty() {
                self.selector.is_some()
                    && !past.has_expired(&kind.resource())
                    && (kind.namespaced || self.namespace.is_none())
            } else {
                self.resources.contains(&kind.resource())
            };
            for moment in [past, &Moment::now(view.clone())]
                .into_iter()
                .filter(|_| is_chosen)
            {
                let mut objects = self.list(moment, kind)?;
                if let Some(selector) = &self.selector {
                    objects.retain(|object| {
                        selector.matches(&object.to_value()["metadata"]["labels"])
                    });
                }
                self.keys
                    .extend(objects.iter().map(|object| object.key.clone()));
            }
        }
        let is_gone = |was: &Object| {
            view.get(&was.key)
                .is_none_or(|live| live.uid() != was.uid() || live.is_terminating())
        };
        let mut dependents = Dependents::default();
        let mut unvisited = Vec::from_iter(self.keys.difference(&self.expanded).cloned());
        while let Some(key) = unvisited.pop() {
            let Some(was) = past
                .get(&key)?
                .filter(|was| !was.is_terminating() && !self.excludes(&key))
            else {
                continue;
            };
            if key.resource == STATEFUL_SETS {
                let claims = claims_of_set(past, &was)?.into_iter();
                let lost = claims.filter(|claim| is_gone(claim));
                self.keys.extend(lost.map(|claim| claim.key.clone()));
            }
            if is_gone(&was) && self.expanded.insert(key) {
                let found = dependents.of(catalog, past, &was, false)?.into_iter();
                unvisited.extend(
                    found
                        .map(|it| it.object.key.clone())
                        .filter(|key| self.keys.insert(key.clone())),
                );
            }
        }
        Ok(())
    }

    pub fn covers(&self, key: &Key) -> bool {
        let is_inside = |name: &String| {
            *key.namespace == **name || *key == Key::namespace_object(name.as_str())
        };
        !self.excludes(key)
            && (self.keys.contains(key)
                || self.is_whole && self.namespace.as_ref().is_none_or(is_inside))
    }

    /// Excluding a Namespace excludes its contents too.
    pub fn excludes(&self, key: &Key) -> bool {
        self.kept.contains(key)
            || self.leaves_settings(key)
            || (!self.kept.is_empty()
                && self
                    .kept
                    .contains(&Key::namespace_object(key.namespace.clone())))
            || self.exclude.iter().any(|RestoreTarget { resource, name }| {
                (*key.resource == **resource
                    && name.as_ref().is_none_or(|name| *key.name == **name))
                    || (resource == "namespaces" && name.as_deref() == Some(&key.namespace))
            })
    }

    /// The cluster's settings go back only by name or by an undo of their change, because users' access and the archive depend on them. Their definition never does.
    fn leaves_settings(&self, key: &Key) -> bool {
        let is_asked = || {
            self.names_object(key)
                || self.is_undo
                || self.resources.contains(cluster_settings::RESOURCE)
        };
        cluster_settings::is_definition(&key.resource, &key.name)
            || (key.resource == cluster_settings::RESOURCE && !is_asked())
    }

    pub fn has_exclusions(&self) -> bool {
        !self.exclude.is_empty() || !self.kept.is_empty()
    }

    pub fn names_object(&self, key: &Key) -> bool {
        self.named.contains(key) || self.reverted.contains(key)
    }

    /// The objects that the request names, or else its namespace.
    pub fn roots(&self) -> Vec<Key> {
        if self.named.is_empty() {
            Vec::from_iter(self.namespace.as_deref().map(Key::namespace_object))
        } else {
            Vec::from_iter(self.named.iter().cloned())
        }
    }

    /// The objects of one kind that are in scope at a moment.
    pub fn objects(&self, moment: &Moment, kind: &Kind) -> Result<Objects, StatusError> {
        let resource = kind.resource();
        let mut objects = Vec::new();
        if self.is_whole && (kind.namespaced || self.namespace.is_none()) {
            objects = self.list(moment, kind)?;
        } else {
            let namespace = self
                .namespace
                .as_deref()
                .filter(|_| self.is_whole)
                .map(Key::namespace_object);
            let keys = self.keys.range(Key::new(resource.as_str(), "", "")..);
            let is_of_kind = |key: &&Key| *key.resource == *resource;
            for key in keys
                .take_while(is_of_kind)
                .chain(namespace.iter().filter(is_of_kind))
            {
                objects.extend(moment.get(key)?);
            }
        }
        objects.retain(|object| !self.excludes(&object.key));
        Ok(objects
            .into_iter()
            .map(|object| (object.key.clone(), object))
            .collect())
    }

    /// A restore of all kinds fails if the versions of one have been pruned, because it would look complete without them.
    fn require_versions(&self, kind: &Kind, past: &Moment, view: &View) -> Result<(), StatusError> {
        let resource = kind.resource();
        let has_all_kinds = self.is_whole || (self.selector.is_some() && self.resources.is_empty());
        if !has_all_kinds || kind.nature != Nature::Desired || !past.has_expired(&resource) {
            return Ok(());
        }

        let is_left_out = (!kind.namespaced && self.namespace.is_some())
            || resource == cluster_settings::RESOURCE
            || self
                .exclude
                .iter()
                .any(|it| it.resource == resource && it.name.is_none());
        if is_left_out {
            return Ok(());
        }
        Err(StatusError::expired(format!(
            "the versions of {resource} before revision {} have been pruned; restore a later moment, leave them out with --keep {}, \
             or restore from a backup",
            view.retention.horizon_of(&resource),
            kind_word(&resource)
        )))
    }

    fn list(&self, moment: &Moment, kind: &Kind) -> Result<Vec<Arc<Object>>, StatusError> {
        list(
            moment,
            &kind.resource(),
            self.namespace.as_deref().filter(|_| kind.namespaced),
        )
    }
}

pub fn list(
    moment: &Moment,
    resource: &str,
    namespace: Option<&str>,
) -> Result<Vec<Arc<Object>>, StatusError> {
    if RECORDS.contains(&resource) {
        return Ok(Vec::new());
    }
    moment.list(resource, namespace)
}

/// The claims of a StatefulSet's replicas.
pub fn claims_of_set(moment: &Moment, set: &Object) -> Result<Vec<Arc<Object>>, StatusError> {
    let (mut claims, spec) = (
        list(moment, CLAIMS, Some(&set.key.namespace))?,
        set.to_value()["spec"].take(),
    );
    claims.retain(|claim| {
        !claim.is_terminating() && set_claims::includes(&set.key.name, &spec, &claim.key.name)
    });
    Ok(claims)
}
