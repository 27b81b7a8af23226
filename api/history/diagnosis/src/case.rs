//! One diagnosis, from the walk to the answer. Between the two, the caller fetches the failing containers' logs.

use std::collections::BTreeSet;

use eventstore::Key;
use past::Read;
use protocol::{
    Certainty, Culprit, Diagnosis, HealthState, Link, PathStep, Repair, RepairKind, Unseen,
};
use types::error::shortened;

use crate::candidates::{Candidate, Timing};
use crate::health::{Run, pods};
use crate::links::{self, MAX_LISTED, change, link, newest};
use crate::onset::Onset;
use crate::operations::{self, Whole};
use crate::rank::{self, Finding, Lead};
use crate::records::Records;
use crate::resources::{NAMESPACES, NODES, PODS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::verdict::{self, Sandboxes};
use crate::walk::{Hop, Walk, Walker};
use crate::{
    advice, before_recording, elsewhere, field_order, graph, managed_objects, node_disks, outages,
    surroundings,
};

const MAX_CAUSES: usize = 3;
/// The candidates that a log can still move to the top.
const MAX_LEADS: usize = 32;

pub struct Case {
    /// If the question is about a manager: from that to the one that lists the first object of `path`.
    managers: Vec<Hop>,
    path: Vec<Hop>,
    leads: Vec<Lead>,
    diagnosis: Diagnosis,
}

/// What the question around a case calls for.
#[derive(Clone, Copy)]
pub(crate) struct Context {
    /// All that is affected is as its authors asked, so nothing needs a repair.
    pub is_as_asked: bool,
    /// Whether an answer without a cause ends with the namespace's changes, and with its other faults.
    pub lists_changes: bool,
    pub lists_faults: bool,
}

impl Case {
    /// None for an object that is gone, or that has no fault, no status and no dependency.
    pub fn open(scene: Scene, key: &Key, sandboxes: Sandboxes) -> Read<Option<Self>> {
        let mut start = Hop::of(scene, key).or_replaced(scene);
        let is_plain =
            |it: &_| start.fault.is_none() && graph::edges(scene, it, Stage::ALL).is_empty();
        let Some(object) = start
            .object
            .clone()
            .filter(|it| it["status"].is_object() || !is_plain(it))
        else {
            return scene.reader.take_unseen().map(|_| None);
        };
        if start.fault.is_none()
            && key.resource == PODS
            && let Some(fault) = pods::old_restart(scene, &object)
        {
            let then = Scene {
                time: pods::started(&object).unwrap_or(scene.time),
                ..scene
            };
            (start.onset, start.fault) = (Onset::of(then, &object, &fault), Some(fault));
        }
        if let Some(contents) = managed_objects::of(scene, &start) {
            let is_namespaced = !contents.walk.path[0].key.namespace.is_empty();
            let context = Context {
                is_as_asked: false,
                lists_changes: is_namespaced,
                lists_faults: false,
            };
            let mut case = Self::of_walk(scene, contents.walk, context, sandboxes)?;
            case.managers = contents.managers;
            return Ok(Some(case));
        }

        let is_namespaced = !key.namespace.is_empty();
        let context = Context {
            is_as_asked: start.fault.is_some()
                && start.state == HealthState::AsAsked
                && key.resource != PODS,
            lists_changes: is_namespaced,
            lists_faults: is_namespaced,
        };
        let mut case = Self::of_walk(scene, Walker::new(scene).walk(start), context, sandboxes)?;

        // The answer for a namespace is the survey of its contents.
        let is_explained = case.leads.iter().any(Lead::is_confirmed);
        if case.path[0].fault.is_none() && !is_explained && key.resource != NAMESPACES {
            let is_shown = |key: &Key| case.path.iter().any(|it| it.key == *key);
            case.diagnosis.elsewhere = Some(elsewhere::of(scene, &is_shown));
            case.add_unseen(scene.reader.take_unseen()?);
        }
        Ok(Some(case))
    }

    pub(crate) fn of_walk(
        scene: Scene,
        walk: Walk,
        context: Context,
        sandboxes: Sandboxes,
    ) -> Read<Self> {
        let Walk { path, branches } = walk;
        let mut leads = rank::leads(scene, &path);
        operations::join(scene, &path, &mut leads);
        rank::sort(&mut leads, &path, "");
        verdict::test(scene, &path, &mut leads, sandboxes);
        operations::join_untested(&mut leads);
        rank::sort(&mut leads, &path, "");
        let mut case = Self {
            managers: Vec::new(),
            path,
            leads,
            diagnosis: Diagnosis::default(),
        };
        case.diagnosis.branches = branches
            .iter()
            .map(|it| it.iter().map(step).collect())
            .collect();
        case.set_aside(scene);
        if !case.leads.iter().any(Lead::is_confirmed) {
            case.diagnosis.causes.extend(node_loss(scene, &case.path));
        }
        case.advise(scene, sandboxes);
        if context.is_as_asked || advice::has_recovered(&case.path[case.path.len() - 1]) {
            case.diagnosis.repair = None;
            for lead in &mut case.leads {
                lead.repair = None;
                lead.git = None;
                lead.caveats.clear();
            }
        }
        let start = &case.path[0];
        if start.fault.is_none() {
            case.diagnosis.last_outage = start
                .object
                .as_ref()
                .and_then(|it| outages::last(scene, it));
            if !case.leads.iter().any(Lead::is_confirmed) {
                case.diagnosis.recent = links::recent(scene, &case.path[..1]);
            }
        }
        case.look_around(scene, context, &branches);
        case.diagnosis.changes_since = Some(case.changes_since(scene));
        case.diagnosis.unseen = scene.reader.take_unseen()?;
        Ok(case)
    }

    /// Moves the later changes, the triggers and the least likely changes from the leads to their own lists.
    fn set_aside(&mut self, scene: Scene) {
        let is_later = |it: &Lead| it.candidate.timing == Timing::Later;
        let later = self.leads.iter().filter(|it| is_later(it));
        let later = Vec::from_iter(later.map(|it| it.candidate.clone()));
        let own = later.iter().filter(|it| it.is_own_later());
        self.diagnosis.own_later = own.map(|it| it.event.last).collect();
        self.diagnosis.later = links::later(scene, later);
        self.leads.retain(|it| !is_later(it) || it.is_confirmed());

        // Of an operation with a setting and its checksum, the setting is shown first.
        let is_restart = |it: &mut Lead| {
            let has_more = it.changes().any(|it| !it.is_restart() && !it.is_unlikely);
            it.finding == Finding::Exposed
                || (it.candidate.is_restart() && (has_more || !it.is_confirmed()))
        };
        let restarts = self
            .leads
            .extract_if(.., is_restart)
            .filter(|it| !it.is_bystander);
        let triggers = restarts
            .map(|it| it.candidate)
            .filter(|it| it.is_own() && it.timing == Timing::Untested);
        self.diagnosis.triggers = newest(scene, triggers.collect());
        let is_remote_chance = |it: &mut Lead| {
            it.candidate.is_unlikely && !it.is_confirmed() && !it.candidate.sets_own_spec()
        };
        let unlikely = Vec::from_iter(self.leads.extract_if(.., is_remote_chance));
        let unlikely = unlikely.iter().take(MAX_LISTED);
        self.diagnosis.nearby = unlikely.map(|it| link(scene, &it.candidate)).collect();
        // The others are then only among the namespace's changes.
        if advice::has_expired(scene, &self.path[self.path.len() - 1]) {
            self.leads.retain(Lead::is_confirmed);
        }
        self.leads.truncate(MAX_LEADS);
    }

    fn advise(&mut self, scene: Scene, sandboxes: Sandboxes) {
        for (rank, lead) in self.leads.iter_mut().enumerate() {
            advice::add_to_lead(scene, &self.path, lead, rank < MAX_CAUSES, sandboxes);
        }
        let root = &self.path[self.path.len() - 1];
        self.diagnosis.repair =
            node_disks::missing_data(scene, &self.path).or_else(|| advice::of_root(scene, root));
        if self.diagnosis.causes.is_empty()
            && !self.leads.iter().any(Lead::is_confirmed)
            && let Some((culprit, dry_run)) = before_recording::last_rollout(scene, root)
        {
            self.diagnosis.causes.push(culprit);
            let is_refused = root
                .fault
                .as_ref()
                .is_some_and(|it| it.stage == Stage::Admission);
            self.diagnosis.repair = (!is_refused).then(|| Repair {
                kind: RepairKind::DryRun,
                commands: vec![dry_run],
                ..Repair::default()
            });
        }
    }

    fn look_around(&mut self, scene: Scene, context: Context, branches: &[Vec<Hop>]) {
        let is_recorded = |it: &Culprit| it.certainty == Certainty::Recorded;
        if self.diagnosis.causes.iter().any(is_recorded)
            || self
                .leads
                .first()
                .is_some_and(|it| self.doubt(it).is_none())
        {
            self.diagnosis.nearby.clear();
            return;
        }
        let start = &self.path[0];
        if context.lists_faults {
            let own = start
                .object
                .as_ref()
                .map_or_default(|it| surroundings::own_keys(scene, it));
            let hops = || self.path.iter().chain(branches.iter().flatten());
            let is_shown = |key: &Key| own.contains(key) || hops().any(|it| it.key == *key);
            self.diagnosis.other_faults =
                surroundings::faults(scene, &start.key.namespace, &is_shown);
        }
        let failing = self.path.iter().find(|it| it.fault.is_some());
        if let Some(hop) =
            failing.filter(|it| context.lists_changes && !it.key.namespace.is_empty())
        {
            let listed = self.diagnosis.triggers.iter().chain(&self.diagnosis.recent);
            let listed = BTreeSet::from_iter(listed.map(|it| it.event.revision));
            let first = self.leads.first().and_then(|it| it.whole.as_ref());
            let is_shown = |revision| {
                listed.contains(&revision) || first.is_some_and(|it| it.covers(revision))
            };
            let changes = surroundings::changes(scene, hop, &is_shown);
            let nearby = &mut self.diagnosis.nearby;
            nearby.extend(changes.iter().map(|it| link(scene, it)));
            nearby.sort_by_key(|it| std::cmp::Reverse(it.event.revision));
            nearby.dedup_by_key(|it| it.event.revision);
        }
    }

    pub fn key(&self) -> &Key {
        &self.path[0].key
    }

    /// The revision from which on changes were searched.
    pub fn searched_from(&self) -> u64 {
        self.path
            .iter()
            .filter_map(|it| it.onset.tested)
            .min()
            .unwrap_or(0)
    }

    /// Where a search of history that has all candidates begins.
    fn changes_since(&self, scene: Scene) -> u64 {
        let failing = self.path.iter().filter(|it| it.fault.is_some());
        let starts = failing.map(|hop| {
            let earlier = surroundings::start(scene, hop);
            hop.onset.tested.map_or(earlier, |it| it.min(earlier)) + 1
        });
        let leads = self.leads.iter().map(|it| it.candidate.event.first);
        let recent = self.diagnosis.recent.iter().map(|it| it.event.revision);

        let first = starts.chain(leads).chain(recent).min();
        first
            .unwrap_or(scene.at)
            .max(scene.reader.past.horizon(PODS))
    }

    pub fn add_unseen(&mut self, unseen: Vec<Unseen>) {
        self.diagnosis.unseen.extend(unseen);
    }

    /// The first hop with a report, whose reason stands for that of the object.
    fn reporter(&self) -> usize {
        self.path
            .iter()
            .take_while(|it| !it.is_inferred)
            .position(|it| it.fault.as_ref().is_some_and(|it| it.reason.is_some()))
            .unwrap_or(0)
    }

    /// The containers whose logs `close` takes: the object's own, and that of the root.
    pub fn runs(&self) -> [Option<Run>; 2] {
        [
            self.path.get(self.reporter()),
            self.path[self.reporter() + 1..].last(),
        ]
        .map(|hop| hop?.fault.as_ref()?.run.clone())
    }

    /// An error says why a log could not be read.
    pub fn close(
        mut self,
        records: &dyn Records,
        [own, root]: [Result<Vec<String>, String>; 2],
    ) -> Diagnosis {
        let log = Vec::from_iter(
            [&own, &root]
                .into_iter()
                .flatten()
                .flatten()
                .map(String::as_str),
        )
        .join("\n");
        rank::sort(&mut self.leads, &self.path, &log);
        self.withdraw_guess(&log);
        let shown = self.shown(&log);
        let mut causes = Vec::from_iter(shown.iter().map(|it| self.culprit(records, it, &log)));
        let covered = BTreeSet::from_iter(shown.iter().flat_map(|lead| {
            let further = lead.further().iter().map(|it| it.event.last);
            further.chain([lead.candidate.event.last])
        }));
        let reporter = self.reporter();
        let first = causes.first().and(self.leads.first());
        let of_lead = first.and_then(|it| it.repair.clone());
        let git = first.and_then(|it| it.git.clone());
        let repair = match (of_lead, self.diagnosis.repair.take()) {
            (Some(undo), _) if undo.kind == RepairKind::Undo => {
                causes[0].undo = undo.commands.first().cloned();
                Some(undo)
            }
            (of_lead, of_root) => of_root.or(of_lead),
        };
        let mut steps = Vec::from_iter(self.path.iter().map(step));
        if let Some(last) = steps.last_mut() {
            last.log = root.unwrap_or_default();
        }
        // A proved cause makes the guesses beyond it void.
        if causes
            .first()
            .is_some_and(|it| it.certainty == Certainty::Recorded)
        {
            steps.truncate(
                self.path
                    .iter()
                    .position(|it| it.is_inferred || it.fault.is_none())
                    .unwrap_or(usize::MAX),
            );
        }
        let mut diagnosis = self.diagnosis;
        diagnosis.causes.extend(causes);
        let is_new = |link: &Link| {
            diagnosis
                .causes
                .iter()
                .all(|it| it.change.event.revision != link.event.revision)
                && !covered.contains(&link.event.revision)
        };
        diagnosis.nearby.retain(is_new);
        diagnosis.triggers.retain(is_new);
        // The table has the later writes of a cause's operation, but not that cause again.
        let is_cause = |revision: u64| {
            diagnosis
                .causes
                .iter()
                .any(|it| it.change.event.revision == revision)
        };
        diagnosis.later.retain(|it| !is_cause(it.event.revision));
        links::truncate(&mut diagnosis.nearby);

        let start = &self.path[0].onset;
        let last = &self.path[self.path.len() - 1];
        let mut diagnosis = Diagnosis {
            state: self.path[0].state.clone(),
            repair,
            git,
            run: steps[reporter].run.take(),
            symptom: steps[0].symptom.clone(),
            since: steps[0].since.clone(),
            onset: start.changed.as_ref().and(start.first_point()),
            since_or_earlier: start.or_earlier && start.changed.is_none(),
            accept: last.predecessor.as_ref().map(|it| it.acceptance(&last.key)),
            pod: steps[reporter].pod.take(),
            reason: steps[reporter].reason.take(),
            no_log: own.as_ref().err().cloned(),
            log: own.unwrap_or_default(),
            partial: !diagnosis.unseen.is_empty(),
            path: if steps.len() > 1 { steps } else { Vec::new() },
            ..diagnosis
        };
        managed_objects::put_in_front(&self.managers, &self.path[0], &mut diagnosis);
        // A manager's own symptom may be the older one.
        let since = diagnosis.since.as_ref().map(|it| it.revision);
        diagnosis.onset.take_if(|it| Some(it.revision) >= since);
        diagnosis
    }

    /// Takes the advice from a first lead that is only likely, and with it the caveats of that advice.
    fn withdraw_guess(&mut self, log: &str) {
        let Some(first) = self.leads.first_mut() else {
            return;
        };
        if first.has_evidence(&self.path, log) {
            return;
        }

        first.git = None;
        let dry_run = first.repair.take_if(|it| it.kind == RepairKind::DryRun);
        if dry_run.is_some() {
            first.caveats.clear();
        }
    }

    /// The leads that the answer names, one for each change.
    fn shown(&self, log: &str) -> Vec<&Lead> {
        let path = &self.path;
        let Some(first) = self
            .leads
            .first()
            .filter(|_| self.diagnosis.causes.is_empty())
        else {
            return Vec::new();
        };
        let is_rival = |it: &&Lead| {
            // Whether a program fails for lack of its data is a guess.
            if first.is_confirmed() && !matches!(first.finding, Finding::Replaced(_)) {
                it.is_confirmed()
            } else if it.candidate.is_unlikely {
                first.candidate.is_unlikely
            } else {
                it.named(path, log).is_some()
                    || (it.is_bystander <= first.is_bystander
                        && [first.candidate.timing, Timing::Untested]
                            .contains(&it.candidate.timing))
            }
        };

        let mut shown = Vec::<&Lead>::new();
        for lead in self.leads.iter().filter(is_rival) {
            let event = lead.candidate.event.last;
            if shown.len() < MAX_CAUSES && !shown.iter().any(|it| it.covers(event)) {
                shown.push(lead);
            }
        }
        shown
    }

    fn culprit(&self, records: &dyn Records, lead: &Lead, log: &str) -> Culprit {
        let ordered = |candidate: &Candidate| {
            let mut candidate = candidate.clone();
            field_order::sort(&mut candidate.lines, &self.path, log);
            change(records, &candidate)
        };

        let doubt = self.doubt(lead);
        let together = lead.changes().skip(1).take(MAX_LISTED);
        Culprit {
            certainty: match doubt {
                None => Certainty::Recorded,
                Some(_) => Certainty::Suspect,
            },
            evidence: lead.evidence(&self.path, log) + doubt.unwrap_or_default(),
            change: Link {
                managed: lead.managed.clone(),
                ..ordered(&lead.candidate)
            },
            operation: lead.whole.as_ref().and_then(Whole::name),
            together: together.map(ordered).collect(),
            undo: None,
            caveats: lead.caveats.clone(),
        }
    }

    /// What keeps a lead from being the cause, to follow its evidence. None if nothing does.
    fn doubt(&self, lead: &Lead) -> Option<&'static str> {
        let candidate = &lead.candidate;
        let is_rival = |it: &Lead| it.is_confirmed() && !lead.covers(it.candidate.event.last);
        match () {
            () if !lead.is_confirmed()
                || matches!(
                    lead.finding,
                    Finding::Reconnects(_) | Finding::Deleted | Finding::Replaced(_)
                ) =>
            {
                Some("")
            }
            () if self.path[..=lead.hop].iter().any(|it| it.is_inferred) => {
                Some("; but a step of the path is inferred")
            }
            () if self.leads.iter().any(is_rival) => Some("; the same holds for another change"),
            () if candidate.timing == Timing::Tested => {
                Some("; but the object worked for a time afterwards")
            }
            () if candidate.timing == Timing::Later => Some("; but the symptom began earlier"),
            () => None,
        }
    }
}

