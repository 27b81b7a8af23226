//! The worker's part in a pod's restrictions: reporting those that the node cannot enforce, and evicting for storage limits.

use super::{Worker, eviction};
use crate::pods::plan::{Failure, TargetState};
use crate::runtime::unsupported;

impl Worker {
    fn is_active(&self) -> bool {
        self.target_state == TargetState::Run && !self.memory.ended
    }

    /// A pod that an earlier release started despite such fields keeps running in its sandbox.
    pub(super) fn check_unsupported_fields(&mut self) {
        let fields = unsupported::fields(&self.desired.pod, &self.context.facts.features);
        let consequence = if self.has_sandbox() {
            "the pod was started without these restrictions and cannot start again"
        } else {
            "the pod cannot start because the node cannot enforce its restrictions"
        };
        let message = (!fields.is_empty()).then(|| format!("{consequence}: {}", fields.join("; ")));
        if let Some(message) = message
            .as_ref()
            .filter(|_| message != self.memory.unsupported && self.is_active())
        {
            self.event("Warning", "UnsupportedField", message, "");
        }
        self.memory.unsupported = message;
        if !self.has_warned_of_se_linux
            && self.is_active()
            && unsupported::ignores_se_linux(&self.desired.pod, &self.context.facts.features)
        {
            self.has_warned_of_se_linux = true;
            let message = "seLinuxOptions is ignored: SELinux is not enabled on this node, or container-selinux is not installed";
            self.event("Warning", "SELinuxOptionsIgnored", message, "");
        }
    }

    pub(super) fn watch_storage(&mut self) {
        if !self.is_active() {
            if let Some(task) = self.storage_watch.take() {
                task.abort();
            }
        } else if let Some(message) = self.desired.eviction.clone() {
            self.event("Warning", "Evicted", message.as_str(), "");
            self.memory.failure = Some(Failure::evicted(message));
        } else if self.storage_watch.is_none()
            && !self.desired.is_resumed
            && eviction::has_limits(&self.desired.pod)
            && self.dirs.limits_marker().exists()
        {
            let watch = eviction::watch(self.context.clone(), self.handle.clone());
            self.storage_watch =
                Some(tokio::spawn(tasks::finite("storage-limits", watch)).abort_handle());
        }
    }
}
