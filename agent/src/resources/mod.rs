//! Divides the node's CPU, memory, storage and PIDs among its pods: allocatable, cgroups, the resources in CRI requests, and the
//! pressure conditions. It knows no running pod; `eviction` and `garbage` act on those.

pub mod admission;
mod allocatable;
pub mod cgroups;
pub mod config;
mod container;
pub mod devices;
pub mod host;
pub mod pod;
pub mod pressure;
pub mod thresholds;

use std::path::Path;
use std::sync::Arc;

use agent_protocol::cri;
use serde_json::Value;
use tokio::sync::watch;
use types::pod::{Container, Pod};
use types::resources::Resources;

use cgroups::{Cgroups, Hierarchy, Limits};
use config::{CgroupDriver, ResourcesConfig};
use host::Capacity;
use pressure::Pressures;

const CGROUP_MOUNT: &str = "/sys/fs/cgroup";
/// Exists if systemd is the machine's init.
const SYSTEMD_MARKER: &str = "/run/systemd/system";

/// Cheap to clone. The default has no capacity and touches no cgroup.
#[derive(Debug, Clone, Default)]
pub struct NodeResources {
    pub cgroups: Arc<Cgroups>,
    /// Set by `eviction`.
    pub pressures: watch::Sender<Pressures>,
    /// What fills the disk, for people. `eviction` sets it under disk pressure.
    pub disk_consumers: watch::Sender<String>,
    totals: Arc<Totals>,
}

#[derive(Debug, Default)]
struct Totals {
    capacity: Resources,
    allocatable: Resources,
    all_pods: Limits,
    pod_max_pids: Option<i64>,
}

/// The driver under which this node's containers run, if there are any.
pub fn driver_in_use(cgroup_root: &str) -> Option<CgroupDriver> {
    let hierarchy = Hierarchy::detect(Path::new(CGROUP_MOUNT), Vec::new());
    let has_pods = |driver: &CgroupDriver| {
        !Cgroups::open(hierarchy.clone(), cgroup_root, *driver)
            .pods()
            .is_empty()
    };
    [CgroupDriver::Cgroupfs, CgroupDriver::Systemd]
        .into_iter()
        .find(has_pods)
}

impl NodeResources {
    /// Reads the machine and checks the settings against it. Changes nothing.
    pub fn open(
        config: &ResourcesConfig,
        driver: CgroupDriver,
        cgroup_root: &str,
        data_dir: &Path,
    ) -> Result<Self, String> {
        config.validate()?;
        if driver == CgroupDriver::Systemd && !Path::new(SYSTEMD_MARKER).exists() {
            return Err("the systemd cgroup driver needs a machine that runs systemd".into());
        }
        let machine = Capacity::read(data_dir);
        let page_sizes = machine.huge_pages.keys().copied().collect();
        let hierarchy = Hierarchy::detect(Path::new(CGROUP_MOUNT), page_sizes);
        let limits_pids =
            config.pod_max_pids.is_some_and(|most| most > 0) || config.reserved.get("pid") > 0;
        if limits_pids && !hierarchy.controllers.contains("pids") {
            return Err("--pod-max-pids and reserved PIDs need the cgroup controller pids".into());
        }
        let huge_pages = hierarchy.controllers.contains("hugetlb");
        let pod_max_pids = config.pod_max_pids.unwrap_or(machine.pids / 2);
        Ok(NodeResources {
            totals: Arc::new(Totals {
                capacity: allocatable::capacity(&machine, huge_pages),
                allocatable: allocatable::allocatable(&machine, config, huge_pages)?,
                all_pods: allocatable::limits_of_all_pods(&machine, &config.reserved),
                // The kernel refuses a limit above its own.
                pod_max_pids: (pod_max_pids > 0).then(|| pod_max_pids.min(machine.pids)),
            }),
            cgroups: Arc::new(Cgroups::open(hierarchy, cgroup_root, driver)),
            pressures: watch::Sender::default(),
            disk_consumers: watch::Sender::default(),
        })
    }

    /// Without `pods` and devices.
    pub fn allocatable(&self) -> &Resources {
        &self.totals.allocatable
    }

    /// `capacity` and `allocatable` of the Node's status, without `pods` and devices.
    pub fn for_status(&self) -> [Value; 2] {
        [&self.totals.capacity, &self.totals.allocatable].map(allocatable::to_json)
    }

    pub fn limits_of_all_pods(&self) -> &Limits {
        &self.totals.all_pods
    }

    pub fn limits_of_pod(&self, pod: &Pod) -> Limits {
        pod::cgroup_limits(pod, self.totals.pod_max_pids)
    }

    /// The parent of the cgroups of the pod's sandbox and containers.
    pub fn cgroup_parent(&self, pod: &Pod) -> String {
        self.cgroups.pod_path(pod)
    }

    /// For creating or resizing a container.
    pub fn for_container(&self, pod: &Pod, spec: &Container) -> cri::LinuxContainerResources {
        let node_memory = self.totals.capacity.get("memory");
        container::container(pod, spec, &self.cgroups.hierarchy, node_memory)
    }

    /// The part of a sandbox's configuration that is about resources.
    pub fn for_sandbox(&self, pod: &Pod) -> cri::LinuxPodSandboxConfig {
        cri::LinuxPodSandboxConfig {
            cgroup_parent: self.cgroup_parent(pod),
            resources: Some(container::sandbox(pod)),
            overhead: Some(container::overhead(pod)),
            ..Default::default()
        }
    }
}
