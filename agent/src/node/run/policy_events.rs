//! Tells the owners of running pods, by an Event, when the pods' NetworkPolicies are not in force on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::pods::worker::NodeContext;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// An Event expires after an hour, so one that still applies is recorded again.
const REPEAT_INTERVAL: Duration = Duration::from_mins(30);

pub(super) async fn run(context: Arc<NodeContext>) {
    let Some(enforcement) = context.facts.network.enforcement() else {
        return;
    };
    // When each pod was last told, by uid.
    let mut told = BTreeMap::<String, Instant>::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let now = enforcement.borrow().clone();
        told.retain(|uid, at| now.problem_of(uid).is_some() && at.elapsed() < REPEAT_INTERVAL);
        for view in context.pod_views() {
            let uid = &view.pod.metadata.uid;
            if let Some(problem) = now.problem_of(uid)
                && !told.contains_key(uid)
            {
                told.insert(uid.clone(), Instant::now());
                let message = format!("The pod's NetworkPolicies cannot be enforced: {problem}");
                context.event(
                    &view.pod,
                    "Warning",
                    "NetworkPolicyNotEnforced",
                    message,
                    "",
                );
            }
        }
    }
}
