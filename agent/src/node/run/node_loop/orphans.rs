//! Removes what the node keeps of pods that are not assigned to it: containers, mounts, files and logs.

use std::sync::Arc;

use types::pod::Pod;
use types::pod::storage::REMOVED_GRACE_S;

use super::NodeLoop;
use crate::pods::worker::Handle;
use crate::resources::admission::is_static_uid;
use crate::runtime::logs::files::entries;

impl NodeLoop {
    /// Whether the pod was last assigned by a cluster that a recovery has replaced.
    pub(super) fn is_of_replaced_cluster(&self, uid: &str) -> bool {
        let cluster_id = self.saved.cluster_of(uid);
        cluster_id.is_some_and(|it| it != self.cluster_id)
    }

    /// A stateful pod that a recovery has removed keeps its whole grace period, because its successor waits for it on every node.
    pub(super) fn max_grace_s(&self, uid: &str) -> u32 {
        if self.is_of_replaced_cluster(uid) && self.saved.is_stateful(uid) {
            return u32::MAX;
        }
        REMOVED_GRACE_S
    }

    /// Those that the runtime lists. What a worker has just removed may still be listed, and the next worker then finds nothing.
    pub(super) fn remove_orphans(&mut self) {
        for uid in Vec::from_iter(self.held.keys().filter(|uid| self.is_orphan(uid)).cloned()) {
            self.remove_orphan(&uid);
        }
    }

    /// Also those that have only a directory, because they never got a sandbox or their clean-up was interrupted.
    pub(super) fn sweep(&mut self) {
        if !self.is_listed {
            return;
        }
        self.remove_orphans();
        for entry in entries(&self.context.pods_dir) {
            let name = entry.file_name().to_string_lossy().into_owned();
            // The directory may be a file system's root.
            if name != "lost+found" && entry.path().is_dir() && self.is_orphan(&name) {
                self.remove_orphan(&name);
            }
        }
    }

    fn is_orphan(&self, uid: &str) -> bool {
        let is_unwanted = match (is_static_uid(uid), &self.statics.wanted) {
            (true, Some(wanted)) => wanted.iter().all(|pod| pod.uid != uid),
            (true, None) => false,
            (false, _) => self.complete && !self.waiting.contains_key(uid),
        };
        is_unwanted && !self.pods.contains_key(uid) && !self.gone.contains(uid)
    }

    fn remove_orphan(&mut self, uid: &str) {
        let saved = self.saved.unconfirmed.get(uid).map(|it| it.pod.clone());
        let pod = saved.unwrap_or_else(|| Arc::new(self.unknown_pod(uid)));
        tracing::info!(
            pod = pod.metadata.name,
            uid,
            "removing a pod that is not assigned to this node"
        );
        self.saved.remove(uid);
        let handle = Handle::new(pod, 0);
        handle.removed(self.max_grace_s(uid));
        self.start_worker(handle);
    }

    /// Just enough of a pod to take it down.
    fn unknown_pod(&self, uid: &str) -> Pod {
        let listed = self
            .held
            .get(uid)
            .map(|it| (it.namespace.clone(), it.name.clone()));
        let of_logs = || {
            entries(&self.context.logs_dir).find_map(|entry| {
                let folder = entry.file_name().into_string().ok()?;
                let (namespace, name) = folder
                    .strip_suffix(uid)?
                    .strip_suffix('_')?
                    .split_once('_')?;
                Some((namespace.to_owned(), name.to_owned()))
            })
        };
        let (namespace, name) = listed.or_else(of_logs).unwrap_or_default();
        let mut pod = Pod::default();
        pod.metadata.uid = uid.to_owned();
        pod.metadata.namespace = namespace;
        pod.metadata.name = name;
        pod
    }
}
