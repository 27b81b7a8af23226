//! Holds back new sandboxes and containers until the node's network is ready for the pod.

use chrono::TimeDelta;

use super::ActionRunner;

/// A shorter wait is normal after the agent starts, and gets no event.
const FIRST_EVENT_AFTER: TimeDelta = TimeDelta::seconds(3);
const EVENT_INTERVAL: TimeDelta = TimeDelta::seconds(60);

impl ActionRunner {
    pub(super) fn network_is_ready(&mut self) -> bool {
        let Err(cause) = self.context.facts.network.ready(&self.pod) else {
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
