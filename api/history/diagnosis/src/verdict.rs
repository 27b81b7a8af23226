//! Tests candidates. A change is a cause only if a sandbox shows the fault with it and not without it, or if the node's report names the
//! value that it set. A change of a template must also pass a control, which is a rollout that changes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use eventstore::Key;
use past::desired::with_body;
use protocol::{ChangeType, FieldChange, UnseenReason};
use serde_json::Value;

use crate::candidates::{Candidate, Timing};
use crate::health::{Defect, Fault, Source, defects};
use crate::object::{Decoded, containers, template};
use crate::operations::Whole;
use crate::rank::{Finding, Lead, has_word};
use crate::records::{Replacement, Sandbox};
use crate::resources::{JOBS, NODES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;
use crate::{inverse, trial};

/// Before the onset, and again after it.
const MAX_TRIALS: usize = 12;

/// Gives a copy of the diagnosed moment, if one can be had.
pub type Sandboxes<'a> = &'a dyn Fn() -> Option<Box<dyn Sandbox>>;

struct Trials<'a> {
    scene: Scene<'a>,
    path: &'a [Hop],
    sandboxes: Sandboxes<'a>,
    /// By hop: what a sandbox shows without any inversion.
    baselines: BTreeMap<usize, Option<Vec<Defect>>>,
    /// By workload: the connections by bare names that count for it.
    bare_names: BTreeMap<Key, Vec<Defect>>,
    /// By the start of a Helm operation and by hop. All of its leads share one trial.
    of_helm: BTreeMap<(u64, usize), Option<Finding>>,
}

/// `leads` has the likeliest first. Later changes are tried only if no earlier one can be responsible, as when two outages overlap.
pub fn test(scene: Scene, path: &[Hop], leads: &mut [Lead], sandboxes: Sandboxes) {
    let mut trials = Trials {
        scene,
        path,
        sandboxes,
        baselines: BTreeMap::new(),
        bare_names: BTreeMap::new(),
        of_helm: BTreeMap::new(),
    };
    for timing in [Timing::Untested, Timing::Tested, Timing::Later] {
        let open = Vec::from_iter((0..leads.len()).filter(|at| {
            leads[*at].candidate.timing == timing
                && !leads[*at].is_bystander
                && leads[*at].finding == Finding::Untried
        }));
        for (count, at) in open.iter().copied().enumerate() {
            let lead = &leads[at];
            let event = lead.candidate.event.last;
            if lead.candidate.is_unlikely
                && (count >= MAX_TRIALS || leads.iter().any(Lead::is_confirmed))
            {
                continue;
            }
            let rivals = Vec::from_iter(
                open.iter()
                    .filter(|at| leads[**at].hop == lead.hop)
                    .map(|at| &leads[*at].candidate)
                    .filter(|it| {
                        !lead.covers(it.event.last) && !it.is_restart() && !it.is_unlikely
                    }),
            );
            let together = Vec::from_iter(
                leads
                    .iter()
                    .map(|it| &it.candidate)
                    .filter(|it| it.event.last == event),
            );
            let finding = if timing != Timing::Tested
                && is_reported(&path[lead.hop], &lead.candidate, &rivals)
            {
                Finding::Reported
            } else {
                trials
                    .invert(lead, &together, count < MAX_TRIALS)
                    .unwrap_or(Finding::Untried)
            };
            leads[at].finding = finding;
        }
        if !leads.iter().any(Lead::is_confirmed) {
            trials.try_together(leads, &open);
        }

        let is_open = |it: &Lead| {
            it.candidate.timing == Timing::Untested
                && it.finding == Finding::Untried
                && !it.is_bystander
                && !it.candidate.is_restart()
                && !it.candidate.is_unlikely
                && it.candidate.change != ChangeType::Created
        };
        if leads.iter().any(|it| it.is_confirmed() || is_open(it)) {
            return;
        }
    }
}

