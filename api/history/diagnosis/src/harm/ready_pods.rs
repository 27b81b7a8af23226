//! Whether a workload or a Service would have fewer ready pods than both now and before the change.

use serde_json::Value;
use types::json::{items, text, values_at};

use super::Comparison;
use crate::graph::selectors;
use crate::health::{Defect, defects, pods};
use crate::object::Decoded;
use crate::resources::{CLAIMS, DEPLOYMENTS, ENDPOINTS, PODS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status::{self, number};
use crate::trial;

impl Comparison<'_> {
    pub(super) fn loss_of_workload(&self, workload: &Decoded, future: &Decoded) -> Option<Defect> {
        // A change of its pods shows in its status.
        if workload.stored == future.stored || pods::is_batch(workload) {
            return None;
        }

        let resource = workload.resource();
        let now = count(self.now.pods(workload).iter().filter(|it| is_ready(it)));
        let mut least = match self.earlier(workload.key()) {
            Some(was) if !status::is_at_rest(&was) => now.min(status::ready_pods(resource, &was)),
            // Somebody else has created or started it, or else the result asks for no pods.
            Some(_) | None => now,
        };
        least = least.min(wanted_pods(future));
        if least == 0 {
            return None;
        }

        // The sandbox starts a pod even if that lacks its ConfigMap or Secret.
        let mut missing = defects::missing(self.result, future).into_iter();
        let obstacle = missing.find(|it| it.stage == Stage::Start);
        let after = if obstacle.is_some() {
            let pods = self.result.pods(future);
            let old = pods.iter().filter(|it| is_ready(it) && !self.is_new(it));
            count(old).max(now.min(kept_by_stalled_rollout(future)))
        } else {
            let pods = self.result.pods(future);
            count(
                pods.iter()
                    .filter(|it| is_ready(it) || self.may_become_ready(it)),
            )
        };
        if after >= least {
            return None;
        }

        let of_pods = || {
            trial::of_pods(self.result, self.sandbox, future)
                .into_iter()
                .next()
        };
        Some(loss(after, now, obstacle.or_else(of_pods)))
    }

    /// `service` is the result's.
    pub(super) fn loss_of_service(&self, service: &Decoded) -> Option<Defect> {
        if service["spec"]["selector"].is_null() || service["spec"]["type"] == "ExternalName" {
            return None;
        }
        let key = service.sibling(ENDPOINTS, &service.key().name);
        let ready = |endpoints: Option<Decoded>| {
            endpoints.map_or(0, |it| status::ready_pods(ENDPOINTS, &it))
        };

        let now = ready(self.now.get(&key));
        let mut after = ready(self.result.get(&key));
        if after >= now {
            return None;
        }

        let least = match self.earlier(service.key()) {
            Some(_) => now.min(ready(self.earlier(&key))),
            // Another cluster's objects may ask for fewer pods.
            None if self.trial.since == 0 => 1,
            None => now,
        };
        for workload in selectors::workloads(self.result, service) {
            let pods = self.result.pods(&workload);
            after += count(
                pods.iter()
                    .filter(|it| !is_ready(it) && self.may_become_ready(it)),
            );
        }
        (after < least).then(|| loss(after, now, None))
    }

    fn is_new(&self, pod: &Decoded) -> bool {
        let present = self.now.get(pod.key());
        present.is_none_or(|it| it.stored.uid() != pod.stored.uid())
    }

    /// Whether it is a new pod that waits only for a program which the sandbox does not run.
    fn may_become_ready(&self, pod: &Decoded) -> bool {
        let spec = &pod["spec"];
        let waits_for_program = spec["nodeName"].is_string()
            || !matches!(text(&spec["schedulerName"]), "" | "default-scheduler")
            || !items(&spec["schedulingGates"]).is_empty()
            || awaits_provisioner(self.result, pod);
        waits_for_program && self.is_new(pod) && !pod.stored.is_terminating()
    }
}

fn loss(after: i64, now: i64, cause: Option<Defect>) -> Defect {
    let text = format!("its ready pods would go from {now} to {after}");
    match cause {
        Some(cause) => Defect {
            text: format!("{text}: {}", cause.text),
            ..cause
        },
        None => Defect::new(Stage::Status, text),
    }
}

fn count<'a>(pods: impl Iterator<Item = &'a Decoded>) -> i64 {
    pods.count() as i64
}

fn is_ready(pod: &Decoded) -> bool {
    !pod.stored.is_terminating() && status::ready_pods(PODS, pod) > 0
}

/// A DaemonSet's count follows from the nodes, so a loss there is never asked for.
fn wanted_pods(workload: &Decoded) -> i64 {
    workload["spec"]["replicas"].as_i64().unwrap_or(i64::MAX)
}

fn awaits_provisioner(scene: Scene, pod: &Decoded) -> bool {
    let references = types::pod::references::all(pod, &pod.key().name);
    let claims = references
        .into_iter()
        .filter(|(it, _)| it.resource == CLAIMS);
    let mut claims = claims.filter_map(|(it, _)| scene.get(&pod.sibling(CLAIMS, &it.name)));
    claims.any(|it| it["spec"]["volumeName"].is_null())
}

/// The old pods that a rolling update keeps if no new one becomes ready.
fn kept_by_stalled_rollout(workload: &Decoded) -> i64 {
    let strategy = if workload.resource() == DEPLOYMENTS {
        &workload["spec"]["strategy"]
    } else {
        &workload["spec"]["updateStrategy"]
    };
    if strategy["type"] != "RollingUpdate" {
        return 0;
    }

    let desired = &workload["status"]["desiredNumberScheduled"];
    let pods = number(workload["spec"].get("replicas").unwrap_or(desired));
    let unavailable = match values_at(strategy, "rollingUpdate.maxUnavailable").first() {
        Some(Value::String(percent)) => {
            pods * percent.trim_end_matches('%').parse::<i64>().unwrap_or(0) / 100
        }
        Some(count) => number(count),
        None => 1,
    };
    pods - unavailable
}
