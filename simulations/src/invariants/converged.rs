//! Once the faults end, the cluster converges: all servers have the same revision and digest, every workload has its replicas
//! available, every Job is finished, every node is ready, and the format level is the highest that all servers support.

use super::Violation;
use crate::objects::{DEFINITIONS, WIDGETS};
use eventstore::{Time, View};
use serde_json::Value;
use types::json::{items, text};

/// (resource, whether an object of it is at its desired state).
type Row = (&'static str, fn(&Value, &View) -> bool);

const ROWS: [Row; 13] = [
    (DEFINITIONS, |definition, _| {
        has_condition(definition, "Established")
            && definition["metadata"]["deletionTimestamp"].is_null()
    }),
    (WIDGETS, |widget, view| {
        let exists = |owner: &Value| {
            view.list(WIDGETS, None)
                .any(|it| owner["uid"] == it.uid().to_string().as_str())
        };
        items(&widget["metadata"]["ownerReferences"])
            .iter()
            .all(exists)
    }),
    ("nodes", |node, _| has_condition(node, "Ready")),
    ("apps/deployments", |set, _| is_rolled_out(set)),
    ("apps/statefulsets", |set, _| is_rolled_out(set)),
    ("replicationcontrollers", |set, _| {
        all_equal(
            set,
            &set["spec"]["replicas"],
            &["replicas", "availableReplicas"],
        )
    }),
    ("apps/daemonsets", |set, view| {
        let nodes = view.list("nodes", None).count();
        all_equal(
            set,
            &nodes.into(),
            &["updatedNumberScheduled", "numberAvailable"],
        )
    }),
    ("batch/jobs", |job, _| {
        has_condition(job, "Complete") || has_condition(job, "Failed")
    }),
    // The workload's schedule is every minute.
    ("batch/cronjobs", |cron, view| {
        let created = &cron["metadata"]["creationTimestamp"];
        let times = [created, &cron["status"]["lastScheduleTime"]];
        let last = times
            .iter()
            .filter_map(|time| Time::parse(text(time)))
            .max();
        last.is_some_and(|last| view.time().since_ms(last) <= 60_000)
    }),
    ("policy/poddisruptionbudgets", |budget, view| {
        let pods = view.list("pods", Some(text(&budget["metadata"]["namespace"])));
        let labels = &budget["spec"]["selector"]["matchLabels"];
        let pods = pods.filter(|pod| pod.to_value()["metadata"]["labels"]["app"] == labels["app"]);
        all_equal(budget, &pods.count().into(), &["currentHealthy"])
    }),
    ("resourcequotas", |quota, view| {
        let namespace = Some(text(&quota["metadata"]["namespace"]));
        let maps = view.list("configmaps", namespace).count();
        text(&quota["status"]["used"]["configmaps"]) == maps.to_string()
    }),
    ("autoscaling/horizontalpodautoscalers", |autoscaler, _| {
        let status = &autoscaler["status"];
        has_condition(autoscaler, "AbleToScale")
            && status["currentReplicas"] == status["desiredReplicas"]
    }),
    ("pods", |pod, _| {
        pod["metadata"]["deletionTimestamp"].is_null() && pod["status"]["phase"] != "Pending"
    }),
];

/// The reason why the cluster has not converged yet; `None` if it has.
pub fn missing(views: &[(String, View)], servers: usize) -> Option<String> {
    if views.len() < servers {
        return Some(format!("{} of {servers} servers are up", views.len()));
    }
    let level = views.first()?.1.level;
    if level != eventstore::MAX_SUPPORTED_VERSION {
        return Some(format!("the format level is still {level}"));
    }
    unsettled(views)
}

/// The reason why these servers do not agree on a state in which every object is as desired; `None` if they do.
pub fn unsettled(views: &[(String, View)]) -> Option<String> {
    let (first_name, first) = views.first()?;
    for (name, view) in views {
        if (view.revision, view.digest) != (first.revision, first.digest) {
            return Some(format!(
                "{name} is at revision {}, {first_name} at {}",
                view.revision, first.revision
            ));
        }
    }
    ROWS.iter().find_map(|(resource, is_done)| {
        let mut objects = first
            .list(resource, None)
            .map(|object| (&object.key, object.to_value()));
        let (key, object) = objects.find(|(_, object)| !is_done(object, first))?;
        Some(format!("{key} has the status {}", object["status"]))
    })
}

pub fn violation(missing: String) -> Violation {
    Violation::new("convergence", missing)
}

fn is_rolled_out(set: &Value) -> bool {
    let counts = ["replicas", "updatedReplicas", "availableReplicas"];
    all_equal(set, &set["spec"]["replicas"], &counts)
}

/// Whether the status is of the current generation, and each of these fields has the wanted count.
fn all_equal(object: &Value, wanted: &Value, fields: &[&str]) -> bool {
    let status = &object["status"];
    let has = |field: &&str| wanted.as_u64() == Some(status[field].as_u64().unwrap_or(0));
    status["observedGeneration"] == object["metadata"]["generation"] && fields.iter().all(has)
}

fn has_condition(object: &Value, kind: &str) -> bool {
    let mut conditions = items(&object["status"]["conditions"]).iter();
    conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
}