impl Trials<'_> {
    /// Writes of one command may need each other, as a renamed key and the reference to it do. The smallest set that cures is taken.
    fn try_together(&mut self, leads: &mut [Lead], open: &[usize]) {
        let mut sets = Vec::new();
        for at in open.iter().copied() {
            let whole = leads[at].whole.as_ref();
            if let Some(whole) = whole.filter(|_| leads[at].finding == Finding::Remains) {
                sets.extend(whole.widened().into_iter().map(|it| (at, it)));
            }
        }
        sets.sort_by_key(|(_, whole)| whole.further().len());

        for (count, (at, whole)) in sets.into_iter().enumerate() {
            let mut wider = leads[at].clone();
            wider.whole = Some(whole);
            let finding = self.invert(&wider, &[&wider.candidate], count < MAX_TRIALS);
            if let Some(finding @ Finding::Cures(_)) = finding {
                wider.finding = finding;
                leads[at] = wider;
                return;
            }
        }
    }

    /// None if a sandbox cannot tell.
    fn invert(
        &mut self,
        lead: &Lead,
        together: &[&Candidate],
        is_allowed: bool,
    ) -> Option<Finding> {
        let (scene, candidate) = (self.scene, &lead.candidate);
        // Whether an object comes or goes is judged by what depends on it.
        let is_whole =
            candidate.change != ChangeType::Updated && *candidate.key() == self.path[lead.hop].key;
        let at = if !is_whole {
            lead.hop
        } else if lead.hop == 0
            || candidate.event.last != candidate.version.event.last
            || self.path[lead.hop].is_inferred
            || candidate.key().resource == NODES
        {
            // The inverse of a cascade has more objects than a path shows, and no sandbox knows whether a node's machine runs.
            return (candidate.change == ChangeType::Deleted
                && self.path[lead.hop].is_deleted()
                && lead.hop + 1 == self.path.len())
            .then_some(Finding::Deleted);
        } else {
            lead.hop - 1
        };
        let (fault, object) = self.path[at]
            .fault
            .as_ref()
            .zip(self.path[at].object.as_ref())?;
        let subject = if has_pod_spec(object.resource()) {
            scene.top(object)
        } else {
            object.clone()
        };
        if !self.baselines.contains_key(&at) {
            let needs_controllers = matches!(
                fault.stage,
                Stage::Admission | Stage::Scheduling | Stage::Status
            );
            let bare = self.path[at].cut_bare_names(scene);
            let has_bare = !bare.is_empty();
            self.bare_names.insert(subject.key().clone(), bare);
            let can_show = needs_controllers
                || has_bare
                || defects::of(scene, &subject, fault.stage.alone())
                    .iter()
                    .any(|it| is_about(fault, it));
            self.baselines
                .insert(at, can_show.then(|| self.run(&[], subject.key())).flatten());
        }
        let before = self.baselines[&at]
            .as_ref()
            .filter(|all| all.iter().any(|it| is_about(fault, it)))?;

        let helm = lead.whole.as_ref().and_then(Whole::helm);
        let shared = helm.map(|it| (it.start.event.last, at));
        if let Some(known) = shared.and_then(|it| self.of_helm.get(&it)) {
            return known.clone();
        }
        if !is_allowed {
            scene
                .reader
                .miss(&UnseenReason::Limit, "trials of the less likely changes");
            return None;
        }

        let Some(inverse) = inverse_of_operation(scene, lead, together) else {
            let inverse = inverse_of_event(scene, together)?;
            return self.compare(lead, at, &subject, before, inverse);
        };
        let finding = self.compare(lead, at, &subject, before, inverse);
        self.of_helm.extend(shared.map(|it| (it, finding.clone())));
        finding
    }

    /// Runs the inverse, and compares the fault of the hop `at` with its baseline `before`.
    fn compare(
        &self,
        lead: &Lead,
        at: usize,
        subject: &Decoded,
        before: &[Defect],
        inverse: Vec<Replacement>,
    ) -> Option<Finding> {
        let fault = self.path[at].fault.as_ref()?;
        let after = self.run(&inverse, subject.key())?;
        // A new fault at an earlier stage would only hide this one.
        let remains = after.iter().any(|it| {
            is_about(fault, it)
                || (it.stage <= fault.stage && !before.iter().any(|known| known.is_like(it)))
        });
        match (remains, fault.stage) {
            (true, Stage::Runtime) => None,
            (true, _) => Some(Finding::Remains),
            (false, Stage::Runtime) => before
                .iter()
                .find(|it| is_about(fault, it))
                .map(|it| Finding::Reconnects(it.text.clone())),
            (false, Stage::Admission | Stage::Scheduling)
                if lead.changes().any(|it| starts_rollout(it, subject)) =>
            {
                let control = self.run(&with_restart(inverse, subject.key())?, subject.key())?;
                let is_back = control.iter().any(|it| is_about(fault, it));
                Some(if is_back {
                    Finding::Exposed
                } else {
                    Finding::Cures(at)
                })
            }
            (false, _) => Some(Finding::Cures(at)),
        }
    }

    fn run(&self, inverse: &[Replacement], subject: &Key) -> Option<Vec<Defect>> {
        let finished = (self.sandboxes)().and_then(|mut sandbox| {
            (sandbox.advance(inverse, &[])
                && trial::replace_pods(self.scene, &mut *sandbox, std::slice::from_ref(subject)))
            .then_some(sandbox)
        });
        if finished.is_none() {
            self.scene
                .reader
                .miss(&UnseenReason::Limit, "a trial in a sandbox");
        }
        let sandbox = finished?;
        let mut found = trial::defects(self.scene, &*sandbox, subject)?;

        if let Some(counted) = self.bare_names.get(subject).filter(|it| !it.is_empty()) {
            let view = sandbox.state();
            let scene = self.scene.with(&view);
            let cut = defects::of_bare_names(scene, &scene.get(subject)?).into_iter();
            found.extend(cut.filter(|it| counted.iter().any(|known| known.is_like(it))));
        }
        Some(found)
    }
}

