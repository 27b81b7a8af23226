//! Diagnoses a workload, pod, Service, claim or node at a moment, from stored objects alone. docs/reference/diagnosis.md has the rules.
//!
//! Each kind's module reads the reported fault, and names *leads*: the parts of objects that bear on it. `case` finds each lead's last
//! change. A change is *untested* if no pod has started and worked since, however old it is; only such a change can be a recorded cause.

mod case;
mod claim;
mod container;
mod log;
mod node;
mod onset;
mod pod;
mod refusal;
mod scene;
mod service;
mod workload;

use crate::audit::viewer::Viewer;
use crate::health::rules::{CLAIMS, NODES, PODS, WORKLOADS};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use case::Case;
use eventstore::Key;
use scene::Scene;
use types::error::StatusError;

/// None for a kind without a health. It blocks on the disk.
pub(super) fn of(
    call: &RequestContext,
    viewer: &Viewer,
    moment: &Moment,
    key: &Key,
) -> Result<Option<log::Finding>, StatusError> {
    let mut case = Case::new(Scene::new(call, viewer, moment)?);
    let Some(object) = case.scene.get(key, case.scene.at)? else {
        return Ok(None);
    };
    match &*key.resource {
        PODS => pod::diagnose(&mut case, &object)?,
        NODES => node::diagnose(&mut case, &object)?,
        CLAIMS => claim::diagnose(&mut case, &object)?,
        "services"
            if object.value["spec"]["selector"].is_object()
                && object.value["spec"]["type"] != "ExternalName" =>
        {
            service::diagnose(&mut case, &object)?
        }
        resource if WORKLOADS.contains(&resource) => workload::diagnose(&mut case, &object)?,
        _ => return Ok(None),
    }
    Ok(Some(case.finish()))
}
