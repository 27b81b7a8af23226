//! A diagnosis in the making: it follows leads to changes, and ranks those.

use super::log::{Finding, Run};
use super::onset::{self, Onset};
use super::scene::{Checked, Decoded, Scene};
use crate::audit::event_json;
use crate::audit::last_change::{self, Edit, Found};
use crate::health::rules::{self, NODES};
use eventstore::{Envelope, Key, Time};
use protocol::{Certainty, ChangeType, Culprit, Diagnosis, Link};
use restore_rules::diff;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use tokio::time::Instant;
use types::error::shortened;

/// A change that has worked is a suspect only for this long.
const RECENT_MS: i64 = 3_600_000;
const MAX_LEADS: usize = 64;
const MAX_CAUSES: usize = 3;

/// How closely a lead bears on the fault; the closest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// The report names it, as a refusal names its quota.
    Named,
    /// It explains the report, as a lowered limit explains an OOM kill, unless another untested change does.
    Fitting,
    /// The object depends on it.
    Related,
    /// Any of those, if it has worked since its change.
    Tested,
}

/// A part of an object. It gets null for an absent one.
pub(super) type Part<'a> = &'a dyn Fn(&Value) -> Value;

pub(super) struct Case<'a> {
    pub scene: Scene<'a>,
    pub diagnosis: Diagnosis,
    pub run: Option<Run>,
    /// The changes up to this revision have worked. None if nothing is known to have worked.
    pub tested: Option<u64>,
    /// The pods that worked before the symptom.
    pub working: Vec<Decoded>,
    began: Time,
    causes: Vec<(Rank, Culprit)>,
    leads: usize,
}

impl<'a> Case<'a> {
    pub fn new(scene: Scene<'a>) -> Self {
        Self {
            began: scene.time,
            scene,
            diagnosis: Diagnosis::default(),
            run: None,
            tested: None,
            working: Vec::new(),
            causes: Vec::new(),
            leads: 0,
        }
    }

    /// Sets the symptom and its start by the object's own versions. None if it is healthy.
    pub fn open(&mut self, object: &Decoded) -> Checked<Option<Onset>> {
        let Some((_, symptom)) = rules::symptom(&object.key().resource, &object.value) else {
            self.diagnosis.last_outage = onset::last_outage(&self.scene, object.key())?;
            return Ok(None);
        };
        let onset = onset::of(&self.scene, object.key(), self.scene.at)?;
        self.diagnosis.symptom = Some(symptom);
        self.begins(&onset);
        Ok(Some(onset))
    }

    /// Takes this as the symptom's start, if it is earlier than the known one.
    pub fn begins(&mut self, onset: &Onset) {
        let known = self
            .diagnosis
            .since
            .as_ref()
            .map_or(u64::MAX, |since| since.revision);
        if let Some(first) = onset
            .first
            .as_ref()
            .filter(|first| first.event.last < known)
        {
            (self.diagnosis.since, self.began) = (Some(first.point()), first.event.time);
            self.diagnosis.since_or_earlier = onset.good.is_none() && !first.is_creation;
        }
    }

    /// Finds what had worked before a workload's symptom at revision `at`, and returns that symptom's onset.
    pub fn find_tested(&mut self, workload: &Decoded, at: u64) -> Checked<Onset> {
        let onset = onset::of(&self.scene, workload.key(), at)?;
        if let Some(good) = onset.good.as_ref().map(|good| good.event.last) {
            self.working = onset::working_pods(&self.scene, workload, good)?;
            self.tested = self
                .working
                .last()
                .map(|pod| onset::start_of_run(&self.scene, pod.key(), good))
                .transpose()?;
        }
        Ok(onset)
    }

    /// The last change up to revision `to` that meets a condition.
    pub fn find(
        &mut self,
        key: &Key,
        to: u64,
        is_meant: &dyn Fn(&Value, &Value) -> bool,
    ) -> Checked<Option<Edit>> {
        let scene = &self.scene;
        self.leads += 1;
        let found = match self.leads <= MAX_LEADS && Instant::now() < scene.deadline {
            _ if !key.well_formed() => None,
            true => scene.retained(last_change::find(
                scene.store,
                scene.viewer,
                key,
                to,
                is_meant,
            ))?,
            false => Some(Found::Unknown),
        };
        scene
            .is_partial
            .set(scene.is_partial.get() || matches!(found, Some(Found::Unknown)));
        Ok(found.and_then(Found::edit))
    }

    /// Follows a lead to the part's last change. True if there is one.
    pub fn follow(&mut self, key: &Key, part: Part, rank: Rank, evidence: &str) -> Checked<bool> {
        let edit = self.find(key, self.scene.at, &|before, after| {
            part(before) != part(after)
        })?;
        Ok(edit
            .map(|edit| self.add(edit, part, rank, evidence))
            .is_some())
    }

