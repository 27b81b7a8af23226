//! Joins the writes of one operation into one candidate, and words its undo.
//!
//! A Helm operation is tried and undone as a whole. A kubectl command may carry many applications, so its undo has only the writes that
//! the failing object needs. A manager's sync is left to `managed`.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::Key;
use past::Version;
use past::operation::{Helm, HelmRecord, Operation};
use protocol::{ChangeType, NamedOperation, SideEffect, shell_quote};

use crate::candidates::{self, Candidate, Timing};
use crate::forecast::NewFault;
use crate::graph::{self, Relation};
use crate::rank::{Finding, Lead};
use crate::reader::Reader;
use crate::repairs::in_namespace;
use crate::scene::Scene;
use crate::stage::Stage;
use crate::walk::{Hop, MAX_OBJECTS};

/// The likeliest leads, whose operations are looked up.
const MAX_LEADS: usize = 64;

/// The operation of a lead's change.
#[derive(Clone)]
pub struct Whole {
    operation: Operation,
    /// The other changes of this operation that can matter for the fault, and that may be undone with the lead's.
    companions: Vec<Candidate>,
    /// The writes of other events that the lead's undo takes back too.
    further: Vec<Version>,
    /// The command for all of a Helm operation, if the caller can run it.
    command: Option<String>,
    /// It is known to have a write in another event, which the caller sees.
    has_more: bool,
}

/// The command that takes a lead back.
pub struct Undo {
    pub command: String,
    /// It is Helm's own command, which lacks the flags of `reckon undo`.
    pub is_helms: bool,
    pub also: Vec<SideEffect>,
    /// The Helm operation of which it takes back only a part.
    pub part_of: Option<String>,
}

/// Gives each lead its operation. `leads` has the likeliest first.
pub fn join(scene: Scene, path: &[Hop], leads: &mut [Lead]) {
    let found = leads.iter().take(MAX_LEADS);
    let found = Vec::from_iter(found.map(|it| of_candidate(scene, &it.candidate)));
    date_by_rollout(&found, leads);

    for (at, operation) in found.iter().enumerate() {
        let Some(operation) = operation else {
            continue;
        };
        let lead = &leads[at];
        let is_companion = |other: &Lead| {
            let change = &other.candidate;
            let can_matter = match operation {
                // A chart's version label replaces the pods, as a checksum does.
                Operation::Helm(_) => !change.is_unlikely || change.sets_own_spec(),
                _ => !change.is_unlikely && may_go_together(path, lead, other),
            };
            can_matter && change.event.last != lead.candidate.event.last
        };
        let same = found.iter().zip(leads.iter());
        let same = same.filter(|(it, _)| it.as_ref().is_some_and(|it| it.id() == operation.id()));
        let companions = same.filter(|(_, it)| is_companion(it));
        let companions = Vec::from_iter(companions.map(|(_, it)| it.candidate.clone()));

        let mut whole = Whole {
            operation: operation.clone(),
            has_more: !companions.is_empty(),
            companions,
            further: Vec::new(),
            command: None,
        };
        if whole.helm().is_some() {
            whole.take_all(scene, &lead.candidate);
        }
        leads[at].whole = Some(whole);
    }
}

/// None unless it is Helm's or kubectl's.
fn of_candidate(scene: Scene, candidate: &Candidate) -> Option<Operation> {
    let reader = scene.reader;
    if !candidate.event.actor.is_user() || !reader.has_time() {
        return None;
    }

    let write = if candidate.event.last == candidate.version.event.last {
        candidate.version.clone()
    } else {
        let mut requested = reader.past.versions_of(&candidate.event);
        requested.find(|it| !it.is_alive())?
    };
    reader.operation(&write).filter(|it| it.id().is_some())
}

/// A command that changes a workload starts a rollout, and with it the symptom, while it is still writing. Its remaining writes did not
/// come after the fault. `found` has the operations of the first leads.
fn date_by_rollout(found: &[Option<Operation>], leads: &mut [Lead]) {
    let command = |at: usize| match &found[at] {
        Some(operation @ Operation::Command(_)) => operation.id(),
        _ => None,
    };
    let rollouts = (0..found.len()).filter(|at| {
        let change = &leads[*at].candidate;
        change.timing == Timing::Untested && change.sets_own_spec()
    });
    let rollouts = Vec::from_iter(rollouts.filter_map(|at| Some((leads[at].hop, command(at)?))));

    for (at, lead) in leads.iter_mut().enumerate().take(found.len()) {
        let is_part = command(at).is_some_and(|id| rollouts.contains(&(lead.hop, id)));
        if is_part && lead.candidate.timing == Timing::Later {
            lead.candidate.timing = Timing::Untested;
        }
    }
}

