//! The faults that a change would add, by the same rules as `why`, and the needs that are unknown.

use std::collections::BTreeSet;

use apiserver::request::RequestContext;
use audit::Viewer;
use diagnosis::resources::{NETWORK_POLICIES, SERVICES};
use diagnosis::{Reader, Scene, forecast, suppliers};
use eventstore::Key;
use protocol::{Consequence, Plan, PlanItem};
use types::error::StatusError;
use why::Records;

use super::report::{self, item};
use super::sandbox::Sandbox;

/// The whole plan. `revision` is where the sandboxes began, and `assumed` has the missing objects that the user accepts.
pub(super) fn of(
    call: &RequestContext,
    viewer: &Viewer,
    revision: u64,
    before: &Sandbox,
    after: &Sandbox,
    assumed: &BTreeSet<Key>,
) -> Result<Plan, StatusError> {
    let (records, record) = (
        Records::new(call, viewer, None, after.deadline),
        &after.record,
    );
    let reader = &Reader::new(&records);
    let reaches_others = !record.emptied.is_empty()
        || record.written.iter().any(|it| {
            it.namespace.is_empty() || [SERVICES, NETWORK_POLICIES].contains(&&*it.resource)
        });
    let namespaces = if reaches_others && viewer.sees(&Key::new("pods", "", "")) {
        BTreeSet::from([""])
    } else {
        record
            .written
            .iter()
            .map(|it| {
                if it.resource == "namespaces" {
                    &*it.name
                } else {
                    &*it.namespace
                }
            })
            .collect()
    };
    let scene = Scene {
        reader,
        at: revision,
        time: after.view().time(),
        view: None,
    };
    let found = forecast::new_faults(scene, [before, after], &namespaces, &record.written);

    // An object that exists, or that the change deletes, is judged as it is.
    let is_missing = |key: &&Key| {
        [before, after]
            .iter()
            .all(|it| it.view().get(key).is_none())
    };
    let assumed = BTreeSet::from_iter(assumed.iter().filter(is_missing));
    let is_assumed =
        |it: &forecast::NewFault| it.target.as_ref().is_some_and(|it| assumed.contains(it));
    let waiting = found.iter().flatten().filter(|it| is_assumed(it));
    let waiting =
        Vec::from_iter(waiting.filter_map(|it| Some((it.key.clone(), it.target.clone()?))));

    let health = Plan {
        revision,
        incomplete: found
            .is_none()
            .then(|| "the check of health reached a bound".to_owned()),
        items: found
            .iter()
            .flatten()
            .map(|it| of_fault(it, is_assumed(it)))
            .collect(),
        unseen: reader.take_unseen()?,
        ..Plan::default()
    };
    let excuse = |items: &mut [PlanItem]| {
        excuse_pending(scene.with(after.view()), before, items);
        excuse_assumed(&waiting, items);
    };
    Ok(report::of(viewer, &before.world, after, health, &excuse))
}

fn of_fault(fault: &forecast::NewFault, is_assumed: bool) -> PlanItem {
    let forecast::NewFault { key, text, .. } = fault;
    match &fault.supplier {
        _ if is_assumed => item(
            Consequence::Warning,
            key,
            format!("{text}; that is assumed to come"),
        ),
        Some(supplier) => item(
            Consequence::Unknown,
            key,
            format!("{text}; {supplier} may supply what it lacks"),
        ),
        None => item(Consequence::Broken, key, text.clone()),
    }
}

/// A pod that is refused or pending only for want of an assumed account, class or claim. `waiting` has each workload with such an object.
fn excuse_assumed(waiting: &[(Key, Key)], items: &mut [PlanItem]) {
    for item in items {
        let Some(workload) = item.owner.as_ref().or(item.key.as_ref()).map(Key::from) else {
            continue;
        };
        let is_about = |assumed: &Key| {
            let mut words = item.message.split([' ', '"', '/', ':']);
            words.any(|it| *it == *assumed.name)
        };
        let is_excused = waiting
            .iter()
            .any(|(own, assumed)| *own == workload && is_about(assumed));
        if is_excused
            && matches!(
                item.consequence,
                Consequence::Pending | Consequence::Refused
            )
        {
            item.consequence = Consequence::Warning;
        }
    }
}

/// A new workload's pod that waits for a provisioner is no problem, because no provisioner runs in a plan.
fn excuse_pending(scene: Scene, before: &Sandbox, items: &mut [PlanItem]) {
    let key = |it: &protocol::Key| Key::new(&it.resource, &it.namespace, &it.name);
    for item in items
        .iter_mut()
        .filter(|it| it.consequence == Consequence::Pending)
    {
        let owner = item.owner.as_ref().or(item.key.as_ref());
        let is_new = owner.is_some_and(|it| before.view().get(&key(it)).is_none());
        let pod = item.key.as_ref().filter(|_| is_new);
        if let Some(provisioner) = pod.and_then(|it| suppliers::provisioner(scene, &key(it))) {
            item.consequence = Consequence::Unknown;
            item.message = format!("it waits for a volume, which {provisioner} may create");
        }
    }
}