pub(crate) fn step(hop: &Hop) -> PathStep {
    let fault = hop.fault.as_ref();
    PathStep {
        key: (&hop.key).into(),
        relation: hop.relation.map(|it| it.text().to_owned()),
        inferred: hop.is_inferred,
        state: hop.state.clone(),
        symptom: fault.map(|it| shortened(it.symptom.clone())),
        since: hop.onset.point(),
        pod: fault.and_then(|it| Some(it.pod.as_ref()?.key().into())),
        reason: fault.and_then(|it| it.reason.clone()).map(shortened),
        log: Vec::new(),
        run: fault.and_then(|it| Some(it.run.as_ref()?.into())),
    }
}

/// The event by which a root stopped being ready, if it is a node. The loss of its session is the recorded reason for that.
fn node_loss(scene: Scene, path: &[Hop]) -> Option<Culprit> {
    let (node, reader) = (
        path.last()
            .filter(|it| it.key.resource == NODES && it.is_down() && !it.is_deleted())?,
        scene.reader,
    );
    let is_down = |it: &_| {
        reader
            .after(it)
            .is_some_and(|node| crate::status::holds(&node["status"], "Ready").is_none())
    };
    let first = reader
        .changes(&node.key, 0, scene.at)
        .take_while(is_down)
        .last()?
        .event;
    let lost = reader
        .retained(
            &node.key,
            reader.records.lost_session(&node.key.name, first.first),
        )
        .flatten();
    Some(Culprit {
        certainty: if lost.is_some() && path.iter().all(|it| !it.is_inferred) {
            Certainty::Recorded
        } else {
            Certainty::Suspect
        },
        evidence: format!(
            "the node {} has not been ready since; look at the machine and its network",
            node.key.name
        ),
        change: Link {
            event: reader.records.describe(lost.as_ref().unwrap_or(&first)),
            ..Link::default()
        },
        ..Culprit::default()
    })
}
