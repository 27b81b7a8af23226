//! The rules of the `--wait` of `undo` and `restore`. The service is back only if one round shows its health, and then its objects.

use std::time::Duration;

use protocol::{Faults, Key, RestoreRequest, RestoreResult};

use crate::recheck::{self, Obstacle};
use crate::verdict::{Verdict, verdict};
use crate::watch::{Limits, Watch};

/// The answers of one round. A request that has failed gives None.
#[derive(Default)]
pub struct Round {
    pub faults: Option<Faults>,
    /// Of `ServiceWatch::recheck`.
    pub again: Option<RestoreResult>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    Back,
    NotBack,
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Foregone {
    StalePods,
    /// The undo takes only a part of an operation, whose rest deleted something. What is gone has no health.
    DeletionsLeft,
    Unchecked,
}

pub struct ServiceWatch<'a> {
    request: &'a RestoreRequest,
    first: &'a RestoreResult,
    pub watch: Watch,
    /// The objects whose change the last round found repeated.
    repeated: Vec<Key>,
}

impl<'a> ServiceWatch<'a> {
    /// `first` is the result of `request`, without masks.
    pub fn new(request: &'a RestoreRequest, first: &'a RestoreResult, wait: Duration) -> Self {
        let limits = Limits {
            wait,
            quiet: None,
            undoes: false,
        };
        Self {
            request,
            first,
            watch: Watch::new(limits),
            repeated: Vec::new(),
        }
    }

    /// Why no wait can end with the service back. Of the pods that carry the change, only a Job's end by themselves.
    pub fn foregone(&self) -> Option<Foregone> {
        let first = self.first;
        let mut stale = first.stale_pods.iter();
        if stale.any(|it| !first.of_jobs.contains(&it.key)) {
            return Some(Foregone::StalePods);
        }
        if first.part.as_ref().is_some_and(|it| it.leaves_deletions) {
            return Some(Foregone::DeletionsLeft);
        }
        (!first.unchecked.is_empty()).then_some(Foregone::Unchecked)
    }

    /// The request that checks the objects in each round.
    pub fn recheck(&self) -> RestoreRequest {
        recheck::request(self.request, self.first)
    }

    /// Returns the pause before the next round, or None at the end.
    pub fn observe(&mut self, elapsed: Duration, round: &Round) -> Option<Duration> {
        let obstacles = self.obstacles(round);
        let repeated = Vec::from_iter(obstacles.iter().filter_map(|it| match it {
            Obstacle::Repeated(key, _) => Some(key.clone()),
            Obstacle::Unconfirmed(_) | Obstacle::StalePod(_) | Obstacle::WithoutPods(_) => None,
        }));

        // One round may fall between a program's deletion of an object and its creation.
        if repeated.iter().any(|key| self.repeated.contains(key)) {
            return None;
        }
        self.repeated = repeated;

        let is_clear = round.again.is_some() && obstacles.is_empty();
        self.watch
            .observe(elapsed, round.faults.as_ref().filter(|_| is_clear))
    }

    pub fn obstacles(&self, round: &Round) -> Vec<Obstacle> {
        let mut found = Vec::new();
        if let Some(again) = &round.again {
            found.extend(recheck::obstacles(self.first, again));
        }

        let stopped = round.faults.iter().flat_map(|it| &it.without_pods);
        let stopped = stopped.filter(|key| !self.is_kept(key)).cloned();
        found.extend(stopped.map(Obstacle::WithoutPods));
        found
    }

    /// What the last round means.
    pub fn verdict(&self, round: &Round) -> Service {
        let obstacles = self.obstacles(round);
        if obstacles
            .iter()
            .any(|it| !matches!(it, Obstacle::Unconfirmed(_)))
        {
            return Service::NotBack;
        }

        // No release is on trial, so every verdict of guilt means the same.
        match round.faults.as_ref().map(|it| verdict(it, 0)) {
            Some(Verdict::Passed) if round.again.is_some() && obstacles.is_empty() => Service::Back,
            Some(Verdict::Passed | Verdict::Incomplete) | None => Service::Unknown,
            Some(_) => Service::NotBack,
        }
    }

    /// By the request's answers, and not by a rule.
    fn is_kept(&self, key: &Key) -> bool {
        let request = self.request;
        let is_namespace =
            |resource: &str, name: &str| resource == "namespaces" && name == key.namespace;
        let is_named = request
            .keep
            .iter()
            .any(|it| it == key || is_namespace(&it.resource, &it.name));
        let is_excluded = request.exclude.iter().any(|it| match &it.name {
            Some(name) => {
                (it.resource == key.resource && *name == key.name)
                    || is_namespace(&it.resource, name)
            }
            None => it.resource == key.resource,
        });

        let text = recheck::text_of(key);
        let has_kept_conflict = self.first.conflicts.iter().any(|it| it.key == text);
        let has_kept_user =
            !request.keep_users.is_empty() && self.first.kept.iter().any(|it| it.key == text);
        is_named || is_excluded || has_kept_conflict || has_kept_user
    }
}

