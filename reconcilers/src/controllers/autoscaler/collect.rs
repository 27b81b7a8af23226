//! The pure part of the collector: takes a reading for each autoscaler, and keeps those that must enter the log.
//!
//! A reading is stored if it changes the replica count, the recommendation that the windows remember, or a failure. One that only
//! changes what the status shows is stored at most every `MIN_REFRESH_MS`. So a steady load writes nothing.

use super::adapter::{self, Answers, Query};
use super::outcome::Outcome;
use super::reading::{Basis, Failure, Reading, Recommendation, Sample};
use super::sample::{self, TargetPod, Usage};
use super::selection::select;
use super::spec::Spec;
use super::target::Target;
use super::{proposal, status};
use crate::controllers::served_kinds::{ServedKind, ServedKinds};
use crate::runtime::change::expect;
use crate::world::{CachedObject, World, resource};
use eventstore::{Change, Expectation, Expected, Intent, Mutation, Object, Text, Time};
use std::collections::BTreeSet;
use types::selector::LabelSelector;

const MIN_REFRESH_MS: i64 = 60_000;
/// The status shows a new value once it has moved by this share of the target.
const REFRESH_SHARE: f64 = 0.1;
/// Of each of the two lists. At the default period the longest window, an hour, holds 240 readings.
const MAX_REMEMBERED: usize = 256;
/// Autoscalers that the message about an ambiguous selector names.
const MAX_NAMED: usize = 10;

/// A proposal that stores or removes one reading.
#[derive(Debug)]
pub struct ReadingWrite {
    pub intent: Intent,
    pub expectations: Vec<Expectation>,
    pub change: Change,
}

struct Autoscaler<'a> {
    cached: &'a CachedObject,
    spec: Spec,
    target: Target<'a>,
    /// One for each metric, if the target has a selector. None for a resource metric.
    queries: Vec<Option<Result<Query, String>>>,
}

/// The namespaces whose pods' usage `collect` needs.
pub fn namespaces(world: &World) -> BTreeSet<Text> {
    let autoscalers = world.list(resource::HORIZONTAL_POD_AUTOSCALERS, None);
    autoscalers
        .map(|cached| cached.object.key.namespace.clone())
        .collect()
}

/// What `collect` needs from the aggregated metrics APIs.
pub fn queries(world: &World, kinds: &[ServedKind]) -> BTreeSet<Query> {
    let kinds = ServedKinds(kinds.to_vec());
    let all = world.list(resource::HORIZONTAL_POD_AUTOSCALERS, None);
    let all = all.filter_map(|cached| Autoscaler::read(world, &kinds, cached));
    all.flat_map(|one| one.queries)
        .flatten()
        .flatten()
        .collect()
}

/// The readings to store, at most one for each autoscaler. The reading of one that is gone or has nothing to scale is removed, so that an
/// old recommendation never comes back into force.
pub fn collect(
    world: &World,
    kinds: &[ServedKind],
    usage: &Usage,
    answers: &Answers,
    now: Time,
) -> Vec<ReadingWrite> {
    let kinds = ServedKinds(kinds.to_vec());
    let (mut writes, mut active) = (Vec::new(), BTreeSet::new());
    for namespace in &namespaces(world) {
        let all = world.list(resource::HORIZONTAL_POD_AUTOSCALERS, Some(&**namespace));
        let all = Vec::from_iter(all.filter_map(|cached| Autoscaler::read(world, &kinds, cached)));
        let selectors = Vec::from_iter(all.iter().map(|one| one.selector().ok()));
        for (one, selection) in all.iter().zip(select(world, namespace, &selectors)) {
            let rivals = selection
                .shared_by
                .iter()
                .map(|position| all[*position].cached);
            let mut reading = Reading {
                time: now.ms(),
                ..Reading::default()
            };
            if one.spec.within_bounds(one.target.replicas) == one.target.replicas {
                match one.check_selector(&Vec::from_iter(rivals)) {
                    Ok(()) => {
                        reading.metrics = one.measure(world, &selection.pods, usage, answers, now)
                    }
                    Err(failure) => reading.selector_failure = Some(failure),
                }
            }
            writes.extend(one.write(world, reading));
            active.insert(one.cached.object.uid());
        }
    }
    let unused = world.readings().filter(|(uid, _)| !active.contains(uid));
    writes.extend(unused.map(|(_, stored)| removal(stored)));
    writes
}

