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

/// The whole plan. `revision` is where the sandboxes began.
pub(super) fn of(
    call: &RequestContext,
    viewer: &Viewer,
    revision: u64,
    before: &Sandbox,
    after: &Sandbox,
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
    let namespaces = match reaches_others && viewer.sees(&Key::new("pods", "", "")) {
        true => BTreeSet::from([""]),
        false => record
            .written
            .iter()
            .map(|it| {
                if it.resource == "namespaces" {
                    &*it.name
                } else {
                    &*it.namespace
                }
            })
            .collect(),
    };
    let scene = Scene {
        reader,
        at: revision,
        time: after.view().time(),
        view: None,
    };
    let found = forecast::new_faults(scene, [before, after], &namespaces, &record.written);
    let health = Plan {
        revision,
        incomplete: found
            .is_none()
            .then(|| "the check of health reached a bound".to_owned()),
        items: found.into_iter().flatten().map(of_fault).collect(),
        unseen: reader.take_unseen()?,
        ..Plan::default()
    };
    let excuse = |items: &mut [PlanItem]| excuse_pending(scene.with(after.view()), before, items);
    Ok(report::of(viewer, &before.world, after, health, &excuse))
}

fn of_fault(fault: forecast::NewFault) -> PlanItem {
    match fault.supplier {
        Some(supplier) => item(
            Consequence::Unknown,
            &fault.key,
            format!("{}; {supplier} may supply what it lacks", fault.text),
        ),
        None => item(Consequence::Broken, &fault.key, fault.text),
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
