//! One diagnosis, from the walk to the answer. Between the two, the caller fetches the failing containers' logs.

use std::collections::BTreeSet;

use eventstore::Key;
use protocol::{Certainty, ChangeType, Culprit, Diagnosis, Link, PathStep, Unseen};
use restore_rules::{Read, diff};
use types::error::shortened;

use crate::candidates::{self, Candidate, Timing};
use crate::health::{Run, pods};
use crate::onset::{self, Onset};
use crate::rank::{self, Finding, Lead};
use crate::records::Records;
use crate::resources::{NODES, PODS};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::verdict::{self, Sandboxes};
use crate::walk::{Hop, Walker};
use crate::{caveats, graph};

const MAX_CAUSES: usize = 3;
const MAX_LISTED: usize = 5;
/// The candidates that a log can still move to the top.
const MAX_LEADS: usize = 32;

pub struct Case {
    path: Vec<Hop>,
    leads: Vec<Lead>,
    diagnosis: Diagnosis,
}

impl Case {
    /// None for an object that is gone, or that has no fault, no status and no dependency.
    pub fn open(scene: Scene, key: &Key, sandboxes: Sandboxes) -> Read<Option<Self>> {
        let mut start = Hop::of(scene, key);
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
        Self::of_path(scene, Walker::new(scene).path(start), sandboxes).map(Some)
    }

    pub(crate) fn of_path(scene: Scene, path: Vec<Hop>, sandboxes: Sandboxes) -> Read<Self> {
        let (mut leads, mut diagnosis) = (rank::leads(scene, &path), Diagnosis::default());
        verdict::test(scene, &path, &mut leads, sandboxes);
        rank::sort(&mut leads, &path, "");
        let later = leads.extract_if(.., |it| {
            it.candidate.timing == Timing::Later && !it.is_confirmed()
        });
        diagnosis.later = newest(scene, later.map(|it| it.candidate).collect());
        let restarts = leads.extract_if(.., |it| it.candidate.is_restart() && !it.is_confirmed());
        diagnosis.triggers = newest(
            scene,
            restarts
                .filter(|it| !it.is_bystander)
                .map(|it| it.candidate)
                .filter(|it| it.is_own() && it.timing == Timing::Untested)
                .collect(),
        );
        leads.truncate(MAX_LEADS);
        for lead in &mut leads {
            lead.caveats = caveats::of(scene, &path[lead.hop], &lead.candidate);
        }
        if !leads.iter().any(Lead::is_confirmed) {
            diagnosis.causes.extend(node_loss(scene, &path));
        }
        if path[0].fault.is_none() {
            diagnosis.last_outage = path[0]
                .object
                .as_ref()
                .and_then(|it| onset::last_outage(scene, it));
            diagnosis.recent = recent(scene, &path[..1]);
        }
        diagnosis.unseen = scene.reader.take_unseen()?;
        Ok(Self {
            path,
            leads,
            diagnosis,
        })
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
        let (causes, reporter) = (self.causes(records, &log), self.reporter());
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
        Diagnosis {
            symptom: steps[0].symptom.clone(),
            since: steps[0].since.clone(),
            since_or_earlier: self.path[0].onset.or_earlier,
            pod: steps[reporter].pod.take(),
            reason: steps[reporter].reason.take(),
            no_log: own.as_ref().err().cloned(),
            log: own.unwrap_or_default(),
            partial: !diagnosis.unseen.is_empty(),
            path: if steps.len() > 1 { steps } else { Vec::new() },
            ..diagnosis
        }
    }