fn removal(stored: &Object) -> ReadingWrite {
    let key = stored.key.clone();
    ReadingWrite {
        intent: Intent::Remove {
            reason: "the reading's autoscaler is gone, or has nothing to scale".into(),
        },
        expectations: vec![expect(key.clone(), Expected::Revision(stored.revision()))],
        change: Change {
            key,
            what: Mutation::Remove,
        },
    }
}

impl<'a> Autoscaler<'a> {
    /// None if it needs no reading, in which case the reconciler reports why.
    fn read(world: &'a World, kinds: &ServedKinds, cached: &'a CachedObject) -> Option<Self> {
        let (spec, namespace) = (Spec::read(cached).ok()?, &cached.object.key.namespace);
        let target = Target::find(world, kinds, namespace, &spec.scale_target_ref).ok()?;
        let queries = Vec::from_iter(spec.metrics.iter().filter_map(|metric| {
            let pods = target.selector.as_ref().ok()?;
            Some(adapter::query(world, kinds, namespace, metric, pods))
        }));
        (!status::is_disabled(cached, target.replicas)).then_some(Self {
            cached,
            spec,
            target,
            queries,
        })
    }

    fn selector(&self) -> Result<&LabelSelector, Failure> {
        let (reason, message) = match &self.target.selector {
            Ok(selector) if !selector.is_empty() => return Ok(selector),
            Ok(_) => ("SelectorRequired", "selector is required".to_owned()),
            Err(error) => (
                "InvalidSelector",
                format!(
                    "couldn't convert selector into a corresponding internal selector object: {error}"
                ),
            ),
        };
        let reason = reason.to_owned();
        Err(Failure { reason, message })
    }

    /// `rivals` are the autoscalers, this one included, that share pods.
    fn check_selector(&self, rivals: &[&CachedObject]) -> Result<(), Failure> {
        let selector = self.selector()?;
        if rivals.is_empty() {
            return Ok(());
        }
        let keys = rivals.iter().take(MAX_NAMED).map(|rival| &rival.object.key);
        let names =
            Vec::from_iter(keys.map(|key| format!("{}/{}", key.namespace, key.name))).join(" ");
        Err(Failure {
            reason: "AmbiguousSelector".to_owned(),
            message: format!(
                "pods by selector {selector} are controlled by multiple HPAs: [{names}]"
            ),
        })
    }

    fn measure(
        &self,
        world: &World,
        pods: &[&CachedObject],
        usage: &Usage,
        answers: &Answers,
        now: Time,
    ) -> Vec<Result<Sample, String>> {
        let pods = Vec::from_iter(
            pods.iter()
                .filter_map(|pod| TargetPod::read(world, pod, usage, now)),
        );
        let namespace = &self.cached.object.key.namespace;
        let metrics = self.spec.metrics.iter().zip(self.queries.clone());
        metrics
            .map(|(metric, query)| match query {
                None => sample::take(&metric.source, &pods, now),
                Some(query) => adapter::take(
                    metric,
                    namespace,
                    query,
                    answers,
                    &pods,
                    self.target.replicas,
                ),
            })
            .collect()
    }