/// For two writes of one command. Other applications and new objects are left alone.
fn may_go_together(path: &[Hop], lead: &Lead, other: &Lead) -> bool {
    // A deeper change may end the fault alone, which its own trial cannot always show. It would then pass for a cure with any edit.
    if other.hop > lead.hop {
        return false;
    }

    let steps = &path[other.hop..=lead.hop][1..];
    let leaves_application = |step: &Hop| {
        matches!(
            step.relation,
            Some(Relation::Calls | Relation::AdmittedBy | Relation::OperatedBy)
        )
    };
    if steps.iter().any(leaves_application) {
        return false;
    }

    let is_near = |it: &Lead| {
        let dependency = &it.candidate.dependency;
        !it.is_bystander
            && !dependency.is_remote
            && dependency.relation != Some(Relation::SharesRoomWith)
    };
    is_near(lead) && is_near(other) && other.candidate.change != ChangeType::Created
}

/// No trial tells the writes of a command apart, such as a setting and its checksum, so they count as one.
pub fn join_untested(leads: &mut [Lead]) {
    let untested = leads.iter_mut().filter(|it| it.finding == Finding::Untried);
    for whole in untested.filter_map(|it| it.whole.as_mut()) {
        let writes = whole.companion_writes();
        whole.further.extend(writes);
    }
}

/// None for a sync or a single event.
pub fn name(operation: &Operation) -> Option<NamedOperation> {
    let text = match operation {
        Operation::Helm(helm) => helm.to_string(),
        Operation::Command(command) if command.name.is_empty() => "kubectl".to_owned(),
        Operation::Command(command) => command.name.to_string(),
        Operation::Sync(_) | Operation::Event(_) => return None,
    };
    let id = operation.id()?.to_string();
    Some(NamedOperation { text, id })
}

impl Whole {
    pub fn helm(&self) -> Option<&Helm> {
        match &self.operation {
            Operation::Helm(helm) => Some(helm),
            Operation::Sync(_) | Operation::Command(_) | Operation::Event(_) => None,
        }
    }

    /// None if the lead's change is all that is known of it.
    pub fn name(&self) -> Option<NamedOperation> {
        name(&self.operation).filter(|_| self.has_more || self.helm().is_some())
    }

    pub fn further(&self) -> &[Version] {
        &self.further
    }

    pub fn covers(&self, event: u64) -> bool {
        self.further.iter().any(|it| it.event.last == event)
    }

    /// The changes that can matter among the further writes.
    pub fn together(&self) -> impl Iterator<Item = &Candidate> {
        let companions = self.companions.iter();
        companions.filter(|it| self.covers(it.event.last))
    }

    /// For a command: the undo with each one of its other changes that can matter, and with all of them.
    pub fn widened(&self) -> Vec<Self> {
        let writes = self.companion_writes();
        let mut sets = Vec::from_iter(writes.iter().map(|it| vec![it.clone()]));
        if writes.len() > 1 {
            sets.push(writes);
        }

        let with = |further| Self {
            further,
            ..self.clone()
        };
        sets.into_iter().map(with).collect()
    }

    /// Empty for Helm, whose undo has them already. A cascade is left out, because its undo takes its request.
    fn companion_writes(&self) -> Vec<Version> {
        let companions = self.companions.iter().filter(|_| self.helm().is_none());
        let direct = companions.filter(|it| it.event.last == it.version.event.last);
        direct.map(|it| it.version.clone()).collect()
    }

    /// Adds all of a Helm operation to the undo, or the part that the caller sees and may undo.
    fn take_all(&mut self, scene: Scene, own: &Candidate) {
        let reader = scene.reader;
        let rights = reader.records.rights();
        let all = reader.writes(&self.operation);
        self.command = all.and_then(|it| self.operation.undo_command(&reader.past, &it, rights));
        self.further = self.other_writes(scene, own);
        if self.command.is_some() {
            return;
        }

        // A caller who may undo nothing passes the advice on.
        let namespace = &*own.key().namespace;
        let only_reads = !rights.may_undo_in(namespace);
        self.further.retain(|it| {
            past::namespace_of(&it.record.key) == namespace
                && (only_reads || rights.may_undo(&it.record))
        });
    }

    /// The writes of its other events that the caller sees, without Helm's records.
    fn other_writes(&self, scene: Scene, own: &Candidate) -> Vec<Version> {
        let reader = scene.reader;
        let all = reader.writes(&self.operation).unwrap_or_default();
        let shown = all.iter().filter(|it| {
            it.event.last != own.event.last
                && it.event.last <= scene.at
                && HelmRecord::of(&it.record.key).is_none()
                && reader.may_see(&it.record.key, it.record.revision)
        });
        shown.cloned().collect()
    }

