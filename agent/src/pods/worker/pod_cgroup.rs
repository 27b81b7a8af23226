//! Applies `spec.resources.limits` to the pod's cgroup, which CRI leaves to its caller.

use std::fs;
use std::path::{Path, PathBuf};

use super::NodeContext;
use crate::resources::{CPU_PERIOD_US, cpu_quota_us};
use types::pod::Pod;
use types::quantity::Quantity;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// The order of an in-place resize: the pod's limits rise before those of its containers, and fall after them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResizeStep {
    BeforeContainers,
    AfterContainers,
}

/// Creates the pod's cgroup with its limits. Idempotent.
pub(super) async fn create(context: &NodeContext, pod: &Pod) -> Result<(), String> {
    let node = &context.facts.resources;
    for (resource, file, value) in limit_files(pod, &node.cgroup_parent(pod), node.cgroup_v2) {
        fs::create_dir_all(file.parent().unwrap_or(&file))
            .and_then(|()| fs::write(&file, value))
            .map_err(|error| format!("spec.resources.limits[{resource}]: {error}"))?;
    }
    Ok(())
}

/// Gives the pod's cgroup the resources in `pod`. Idempotent.
pub(super) async fn resize(
    context: &NodeContext,
    pod: &Pod,
    step: ResizeStep,
) -> Result<(), String> {
    match step {
        ResizeStep::BeforeContainers => Ok(()),
        ResizeStep::AfterContainers => create(context, pod).await,
    }
}

/// Removes the pod's cgroup, which must be empty, from the unified hierarchy or from each controller's.
pub(super) fn remove(context: &NodeContext, pod: &Pod) {
    let cgroup = context.facts.resources.cgroup_parent(pod);
    let controllers = fs::read_dir(CGROUP_ROOT).into_iter().flatten().flatten();
    for hierarchy in controllers
        .map(|entry| entry.path())
        .chain([CGROUP_ROOT.into()])
    {
        let _ = fs::remove_dir(hierarchy.join(cgroup.trim_start_matches('/')));
    }
}

/// The resource, the file and its content for each limit.
fn limit_files(pod: &Pod, cgroup: &str, cgroup_v2: bool) -> Vec<(&'static str, PathBuf, String)> {
    let limits = &pod.spec.resources.limits;
    let file = |controller: &str, name: &str| {
        let hierarchy = Path::new(CGROUP_ROOT).join(if cgroup_v2 { "" } else { controller });
        hierarchy.join(cgroup.trim_start_matches('/')).join(name)
    };
    let mut files = Vec::new();
    if let Some(bytes) = limits
        .get("memory")
        .map(Quantity::value)
        .filter(|bytes| *bytes > 0)
    {
        let name = if cgroup_v2 {
            "memory.max"
        } else {
            "memory.limit_in_bytes"
        };
        files.push(("memory", file("memory", name), bytes.to_string()));
    }
    match cpu_quota_us(&pod.spec.resources) {
        Some(quota) if cgroup_v2 => files.push((
            "cpu",
            file("cpu", "cpu.max"),
            format!("{quota} {CPU_PERIOD_US}"),
        )),
        Some(quota) => files.push(("cpu", file("cpu", "cpu.cfs_quota_us"), quota.to_string())),
        None => {}
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn limits_become_cgroup_files() {
        let pod = json!({"spec": {"resources": {"limits": {"cpu": "500m", "memory": "1Mi"}}}});
        let pod = Pod::parse(&pod).unwrap();
        for (cgroup_v2, expected) in [
            (
                false,
                [
                    "memory/n/podu/memory.limit_in_bytes=1048576",
                    "cpu/n/podu/cpu.cfs_quota_us=50000",
                ],
            ),
            (
                true,
                ["n/podu/memory.max=1048576", "n/podu/cpu.max=50000 100000"],
            ),
        ] {
            let found: Vec<String> = limit_files(&pod, "/n/podu", cgroup_v2)
                .into_iter()
                .map(|(_, file, value)| format!("{}={value}", file.display()))
                .collect();
            assert_eq!(found, expected.map(|file| format!("/sys/fs/cgroup/{file}")));
            assert_eq!(limit_files(&Pod::default(), "/n/podu", cgroup_v2), []);
        }
    }
}
