//! Reads from a backup the objects that a restore of one namespace or one object needs.

use crate::archive::{Archive, ArchiveError, Chains, Moment, Progress, Until, select_cluster};
use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::Nature;
use raft_storage::FileDirectory;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use types::definition::{DEFINITIONS, name_of};
use types::json::{items, text};
use uuid::Uuid;

pub enum Selection {
    Namespace(String),
    Object(Key),
}

/// The backup's cluster, the revision that `moment` names, and the objects to upload. `folder` must be empty, and holds Secrets
/// afterwards.
pub async fn read(
    archive: &Archive,
    cluster: Option<Uuid>,
    moment: Moment,
    selection: &Selection,
    folder: &Path,
    on_progress: impl Fn(Progress),
) -> Result<(Uuid, u64, Vec<Arc<Object>>), ArchiveError> {
    let cluster = select_cluster(archive, cluster).await?;
    let chains = Chains::from_latest_base(archive, cluster, moment).await?;
    let directory = FileDirectory::open(folder);
    let directory = directory.map_err(|error| ArchiveError::Source(error.to_string()))?;
    let extent = (moment, Until::Moment);
    let loading = chains.load(archive, extent, &directory, "state", on_progress);
    let view = loading.await?.1.view;
    Ok((cluster, view.revision, select(&view, selection)?))
}

/// The objects in scope. Their owners and the definitions of their resources are added, because the planner consults them.
fn select(view: &View, selection: &Selection) -> Result<Vec<Arc<Object>>, ArchiveError> {
    let named = match selection {
        Selection::Namespace(name) => Key::namespace_object(name.as_str()),
        Selection::Object(key) => key.clone(),
    };
    let missing = |state: &str| {
        ArchiveError::Refused(format!(
            "{named} {state} at revision {} of the backup; choose another moment with --at",
            view.revision
        ))
    };
    let root = view.get(&named).ok_or_else(|| missing("does not exist"))?;
    if root.is_terminating() {
        return Err(missing("is being deleted"));
    }
    let catalog = Catalog::builtin();
    let is_desired = |object: &&Arc<Object>| {
        let kind = catalog.by_resource(&object.key.resource);
        !object.key.hidden()
            && !object.is_terminating()
            && kind.is_none_or(|kind| kind.nature == Nature::Desired)
    };
    let desired: Vec<&Arc<Object>> = view.objects().filter(is_desired).collect();
    let mut selected = match selection {
        Selection::Namespace(name) => {
            let all = desired.iter().copied();
            all.filter(|object| *object.key.namespace == **name)
                .collect()
        }
        Selection::Object(_) => dependents(view, root, &desired),
    };
    selected.push(root);
    let owners: BTreeSet<Uuid> = selected.iter().flat_map(|it| owner_uids(it)).collect();
    selected.extend(desired.iter().filter(|it| owners.contains(&it.uid())));
    let resources: BTreeSet<&str> = selected.iter().map(|it| &*it.key.resource).collect();
    let definitions = resources.into_iter();
    let definitions = definitions.filter_map(|resource| view.get(&definition_key(resource)?));
    let all = definitions
        .filter(is_desired)
        .chain(selected.iter().copied());
    let by_key: BTreeMap<&Key, &Arc<Object>> = all.map(|it| (&it.key, it)).collect();
    Ok(by_key.into_values().cloned().collect())
}

fn definition_key(resource: &str) -> Option<Key> {
    Some(Key::new(DEFINITIONS, "", name_of(resource)?))
}

/// What `root` owns, directly or through others. A CustomResourceDefinition counts as the owner of its custom resources.
fn dependents<'a>(view: &View, root: &Object, objects: &[&'a Arc<Object>]) -> Vec<&'a Arc<Object>> {
    let namespace = &root.key.namespace;
    let mut by_owner: BTreeMap<Uuid, Vec<&Arc<Object>>> = BTreeMap::new();
    for &object in objects {
        if namespace.is_empty() || object.key.namespace == *namespace {
            let definition = definition_key(&object.key.resource);
            let definition = definition.and_then(|key| Some(view.get(&key)?.uid()));
            for owner in owner_uids(object).into_iter().chain(definition) {
                by_owner.entry(owner).or_default().push(object);
            }
        }
    }
    let (mut found, mut owners) = (Vec::new(), vec![root.uid()]);
    // Each owner's entry is removed when it is visited, so a cycle of references ends too.
    while let Some(owner) = owners.pop() {
        let owned = by_owner.remove(&owner).unwrap_or_default();
        owners.extend(owned.iter().map(|object| object.uid()));
        found.extend(owned);
    }
    found
}

fn owner_uids(object: &Object) -> Vec<Uuid> {
    let value = object.to_value();
    let references = items(&value["metadata"]["ownerReferences"]).iter();
    let uids = references.filter_map(|reference| text(&reference["uid"]).parse().ok());
    uids.collect()
}
