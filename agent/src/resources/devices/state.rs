//! The devices of each resource and the containers that hold them, and the choice of devices for a container. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use agent_protocol::plugins::devices::DevicePluginOptions;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::edits::Edits;

/// After the agent's start, devices count as they last were for this long, while their plugins register again.
const RESTART_GRACE: Duration = Duration::from_secs(30);
/// The devices of a plugin that is gone stay in the capacity for this long, as in the kubelet.
const LOST_GRACE: Duration = Duration::from_secs(300);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub resources: BTreeMap<String, Resource>,
    /// By pod uid.
    pub pods: BTreeMap<String, Vec<Assignment>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Resource {
    /// Whether each device is healthy, by id.
    pub devices: BTreeMap<String, bool>,
    #[serde(skip)]
    pub link: Link,
}

pub(super) enum Link {
    Connected(Plugin),
    /// Read from the file at this time.
    Restored(Instant),
    Lost(Instant),
}

impl Default for Link {
    fn default() -> Self {
        Link::Restored(Instant::now())
    }
}

#[derive(Clone)]
pub(super) struct Plugin {
    /// A later connection has a higher one.
    pub id: u64,
    pub endpoint: PathBuf,
    pub options: DevicePluginOptions,
}

/// The devices of one resource in one container.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Assignment {
    pub container: String,
    pub resource: String,
    pub ids: Vec<String>,
    /// Of an init container that ends, so the pod's later containers may have the same devices.
    pub is_reusable: bool,
    pub needs_pre_start: bool,
    pub edits: Edits,
}

impl Resource {
    pub fn plugin(&self) -> Option<&Plugin> {
        match &self.link {
            Link::Connected(plugin) => Some(plugin),
            _ => None,
        }
    }

    pub fn healthy(&self) -> BTreeSet<String> {
        let is_served = match self.link {
            Link::Connected(_) => true,
            Link::Restored(since) => since.elapsed() < RESTART_GRACE,
            Link::Lost(_) => false,
        };
        let devices = self.devices.iter();
        let healthy = devices.filter(|(_, is_healthy)| is_served && **is_healthy);
        healthy.map(|(id, _)| id.clone()).collect()
    }
}

/// The devices that a container may get.
pub(super) struct Candidates {
    /// Those of the pod's init containers. They are taken first.
    pub reusable: Vec<String>,
    pub free: BTreeSet<String>,
}

impl State {
    /// Forgets the devices of plugins that have stayed away. Returns whether there were any.
    pub fn expire(&mut self) -> bool {
        let mut has_changed = false;
        for resource in self.resources.values_mut() {
            if let Link::Restored(since) | Link::Lost(since) = resource.link
                && since.elapsed() >= LOST_GRACE
            {
                has_changed |= !std::mem::take(&mut resource.devices).is_empty();
            }
        }
        has_changed
    }

    pub fn assignments(&self, pod_uid: &str) -> &[Assignment] {
        self.pods.get(pod_uid).map_or(&[], Vec::as_slice)
    }

    pub fn candidates(&self, pod_uid: &str, resource: &str) -> Candidates {
        let healthy = self.resources.get(resource).map(Resource::healthy);
        let (mut free, mut reusable) = (healthy.clone().unwrap_or_default(), BTreeSet::new());
        for (uid, assignments) in &self.pods {
            for held in assignments.iter().filter(|it| it.resource == resource) {
                for id in &held.ids {
                    free.remove(id);
                    if uid == pod_uid && held.is_reusable {
                        reusable.insert(id.clone())
                    } else {
                        reusable.remove(id)
                    };
                }
            }
        }
        reusable.retain(|id| healthy.as_ref().is_some_and(|it| it.contains(id)));
        Candidates {
            reusable: reusable.into_iter().collect(),
            free,
        }
    }
}

impl Candidates {
    /// Ids that a plugin prefers and that are not free are ignored.
    pub fn choose(mut self, count: usize, preferred: &[String]) -> Vec<String> {
        let mut ids = self.reusable;
        ids.extend(preferred.iter().filter_map(|id| self.free.take(id)));
        ids.extend(self.free);
        ids.truncate(count);
        ids
    }
}
