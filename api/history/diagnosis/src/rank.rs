//! Orders the candidates of a path, and says what links each to the fault. The order is a heuristic, and makes no change a cause.

use past::Version;
use protocol::{ChangeType, FieldChange, GitRepair, ManagedBy, Repair};

use crate::candidates::{self, Candidate, Timing};
use crate::fields;
use crate::graph::Relation;
use crate::health::pods;
use crate::operations::Whole;
use crate::replaced_claims::Manner;
use crate::resources::has_pod_spec;
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::Hop;

/// A shorter name or value is in a text by chance.
pub const MIN_WORD_BYTES: usize = 3;
/// An operator passes a change on within this time.
const COPY_MS: i64 = 600_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    Untried,
    /// A sandbox has the fault without the change too.
    Remains,
    /// Without it the fault goes away, but any other rollout brings it back.
    Exposed,
    /// An operator wrote it, after a change of the object's owner.
    Copied,
    /// Without it, a sandbox does not have the fault of this hop.
    Cures(usize),
    /// Without it, this obstacle to a connection goes. Whether the program needs that connection is not known.
    Reconnects(String),
    /// The node's report names its value.
    Reported,
    /// It is the deletion that the fault consists of.
    Deleted,
    /// It took the earlier claim from the workload.
    Replaced(Manner),
}

#[derive(Clone)]
pub struct Lead {
    pub candidate: Candidate,
    /// The Helm operation or the kubectl command that made the change.
    pub whole: Option<Whole>,
    /// The hop whose dependency it changed.
    pub hop: usize,
    /// It was in place while the next hop still worked.
    pub is_bystander: bool,
    /// It is the last change before the onset, and needed no restart to take effect.
    is_last: bool,
    /// It changed a ConfigMap or a Secret, and the failing pod is among the first to start with that.
    is_first_use: bool,
    /// It changed an owner, whose operator then changed the failing object.
    is_passed_on: bool,
    pub finding: Finding,
    pub caveats: Vec<String>,
    /// The advice if it comes first.
    pub repair: Option<Repair>,
    pub git: Option<GitRepair>,
    /// The manager that made the change. It has no weight in the order.
    pub managed: Option<Box<ManagedBy>>,
}

/// The candidates of every hop with a fault. A change belongs to the deepest hop that it precedes.
pub fn leads(scene: Scene, path: &[Hop]) -> Vec<Lead> {
    let (mut leads, mut deeper) = (Vec::<Lead>::new(), None::<&Hop>);
    for (at, hop) in path
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, it)| it.fault.is_some())
    {
        let (found, finding) = match &hop.predecessor {
            Some(earlier) => (
                Vec::from_iter(candidates::unrelated(scene, earlier.cause.clone())),
                Finding::Replaced(earlier.manner),
            ),
            None => (candidates::of(scene, hop), Finding::Untried),
        };
        let last = found
            .iter()
            .filter(|it| it.timing == Timing::Untested && !it.is_unlikely)
            .map(|it| it.event.last)
            .max();
        let pod = hop.fault.as_ref().and_then(|it| it.pod.as_ref());
        for candidate in found {
            let revision = candidate.version.record.revision;
            if leads
                .iter()
                .any(|it| it.candidate.version.record.revision == revision)
            {
                continue;
            }
            let is_last = Some(candidate.event.last) == last
                && (candidate.is_own()
                    || pod.is_none_or(|it| it.stored.stamps.created < candidate.event.time));
            let is_bystander = deeper.is_some_and(|it| revision < it.onset.revision(scene));
            let is_first_use = candidate.dependency.relation == Some(Relation::Reads)
                && !candidate.dependency.is_remote
                && candidate.timing == Timing::Untested
                && pod.is_some_and(|it| {
                    it.stored.stamps.created > candidate.event.time && pods::restarts(it) > 0
                });
            leads.push(Lead {
                candidate,
                whole: None,
                hop: at,
                is_bystander,
                is_last,
                is_first_use,
                is_passed_on: false,
                finding: finding.clone(),
                caveats: Vec::new(),
                repair: None,
                git: None,
                managed: None,
            });
        }
        deeper = Some(hop);
    }
    mark_copies(&mut leads);
    sort(&mut leads, path, "");
    leads
}

