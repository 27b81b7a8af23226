//! Reads from a backup the objects that a restore of one namespace or one object needs.

use archive::{Archive, ArchiveError, Chains, Moment, Progress, Until, select_cluster};
use eventstore::{Key, Object, View};
use kinds::kind::Nature;
use past::desired::contains;
use raft_storage::FileDirectory;
use restore_rules::dependents::{Dependents, RECORDS, owner_uids};
use restore_rules::{definitions, needs};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use types::definition::{DEFINITIONS, name_of};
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
    let moment = moment.resolve(archive, cluster).await?;
    let chains = Chains::from_latest_base(archive, cluster, moment).await?;
    let directory = FileDirectory::open(folder);
    let directory = directory.map_err(|error| ArchiveError::Source(error.to_string()))?;
    let extent = (moment, Until::Moment);
    let loading = chains.load(archive, extent, &directory, "state", on_progress);
    let view = loading.await?.1.view;
    Ok((cluster, view.revision, select(&view, selection)?))
}

/// The objects in scope. Their owners, definitions and related cluster-scoped objects are added, because the planner consults them.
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
    let catalog = definitions::of_objects(view.list(DEFINITIONS, None));
    let is_desired = |object: &&Arc<Object>| {
        let kind = catalog.by_resource(&object.key.resource);
        !object.key.hidden()
            && !object.is_terminating()
            && !RECORDS.contains(&&*object.key.resource)
            // Only clients' writes are recorded there.
            && (kind.is_none_or(|kind| kind.nature == Nature::Desired) || contains(object, "\"managedFields\""))
    };
    let desired: Vec<&Arc<Object>> = view.objects().filter(is_desired).collect();
    let mut selected = match selection {
        Selection::Namespace(name) => {
            let all = desired.iter().copied();
            all.filter(|object| *object.key.namespace == **name)
                .collect()
        }
        Selection::Object(_) => {
            let found =
                Dependents::default().of(&catalog, &past::Moment::now(view.clone()), root, false);
            let found = found.map_err(|error| ArchiveError::Refused(error.message))?;
            Vec::from_iter(
                found
                    .iter()
                    .filter_map(|it| view.get(&it.object.key))
                    .filter(is_desired),
            )
        }
    };
    selected.push(root);
    let owners: BTreeSet<Uuid> = selected.iter().flat_map(|it| owner_uids(it)).collect();
    selected.extend(desired.iter().filter(|it| owners.contains(&it.uid())));
    if let Selection::Namespace(name) = selection {
        let is_related =
            |it: &&&Arc<Object>| it.key.namespace.is_empty() && needs::serves(it, name, &|_| true);
        selected.extend(desired.iter().filter(is_related));
    }
    let needed = BTreeSet::from_iter(selected.iter().flat_map(|it| needs::of(it)));
    selected.extend(
        needed
            .iter()
            .filter_map(|key| view.get(key))
            .filter(is_desired),
    );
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
