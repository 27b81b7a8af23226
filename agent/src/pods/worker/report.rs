//! Publishes a pod's status: to the server, and as a view for the rest of the agent.

use std::sync::Arc;

use super::{View, Worker};
use crate::pods::status::{self, Host};
use crate::runtime::isolation::Isolation;
use crate::{Timestamp, proto};

impl Worker {
    /// Computes the status and hands it on if it differs.
    pub(super) fn report(&mut self, now: Timestamp) {
        let stands = self.last_status_stands();
        if !stands {
            let handler = Isolation::of_sandbox(&self.dirs).handler;
            let host = Host {
                ip: &self.context.host_ip,
                runtime: &self.context.runtime_name,
                mounts: self.context.facts.features.mount_support(&handler),
                stop_signals: self.context.outbox.takes_stop_signals(),
            };
            let mut status = status::pod_status(&self.input(now), host, &self.reported);
            let network = &self.context.facts.network;
            network.add_secondary_ip(&self.desired.pod, &mut status);
            if status["podIP"].is_null() && !self.reported["podIP"].is_null() && self.memory.ended {
                // A pod that has ended keeps the address that it had.
                status["podIP"] = self.reported["podIP"].clone();
                status["podIPs"] = self.reported["podIPs"].clone();
            }
            let before = std::mem::replace(&mut self.reported, status);
            self.tell_back_offs(&before);
        }
        self.handle.lock().terminated =
            !self.should_run() && !self.input(now).has_live_containers();
        let view = View {
            probes: self.probe_counts.clone(),
            pod: self.desired.pod.clone(),
            handle: self.handle.clone(),
            observed: self.observed.clone(),
            status: self.reported.clone(),
        };
        let meta = &self.desired.pod.metadata;
        self.context
            .views
            .lock()
            .expect("no holder of this lock can panic: it only moves values")
            .insert(meta.uid.clone(), Arc::new(view));
        if self.desired.silent || self.desired.removed.is_some() || stands {
            return;
        }
        let bytes = match &self.sent {
            Some((value, bytes)) if *value == self.reported => bytes.clone(),
            _ => self.reported.to_string().into_bytes(),
        };
        self.sent = Some((self.reported.clone(), bytes.clone()));
        self.context.outbox.pod_status(proto::PodStatus {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            status: bytes,
            base_revision: self.desired.revision,
        });
    }

    /// The pod has its final phase and its containers were removed, so the runtime no longer shows how they ended.
    fn last_status_stands(&self) -> bool {
        let ended = matches!(
            self.reported["phase"].as_str(),
            Some("Succeeded" | "Failed")
        );
        ended && self.observed.containers.is_empty()
    }

    pub(super) fn say_gone(&self) {
        if self.desired.silent || self.handle.is_removed() {
            return;
        }
        let meta = &self.desired.pod.metadata;
        self.context.outbox.pod_gone(proto::PodGone {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            status: self.reported.to_string().into_bytes(),
        });
    }
}