/// `together` are the candidates of one event.
fn inverse_of_event(scene: Scene, together: &[&Candidate]) -> Option<Vec<Replacement>> {
    let inverse: BTreeMap<_, _> = together
        .iter()
        .map(|it| inverse::of_change(scene, &it.objects, &it.only_fields()))
        .collect::<Option<_>>()?;
    Some(Vec::from_iter(inverse))
}

/// With the lead's further writes. None if it has none, or if one of them cannot be taken out.
fn inverse_of_operation(
    scene: Scene,
    lead: &Lead,
    together: &[&Candidate],
) -> Option<Vec<Replacement>> {
    if lead.further().is_empty() {
        return None;
    }

    let writes = together.iter().map(|it| &it.version).chain(lead.further());
    let records = writes.map(|it| &it.record).collect();
    Some(inverse::of_records(scene, records, &[])?.objects)
}

fn is_about(fault: &Fault, defect: &Defect) -> bool {
    match (&fault.source, fault.stage) {
        (Source::Defect(known), _) => known.is_like(defect),
        (_, Stage::Runtime) => defect.stage == Stage::Connection,
        (_, stage) => {
            defect.stage == stage
                && !defect.is_doubtful
                && (fault.refused_by.is_none() || fault.refused_by == defect.target)
        }
    }
}

fn starts_rollout(candidate: &Candidate, subject: &Decoded) -> bool {
    let is_template = |it: &FieldChange| it.path.starts_with("spec.template.");
    candidate.key() == subject.key()
        && subject.resource() != JOBS
        && candidate.lines.iter().any(is_template)
}

/// Adds to the inverse what `kubectl rollout restart` would do to the workload.
fn with_restart(mut inverse: Vec<Replacement>, workload: &Key) -> Option<Vec<Replacement>> {
    let (_, object) = inverse.iter_mut().find(|(key, _)| key == workload)?;
    let mut value = object.as_ref()?.to_value();
    value["spec"]["template"]["metadata"]["annotations"]["reckon.dev/trial"] = "control".into();
    *object = Some(Arc::new(with_body(object.as_ref()?, &value).ok()?));
    Some(inverse)
}

/// Whether the node names an image that it cannot get, or the port of a failing probe, and this change set that value. The node
/// would say the same after a rival change of the credentials or of the program.
fn is_reported(hop: &Hop, candidate: &Candidate, rivals: &[&Candidate]) -> bool {
    let Some(Fault {
        stage,
        reason: Some(reason),
        field,
        ..
    }) = hop.fault.as_ref().filter(|_| candidate.is_own())
    else {
        return false;
    };
    let sets_image = |it: &&Candidate| {
        it.is_own()
            && it.lines.iter().all(|line| {
                !line.path.contains("imagePull") && !line.path.contains("serviceAccount")
            })
    };
    let value_of = |container: &Value| match (stage, field) {
        (Stage::Image, _) if rivals.iter().all(sets_image) => {
            container["image"].as_str().map(str::to_owned)
        }
        (Stage::Runtime, Some(probe))
            if rivals.is_empty() && candidate.change == ChangeType::Updated =>
        {
            ["httpGet", "tcpSocket", "grpc"]
                .iter()
                .find_map(|it| container[probe][it]["port"].as_i64())
                .map(|port| format!(":{port}"))
        }
        _ => None,
    };
    let [before, after] = [&candidate.objects.before, &candidate.objects.after].map(|side| {
        let object = side.as_ref().map_or_default(|it| it.to_value());
        Vec::from_iter(containers(template(&object)).filter_map(value_of))
    });
    after
        .iter()
        .any(|it| !before.contains(it) && has_word(reason, it))
}