    fn take(&mut self, scene: Scene, write: &Version) {
        self.further.push(write.clone());
        let is_known = |it: &Candidate| it.version.record.revision == write.record.revision;
        if !self.companions.iter().any(is_known) {
            self.companions
                .extend(candidates::unrelated(scene, write.clone()));
        }
    }
}

/// Reads all of a lead's command. What it has deleted returns with the dependencies that it deleted too, as a Service with its workload.
pub fn read_command(scene: Scene, lead: &mut Lead) {
    let Some(whole) = lead.whole.as_mut().filter(|it| it.helm().is_none()) else {
        return;
    };
    let own = &lead.candidate;
    let writes = whole.other_writes(scene, own);
    whole.has_more |= !writes.is_empty();
    let Some(first) = writes.first() else {
        return;
    };
    if own.change != ChangeType::Deleted && !matches!(lead.finding, Finding::Replaced(_)) {
        return;
    }

    let reader = Reader::new(scene.reader.records);
    let start = first.event.first.min(own.event.first);
    let before = scene.read_by(&reader).earlier(start - 1);
    let mut open = vec![own.key().clone()];
    while let Some(key) = open.pop().filter(|_| whole.further.len() < MAX_OBJECTS) {
        let edges = before
            .get(&key)
            .map_or_default(|it| graph::edges(before, &it, Stage::ALL));
        for write in writes.iter().filter(|it| !it.is_alive()) {
            let is_needed = edges.iter().any(|it| it.to == write.record.key);
            if is_needed && !whole.covers(write.event.last) {
                whole.take(scene, write);
                open.push(write.record.key.clone());
            }
        }
    }
}

/// If a command's undo would break an object of the path: adds its writes to both ends of the broken reference. False if there are none.
pub fn take_needed(scene: Scene, path: &[Hop], lead: &mut Lead, harm: &NewFault) -> bool {
    let Some(whole) = lead.whole.as_mut().filter(|it| it.helm().is_none()) else {
        return false;
    };
    let mut objects = path.iter().filter_map(|it| it.object.as_ref());
    if !objects.any(|it| *scene.top(it).key() == harm.key) {
        return false;
    }

    let mut needed = whole.other_writes(scene, &lead.candidate);
    needed.retain(|it| {
        let key = &it.record.key;
        let is_end = *key == harm.key || Some(key) == harm.target.as_ref();
        is_end && it.record.before > 0 && !whole.covers(it.event.last)
    });
    needed.iter().for_each(|it| whole.take(scene, it));
    !needed.is_empty()
}

pub fn undo(scene: Scene, lead: &Lead) -> Undo {
    let own = &lead.candidate;
    let whole = lead.whole.as_ref();
    let also = side_effects(own.key(), lead.further());
    if let Some(command) = whole.and_then(|it| it.command.clone()) {
        return Undo {
            is_helms: command.starts_with("helm "),
            command,
            also,
            part_of: None,
        };
    }

    let further = lead.further().iter().map(|it| it.event.last);
    let revisions = BTreeSet::from_iter(further.chain([own.event.last]));
    let revisions = String::from_iter(revisions.iter().map(|it| format!(" {it}")));
    let fields = own.only_fields().into_iter();
    let fields = String::from_iter(fields.map(|path| format!(" --field {}", shell_quote(&path))));
    let command = format!("reckon undo{revisions}{fields}");
    Undo {
        command: in_namespace(scene, command, &own.key().namespace),
        is_helms: false,
        also,
        part_of: whole.and_then(Whole::helm).map(Helm::to_string),
    }
}

fn side_effects(own: &Key, writes: &[Version]) -> Vec<SideEffect> {
    let mut writes = Vec::from_iter(writes.iter().filter(|it| it.record.key != *own));
    writes.sort_by_key(|it| it.record.revision);
    let mut ends = BTreeMap::new();
    for write in writes {
        let (_, last) = ends.entry(&write.record.key).or_insert((write, write));
        *last = write;
    }

    let effects = ends.into_iter().filter_map(|(key, (first, last))| {
        let existed = first.record.before > 0;
        let change = match (existed, last.is_alive()) {
            (true, true) => ChangeType::Updated,
            (true, false) => ChangeType::Created,
            (false, true) => ChangeType::Deleted,
            (false, false) => return None,
        };
        let key = key.into();
        Some(SideEffect { key, change })
    });
    effects.collect()
}
