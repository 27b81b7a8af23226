//! Narrows a survey to some events: their objects, and what depends on them.

use std::collections::BTreeSet;

use eventstore::{Envelope, Key};
use protocol::{Broken, HealthState, Watched};
use serde_json::Value;

use crate::health::pods;
use crate::object::{Decoded, containers};
use crate::resources::WORKLOADS;
use crate::scene::Scene;
use crate::status::{self, is_at_rest, number};
use crate::walk::Hop;
use crate::{case, graph, reach, release};

pub struct Impact<'a> {
    scene: Scene<'a>,
    before: Scene<'a>,
    changed: BTreeSet<Key>,
    /// The event, if there is only one, as for a release.
    release: Option<&'a Envelope>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    None,
    /// A changed object that is no worse off than before.
    Changed,
    /// It has no fault, and has begun to roll out.
    Progress,
    NewFault,
}

impl<'a> Impact<'a> {
    /// It compares with the revision `baseline`, or else with the one before the first event. None without events.
    pub fn of(scene: Scene<'a>, events: &'a [Envelope], baseline: Option<u64>) -> Option<Self> {
        let event = events.first()?;
        let changes = events.iter().flat_map(|it| it.happened.changes());
        let seen = changes.filter(|it| scene.reader.may_see(&it.key, it.revision));
        Some(Self {
            scene,
            before: Scene {
                time: event.time,
                ..scene.earlier(baseline.unwrap_or(event.first - 1))
            },
            changed: seen.map(|it| it.key.clone()).collect(),
            release: (events.len() == 1 && baseline.is_none()).then_some(event),
        })
    }

    pub fn has_changed(&self, key: &Key) -> bool {
        self.changed.contains(key)
    }

    /// Those of the subjects that the events can reach. The other questions are only for these.
    pub fn narrow(&self, subjects: Vec<Decoded>) -> Vec<Decoded> {
        reach::within(self.before, self.scene, &self.changed, subjects)
    }

    /// What the gate needs to know of an object that the events concern.
    pub fn watched(&self, hop: &Hop) -> Watched {
        Watched {
            key: (&hop.key).into(),
            state: hop.state.clone(),
            changed: self.has_changed(&hop.key),
            symptom: case::step(hop).symptom,
            waits: release::is_wait(self.scene, hop),
            last_crash: release::last_crash(self.scene, hop, self.before.time),
        }
    }

    /// What a single event has broken of an object, by the rule of `plan`.
    pub fn broken(&self, object: &Decoded) -> Vec<Broken> {
        let Some(event) = self.release else {
            return Vec::new();
        };
        release::broken(self.scene, event, &self.changed, object)
    }

    /// The changed objects that are not among the watched ones, because they have no health of their own.
    pub fn unjudged(&self, watched: &[Watched]) -> Vec<protocol::Key> {
        let watched = BTreeSet::from_iter(watched.iter().map(|it| Key::from(&it.key)));
        // An address is written in its Service's event, and the usage of a quota in that of a new object.
        let is_incidental = |key: &Key| {
            key.hidden()
                || ["networking.k8s.io/ipaddresses", types::quota::QUOTAS].contains(&&*key.resource)
        };
        let others = self.changed.difference(&watched);
        others
            .filter(|it| !is_incidental(it))
            .map(Into::into)
            .collect()
    }

    pub fn on(&self, hop: &Hop) -> Effect {
        let is_worse = || {
            let was = Hop::of(self.before, &hop.key);
            was.object.is_none()
                || hop.state.severity() > was.state.severity()
                || (hop.fault.is_some() && was.fault.is_none())
                || (hop.is_down() && !was.is_down())
        };
        // Another user's Job may run for hours.
        let is_rolling_out = hop.state == HealthState::InProgress
            && !hop.object.as_ref().is_some_and(pods::is_batch);
        let is_concerned = (hop.fault.is_some() || is_rolling_out) && is_worse();
        match () {
            () if is_concerned && hop.fault.is_some() => Effect::NewFault,
            () if self.has_changed(&hop.key) => Effect::Changed,
            () if is_concerned => Effect::Progress,
            () => Effect::None,
        }
    }

    /// Whether it is a changed workload or a dependant that had ready pods, has none, and should have some. A count of zero is healthy,
    /// so no fault shows this.
    pub fn has_lost_pods(&self, object: &Decoded) -> bool {
        let resource = object.resource();
        if !WORKLOADS.contains(&resource) || status::ready_pods(resource, object) > 0 {
            return false;
        }
        let has_finished = ["Complete", "Failed"]
            .iter()
            .any(|it| status::holds(&object["status"], it).is_some());
        if has_finished || object.stored.is_terminating() {
            return false;
        }

        let was = self.before.get(object.key());
        was.is_some_and(|it| status::ready_pods(resource, &it) > 0)
            && !self.is_autoscaled_to_zero(object)
    }

    /// The built-in autoscaler has set the count, or a program for which a HorizontalPodAutoscaler was generated, as under KEDA.
    fn is_autoscaled_to_zero(&self, workload: &Decoded) -> bool {
        let Self { scene, before, .. } = *self;
        let edges = graph::selectors::autoscalers(scene, workload);
        let autoscalers = Vec::from_iter(edges.iter().filter_map(|it| scene.get(&it.to)));
        if autoscalers.is_empty() || workload["spec"]["replicas"] != 0 {
            return false;
        }

        let mut scaling = None;
        for version in scene.reader.changes(workload.key(), before.at, scene.at) {
            let after = scene.reader.after(&version);
            if after.is_none_or(|it| it["spec"]["replicas"] != 0) {
                break;
            }
            scaling = Some(version);
        }

        let is_generated = autoscalers.iter().any(|it| past::owners::is_owned(it));
        scaling
            .is_some_and(|it| it.user().is_none() || (is_generated && it.is_by_service_account()))
    }

    /// The time in which the probes of a changed workload, and then those of a dependant, report a failure.
    pub fn probe_seconds(&self, subjects: impl Iterator<Item = Decoded>) -> u64 {
        let running = subjects.filter(|it| !is_at_rest(it));
        let mut probed = Vec::from_iter(running.map(|it| (slowest_probe_s(it.template()), it)));
        probed.retain(|(seconds, _)| *seconds > 0);
        probed.sort_by_key(|(seconds, _)| -seconds);
        let own = probed.iter().find(|(_, it)| self.has_changed(it.key()));
        let dependant = probed.iter().find(|(_, it)| !self.has_changed(it.key()));
        let seconds = own
            .into_iter()
            .chain(dependant)
            .map(|(seconds, _)| seconds.unsigned_abs());
        seconds.sum()
    }
}

fn slowest_probe_s(pod: &Value) -> i64 {
    let probes = containers(pod).flat_map(|it| [&it["readinessProbe"], &it["livenessProbe"]]);
    let seconds = probes.map(|probe| {
        let failing =
            number(&probe["periodSeconds"]).saturating_mul(number(&probe["failureThreshold"]));
        let waits = ["initialDelaySeconds", "timeoutSeconds"].map(|field| number(&probe[field]));
        failing.saturating_add(waits.iter().sum())
    });
    seconds.max().unwrap_or(0)
}