    pub fn add(&mut self, edit: Edit, part: Part, rank: Rank, evidence: &str) {
        let is_recent = self.began.since_ms(edit.event.time) <= RECENT_MS;
        let (rank, evidence) = match self.tested {
            Some(tested) if edit.revision > tested => (rank, evidence),
            Some(_) if is_recent && !edit.before.is_null() => {
                (Rank::Tested, "it came shortly before, but has worked since")
            }
            None if is_recent || rank == Rank::Named => (rank, evidence),
            _ => return,
        };
        let (change, mut lines) = match (&edit.before, &edit.after) {
            (Value::Null, _) => (ChangeType::Created, Vec::new()),
            (_, Value::Null) => (ChangeType::Deleted, Vec::new()),
            (before, after) => (ChangeType::Updated, diff::full_diff(before, after)),
        };
        let relevant = diff::diff(&part(&edit.before), &part(&edit.after));
        lines.retain(|line| {
            line.path != "metadata.generation" && !line.path.starts_with("metadata.annotations")
        });
        lines.sort_by_key(|line| {
            !relevant
                .iter()
                .any(|own| own.from == line.from && own.to == line.to)
        });
        lines.truncate(diff::LINES_MAX);
        // To undo such a creation would delete far more than the fault.
        let holds_others =
            change == ChangeType::Created && matches!(&*edit.key.resource, "namespaces" | NODES);
        let may_undo = edit.event.actor.is_user()
            && !holds_others
            && edit.event.intent != eventstore::Intent::Listed { is_first: true };
        let needs_scope = !self.scene.viewer.is_administrator() && !edit.key.namespace.is_empty();
        let scope = if needs_scope {
            format!(" -n {}", edit.key.namespace)
        } else {
            String::new()
        };
        let culprit = self.add_event(&edit.event, rank, evidence);
        culprit.undo = may_undo.then(|| format!("reckon undo {}{scope}", edit.event.last));
        let link = &mut culprit.change;
        (link.key, link.change_revision, link.change, link.diff) = (
            Some((&edit.key).into()),
            Some(edit.revision),
            Some(change),
            Some(lines),
        );
    }

    pub fn add_event(&mut self, event: &Envelope, rank: Rank, evidence: &str) -> &mut Culprit {
        let change = Link {
            event: event_json::of_envelope(self.scene.viewer, event),
            ..Link::default()
        };
        let position = self.causes.len();
        self.causes.push((
            rank,
            Culprit {
                certainty: Certainty::Suspect,
                evidence: evidence.to_owned(),
                change,
                undo: None,
            },
        ));
        &mut self.causes[position].1
    }

    pub fn has_named_cause(&self) -> bool {
        self.causes.iter().any(|(rank, _)| *rank == Rank::Named)
    }

    pub fn finish(mut self) -> Finding {
        self.causes
            .sort_by_key(|(rank, culprit)| (*rank, Reverse(culprit.change.event.revision)));
        let mut seen = BTreeSet::new();
        self.causes
            .retain(|(_, culprit)| seen.insert(culprit.change.event.revision));
        let untested = self
            .causes
            .iter()
            .filter(|(rank, _)| *rank != Rank::Tested)
            .count();
        let is_alone = untested == 1 && self.tested.is_some() && !self.scene.is_partial.get();
        for (rank, mut culprit) in self.causes.into_iter().take(MAX_CAUSES) {
            if rank == Rank::Named || (rank == Rank::Fitting && is_alone) {
                culprit.certainty = Certainty::Recorded;
            }
            self.diagnosis
                .causes
                .extend((rank != Rank::Tested || untested == 0).then_some(culprit));
        }
        self.diagnosis.partial = self.scene.is_partial.get();
        self.diagnosis.reason = self.diagnosis.reason.map(shortened);
        Finding {
            diagnosis: self.diagnosis,
            run: self.run,
        }
    }
}

/// A part: whether the object exists.
pub(super) fn existence(object: &Value) -> Value {
    (!object.is_null() && object["metadata"]["deletionTimestamp"].is_null()).into()
}

/// The pod's spec in a pod or a workload.
pub(super) fn pod_spec(object: &Value) -> &Value {
    let templates = [
        "/spec/template/spec",
        "/spec/jobTemplate/spec/template/spec",
    ];
    templates
        .iter()
        .find_map(|path| object.pointer(path))
        .unwrap_or(&object["spec"])
}

/// Where a pod's spec came from.
pub(super) struct Template {
    /// The outermost workload, or the pod itself.
    pub key: Key,
    /// The revision that created the pod.
    pub to: u64,
    /// The ReplicaSet or Job between them, which may have an earlier template.
    pub copy: Option<Value>,
}

impl Template {
    /// The change that gave the pod this part of its spec.
    pub fn find(&self, case: &mut Case, of_spec: Part) -> Checked<Option<Edit>> {
        let part = |object: &Value| of_spec(pod_spec(object));
        let copied = self.copy.as_ref().map(part);
        case.find(&self.key, self.to, &|before, after| {
            part(before) != part(after)
                && copied.as_ref().is_none_or(|copied| *copied == part(after))
        })
    }

    pub fn follow(
        &self,
        case: &mut Case,
        of_spec: Part,
        rank: Rank,
        evidence: &str,
    ) -> Checked<()> {
        if let Some(edit) = self.find(case, of_spec)? {
            case.add(edit, &|object| of_spec(pod_spec(object)), rank, evidence);
        }
        Ok(())
    }
}