    /// Completes the reading with what must be remembered. None if the stored reading serves as well.
    fn write(&self, world: &World, mut reading: Reading) -> Option<ReadingWrite> {
        let (spec, object) = (&self.spec, &self.cached.object);
        let (stored, value) = (Reading::stored(world, self.cached), object.to_value());
        let now = Time::from_ms(reading.time);
        let stored = stored.map(|stored| stored.rebased(world, self.cached, now));
        reading.basis = Basis::of(&value, &self.target);
        // As in Kubernetes, a new autoscaler starts with the present size as a recommendation.
        let mut last = Some(self.target.replicas);
        if let Some(stored) = &stored {
            reading.recommendations = stored.recommendations.clone();
            reading.rescales = stored.rescales.clone();
            last = stored.recommended;
        }
        if let Some(replicas) = last {
            reading
                .recommendations
                .retain(|earlier| earlier.replicas != replicas);
            let until = reading.time;
            reading
                .recommendations
                .push(Recommendation { replicas, until });
        }
        let rescale = status::last_rescale(&value["status"]).map(|mut rescale| {
            rescale.time = world
                .rebase(Time::from_ms(rescale.time), self.cached, now)
                .ms();
            rescale
        });
        let rescale = rescale.filter(|rescale| reading.rescales.last() != Some(rescale));
        reading.rescales.extend(rescale);
        forget_expired(spec, &mut reading);
        let outcome = Outcome::of(spec, &reading);
        reading.recommended = outcome.recommended;
        if stored.is_some_and(|stored| !differs(spec, &stored, &reading, &outcome)) {
            return None;
        }
        let change = reading.to_change(object.uid());
        let before = world.reading(object.uid());
        let before = before.map_or(Expected::Absent, |before| {
            Expected::Revision(before.revision())
        });
        let (key, description) = (&object.key, outcome.describe(spec, &reading));
        let what = format!(
            "reading for autoscaler {}/{}: {description}",
            key.namespace, key.name
        );
        Some(ReadingWrite {
            intent: Intent::Reconcile { what: what.into() },
            // The autoscaler's revision covers a rescale that this world does not hold yet.
            expectations: vec![
                expect(key.clone(), Expected::Revision(object.revision())),
                expect(change.key.clone(), before),
            ],
            change,
        })
    }
}

fn forget_expired(spec: &Spec, reading: &mut Reading) {
    let (up_ms, down_ms) = spec.windows_ms();
    let (recommendations, rescales) = (&mut reading.recommendations, &mut reading.rescales);
    recommendations.retain(|one| one.until > reading.time - up_ms.max(down_ms));
    recommendations.drain(..recommendations.len().saturating_sub(MAX_REMEMBERED));
    rescales.retain(|one| one.time > reading.time - spec.longest_policy_ms());
    rescales.drain(..rescales.len().saturating_sub(MAX_REMEMBERED));
}

fn differs(spec: &Spec, stored: &Reading, new: &Reading, outcome: &Outcome) -> bool {
    if stored.basis != new.basis {
        return true;
    }
    let before = Outcome::of(spec, stored);
    // Recommendations beyond a bound all have the effect of the bound.
    let effect = |outcome: &Outcome| outcome.recommended.map(|count| spec.within_bounds(count));
    if before.desired != outcome.desired || effect(&before) != effect(outcome) {
        return true;
    }
    // A message may name a pod, and pods come and go.
    let failures =
        |outcome: &Outcome| Vec::from_iter(outcome.warnings.iter().map(|one| one.reason.clone()));
    if failures(&before) != failures(outcome) {
        return true;
    }
    let mut samples = spec
        .metrics
        .iter()
        .zip(stored.metrics.iter().zip(&new.metrics));
    let has_moved = samples.any(|(metric, samples)| match samples {
        (Ok(old), Ok(new)) => {
            (proposal::ratio(metric, old) - proposal::ratio(metric, new)).abs() >= REFRESH_SHARE
        }
        (old, new) => old != new,
    });
    (has_moved || before.conditions != outcome.conditions)
        && new.time - stored.time >= MIN_REFRESH_MS
}