#[cfg(test)]
mod tests {
    use super::Service::{Back, NotBack, Unknown};
    use super::*;
    use serde_json::{Value, from_value, json};

    fn web() -> Value {
        json!({"resource": "apps/deployments", "namespace": "shop", "name": "web"})
    }

    fn image(from: &str) -> Value {
        json!({"items": [{"key": web(), "change": "updated", "diff": [{"path": "image", "from": from, "to": "good"}]}]})
    }

    fn item(change: &str) -> Value {
        json!({"items": [{"key": web(), "change": change}]})
    }

    fn undone(mut result: Value) -> Value {
        result["undone"] = json!([7]);
        result
    }

    /// Repeats one round until the watch ends. Null stands for a failed request.
    fn watch(request: &Value, first: &Value, faults: &Value, again: &Value) -> (Service, u64) {
        let request = from_value(request.clone()).unwrap();
        let first = from_value(first.clone()).unwrap();
        let round = Round {
            faults: from_value(faults.clone()).unwrap(),
            again: from_value(again.clone()).unwrap(),
        };
        let mut watch = ServiceWatch::new(&request, &first, Duration::from_secs(60));
        match watch.foregone() {
            Some(Foregone::StalePods) => return (NotBack, 0),
            Some(Foregone::DeletionsLeft | Foregone::Unchecked) => return (Unknown, 0),
            None => {}
        }

        let mut elapsed = Duration::ZERO;
        while let Some(pause) = watch.observe(elapsed, &round) {
            elapsed += pause;
        }
        (watch.verdict(&round), elapsed.as_secs())
    }

    #[test]
    fn only_a_repeated_change_or_missing_evidence_fails_a_healthy_service() {
        let note = json!([{"key": "pods/shop/a", "why": "w"}]);
        let other = json!({"items": [{"key": {"name": "other"}, "change": "created"}]});
        for (first, again, expected) in [
            (undone(image("bad")), json!({}), (Back, 16)),
            (undone(image("bad")), image("bad"), (NotBack, 2)),
            (undone(image("bad")), image("fixed"), (Back, 16)),
            (undone(image("bad")), item("created"), (NotBack, 2)),
            (undone(item("created")), item("updated"), (NotBack, 2)),
            (undone(item("deleted")), item("deleted"), (NotBack, 2)),
            (undone(other.clone()), image("bad"), (NotBack, 2)),
            (undone(json!({})), json!({"conflicts": note}), (Unknown, 60)),
            (
                undone(json!({"conflicts": note})),
                json!({"conflicts": note}),
                (Back, 16),
            ),
            (image("bad"), image("bad"), (NotBack, 2)),
            (other.clone(), image("new"), (Back, 16)),
            (other.clone(), item("deleted"), (Back, 16)),
            (other, json!({"notBack": note}), (Back, 16)),
            (json!({}), image("bad"), (NotBack, 2)),
            (json!({}), Value::Null, (Unknown, 60)),
            (json!({}), json!({"unchecked": note}), (Unknown, 60)),
            (json!({"unchecked": note}), json!({}), (Unknown, 0)),
            (json!({"part": {"rest": [6]}}), json!({}), (Back, 16)),
            (
                json!({"part": {"leavesDeletions": true}}),
                json!({}),
                (Unknown, 0),
            ),
            (json!({"stalePods": note}), json!({}), (NotBack, 0)),
            (
                json!({"stalePods": note, "ofJobs": ["pods/shop/a"]}),
                json!({}),
                (Back, 16),
            ),
            (
                json!({"stalePods": note, "ofJobs": ["pods/shop/a"]}),
                json!({"stalePods": note}),
                (NotBack, 60),
            ),
        ] {
            let outcome = watch(&json!({}), &first, &json!({}), &again);
            assert_eq!(outcome, expected, "{first}, then {again}");
        }
    }

    #[test]
    fn a_workload_needs_ready_pods_unless_the_user_kept_it() {
        let faults = json!({"withoutPods": [web()]});
        let note = json!([{"key": "apps/deployments/shop/web", "why": "w"}]);
        for (request, first, expected) in [
            (json!({}), json!({}), NotBack),
            (json!({}), json!({"kept": note}), NotBack),
            (json!({}), json!({"conflicts": note}), Back),
            (json!({"keep": [web()]}), json!({}), Back),
            (
                json!({"exclude": [{"resource": "apps/deployments"}]}),
                json!({}),
                Back,
            ),
            (
                json!({"exclude": [{"resource": "secrets"}]}),
                json!({}),
                NotBack,
            ),
        ] {
            let (verdict, _) = watch(&request, &first, &faults, &json!({}));
            assert_eq!(verdict, expected, "{request} with {first}");
        }
    }
}