/// Puts the change of an owner in the place of its operator's copy.
fn mark_copies(leads: &mut [Lead]) {
    for copy in 0..leads.len() {
        let written = &leads[copy].candidate;
        let hop = leads[copy].hop;
        if written.dependency.relation.is_some() || !written.version.is_by_service_account() {
            continue;
        }
        let is_source = |it: &Lead| {
            let source = &it.candidate;
            let is_owner = source.dependency.relation == Some(Relation::OwnedBy)
                && !has_pod_spec(&source.key().resource);
            let is_edit = source.change == ChangeType::Updated && !source.is_unlikely;
            let delay_ms = written.event.time.since_ms(source.event.time);
            let precedes = source.event.last < written.event.last && delay_ms <= COPY_MS;
            it.hop == hop && is_owner && is_edit && precedes
        };
        let sources = (0..leads.len()).filter(|at| is_source(&leads[*at]));
        if let Some(source) = sources.max_by_key(|at| leads[*at].candidate.event.last) {
            leads[source].is_passed_on = true;
            leads[copy].finding = Finding::Copied;
        }
    }
}

/// `log` is what the failing containers have written.
pub fn sort(leads: &mut [Lead], path: &[Hop], log: &str) {
    leads.sort_by_cached_key(|it| {
        std::cmp::Reverse((
            it.is_confirmed(),
            !it.candidate.is_unlikely,
            it.score(path, log),
            it.candidate.event.last,
        ))
    });
}

impl Lead {
    pub fn is_confirmed(&self) -> bool {
        !matches!(
            self.finding,
            Finding::Untried | Finding::Remains | Finding::Exposed | Finding::Copied
        )
    }

    /// The writes of other events that its undo takes back too.
    pub fn further(&self) -> &[Version] {
        self.whole.as_ref().map_or(&[], Whole::further)
    }

    /// Whether its undo takes back the event with this last revision.
    pub fn covers(&self, event: u64) -> bool {
        self.candidate.event.last == event || self.whole.as_ref().is_some_and(|it| it.covers(event))
    }

    /// Its own change, and then those of its operation that count as one with it.
    pub fn changes(&self) -> impl Iterator<Item = &Candidate> {
        let together = self.whole.iter().flat_map(Whole::together);
        std::iter::once(&self.candidate).chain(together)
    }

    fn score(&self, path: &[Hop], log: &str) -> i32 {
        let Candidate {
            lines,
            dependency,
            change,
            timing,
            denial,
            ..
        } = &self.candidate;
        let all = |test: fn(&FieldChange) -> bool| !lines.is_empty() && lines.iter().all(test);
        let is_birth =
            *change == ChangeType::Created && *self.candidate.key() == path[self.hop].key;
        let points = [
            (30, self.hop + 1 == path.len() && !is_birth),
            (25, self.named(path, log).is_some() || denial.is_some()),
            (20, *timing == Timing::Untested),
            (15, dependency.is_refuser || self.fits(path)),
            (
                10,
                *change == ChangeType::Deleted || lines.iter().any(|it| it.to.is_null()),
            ),
            (
                8,
                self.candidate.is_own() || dependency.relation == Some(Relation::MutatedBy),
            ),
            (10, self.is_first_use),
            (10, self.is_passed_on),
            (6, self.is_last),
            (-3, dependency.is_remote),
            (
                -5,
                all(|it| {
                    it.from.is_null() && (fields::name(it).is_some() || it.path.ends_with(".env"))
                }),
            ),
            (-10, self.finding == Finding::Remains),
            (-40, self.finding == Finding::Copied),
            (
                -15,
                dependency.account.is_some() && denial.is_none() && !dependency.is_refuser,
            ),
            (-5, all(|it| it.path == "spec.replicas" && it.to != 0)),
            (
                -10,
                all(|it| it.path == "spec.replicas" && !fields::is_decrease(it)),
            ),
            (-20, self.is_bystander),
        ];
        points
            .iter()
            .filter(|(_, applies)| *applies)
            .map(|(points, _)| points)
            .sum()
    }

    /// Whether more than its timing links it to the fault. Only such a change is worth an untested undo.
    pub fn has_evidence(&self, path: &[Hop], log: &str) -> bool {
        let candidate = &self.candidate;
        let is_pointed_to = self.named(path, log).is_some()
            || self.fits(path)
            || candidate.denial.is_some()
            || candidate.dependency.is_refuser;
        if self.is_confirmed() || is_pointed_to {
            return true;
        }

        // A refusal meets any new pod, so it says nothing of the release that made one.
        let hop = &path[self.hop];
        let is_refused = hop
            .fault
            .as_ref()
            .is_some_and(|it| it.stage == Stage::Admission);
        let is_own_edit = self.is_passed_on
            || (self.changes().any(Candidate::sets_own_spec)
                && !self.changes().all(Candidate::is_restart)
                && !candidate.is_unlikely);
        is_own_edit && hop.state.is_unwell() && !is_refused && candidate.timing == Timing::Untested
    }

