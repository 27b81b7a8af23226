//! Starts the agent's tasks that stand beside its session and its pods.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::{
    Agent, AgentError, background, configz, displaced_pods, kernel, policy_events, registry_hosts,
    rule_repair,
};
use crate::node::monitoring::{self, Monitor, listener, pod_resources};
use crate::runtime::containerd;
use crate::session::dial::Dialer;

impl Agent {
    pub(super) fn spawn_monitoring(
        &mut self,
        tasks: &mut JoinSet<()>,
        dialer: Arc<dyn Dialer>,
    ) -> Arc<Monitor> {
        let (config, context) = (&self.config, &self.context);
        let monitor = Monitor::new(
            context.clone(),
            &config.node_name,
            configz::render(config),
            config.node.certificates.clone(),
        );
        tasks.spawn(tasks::finite(
            "usage-reports",
            monitoring::report_usage(monitor.clone()),
        ));
        tasks.spawn(tasks::finite(
            "pod-resources",
            pod_resources::serve(monitor.clone(), context.plugins.pod_resources_socket()),
        ));
        tasks.spawn(tasks::finite(
            "oom-events",
            kernel::report_oom_kills(context.clone()),
        ));
        if let Some(socket) = self.listener.take() {
            tasks.spawn(tasks::endless(
                "kubelet-port",
                listener::serve(socket, monitor.clone(), dialer),
            ));
        }
        monitor
    }

    pub(super) fn spawn_upkeep(&self, tasks: &mut JoinSet<()>) -> Result<(), AgentError> {
        tasks.spawn(tasks::endless(
            "rule-repair",
            rule_repair::run(self.context.clone(), self.network.clone()),
        ));
        tasks.spawn(tasks::finite(
            "displaced-pods",
            displaced_pods::run(self.context.clone(), self.network.displaced.subscribe()),
        ));
        tasks.spawn(tasks::finite(
            "policy-events",
            policy_events::run(self.context.clone()),
        ));
        tasks.spawn(tasks::endless(
            "image-import",
            background::import(self.context.clone()),
        ));
        tasks.spawn(tasks::endless(
            "log-rotation",
            background::rotate_logs(self.context.clone(), self.config.logs.clone()),
        ));
        if self.service.own().is_some() {
            let dir = containerd::registries_dir(
                self.config.registries_dir.as_deref(),
                &self.config.data_dir,
            )?;
            tasks.spawn(tasks::endless(
                "registry-hosts",
                registry_hosts::run(self.context.clone(), dir),
            ));
        }
        Ok(())
    }
}
