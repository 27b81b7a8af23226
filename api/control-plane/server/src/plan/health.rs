//! The faults that a change would add, by the same rules as `why`.

use std::collections::BTreeSet;

use apiserver::request::RequestContext;
use audit::Viewer;
use diagnosis::resources::{NETWORK_POLICIES, SERVICES};
use diagnosis::{Reader, Scene, forecast};
use protocol::{Consequence, Plan};
use types::error::StatusError;
use why::Records;

use super::report::item;
use super::sandbox::Sandbox;

/// A plan with only those items. `revision` is where the sandboxes began.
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
    let namespaces = match reaches_others && viewer.sees(&eventstore::Key::new("pods", "", "")) {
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
    Ok(Plan {
        revision,
        incomplete: found
            .is_none()
            .then(|| "the check of health reached a bound".to_owned()),
        items: found
            .into_iter()
            .flatten()
            .map(|(key, text)| item(Consequence::Broken, &key, text))
            .collect(),
        unseen: reader.take_unseen()?,
        ..Plan::default()
    })
}