    /// A name or a value of the change that the report or the log has.
    pub fn named(&self, path: &[Hop], log: &str) -> Option<&str> {
        let reason = path[self.hop]
            .fault
            .as_ref()
            .and_then(|it| it.reason.as_deref())
            .unwrap_or_default();
        let words = self
            .candidate
            .lines
            .iter()
            .flat_map(|it| [fields::name(it), it.to.as_str(), it.from.as_str()])
            .flatten();
        let candidate = &self.candidate;
        let own_name = candidate
            .dependency
            .may_be_rule
            .then_some(&*candidate.key().name);
        own_name
            .into_iter()
            .chain(words)
            .filter(|it| it.len() >= MIN_WORD_BYTES && !kinds::mask::is_mask(it))
            .find(|it| has_word(reason, it) || has_word(log, it))
    }

    /// Whether it set what the report is about, such as the limit before an OOM kill.
    fn fits(&self, path: &[Hop]) -> bool {
        let field = path[self.hop]
            .fault
            .as_ref()
            .and_then(|it| it.field.as_deref())
            .filter(|_| !self.candidate.dependency.is_remote);
        field.is_some_and(|field| {
            self.candidate
                .lines
                .iter()
                .any(|it| it.path.contains(field) || it.to.get(field).is_some())
        })
    }

    pub fn evidence(&self, path: &[Hop], log: &str) -> String {
        let (candidate, hop) = (&self.candidate, &path[self.hop]);
        let stage = hop.fault.as_ref().map(|it| it.stage);
        match &self.finding {
            Finding::Cures(0) => return "without it, the fault goes away in a sandbox".to_owned(),
            Finding::Cures(at) => {
                return format!(
                    "without it, the fault of {} goes away in a sandbox",
                    path[*at].key
                );
            }
            Finding::Reconnects(obstacle) => {
                return format!("{obstacle}; without this change, that goes away in a sandbox");
            }
            Finding::Reported if stage == Some(Stage::Image) => {
                return "it set the image that the node cannot get".to_owned();
            }
            Finding::Reported => {
                return "it set the port at which the node's probe fails".to_owned();
            }
            Finding::Deleted => return format!("it deleted {}", hop.key),
            Finding::Replaced(Manner::SameName) => {
                return "it deleted the earlier claim".to_owned();
            }
            Finding::Replaced(Manner::OtherName) => {
                return "it took the earlier claim from the workload".to_owned();
            }
            Finding::Copied => {
                return "an operator wrote it, after a change of the object's owner".to_owned();
            }
            Finding::Untried | Finding::Remains | Finding::Exposed => {}
        }
        let link = match (
            &candidate.denial,
            self.named(path, log),
            candidate.dependency.relation,
        ) {
            (Some(denial), ..) => {
                format!("since then the API answers the service account with {denial}")
            }
            (_, Some(word), _) => format!("the report or the log names {word:?}"),
            _ if self.is_passed_on => "its operator then changed the failing object".to_owned(),
            _ if candidate.is_unlikely => {
                "it came before the symptom, but sets no field that usually matters here".to_owned()
            }
            _ if candidate.dependency.is_refuser => "the refusal comes from this object".to_owned(),
            _ if self.fits(path) => {
                "it set the limit or the probe that the report is about".to_owned()
            }
            (.., Some(Relation::MutatedBy)) => "it configured what has mutated the pods".to_owned(),
            (.., Some(Relation::PreemptedBy)) => "its pods have preempted one of these".to_owned(),
            (.., Some(Relation::SharesRoomWith)) => {
                "its pods have taken room since the last good state".to_owned()
            }
            _ if self.is_first_use => "no pod that started with this change has worked".to_owned(),
            _ if candidate.timing == Timing::Tested => {
                "it came shortly before, but the object worked for a time afterwards".to_owned()
            }
            _ if candidate.is_own() && stage == Some(Stage::Scheduling) => {
                "it changed what the pod needs of a node".to_owned()
            }
            _ if hop.onset.tested.is_none() => {
                "it came before the symptom, and no earlier good state is known".to_owned()
            }
            _ => "it differs between the last good state and the start of the symptom".to_owned(),
        };
        if self.finding == Finding::Remains {
            link + "; in a sandbox, undoing it alone is not enough"
        } else {
            link
        }
    }
}

/// Whether `word` is in `text`, and not as a part of a longer name.
pub fn has_word(text: &str, word: &str) -> bool {
    let continues = |c: char| c.is_alphanumeric() || "-_".contains(c);
    text.match_indices(word).any(|(at, _)| {
        let after = &text[at + word.len()..];
        let is_inside = (word.starts_with(continues) && text[..at].ends_with(continues))
            || after.trim_prefix('.').starts_with(continues);
        !is_inside
    })
}
