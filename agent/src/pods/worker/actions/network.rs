//! Holds back new sandboxes and containers until the node's network is ready for the pod, and its NetworkPolicies are in force.

use chrono::TimeDelta;

use super::ActionRunner;
use crate::pods::plan::Action;

/// A shorter wait is normal after the agent starts, and gets no event.
const FIRST_EVENT_AFTER: TimeDelta = TimeDelta::seconds(3);
const EVENT_INTERVAL: TimeDelta = TimeDelta::seconds(60);

impl ActionRunner {
    pub(super) async fn network_is_ready(&mut self, action: &Action) -> bool {
        let (network, pod) = (&self.context.facts.network, &*self.pod);
        let ips: &[String] = match action {
            // These would be the addresses of the sandbox that is being replaced.
            Action::RunSandbox { .. } => &[],
            _ => &self.ips,
        };
        let ready = match network.ready(pod) {
            Ok(())
                if matches!(action, Action::RunSandbox { .. }) && network.is_outdated_for(pod) =>
            {
                Err("the node has only its saved view of the cluster".to_owned())
            }
            Ok(()) => network.admit(pod, ips).await,
            waiting => waiting,
        };
        let Err(cause) = ready else {
            self.memory.network_event_at = None;
            return true;
        };
        let now = self.context.now();
        let due = *self
            .memory
            .network_event_at
            .get_or_insert(now + FIRST_EVENT_AFTER);
        if now >= due {
            let message = format!("network is not ready: {cause}");
            self.event("Warning", "NetworkNotReady", message, "");
            self.memory.network_event_at = Some(now + EVENT_INTERVAL);
        }
        false
    }
}