    fn causes(&self, records: &dyn Records, log: &str) -> Vec<Culprit> {
        let (path, mut seen) = (&self.path, BTreeSet::new());
        let Some(first) = self
            .leads
            .first()
            .filter(|_| self.diagnosis.causes.is_empty())
        else {
            return Vec::new();
        };
        let is_rival = |it: &&Lead| match first.is_confirmed() {
            true => it.is_confirmed(),
            false => {
                it.named(path, log).is_some()
                    || (it.is_bystander <= first.is_bystander
                        && [first.candidate.timing, Timing::Untested]
                            .contains(&it.candidate.timing))
            }
        };
        let shown = Vec::from_iter(
            self.leads
                .iter()
                .filter(is_rival)
                .filter(|it| seen.insert(it.candidate.event.last))
                .take(MAX_CAUSES),
        );
        let culprit = |lead: &&Lead| {
            let (candidate, mut evidence) = (&lead.candidate, lead.evidence(path, log));
            let doubt = match () {
                () if !lead.is_confirmed()
                    || matches!(lead.finding, Finding::Reconnects(_) | Finding::Deleted) =>
                {
                    Some("")
                }
                () if path[..=lead.hop].iter().any(|it| it.is_inferred) => {
                    Some("; but a step of the path is inferred")
                }
                () if shown.len() > 1 => Some("; the same holds for another change"),
                () if candidate.timing == Timing::Tested => {
                    Some("; but the object worked for a time afterwards")
                }
                () if candidate.timing == Timing::Later => Some("; but the symptom began earlier"),
                () => None,
            };
            evidence.extend(doubt);
            let namespace = &candidate.key().namespace;
            let scope = if records.is_administrator() || namespace.is_empty() {
                String::new()
            } else {
                format!(" -n {namespace}")
            };
            let may_undo = candidate.event.actor.is_user()
                && !lead.is_bystander
                && (lead.hop == first.hop || lead.is_confirmed())
                && !caveats::erased_data(candidate);
            Culprit {
                certainty: if doubt.is_none() {
                    Certainty::Recorded
                } else {
                    Certainty::Suspect
                },
                evidence,
                change: link(records, candidate),
                undo: may_undo.then(|| format!("reckon undo {}{scope}", candidate.event.last)),
                caveats: lead.caveats.clone(),
            }
        };
        shown.iter().map(culprit).collect()
    }
}

pub(crate) fn step(hop: &Hop) -> PathStep {
    let fault = hop.fault.as_ref();
    PathStep {
        key: (&hop.key).into(),
        relation: hop.relation.map(|it| it.text().to_owned()),
        inferred: hop.is_inferred,
        symptom: fault.map(|it| shortened(it.symptom.clone())),
        since: hop.onset.first.as_deref().map(protocol::Point::of),
        pod: fault.and_then(|it| Some(it.pod.as_ref()?.key().into())),
        reason: fault.and_then(|it| it.reason.clone()).map(shortened),
        log: Vec::new(),
    }
}

fn link(records: &dyn Records, candidate: &Candidate) -> Link {
    Link {
        event: records.describe(&candidate.event),
        key: Some(candidate.key().into()),
        change_revision: Some(candidate.version.record.revision),
        change: Some(candidate.change.clone()),
        diff: Some(
            candidate
                .lines
                .iter()
                .chain(&candidate.other_lines)
                .take(diff::LINES_MAX)
                .cloned()
                .collect(),
        ),
        ..Link::default()
    }
}

fn newest(scene: Scene, mut candidates: Vec<Candidate>) -> Vec<Link> {
    candidates.sort_by_key(|it| std::cmp::Reverse(it.event.last));
    candidates.dedup_by_key(|it| it.event.last);
    if candidates.len() > MAX_LISTED {
        scene.reader.miss(
            &protocol::UnseenReason::Limit,
            format!("{} more changes", candidates.len() - MAX_LISTED),
        );
    }
    candidates
        .iter()
        .take(MAX_LISTED)
        .map(|it| link(scene.reader.records, it))
        .collect()
}

/// The last hour's changes of all that some healthy objects depend on, since their own creation.
pub(crate) fn recent(scene: Scene, hops: &[Hop]) -> Vec<Link> {
    let of_hop = |hop: &Hop| {
        let mut found = candidates::of(scene, hop);
        let created = hop.object.as_ref().map(|it| it.stored.stamps.created);
        found.retain(|it| {
            it.change != ChangeType::Created || (!it.is_own() && Some(it.event.time) > created)
        });
        found
    };
    newest(scene, hops.iter().flat_map(of_hop).collect())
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
