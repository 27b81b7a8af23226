//! Says which of the pods that a recovery removes make their successors wait.

use eventstore::Key;
use types::pod::Pod;
use types::pod::storage::{self, REMOVED_GRACE_S, Storage};

use super::{Note, Plan, Workload};
use crate::is_running;

/// Call it once the plan has the pods that `workload` keeps.
pub(super) fn note(plan: &mut Plan, key: &Key, workload: &Workload) {
    let has_successors = !workload.of_moment.is_empty() || plan.objects.contains_key(key);

    for last in &workload.last {
        if !is_running(&last.value) || last.stays(plan) {
            continue;
        }
        // No agent runs a pod that it cannot parse.
        let Ok(pod) = Pod::parse(&last.value) else {
            continue;
        };
        let object = last.object.key.to_string();
        let node = &last.object.node;

        if storage::is_stateful(&last.value) && pod.grace_s() > REMOVED_GRACE_S {
            let what = format!("up to {} s, on node {node}", pod.grace_s());
            plan.notes.slow_to_stop.push(Note {
                object: object.clone(),
                what,
            });
        }

        let written = storage::writable(&pod.spec, &pod.metadata.name);
        let on_nfs = written.iter().find(|it| matches!(it, Storage::Nfs { .. }));
        if has_successors && let Some(path) = on_nfs {
            let what = format!("it writes to {path} from node {node}");
            plan.notes.nfs_writers.push(Note { object, what });
        }
    }
}
